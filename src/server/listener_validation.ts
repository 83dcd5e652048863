import { SentinelError } from "../base/errors.ts";
import { LOOPBACK_RULES } from "../base/push_allow.ts";
import type { Settings } from "../base/settings.ts";
import type { Address } from "../platform/network.ts";

/** Returns true if a listener on `host` is reachable only from the local host. */
export function isLoopbackHost(host: string): boolean {
  return host === "localhost" || host === "::1" || host === "[::1]" || /^127(?:\.\d{1,3}){3}$/.test(host);
}

/**
 * Throws `invalid_parameter` if other hosts could connect without authentication and `--insecure` was not given.
 * Without a secret every client has full access, so the operator must choose that explicitly.
 */
export function validateListener(
  { host, secretFile, insecure }: {
    readonly host: string;
    readonly secretFile?: string | undefined;
    insecure: boolean;
  },
): void {
  if (secretFile !== undefined && insecure) {
    const detail = "--secret-file requires authentication and --insecure disables it. Use only one of them";
    throw new SentinelError("invalid_parameter", detail);
  }
  if (secretFile !== undefined || insecure || isLoopbackHost(host)) return;
  throw new SentinelError(
    "invalid_parameter",
    `${host} is reachable from other hosts, but authentication is not enabled. Create a secret with ` +
      '"sentinel secret > FILE" and pass --secret-file FILE, or use --host 127.0.0.1, or allow it with --insecure',
  );
}

/** Returns `--push-allow`. It defaults to loopback if only local processes, which can connect there anyway, are clients. */
export function pushRulesOf({ pushAllow, host, listeners, secretFile }: Settings): string[] {
  const hosts = [host, ...[...listeners?.values() ?? []].map((address) => address.host)];
  return pushAllow.length === 0 && secretFile === undefined && hosts.every(isLoopbackHost) ? LOOPBACK_RULES : pushAllow;
}

/** Returns true if any node of `--cluster` is not on a loopback address. */
export function hasRemoteNodes(cluster: readonly Address[]): boolean {
  return !cluster.every(({ host }) => isLoopbackHost(host));
}

/** Throws `invalid_parameter` if the nodes of `--cluster` could not reach or authenticate each other. */
export function validateCluster({ cluster, secretFile, port }: Settings): void {
  if (cluster === undefined) return;
  const reject = (detail: string): never => {
    throw new SentinelError("invalid_parameter", detail);
  };
  if (port === 0) reject("A cluster node needs a fixed --port so that its peers can reach it; 0 is not allowed");
  const wildcard = cluster.find(({ host }) => isWildcardHost(host));
  if (wildcard !== undefined) reject(`${wildcard.host} is a wildcard address that peers cannot connect to`);
  if (!hasRemoteNodes(cluster)) return;
  const local = cluster.find(({ host }) => isLoopbackHost(host));
  if (local !== undefined) {
    reject(`${local.host} is a loopback address, but other nodes are remote. Use a name that all nodes can reach`);
  }
  if (secretFile === undefined) {
    reject(
      'Nodes on different hosts authenticate each other with a shared secret. Create it once with "sentinel secret > ' +
        'FILE", copy the file to every host, and pass --secret-file FILE',
    );
  }
}

/** Throws `invalid_parameter` for incomplete TLS settings, which would leave the ports less secure than intended. */
export function validateTlsConfig({ tlsCert, tlsKey, tlsClientCa }: Settings): void {
  const missing = tlsCert === undefined && (tlsKey !== undefined || tlsClientCa !== undefined)
    ? "--tls-cert"
    : tlsKey === undefined && tlsCert !== undefined
    ? "--tls-key"
    : null;
  if (missing !== null) {
    throw new SentinelError("invalid_parameter", `${missing} is missing: TLS requires both a certificate and its key`);
  }
}

/** Throws `invalid_parameter` if OIDC issuers are configured but no token would be checked. */
export function validateOidc({ oidc = [], secretFile }: Settings): void {
  if (oidc.length === 0 || secretFile !== undefined) return;
  throw new SentinelError("invalid_parameter", "--oidc requires --secret-file, which enables authentication");
}

/** Returns a warning if other hosts can connect without TLS, otherwise null. */
export function plainTextWarning({ host, tlsCert }: Settings): string | null {
  if (tlsCert !== undefined || isLoopbackHost(host)) return null;
  return `Connections to ${host} are not encrypted, so records and passwords can be intercepted. ` +
    "Set --tls-cert and --tls-key unless a proxy terminates TLS";
}

/** Returns true for a wildcard address such as 0.0.0.0 or `::`, which can be listened on but not connected to. */
export function isWildcardHost(host: string): boolean {
  return /^0+(?:\.0+){0,3}$/.test(host) || /^\[?[0:]*:[0:]*\]?$/.test(host);
}

/**
 * Throws `invalid_parameter` if the advertised address would be a wildcard, as Kafka does. Clients would connect to
 * their own host. The right address depends on the network, so the broker does not guess it.
 */
export function validateAdvertised(host: string, port: number, advertised: Address | undefined): void {
  if (advertised === undefined ? !isWildcardHost(host) : !isWildcardHost(advertised.host)) return;
  const example = `--advertise broker.example:${advertised?.port ?? (port === 0 ? 9092 : port)}`;
  const wildcard = advertised?.host ?? host;
  throw new SentinelError(
    "invalid_parameter",
    `Cannot advertise the wildcard address ${wildcard} to clients. Specify an address they can reach, as in ${example}`,
  );
}
