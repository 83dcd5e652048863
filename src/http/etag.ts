/** Responses with a strong `ETag`, for conditional requests and caching (RFC 9110 §8.8.3). */
import type { Offset, PartitionId } from "../base/ids.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import { type CborInput, encodeCbor } from "../cbor/encode_cbor.ts";
import type { AckDurability, TopicDescription } from "../partitions/types.ts";
import { asBody, commonHeaders, type Exchange } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { documentFormat } from "./media_types.ts";

export interface TaggedContent {
  /**
   * Identifies the content. The ETag also includes a checksum, because with durability below `fsync` an offset can be
   * reused for a different record after a crash.
   */
  readonly name: string;
  readonly body: CborInput;
}

/**
 * Responds with 200, or with 304 if `If-None-Match` matches. Values that can change while the content stays the same
 * must go into `headers`.
 */
export function etagResponse(
  exchange: Exchange,
  { name, body }: TaggedContent,
  headers: Readonly<Record<string, string>>,
): Response {
  const isCbor = documentFormat(exchange.accepted) === "cbor";
  const bytes = isCbor ? encodeCbor(body) : encodeUtf8(JSON.stringify(body))!;
  const checksum = crc32c(bytes).toString(16).padStart(8, "0");
  const etag = `"${name}-${isCbor ? "c" : "j"}${checksum}"`;
  const all: Record<string, string> = { ...commonHeaders(exchange), etag, vary: "accept", ...headers };
  if (matches(exchange.request.headers.get("if-none-match"), etag)) {
    return new Response(null, { status: 304, headers: all });
  }
  exchange.body = bytes;
  all["content-type"] = isCbor ? "application/cbor" : "application/json";
  return new Response(asBody(bytes), { status: 200, headers: all });
}

/** Whether `If-None-Match` (a list of ETags, or `*`) matches, using weak comparison (RFC 9110 §13.1.2). */
export function matches(header: string | null, etag: string): boolean {
  if (header === null) return false;
  return header.trim() === "*" || header.split(",").some((tag) => tag.trim().replace(/^W\//, "") === etag);
}

/**
 * A complete range of records at or below the high watermark. The response has a strong ETag, so `tail`, which grows
 * with the log, is sent as a header instead of in the body. If the URL includes the topic id, the response may be cached
 * indefinitely, because the URL can never refer to another topic.
 */
export interface ClosedRange {
  readonly description: TopicDescription;
  readonly range: { readonly partition: PartitionId; readonly from: Offset; readonly to: Offset };
  readonly tail: Offset;
  /** Whether the URL includes the topic id. */
  readonly isPinned: boolean;
  readonly body: CborInput;
}

const IMMUTABLE = "max-age=31536000, immutable";
/** Durability levels that survive power loss. Only these guarantee that an offset is never reused. */
const DURABLE_LEVELS: ReadonlySet<string> = new Set<AckDurability>(["fsync", "quorum-fsync"]);

export function immutableRangeResponse(app: HttpAppContext, exchange: Exchange, closed: ClosedRange): Response {
  const { partition, from, to } = closed.range;
  const headers: Record<string, string> = { "log-tail": String(closed.tail) };
  if (closed.isPinned && hasImmutableRecords(app, closed.description)) {
    // With authentication, a shared cache must not serve the records to unauthorized clients.
    headers["cache-control"] = `${app.brokerFor === undefined ? "public" : "private"}, ${IMMUTABLE}`;
  }
  const name = `${closed.description.topicId}-${partition}-${from}-${to}`;
  return etagResponse(exchange, { name, body: closed.body }, headers);
}

function hasImmutableRecords(app: HttpAppContext, description: TopicDescription): boolean {
  const isCompacted = (description.config["cleanup.policy"] ?? "delete").includes("compact");
  return !isCompacted && DURABLE_LEVELS.has(description.config["durability"] ?? app.durability ?? "fsync");
}
