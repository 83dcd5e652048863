/** Keyed batches and a clock for compaction tests. */
import { nodeCompression } from "../../../adapters/node/compression.ts";
import type { Codec } from "../../../src/platform/compression.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { compressBatch, decompressRecords } from "../../../src/records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../../src/records/read_records.ts";
import type { StoredRecord } from "../../../src/records/record.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import type { CompactionBounds, CompactionSettings, CompactionTools } from "../../../src/storage/log_compaction.ts";
import { ManualClock } from "../../manual_clock.ts";
import { NOW_MS } from "../log_fixture.ts";

export const COMPACTION: CompactionSettings = {
  deleteRetentionMs: 1_000,
  dirtyRatioMin: 0,
  lagMsMin: 0,
  lagMsMax: Number.MAX_SAFE_INTEGER,
};

export const TOOLS: CompactionTools = { compression: nodeCompression, seed: [1, 2] };

/** A manual clock that runs zero-delay timers immediately, so that cooperative yields complete. */
export class YieldingClock extends ManualClock {
  yields = 0;

  override after(delayMs: number, run: () => void): () => void {
    if (delayMs > 0) return super.after(delayMs, run);
    this.yields += 1;
    void Promise.resolve().then(run);
    return () => {};
  }
}

export function boundsOf(upTo: number, others: Partial<CompactionBounds> = {}): CompactionBounds {
  return { nowMs: NOW_MS, upTo, ...others };
}

export interface KeyedRecord {
  readonly key: string | null;
  /** Null for a tombstone. */
  readonly value: string | null;
  readonly timestamp?: number;
}

export interface BatchOptions {
  readonly codec?: Codec;
  readonly producerId?: bigint;
  readonly isTransactional?: boolean;
}

/** Builds a batch, compressed if `options.codec` is set. */
export async function keyedBatch(records: readonly KeyedRecord[], options: BatchOptions = {}): Promise<RecordBatch> {
  const inputs = records.map(({ key, value, timestamp }) => ({
    key: bytesOf(key),
    value: bytesOf(value),
    headers: [{ key: "h", value: new Uint8Array([1]) }],
    timestamp: timestamp ?? NOW_MS,
  }));
  const { codec, producerId, isTransactional = false } = options;
  const producer = producerId === undefined ? {} : { producerId, producerEpoch: 0, baseSequence: 0 };
  const batch = buildRecordBatch(inputs, { nowMs: NOW_MS, isTransactional, ...producer });
  return codec === undefined ? batch : await compressBatch(batch, codec, nodeCompression);
}

/** Returns the decompressed records of the batches. */
export async function recordsOf(batches: readonly RecordBatch[]): Promise<StoredRecord[]> {
  const found: StoredRecord[] = [];
  for (const batch of batches) {
    const plain = batch.codec === "none" ? {} : { plain: await decompressRecords(batch, nodeCompression, 1_000_000) };
    const records = readRecords(batch, plain);
    if (isRecordsDecodeError(records)) throw new Error(records.error);
    if (records.length !== batch.recordCount && !batch.isControl) {
      throw new Error("The record count does not match the batch header");
    }
    found.push(...records);
  }
  return found;
}

/** Formats a record as `offset key=value`. A tombstone has an empty value. */
export function lineOf({ offset, key, value }: StoredRecord): string {
  return `${offset} ${textOf(key)}=${textOf(value)}`;
}

export function textOf(bytes: Uint8Array | null): string {
  return bytes === null ? "" : new TextDecoder().decode(bytes);
}

function bytesOf(text: string | null): Uint8Array | null {
  return text === null ? null : new TextEncoder().encode(text);
}
