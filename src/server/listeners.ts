/**
 * Plans the listeners of a broker. Kafka clients connect to the advertised addresses, so each network that reaches the
 * broker under a different address needs its own listener.
 */
import { type Address, formatAddress } from "../base/address.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import type { HttpServerOptions } from "../platform/http_server.ts";
import { isLoopbackHost, isWildcardHost, validateListener } from "./listener_validation.ts";

export interface ListenerPlan {
  /** Null for the default listener, which `--host` and `--port` configure. */
  readonly name: string | null;
  readonly address: Address;
  /** Null to advertise the listen address. */
  readonly advertised: Address | null;
  readonly isEncrypted: boolean;
}

/** Returns the default listener followed by the named ones. Throws `invalid_parameter` if a named one is invalid. */
export function plannedListeners(settings: Settings): ListenerPlan[] {
  const { host, port, advertise, listeners, advertisedListeners, plaintextListener } = settings;
  const hasCertificate = settings.tlsCert !== undefined;
  for (const name of [...advertisedListeners?.keys() ?? [], ...plaintextListener]) {
    if (listeners?.has(name) !== true) reject(`Listener ${name} is not defined in --listeners`);
  }
  const named = [...listeners ?? []].map(([name, address]): ListenerPlan => {
    validateListener({ ...settings, host: address.host });
    const advertised = advertisedListeners?.get(name) ?? null;
    if (isWildcardHost((advertised ?? address).host) || advertised?.port === 0) {
      reject(`Listener ${name} needs an address that clients can reach: --advertised-listeners ${name}://HOST:PORT`);
    }
    // In Kafka these names select the security protocol, so they would be misleading here.
    if (/^(?:SASL_)?(?:SSL|PLAINTEXT)$/i.test(name)) {
      reject(`Listener names do not select a security protocol. Name ${name} after its network instead`);
    }
    return { name, address, advertised, isEncrypted: hasCertificate && !plaintextListener.includes(name) };
  });
  return [
    { name: null, address: { host, port }, advertised: advertise ?? null, isEncrypted: hasCertificate },
    ...named,
  ];
}

/** Returns the address to advertise for a listener that is bound to `bound`. */
export function advertisedAddress({ address: { host }, advertised }: ListenerPlan, bound: Address): Address {
  // On loopback, advertise the bound IP address, because many clients try only the first address of "localhost".
  return advertised ?? { host: isLoopbackHost(host) ? bound.host : host, port: bound.port };
}
/**
 * Returns a dashboard URL that a browser can open, given the bound HTTP port. It uses the advertised host if the listen
 * address is a wildcard, or with TLS because that is the name that clients verify against the certificate.
 */
export function dashboardUrl({ host, advertise, tlsCert }: Settings, port: number): string {
  const isTls = tlsCert !== undefined;
  const listened = isWildcardHost(host) || host === "127.0.0.1" ? "localhost" : host;
  const name = isTls || isWildcardHost(host) ? advertise?.host ?? listened : listened;
  return `${isTls ? "https" : "http"}://${formatAddress({ host: name, port })}/`;
}

function reject(detail: string): never {
  throw new SentinelError("invalid_parameter", detail);
}

/** The default limits of the HTTP listener. */
export const HTTP_LIMITS: HttpServerOptions = {
  headerMsMax: LIMITS.httpHeaderMsMax,
  idleMsMax: LIMITS.httpIdleMsMax,
  headerBytesMax: LIMITS.httpHeaderBytesMax,
  // Large enough for the largest record that a topic can allow. The app enforces smaller limits on other bodies.
  bodyBytesMax: LIMITS.batchBytesMax,
  bodyMsMax: LIMITS.httpBodyMsMax,
  writeStallMsMax: LIMITS.connectionWriteStallMsMax,
  connectionsMax: LIMITS.httpConnectionsMax,
};
