/** Tokens in the `access_token` query parameter (RFC 6750 §2.3), for clients such as EventSource that cannot set headers. */
import { SentinelError } from "../base/errors.ts";

const PARAMETER = "access_token=";

/**
 * Separates the token from a request, so that no route, error or log line can see it in the URL. Returns null if there is
 * none. Throws `invalid_request` if the method is not GET or HEAD, or if the request has more than one token.
 */
export function takeUrlToken(request: Request): { readonly request: Request; readonly token: string } | null {
  const { url, method } = request;
  if (!url.includes(PARAMETER)) return null;
  const start = url.indexOf("?");
  const pairs = start === -1 ? [] : url.slice(start + 1).split("&");
  const [pair, ...more] = pairs.filter((each) => each.startsWith(PARAMETER));
  if (pair === undefined) return null;
  if (method !== "GET" && method !== "HEAD") throw urlTokenNotAccepted();
  const { headers, signal } = request;
  if (more.length > 0 || headers.get("authorization") !== null) {
    throw new SentinelError("invalid_request", "Send one token, either as access_token or in the Authorization header");
  }
  const query = pairs.filter((each) => each !== pair).join("&");
  const cleanUrl = url.slice(0, start) + (query === "" ? "" : `?${query}`);
  // A JWT contains no character that needs percent-encoding.
  return { request: new Request(cleanUrl, { method, headers, signal }), token: pair.slice(PARAMETER.length) };
}

export function urlTokenNotAccepted(): SentinelError {
  const detail = "access_token is accepted only by GET routes that read records. Use the Authorization header";
  return new SentinelError("invalid_request", detail);
}

/** Forbids caching, because a cache would store the token and serve the records after it has ended. */
export function withoutCaching(response: Response): Response {
  if (response.headers.get("cache-control")?.includes("no-store") === true) return response;
  const headers = new Headers(response.headers);
  headers.set("cache-control", "no-store");
  return new Response(response.body, { status: response.status, headers });
}
