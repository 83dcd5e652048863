import type { Address } from "../../base/address.ts";

/** The parts of a push subscription's URL. `host` is lowercase, and an IPv6 address has no brackets. */
export interface Endpoint extends Address {
  readonly isEncrypted: boolean;
  /** The value of the Host header. */
  readonly authority: string;
  /** The path and the query. */
  readonly target: string;
}

const URL_PARTS = /^(https?):\/\/((?:\[([0-9a-f:]+)\]|([a-z0-9._-]+))(?::(\d{1,5}))?)(\/[!-~]*)$/;

/**
 * Splits a URL in the normalized form of the WHATWG URL Standard. Returns null for any other form, and for a URL with
 * credentials or a fragment, so no part of the result can alter the structure of a request.
 */
export function parseEndpoint(url: string): Endpoint | null {
  const match = URL_PARTS.exec(url);
  if (match === null || url.includes("#")) return null;
  const [, scheme, authority = "", ipv6, name = "", given, target = ""] = match;
  const isEncrypted = scheme === "https";
  const port = Number(given ?? (isEncrypted ? 443 : 80));
  return port < 1 || port > 65_535 ? null : { isEncrypted, host: ipv6 ?? name, port, authority, target };
}
