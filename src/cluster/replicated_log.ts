import type { Epoch, Offset, ReplicaId, TimestampMs } from "../base/ids.ts";
import { type Clock, expiryTimeOf } from "../platform/clock.ts";
import type { LogBatch, LogHealth, RaftLog, VoterSet } from "../raft/raft_log.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { controlRecordKey, LEADER_CHANGE_TYPE, leaderChange } from "../schema/internal/raft_records.ts";
import type { LogSnapshot } from "../storage/log_snapshot.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import { buildRaftBatch, buildVotersBatch } from "../storage/voters_batch.ts";

/**
 * Adapts a `PartitionLog` to the `RaftLog` interface.
 *
 * For Raft the log starts at its first segment, even if the log start offset is inside that segment. A replica's log
 * therefore always ends at an offset that is a batch boundary on every replica.
 */
export class ReplicatedLog implements RaftLog {
  /** The voter set in effect while the log contains none. */
  firstVoters: VoterSet;
  /** This is not persisted, so after a restart any tombstone of a compacted log may have been dropped. */
  tombstonesDroppedTo: Offset;
  readonly #log: PartitionLog;
  readonly #clock: Clock;
  /**
   * A majority has trimmed up to this offset, so readers see nothing below it. The files are trimmed asynchronously.
   */
  readableFrom: Offset = 0;
  /** Leader only: the offset to which followers must trim before the leader does. */
  wantedStart: Offset = 0;
  /** The vote store is known to have at least this `minEndOffset` durably. */
  storedMinEndOffset: Offset = 0;
  isDiskStalled: () => boolean = () => false;
  #isTrimming = false;

  constructor(log: PartitionLog, firstVoters: VoterSet, clock: Clock) {
    this.#log = log;
    this.firstVoters = firstVoters;
    this.tombstonesDroppedTo = log.compaction.mayHaveGaps ? log.endOffset : 0;
    this.#clock = clock;
  }

  get startOffset(): Offset {
    return this.#log.baseOffset;
  }

  get trimmedTo(): Offset {
    return this.#log.startOffset;
  }

  get trimsTo(): Offset {
    return Math.max(this.trimmedTo, this.readableFrom, this.wantedStart);
  }

  get endOffset(): Offset {
    return this.#log.endOffset;
  }

  get durableOffset(): Offset {
    return this.#log.durableOffset;
  }

  get committedOffset(): Offset {
    return this.#log.committedOffset;
  }

  get health(): LogHealth {
    if (this.#log.failure !== null) return "failed";
    return this.isDiskStalled() ? "stalled" : "good";
  }

  /** Also true for a failed log, which accepts no writes until a restart. */
  get isFull(): boolean {
    return this.#log.isFull || this.#log.failure !== null;
  }

  get voters(): VoterSet {
    return this.#log.epochs.voterSets.at(-1)?.voters ?? this.firstVoters;
  }

  get votersOffset(): Offset {
    return this.#log.epochs.voterSets.at(-1)?.endOffset ?? 0;
  }

  /**
   * Growing a voter set of one or two voters needs care. If corruption removed the new set from the leader's log, the
   * old voters could elect a leader without the new ones, which may have committed records by then. So the leader
   * raises its `minEndOffset` to the set before sending it. That is safe although the set is not committed: an election
   * among the old voters needs this replica's vote, so every future leader has the set.
   */
  get isStoringVoters(): boolean {
    const { votersOffset } = this;
    if (votersOffset <= Math.max(this.storedMinEndOffset, this.committedOffset)) return false;
    const before = this.votersAt(votersOffset - 1).length;
    return before <= 2 && this.voters.length > before;
  }

  votersAt(offset: Offset): VoterSet {
    return this.#log.epochs.voterSets.findLast(({ endOffset }) => endOffset <= offset)?.voters ?? this.firstVoters;
  }

  epochBefore(offset: Offset): Epoch {
    return offset === 0 ? 0 : Math.max(0, this.#log.epochs.epochAt(offset - 1));
  }

  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null {
    const { starts } = this.#log.epochs;
    const at = starts.findLastIndex((start) => start.epoch <= epoch);
    // A log that starts at offset 0 has no records before its first epoch.
    if (at < 0) return this.startOffset === 0 ? { epoch: 0, endOffset: 0 } : null;
    return { epoch: starts[at]!.epoch, endOffset: starts[at + 1]?.startOffset ?? this.endOffset };
  }

  /** Records that tombstones below `offset` may be removed now, or were removed before they reached this replica. */
  recordDroppedTombstones(offset: Offset): void {
    this.tombstonesDroppedTo = Math.max(this.tombstonesDroppedTo, offset);
  }

  append(batches: readonly LogBatch[]): void {
    for (const { baseOffset, endOffset, recordCount } of batches as readonly RecordBatch[]) {
      if (recordCount < endOffset - baseOffset) this.recordDroppedTombstones(endOffset);
    }
    this.#log.appendAsFollower(batches as readonly RecordBatch[]);
    this.#log.requestSync();
  }

  /** Never in the future, because a segment that starts with such a batch would not roll until then. */
  get #controlTimestamp(): TimestampMs {
    return expiryTimeOf(this.#clock);
  }

  appendLeaderChange(epoch: Epoch, { node }: ReplicaId): void {
    const voters = this.voters.map((voter) => ({ voterId: voter.node }));
    const value = leaderChange.encode({ version: 0, leaderId: node, voters, grantingVoters: [] }, 0);
    const key = controlRecordKey.encodeVersioned({ type: LEADER_CHANGE_TYPE }, 0);
    this.#log.appendAsLeader(buildRaftBatch(key, value, this.#controlTimestamp, epoch), epoch);
    this.#log.requestSync();
  }

  appendVoters(epoch: Epoch, voters: VoterSet): void {
    this.#log.appendAsLeader(buildVotersBatch(voters, this.#controlTimestamp, epoch), epoch);
    this.#log.requestSync();
  }

  truncateFrom(offset: Offset): void {
    this.#log.truncateFrom(offset);
  }

  commitTo(offset: Offset): void {
    // A failed log may have lost records that other replicas have committed.
    this.#log.commitTo(Math.min(offset, this.endOffset));
  }

  trimTo(offset: Offset): void {
    this.readableFrom = Math.max(this.readableFrom, Math.min(offset, this.committedOffset));
    this.applyTrim();
  }

  /**
   * Trims the files up to `readableFrom`. Call it repeatedly, because persisting the new start offset can fail on a
   * full disk.
   */
  applyTrim(): void {
    if (this.#isTrimming || this.readableFrom <= this.trimmedTo) return;
    this.#isTrimming = true;
    const onDone = (): void => {
      this.#isTrimming = false;
    };
    // The log reports its own errors.
    this.#log.trimBefore(this.readableFrom).then(onDone, onDone);
  }

  takeSnapshot(): LogSnapshot {
    const { startOffset } = this;
    const producers = this.#log.producers.statesBelow(startOffset);
    return { startOffset, epoch: this.epochBefore(startOffset), voters: this.votersAt(startOffset), producers };
  }

  resetTo(snapshot: LogSnapshot): void {
    this.readableFrom = 0;
    this.#log.resetTo(snapshot);
    this.#log.requestSync();
  }
}
