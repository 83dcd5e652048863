/**
 * Runs the Raft groups of a node: one for each partition that has several replicas. It gives them time and messages,
 * stores their votes before anything that rests on them leaves, and feeds the followers from the log.
 */
import { AssertionError } from "../base/assert.ts";
import { PlatformError, SentinelError } from "../base/errors.ts";
import { type Epoch, isSameReplica, type NodeId, type Offset, type ReplicaId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { RefCount } from "../bytes/ref_count.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { Random } from "../platform/random.ts";
import { nextVoterSet } from "../raft/membership_change.ts";
import { type AppendEntries, changesLog, isFromLeader, type RaftMessage, type StoredVote } from "../raft/messages.ts";
import type { AppendRange, Progress } from "../raft/progress.ts";
import { isIn, isMajority } from "../raft/quorum.ts";
import { RaftGroup } from "../raft/raft_group.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { StoredReplica } from "../storage/node_state.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import type { CommitPolicy, PartitionMembers } from "./commit_policy.ts";
import { CorruptReplica } from "./corrupt_replica.ts";
import { fillGaps } from "./fill_gaps.ts";
import type { Peers } from "./peers.ts";
import { batchesOf, decodeRaftFrame, type GroupMessage, RaftFrameWriter } from "./raft_frames.ts";
import { ReplicatedLog } from "./replicated_log.ts";
import { firstReplica, isSoleVoter, newReplica, type VoteStore } from "./vote_store.ts";

/** A group: for other nodes, and for people. */
export interface RaftGroupId {
  /** Never given twice: a topic that was deleted and made again has other groups. */
  readonly id: string;
  readonly name: string;
}

export interface RaftDriverOptions {
  readonly node: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly votes: VoteStore;
  readonly peers: Pick<Peers, "hasCapacity" | "send">;
  /** False: what this node says of where replicas belong may be out of date, so no voters are changed. */
  readonly knowsMembers?: () => boolean;
  /** See `RaftGroup.isAbandoned`. */
  readonly isAbandoned?: (node: NodeId) => boolean;
  /** A corrupt replica of the group with this id has heard from a leader: its log should be rebuilt and `join` again. */
  readonly onRebuild?: (group: string) => void;
  /** A replica has gone offline: `storage_error` for corruption, `internal` for a violated invariant. */
  readonly onError?: ((error: SentinelError) => void) | undefined;
  /** For the broker's log. */
  readonly log?: ((level: "info" | "warn", message: string) => void) | undefined;
}

/** What the members of all groups have in common. */
interface MemberOptions extends RaftDriverOptions {
  readonly outbox: RaftOutbox;
}

export class RaftDriver {
  readonly #options: MemberOptions;
  readonly #members = new Map<string, GroupMember>();
  /** Groups whose log this node has lost, and the time by which a leader should have made contact. */
  readonly #corrupt = new Map<string, { readonly replica: CorruptReplica; readonly untilMs: number }>();
  #timer: Cancel | null = null;
  #commitsStoredMs = 0;

  constructor(options: RaftDriverOptions) {
    this.#options = { ...options, outbox: new RaftOutbox(options.peers) };
  }

  /**
   * Makes the log a replica of its group, which these nodes should have. The first one of a new group begins an election at
   * once. `began`: those with which the group began, if nothing is stored of the replica.
   */
  join(group: RaftGroupId, log: PartitionLog, nodes: readonly NodeId[], began = nodes): CommitPolicy {
    const stored = this.#options.votes.get(group.id) ?? firstReplica(began);
    const onClose = (): void => void this.#members.delete(group.id);
    const onCorrupt = (): void => this.markCorrupt(group.id, log.committedOffset);
    const member = new GroupMember(group, { log, nodes, stored, onClose, onCorrupt }, this.#options);
    this.#corrupt.delete(group.id);
    this.#members.set(group.id, member);
    this.#timer ??= this.#options.clock.after(LIMITS.raftTickMs, () => this.#tick());
    return member;
  }

  #tick(): void {
    this.#timer = null;
    const nowMs = this.#options.clock.monotonicMs();
    for (const member of this.#members.values()) member.tick(nowMs);
    if (nowMs - this.#commitsStoredMs >= LIMITS.raftCommitStoreMs) {
      this.#commitsStoredMs = nowMs;
      for (const member of this.#members.values()) member.storeCommittedOffset();
    }
    if (this.#members.size > 0) this.#timer = this.#options.clock.after(LIMITS.raftTickMs, () => this.#tick());
  }

  /** What another node has sent. Bytes that are no message are passed over, as if they were lost. */
  receive(from: NodeId, bytes: Uint8Array, lease: RefCount | null = null): void {
    for (const { group, fromIncarnation, toIncarnation, message } of decodeRaftFrame(bytes)) {
      for (const batch of batchesOf(message)) batch.setRefCount(lease);
      const replica = this.#members.get(group) ?? this.#corrupt.get(group)?.replica;
      replica?.receive({ node: from, incarnation: fromIncarnation }, toIncarnation, message);
    }
  }

  /**
   * This node's log of the group is corrupt or missing. `onRebuild` is called when a leader makes contact; see
   * `CorruptReplica`. `committedOffset`: how far the lost log is known to have been committed, or 0.
   */
  markCorrupt(group: string, committedOffset: Offset): void {
    const { votes, outbox, clock, onRebuild } = this.#options;
    const replica = new CorruptReplica({
      ...{ group, votes, committedOffset },
      send: (to, fromIncarnation, message) =>
        outbox.send(to.node, { group, fromIncarnation, toIncarnation: to.incarnation, message }),
      onLeader: () => onRebuild?.(group),
    });
    this.#corrupt.set(group, { replica, untilMs: electedUntilMs(clock) });
  }

  /** The process on that node has ended: its connections have closed, and new ones are refused. */
  nodeStopped(node: NodeId): void {
    for (const member of this.#members.values()) member.nodeStopped(node);
  }

  /**
   * Hands everything that this node leads to others, before it stops. Resolves when it knows the new leaders, when no
   * possible leader is connected, or after `msMax`.
   */
  async transferLeadership(msMax: number): Promise<void> {
    const { clock } = this.#options;
    const untilMs = clock.monotonicMs() + msMax;
    const led = new Set<GroupMember>();
    while (true) {
      // Another node may have handed something over to this one before it knew that it stops.
      for (const member of this.#members.values()) if (member.leader === this.#options.node) led.add(member);
      for (const member of led) if (!member.transferLeadership()) led.delete(member);
      if (led.size === 0 || clock.monotonicMs() >= untilMs) return;
      await new Promise<void>((resolve) => void clock.after(LIMITS.raftTickMs, resolve));
    }
  }

  /** Whether each replica of this node has had what its leader knew to be committed. */
  get hasCaughtUp(): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    return [...this.#corrupt.values()].every(({ untilMs }) => nowMs >= untilMs) &&
      [...this.#members.values()].every((member) => member.hasCaughtUp);
  }

  close(): void {
    this.#timer?.();
    this.#timer = null;
    this.#members.clear();
    this.#corrupt.clear();
  }
}

interface JoiningReplica {
  readonly log: PartitionLog;
  readonly nodes: readonly NodeId[];
  readonly stored: StoredReplica;
  readonly onClose: () => void;
  /** The log has turned out to be corrupt. */
  readonly onCorrupt: () => void;
}

/** The commit rule of a partition with several replicas. */
class GroupMember implements CommitPolicy {
  onRole: (() => void) | null = null;
  onLeadershipLost: ((error: SentinelError) => void) | null = null;
  leaderMessages = 0;
  readonly #id: string;
  readonly #name: string;
  #me: ReplicaId;
  readonly #log: PartitionLog;
  readonly #raftLog: ReplicatedLog;
  readonly #options: MemberOptions;
  readonly #onClose: () => void;
  readonly #onCorrupt: () => void;
  #group: RaftGroup;
  /** While a vote is stored, messages wait. More than so many are dropped, as a network may do. */
  #waiting: (() => void)[] | null = null;
  /** Those that should have replicas; see `Replica.setMembers`. */
  #nodes: readonly NodeId[];
  /** When they changed. A voter that has not answered since may have died just before. */
  #assignedMs = -Infinity;
  #observers: readonly NodeId[] = [];
  /** Leader: those that get the log and do not vote yet. */
  #learners: readonly ReplicaId[] = [];
  #stored: StoredReplica;
  /** The end of the newest committed voter set that was given to the vote store. */
  #storedVotersOffset: Offset = 0;
  #isStoringVoters = false;
  /** Followers for whom a part of the log is being read from the disk. */
  readonly #reading = new Set<NodeId>();
  #isFeedDue = false;
  /** Until then `tick` has nothing to look at. With thousands of groups, even looking is costly. */
  #restsUntilMs = 0;
  #wasLeading = false;
  /** Until then a leader should be known. */
  readonly #electedUntilMs: number;
  #hasCaughtUp = false;
  /** A follower that needs more than its connection has room for. */
  #heldUpBy: NodeId | null = null;
  readonly #trims = new QuorumWaiters();
  readonly #confirmations = new QuorumWaiters();
  /** What `onRole` told last. */
  #told: Pick<CommitPolicy, "epoch" | "leader" | "isLeader"> = { epoch: 0, leader: null, isLeader: false };
  /** The leader epoch in which the log was last seen empty; see `#mayMissTombstones`. */
  #emptyInEpoch: Epoch = -1;
  #isClosed = false;
  /** Closed because of corruption or a violated invariant. */
  #isOffline = false;

  constructor({ id, name }: RaftGroupId, joining: JoiningReplica, options: MemberOptions) {
    const { log, nodes, stored, onClose, onCorrupt } = joining;
    const { node, clock } = options;
    this.#id = id;
    this.#name = name;
    this.#me = { node, incarnation: stored.incarnation };
    this.#nodes = nodes;
    this.#stored = stored;
    this.#log = log;
    this.#options = options;
    this.#onClose = onClose;
    this.#onCorrupt = onCorrupt;
    this.#raftLog = new ReplicatedLog(log, stored.voters, clock);
    this.#raftLog.storedMinEndOffset = this.#minEndOffset;
    this.#electedUntilMs = electedUntilMs(clock);
    this.#group = this.#newGroup();
    log.unsentOffset = () => this.#unsentOffset;
    if (stored.integrity !== undefined) this.#logSuspect();
    if (this.#isFirstVoter) this.#input(() => this.#group.campaign(clock.monotonicMs()));
    else this.#drive();
  }

  #newGroup(): RaftGroup {
    const { random, clock, isAbandoned } = this.#options;
    const group = new RaftGroup(this.#me, this.#raftLog, this.#stored, random, clock.monotonicMs());
    if (isAbandoned !== undefined) group.isAbandoned = isAbandoned;
    return group;
  }

  get isLeader(): boolean {
    return !this.#isOffline && this.#group.isReady;
  }

  get epoch(): Epoch {
    return this.#group.epoch;
  }

  get leader(): NodeId | null {
    return this.#isOffline ? null : this.#group.leader?.node ?? null;
  }

  get acceptsAppends(): boolean {
    return !this.#isOffline && this.#group.acceptsAppends;
  }

  get isSuspect(): boolean {
    return this.#group.isSuspect;
  }

  get isCorrupt(): boolean {
    return this.#isOffline && this.#stored.integrity === "corrupt";
  }

  get members(): PartitionMembers {
    const { voters, votersOffset, committedOffset } = this.#raftLog;
    return { voters, isCommitted: votersOffset <= committedOffset };
  }

  get isVoter(): boolean {
    return isIn(this.#raftLog.voters, this.#me);
  }

  setMembers(nodes: readonly NodeId[], observers: readonly NodeId[] = []): void {
    if (String(nodes) !== String(this.#nodes)) this.#assignedMs = this.#options.clock.monotonicMs();
    this.#observers = observers;
    this.#nodes = nodes;
  }

  beginCompaction(): Offset {
    const { minMatchOffset } = this.#group;
    this.#raftLog.noteDropped(minMatchOffset);
    return minMatchOffset;
  }

  get followers(): readonly Progress[] {
    return this.#group.followers;
  }

  get readableFrom(): Offset {
    return this.#raftLog.readableFrom;
  }

  /**
   * The other replicas trim first. This one follows when a majority is sure to begin there: then no later leader shows what
   * is gone.
   */
  async trimBefore(offset: Offset): Promise<void> {
    const raftLog = this.#raftLog;
    if (offset > this.#log.committedOffset || offset <= this.#log.startOffset) {
      return await this.#log.trimBefore(offset);
    }
    raftLog.wantedStart = Math.max(raftLog.wantedStart, offset);
    await this.#askMajority(this.#trims, () => {
      const { voters } = raftLog;
      const followers = this.#group.followers.filter(({ replica, startOffset }) =>
        startOffset >= offset && isIn(voters, replica)
      );
      return isMajority(followers.length + Number(isIn(voters, this.#me)), voters.length);
    });
    await this.#log.trimBefore(offset);
  }

  confirmLeadership(): Promise<void> {
    return this.#askMajority(this.#confirmations, (round) => this.#group.confirmedRound >= round);
  }

  /** Begins a round of heartbeats, and waits for what their answers should say. */
  async #askMajority(waits: QuorumWaiters, isConfirmed: (round: number) => boolean): Promise<void> {
    if (this.#isClosed || !this.isLeader) throw new SentinelError("not_leader", `${this.#name} is not led here`);
    const round = this.#group.confirmLeadership(this.#options.clock.monotonicMs());
    const answered = waits.until(() => isConfirmed(round));
    this.#input(() => {});
    await answered;
  }

  get #isFirstVoter(): boolean {
    const [first] = this.#raftLog.voters;
    return first !== undefined && isSameReplica(first, this.#me);
  }

  get isCurrent(): boolean {
    return this.#hasCaughtUp ||= this.isLeader;
  }

  /** A group that finds no leader has nothing to wait for. */
  get hasCaughtUp(): boolean {
    return this.isCurrent || (this.leader === null && this.#options.clock.monotonicMs() >= this.#electedUntilMs);
  }

  // -- What goes in -------------------------------------------------------------------------------------------------

  tick(nowMs: number): void {
    if (nowMs < this.#restsUntilMs) return;
    if (this.#isUnled) this.#input(() => this.#group.campaign(nowMs));
    if (this.#log.isFull) this.#bearFullDisk();
    // The answers say how far the others are.
    if (!this.#trims.isEmpty) this.#input(() => void this.#group.confirmLeadership(nowMs));
    const isHeldUp = this.#heldUpBy !== null && this.#options.peers.hasCapacity(this.#heldUpBy);
    const isDue = isHeldUp || nowMs >= this.#group.dueMs || this.#log.failure !== null;
    if (!isDue) return;
    this.#raftLog.followTrim();
    this.#input(() => {
      this.#group.tick(nowMs);
      if (this.#group.isReady) this.#keepMembers(nowMs);
    });
  }

  /** A leader hands over to a voter that has stored more than it could. Where all are full it stays, and serves reads. */
  #bearFullDisk(): void {
    this.#log.retryWrite();
    const { writtenOffset } = this.#log;
    this.#group.followers.some(({ replica, matchOffset }) =>
      matchOffset > writtenOffset && this.handOverTo(replica.node)
    );
  }

  /** A new partition has had no leader yet, and its first replica should be it: the others may not have been there before. */
  get #isUnled(): boolean {
    return this.epoch === 0 && this.leader === null && this.#log.endOffset === 0 && this.#isFirstVoter;
  }

  /** One step of the leader towards the replicas that the partition should have. One that was made again is another one. */
  #keepMembers(nowMs: number): void {
    if (this.#nodes.length === 0 || this.#options.knowsMembers?.() === false) return;
    const [group, { voters }] = [this.#group, this.#raftLog];
    const isInPlace = this.#learners.length + this.#observers.length === 0 && voters.length === this.#nodes.length &&
      this.#nodes.every((node) => group.presentOn(node) === null && voters.some((voter) => voter.node === node));
    if (isInPlace) return;
    const members = [...this.#nodes, ...this.#observers].map((node) =>
      group.presentOn(node) ?? voters.find((voter) => voter.node === node) ?? { node, incarnation: 0 }
    );
    const wanted = members.slice(0, this.#nodes.length);
    const learners = members.filter((replica) => !isIn(voters, replica));
    if (learners.length !== this.#learners.length || !learners.every((learner) => isIn(this.#learners, learner))) {
      this.#learners = learners;
      group.setLearners(learners, nowMs);
    }
    const stateOf = (replica: ReplicaId): Progress | undefined =>
      group.followers.find((follower) => isSameReplica(follower.replica, replica));
    const next = nextVoterSet({
      ...{ me: this.#me, voters, wanted },
      hasCaughtUp: (replica) => stateOf(replica)?.hasCaughtUp ?? false,
      isGone: (replica) =>
        !isSameReplica(group.presentOn(replica.node) ?? replica, replica) || stateOf(replica)?.hasAnswered === false ||
        (stateOf(replica)?.heardMs ?? Infinity) <= Math.max(nowMs - LIMITS.raftElectionMs, this.#assignedMs),
    });
    if (next === null) return;
    // A leader that is to be removed hands over first, so that every waiting append gets an answer.
    if (!isIn(next, this.#me)) group.transferLeadership(nowMs);
    else group.changeVoters(next);
  }

  receive(from: ReplicaId, toIncarnation: number, message: RaftMessage): void {
    if (toIncarnation !== this.#me.incarnation) return this.#send(from, { kind: "Present" });
    // The epoch is stored before any of its records is appended. Recovery relies on that to detect a corrupt epoch.
    if (message.kind === "AppendEntries" && message.batches.length > 0 && message.epoch > this.epoch) {
      this.receive(from, toIncarnation, { ...message, batches: [] });
    }
    this.#accept(() => {
      if (toIncarnation !== this.#me.incarnation) return;
      const isEmptied = message.kind === "InstallSnapshot" && message.onlyAtEnd === this.#log.endOffset;
      if (isEmptied && message.epoch >= this.epoch) this.#becomeAnother(() => this.#take(from, message));
      else this.#take(from, message);
    });
  }

  #take(from: ReplicaId, message: RaftMessage): void {
    if (isFromLeader(message)) this.leaderMessages += 1;
    // A log that has failed cannot follow. Heartbeats tell the leader so.
    if (this.#log.failure !== null && changesLog(message)) return;
    if (message.kind === "AppendEntries" && this.#mayMissTombstones(message)) this.#discardLog();
    // First: the new leader's message may commit other records at the offsets that producers wait for here.
    if (isFromLeader(message) && message.epoch > this.epoch) this.#endLeadership();
    this.#group.receive(from, message, this.#options.clock.monotonicMs());
    if (message.kind !== "AppendEntries" || message.epoch < this.epoch) return;
    // A replica that was made again is there when it votes.
    const isMember = this.isVoter || !this.#nodes.includes(this.#me.node);
    this.#hasCaughtUp ||= isMember && !this.isSuspect && this.#log.committedOffset >= message.commitOffset;
  }

  /**
   * Compaction drops a tombstone once every replica has acknowledged it. A replica that then loses the tombstone would
   * keep the deleted value forever. So a suspect accepts compacted batches only into a log that it has copied entirely
   * from the current leader.
   */
  #mayMissTombstones({ epoch, prevOffset, startOffset, batches }: AppendEntries): boolean {
    const { baseOffset, endOffset } = this.#log;
    if (!this.isSuspect || epoch !== this.epoch || prevOffset > endOffset) return false;
    if (endOffset <= Math.max(baseOffset, startOffset)) this.#emptyInEpoch = epoch;
    return this.#emptyInEpoch !== epoch &&
      (batches as readonly RecordBatch[]).some((batch) =>
        batch.endOffset > endOffset && batch.recordCount < batch.endOffset - batch.baseOffset
      );
  }

  /** Empties a suspect's log, so that it is copied again from the start. */
  #discardLog(): void {
    this.storeCommittedOffset();
    this.#raftLog.resetTo(this.#raftLog.takeSnapshot());
    this.#group = this.#newGroup();
  }

  /** The mark is stored, because a normal start does not read enough of the log to find the corruption again. */
  onCorruption(cause: SentinelError): void {
    if (this.#isClosed || isSoleVoter(this.#raftLog, this.#me.node)) return;
    this.#storeLater({ integrity: "corrupt", minEndOffset: Math.max(this.#minEndOffset, this.#log.committedOffset) });
    const detail = `The replica of ${this.#name} is offline until it is rebuilt from the leader: ${cause.message}`;
    this.#goOffline(new SentinelError("storage_error", detail, { cause }));
    this.#onCorrupt();
  }

  /** From now on this replica sends nothing and serves nothing. */
  #goOffline(error: SentinelError): void {
    this.#isOffline = true;
    this.#tellRole();
    this.close();
    this.#log.fail(error.code === "storage_error" ? error : new SentinelError("storage_error", error.message));
    this.#options.onError?.(error);
  }

  /**
   * A learner takes a new id before it `forgets` its log. It may have been a voter once: under its old id it would be one
   * again while it copies those times, without the records that it has answered.
   */
  #becomeAnother(forgets: () => void): void {
    const { node, random } = this.#options;
    this.#stored = { ...newReplica(random), epoch: this.epoch };
    this.#me = { node, incarnation: this.#stored.incarnation };
    this.#group = this.#newGroup();
    this.#learners = [];
    this.#waiting = [forgets];
    void this.#storeVote({ epoch: this.epoch, votedFor: null }, () => {});
  }

  #accept(give: () => void): void {
    if (this.#waiting === null) this.#input(give);
    else if (this.#waiting.length < LIMITS.raftWaitingMessagesMax) this.#waiting.push(give);
  }

  nodeStopped(node: NodeId): void {
    this.#input(() => this.#group.nodeStopped(node, this.#options.clock.monotonicMs()));
  }

  /** False: another node leads, or no other node could. */
  transferLeadership(): boolean {
    const { node } = this.#me;
    const isHeard = this.#raftLog.voters.some((voter) =>
      voter.node !== node && this.#options.peers.hasCapacity(voter.node)
    );
    if (this.#isClosed || !isHeard) return false;
    this.#input(() => this.#group.transferLeadership(this.#options.clock.monotonicMs()));
    return this.leader === null || this.leader === node;
  }

  handOverTo(node: NodeId): boolean {
    const to = this.#raftLog.voters.find((voter) => voter.node === node);
    if (this.#isClosed || to === undefined || !this.#group.canTransferTo(to)) return false;
    this.#input(() => this.#group.transferTo(to, this.#options.clock.monotonicMs()));
    return true;
  }

  logAdvanced(): void {
    // The followers get what is appended in one turn of the event loop in one message.
    if (this.#isFeedDue) return;
    this.#isFeedDue = true;
    void Promise.resolve().then(() => {
      this.#isFeedDue = false;
      this.#input(() => this.#group.logProgressed());
    });
  }

  /** Others may have it already: it stays in memory, and `tick` tries again. */
  onWriteRejected(): void {
    this.#restsUntilMs = 0;
  }

  /**
   * A violated invariant takes the replica offline before its messages are sent. It is not rebuilt automatically: its
   * log may be the correct one. After a restart it is suspect.
   */
  #input(give: () => void): void {
    if (this.#isClosed) return;
    try {
      give();
      if (!this.#isClosed) this.#drive();
    } catch (thrown) {
      if (!(thrown instanceof AssertionError)) throw thrown;
      this.#storeLater({ integrity: this.#stored.integrity ?? "suspect" });
      const detail =
        `The replica of ${this.#name} is offline because a replication invariant failed: ${thrown.message}`;
      this.#goOffline(new SentinelError("internal", detail, { cause: thrown }));
    }
  }

  // -- What comes out -----------------------------------------------------------------------------------------------

  #drive(): void {
    const { vote, messages } = this.#group.takeOutput();
    const send = (): void => {
      for (const { to, message } of messages) this.#send(to, message);
    };
    if (vote === null) send();
    else {
      this.#waiting ??= [];
      void this.#storeVote(vote, send);
    }
    this.#tellRole();
    this.#storeVoters();
    if (this.#group.role === "leader") this.#storePendingVoters();
    this.#storeIntegrity();
    this.#trims.settle();
    this.#confirmations.settle();
    if (this.#waiting === null) this.#feed();
    const isCalm = this.leader !== null && this.#heldUpBy === null && this.#trims.isEmpty &&
      this.#log.durableOffset === this.#log.endOffset && !this.#raftLog.isFull;
    this.#restsUntilMs = isCalm ? this.#group.dueMs : 0;
  }

  /** Stores the committed voters outside the log, for a start that finds the log corrupt. */
  #storeVoters(): void {
    const { votersOffset, committedOffset, durableOffset, voters } = this.#raftLog;
    if (votersOffset === this.#storedVotersOffset || votersOffset > Math.min(committedOffset, durableOffset)) return;
    this.#storedVotersOffset = votersOffset;
    const minEndOffset = Math.max(this.#minEndOffset, votersOffset);
    const isStored = minEndOffset === this.#minEndOffset && voters.length === this.#stored.voters.length &&
      voters.every((voter) => isIn(this.#stored.voters, voter));
    if (!isStored) this.#storeLater({ voters, minEndOffset });
  }

  /** See `ReplicatedLog.isStoringVoters`. A failed write is retried. */
  #storePendingVoters(): void {
    const raftLog = this.#raftLog;
    const { votersOffset } = raftLog;
    if (this.#isStoringVoters || !raftLog.isStoringVoters || votersOffset > raftLog.durableOffset) return;
    this.#isStoringVoters = true;
    this.#storeLater({ minEndOffset: Math.max(this.#minEndOffset, votersOffset) }, (isStored) => {
      if (isStored) raftLog.storedMinEndOffset = votersOffset;
      this.#options.clock.after(isStored ? 0 : LIMITS.raftElectionMs, () => {
        this.#isStoringVoters = false;
        this.logAdvanced();
      });
    });
  }

  get #minEndOffset(): Offset {
    return this.#stored.minEndOffset ?? 0;
  }

  /**
   * Stores how far the log is committed outside the log's files. If they are lost, this replica then does not vote for a
   * log that lacks those records. A sole voter skips this, because there is no other candidate.
   */
  storeCommittedOffset(): void {
    const minEndOffset = Math.min(this.#log.committedOffset, this.#log.durableOffset);
    if (minEndOffset > this.#minEndOffset && !isSoleVoter(this.#raftLog, this.#me.node)) {
      this.#storeLater({ minEndOffset });
    }
  }

  #storeIntegrity(): void {
    const { integrity } = this.#stored;
    if (integrity === "corrupt" || this.isSuspect === (integrity === "suspect")) return;
    this.#storeLater({ integrity: this.isSuspect ? "suspect" : undefined });
    if (this.isSuspect) return this.#logSuspect();
    const how = this.#group.role === "leader" ? "has the most complete log and is the leader" : "is repaired";
    this.#options.log?.("info", `The replica of ${this.#name} ${how}; its vote counts again`);
  }

  #logSuspect(): void {
    if (isSoleVoter(this.#raftLog, this.#me.node)) return;
    this.#options.log?.(
      "warn",
      `The replica of ${this.#name} may have lost acknowledged records; its vote does not count until it is repaired`,
    );
  }

  /** Nothing waits for this write. If it fails, the change is stored with the next one. */
  #storeLater(change: Partial<StoredReplica>, onDone?: (isStored: boolean) => void): void {
    this.#stored = { ...this.#stored, ...change };
    this.#options.votes.put(this.#id, this.#stored).then(() => onDone?.(true), (thrown: unknown) => {
      if (!(thrown instanceof PlatformError)) throw thrown;
      onDone?.(false);
    });
  }

  /** A vote that cannot be stored is not given. There may be room later; until then this replica says nothing. */
  async #storeVote(vote: StoredVote, send: () => void): Promise<void> {
    const { votes, clock } = this.#options;
    while (true) {
      try {
        this.#stored = { ...this.#stored, ...vote };
        await votes.put(this.#id, this.#stored);
        break;
      } catch (thrown) {
        if (!(thrown instanceof PlatformError)) throw thrown;
      }
      await new Promise<void>((resolve) => void clock.after(LIMITS.raftElectionMs, resolve));
      if (this.#isClosed) return;
    }
    this.#voteStored(send);
  }

  #voteStored(send: () => void): void {
    if (this.#isClosed) return;
    send();
    const waiting = this.#waiting ?? [];
    this.#waiting = null;
    this.#input(() => this.#group.voteStored(this.#options.clock.monotonicMs()));
    for (const give of waiting) this.#accept(give);
  }

  #endLeadership(): void {
    if (!this.#wasLeading) return;
    this.#wasLeading = false;
    const detail = `${this.#name} has another leader now; what was sent last may be stored or not`;
    const error = new SentinelError("not_leader", detail, { facts: { outcome: "unknown" } });
    this.onLeadershipLost?.(error);
    this.#endWaits(error);
  }

  #tellRole(): void {
    if (this.#group.role === "leader" && !this.#isOffline) this.#wasLeading = true;
    else this.#endLeadership();
    const { epoch, leader, isLeader } = this;
    const told = this.#told;
    if (told.epoch === epoch && told.leader === leader && told.isLeader === isLeader) return;
    this.#told = { epoch, leader, isLeader };
    this.onRole?.();
  }

  /** Sends each follower what it needs next, as far as its connection has room. */
  #feed(): void {
    this.#heldUpBy = null;
    if (this.#group.role !== "leader") return;
    for (const { replica } of this.#group.followers) this.#feedOne(replica);
  }

  /** The first offset that a follower who can be reached has not been sent; Infinity without one. */
  get #unsentOffset(): Offset {
    const reached = this.#group.followers.filter(({ replica }) => this.#options.peers.hasCapacity(replica.node));
    return Math.min(...reached.map(({ nextOffset }) => nextOffset));
  }

  #feedOne(follower: ReplicaId): void {
    const { peers } = this.#options;
    while (!this.#reading.has(follower.node)) {
      const range = this.#group.nextAppend(follower);
      if (range === null) return;
      if (!peers.hasCapacity(follower.node)) return void (this.#heldUpBy = follower.node);
      const from = Math.max(range.from, this.#log.startOffset);
      const read = this.#log.read(from, { maxBytes: range.maxBytes, upTo: range.upTo });
      if (!Array.isArray(read)) return void this.#sendLater(range, read);
      if (!this.#sendBatches(range, read)) return;
    }
  }

  /** What was read from the disk, and then what comes behind it. */
  async #sendLater(range: AppendRange, read: Promise<RecordBatch[]>): Promise<void> {
    const { to } = range;
    this.#reading.add(to.node);
    let batches: readonly RecordBatch[] | null = null;
    try {
      batches = await read;
    } catch {
      // A log that cannot be read tells that by itself.
    }
    this.#reading.delete(to.node);
    // After a failed read, the next heartbeat retries.
    if (batches !== null) this.#input(() => void this.#sendBatches(range, batches));
  }

  #sendBatches(range: AppendRange, batches: readonly RecordBatch[]): boolean {
    const message = this.#group.appendOf(range, fillGaps(this.#log, range.from, batches));
    if (message !== null) this.#send(range.to, message);
    return message !== null;
  }

  #send(to: ReplicaId, message: RaftMessage): void {
    const [fromIncarnation, toIncarnation] = [this.#me.incarnation, to.incarnation];
    this.#options.outbox.send(to.node, { group: this.#id, fromIncarnation, toIncarnation, message });
  }

  #endWaits(error: SentinelError): void {
    this.#raftLog.wantedStart = 0;
    this.#trims.fail(error);
    this.#confirmations.fail(error);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.storeCommittedOffset();
    this.#endWaits(new SentinelError("not_leader", `${this.#name} is closed here`));
    this.#onClose();
  }
}

/** A group that has no leader by then has no majority. */
function electedUntilMs(clock: Clock): number {
  return clock.monotonicMs() + 2 * LIMITS.raftElectionMs;
}

interface Wait {
  readonly isConfirmed: () => boolean;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

/** Who waits at a leader for a majority's word: that it still leads, or that a trim is durable. */
class QuorumWaiters {
  readonly #waits: Wait[] = [];

  get isEmpty(): boolean {
    return this.#waits.length === 0;
  }

  /** Resolves at the first `settle` that finds it answered, and all that came before it. */
  until(isConfirmed: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => this.#waits.push({ isConfirmed, resolve, reject }));
  }

  settle(): void {
    while (this.#waits[0]?.isConfirmed()) this.#waits.shift()!.resolve();
  }

  fail(error: SentinelError): void {
    for (const { reject } of this.#waits.splice(0)) reject(error);
  }
}

/**
 * What the groups of this node tell other nodes. The messages of one turn of the event loop leave in one frame for each
 * node: a thousand groups that have nothing to do cost a few frames a second.
 */
export class RaftOutbox {
  readonly #peers: Pick<Peers, "send">;
  readonly #frames = new Map<NodeId, RaftFrameWriter>();
  readonly #waiting = new Set<NodeId>();

  constructor(peers: Pick<Peers, "send">) {
    this.#peers = peers;
  }

  /** Batches come with the holds of the read that gave them; these are released when the frame has left. */
  send(to: NodeId, message: GroupMessage): void {
    let frame = this.#frames.get(to);
    if (frame === undefined) this.#frames.set(to, frame = new RaftFrameWriter());
    frame.add(message);
    const batches = batchesOf(message.message);
    // A sender of records asks after each message whether there is room for more.
    if (batches.length > 0) {
      return this.#flush(to, frame, () => batches.forEach(({ refCount: lease }) => lease?.release()));
    }
    if (this.#waiting.size === 0) void Promise.resolve().then(() => this.#flushAll());
    this.#waiting.add(to);
  }

  #flushAll(): void {
    for (const to of this.#waiting) this.#flush(to, this.#frames.get(to)!);
  }

  #flush(to: NodeId, frame: RaftFrameWriter, onSent?: () => void): void {
    this.#waiting.delete(to);
    this.#peers.send(to, frame.take(), onSent);
  }
}
