/** `Authorization: Bearer TOKEN` (RFC 6750), as HTTP and gRPC send it. Never in the URL, where logs and histories keep it. */
import { SentinelError } from "../base/errors.ts";

const BEARER = /^bearer +([\x21-\x7e]+)$/i;

/** The token in the header's value; `unauthenticated` when there is none. */
export function bearerToken(header: string | null): string {
  if (header === null) {
    const detail = "This broker asks for a token: send Authorization: Bearer TOKEN; sentinel tokens create makes one";
    throw new SentinelError("unauthenticated", detail);
  }
  const token = BEARER.exec(header)?.[1];
  if (token === undefined) throw new SentinelError("unauthenticated", "Authorization is not of the form Bearer TOKEN");
  return token;
}
