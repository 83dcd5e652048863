const BINARY_PORT = 9092;
/** Nodes of a cluster meet beside the port that clients use: so one address says both. */
export const PEER_PORT_DISTANCE = 2;

export interface Address {
  readonly host: string;
  /** 0 for a listener: any free port; the listener's own `address` has the real one. */
  readonly port: number;
}

/** That of a listener. */
export interface NamedAddress extends Address {
  readonly name: string;
}

/** `host:port`, `[::1]:port` or a host alone, which means port 9092; null when it is neither. */
export function parseAddress(text: string): Address | null {
  const match = /^(?:\[([0-9a-fA-F:.%]+)\]|([^:[\]\s]+))(?::(\d{1,5}))?$/.exec(text);
  if (match === null) return null;
  const port = match[3] === undefined ? BINARY_PORT : Number(match[3]);
  return port > 65_535 ? null : { host: match[1] ?? match[2]!, port };
}

/** `host:port`, with brackets around an IPv6 address (RFC 3986 §3.2.2). */
export function formatAddress({ host, port }: Address): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Where other nodes reach the one that clients reach at `address`. */
export function peerAddressOf({ host, port }: Address): Address {
  return { host, port: port + PEER_PORT_DISTANCE };
}

/** The other way round. */
export function clientAddressOf({ host, port }: Address): Address {
  return { host, port: port - PEER_PORT_DISTANCE };
}
