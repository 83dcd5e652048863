/**
 * Responses that contain the raw bytes of one record's value (`Accept: application/octet-stream`). The record's
 * metadata is sent in headers. Status 204 means a tombstone if `Log-Offset` is present, and otherwise no record.
 */
import { crc32c } from "../bytes/crc32c.ts";
import { matches } from "./etag.ts";
import { asBody, commonHeaders, type Exchange } from "./exchange.ts";
import type { PageRecord } from "./fetched_records.ts";

export function rawValueResponse(
  exchange: Exchange,
  found: PageRecord | undefined,
  extraHeaders: Readonly<Record<string, string>>,
): Response {
  const headers: Record<string, string> = { ...commonHeaders(exchange), vary: "accept", ...extraHeaders };
  if (found !== undefined) {
    headers["log-partition"] = String(found.partition);
    headers["log-offset"] = String(found.record.offset);
    headers["log-timestamp"] = String(found.record.timestamp);
  }
  const value = found?.record.value ?? null;
  if (value === null) return new Response(null, { status: 204, headers });
  // Never use the producer's content type: untrusted HTML would run with this broker's origin.
  headers["content-type"] = "application/octet-stream";
  exchange.body = value;
  return new Response(asBody(value), { status: 200, headers });
}

/** Like `rawValueResponse`, but with an ETag, and 304 if `If-None-Match` matches. `name` identifies the record. */
export function rawValueEtagResponse(
  exchange: Exchange,
  found: PageRecord,
  name: string,
  headers: Readonly<Record<string, string>>,
): Response {
  const checksum = crc32c(found.record.value ?? new Uint8Array(0)).toString(16).padStart(8, "0");
  const etag = `"${name}-v${checksum}"`;
  const tagged = { ...headers, etag };
  if (!matches(exchange.request.headers.get("if-none-match"), etag)) return rawValueResponse(exchange, found, tagged);
  return new Response(null, { status: 304, headers: { ...commonHeaders(exchange), vary: "accept", ...tagged } });
}
