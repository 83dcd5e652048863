import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Offset } from "../../base/ids.ts";
import { isBatchParseError, parseRecordBatch, type RecordBatch } from "../../records/record_batch.ts";
import type { KeyValueStore } from "../key_value_store.ts";
import type { PartitionKeys } from "./partition_keys.ts";

/** Reads the batches of one partition from the store. */
export class StoredBatches {
  readonly #store: KeyValueStore;
  readonly #keys: PartitionKeys;
  readonly #name: string;
  /** Compaction may have left gaps below this offset. A gap anywhere else is corruption. */
  gapsEnd: Offset = 0;

  constructor(store: KeyValueStore, keys: PartitionKeys, name: string) {
    this.#store = store;
    this.#keys = keys;
    this.#name = name;
  }

  /**
   * Calls `visit` for each batch that starts before `to`, beginning with the batch that contains `from`, until `visit`
   * returns false. Skips gaps left by compaction, and reads from a snapshot taken at the time of the call. Throws
   * `storage_error` if a value is not a valid batch or has an unexpected offset.
   */
  async forEach(
    from: Offset,
    to: Offset,
    visit: (batch: RecordBatch) => boolean | Promise<boolean>,
  ): Promise<void> {
    const scan = this.#store.scan(this.#keys.batches(from));
    let expected: Offset | null = null;
    try {
      while (true) {
        const result = scan.next();
        const pair = result instanceof Promise ? await result : result;
        if (pair === null) {
          if ((expected ?? from) < to) throw this.#corruption(`no batch at offset ${expected ?? from}`);
          return;
        }
        const batch = this.#parse(pair.value);
        const isExpected = expected === null
          ? batch.baseOffset <= from && batch.lastOffset >= from
          : batch.baseOffset === expected;
        const isAfterGap = batch.baseOffset > (expected ?? from) && batch.baseOffset < this.gapsEnd;
        if (!isExpected && !isAfterGap) {
          throw this.#corruption(`found offset ${batch.baseOffset}, expected ${expected ?? from}`);
        }
        if (batch.baseOffset >= to) return;
        expected = batch.endOffset;
        const visited = visit(batch);
        if (!(visited instanceof Promise ? await visited : visited)) return;
      }
    } finally {
      scan.close();
    }
  }

  #parse(bytes: Uint8Array): RecordBatch {
    // Skip the batch CRC, because the store's checksum already covers these bytes and their position.
    const batch = parseRecordBatch(bytes, 0, { verifyCrc: false, batchBytesMax: LIMITS.batchBytesMax });
    if (isBatchParseError(batch) || batch.sizeBytes !== bytes.length) throw this.#corruption("invalid record batch");
    return batch;
  }

  #corruption(detail: string): SentinelError {
    return new SentinelError("storage_error", `The log ${this.#name} in the LSM store is corrupt: ${detail}`);
  }
}
