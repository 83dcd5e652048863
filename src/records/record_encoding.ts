/**
 * The record encoding of the HTTP API and native frames. All conversions in either direction are done here.
 *
 *   { key?, value, headers?: [[name, value], …], timestamp?, partition?, dedupId? }
 *
 * A null key is the same as no key, and a null value is a tombstone. Headers keep their order and duplicates. As in
 * Kafka, a header value may be null. Unknown fields are rejected, and only the HTTP API supports `dedupId`.
 *
 * In JSON, a string represents its UTF-8 bytes. Other bytes use `keyB64`, `valueB64`, or `{"b64": …}` for a header
 * value. In CBOR, input may be a byte string or a text string (its UTF-8 bytes), and output is always a byte string.
 */
export { type DecodedRecord, DEDUP_ID_RULE, isDedupId, isFieldError } from "./record_fields.ts";
export { type CborRecord, recordFromCbor, recordToCbor } from "./record_cbor.ts";
export { type JsonHeaderValue, type JsonRecord, recordFromJson, recordToJson } from "./record_json.ts";
