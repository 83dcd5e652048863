/** Matches records against a search and truncates them for the result. */
import type { PartitionId } from "../base/ids.ts";
import { BytePattern } from "../bytes/byte_pattern.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { StoredRecord } from "../records/record.ts";
import type { FoundRecord } from "./partition_scan.ts";

export interface FilterOptions {
  /** Matches the key or the value. */
  readonly text?: string | undefined;
  readonly key?: string | undefined;
  readonly value?: string | undefined;
  /** Values are truncated to this many bytes. */
  readonly previewBytes: number;
}

/** A record matches if it contains all of the given strings. Matching is case-insensitive for ASCII letters. */
export class RecordFilter {
  readonly #text: BytePattern | null;
  readonly #key: BytePattern | null;
  readonly #value: BytePattern | null;
  readonly #previewBytes: number;

  constructor({ text, key, value, previewBytes }: FilterOptions) {
    this.#text = patternOf(text);
    this.#key = patternOf(key);
    this.#value = patternOf(value);
    this.#previewBytes = previewBytes;
  }

  get matchesAll(): boolean {
    return this.#text === null && this.#key === null && this.#value === null;
  }

  /**
   * A cheap pre-check on a batch's uncompressed bytes, which contain keys and values verbatim. False rules out a match.
   */
  mayMatch(records: Uint8Array): boolean {
    return isIn(this.#text, records) && isIn(this.#key, records) && isIn(this.#value, records);
  }

  matches({ key, value }: StoredRecord): boolean {
    return (isIn(this.#text, key) || isIn(this.#text, value)) && isIn(this.#key, key) && isIn(this.#value, value);
  }

  /** Copies the record, so that the result does not keep its batch in memory. */
  toResult(
    partition: PartitionId,
    { offset, timestamp, key, value, headers }: StoredRecord,
    orderMs: number,
  ): FoundRecord {
    return {
      partition,
      orderMs,
      valueBytes: value?.length ?? 0,
      record: {
        offset,
        timestamp,
        key: key?.slice() ?? null,
        value: value === null ? null : truncate(value, this.#previewBytes),
        headers: headers.map((header) => ({ key: header.key, value: header.value?.slice() ?? null })),
      },
    };
  }
}

function patternOf(text: string | undefined): BytePattern | null {
  return text === undefined || text === "" ? null : new BytePattern(encodeUtf8(text.toWellFormed())!);
}

function isIn(pattern: BytePattern | null, bytes: Uint8Array | null): boolean {
  return pattern === null || (bytes !== null && pattern.isIn(bytes));
}

/** Copies at most `bytesMax` bytes without splitting a UTF-8 character. */
function truncate(value: Uint8Array, bytesMax: number): Uint8Array {
  let end = Math.min(value.length, bytesMax);
  if (end < value.length) { while (end > 0 && (value[end]! & 0xc0) === 0x80) end -= 1; }
  return value.slice(0, end);
}
