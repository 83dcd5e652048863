/**
 * The cluster metadata log, which records the creation, modification and deletion of topics, users and tokens. It is an
 * ordinary partition, so it has the same checksums, recovery, durability and replication as user data. Each change is
 * one record whose value is a JSON object with a `type` field. Unknown fields are ignored.
 *
 * Every node applies the committed records in order. The leader of the partition is the controller, and only the
 * controller appends. When the log grows too long, it is replaced by a snapshot of the state. A node that has fallen
 * behind the log start offset resumes from that snapshot.
 */
import { assert } from "../base/assert.ts";
import { asSentinelError, PlatformError, SentinelError } from "../base/errors.ts";
import type { NodeId, Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import { isRecordsDecodeError, readRecords } from "../records/read_records.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { LogSettings } from "../storage/partition_log.ts";
import type { PartitionMembers } from "../cluster/commit_policy.ts";
import { buildInternalBatch } from "../cluster/internal_batch.ts";
import { assertLeads } from "../cluster/offline_replica.ts";
import type { Replica } from "../cluster/replica.ts";

/** Retention is disabled. Segments are deleted only after a snapshot has superseded their records. */
export const METADATA_LOG_SETTINGS: LogSettings = {
  segmentBytes: 4 * 1024 * 1024,
  segmentMs: Number.MAX_SAFE_INTEGER,
  indexIntervalBytes: 4_096,
  retentionMs: -1,
  retentionBytes: -1,
  batchBytesMax: LIMITS.batchBytesMax,
};

/** At up to four bytes per character, a snapshot part stays well below the maximum batch size that readers accept. */
const SNAPSHOT_PART_CHARS_MAX = 1024 * 1024;

/** One change, or one entity in a snapshot. */
export type MetadataRecord = { readonly type: string } & Readonly<Record<string, unknown>>;

/** Applies records that were committed atomically: one change or a complete snapshot. */
export type ApplyMetadata = (records: readonly MetadataRecord[]) => void;

/** The state that results from applying the metadata log. */
export interface MetadataState {
  /** The number of entities, which is roughly the number of records in a snapshot. */
  readonly size: number;
  records(): readonly MetadataRecord[];
}

interface AppliedWaiter {
  readonly offset: Offset;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
  /** Cancels the timeout. */
  readonly cancel: Cancel;
}

export class MetadataLog {
  /** Called when the controller changes. */
  onController: () => void = () => {};
  /** Called before a record is appended. Returns why the record could not be applied, or null. */
  validate: (record: MetadataRecord) => string | null = () => null;
  #partition: Replica;
  readonly #clock: Clock;
  #apply: ApplyMetadata = () => {};
  /** The offset of the next record to read. */
  #readOffset: Offset;
  /**
   * True if records were trimmed before this node read them. The log then contains a complete snapshot. Records before
   * that snapshot are skipped, because they modify state that this node does not have.
   */
  #needsSnapshot: boolean;
  /** The snapshot parts read so far. The snapshot takes effect with its last part. */
  #snapshot: MetadataRecord[] = [];
  #reading: Promise<void> | null = null;
  #state: MetadataState | null = null;
  #isSnapshotting = false;
  /** Set when a record cannot be read or applied. No later record is applied. */
  #failure: SentinelError | null = null;
  #waiters: AppliedWaiter[] = [];
  /** A read has found corruption that peers will repair. Nothing is applied until `rebuild` has replaced the log. */
  #awaitsRebuild = false;
  #rebuilding: Promise<void> | null = null;
  #isClosed = false;

  constructor(partition: Replica, clock: Clock) {
    this.#partition = partition;
    this.#clock = clock;
    this.#readOffset = partition.startOffset;
    this.#needsSnapshot = partition.startOffset > 0;
    partition.onRole.add(() => this.onController());
  }

  /** Whether a snapshot of `size` entities would be much shorter than the log. */
  isSnapshotDue(size: number): boolean {
    const records = this.#partition.endOffset - this.#partition.startOffset;
    return records > Math.max(LIMITS.metadataRecordsBeforeSnapshot, 4 * size);
  }

  /** This node's replica of the log. A rebuild replaces it. */
  get replica(): Replica {
    return this.#partition;
  }

  /**
   * Replaces a corrupt replica with the empty one that `create` returns, and retries while the disk rejects that. The
   * state that was applied so far stays valid, and applying resumes when the leader has copied the log up to there.
   */
  rebuild(create: () => Promise<Replica>): void {
    if (!this.#isClosed) this.#rebuilding ??= this.#rebuild(create);
  }

  async #rebuild(create: () => Promise<Replica>): Promise<void> {
    try {
      await this.#partition.close(new SentinelError("not_leader", "The metadata log is being rebuilt on this node"));
      this.#partition = await create();
      this.#partition.onRole.add(() => this.onController());
      this.#partition.onAdvance.add(() => this.#applyCommitted());
      this.#awaitsRebuild = false;
    } catch (thrown) {
      if (!(thrown instanceof PlatformError || thrown instanceof SentinelError)) throw thrown;
      this.#clock.after(LIMITS.replicaRetryMs, () => this.rebuild(create));
    }
    this.#rebuilding = null;
  }

  /** The error that prevents further appends until a restart, or null. */
  get failure(): SentinelError | null {
    return this.#failure ?? this.#partition.failure;
  }

  /** The current controller, or null if none is known. */
  get controller(): NodeId | null {
    return this.#partition.leader;
  }

  get controllerEpoch(): number {
    return this.#partition.epoch;
  }

  /** Every record below this offset has been passed to `apply`, directly or as part of a snapshot. */
  get appliedOffset(): Offset {
    return this.#needsSnapshot ? 0 : this.#readOffset;
  }

  /**
   * Passes each committed record to `apply` exactly once, in order. Resolves when all currently committed records are
   * applied; later records are applied as they commit. Fails with `storage_error` if a record cannot be read.
   */
  async follow(apply: ApplyMetadata): Promise<void> {
    this.#apply = apply;
    this.#partition.onAdvance.add(() => this.#applyCommitted());
    this.#applyCommitted();
    while (this.#reading !== null) await this.#reading;
    if (this.#failure !== null) throw this.#failure;
  }

  /**
   * Enables automatic snapshots: while this node is the controller, it writes one after any change that leaves the log
   * too long.
   */
  enableSnapshots(state: MetadataState): void {
    this.#state = state;
  }

  /**
   * Sets the target voters and observers. An empty list keeps the current members. Takes effect only on the controller.
   */
  setMembers(nodes: readonly NodeId[], observers: readonly NodeId[] = []): void {
    this.#partition.setMembers?.(nodes, observers);
  }

  /** The number of local records that are not known to be committed. */
  get uncommittedRecords(): number {
    return this.#partition.endOffset - this.#partition.highWatermark;
  }

  /** The current voters, or null on a standalone broker. */
  get members(): PartitionMembers | null {
    return this.#partition.members ?? null;
  }

  /** Resolves when every record below `offset` has been applied. Fails with `timed_out` after `timeoutMs`. */
  whenApplied(offset: Offset, timeoutMs: number = LIMITS.metadataApplyMsMax): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (offset <= this.appliedOffset) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const cancel = timeoutMs === Infinity ? () => {} : this.#clock.after(timeoutMs, () => {
        this.#waiters = this.#waiters.filter((other) => other !== waiter);
        const detail = `This node did not apply the metadata up to offset ${offset} within ${timeoutMs} ms`;
        reject(new SentinelError("timed_out", detail, { details: { outcome: "unknown" } }));
      });
      const waiter = { offset, resolve, reject, cancel };
      this.#waiters.push(waiter);
    });
  }

  /** Applies cached records synchronously, and records that need a disk read asynchronously. */
  #applyCommitted(): void {
    while (this.#reading === null && this.#canApply && this.#readOffset < this.#partition.highWatermark) {
      this.#skipTo(this.#partition.startOffset);
      const from = this.#readOffset;
      // A log that was reset to the leader's start offset is empty until the snapshot arrives.
      if (from >= this.#partition.highWatermark) return;
      try {
        const read = this.#partition.read(from, LIMITS.segmentReadBytes);
        if (read instanceof Promise) this.#reading = this.#applyAsync(read, from);
        else this.#applyBatches(read);
      } catch (thrown) {
        this.#fail(thrown);
      }
    }
  }

  get #canApply(): boolean {
    return this.#failure === null && !this.#awaitsRebuild && this.#rebuilding === null;
  }

  async #applyAsync(read: Promise<readonly RecordBatch[]>, from: Offset): Promise<void> {
    const partition = this.#partition;
    try {
      this.#applyBatches(await read);
    } catch (thrown) {
      // Not a failure if the records were trimmed during the read (a snapshot follows), or if the log was replaced (the
      // new log is read instead).
      const isReplaced = partition !== this.#partition || this.#rebuilding !== null;
      if (from >= partition.startOffset && !isReplaced) this.#fail(thrown);
    }
    this.#reading = null;
    this.#applyCommitted();
  }

  /**
   * Skips the trimmed range below `offset`. A follower that missed the range receives an empty batch for it from the
   * leader.
   */
  #skipTo(offset: Offset): void {
    if (this.#readOffset >= offset) return;
    this.#readOffset = offset;
    this.#needsSnapshot = true;
    this.#snapshot = [];
  }

  #applyBatches(batches: readonly RecordBatch[]): void {
    assert(
      batches.length > 0,
      () => `metadata log read returned no batch at offset ${this.#readOffset}, below the high watermark`,
    );
    for (const batch of batches) {
      if (batch.recordCount === 0) this.#skipTo(batch.endOffset);
      else if (!batch.isControl) this.#applyBatch(batch);
      this.#readOffset = batch.endOffset;
      batch.refCount?.release();
    }
    const { appliedOffset } = this;
    const waiters = this.#waiters;
    this.#waiters = waiters.filter(({ offset }) => offset > appliedOffset);
    for (const { offset, resolve, cancel } of waiters) {
      if (offset > appliedOffset) continue;
      cancel();
      resolve();
    }
    this.#maybeSnapshot();
  }

  #applyBatch(batch: RecordBatch): void {
    const from = this.#readOffset;
    const read = readRecords(batch, { from });
    if (isRecordsDecodeError(read)) {
      throw new SentinelError("storage_error", `The metadata log is corrupt at offset ${from}: ${read.error}`);
    }
    const records = read.map((record) => parseRecord(record.value, record.offset));
    const [first] = records;
    if (first?.type !== "snapshot") {
      if (!this.#needsSnapshot && first?.type !== "barrier") this.#apply(records);
      return;
    }
    // A snapshot without a part number is complete. A multi-part snapshot is valid only with its last part, because a
    // crash may have interrupted it.
    const part = first["part"] ?? 0;
    this.#snapshot = part === 0 ? records : [...this.#snapshot, ...records.slice(1)];
    if (first["part"] !== undefined && first["isLast"] !== true) return;
    // A node that has applied every change already has the snapshot's state.
    if (this.#needsSnapshot) this.#apply(this.#snapshot);
    this.#needsSnapshot = false;
    this.#snapshot = [];
  }

  #fail(thrown: unknown): void {
    if (thrown instanceof Error && thrown.name === "AssertionError") throw thrown;
    if (this.#partition.isCorrupt === true) return void (this.#awaitsRebuild = true);
    const error = this.#failure = asSentinelError(thrown);
    for (const { reject, cancel } of this.#waiters.splice(0)) {
      cancel();
      reject(error);
    }
  }

  /**
   * Resolves on the controller once it has applied every committed record; a newly elected controller may lag behind
   * its log. A caller that derives a change from the current state must await this first and then append in the same
   * tick. Fails with `not_leader` on any other node. Fails with `storage_error` while a change that has timed out may
   * still commit, because even the conclusion that nothing needs to change could then be wrong.
   */
  async whenCurrent(): Promise<void> {
    await this.whenReadable();
    if (this.#partition.appendRejection) throw this.#partition.appendRejection;
  }

  /** Like `whenCurrent`, for a caller that only reads the committed state. */
  async whenReadable(): Promise<void> {
    while (this.appliedOffset < this.#partition.highWatermark) await this.whenApplied(this.#partition.highWatermark);
    assertLeads(this.#partition);
  }

  /** Resolves when a quorum has confirmed that this node is still the controller. Fails with `not_leader`. */
  async confirmController(): Promise<void> {
    await this.#partition.confirmLeadership?.();
  }

  /**
   * Appends the records atomically as one batch, and resolves when they are committed and applied locally. Fails with
   * `not_leader` if this node is not the controller or loses leadership during the append; in the latter case the
   * records may or may not be committed. Nothing is written if `buildInternalBatch` or `validate` rejects the records.
   */
  async append(records: readonly MetadataRecord[]): Promise<void> {
    await this.#appendBatch(this.#batchOf(records));
  }

  async #appendBatch(batch: RecordBatch): Promise<void> {
    if (this.#failure !== null) throw this.#failure;
    const { recordCount } = batch;
    const { first, acknowledged } = this.#partition.append([batch]);
    await acknowledged;
    await this.whenApplied(first + recordCount);
  }

  /** Commits a no-op record, which a deposed controller cannot do. Returns an offset after that record. */
  async appendBarrier(): Promise<Offset> {
    await this.append([{ type: "barrier" }]);
    return this.appliedOffset;
  }

  /**
   * Writes a snapshot if one is due and every appended record has been applied. A failed snapshot is retried after the
   * next change.
   */
  #maybeSnapshot(): void {
    const isDue = !this.#isSnapshotting && this.#state !== null && this.#partition.isLeader &&
      this.appliedOffset === this.#partition.endOffset && this.isSnapshotDue(this.#state.size);
    if (!isDue) return;
    this.#isSnapshotting = true;
    const end = (): void => {
      this.#isSnapshotting = false;
    };
    this.snapshot(this.#state!.records()).then(end, end);
  }

  /**
   * Writes a snapshot, split into batches that every reader accepts, and then trims the log before it. All parts are
   * appended in the same tick, so no change can come between them.
   */
  async snapshot(records: readonly MetadataRecord[]): Promise<void> {
    const from = this.#partition.endOffset;
    const parts = splitIntoParts(records);
    // Validate all parts before appending any, so that a rejected snapshot does not grow the log at every attempt.
    const batches = parts.map((partRecords, part) =>
      this.#batchOf([{ type: "snapshot", part, isLast: part === parts.length - 1 }, ...partRecords])
    );
    await Promise.all(batches.map((batch) => this.#appendBatch(batch)));
    await this.#partition.trimBefore(from);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#rebuilding !== null) await this.#rebuilding;
    await this.#partition.close(new SentinelError("shutting_down", "The metadata log is closed"));
  }

  #batchOf(records: readonly MetadataRecord[]): RecordBatch {
    const encoder = new TextEncoder();
    return buildInternalBatch<MetadataRecord>("the metadata log", records, {
      encode: (record) => ({ key: null, value: encoder.encode(JSON.stringify(record)), headers: [] }),
      decode: ({ value, offset }) => {
        const record = parseRecord(value, offset);
        const reason = record.type === "barrier" ? null : this.validate(record);
        return reason === null ? record : { invalidReason: reason };
      },
    }, this.#clock.nowMs());
  }
}

/** Splits the records into parts of about one megabyte. Returns one empty part if there are no records. */
export function splitIntoParts(records: readonly MetadataRecord[]): MetadataRecord[][] {
  const parts: MetadataRecord[][] = [[]];
  let chars = 0;
  for (const record of records) {
    const recordChars = JSON.stringify(record).length;
    if (chars > 0 && chars + recordChars > SNAPSHOT_PART_CHARS_MAX) {
      parts.push([]);
      chars = 0;
    }
    parts.at(-1)!.push(record);
    chars += recordChars;
  }
  return parts;
}

function parseRecord(value: Uint8Array | null, offset: number): MetadataRecord {
  const text = value === null ? null : decodeUtf8(value);
  try {
    const parsed: unknown = JSON.parse(text ?? "");
    if (typeof parsed === "object" && parsed !== null && "type" in parsed && typeof parsed.type === "string") {
      return parsed as MetadataRecord;
    }
  } catch (thrown) {
    throw new SentinelError("storage_error", `The metadata log is corrupt at offset ${offset}`, { cause: thrown });
  }
  throw new SentinelError(
    "storage_error",
    `The metadata log record at offset ${offset} is not a JSON object with a type`,
  );
}
