import { type Epoch, isSameReplica, type Offset, type ReplicaId } from "../../src/base/ids.ts";
import type { LogBatch, LogHealth, LogSnapshot, RaftLog, VoterSet } from "../../src/raft/raft_log.ts";

/** A batch with a label instead of records. All logs that hold it share the same object. */
export interface TestBatch extends LogBatch {
  readonly text: string;
  readonly voters: VoterSet | null;
}

export interface TestSnapshot extends LogSnapshot {
  readonly voters: VoterSet;
}

/** The on-disk state of a log: the batch of each offset from `startOffset` on. */
interface Image extends TestSnapshot {
  readonly records: TestBatch[];
}

/** An unsynced change: a reset, or a truncation to `endOffset` followed by appended batches. */
type Change = { readonly snapshot: TestSnapshot } | {
  readonly endOffset: Offset;
  readonly added: readonly TestBatch[];
};

function applyChange(image: Image, change: Change): Image {
  if ("snapshot" in change) return { ...change.snapshot, records: [] };
  image.records.length = change.endOffset - image.startOffset;
  for (const batch of change.added) {
    for (let at = batch.baseOffset; at < batch.endOffset; at++) image.records.push(batch);
  }
  return image;
}

export function batchOf(baseOffset: Offset, leaderEpoch: Epoch, text: string, count = 1): TestBatch {
  return { baseOffset, endOffset: baseOffset + count, leaderEpoch, text, voters: null, sizeBytes: 100 * count };
}

/**
 * An in-memory `RaftLog` with a simulated disk. A power loss keeps an arbitrary prefix of the unsynced changes, so it
 * can also restore the old tail of a log that was truncated and rewritten.
 */
export class MemoryLog implements RaftLog {
  startOffset: Offset;
  durableOffset: Offset;
  committedOffset: Offset;
  health: LogHealth = "good";
  isFull = false;
  tombstonesDroppedTo: Offset = 0;
  /** Readers see nothing below this offset. */
  readableFrom: Offset;
  records: TestBatch[];
  onAppend: (batch: TestBatch, before: Epoch) => void = () => {};
  onTruncate: (offset: Offset) => void = () => {};
  #startEpoch: Epoch;
  /** Oldest first. The first entry is the set in effect at the log start offset. */
  #voterSets: { readonly offset: Offset; readonly voters: VoterSet }[];
  #synced: Image;
  #syncedCommit: Offset;
  #unsynced: Change[] = [];

  constructor(image: Image, committedOffset: Offset) {
    this.startOffset = this.readableFrom = image.startOffset;
    this.#startEpoch = image.epoch;
    this.records = [...image.records];
    this.#voterSets = [{ offset: image.startOffset, voters: image.voters }];
    for (const batch of new Set(this.records)) this.#recordVoters(batch);
    this.durableOffset = this.endOffset;
    this.committedOffset = this.#syncedCommit = Math.max(committedOffset, image.startOffset);
    this.#synced = { ...image, records: [...image.records] };
  }

  static empty(voters: VoterSet): MemoryLog {
    return new MemoryLog({ startOffset: 0, epoch: 0, voters, records: [] }, 0);
  }

  get trimmedTo(): Offset {
    return this.startOffset;
  }

  get trimsTo(): Offset {
    return this.trimmedTo;
  }

  get endOffset(): Offset {
    return this.startOffset + this.records.length;
  }

  get voters(): VoterSet {
    return this.#voterSets.at(-1)!.voters;
  }

  get votersOffset(): Offset {
    return this.#voterSets.at(-1)!.offset;
  }

