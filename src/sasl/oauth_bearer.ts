/** The messages of SASL/OAUTHBEARER (RFC 7628). */
import { decodeUtf8 } from "../bytes/utf8.ts";

export const OAUTH_BEARER = "OAUTHBEARER";

/** The server's reply to a rejected token. The client acknowledges it with the byte 0x01, and then gets the error. */
export const INVALID_TOKEN_CHALLENGE = '{"status":"invalid_token"}';

export interface InitialResponse {
  /** The identity that the client asks to act as. Empty for that of the token. */
  readonly authorizationId: string;
  readonly token: string;
}

/**
 * Parses `n,[a=ID],^Aauth=Bearer TOKEN^A^A`, or returns null if the message is malformed. As §3.1 requires, other keys
 * are ignored.
 */
export function readInitialResponse(message: Uint8Array): InitialResponse | null {
  const [header = "", ...pairs] = (decodeUtf8(message) ?? "").split("\x01");
  const match = /^[ny],(?:a=([^,]*))?,$/.exec(header);
  if (match === null || pairs.pop() !== "" || pairs.pop() !== "") return null;
  const [auth = "", ...more] = pairs.filter((pair) => pair.startsWith("auth="));
  const token = /^auth=bearer +([!-~]+)$/i.exec(auth)?.[1];
  if (token === undefined || more.length > 0) return null;
  return { authorizationId: (match[1] ?? "").replaceAll("=2C", ",").replaceAll("=3D", "="), token };
}
