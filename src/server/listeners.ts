/**
 * The binary ports of a broker. Kafka's clients connect to the addresses that they are told, so each network that knows the
 * broker by another address needs a port of its own.
 */
import type { Address } from "../base/address.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import type { HttpServerOptions } from "../platform/http_server.ts";
import { isLoopbackHost, isWildcardHost, validateListener } from "./listener_validation.ts";

export interface ListenerPlan {
  /** Null: that of `--host` and `--port`. */
  readonly name: string | null;
  readonly address: Address;
  /** Null: where it listens. */
  readonly advertised: Address | null;
  readonly isEncrypted: boolean;
}

/** The one without a name comes first. Fails with `invalid_parameter` for a named one that may not be opened. */
export function plannedListeners(settings: Settings): ListenerPlan[] {
  const { host, port, advertise, listeners, advertisedListeners, plaintextListener } = settings;
  const hasCertificate = settings.tlsCert !== undefined;
  for (const name of [...advertisedListeners?.keys() ?? [], ...plaintextListener]) {
    if (listeners?.has(name) !== true) refuse(`There is no listener ${name} in --listeners`);
  }
  const named = [...listeners ?? []].map(([name, address]): ListenerPlan => {
    validateListener({ ...settings, host: address.host });
    const advertised = advertisedListeners?.get(name) ?? null;
    if (isWildcardHost((advertised ?? address).host) || advertised?.port === 0) {
      refuse(`Clients of ${name} need an address to connect to: --advertised-listeners ${name}://HOST:PORT`);
    }
    // In Kafka these names choose the protocol.
    if (/^(?:SASL_)?(?:SSL|PLAINTEXT)$/i.test(name)) {
      refuse(`${name} chooses no protocol here: name it after its network`);
    }
    return { name, address, advertised, isEncrypted: hasCertificate && !plaintextListener.includes(name) };
  });
  return [
    { name: null, address: { host, port }, advertised: advertise ?? null, isEncrypted: hasCertificate },
    ...named,
  ];
}

/** What clients are told of a listener that has got the address `bound`. */
export function advertisedAddress({ address: { host }, advertised }: ListenerPlan, bound: Address): Address {
  // On loopback it is the address itself: many clients take only the first that "localhost" stands for.
  return advertised ?? { host: isLoopbackHost(host) ? bound.host : host, port: bound.port };
}

function refuse(detail: string): never {
  throw new SentinelError("invalid_parameter", detail);
}

/** What the HTTP listener keeps, where nothing else is set. */
export const HTTP_BOUNDS: HttpServerOptions = {
  headerMsMax: LIMITS.httpHeaderMsMax,
  idleMsMax: LIMITS.httpIdleMsMax,
  headerBytesMax: LIMITS.httpHeaderBytesMax,
  // One record of a topic that allows it; other bodies have smaller bounds, which the app keeps.
  bodyBytesMax: LIMITS.batchBytesMax,
  bodyMsMax: LIMITS.httpBodyMsMax,
  writeStallMsMax: LIMITS.connectionWriteStallMsMax,
  connectionsMax: LIMITS.httpConnectionsMax,
};
