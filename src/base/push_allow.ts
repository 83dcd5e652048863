/** The syntax of `--push-allow`. `coordinator/subscription/address_policy.ts` applies the rules. */
import { type IpRange, parseIpRange } from "./ip_address.ts";

export type PushRule =
  | { readonly kind: "public" }
  /** A lowercase host name. `*.example.com` matches every subdomain. */
  | { readonly kind: "host"; readonly name: string }
  | { readonly kind: "range"; readonly range: IpRange };

export const LOOPBACK_RULES = ["127.0.0.0/8", "::1"];

/** The last label starts with a letter, so that a mistyped IP address is not taken for a host name. */
const HOST_NAME = /^(?:\*\.)?(?:[a-z0-9_][a-z0-9_.-]*\.)?[a-z][a-z0-9-]*$/;

/** Returns null if `text` is not `public`, a host name, an IP address or a CIDR range. */
export function parsePushRule(text: string): PushRule | null {
  if (text === "public") return { kind: "public" };
  const range = parseIpRange(text);
  if (range !== null) return { kind: "range", range };
  const name = text.toLowerCase();
  return HOST_NAME.test(name) ? { kind: "host", name } : null;
}

/** Returns an error message, or null if the rule is valid. */
export function validatePushRule(text: string): string | null {
  if (parsePushRule(text) !== null) return null;
  return `${text} is invalid: expected public, a host such as *.app.example, or a range such as 10.0.0.0/8`;
}
