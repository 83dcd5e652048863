/** The requests of the queue scenario's actors. Each goes to a random node, which forwards it. */
import type { BrokerApi } from "../../../../src/broker/broker_api.ts";
import { ClusterClient } from "../cluster_client.ts";
import type { ClusterWorld } from "../cluster_world.ts";
import type { NodeHost } from "../node_host.ts";
import { failureOf } from "../sequenced_producer.ts";

type Request<Result> = (broker: BrokerApi, host: NodeHost) => Promise<Result>;

export class QueueClient extends ClusterClient {
  lastFailure = "";

  constructor(world: ClusterWorld, name: string) {
    super(world, name, true);
  }

  /** Returns null if the request fails. */
  async attempt<Result>(request: Request<Result>): Promise<{ readonly value: Result } | null> {
    const host = this.random.pick(this.world.hosts);
    try {
      return { value: await this.call(host, (broker) => request(broker, host)) };
    } catch (thrown) {
      this.lastFailure = String(failureOf(thrown));
      return null;
    }
  }

  /** Retries while faults are active. Returns null if the request has not succeeded by the time that they end. */
  async retry<Result>(request: Request<Result>): Promise<{ readonly value: Result } | null> {
    for (; !this.world.isEnding; await this.world.sleep(100)) {
      const response = await this.attempt(request);
      if (response !== null) return response;
    }
    return null;
  }

  /** Retries a request that must succeed, because all faults are healed. */
  async complete<Result>(action: string, request: Request<Result>): Promise<Result> {
    let response: { readonly value: Result } | null = null;
    await this.world.eventually(
      () => `a client cannot ${action}: ${this.lastFailure}`,
      async () => (response = await this.attempt(request)) !== null,
    );
    return response!.value;
  }
}
