import type { BrokerApi } from "./broker_api.ts";
import { AuthorizedBroker } from "./authorized_broker.ts";

/** The broker as one connection has it: for its user, and for the name that its client gives itself. */
export class ClientView {
  #of: BrokerApi | null = null;
  #clientId = "";
  #broker: BrokerApi | null = null;

  /** `broker`: as this user may use it. `clientId`: as the request has it. */
  get(broker: BrokerApi, clientId: string): BrokerApi {
    if (this.#broker === null || this.#of !== broker || this.#clientId !== clientId) {
      this.#of = broker;
      this.#clientId = clientId;
      this.#broker = broker instanceof AuthorizedBroker ? broker.withClientId(clientId) : broker;
    }
    return this.#broker;
  }
}
