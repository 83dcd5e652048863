/** Parses the body of a produce request: JSON, CBOR or NDJSON, containing either record objects or plain values. */
import { type FieldError, SentinelError } from "../base/errors.ts";
import { validateDocument } from "../base/validate.ts";
import { findRawValue, findRawValues, type ValueLocation } from "../records/raw_json.ts";
import { type DecodedRecord, isFieldError, recordFromCbor, recordFromJson } from "../records/record_encoding.ts";
import type { Exchange } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { isNdjson } from "./media_types.ts";
import {
  type BodyLimit,
  parseJson,
  readBody,
  readDocument,
  REPORTED_ERRORS_MAX,
  withoutByteOrderMark,
} from "./request_body.ts";
import { produceEnvelopeSchema } from "./schemas.ts";

const LINE_FEED = 0x0a;

export interface BodyRecords {
  readonly count: number;
  /** The JSON pointer of a record in the body, for error reporting. */
  pointerTo(index: number): string;
  decode(index: number): DecodedRecord | FieldError;
}

/** The decoded items and their location in the body. */
interface ItemList {
  readonly items: readonly unknown[];
  readonly pointerTo: (index: number) => string;
  readonly place: ValueLocation["records"];
}

/**
 * If `areValues` is true, each item is a record's value. Otherwise it is a record as in `records/record_encoding.ts`.
 * `limit` admits a larger JSON or CBOR body. Its objects are then charged, because only the default limit bounds them.
 */
export async function readBodyRecords(
  app: HttpAppContext,
  exchange: Exchange,
  areValues: boolean,
  limit?: BodyLimit,
): Promise<BodyRecords> {
  if (isNdjson(exchange.request.headers.get("content-type"))) {
    return parseNdjson(app, withoutByteOrderMark(await readBody(app, exchange)), areValues);
  }
  const { format, value, bytes } = await readDocument(app, exchange, { isRecords: limit === undefined, limit });
  const list = areValues ? valueList(value) : recordList(value, bytes.length);
  if (format === "cbor") return bodyRecords(list, areValues, (item, pointer) => recordFromCbor(item, pointer, true));
  const place: ValueLocation = { records: list.place, value: areValues ? "record" : "member" };
  // The raw JSON is only needed for non-string values. Most bodies have none, which saves a second pass.
  let texts: readonly (Uint8Array | null)[] | null = null;
  return bodyRecords(list, areValues, (item, pointer, index) =>
    recordFromJson(item, pointer, () => {
      texts ??= findRawValues(bytes, place);
      return texts[index] ?? null;
    }, true));
}

function bodyRecords(
  { items, pointerTo }: ItemList,
  areValues: boolean,
  decodeItem: (item: unknown, pointer: string, index: number) => DecodedRecord | FieldError,
): BodyRecords {
  return {
    count: items.length,
    pointerTo,
    decode(index) {
      const pointer = pointerTo(index);
      if (!areValues) return decodeItem(items[index], pointer, index);
      const decoded = decodeItem({ value: items[index] }, pointer, index);
      if (!isFieldError(decoded)) return decoded;
      return { pointer: pointer + decoded.pointer.slice(`${pointer}/value`.length), detail: decoded.detail };
    },
  };
}

/** Parses NDJSON: one JSON document per line. Blank lines are skipped. */
function parseNdjson(app: HttpAppContext, body: Uint8Array, areValues: boolean): BodyRecords {
  const lines: Uint8Array[] = [];
  const items: unknown[] = [];
  let lineNumber = 0;
  for (let start = 0; start < body.length;) {
    const found = body.indexOf(LINE_FEED, start);
    const end = found === -1 ? body.length : found;
    const line = body.subarray(start, end);
    start = end + 1;
    lineNumber += 1;
    if (line.every((byte) => byte <= 0x20)) continue;
    items.push(parseJson(line, app.limits, `Line ${lineNumber}`));
    lines.push(line);
    // Stop early: the caller rejects the request because it has too many records.
    if (items.length > app.limits.httpRecordsMax) break;
  }
  const textOf = (line: Uint8Array): Uint8Array | null =>
    areValues ? findRawValues(line, { records: "document", value: "record" })[0]! : findRawValue(line);
  const list: ItemList = { items, pointerTo: (index) => `/${index}`, place: "document" };
  return bodyRecords(
    list,
    areValues,
    (item, pointer, index) => recordFromJson(item, pointer, () => textOf(lines[index]!), true),
  );
}

/** An array is a list of values. Anything else is a single value. */
function valueList(body: unknown): ItemList {
  if (Array.isArray(body)) return { items: body, pointerTo: (index) => `/${index}`, place: "list" };
  return { items: [body], pointerTo: () => "", place: "document" };
}

/** Accepts an envelope object with `records`, an array of records, or a single record. */
function recordList(body: unknown, sizeBytes: number): ItemList {
  if (typeof body !== "object" || body === null || Array.isArray(body) || !Object.hasOwn(body, "records")) {
    return valueList(body);
  }
  const records = (body as { readonly records: unknown }).records;
  const pointerTo = (index: number): string => `/records/${index}`;
  // Fast path: skip the schema, which copies the array, if the envelope is obviously valid.
  if (Array.isArray(records) && hasOneField(body)) return { items: records, pointerTo, place: "member" };
  const envelope = validateDocument(produceEnvelopeSchema, body, sizeBytes, REPORTED_ERRORS_MAX);
  if ("data" in envelope) return { items: envelope.data.records, pointerTo, place: "member" };
  const errors = envelope.issues.map((issue) => ({ pointer: `/${issue.path.join("/")}`, detail: issue.message }));
  throw new SentinelError("invalid_record", `Invalid produce request: ${errors[0]!.detail}`, { errors });
}

function hasOneField(body: object): boolean {
  let count = 0;
  for (const name in body) if (Object.hasOwn(body, name) && ++count > 1) return false;
  return count === 1;
}
