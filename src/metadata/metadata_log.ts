/**
 * What the cluster knows of itself, as a log: topics, users and tokens that were made, changed and removed. It is a
 * partition like any other, so its checksums, its recovery, its durability and its replication are the ones that records
 * have. One record a change, its value a JSON object with a `type`; unknown members are ignored.
 *
 * Every node applies the committed records in their order. The node that leads the partition is the controller: it alone
 * appends. A log that has become long is replaced by a snapshot of the state. A node that was away begins with it.
 */
import { assert } from "../base/assert.ts";
import { asSentinelError, PlatformError, SentinelError } from "../base/errors.ts";
import type { NodeId, Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Clock } from "../platform/clock.ts";
import { isRecordsDecodeError, readRecords } from "../records/read_records.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { LogSettings } from "../storage/partition_log.ts";
import type { PartitionMembers } from "../cluster/commit_policy.ts";
import { buildInternalBatch } from "../cluster/internal_batch.ts";
import { assertLeads } from "../cluster/offline_replica.ts";
import type { Replica } from "../cluster/replica.ts";

/** Kept for ever: superseded records go by snapshot, segment by segment, and not by age. */
export const METADATA_LOG_SETTINGS: LogSettings = {
  segmentBytes: 4 * 1024 * 1024,
  segmentMs: Number.MAX_SAFE_INTEGER,
  indexIntervalBytes: 4_096,
  retentionMs: -1,
  retentionBytes: -1,
  batchBytesMax: LIMITS.batchBytesMax,
};

/** At most four bytes a character: a part stays far below the largest batch that a reader takes. */
const SNAPSHOT_PART_CHARS_MAX = 1024 * 1024;

/** A change, or in a snapshot one thing that is. */
export type MetadataRecord = { readonly type: string } & Readonly<Record<string, unknown>>;

/** Takes over records that were committed together: one change, or a whole snapshot. */
export type ApplyMetadata = (records: readonly MetadataRecord[]) => void;

/** Everything that the metadata log tells of, as a snapshot would say it. */
export interface MetadataState {
  /** How many things there are. */
  readonly size: number;
  records(): readonly MetadataRecord[];
}

interface AppliedWaiter {
  readonly offset: Offset;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

export class MetadataLog {
  /** Called when another node, or this one, has become the controller. */
  onController: () => void = () => {};
  /** Called before a record is appended. Returns why the record could not be applied, or null. */
  validate: (record: MetadataRecord) => string | null = () => null;
  #partition: Replica;
  readonly #clock: Clock;
  #apply: ApplyMetadata = () => {};
  /** Every record below it was read. */
  #readOffset: Offset;
  /**
   * Some records were trimmed before they were read here. The log has a whole snapshot then, and what comes before that is
   * passed over: it changes things of which nothing is known.
   */
  #needsSnapshot: boolean;
  /** The parts of a snapshot that were read; the last one makes it count. */
  #snapshot: MetadataRecord[] = [];
  #reading: Promise<void> | null = null;
  #state: MetadataState | null = null;
  #isShortening = false;
  /** A record could not be read or applied: nothing behind it is. */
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

  /** Whether a snapshot of so many things would be much shorter. */
  isLongFor(size: number): boolean {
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

  /** Why it takes no more records until a restart, or null. */
  get failure(): SentinelError | null {
    return this.#failure ?? this.#partition.failure;
  }

  /** The node that decides changes; null: none is known now. */
  get controller(): NodeId | null {
    return this.#partition.leader;
  }

  get controllerEpoch(): number {
    return this.#partition.epoch;
  }

  /** Every record below it was given to `apply`, or is in a snapshot that was. */
  get appliedOffset(): Offset {
    return this.#needsSnapshot ? 0 : this.#readOffset;
  }

  /**
   * Gives `apply` each committed record once, in order. Resolves when it has those that are committed now; later ones come
   * as they are committed. Fails with `storage_error` at a record that cannot be read.
   */
  async follow(apply: ApplyMetadata): Promise<void> {
    this.#apply = apply;
    this.#partition.onAdvance.add(() => this.#applyCommitted());
    this.#applyCommitted();
    while (this.#reading !== null) await this.#reading;
    if (this.#failure !== null) throw this.#failure;
  }

  /** From now on, while this node is the controller, a change that finds the log long is followed by a snapshot. */
  keepShort(state: MetadataState): void {
    this.#state = state;
  }

  /** The nodes that vote on what is decided; none: as it is. Only the controller changes that. */
  setMembers(nodes: readonly NodeId[], observers: readonly NodeId[] = []): void {
    this.#partition.setMembers?.(nodes, observers);
  }

  /** Records that this node has and does not know to be committed. */
  get unsureRecords(): number {
    return this.#partition.endOffset - this.#partition.highWatermark;
  }

  /** The current voters. Null: the broker is alone. */
  get members(): PartitionMembers | null {
    return this.#partition.members ?? null;
  }

  /** Resolves when every record below `offset` was applied. */
  whenApplied(offset: Offset): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (offset <= this.appliedOffset) return Promise.resolve();
    return new Promise((resolve, reject) => this.#waiters.push({ offset, resolve, reject }));
  }

  /** Records in memory are applied at once. */
  #applyCommitted(): void {
    while (this.#reading === null && this.#canApply && this.#readOffset < this.#partition.highWatermark) {
      this.#passOver(this.#partition.startOffset);
      const from = this.#readOffset;
      try {
        const read = this.#partition.read(from, LIMITS.segmentReadBytes);
        if (read instanceof Promise) this.#reading = this.#applyLater(read, from);
        else this.#applyBatches(read);
      } catch (thrown) {
        this.#fail(thrown);
      }
    }
  }

  get #canApply(): boolean {
    return this.#failure === null && !this.#awaitsRebuild && this.#rebuilding === null;
  }

  async #applyLater(read: Promise<readonly RecordBatch[]>, from: Offset): Promise<void> {
    const partition = this.#partition;
    try {
      this.#applyBatches(await read);
    } catch (thrown) {
      // Trimmed while it was read: a snapshot follows. Replaced: the new log is read instead.
      const isReplaced = partition !== this.#partition || this.#rebuilding !== null;
      if (from >= partition.startOffset && !isReplaced) this.#fail(thrown);
    }
    this.#reading = null;
    this.#applyCommitted();
  }

