/**
 * Indexes the committed records of one `__scheduled` partition in memory. Followers do this too, so a new leader has
 * nothing to load. The index never contains uncommitted records, so it needs no rollback.
 */
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { FairShare, type Owner } from "../../base/fair_share.ts";
import { type Offset, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { isInvalidRecord } from "../../cluster/internal_batch.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import { isRecordsDecodeError, readRecords } from "../../records/read_records.ts";
import type { StoredRecord } from "../../records/record.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { SCHEDULE_FORMAT, type ScheduledRecord } from "./schedule_records.ts";
import { TopicSchedule } from "./topic_schedule.ts";

export interface ScheduleIndexOptions {
  readonly replica: Replica;
  readonly clock: Clock;
  /** Called after records have been indexed. */
  readonly onChange: () => void;
  readonly onError: (error: SentinelError) => void;
}

/** Shared by the records of one owner, which saves a string per record. */
interface Account {
  readonly owner: Owner;
}

export class ScheduleIndex {
  /** The topics that have pending records, by id. */
  readonly topics = new Map<string, TopicSchedule<Account>>();
  readonly records = new FairShare(LIMITS.scheduledRecordsMax, "scheduled records");
  readonly bytes = new FairShare(LIMITS.scheduledBytesMax, "bytes of scheduled records");
  readonly #options: ScheduleIndexOptions;
  readonly #accounts = new Map<Owner, Account>();
  readonly #publishing = new Map<string, readonly Offset[]>();
  /** Both directions of `ScheduledRecord.dedupId`. */
  readonly #offsetsByDedupId = new Map<string, Offset>();
  readonly #dedupIdsByOffset = new Map<Offset, string>();
  #appliedOffset: Offset = 0;
  /** The read in progress. It resolves to its error, if any. */
  #step: Promise<SentinelError | null> | null = null;
  #cancelRetry: Cancel | null = null;
  #isFailing = false;
  #isClosed = false;

  constructor(options: ScheduleIndexOptions) {
    this.#options = options;
    options.replica.onAdvance.add(this.#onAdvance);
    this.#onAdvance();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRetry?.();
    this.#options.replica.onAdvance.delete(this.#onAdvance);
  }

  /** Resolves when every record that was committed before the call is indexed. Fails if the log cannot be read. */
  async catchUp(): Promise<void> {
    const { highWatermark } = this.#options.replica;
    while (this.#appliedOffset < highWatermark) {
      const error = await (this.#step ??= this.#runStep());
      if (error !== null) throw error;
    }
  }

  isPending(topicId: string, offset: Offset): boolean {
    return (this.topics.get(topicId)?.get(offset) ?? null) !== null;
  }

  /** The pending records that may already be in their topic, in due order. They cannot be canceled. */
  publishing(topicId: string): Offset[] {
    return this.#publishing.get(topicId)?.filter((offset) => this.isPending(topicId, offset)) ?? [];
  }

  /** The pending record that has this `ScheduledRecord.dedupId`. */
  offsetOf(dedupId: string): Offset | undefined {
    return this.#offsetsByDedupId.get(dedupId);
  }

  /** Reads pending records from the log. One that has finished and been compacted since is missing from the result. */
  async read(topicId: string, offsets: readonly Offset[]): Promise<Map<Offset, ScheduledRecord>> {
    const found = new Map<Offset, ScheduledRecord>();
    const wanted = new Set(offsets);
    const maxBytes = Math.min(LIMITS.scheduleReadBytes, offsets.length * LIMITS.scheduleReadAheadBytes);
    let next = 0;
    for (const offset of offsets.toSorted((one, other) => one - other)) {
      if (offset < next) continue;
      for (const batch of await this.#options.replica.read(offset, maxBytes)) {
        next = batch.endOffset;
        if (!wanted.has(batch.baseOffset)) continue;
        for (const stored of this.#recordsOf(batch, offset)) {
          const record = SCHEDULE_FORMAT.decode(stored);
          if (record && !isInvalidRecord(record) && record.kind === "scheduled") found.set(stored.offset, record);
        }
      }
    }
    for (const offset of offsets) if (!found.has(offset)) this.#remove(topicId, offset);
    return found;
  }

  readonly #onAdvance = (): void => {
    if (this.#step !== null || this.#cancelRetry !== null || this.#isClosed) return;
    if (this.#appliedOffset < this.#options.replica.highWatermark) this.#step = this.#runStep();
  };

  async #runStep(): Promise<SentinelError | null> {
    const { replica, clock, onChange, onError } = this.#options;
    let error: SentinelError | null = null;
    try {
      // Yield first, because the caller may be in the middle of advancing the high watermark.
      await null;
      const [from, end] = [Math.max(this.#appliedOffset, replica.startOffset), replica.highWatermark];
      const batches = from < end ? await replica.read(from, LIMITS.scheduleReadBytes) : [];
      for (const batch of batches) {
        for (const stored of this.#recordsOf(batch, from)) this.#apply(stored);
        this.#appliedOffset = batch.endOffset;
        batch.refCount?.release();
      }
      // Compaction has removed the last records.
      if (batches.length === 0) this.#appliedOffset = end;
    } catch (thrown) {
      error = asSentinelError(thrown);
    }
    this.#step = null;
    if (this.#isClosed) return error;
    // A log that has failed reports that itself.
    if (error !== null && !this.#isFailing && replica.failure === null) onError(error);
    this.#isFailing = error !== null;
    if (error === null) onChange();
    else {
      this.#cancelRetry ??= clock.after(LIMITS.scheduleRetryMs, () => {
        this.#cancelRetry = null;
        this.#onAdvance();
      });
    }
    this.#onAdvance();
    return error;
  }

  #recordsOf(batch: RecordBatch, from: Offset): readonly StoredRecord[] {
    if (batch.isControl || batch.recordCount === 0) return [];
    const records = readRecords(batch, { from });
    if (!isRecordsDecodeError(records)) return records;
    throw new SentinelError(
      "storage_error",
      `${this.#name} is corrupt at offset ${batch.baseOffset}: ${records.error}`,
    );
  }

  #apply(stored: StoredRecord): void {
    const record = SCHEDULE_FORMAT.decode(stored);
    if (record === null) return;
    if (isInvalidRecord(record)) {
      const detail = `Skipped an invalid record in ${this.#name} at offset ${stored.offset}: ${record.invalidReason}`;
      this.#options.onError(new SentinelError("storage_error", detail));
    } else if (record.kind === "scheduled") this.#add(record, stored.offset, stored.value!.length);
    else if (record.kind === "finished") this.#remove(record.topicId, record.offset);
    else if (record.offsets.length === 0) this.#publishing.delete(record.topicId);
    else this.#publishing.set(record.topicId, record.offsets);
  }

  #add({ topicId, dueMs, account: owner, dedupId }: ScheduledRecord, offset: Offset, bytes: number): void {
    if (!this.topics.has(topicId)) this.topics.set(topicId, new TopicSchedule());
    if (!this.#accounts.has(owner)) this.#accounts.set(owner, { owner });
    this.topics.get(topicId)!.add(offset, dueMs, bytes, this.#accounts.get(owner)!);
    this.records.add(owner);
    this.bytes.add(owner, bytes);
    if (dedupId === null) return;
    this.#offsetsByDedupId.set(dedupId, offset);
    this.#dedupIdsByOffset.set(offset, dedupId);
  }

  #remove(topicId: string, offset: Offset): void {
    const schedule = this.topics.get(topicId);
    const entry = schedule?.get(offset);
    if (!schedule || !entry) return;
    schedule.remove(offset);
    if (schedule.size === 0) this.topics.delete(topicId);
    const { owner } = entry.account;
    this.records.release(owner);
    this.bytes.release(owner, entry.bytes);
    if (this.records.usedBy(owner) === 0) this.#accounts.delete(owner);
    const dedupId = this.#dedupIdsByOffset.get(offset);
    if (dedupId !== undefined && this.#offsetsByDedupId.get(dedupId) === offset) this.#offsetsByDedupId.delete(dedupId);
    this.#dedupIdsByOffset.delete(offset);
  }

  get #name(): string {
    return partitionName(this.#options.replica.topic, this.#options.replica.partition);
  }
}
