/**
 * Decides which IP addresses push subscriptions may connect to. Clients choose the URL, so without this policy they
 * could reach any service in the broker's network (server-side request forgery).
 *
 * 1. Link-local, multicast and unspecified addresses and cloud metadata services are always denied.
 * 2. An address in an allowed range is allowed.
 * 3. Any other address must be globally reachable, the URL must use HTTPS, and the rules must list its host or `public`.
 *
 * An IPv4 address that is embedded in an IPv6 address is treated as that IPv4 address.
 */
import { ipNumber, type IpRange, parseIpRange } from "../../base/ip_address.ts";
import { LOOPBACK_RULES, parsePushRule, type PushRule } from "../../base/push_allow.ts";
import type { Endpoint } from "./endpoint.ts";

const rangesOf = (list: string): IpRange[] => list.split(" ").map((text) => parseIpRange(text)!);

const IPV4 = parseIpRange("0.0.0.0/0")!;
/** RFC 6052 and RFC 3056. */
const NAT64 = parseIpRange("64:ff9b::/96")!;
const SIX_TO_FOUR = parseIpRange("2002::/16")!;

const LOOPBACK = rangesOf(LOOPBACK_RULES.join(" "));

const ALWAYS_DENIED = [
  ...rangesOf("0.0.0.0/8 169.254.0.0/16 224.0.0.0/4 255.255.255.255 :: fe80::/10 ff00::/8"),
  // Metadata services that are not link-local: AWS, Google Cloud, Azure and Alibaba Cloud.
  ...rangesOf("fd00:ec2::/32 fd20:ce::254 168.63.129.16 100.100.100.200"),
];

/** IANA allocates global IPv6 addresses only from 2000::/3. */
const UNICAST = [IPV4, ...rangesOf("2000::/3")];

/** From IANA's special-purpose address registries (RFC 6890). Their few anycast exceptions serve no HTTP endpoints. */
const NOT_GLOBAL = [
  ...rangesOf("10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 172.16.0.0/12 192.0.0.0/24 192.0.2.0/24 192.88.99.0/24"),
  ...rangesOf("192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 240.0.0.0/4"),
  ...rangesOf("2001::/23 2001:db8::/32 3fff::/20"),
];

export class AddressPolicy {
  readonly #rules: readonly PushRule[];
  readonly #ranges: readonly IpRange[];

  /** `rules` are values of `--push-allow`. */
  constructor(rules: readonly string[]) {
    this.#rules = rules.flatMap((text) => parsePushRule(text) ?? []);
    this.#ranges = this.#rules.flatMap((rule) => rule.kind === "range" ? [rule.range] : []);
  }

  /**
   * Returns why no address of the endpoint can be allowed, or null. This needs no DNS lookup, so it prevents lookups of
   * names that the operator has not allowed.
   */
  checkEndpoint(endpoint: Endpoint): string | null {
    if (this.#rules.length === 0) return "push is disabled; start the broker with --push-allow";
    if (ipNumber(endpoint.host) !== null) return this.checkAddress(endpoint, endpoint.host);
    return this.#ranges.length > 0 ? null : this.#checkPublic(endpoint);
  }

  /**
   * Returns why the broker must not connect to `address` for this endpoint, or null. Clients see the reason, so it
   * omits the address, which could reveal internal DNS records.
   */
  checkAddress(endpoint: Endpoint, address: string): string | null {
    const number = destinationOf(address);
    if (number === null || isIn(ALWAYS_DENIED, number)) {
      return "its address is link-local, multicast, unspecified or a metadata service, which is never allowed";
    }
    // An IPv6 range such as ::/0 contains the mapped addresses, but says nothing about IPv4.
    const isIpv4 = isIn([IPV4], number);
    if (isIn(this.#ranges.filter(({ first }) => isIn([IPV4], first) === isIpv4), number)) return null;
    if (isIn(UNICAST, number) && !isIn(NOT_GLOBAL, number)) return this.#checkPublic(endpoint);
    return "its address is not public, and not in a range that --push-allow lists";
  }

  #checkPublic({ host, isEncrypted }: Endpoint): string | null {
    const name = host.replace(/\.$/, "");
    const isListed = this.#rules.some((rule) =>
      rule.kind === "public" ||
      rule.kind === "host" && (rule.name.startsWith("*.") ? name.endsWith(rule.name.slice(1)) : name === rule.name)
    );
    if (!isListed) return "--push-allow lists neither this host nor public";
    return isEncrypted ? null : "plain HTTP is allowed only to ranges that --push-allow lists; use https";
  }
}

/** Whether two addresses lead to the same host. All loopback addresses do. */
export function isSameHost(one: string, other: string): boolean {
  const [first, second] = [destinationOf(one), destinationOf(other)];
  if (first === null || second === null) return false;
  return first === second || isIn(LOOPBACK, first) && isIn(LOOPBACK, second);
}

/** The address at which packets for `address` arrive, or null if it is not an IP address. */
function destinationOf(address: string): bigint | null {
  const number = ipNumber(address);
  if (number === null) return null;
  if (isIn([NAT64], number)) return IPV4.first | number & 0xffff_ffffn;
  return isIn([SIX_TO_FOUR], number) ? IPV4.first | number >> 80n & 0xffff_ffffn : number;
}

function isIn(ranges: readonly IpRange[], number: bigint): boolean {
  return ranges.some(({ first, last }) => first <= number && number <= last);
}
