/** The records in the body of a produce request: in JSON, CBOR or NDJSON, each in the record form or as a plain value. */
import { type FieldError, SentinelError } from "../base/errors.ts";
import { findRawValue, findValueTexts, type TextPlace } from "../records/raw_json.ts";
import { type DecodedRecord, isFieldFault, recordFromCbor, recordFromJson } from "../records/record_encoding.ts";
import type { Exchange } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { isLines } from "./media_types.ts";
import { parseJson, readBody, readDocument, withoutByteOrderMark } from "./request_body.ts";
import { produceEnvelopeSchema } from "./schemas.ts";

const LINE_FEED = 0x0a;

export interface BodyRecords {
  readonly count: number;
  /** Where a record stands in the body, for the pointers of faults. */
  pointerTo(index: number): string;
  form(index: number): DecodedRecord | FieldError;
}

/** Decoded items, and how one becomes a record. */
interface ItemList {
  readonly items: readonly unknown[];
  readonly pointerTo: (index: number) => string;
  readonly place: TextPlace["records"];
}

/** With `areValues` each item is a record's value; else it is a record in the form of `records/record_form.ts`. */
export async function readBodyRecords(
  app: HttpAppContext,
  exchange: Exchange,
  areValues: boolean,
): Promise<BodyRecords> {
  if (isLines(exchange.request.headers.get("content-type"))) {
    return linesOf(app, withoutByteOrderMark(await readBody(app, exchange)), areValues);
  }
  const { format, value, bytes } = await readDocument(app, exchange);
  const list = areValues ? valueList(value) : recordList(value);
  if (format === "cbor") return bodyRecords(list, areValues, recordFromCbor);
  const place: TextPlace = { records: list.place, value: areValues ? "record" : "member" };
  // Only for values that are no text: most bodies have none, and are not read a second time.
  let texts: readonly (Uint8Array | null)[] | null = null;
  return bodyRecords(list, areValues, (item, pointer, index) =>
    recordFromJson(item, pointer, () => {
      texts ??= findValueTexts(bytes, place);
      return texts[index] ?? null;
    }));
}

function bodyRecords(
  { items, pointerTo }: ItemList,
  areValues: boolean,
  form: (item: unknown, pointer: string, index: number) => DecodedRecord | FieldError,
): BodyRecords {
  return {
    count: items.length,
    pointerTo,
    form(index) {
      const pointer = pointerTo(index);
      if (!areValues) return form(items[index], pointer, index);
      const formed = form({ value: items[index] }, pointer, index);
      if (!isFieldFault(formed)) return formed;
      return { pointer: pointer + formed.pointer.slice(`${pointer}/value`.length), detail: formed.detail };
    },
  };
}

/** A JSON document a line. Empty lines are none. */
function linesOf(app: HttpAppContext, body: Uint8Array, areValues: boolean): BodyRecords {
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
    // The rest need not be read to know that there are too many.
    if (items.length > app.limits.httpRecordsMax) break;
  }
  const textOf = (line: Uint8Array): Uint8Array | null =>
    areValues ? findValueTexts(line, { records: "document", value: "record" })[0]! : findRawValue(line);
  const list: ItemList = { items, pointerTo: (index) => `/${index}`, place: "document" };
  return bodyRecords(
    list,
    areValues,
    (item, pointer, index) => recordFromJson(item, pointer, () => textOf(lines[index]!)),
  );
}

/** A list is its values, anything else is one. */
function valueList(body: unknown): ItemList {
  if (Array.isArray(body)) return { items: body, pointerTo: (index) => `/${index}`, place: "list" };
  return { items: [body], pointerTo: () => "", place: "document" };
}

/** An object with `records` is an envelope, a list is its records, anything else is one record. */
function recordList(body: unknown): ItemList {
  if (typeof body !== "object" || body === null || Array.isArray(body) || !Object.hasOwn(body, "records")) {
    return valueList(body);
  }
  const records = (body as { readonly records: unknown }).records;
  const pointerTo = (index: number): string => `/records/${index}`;
  // The schema's own pass, which copies the list, is only for bodies that it will refuse.
  if (Array.isArray(records) && hasOneMember(body)) return { items: records, pointerTo, place: "member" };
  const envelope = produceEnvelopeSchema.safeParse(body);
  if (envelope.success) return { items: envelope.data.records, pointerTo, place: "member" };
  const errors = envelope.error.issues.map((issue) => ({ pointer: `/${issue.path.join("/")}`, detail: issue.message }));
  throw new SentinelError("invalid_record", `The request is not valid: ${errors[0]!.detail}`, { errors });
}

function hasOneMember(body: object): boolean {
  let count = 0;
  for (const name in body) if (Object.hasOwn(body, name) && ++count > 1) return false;
  return count === 1;
}
