/**
 * Runs a node's Raft groups, one per replicated partition. The driver delivers ticks and messages to each group,
 * persists its vote before sending any message that depends on it, and replicates the log to its followers.
 */
import { AssertionError } from "../base/assert.ts";
import { Semaphore } from "../base/async.ts";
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
import { StalledLeader } from "./stalled_leader.ts";
import { GroupThrottle, type ReplicationThrottle } from "./replication_throttle.ts";
import { firstReplica, isSoleVoter, newReplica, type VoteStore } from "./vote_store.ts";

/** Identifies a Raft group: `id` on the wire, `name` in log messages. */
export interface RaftGroupId {
  /** Never reused: a topic that is deleted and recreated gets new groups. */
  readonly id: string;
  readonly name: string;
}

export interface RaftDriverOptions {
  readonly node: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly votes: VoteStore;
  readonly peers: Pick<Peers, "hasCapacity" | "send">;
  /**
   * Returns false while this node's replica assignments may be stale. No membership changes are made during that time.
   */
  readonly isAssignmentCurrent?: () => boolean;
  readonly throttle?: ReplicationThrottle;
  /** See `RaftGroup.isAbandoned`. */
  readonly isAbandoned?: (node: NodeId) => boolean;
  /** Whether the disk of this node or of a peer is stalled; see `DiskMonitor`. */
  readonly isDiskStalled?: (node: NodeId) => boolean;
  /** Called when a leader has contacted a corrupt replica. The handler should rebuild the log and call `join` again. */
  readonly onRebuild?: (group: string) => void;
  /** A replica has gone offline: `storage_error` for corruption, `internal` for a violated invariant. */
  readonly onError?: ((error: SentinelError) => void) | undefined;
  /** Writes to the broker's log. */
  readonly log?: ((level: "info" | "warn", message: string) => void) | undefined;
}

/** Options shared by all group members on this node. */
interface MemberOptions extends RaftDriverOptions {
  readonly outbox: RaftOutbox;
  /** By peer: limits the disk reads of all groups for followers on that node. */
  readonly catchUpReads: Map<NodeId, Semaphore>;
}

export class RaftDriver {
  readonly #options: MemberOptions;
  readonly #members = new Map<string, GroupMember>();
  /** Groups whose log this node has lost, and the time by which a leader should have made contact. */
  readonly #corrupt = new Map<string, { readonly replica: CorruptReplica; readonly untilMs: number }>();
  #timer: Cancel | null = null;
  #commitsStoredMs = 0;

  constructor(options: RaftDriverOptions) {
    this.#options = { ...options, outbox: new RaftOutbox(options.peers), catchUpReads: new Map() };
  }

  /**
   * Adds the log to its Raft group. `nodes` is the current assignment. The first voter of a new group campaigns
   * immediately. `initialNodes` is the initial voter set, used only if the replica has no stored state.
   */
  join(group: RaftGroupId, log: PartitionLog, nodes: readonly NodeId[], initialNodes = nodes): CommitPolicy {
    const stored = this.#options.votes.get(group.id) ?? firstReplica(initialNodes);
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
      for (const [group, { untilMs }] of this.#corrupt) {
        // The replica was removed from this node before it was rebuilt.
        if (nowMs >= untilMs && this.#options.votes.get(group) === null) this.#corrupt.delete(group);
      }
    }
    if (this.#members.size > 0) this.#timer = this.#options.clock.after(LIMITS.raftTickMs, () => this.#tick());
  }

  /** Handles a frame from another node. Invalid messages are dropped, which Raft treats as message loss. */
  receive(from: NodeId, bytes: Uint8Array, refCount: RefCount | null = null): void {
    for (const { group, fromIncarnation, toIncarnation, message } of decodeRaftFrame(bytes)) {
      for (const batch of batchesOf(message)) batch.setRefCount(refCount);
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
      group,
      votes,
      committedOffset,
      send: (to, fromIncarnation, message) =>
        outbox.send(to.node, { group, fromIncarnation, toIncarnation: to.incarnation, message }),
      onLeader: () => onRebuild?.(group),
    });
    this.#corrupt.set(group, { replica, untilMs: electionDeadlineMs(clock) });
  }

