/** Decides which records of a deduplicated append are new, and builds their batches. */
import { SentinelError } from "../../base/errors.ts";
import { type Offset, partitionName, type TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { compareBytes } from "../../bytes/compare_bytes.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { TopicSettings } from "../../metadata/topic_config.ts";
import type { Compression } from "../../platform/compression.ts";
import type { BuildBatchOptions } from "../../records/build_batch.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import { encodeDedupId } from "../../records/dedup_header.ts";
import { isRecordsDecodeError, readRecords } from "../../records/read_records.ts";
import type { RecordInput, StoredRecord } from "../../records/record.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { buildBatch, splitIntoBatches } from "../produce/batching.ts";
import type { DedupIndex } from "./dedup_index.ts";
import type { DedupEntry } from "./dedup_store.ts";
import type { DedupAppend, DedupId, DedupRange } from "./types.ts";

export function storedFormOf(id: DedupId): Uint8Array {
  return encodeDedupId(id.slice(1), id[0] === "r");
}

/** An id and the positions of its records in the request. */
interface IdRecords {
  readonly stored: Uint8Array;
  readonly isFirstWriteWins: boolean;
  readonly indexes: number[];
  /** How many of the records are in the log or in a batch that has been built. */
  position: number;
}

export class AppendPlan {
  readonly ids: readonly DedupId[];
  /** Whether an earlier attempt stored part of the records of the request's idempotency key. */
  isResumed = false;
  readonly #replica: Replica;
  readonly #request: DedupAppend;
  readonly #byId = new Map<DedupId, IdRecords>();
  /** The offset of each record that is already stored. */
  readonly #storedAt: (Offset | undefined)[] = [];

  constructor(replica: Replica, request: DedupAppend) {
    this.#replica = replica;
    this.#request = request;
    for (let index = 0; index < request.ids.length; index++) {
      const id = request.ids[index]!;
      if (id === null) continue;
      const known = this.#byId.get(id);
      if (known !== undefined) known.indexes.push(index);
      else {this.#byId.set(id, {
          stored: storedFormOf(id),
          isFirstWriteWins: id[0] === "d",
          indexes: [index],
          position: 0,
        });}
    }
    this.ids = [...this.#byId.keys()];
  }

  /**
   * Finds the records that are already stored. Returns a promise only if it finds an id or has to read from disk. Fails
   * with `idempotency_mismatch` if the idempotency key was used for other records.
   */
  lookUp(index: DedupIndex, compression: Compression): Promise<void> | null {
    const all = [...this.#byId.values()];
    for (let at = 0; at < all.length; at++) {
      const found = index.find(all[at]!.stored, 0);
      if (found !== null) return this.#lookUpFrom(all.slice(at), found, index, compression);
    }
    return null;
  }

  async #lookUpFrom(
    all: readonly IdRecords[],
    first: DedupEntry | Promise<DedupEntry | null>,
    index: DedupIndex,
    compression: Compression,
  ): Promise<void> {
    for (const group of all) {
      let entry = await (group === all[0] ? first : index.find(group.stored, 0));
      if (entry !== null && group.isFirstWriteWins) {
        for (const at of group.indexes) this.#storedAt[at] = entry.first;
        continue;
      }
      while (entry !== null) {
        await this.#adopt(group, entry, compression);
        const next: DedupEntry | null = entry.isLast ? null : await index.find(group.stored, group.position);
        // An entry at a lower offset remains from an earlier use of the key, whose window has ended.
        entry = next !== null && next.first > entry.first ? next : null;
      }
    }
  }

  /** Accepts a stored batch as the next records of an idempotency key, unless they differ from the request's. */
  async #adopt(group: IdRecords, entry: DedupEntry, compression: Compression): Promise<void> {
    const indexes = group.indexes.slice(group.position, group.position + entry.count);
    group.position += entry.count;
    const isSame = indexes.length === entry.count && entry.isLast === (group.position === group.indexes.length) &&
      await isStoredAt(this.#replica, entry.first, indexes.map((at) => this.#request.records[at]!), compression);
    if (!isSame) {
      const name = partitionName(this.#replica.topic, this.#replica.partition);
      const detail = `The idempotency key was already used for different records in ${name}. Use a new key`;
      throw new SentinelError("idempotency_mismatch", detail);
    }
    for (const [delta, at] of indexes.entries()) this.#storedAt[at] = entry.first + delta;
    this.isResumed = true;
  }

  /** Builds the batches of the new records, in order. A batch has only records with the same id. */
  build(settings: TopicSettings, options: Pick<BuildBatchOptions, "nowMs" | "buffers">): RecordBatch[] {
    const { records, ids } = this.#request;
    const batches: RecordBatch[] = [];
    for (let from = 0, to = 1; from < records.length; from = to++) {
      if (!this.#isNew(from)) continue;
      while (to < records.length && ids[to] === ids[from] && this.#isNew(to)) to += 1;
      const group = ids[from] === null ? null : this.#byId.get(ids[from]!)!;
      for (const part of this.#split(from, to, settings, options.nowMs)) {
        if (group === null) {
          batches.push(buildBatch(part, settings, options));
          continue;
        }
        const { stored: id, position, indexes, isFirstWriteWins } = group;
        group.position += part.length;
        const dedup = { id, position, isLast: isFirstWriteWins || group.position === indexes.length };
        batches.push(buildBatch(part, settings, { nowMs: options.nowMs, buffers: options.buffers, dedup }));
      }
    }
    return batches;
  }

  #split(from: number, to: number, settings: TopicSettings, nowMs: TimestampMs): readonly (readonly RecordInput[])[] {
    const { topic, partition } = this.#replica;
    const records = this.#request.records.slice(from, to);
    const indexes = records.map((_, at) => from + at);
    return splitIntoBatches({ topic, partition, records, indexes }, settings, nowMs, this.#request.ids[from] !== null);
  }

  /** Returns the offsets of all records, given the offset at which the built batches were appended. */
  ranges(appendedAt: Offset): DedupRange[] {
    const ranges: DedupRange[] = [];
    const offsets: Offset[] = [];
    let next = appendedAt;
    for (let at = 0; at < this.#request.records.length; at++) {
      const isDuplicate = !this.#isNew(at);
      const first = offsets[at] = isDuplicate ? this.#storedAt[at] ?? offsets[this.#originalOf(at)]! : next++;
      const last = ranges.at(-1);
      if (last?.isDuplicate === isDuplicate && last.first + last.count === first) last.count += 1;
      else ranges.push({ first, count: 1, isDuplicate });
    }
    return ranges;
  }

  #isNew(at: number): boolean {
    return this.#storedAt[at] === undefined && this.#originalOf(at) === at;
  }

  /** A request can repeat a `dedupId`, and the first of those records wins. */
  #originalOf(at: number): number {
    const id = this.#request.ids[at]!;
    return id?.[0] === "d" ? this.#byId.get(id)!.indexes[0]! : at;
  }
}

/** Whether the batch at `first` has these records. Those that retention or compaction has removed cannot be compared. */
async function isStoredAt(
  replica: Replica,
  first: Offset,
  records: readonly RecordInput[],
  compression: Compression,
): Promise<boolean> {
  let batches: readonly RecordBatch[] = [];
  try {
    if (first >= replica.startOffset) batches = await replica.read(first, 1);
    const batch = batches[0];
    if (batch?.baseOffset !== first || batch.recordCount === 0) return true;
    const plain = batch.codec === "none"
      ? null
      : await decompressRecords(batch, compression, LIMITS.decompressedBytesMax);
    const stored = readRecords(batch, plain === null ? {} : { plain });
    if (isRecordsDecodeError(stored)) {
      throw new SentinelError("storage_error", `The batch at offset ${first} cannot be read: ${stored.error}`);
    }
    return stored.every((each) => isSameRecord(each, records[each.offset - first], batch));
  } catch (thrown) {
    if (first < replica.startOffset) return true;
    throw thrown;
  } finally {
    for (const { refCount } of batches) refCount?.release();
  }
}

function isSameRecord(stored: StoredRecord, sent: RecordInput | undefined, batch: RecordBatch): boolean {
  if (sent === undefined || stored.headers.length !== sent.headers.length) return false;
  if (sent.timestamp !== undefined && !batch.hasLogAppendTime && sent.timestamp !== stored.timestamp) return false;
  return isSameBytes(stored.key, sent.key) && isSameBytes(stored.value, sent.value) &&
    sent.headers.every(({ key, value }, at) =>
      key.toWellFormed() === stored.headers[at]!.key && isSameBytes(value, stored.headers[at]!.value)
    );
}

function isSameBytes(one: Uint8Array | null, other: Uint8Array | null): boolean {
  return one === null || other === null ? one === other : compareBytes(one, other) === 0;
}
