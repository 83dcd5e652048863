/** Converts records to the negotiated response format. */
import type { CborInput } from "../cbor/encode_cbor.ts";
import { recordToCbor, recordToJson } from "../records/record_encoding.ts";
import type { Exchange } from "./exchange.ts";
import { documentFormat } from "./media_types.ts";
import type { PageRecord } from "./fetched_records.ts";
import type { Page } from "./topic_reader.ts";

/** Converts one record to a JSON object, or to a CBOR map with byte strings. */
export function encodeRecord({ record, partition }: PageRecord, exchange: Exchange): CborInput {
  if (documentFormat(exchange.accepted) === "cbor") return recordToCbor(record, partition);
  return recordToJson(record, partition) as unknown as CborInput;
}

export function pageRecords(page: Page, exchange: Exchange): { readonly records: readonly CborInput[] } {
  return { records: page.records.map((record) => encodeRecord(record, exchange)) };
}
