const BINARY_PORT = 9092;
/** The peer port is the client port plus this offset, so one address identifies both. */
export const PEER_PORT_OFFSET = 2;

export interface Address {
  readonly host: string;
  /** When listening, 0 selects any free port. The listener's `address` reports the bound port. */
  readonly port: number;
}

/** The address of a named listener. */
export interface NamedAddress extends Address {
  readonly name: string;
}

/** Parses `host:port`, `[::1]:port` or a bare host (port 9092). Returns null if the string is invalid. */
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

/** Converts a node's client address to its peer address. */
export function peerAddressOf({ host, port }: Address): Address {
  return { host, port: port + PEER_PORT_OFFSET };
}

/** Converts a node's peer address to its client address. */
export function clientAddressOf({ host, port }: Address): Address {
  return { host, port: port - PEER_PORT_OFFSET };
}

/** Compares host names as text. Null is equal to nothing. */
export function isSameAddress(one: Address | null, other: Address | null): boolean {
  return one !== null && other !== null && one.host === other.host && one.port === other.port;
}
