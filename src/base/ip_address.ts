/** Parses IP addresses and normalizes their different notations to one canonical string. */

const IPV4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/;
const IPV6_GROUPS = 8;

/** Returns the canonical string, or null if `text` is not an IP address. `::ffff:10.0.0.1` becomes `10.0.0.1`. */
export function ipAddress(text: string): string | null {
  if (IPV4.test(text)) return text;
  // Drop the zone id of a link-local address, which only identifies a local network interface.
  const groups = ipv6Groups(text.replace(/%.*$/s, ""));
  if (groups === null) return null;
  const [high = 0, low = 0] = groups.slice(-2);
  const isMapped = groups.slice(0, 5).every((group) => group === 0) && groups[5] === 0xffff;
  if (isMapped) return [high >> 8, high & 0xff, low >> 8, low & 0xff].join(".");
  return groups.map((group) => group.toString(16)).join(":");
}

/** Extracts the canonical IP address from `host:port` or `[host]:port`. A host name is returned unchanged. */
export function addressOfPeer(peer: string): string {
  const port = peer.lastIndexOf(":");
  const host = (port < 0 ? peer : peer.slice(0, port)).replace(/^\[|\]$/g, "");
  return ipAddress(host) ?? host;
}

/** A CIDR range. Both families use 128 bits: IPv4 addresses are represented as `::ffff:0:0/96`. */
export interface IpRange {
  readonly first: bigint;
  readonly last: bigint;
}

/** Returns an address as a 128-bit number, or null if `text` is not an IP address. IPv4 is mapped into IPv6. */
export function ipNumber(text: string): bigint | null {
  const groups = ipv6Groups(IPV4.test(text) ? `::ffff:${text}` : text);
  return groups?.reduce((number, group) => number << 16n | BigInt(group), 0n) ?? null;
}

/** Parses `10.0.0.0/8`, `fd00::/8` or a single address. Returns null if it is invalid or has host bits set. */
export function parseIpRange(text: string): IpRange | null {
  const [, address = "", prefix] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const first = ipNumber(address);
  const hostBits = prefix === undefined ? 0 : (IPV4.test(address) ? 32 : 128) - Number(prefix);
  if (first === null || hostBits < 0) return null;
  const mask = (1n << BigInt(hostBits)) - 1n;
  return (first & mask) === 0n ? { first, last: first | mask } : null;
}

/** Returns a peer's IPv4 address or IPv6 /64 prefix. A single host can use every address of its /64. */
export function networkOf(peer: string): string {
  return networkOfAddress(addressOfPeer(peer));
}

/** Like `networkOf`, for a result of `addressOfPeer`. */
export function networkOfAddress(address: string): string {
  return address.includes(":") ? address.split(":", 4).join(":") : address;
}

function ipv6Groups(text: string): number[] | null {
  const halves = text.split("::");
  if (halves.length > 2) return null;
  const [left, right] = halves.map((half, at) => groupsOf(half, at === halves.length - 1));
  if (left === null || left === undefined || right === null) return null;
  if (right === undefined) return left.length === IPV6_GROUPS ? left : null;
  const missing = IPV6_GROUPS - left.length - right.length;
  return missing < 1 ? null : [...left, ...new Array<number>(missing).fill(0), ...right];
}

/** Parses colon-separated groups. The last two groups of an address may be written in IPv4 notation. */
function groupsOf(text: string, isEnd: boolean): number[] | null {
  if (text === "") return [];
  const groups: number[] = [];
  const parts = text.split(":");
  for (const [at, part] of parts.entries()) {
    if (/^[0-9a-f]{1,4}$/i.test(part)) {
      groups.push(parseInt(part, 16));
    } else if (isEnd && at === parts.length - 1 && IPV4.test(part)) {
      const [a, b, c, d] = part.split(".").map(Number) as [number, number, number, number];
      groups.push(a << 8 | b, c << 8 | d);
    } else {
      return null;
    }
  }
  return groups;
}