  /** What there was below `offset` was trimmed. The leader sends a batch without records for it to whoever did not have it. */
  #passOver(offset: Offset): void {
    if (this.#readOffset >= offset) return;
    this.#readOffset = offset;
    this.#needsSnapshot = true;
    this.#snapshot = [];
  }

  #applyBatches(batches: readonly RecordBatch[]): void {
    assert(batches.length > 0, () => `the metadata log answers nothing at offset ${this.#readOffset} below its end`);
    for (const batch of batches) {
      if (batch.recordCount === 0) this.#passOver(batch.endOffset);
      else if (!batch.isControl) this.#applyBatch(batch);
      this.#readOffset = batch.endOffset;
      batch.refCount?.release();
    }
    const { appliedOffset } = this;
    const waiters = this.#waiters;
    this.#waiters = waiters.filter(({ offset }) => offset > appliedOffset);
    for (const { offset, resolve } of waiters) if (offset <= appliedOffset) resolve();
    this.#shorten();
  }

  #applyBatch(batch: RecordBatch): void {
    const from = this.#readOffset;
    const read = readRecords(batch, { from });
    if (isRecordsDecodeError(read)) {
      throw new SentinelError("storage_error", `The metadata log is damaged at offset ${from}: ${read.error}`);
    }
    const records = read.map((record) => parseRecord(record.value, record.offset));
    const [first] = records;
    if (first?.type !== "snapshot") {
      if (!this.#needsSnapshot && first?.type !== "barrier") this.#apply(records);
      return;
    }
    // One without a number is whole. Else only all parts together count: a crash may have ended them in the middle.
    const part = first["part"] ?? 0;
    this.#snapshot = part === 0 ? records : [...this.#snapshot, ...records.slice(1)];
    if (first["part"] !== undefined && first["isLast"] !== true) return;
    // A node that has applied every change knows all of it.
    if (this.#needsSnapshot) this.#apply(this.#snapshot);
    this.#needsSnapshot = false;
    this.#snapshot = [];
  }

  #fail(thrown: unknown): void {
    if (thrown instanceof Error && thrown.name === "AssertionError") throw thrown;
    if (this.#partition.isCorrupt === true) return void (this.#awaitsRebuild = true);
    const error = this.#failure = asSentinelError(thrown);
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }

  /**
   * Resolves on the controller when it has applied all that is committed: a new one may be behind its log. A caller
   * that decides a change from the current state waits for this first, and appends in the same turn. `not_leader` on
   * any other node.
   */
  async whenCurrent(): Promise<void> {
    while (this.appliedOffset < this.#partition.highWatermark) await this.whenApplied(this.#partition.highWatermark);
    assertLeads(this.#partition);
  }

  /** Resolves when a majority has said that this node is still the controller. Fails with `not_leader`. */
  async confirmController(): Promise<void> {
    await this.#partition.confirmLeadership?.();
  }

  /**
   * Appends the changes as one batch, all or none. They are committed, and applied here, when it resolves. `not_leader` on
   * a node that is not the controller, and when it ceases to be it meanwhile: the changes may be committed then or not.
   * Nothing is written if `buildInternalBatch` or `validate` rejects the changes.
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

  /** Commits a record that says nothing, which a deposed controller cannot. Returns an offset behind it. */
  async appendBarrier(): Promise<Offset> {
    await this.append([{ type: "barrier" }]);
    return this.appliedOffset;
  }

  /** Between two changes: when all that was appended is applied. A snapshot that fails is tried again after the next one. */
  #shorten(): void {
    const isDue = !this.#isShortening && this.#state !== null && this.#partition.isLeader &&
      this.appliedOffset === this.#partition.endOffset && this.isLongFor(this.#state.size);
    if (!isDue) return;
    this.#isShortening = true;
    const end = (): void => {
      this.#isShortening = false;
    };
    this.snapshot(this.#state!.records()).then(end, end);
  }

  /**
   * Writes everything that is, in batches that any reader takes, and drops what led to it. All of it is appended at once: no
   * change comes in between.
   */
  async snapshot(records: readonly MetadataRecord[]): Promise<void> {
    const from = this.#partition.endOffset;
    const parts = partsOf(records);
    // Validate all parts before appending any, so that a rejected snapshot does not grow the log at every attempt.
    const batches = parts.map((some, part) =>
      this.#batchOf([{ type: "snapshot", part, isLast: part === parts.length - 1 }, ...some])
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
        return reason === null ? record : { fault: reason };
      },
    }, this.#clock.nowMs());
  }
}

/** The records in pieces of about a megabyte; one piece without any. */
function partsOf(records: readonly MetadataRecord[]): MetadataRecord[][] {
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
    throw new SentinelError("storage_error", `The metadata log is damaged at offset ${offset}`, { cause: thrown });
  }
  throw new SentinelError("storage_error", `The metadata log has no record of ours at offset ${offset}`);
}
