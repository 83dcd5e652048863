/** An in-memory replica for key index tests, which a test can compact, trim, truncate and corrupt. */
import { SentinelError } from "../../../src/base/errors.ts";
import type { Replica } from "../../../src/cluster/replica.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../../src/records/read_records.ts";
import type { RecordInput, StoredRecord } from "../../../src/records/record.ts";
import { RecordBatch } from "../../../src/records/record_batch.ts";

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

export function record(key: string | null, value: string | null): RecordInput {
  return { key: key === null ? null : bytes(key), value: value === null ? null : bytes(value), headers: [] };
}

export class FakeReplica implements Replica {
  readonly topic = "tables";
  readonly partition = 0;
  readonly epoch = 0;
  readonly sizeBytes = 0;
  readonly failure = null;
  readonly onAdvance = new Set<() => void>();
  readonly onRole = new Set<() => void>();
  readonly leader = 1;
  readonly isLeader = true;
  highWatermark = 0;
  startOffset = 0;
  batches: RecordBatch[] = [];
  reads = 0;
  /** If set, reads fail with this error. */
  readError: SentinelError | null = null;
  /** Called before each read. */
  beforeRead: (() => void | Promise<void>) | null = null;

  get endOffset(): number {
    return this.batches.at(-1)?.endOffset ?? this.startOffset;
  }

  get visibleHighWatermark(): number {
    return this.highWatermark;
  }

  get lastStableOffset(): number {
    return this.highWatermark;
  }

  get visibleLastStableOffset(): number {
    return this.lastStableOffset;
  }

  readCommitted(from: number, maxBytes: number): Promise<RecordBatch[]> | RecordBatch[] {
    return this.read(from, maxBytes);
  }

  openTransaction(): null {
    return null;
  }

  openTransactions(): [] {
    return [];
  }

  get visibleEndOffset(): number {
    return this.endOffset;
  }

  /** Appends the records as one batch, and commits them unless `isCommitted` is false. */
  put(records: readonly RecordInput[], { isCommitted = true, isControl = false } = {}): number {
    const baseOffset = Math.max(this.endOffset, this.highWatermark);
    const nowMs = 1_700_000_000_000 + baseOffset;
    this.batches.push(buildRecordBatch(records, { baseOffset, nowMs, isControl }));
    if (isCommitted) this.commit();
    return baseOffset;
  }

  /** Appends and commits a prebuilt batch. */
  putBatch(batch: RecordBatch): void {
    this.batches.push(batch);
    this.commit();
  }

  commit(): void {
    this.highWatermark = this.endOffset;
    for (const advanced of [...this.onAdvance]) advanced();
  }

  /**
   * Simulates compaction: retains only the latest record of each key, and tombstones only if `keepsTombstones` is true.
   */
  compact({ keepsTombstones }: { readonly keepsTombstones: boolean }): void {
    const newest = new Map<string, number>();
    for (const { key, offset } of this.records()) if (key !== null) newest.set(String(key), offset);
    this.batches = this.batches.flatMap((batch, at) => {
      const kept = recordsOf(batch).filter(({ key, offset, value }) =>
        key !== null && newest.get(String(key)) === offset && (value !== null || keepsTombstones)
      );
      if (kept.length === recordsOf(batch).length) return [batch];
      return kept.length === 0 && at < this.batches.length - 1 ? [] : [withRecords(batch, kept)];
    });
  }

  trim(offset: number): void {
    this.startOffset = Math.max(this.startOffset, offset);
    this.batches = this.batches.filter((batch) => batch.endOffset > offset);
  }

  /** Simulates a power loss of an unsynced log by dropping everything from this batch boundary on. */
  truncate(endOffset: number): void {
    this.batches = this.batches.filter((batch) => batch.endOffset <= endOffset);
    this.highWatermark = Math.max(this.startOffset, this.endOffset);
  }

  records(): StoredRecord[] {
    return this.batches.flatMap((batch) => recordsOf(batch)).filter(({ offset }) => offset >= this.startOffset);
  }