  /** Frees the buffers of nodes that have left the cluster. */
  forgetNodes(nodes: readonly NodeId[]): void {
    for (const node of nodes) {
      this.#options.catchUpReads.delete(node);
      this.#options.outbox.forget(node);
    }
  }

  /** The node's process has exited: its connections have closed, and new ones are refused. */
  nodeStopped(node: NodeId): void {
    for (const member of this.#members.values()) member.nodeStopped(node);
  }

  /**
   * Transfers all of this node's leaderships before a shutdown. Resolves when the new leaders are known, when no other
   * voter is connected, or after `msMax`.
   */
  async transferLeadership(msMax: number): Promise<void> {
    const { clock } = this.#options;
    const untilMs = clock.monotonicMs() + msMax;
    const led = new Set<GroupMember>();
    while (true) {
      // A peer may transfer a partition to this node before it learns of the shutdown.
      for (const member of this.#members.values()) if (member.leader === this.#options.node) led.add(member);
      for (const member of led) if (!member.transferLeadership()) led.delete(member);
      if (led.size === 0 || clock.monotonicMs() >= untilMs) return;
      await new Promise<void>((resolve) => void clock.after(LIMITS.raftTickMs, resolve));
    }
  }

  /** Whether every replica on this node has reached its leader's commit offset. */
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
  /** Called when the log is found to be corrupt. */
  readonly onCorrupt: () => void;
}

/** The commit policy of a replicated partition. */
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
  /**
   * Messages queued while a vote is being persisted. Beyond `raftWaitingMessagesMax` they are dropped, which Raft
   * tolerates.
   */
  #waiting: (() => void)[] | null = null;
  /** The assigned nodes; see `Replica.setMembers`. */
  #nodes: readonly NodeId[];
  /**
   * The first heartbeat round since the assignment changed. A voter that has not acknowledged it may have been lost
   * before the change, even if an earlier reply arrives afterwards.
   */
  #assignedRound: { readonly epoch: Epoch; readonly round: number } | null = null;
  #observers: readonly NodeId[] = [];
  /** Leader only: replicas that receive the log but do not vote yet. */
  #learners: readonly ReplicaId[] = [];
  #stored: StoredReplica;
  /** The end of the newest committed voter set that was given to the vote store. */
  #storedVotersOffset: Offset = 0;
  #isStoringVoters = false;
  /** Followers for which a disk read is queued or in flight. */
  readonly #reading = new Set<NodeId>();
  #isReplicationScheduled = false;
  /** `tick` returns early until this time. With thousands of groups, even its checks are expensive. */
  #idleUntilMs = 0;
  #wasLeading = false;
  /** The time by which a leader should have been elected. */
  readonly #electionDeadlineMs: number;
  #hasCaughtUp = false;
  /** A follower whose replication is blocked because its connection is at capacity. */
  #blockedFollower: NodeId | null = null;
  readonly #throttle: GroupThrottle | undefined;
  /** Whether a follower is waiting for the throttle. Every tick then retries. */
  #isThrottled = false;
  readonly #trims = new QuorumWaiters();
  readonly #confirmations = new QuorumWaiters();
  /** The state last reported through `onRole`. */
  #reportedRole: Pick<CommitPolicy, "epoch" | "leader" | "isLeader"> = { epoch: 0, leader: null, isLeader: false };
  /** The leader epoch in which the log was last seen empty; see `#mayMissTombstones`. */
  #emptyInEpoch: Epoch = -1;
  readonly #stalledLeader = new StalledLeader();
  /** The sender of the latest leader message that is queued behind a vote which a stalled disk cannot persist. */
  #queuedLeader: NodeId | null = null;
  #leaderContactMs: number;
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
    this.#raftLog.isDiskStalled = () => this.#isDiskStalled(node);
    this.#leaderContactMs = clock.monotonicMs();
    this.#throttle = options.throttle && new GroupThrottle(options.throttle, id, this.#raftLog);
    this.#electionDeadlineMs = electionDeadlineMs(clock);
    this.#group = this.#newGroup();
    log.unsentOffset = () => this.#unsentOffset;
    if (stored.integrity !== undefined) this.#logSuspect();
    if (this.#isFirstVoter) this.#apply(() => this.#group.campaign(clock.monotonicMs()));
    else this.#processOutput();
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
    return this.#isOffline ? null : this.#queuedLeader ?? this.#group.leader?.node ?? null;
  }

  get leaderlessMs(): number {
    return this.isLeader ? 0 : this.#options.clock.monotonicMs() - this.#leaderContactMs;
  }

  get quorumObstacle(): string | null {
    const { voters, isFull } = this.#raftLog;
    const replicas = [{ replica: this.#me, isFull }, ...this.#group.followers];
    const full = replicas.filter(({ replica, isFull }) => isFull && isIn(voters, replica));
    if (isMajority(voters.length - full.length, voters.length)) return null;
    return `the disk is full or has failed on node ${full.map(({ replica }) => replica.node).join(", node ")}`;
  }

  #isDiskStalled(node: NodeId): boolean {
    return this.#options.isDiskStalled?.(node) ?? false;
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
    if (String(nodes) !== String(this.#nodes)) this.#assignedRound = null;
    this.#observers = observers;
    this.#nodes = nodes;
  }

  beginCompaction(): Offset {
    const { minMatchOffset } = this.#group;
    this.#raftLog.recordDroppedTombstones(minMatchOffset);
    return minMatchOffset;
  }

  get followers(): readonly Progress[] {
    return this.#group.followers;
  }

  get readableFrom(): Offset {
    return this.#raftLog.readableFrom;
  }

  /**
   * The followers trim first. The leader trims once a majority has the new log start offset durably, so that no later
   * leader can expose the deleted records again.
   */
  async trimBefore(offset: Offset): Promise<void> {
    const raftLog = this.#raftLog;
    if (offset > this.#log.committedOffset || offset <= this.#log.startOffset) {
      return await this.#log.trimBefore(offset);
    }
    raftLog.wantedStart = Math.max(raftLog.wantedStart, offset);
    await this.#waitForQuorum(this.#trims, () => {
      const { voters } = raftLog;
      const followers = this.#group.followers.filter(({ replica, startOffset }) =>
        startOffset >= offset && isIn(voters, replica)
      );
      return isMajority(followers.length + Number(isIn(voters, this.#me)), voters.length);
    });
    await this.#log.trimBefore(offset);
  }

  confirmLeadership(): Promise<void> {
    return this.#waitForQuorum(this.#confirmations, (round) => this.#group.confirmedRound >= round);
  }

  /** Starts a heartbeat round and waits until the replies satisfy `isConfirmed`. */
  async #waitForQuorum(waiters: QuorumWaiters, isConfirmed: (round: number) => boolean): Promise<void> {
    if (this.#isClosed || !this.isLeader) {
      throw new SentinelError("not_leader", `This node is not the leader of ${this.#name}`);
    }
    const round = this.#group.confirmLeadership(this.#options.clock.monotonicMs());
    const confirmed = waiters.until(() => isConfirmed(round), this.#options.clock.monotonicMs());
    this.#apply(() => {});
    await confirmed;
  }

  get #isFirstVoter(): boolean {
    const [first] = this.#raftLog.voters;
    return first !== undefined && isSameReplica(first, this.#me);
  }

  get isCurrent(): boolean {
    return this.#hasCaughtUp ||= this.isLeader;
  }

  /** Also true if the group has failed to elect a leader in time, because there is then no leader to catch up with. */
  get hasCaughtUp(): boolean {
    return this.isCurrent || (this.leader === null && this.#options.clock.monotonicMs() >= this.#electionDeadlineMs);
  }

  // -- Input --------------------------------------------------------------------------------------------------------

  tick(nowMs: number): void {
    if (nowMs < this.#idleUntilMs) return;
    if (this.#needsFirstElection) this.#apply(() => this.#group.campaign(nowMs));
    if (this.#log.isFull) this.#handleFullDisk();
    if (this.isLeader) this.#leaderContactMs = nowMs;
    if (this.#group.role === "leader" && this.#raftLog.health === "stalled") this.#handleStalledDisk(nowMs);
    this.#trims.expire(nowMs, this.#name);
    this.#confirmations.expire(nowMs, this.#name);
    // Heartbeat replies carry the followers' log start offsets, which pending trims wait for.
    if (!this.#trims.isEmpty) this.#apply(() => void this.#group.confirmLeadership(nowMs));
    const isUnblocked = this.#blockedFollower !== null && this.#options.peers.hasCapacity(this.#blockedFollower);
    const isDue = isUnblocked || this.#isThrottled || nowMs >= this.#group.dueMs || this.#log.failure !== null;
    if (!isDue) return;
    this.#raftLog.applyTrim();
    this.#apply(() => {
      this.#group.tick(nowMs);
      if (this.#group.isReady) this.#reconcileMembers(nowMs);
    });
  }

  /**
   * A leader with a full disk transfers leadership to a voter that has stored more. If all disks are full, it stays
   * leader and serves reads.
   */
  #handleFullDisk(): void {
    this.#log.retryWrite();
    const { writtenOffset } = this.#log;
    this.#group.followers.some(({ replica, matchOffset }) =>
      matchOffset > writtenOffset && this.transferLeadershipTo(replica.node)
    );
  }

  #handleStalledDisk(nowMs: number): void {
    const isDiskStalled = (node: NodeId): boolean => this.#isDiskStalled(node);
    this.#apply(() => this.#stalledLeader.tick(this.#group, this.#raftLog.voters, isDiskStalled, nowMs));
  }

  /** A node with a stalled disk must still direct clients to the leader. */
  #recordLeaderContact(leader: NodeId): void {
    this.#leaderContactMs = this.#options.clock.monotonicMs();
    if (this.#waiting === null || this.#raftLog.health !== "stalled") return;
    this.#queuedLeader = leader;
    this.#notifyRoleChange();
  }

  /**
   * Whether this is the first voter of a new partition that has had no leader yet. It keeps campaigning, because the
   * other replicas may not have existed at its previous attempt.
   */
  get #needsFirstElection(): boolean {
    return this.epoch === 0 && this.leader === null && this.#log.endOffset === 0 && this.#isFirstVoter;
  }

  /** Leader only: takes one step toward the assigned replica set. A recreated replica counts as a different replica. */
  #reconcileMembers(nowMs: number): void {
    if (this.#nodes.length === 0 || this.#options.isAssignmentCurrent?.() === false) return;
    const [group, { voters }] = [this.#group, this.#raftLog];
    const isInPlace = this.#learners.length + this.#observers.length === 0 && voters.length === this.#nodes.length &&
      this.#nodes.every((node) => group.replacementOn(node) === null && voters.some((voter) => voter.node === node));
    if (isInPlace) return;
    const members = [...this.#nodes, ...this.#observers].map((node) =>
      group.replacementOn(node) ?? voters.find((voter) => voter.node === node) ?? { node, incarnation: 0 }
    );
    const wanted = members.slice(0, this.#nodes.length);
    const learners = members.filter((replica) => !isIn(voters, replica));
    if (learners.length !== this.#learners.length || !learners.every((learner) => isIn(this.#learners, learner))) {
      this.#learners = learners;
      group.setLearners(learners, nowMs);
    }
    const stateOf = (replica: ReplicaId): Progress | undefined =>
      group.followers.find((follower) => isSameReplica(follower.replica, replica));
    if (this.#assignedRound?.epoch !== group.epoch) {
      this.#assignedRound = { epoch: group.epoch, round: group.confirmLeadership(nowMs) };
    }
    const isSilent = (replica: ReplicaId): boolean =>
      (stateOf(replica)?.lastReplyMs ?? Infinity) <= nowMs - LIMITS.raftElectionMs;
    const isUnconfirmed = (replica: ReplicaId): boolean =>
      (stateOf(replica)?.round ?? Infinity) < this.#assignedRound!.round;
    // A voter is removed before its successor is added only if it is down, so wait until each has replied or timed out.
    const isUndecided = voters.some((voter) => isUnconfirmed(voter) && !isSilent(voter));
    if (isUndecided && wanted.some((replica) => !isIn(voters, replica))) return;
    const next = nextVoterSet({
      me: this.#me,
      voters,
      wanted,
      hasCaughtUp: (replica) => stateOf(replica)?.hasCaughtUp ?? false,
      isDown: (replica) =>
        !isSameReplica(group.replacementOn(replica.node) ?? replica, replica) ||
        stateOf(replica)?.hasReplied === false || isSilent(replica) || isUnconfirmed(replica),
    });
    if (next === null) return;
    // A leader that is being removed transfers leadership first, so that every pending append gets a definite result.
    if (!isIn(next, this.#me)) group.transferLeadership(nowMs);
    else group.changeVoters(next);
  }

  receive(from: ReplicaId, toIncarnation: number, message: RaftMessage): void {
    if (toIncarnation !== this.#me.incarnation) return this.#send(from, { kind: "Present" });
    if (isFromLeader(message) && message.epoch >= this.epoch) this.#recordLeaderContact(from.node);
    // The epoch is stored before any of its records is appended. Recovery relies on that to detect a corrupt epoch.
    if (message.kind === "AppendEntries" && message.batches.length > 0 && message.epoch > this.epoch) {
      this.receive(from, toIncarnation, { ...message, batches: [] });
    }
    this.#applyOrQueue(() => {
      if (toIncarnation !== this.#me.incarnation) return;
      const isEmptied = message.kind === "InstallSnapshot" && message.onlyAtEnd === this.#log.endOffset;
      if (isEmptied && message.epoch >= this.epoch) this.#startNewIncarnation(() => this.#step(from, message));
      else this.#step(from, message);
    });
  }

  #step(from: ReplicaId, message: RaftMessage): void {
    if (isFromLeader(message)) this.leaderMessages += 1;
    // A failed log cannot accept records. The replies to heartbeats report that to the leader.
    if (this.#log.failure !== null && changesLog(message)) return;
    if (message.kind === "AppendEntries" && this.#mayMissTombstones(message)) this.#discardLog();
    // Fail pending appends first: the new leader's message may commit different records at their offsets.
    if (isFromLeader(message) && message.epoch > this.epoch) this.#endLeadership();
    this.#group.receive(from, message, this.#options.clock.monotonicMs());
    if (message.kind !== "AppendEntries" || message.epoch < this.epoch) return;
    // A recreated replica has caught up only once it is a voter again.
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

  /** The corruption is persisted, because a normal startup does not read enough of the log to detect it again. */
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
    this.#notifyRoleChange();
    this.close();
    this.#log.fail(error.code === "storage_error" ? error : new SentinelError("storage_error", error.message));
    this.#options.onError?.(error);
  }

  /**
   * Gives a learner a new incarnation before `resetLog` empties its log. The learner may once have been a voter. Under
   * its old id it would become a voter again while it replicates that part of the log, but without the records it had
   * acknowledged.
   */
  #startNewIncarnation(resetLog: () => void): void {
    const { node, random } = this.#options;
    this.#stored = { ...newReplica(random), epoch: this.epoch };
    this.#me = { node, incarnation: this.#stored.incarnation };
    this.#group = this.#newGroup();
    this.#learners = [];
    this.#waiting = [resetLog];
    void this.#storeVote({ epoch: this.epoch, votedFor: null }, () => {});
  }

  #applyOrQueue(action: () => void): void {
    if (this.#waiting === null) this.#apply(action);
    else if (this.#waiting.length < LIMITS.raftWaitingMessagesMax) this.#waiting.push(action);
  }

  nodeStopped(node: NodeId): void {
    this.#apply(() => this.#group.nodeStopped(node, this.#options.clock.monotonicMs()));
  }

  /** Returns false if another node is the leader, or if no other voter is reachable. */
  transferLeadership(): boolean {
    const { node } = this.#me;
    const hasReachableVoter = this.#raftLog.voters.some((voter) =>
      voter.node !== node && this.#options.peers.hasCapacity(voter.node)
    );
    if (this.#isClosed || !hasReachableVoter) return false;
    this.#apply(() => this.#group.transferLeadership(this.#options.clock.monotonicMs()));
    return this.leader === null || this.leader === node;
  }

  transferLeadershipTo(node: NodeId): boolean {
    const to = this.#raftLog.voters.find((voter) => voter.node === node);
    if (this.#isClosed || to === undefined || !this.#group.canTransferTo(to) || this.#isDiskStalled(node)) return false;
    this.#apply(() => this.#group.transferTo(to, this.#options.clock.monotonicMs()));
    return true;
  }

  logAdvanced(): void {
    // Batch all appends of one event-loop tick into one message per follower.
    if (this.#isReplicationScheduled) return;
    this.#isReplicationScheduled = true;
    void Promise.resolve().then(() => {
      this.#isReplicationScheduled = false;
      this.#apply(() => this.#group.logProgressed());
    });
  }

  /** Followers may already have the records, so they stay in memory and `tick` retries the write. */
  onWriteRejected(): void {
    this.#idleUntilMs = 0;
  }

  /**
   * A violated invariant takes the replica offline before its messages are sent. It is not rebuilt automatically: its
   * log may be the correct one. After a restart it is suspect.
   */
  #apply(action: () => void): void {
    if (this.#isClosed) return;
    try {
      action();
      if (!this.#isClosed) this.#processOutput();
    } catch (thrown) {
      if (!(thrown instanceof AssertionError)) throw thrown;
      this.#storeLater({ integrity: this.#stored.integrity ?? "suspect" });
      const detail =
        `The replica of ${this.#name} is offline because a replication invariant failed: ${thrown.message}. ` +
        "Its log may be the correct one, so compare the replicas with sentinel log dump. To rebuild it from the " +
        "leader, stop the node and move the partition's directory out of the data directory";
      this.#goOffline(new SentinelError("internal", detail, { cause: thrown }));
    }
  }

  // -- Output -------------------------------------------------------------------------------------------------------

  #processOutput(): void {
    const { vote, messages } = this.#group.takeOutput();
    const send = (): void => {
      for (const { to, message } of messages) this.#send(to, message);
    };
    if (vote === null) send();
    else {
      this.#waiting ??= [];
      void this.#storeVote(vote, send);
    }
    this.#notifyRoleChange();
    this.#storeVoters();
    if (this.#group.role === "leader") this.#storePendingVoters();
    this.#storeIntegrity();
    this.#trims.settle();
    this.#confirmations.settle();
    if (this.#waiting === null) this.#replicate();
    const isIdle = this.leader !== null && this.#blockedFollower === null && !this.#isThrottled &&
      this.#trims.isEmpty &&
      this.#log.durableOffset === this.#log.endOffset && !this.#raftLog.isFull;
    this.#idleUntilMs = isIdle ? this.#group.dueMs : 0;
  }

  /** Stores the committed voter set outside the log, in case a later startup finds the log corrupt. */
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

  /**
   * Persists the vote, then sends the messages. A failed write, for example on a full disk, is retried; the replica
   * sends nothing until it succeeds.
   */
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
    this.#waiting = this.#queuedLeader = null;
    this.#apply(() => this.#group.voteStored(this.#options.clock.monotonicMs()));
    for (const action of waiting) this.#applyOrQueue(action);
  }

  #endLeadership(): void {
    if (!this.#wasLeading) return;
    this.#wasLeading = false;
    const detail = `This node lost leadership of ${this.#name}; pending writes may or may not have been committed`;
    const error = new SentinelError("not_leader", detail, { details: { outcome: "unknown" } });
    this.onLeadershipLost?.(error);
    this.#failWaiters(error);
  }

  #notifyRoleChange(): void {
    if (this.#group.role === "leader" && !this.#isOffline) this.#wasLeading = true;
    else this.#endLeadership();
    const { epoch, leader, isLeader } = this;
    const reported = this.#reportedRole;
    if (reported.epoch === epoch && reported.leader === leader && reported.isLeader === isLeader) return;
    this.#reportedRole = { epoch, leader, isLeader };
    this.onRole?.();
  }

  /** Sends each follower its next batches, as far as its connection has capacity. */
  #replicate(): void {
    this.#blockedFollower = null;
    this.#isThrottled = false;
    if (this.#group.role !== "leader") return;
    for (const { replica } of this.#group.followers) this.#replicateTo(replica);
  }

  /** The lowest `nextOffset` among reachable followers, or Infinity if there is none. */
  get #unsentOffset(): Offset {
    const reachable = this.#group.followers.filter(({ replica }) => this.#options.peers.hasCapacity(replica.node));
    return Math.min(...reachable.map(({ nextOffset }) => nextOffset));
  }

  /** Like `RaftGroup.nextAppend`, but limited by the throttle. */
  #nextAppend(follower: ReplicaId): AppendRange | null {
    const range = this.#group.nextAppend(follower);
    if (range === null || this.#throttle === undefined) return range;
    const maxBytes = this.#throttle.allowedBytes(follower, this.#group.followers, this.#options.clock.monotonicMs());
    if (maxBytes > 0) return maxBytes < range.maxBytes ? { ...range, maxBytes } : range;
    this.#isThrottled = true;
    return null;
  }

  #replicateTo(follower: ReplicaId): void {
    const { peers } = this.#options;
    while (!this.#reading.has(follower.node)) {
      const range = this.#nextAppend(follower);
      if (range === null) return;
      if (!peers.hasCapacity(follower.node)) return void (this.#blockedFollower = follower.node);
      const batches = this.#log.readFromMemory(Math.max(range.from, this.#log.startOffset), range);
      if (batches === null) return void this.#catchUp(follower);
      if (!this.#sendBatches(range, batches)) return;
    }
  }

  /**
   * Sends one append from disk, then continues replicating. A node that returns is behind in many groups at once, so
   * they take turns. A read keeps its permit until its batches are sent, which bounds the memory.
   */
  async #catchUp(follower: ReplicaId): Promise<void> {
    const { catchUpReads, peers } = this.#options;
    const { node } = follower;
    if (!catchUpReads.has(node)) catchUpReads.set(node, new Semaphore(LIMITS.raftCatchUpReadsMax));
    this.#reading.add(node);
    await catchUpReads.get(node)!.run(async () => {
      const range = this.#isClosed || !peers.hasCapacity(node) ? null : this.#nextAppend(follower);
      const shouldContinue = range === null || await this.#sendFromDisk(range);
      this.#reading.delete(node);
      // Otherwise the next heartbeat retries.
      if (shouldContinue) this.#apply(() => {});
    });
  }

  /** Reads the range and sends it as soon as the connection has capacity. Returns false if either step fails. */
  async #sendFromDisk(range: AppendRange): Promise<boolean> {
    const { peers, clock } = this.#options;
    let batches: RecordBatch[];
    try {
      batches = await this.#log.read(Math.max(range.from, this.#log.startOffset), range);
    } catch {
      return false; // The log reports its own read errors.
    }
    const untilMs = clock.monotonicMs() + LIMITS.peerIdleMsMax;
    while (!peers.hasCapacity(range.to.node)) {
      if (this.#isClosed || clock.monotonicMs() >= untilMs) return false;
      await new Promise<void>((resolve) => void clock.after(LIMITS.raftTickMs, resolve));
    }
    this.#apply(() => void this.#sendBatches(range, batches));
    return true;
  }

  #sendBatches(range: AppendRange, batches: readonly RecordBatch[]): boolean {
    const message = this.#group.appendOf(range, fillGaps(this.#log, range.from, batches));
    if (message === null) return false;
    this.#throttle?.recordSent(range.to, this.#group.followers, this.#options.clock.monotonicMs(), message.batches);
    this.#send(range.to, message);
    return true;
  }

  #send(to: ReplicaId, message: RaftMessage): void {
    const [fromIncarnation, toIncarnation] = [this.#me.incarnation, to.incarnation];
    this.#options.outbox.send(to.node, { group: this.#id, fromIncarnation, toIncarnation, message });
  }

  #failWaiters(error: SentinelError): void {
    this.#raftLog.wantedStart = 0;
    this.#trims.fail(error);
    this.#confirmations.fail(error);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.storeCommittedOffset();
    this.#failWaiters(new SentinelError("not_leader", `The replica of ${this.#name} on this node is closed`));
    this.#onClose();
  }
}

/** The election deadline. A group without a leader by then is assumed to have no quorum. */
function electionDeadlineMs(clock: Clock): number {
  return clock.monotonicMs() + 2 * LIMITS.raftElectionMs;
}

interface QuorumWaiter {
  readonly isConfirmed: () => boolean;
  readonly startedMs: number;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

/** Operations on a leader that wait for a quorum to confirm its leadership or a trim. */
class QuorumWaiters {
  readonly #waiters: QuorumWaiter[] = [];

  get isEmpty(): boolean {
    return this.#waiters.length === 0;
  }

  /** Resolves at the first `settle` call at which this waiter and all earlier ones are confirmed. */
  until(isConfirmed: () => boolean, startedMs: number): Promise<void> {
    return new Promise((resolve, reject) => this.#waiters.push({ isConfirmed, startedMs, resolve, reject }));
  }

  settle(): void {
    while (this.#waiters[0]?.isConfirmed()) this.#waiters.shift()!.resolve();
  }

  expire(nowMs: number, partition: string): void {
    while (nowMs - (this.#waiters[0]?.startedMs ?? nowMs) >= LIMITS.commitWaitMsMax) {
      const detail = `No quorum of ${partition} confirmed the request within ${LIMITS.commitWaitMsMax} ms`;
      this.#waiters.shift()!.reject(new SentinelError("timed_out", detail, { details: { outcome: "unknown" } }));
    }
  }

  fail(error: SentinelError): void {
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }
}

/**
 * Outgoing messages of all groups on this node. The messages of one event-loop tick are sent in one frame per peer, so
 * a thousand idle groups cost only a few frames per second.
 */
export class RaftOutbox {
  readonly #peers: Pick<Peers, "send" | "hasCapacity">;
  readonly #frames = new Map<NodeId, RaftFrameWriter>();
  readonly #waiting = new Set<NodeId>();

  constructor(peers: Pick<Peers, "send" | "hasCapacity">) {
    this.#peers = peers;
  }

  /** Takes over the references that the read holds on the batches, and releases them when the frame has been sent. */
  send(to: NodeId, message: GroupMessage): void {
    const batches = batchesOf(message.message);
    const release = (): void => batches.forEach(({ refCount }) => refCount?.release());
    // The connection may have filled up during a disk read. Only records are dropped, and the leader resends them.
    if (batches.length > 0 && !this.#peers.hasCapacity(to)) return release();
    let frame = this.#frames.get(to);
    if (frame === undefined) this.#frames.set(to, frame = new RaftFrameWriter());
    frame.add(message);
    // Flush records immediately, because the sender checks the connection's capacity after each message.
    if (batches.length > 0) return this.#flush(to, frame, release);
    if (this.#waiting.size === 0) void Promise.resolve().then(() => this.#flushAll());
    this.#waiting.add(to);
  }

  forget(node: NodeId): void {
    this.#waiting.delete(node);
    this.#frames.delete(node);
  }

  #flushAll(): void {
    for (const to of this.#waiting) this.#flush(to, this.#frames.get(to)!);
  }

  #flush(to: NodeId, frame: RaftFrameWriter, onSent?: () => void): void {
    this.#waiting.delete(to);
    this.#peers.send(to, frame.take(), onSent);
  }
}