  votersAt(endOffset: Offset): VoterSet {
    return (this.#voterSets.findLast(({ offset }) => offset <= endOffset) ?? this.#voterSets[0]!).voters;
  }

  epochBefore(offset: Offset): Epoch {
    if (offset < this.startOffset || offset > this.endOffset) throw new Error(`The log does not have offset ${offset}`);
    return offset === this.startOffset ? this.#startEpoch : this.records[offset - this.startOffset - 1]!.leaderEpoch;
  }

  endOfEpoch(epoch: Epoch): { epoch: Epoch; endOffset: Offset } | null {
    let endOffset = this.endOffset;
    while (endOffset > this.startOffset && this.epochBefore(endOffset) > epoch) endOffset -= 1;
    const found = this.epochBefore(endOffset);
    return found > epoch ? null : { epoch: found, endOffset };
  }

  append(batches: readonly LogBatch[]): void {
    this.#unsynced.push({ endOffset: this.endOffset, added: batches as readonly TestBatch[] });
    for (const batch of batches as readonly TestBatch[]) {
      if (batch.baseOffset !== this.endOffset) {
        throw new Error(`Cannot append offset ${batch.baseOffset} to a log that ends at ${this.endOffset}`);
      }
      this.onAppend(batch, this.epochBefore(this.endOffset));
      for (let offset = batch.baseOffset; offset < batch.endOffset; offset++) this.records.push(batch);
      this.#recordVoters(batch);
    }
  }

  appendLeaderChange(epoch: Epoch, leader: ReplicaId): void {
    this.append([batchOf(this.endOffset, epoch, `leader=${formatReplica(leader)}`)]);
  }

  appendVoters(epoch: Epoch, voters: VoterSet): void {
    const text = `voters=${voters.map(formatReplica).join(",")}`;
    const batch: TestBatch = { ...batchOf(this.endOffset, epoch, text), voters };
    this.append([batch]);
  }

  truncateFrom(offset: Offset): void {
    if (offset < this.committedOffset) throw new Error(`Cannot truncate committed offset ${offset}`);
    this.onTruncate(offset);
    this.records.length = offset - this.startOffset;
    this.#voterSets = this.#voterSets.filter((set) => set.offset <= offset);
    this.durableOffset = Math.min(this.durableOffset, offset);
    this.#unsynced.push({ endOffset: offset, added: [] });
  }

  commitTo(offset: Offset): void {
    if (offset < this.committedOffset || offset > this.endOffset) throw new Error(`Cannot commit offset ${offset}`);
    this.committedOffset = offset;
  }

  trimTo(offset: Offset): void {
    this.readableFrom = Math.max(this.readableFrom, offset);
  }

  takeSnapshot(): TestSnapshot {
    return { startOffset: this.startOffset, epoch: this.#startEpoch, voters: this.#voterSets[0]!.voters };
  }

  resetTo(snapshot: LogSnapshot): void {
    const { startOffset, epoch, voters } = snapshot as TestSnapshot;
    this.startOffset = this.readableFrom = this.committedOffset = startOffset;
    this.durableOffset = this.#syncedCommit = 0;
    this.#startEpoch = epoch;
    this.records = [];
    this.#voterSets = [{ offset: startOffset, voters }];
    this.#unsynced.push({ snapshot: { startOffset, epoch, voters } });
  }

  read(from: Offset, upTo: Offset, count = Infinity): TestBatch[] {
    const found = new Set<TestBatch>();
    for (let offset = from; offset < upTo && found.size < count; offset++) {
      found.add(this.records[offset - this.startOffset]!);
    }
    return [...found];
  }

  /** Makes all changes durable, including a new log start offset. */
  sync(): void {
    this.#synced = this.#unsynced.reduce(applyChange, this.#synced);
    this.#unsynced = [];
    const start = Math.min(this.readableFrom, this.committedOffset);
    if (start > this.startOffset) {
      const [epoch, voters] = [this.epochBefore(start), this.votersAt(start)];
      this.records = this.records.slice(start - this.startOffset);
      this.#voterSets = [{ offset: start, voters }, ...this.#voterSets.filter(({ offset }) => offset > start)];
      this.startOffset = start;
      this.#startEpoch = epoch;
      this.#synced = { ...this.takeSnapshot(), records: [...this.records] };
    }
    this.durableOffset = this.endOffset;
    this.#syncedCommit = this.committedOffset;
  }

  get isSynced(): boolean {
    return this.#unsynced.length === 0 && Math.min(this.readableFrom, this.committedOffset) <= this.startOffset;
  }

  /** How many states a power loss could leave. */
  get stateCount(): number {
    return this.#unsynced.length + 1;
  }

  /**
   * The log after a restart. `state` is the number of unsynced changes that survive: by default all, as after a process
   * kill.
   */
  afterCrash(state = this.stateCount - 1): MemoryLog {
    const synced = { ...this.#synced, records: [...this.#synced.records] };
    const log = new MemoryLog(this.#unsynced.slice(0, state).reduce(applyChange, synced), this.#syncedCommit);
    log.tombstonesDroppedTo = this.tombstonesDroppedTo;
    return log;
  }

  #recordVoters({ endOffset, voters }: TestBatch): void {
    if (voters !== null) this.#voterSets.push({ offset: endOffset, voters });
  }
}

/** Formats a replica as `2`, or as `2.5` for incarnation 5 of node 2. */
export function formatReplica({ node, incarnation }: ReplicaId): string {
  return incarnation === 0 ? String(node) : `${node}.${incarnation}`;
}

export function isIn(voters: VoterSet, replica: ReplicaId): boolean {
  return voters.some((voter) => isSameReplica(voter, replica));
}
