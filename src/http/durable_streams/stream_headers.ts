/** Parses and formats the headers and parameters of the Durable Streams protocol. Invalid input is `invalid_request`. */
import { SentinelError } from "../../base/errors.ts";
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import type { Expiry, ForkRequest, Producer, StreamInfo } from "../../coordinator/streams/types.ts";
import type { HttpAppContext } from "../http_app_context.ts";

export const STREAM_ROOT = "/v1/stream/";

/** The protocol calls offsets opaque, but clients send the first one literally, in the reference server's format. */
const OFFSET_PREFIX = "0000000000000000_";
const CURSOR_EPOCH_MS = 1_728_432_000_000; // 2024-10-09T00:00:00Z
const CURSOR_INTERVAL_MS = 20_000;
const CURSOR_JITTER_MAX = 180;
const RFC_3339 = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i;

export function formatOffset(position: number): string {
  return OFFSET_PREFIX + String(position).padStart(16, "0");
}

/** Returns the position, or null for `now`. An offset that this server cannot have issued is beyond every end. */
export function parseOffset(what: string, text: string): number | null {
  if (text === "-1") return 0;
  if (text === "now") return null;
  if (!/^\d{16}_\d{16}$/.test(text)) throw invalid(what, text, "-1, now, or a value of Stream-Next-Offset");
  const position = text.startsWith(OFFSET_PREFIX) ? Number(text.slice(OFFSET_PREFIX.length)) : Infinity;
  return Math.min(position, Number.MAX_SAFE_INTEGER);
}

/** The cursor only varies the URL of live reads, so that a cache cannot serve the same response forever. */
export function nextCursor({ clock, random }: HttpAppContext, given: string | null): string {
  const current = Math.floor((clock.nowMs() - CURSOR_EPOCH_MS) / CURSOR_INTERVAL_MS);
  const previous = given !== null && /^\d{1,15}$/.test(given) ? Number(given) : -Infinity;
  return String(previous < current ? current : previous + 1 + random.uint32() % CURSOR_JITTER_MAX);
}

export function endHeaders({ end, isClosed }: Pick<StreamInfo, "end" | "isClosed">): Record<string, string> {
  return { "stream-next-offset": formatOffset(end), ...(isClosed ? { "stream-closed": "true" } : {}) };
}

export function closesStream(headers: Headers): boolean {
  return headers.get("stream-closed")?.toLowerCase() === "true";
}

/** Returns a header that is stored with the stream, or null if it is absent or empty. */
export function storedHeader(headers: Headers, name: string): string | null {
  const text = headers.get(name) || null;
  const limit = STREAM_LIMITS.headerCharsMax;
  if (text !== null && text.length > limit) throw invalid(name, text, `at most ${limit} characters`);
  return text;
}

export function expiryOf(headers: Headers): Expiry {
  const [ttlSeconds, expiresAt] = [integerHeader(headers, "Stream-TTL"), headers.get("Stream-Expires-At")];
  if (expiresAt === null) return ttlSeconds === null ? {} : { ttlSeconds };
  if (ttlSeconds !== null) throw new SentinelError("invalid_request", "Send Stream-TTL or Stream-Expires-At, not both");
  const expiresAtMs = RFC_3339.test(expiresAt) ? Date.parse(expiresAt.toUpperCase()) : NaN;
  if (Number.isNaN(expiresAtMs)) throw invalid("Stream-Expires-At", expiresAt, "an RFC 3339 time");
  return { expiresAtMs };
}

export function producerOf(headers: Headers): Producer | null {
  const [epoch, seq] = [integerHeader(headers, "Producer-Epoch"), integerHeader(headers, "Producer-Seq")];
  if (headers.get("Producer-Id") === null && epoch === null && seq === null) return null;
  const id = storedHeader(headers, "Producer-Id");
  if (id !== null && epoch !== null && seq !== null) return { id, epoch, seq };
  throw new SentinelError("invalid_request", "Send all of Producer-Id, Producer-Epoch and Producer-Seq, or none");
}

export function forkOf(headers: Headers): ForkRequest | null {
  const [path, offset] = [headers.get("Stream-Forked-From"), headers.get("Stream-Fork-Offset")];
  const subOffset = integerHeader(headers, "Stream-Fork-Sub-Offset");
  if (path === null) {
    if (offset === null && subOffset === null) return null;
    throw new SentinelError("invalid_request", "A fork offset requires Stream-Forked-From");
  }
  const position = offset === null ? null : parseOffset("Stream-Fork-Offset", offset);
  try {
    const source = decodeURIComponent(path.slice(STREAM_ROOT.length));
    if (path.startsWith(STREAM_ROOT)) return { source, position, subOffset: subOffset ?? 0 };
  } catch {
    // Malformed percent-encoding is reported below.
  }
  throw invalid("Stream-Forked-From", path, `a URL path that starts with ${STREAM_ROOT}`);
}

function integerHeader(headers: Headers, name: string): number | null {
  const text = headers.get(name);
  if (text === null) return null;
  if (/^(0|[1-9]\d*)$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw invalid(name, text, "an integer from 0 to 2^53 - 1, without a sign or leading zeros");
}

export function invalid(what: string, text: string, expected: string): SentinelError {
  return new SentinelError(
    "invalid_request",
    `Invalid ${what} ${JSON.stringify(text.slice(0, 100))}: expected ${expected}`,
  );
}
