/** Helpers for tests of deduplication. */
import type { SentinelError } from "../../../src/base/errors.ts";
import type { IdempotentResult, ProducerRecord } from "../../../src/partitions/types.ts";

export function withId(dedupId: string, value: string | null = dedupId, key: string | null = null): ProducerRecord {
  const bytesOf = (text: string | null) => text === null ? null : new TextEncoder().encode(text);
  return { record: { key: bytesOf(key), value: bytesOf(value), headers: [] }, dedupId };
}

/** Formats the position of each record as `partition:offset`, followed by `!` for a duplicate if `marks` is set. */
export function offsetsOf({ outcomes }: IdempotentResult, marks = false): string[] {
  const offsets: string[] = [];
  for (const outcome of outcomes) {
    for (const [at, index] of outcome.indexes.entries()) {
      if (!outcome.ok) offsets[index] = (outcome.error as SentinelError).code;
      else {offsets[index] = `${outcome.ack.partition}:${outcome.ack.first + at}${
          marks && outcome.isDuplicate ? "!" : ""
        }`;}
    }
  }
  return offsets;
}
