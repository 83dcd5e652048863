/** Answers with a strong `ETag`, for callers that have an earlier one (RFC 9110 §8.8.3). */
import type { Offset, PartitionId } from "../base/ids.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import { type CborInput, encodeCbor } from "../cbor/encode_cbor.ts";
import type { AckDurability, TopicDescription } from "../partitions/types.ts";
import { asBody, commonHeaders, type Exchange } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { documentFormat } from "./media_types.ts";

export interface TaggedContent {
  /** Names what is answered. With the content's checksum it is the tag: below `fsync` an offset may be given again. */
  readonly name: string;
  readonly body: CborInput;
}

/** 200 with the content, or 304 when the caller has it. What may differ at the same content belongs into `headers`. */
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

/** `If-None-Match`: a list of tags, weak ones compared as if they were strong (RFC 9110 §13.1.2), or `*`. */
export function matches(header: string | null, etag: string): boolean {
  if (header === null) return false;
  return header.trim() === "*" || header.split(",").some((tag) => tag.trim().replace(/^W\//, "") === etag);
}

/**
 * Answers that never change: `from` and `to` are both below the high watermark and every record between them is there.
 * They carry a strong ETag; what grows with the log (`tail`) is therefore a header and not in the body. With the topic's
 * id in the URL the answer may be kept for ever: no other topic can come to stand behind that URL.
 */

export interface ClosedRange {
  readonly description: TopicDescription;
  readonly range: { readonly partition: PartitionId; readonly from: Offset; readonly to: Offset };
  readonly tail: Offset;
  /** Whether the URL names the topic's id. */
  readonly isPinned: boolean;
  readonly body: CborInput;
}

const IMMUTABLE = "max-age=31536000, immutable";
/** What survives the loss of power: only then is an offset never given to another record. */
const LASTING: ReadonlySet<string> = new Set<AckDurability>(["fsync", "quorum-fsync"]);

export function immutableRangeResponse(app: HttpAppContext, exchange: Exchange, closed: ClosedRange): Response {
  const { partition, from, to } = closed.range;
  const headers: Record<string, string> = { "log-tail": String(closed.tail) };
  if (closed.isPinned && isLasting(app, closed.description)) {
    // A cache that several people share must not give the records to those who have no right to them.
    headers["cache-control"] = `${app.brokerFor === undefined ? "public" : "private"}, ${IMMUTABLE}`;
  }
  const name = `${closed.description.topicId}-${partition}-${from}-${to}`;
  return etagResponse(exchange, { name, body: closed.body }, headers);
}

function isLasting(app: HttpAppContext, description: TopicDescription): boolean {
  const isCompacted = (description.config["cleanup.policy"] ?? "delete").includes("compact");
  return !isCompacted && LASTING.has(description.config["durability"] ?? app.durability ?? "fsync");
}
