import { SentinelError } from "../base/errors.ts";
import type { Settings } from "../base/settings.ts";
import type { Address } from "../platform/network.ts";

/** Whether only this machine can reach a listener on `host`. */
export function isLoopbackHost(host: string): boolean {
  return host === "localhost" || host === "::1" || host === "[::1]" || /^127(?:\.\d{1,3}){3}$/.test(host);
}

/**
 * A broker with a secret asks everybody for credentials. Without one, every client may do everything. The operator must
 * choose that explicitly for an address that others can reach.
 */
export function validateListener(
  { host, secretFile, insecure }: {
    readonly host: string;
    readonly secretFile?: string | undefined;
    insecure: boolean;
  },
): void {
  if (secretFile !== undefined && insecure) {
    const detail = "--secret-file asks everybody for credentials, and --insecure nobody: give one of the two";
    throw new SentinelError("invalid_parameter", detail);
  }
  if (secretFile !== undefined || insecure || isLoopbackHost(host)) return;
  throw new SentinelError(
    "invalid_parameter",
    `The host ${host} can be reached from other machines, and nobody would be asked for credentials. Make a secret ` +
      "(sentinel secret > FILE) and give --secret-file FILE, or use --host 127.0.0.1; --insecure allows it as it is",
  );
}

/** Whether a list of nodes needs more than this machine. */
export function namesOtherMachines(cluster: readonly Address[]): boolean {
  return !cluster.every(({ host }) => isLoopbackHost(host));
}

/** Refuses a list of nodes that could never meet, or that would trust anybody. */
export function assertMayCluster({ cluster, secretFile, port }: Settings): void {
  if (cluster === undefined) return;
  const refuse = (detail: string): never => {
    throw new SentinelError("invalid_parameter", detail);
  };
  if (port === 0) refuse("A node of a cluster needs a --port that the others know, not any free one");
  const wildcard = cluster.find(({ host }) => isWildcardHost(host));
  if (wildcard !== undefined) refuse(`--cluster names ${wildcard.host}, which is no address to connect to`);
  if (!namesOtherMachines(cluster)) return;
  const local = cluster.find(({ host }) => isLoopbackHost(host));
  if (local !== undefined) {
    refuse(`--cluster names ${local.host}, which is another machine on each node: give the name that all nodes know`);
  }
  if (secretFile === undefined) {
    refuse(
      "Nodes on several machines know each other by a secret: make it once (sentinel secret > FILE), copy the file to " +
        "each machine, and give --secret-file FILE",
    );
  }
}

/** One of these files without the others would be a port that is less safe than somebody believes. */
export function validateTlsConfig({ tlsCert, tlsKey, tlsClientCa }: Settings): void {
  const missing = tlsCert === undefined && (tlsKey !== undefined || tlsClientCa !== undefined)
    ? "--tls-cert"
    : tlsKey === undefined && tlsCert !== undefined
    ? "--tls-key"
    : null;
  if (missing !== null) {
    throw new SentinelError("invalid_parameter", `${missing} is missing: a certificate and its key go together`);
  }
}

/** What somebody who opens a port to others should know, or null. */
export function plainTextWarning({ host, tlsCert }: Settings): string | null {
  if (tlsCert !== undefined || isLoopbackHost(host)) return null;
  return `Connections to ${host} are not encrypted: whoever is on the way can read records and passwords. ` +
    "Give --tls-cert and --tls-key, unless a proxy in front speaks TLS";
}

/**
 * Whether `host` stands for every address of this machine: a server can listen on it, but a client cannot connect to
 * it.
 */
export function isWildcardHost(host: string): boolean {
  return /^0+(?:\.0+){0,3}$/.test(host) || /^\[?[0:]*:[0:]*\]?$/.test(host);
}

/**
 * Clients are told where to connect to, and go there: a wildcard would send each of them to its own machine. Which of
 * our addresses is right depends on the network between us, so that it is not guessed. Kafka refuses it, too.
 */
export function assertMayAdvertise(host: string, port: number, advertised: Address | undefined): void {
  if (advertised === undefined ? !isWildcardHost(host) : !isWildcardHost(advertised.host)) return;
  const example = `--advertise broker.example:${advertised?.port ?? (port === 0 ? 9092 : port)}`;
  throw new SentinelError(
    "invalid_parameter",
    advertised === undefined
      ? `Clients would be told to connect to ${host}, which is no address to connect to: say the one by which they ` +
        `reach this broker, as in ${example}`
      : `${advertised.host} is no address to connect to: say the one by which clients reach this broker, as in ${example}`,
  );
}
