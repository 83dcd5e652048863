/** `GET /v1/topics/{topic}/keys/{key}`: returns the latest committed record for a key in a compacted topic. */
import { SentinelError } from "../base/errors.ts";
import type { KeyLookup } from "../partitions/key_index/types.ts";
import { decodeBase64Url } from "../bytes/base64.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import { etagResponse } from "./etag.ts";
import type { Exchange } from "./exchange.ts";
import { type HttpAppContext, type PathParameters, topicOf } from "./http_app_context.ts";
import { contentBytes } from "./fetched_records.ts";
import { documentFormat } from "./media_types.ts";
import { encodeRecord } from "./page_encoding.ts";
import { problemResponse } from "./problem.ts";
import { queryReader } from "./query.ts";
import { lookUpQuerySchema } from "./schemas.ts";
import { rawValueEtagResponse } from "./raw_value.ts";

const readLookUpQuery = queryReader(lookUpQuerySchema);

/**
 * Extracts the key from the raw URL. The router leaves invalid percent-encoding undecoded, which would make keys
 * ambiguous.
 */
const KEY_IN_URL = /\/v1\/topics\/[^/]*\/keys\/([^/?#]*)/;

export async function getByKey(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  const { keyEncoding, partition, wait } = readLookUpQuery(exchange.request.url);
  const key = keyOf(app, exchange.request.url, keyEncoding);
  const found = await lookUpUntilAborted(exchange, (onWait) =>
    app.broker.keys.lookUp({
      topic,
      key,
      ...(partition === undefined ? {} : { partition }),
      waitMs: wait === undefined ? app.limits.keyLookupWaitMsDefault : wait * 1_000,
      onWait: (cancel) => {
        if (app.admission.isStopping) throw new SentinelError("shutting_down", "The broker is shutting down");
        app.admission.beginWait(exchange.reservation, cancel);
        exchange.context.keepOpen();
        onWait(cancel);
      },
    }));
  const headers = { "log-tail": String(found.highWatermark) };
  if (found.record === null) return notFound(exchange, topic, found, headers);
  app.memory.ensureCapacityFor(contentBytes(found.record));
  const name = `${found.topicId}-${found.partition}-${found.record.offset}`;
  const record = { record: found.record, partition: found.partition };
  // Let clients cache the record but revalidate it on every request. Most responses are then a 304.
  const cached = { ...headers, "cache-control": "no-cache" };
  if (exchange.accepted === "value") return rawValueEtagResponse(exchange, record, name, cached);
  return etagResponse(exchange, { name, body: encodeRecord(record, exchange) }, cached);
}

/** Runs a lookup, and cancels its wait if the client disconnects. */
async function lookUpUntilAborted(
  exchange: Exchange,
  start: (onWait: (cancel: () => void) => void) => Promise<KeyLookup>,
): Promise<KeyLookup> {
  const { signal } = exchange.request;
  let onAbort: (() => void) | null = null;
  try {
    return await start((cancel) => {
      onAbort = cancel;
      signal.addEventListener("abort", cancel, { once: true });
      if (signal.aborted) cancel();
    });
  } finally {
    if (onAbort !== null) signal.removeEventListener("abort", onAbort);
  }
}

function keyOf(app: HttpAppContext, url: string, encoding: "text" | "base64url"): Uint8Array {
  const sent = KEY_IN_URL.exec(url)?.[1] ?? "";
  const key = encoding === "text" ? keyOfText(sent) : decodeBase64Url(sent);
  if (key === null) {
    const expected = encoding === "text"
      ? "percent-encoded UTF-8. Use keyEncoding=base64url for binary keys"
      : encoding;
    throw new SentinelError("invalid_parameter", `Key ${JSON.stringify(sent.slice(0, 100))} is not valid ${expected}`);
  }
  const limit = app.limits.httpKeyBytesMax;
  if (key.length <= limit) return key;
  throw new SentinelError(
    "invalid_parameter",
    `Key of ${key.length} bytes exceeds the limit of ${limit} (keyBytesMax)`,
    { details: { limit } },
  );
}

function keyOfText(sent: string): Uint8Array | null {
  try {
    return encodeUtf8(decodeURIComponent(sent));
  } catch {
    return null;
  }
}

function notFound(
  exchange: Exchange,
  topic: string,
  { partition, highWatermark }: KeyLookup,
  headers: Readonly<Record<string, string>>,
): Response {
  const error = new SentinelError(
    "key_not_found",
    `No record with this key exists in ${topic}-${partition} before offset ${highWatermark}`,
    { details: { partition, highWatermark } },
  );
  return problemResponse(error, { id: exchange.id, format: documentFormat(exchange.accepted) }, headers);
}