  /** The expected index contents: the offset of each key's latest committed record, excluding deleted keys. */
  table(): Map<string, number> {
    const table = new Map<string, number>();
    for (const { key, value, offset } of this.records()) {
      if (key === null || offset >= this.highWatermark) continue;
      const text = new TextDecoder().decode(key);
      if (value === null) table.delete(text);
      else table.set(text, offset);
    }
    return table;
  }

  async read(from: number, maxBytes: number): Promise<RecordBatch[]> {
    this.reads += 1;
    await this.beforeRead?.();
    if (this.readError !== null) throw this.readError;
    if (from < this.startOffset || from > this.highWatermark) {
      throw new SentinelError("offset_out_of_range", `${from} is outside ${this.startOffset} to ${this.highWatermark}`);
    }
    const found: RecordBatch[] = [];
    let size = 0;
    for (const batch of this.batches) {
      if (batch.endOffset <= from || batch.endOffset > this.highWatermark) continue;
      if (found.length > 0 && size + batch.sizeBytes > maxBytes) break;
      found.push(batch);
      size += batch.sizeBytes;
    }
    return found;
  }

  waitForCapacity(): null {
    return null;
  }
  append(): never {
    throw new Error("not used");
  }
  batchForTimestamp(): Promise<null> {
    return Promise.resolve(null);
  }
  endOfEpoch(): null {
    return null;
  }
  epochAt(): number {
    return 0;
  }
  producer(): null {
    return null;
  }
  producers(): [] {
    return [];
  }
  trimBefore(): Promise<void> {
    return Promise.resolve();
  }
  applyRetention(): Promise<number> {
    return Promise.resolve(0);
  }
  configure(): void {}

  transferLeadershipTo(): boolean {
    return false;
  }
  close(): Promise<void> {
    return Promise.resolve();
  }
}

export function recordsOf(batch: RecordBatch): StoredRecord[] {
  const records = readRecords(batch);
  if (isRecordsDecodeError(records)) throw new Error(records.error);
  return records;
}

/**
 * Returns the batch with only the `kept` records. The records keep their offsets, and the batch keeps its offset range.
 */
function withRecords(batch: RecordBatch, kept: readonly StoredRecord[]): RecordBatch {
  const { baseOffset, lastOffsetDelta } = batch;
  // Offsets are deltas within the batch, so encode each record separately and then patch its delta.
  const parts = kept.map((one) => {
    const single = buildRecordBatch([one], { baseOffset: one.offset, nowMs: one.timestamp });
    return { payload: single.payload, delta: one.offset - baseOffset };
  });
  const bodies = parts.map(({ payload, delta }) => withDelta(payload, delta));
  const size = bodies.reduce((sum, body) => sum + body.length, 0);
  const rewritten = new Uint8Array(61 + size);
  rewritten.set(batch.bytes.subarray(0, 61));
  let at = 61;
  for (const body of bodies) {
    rewritten.set(body, at);
    at += body.length;
  }
  const view = new DataView(rewritten.buffer);
  view.setInt32(8, rewritten.length - 12);
  view.setInt32(23, lastOffsetDelta);
  view.setInt32(57, kept.length);
  // Any different checksum will do: the index only needs to see that the batch was rewritten.
  view.setUint32(17, batch.crc ^ kept.length ^ 0x5a5a);
  return new RecordBatch(rewritten);
}

/** Changes the offset delta in the payload of a small single-record batch. The delta must be below 64. */
function withDelta(payload: Uint8Array, delta: number): Uint8Array {
  if (delta >= 64) throw new Error(`Offset delta ${delta} needs more than one byte`);
  // length varint (1 or 2 bytes), attributes, timestamp delta 0, offset delta 0.
  const lengthBytes = payload[0]! < 128 ? 1 : 2;
  const moved = payload.slice();
  moved[lengthBytes + 2] = delta << 1;
  return moved;
}
