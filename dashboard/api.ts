/** Client for the public HTTP API of the broker that served this page. `/openapi.json` describes the API. */
import { signal } from "@preact/signals";

const TOKEN_NAME = "sentinel-token";

/** The bearer token. It is kept in session storage until the tab is closed. */
export const token = signal(sessionStorage.getItem(TOKEN_NAME) ?? "");
/** True after a 401 response: the token is missing or invalid. */
export const needsToken = signal(false);

export function setToken(text: string): void {
  sessionStorage.setItem(TOKEN_NAME, text);
  token.value = text;
  needsToken.value = false;
}

/** An error response from the broker (RFC 9457 problem details), or a network error. */
export class ApiProblem extends Error {
  /** The HTTP status, or 0 if no response arrived. */
  readonly status: number;

  constructor(status: number, detail: string) {
    super(detail);
    this.status = status;
  }
}

export interface CallOptions {
  readonly method?: "GET" | "PUT" | "PATCH" | "POST" | "DELETE";
  /** Sent as JSON. */
  readonly body?: unknown;
  readonly signal?: AbortSignal;
}

/**
 * Sends a request and returns the parsed response body, or null if the body is empty. `path` has no leading slash, so
 * that the dashboard also works under a reverse proxy's path prefix.
 */
export async function call<Result>(path: string, options: CallOptions = {}): Promise<Result> {
  const { method = "GET", body, signal } = options;
  const headers: Record<string, string> = { accept: "application/json" };
  if (token.value !== "") headers["authorization"] = `Bearer ${token.value}`;
  if (body !== undefined) headers["content-type"] = "application/json";
  let response: Response;
  try {
    response = await fetch(path, {
      method,
      headers,
      body: body === undefined ? null : JSON.stringify(body),
      signal: signal ?? null,
    });
  } catch (thrown) {
    if (signal?.aborted) throw thrown;
    throw new ApiProblem(0, "Cannot reach the broker");
  }
  if (response.status === 401) needsToken.value = true;
  const text = await response.text();
  if (response.ok) return (text === "" ? null : JSON.parse(text)) as Result;
  throw new ApiProblem(response.status, detailOf(text) ?? `The request failed with HTTP status ${response.status}`);
}

/** Appends a query string to `path`, omitting undefined and empty values. */
export function withQuery(path: string, query: Readonly<Record<string, string | number | undefined>>): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== "") parameters.set(name, String(value));
  }
  return parameters.size === 0 ? path : `${path}?${parameters}`;
}

function detailOf(text: string): string | null {
  try {
    const { detail } = JSON.parse(text) as { detail?: unknown };
    return typeof detail === "string" ? detail : null;
  } catch {
    // The body is not JSON, for example a proxy's error page.
    return null;
  }
}
