/**
 * The Raft state machine of one replica of a partition. As in KRaft, a term is called an epoch and a log index an
 * offset. The sections are: input, elections, follower, repair, leader, membership changes, output.
 * `test/raft/scripts/` demonstrates each rule.
 *
 * The group is synchronous and deterministic: time and randomness are passed in, and it performs no I/O. It does not
 * own the log either. On the leader the partition appends records to the `RaftLog`; on a follower the group does.
 *
 * The driver must:
 * - Call `takeOutput()` after every input. If the output has a vote, persist it, *then* send the messages, then call
 *   `voteStored()`. No message may be delivered in between.
 * - Call `tick()` about every 50 ms, and `logProgressed()` when the log's `durableOffset` advances.
 * - Persist `isSuspect` when it changes, and take the replica offline if an assertion fails.
 * - For each follower whose connection has capacity, call `nextAppend()`, read that range, and send `appendOf()`.
 */
import { assert, AssertionError } from "../base/assert.ts";
import { type Epoch, isSameReplica, type NodeId, type Offset, type ReplicaId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { Heartbeats } from "./heartbeats.ts";
import type {
  AppendEntries,
  AppendReply,
  Envelope,
  InstallSnapshot,
  RaftMessage,
  RaftOutput,
  RepairReply,
  RepairRequest,
  RequestVote,
  StoredLoss,
  StoredVote,
  TimeoutNow,
  VoteReply,
} from "./messages.ts";
import { type AppendRange, Progress } from "./progress.ts";
import { isIn, isMajority, reachedByMajority } from "./quorum.ts";
import type { LogBatch, RaftLog, VoterSet } from "./raft_log.ts";
import { Repair } from "./repair.ts";

/**
 * A prospective replica (KIP-996; etcd's pre-candidate) is running a pre-vote. A candidate is running a real election.
 */
export type Role = "follower" | "prospective" | "candidate" | "leader";

export class RaftGroup {
  /** Whether the operator has given up on a node, so that an election no longer waits for its vote. */
  isAbandoned: (node: NodeId) => boolean = () => false;
  readonly #me: ReplicaId;
  readonly #log: RaftLog;
  readonly #random: { uint32(): number };
  /** The time of the last input. */
  #nowMs: number;

  #role: Role = "follower";
  #epoch: Epoch;
  #votedFor: ReplicaId | null;
  #leader: ReplicaId | null = null;

  /** `#hasNewVote`: the vote has changed since the last output. `#isStoring`: the driver is persisting a vote. */
  #hasNewVote = false;
  #isStoring = false;
  /** When the last vote was handed to the driver, and how long the last completed vote write took. */
  #votedMs = 0;
  #storeMs = 0;
  #messages: Envelope[] = [];

  /** Follower: when to start an election unless a leader makes contact first. */
  #electionDeadlineMs = 0;
  /** Follower: the time of the last message from the leader. No vote is granted for one election timeout after it. */
  #leaderContactMs = -Infinity;
  /** Until this time elections use a short timeout, because the leader's process is known to have exited. */
  #fastElectionUntilMs = -Infinity;
  /** Prospective or candidate: the voters that granted their pre-vote or vote. */
  #votes: ReplicaId[] = [];
  /** The members of `#votes` that may have lost records. */
  #suspectVotes: ReplicaId[] = [];
  /** Voters whose node replied in this election that they no longer exist. */
  #replacedVoters: ReplicaId[] = [];
  /** We rejected a candidate with an older log, and have not heard from a leader since. */
  #rejectedStaleCandidate = false;

  /** Set while this replica may lack records that it acknowledged. */
  #repair: Repair | null = null;
  /** See `StoredLoss`. */
  readonly #minEndOffset: Offset;

  /**
   * Follower: our log is known to match that of this epoch's leader up to this offset. Later records may be from an
   * older leader.
   */
  #matched: Offset;
  /** Follower: the `matchOffset` last reported to the leader. */
  #ackedOffset: Offset = 0;
  /** Leader: the latest heartbeat round. Follower: the latest round received. */
  #round = 0;
  #minMatchOffset: Offset = 0;
  /** The highest `minMatchOffset` of any leader since this process started. */
  #highestMinMatchOffset: Offset = 0;

  /** Leader: every other voter and learner. Empty in other roles. */
  followers: readonly Progress[] = [];
  #learners: readonly ReplicaId[] = [];
  /** Leader: the log end offset at the time of the election. */
  #electedAt: Offset = 0;
  /** Leader: the log start offset inherited from earlier leaders, until a majority has it. */
  #awaitedStart: Offset | null = null;
  readonly #heartbeats = new Heartbeats();
  #transfer: { readonly to: ReplicaId; readonly untilMs: number } | null = null;
  /** By node: the new incarnation that replied in place of a replica that no longer exists. */
  readonly #replacements = new Map<NodeId, ReplicaId>();

  constructor(me: ReplicaId, log: RaftLog, vote: StoredVote & StoredLoss, random: { uint32(): number }, nowMs: number) {
    this.#me = me;
    this.#log = log;
    this.#random = random;
    this.#nowMs = nowMs;
    // A crash may have preserved the first records of an epoch but not the stored epoch. In that case we have not voted
    // in it.
    this.#epoch = Math.max(vote.epoch, log.epochBefore(log.endOffset));
    this.#votedFor = this.#epoch === vote.epoch ? vote.votedFor : null;
    this.#hasNewVote = this.#epoch !== vote.epoch;
    this.#matched = log.committedOffset;
    this.#minEndOffset = vote.minEndOffset ?? 0;
    if (vote.integrity !== undefined || log.endOffset < this.#minEndOffset) this.#suspectLoss();
    this.#resetElectionTimer();
  }

  get role(): Role {
    return this.#role;
  }

  get epoch(): Epoch {
    return this.#epoch;
  }

  get leader(): ReplicaId | null {
    return this.#leader;
  }

  /** Whether this replica may lack records that it acknowledged. See `Repair`. */
  get isSuspect(): boolean {
    return this.#repair !== null;
  }

  /** The time before which `tick()` has nothing to do, provided that there is no other input and the log is healthy. */
  get dueMs(): number {
    if (this.#role !== "leader") return this.#electionDeadlineMs;
    if (this.#awaitedStart !== null) return this.#nowMs;
    const { endOffset } = this.#log;
    const isSettled = this.#transfer === null &&
      this.followers.every(({ round, matchOffset }) => round === this.#round && matchOffset === endOffset);
    return this.#heartbeats.dueMs(isSettled ? endOffset : null);
  }

  /**
   * Whether we are the leader and our commit offset is up to date, so that clients can be served. We may hold records
   * that an earlier leader committed without our knowledge; the first commit in our own epoch covers them. An empty log
   * need not wait for that. A trim started by an earlier leader must also be complete.
   */
  get isReady(): boolean {
    return this.#isCommitCurrent && this.#awaitedStart === null;
  }

  get #isCommitCurrent(): boolean {
    return this.#role === "leader" && (this.#electedAt === 0 || this.#log.committedOffset > this.#electedAt);
  }

  /** Whether the partition may append records now. */
  get acceptsAppends(): boolean {
    return this.isReady && this.#transfer === null;
  }

  /** The latest heartbeat round acknowledged by a majority; see `confirmLeadership()`. */
  get confirmedRound(): number {
    return this.#quorumValue((follower) => follower.round, this.#round);
  }

  /** Leader: the highest log start offset that a majority has reached. */
  get majorityStartOffset(): Offset {
    return this.#quorumValue((follower) => follower.startOffset, this.#durableStart);
  }

  /** Every replica has the log durably up to this offset. Zero until all replicas have replied to a new leader. */
  get minMatchOffset(): Offset {
    if (this.#role !== "leader") return this.#minMatchOffset;
    return this.followers.reduce((least, { matchOffset }) => Math.min(least, matchOffset), this.#log.durableOffset);
  }

  /** The new incarnation that replied from `node` in place of a replica that no longer exists, if any. */
  replacementOn(node: NodeId): ReplicaId | null {
    return this.#replacements.get(node) ?? null;
  }

  // ---- Input ----

  receive(from: ReplicaId, message: RaftMessage, nowMs: number): void {
    assert(!this.#isStoring, "A message was delivered while a vote is being persisted");
    this.#nowMs = nowMs;
    switch (message.kind) {
      case "AppendEntries":
        return this.#onAppendEntries(from, message);
      case "AppendReply":
        return this.#onAppendReply(from, message);
      case "InstallSnapshot":
        return this.#onInstallSnapshot(from, message);
      case "RequestVote":
        return this.#onRequestVote(from, message);
      case "VoteReply":
        return this.#onVoteReply(from, message, false);
      case "TimeoutNow":
        return this.#onTimeoutNow(from, message);
      case "Present":
        return this.#onReplicaReplaced(from);
      case "SuspectVote":
        return this.#onVoteReply(from, { ...message, kind: "VoteReply", isGranted: true }, true);
      case "RepairRequest":
        return this.#onRepairRequest(from, message);
      case "RepairReply":
        return this.#onRepairReply(message);
    }
  }

  tick(nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#isStoring) return;
    if (this.#role === "leader") this.#tickLeader();
    else if (nowMs >= this.#electionDeadlineMs) this.#becomePreCandidate();
  }

  /** Called when the log's `durableOffset` has advanced. */
  logProgressed(): void {
    if (this.#isStoring) return;
    if (this.#role === "leader") this.#maybeCommit();
    else if (this.#leader !== null && Math.min(this.#matched, this.#log.durableOffset) > this.#ackedOffset) {
      this.#acknowledge(this.#leader);
    }
  }

  /** Called when the vote of the last output is durable and its messages have been sent. */
  voteStored(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#isStoring = false;
    this.#storeMs = nowMs - this.#votedMs;
    // The other voters need about as long to persist their votes. Retrying sooner would abort an election that is being
    // won.
    if (this.#inFastElection && this.#votedFor !== null) this.#resetElectionTimer();
    if (this.#role === "candidate") this.#countVote(this.#me, this.isSuspect);
    this.logProgressed();
  }

  /** Starts an election immediately. The first replica of a new partition uses this to skip the election timeout. */
  campaign(nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#role !== "leader" && !this.#isStoring) this.#becomePreCandidate();
  }

  /**
   * Called when the process on `node` has exited: its connections have closed and new ones are refused. If it was the
   * leader, the voters campaign without waiting for the election timeout, staggered in voter order. This is only an
   * optimization; safety never depends on it.
   */
  nodeStopped(node: NodeId, nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#role === "leader" || this.#leader?.node !== node) return;
    this.#leader = null;
    this.#leaderContactMs = -Infinity;
    if (this.#log.health === "stalled") return;
    this.#fastElectionUntilMs = nowMs + LIMITS.raftElectionMs;
    const rank = this.#log.voters.filter((voter) => voter.node !== node).findIndex((voter) => this.#isMe(voter));
    this.#electionDeadlineMs = nowMs + rank * LIMITS.raftElectionStaggerMs;
    if (rank === 0 && !this.#isStoring) this.#becomePreCandidate();
  }

  // ---- Elections ----

  /**
   * Starts a pre-vote. It changes no persistent state, so a replica that cannot win does not disrupt a healthy group.
   */
  #becomePreCandidate(): void {
    this.#resetElectionTimer();
    // An observer does not campaign, but it must not keep reporting a leader that has gone silent.
    if (!this.#isVoter(this.#me)) this.#leader = null;
    if (!this.#mayCampaign) return;
    this.#role = "prospective";
    this.#leader = null;
    this.#requestVotes(this.#epoch + 1, true, false);
    this.#countVote(this.#me, this.isSuspect);
  }

  /**
   * A replica whose removal is not committed may have the most complete log, and then no other candidate can get every
   * vote. It campaigns without counting its own vote (Ongaro's dissertation, section 4.2.2).
   */
  get #mayCampaign(): boolean {
    const log = this.#log;
    if (log.health === "failed" || !this.#coversMinEndOffset(log.endOffset)) return false;
    return this.#isVoter(this.#me) ||
      (this.#rejectedStaleCandidate && isIn(log.votersAt(log.votersOffset - 1), this.#me) &&
        log.votersOffset > log.committedOffset);
  }

  /** A suspect votes only for a log that reaches `minEndOffset`. */
  #coversMinEndOffset(endOffset: Offset): boolean {
    return !this.isSuspect || endOffset >= this.#minEndOffset;
  }

  /** The new epoch and our own vote are persisted before any request is sent. Our vote counts only from then on. */
  #becomeCandidate(isTransfer: boolean): void {
    this.#resetElectionTimer();
    this.#role = "candidate";
    this.#leader = null;
    this.#enterEpoch(this.#epoch + 1, this.#me);
    this.#requestVotes(this.#epoch, false, isTransfer);
  }

  #requestVotes(epoch: Epoch, isPreVote: boolean, isTransfer: boolean): void {
    [this.#votes, this.#suspectVotes, this.#replacedVoters] = [[], [], []];
    const { endOffset } = this.#log;
    const lastEpoch = this.#log.epochBefore(endOffset);
    for (const voter of this.#log.voters) {
      if (this.#isMe(voter)) continue;
      this.#send(voter, { kind: "RequestVote", epoch, lastEpoch, endOffset, isPreVote, isTransfer });
    }
  }

  #onRequestVote(from: ReplicaId, request: RequestVote): void {
    const { endOffset } = this.#log;
    const lastEpoch = this.#log.epochBefore(endOffset);
    const isLogUpToDate = request.lastEpoch > lastEpoch ||
      (request.lastEpoch === lastEpoch && request.endOffset >= endOffset);
    const isUpToDate = isLogUpToDate && this.#coversMinEndOffset(request.endOffset);
    this.#rejectedStaleCandidate ||= !isLogUpToDate;
    const hasLeader = !request.isTransfer &&
      (this.#role === "leader" || this.#nowMs - this.#leaderContactMs < LIMITS.raftElectionMs);
    let isGranted = isUpToDate && !hasLeader && request.epoch > this.#epoch;
    // Avoid a split vote between simultaneous pre-candidates: if their logs are equal, only the one earlier in the
    // voter set proceeds.
    const isEqual = request.lastEpoch === lastEpoch && request.endOffset === endOffset;
    if (this.#inFastElection && this.#role === "prospective" && isEqual && this.#comesBefore(from)) isGranted = false;
    if (!request.isPreVote) {
      if (request.epoch > this.#epoch && !hasLeader) this.#becomeFollower(request.epoch, null);
      isGranted = isUpToDate && request.epoch === this.#epoch &&
        (this.#votedFor === null || isSameReplica(this.#votedFor, from));
      if (isGranted) this.#voteFor(from);
    }
    const epoch = isGranted ? request.epoch : this.#epoch;
    const { isPreVote } = request;
    if (isGranted && this.isSuspect) this.#send(from, { kind: "SuspectVote", epoch, isPreVote });
    else this.#send(from, { kind: "VoteReply", epoch, isPreVote, isGranted });
  }

  #comesBefore(other: ReplicaId): boolean {
    return this.#isMe(this.#log.voters.find((voter) => this.#isMe(voter) || isSameReplica(voter, other)) ?? other);
  }

  #voteFor(candidate: ReplicaId): void {
    this.#resetElectionTimer();
    if (this.#votedFor !== null) return;
    this.#votedFor = candidate;
    this.#hasNewVote = true;
  }

  #onVoteReply(from: ReplicaId, { epoch, isPreVote, isGranted }: VoteReply, isSuspect: boolean): void {
    if ((this.#role !== "prospective" && this.#role !== "candidate") || !this.#isVoter(from)) return;
    if (!isGranted) {
      if (epoch > this.#epoch) this.#becomeFollower(epoch, null);
      return;
    }
    const isForThisElection = this.#role === "prospective"
      ? isPreVote && epoch === this.#epoch + 1
      : !isPreVote && epoch === this.#epoch;
    if (isForThisElection) this.#countVote(from, isSuspect);
  }

  #onReplicaReplaced(from: ReplicaId): void {
    if (this.followers.some(({ replica }) => replica.node === from.node)) this.#replacements.set(from.node, from);
    const replaced = this.#log.voters.find((voter) => voter.node === from.node && !isSameReplica(voter, from));
    if (replaced === undefined || (this.#role !== "prospective" && this.#role !== "candidate")) return;
    if (!isIn(this.#replacedVoters, replaced)) this.#replacedVoters.push(replaced);
    this.#finishElection();
  }

  #countVote(voter: ReplicaId, isSuspect: boolean): void {
    if (this.#isVoter(voter) && !isIn(this.#votes, voter)) {
      this.#votes.push(voter);
      if (isSuspect) this.#suspectVotes.push(voter);
    }
    this.#finishElection();
  }

  /**
   * A candidate wins with a majority of intact voters, as in Raft. Suspects can make such a majority impossible, for
   * example after a power loss of all nodes. The candidate then needs the vote of every voter that still exists: that
   * proves that its log is at least as up to date as all of theirs, which is enough if only a minority lost records.
   */
  #finishElection(): void {
    const { voters } = this.#log;
    if (!isMajority(this.#votes.length, voters.length)) return;
    const isUnanimous = voters.every((voter) =>
      isIn(this.#votes, voter) || isIn(this.#replacedVoters, voter) || this.isAbandoned(voter.node)
    );
    if (!isUnanimous && !isMajority(this.#votes.length - this.#suspectVotes.length, voters.length)) return;
    if (this.#role === "prospective") this.#becomeCandidate(false);
    else if (this.#log.health !== "failed") this.#becomeLeader();
  }

  #onTimeoutNow(from: ReplicaId, { epoch }: TimeoutNow): void {
    const isFromLeader = epoch === this.#epoch && this.#leader !== null && isSameReplica(this.#leader, from);
    if (this.isSuspect) return;
    if (isFromLeader && this.#isVoter(this.#me) && this.#log.health === "good") this.#becomeCandidate(true);
  }

  /** Picks a new random timeout each time, so that split votes do not repeat. */
  #resetElectionTimer(): void {
    // A replica with an unhealthy log waits longer, so that it becomes leader only if no other replica does.
    const timeoutMs = LIMITS.raftElectionMs * (this.#log.health === "good" ? 1 : 5);
    const waitMs = this.#inFastElection ? Math.max(LIMITS.raftRetryMs, 2 * this.#storeMs) : timeoutMs;
    this.#electionDeadlineMs = this.#nowMs + waitMs + this.#random.uint32() % waitMs;
  }

  get #inFastElection(): boolean {
    return this.#nowMs < this.#fastElectionUntilMs;
  }

  #enterEpoch(epoch: Epoch, votedFor: ReplicaId | null): void {
    assert(epoch > this.#epoch, () => `New epoch ${epoch} must be greater than the current epoch ${this.#epoch}`);
    this.#epoch = epoch;
    this.#votedFor = votedFor;
    this.#hasNewVote = true;
    this.#round = 0;
    this.#ackedOffset = 0;
    if (this.#repair !== null) this.#repair.target = null;
    // Every future leader has the committed records. Later records must be checked against the new leader's log.
    this.#matched = this.#log.committedOffset;
  }

  /** Becomes a follower in `epoch`, which is at least the current epoch. `leader` is null if it is not known yet. */
  #becomeFollower(epoch: Epoch, leader: ReplicaId | null): void {
    if (epoch > this.#epoch) this.#enterEpoch(epoch, null);
    if (this.#role === "leader") {
      this.#resetElectionTimer();
      this.followers = [];
      this.#transfer = null;
      this.#replacements.clear();
    }
    this.#role = "follower";
    this.#leader = leader;
  }

  // ---- Follower ----

  /** Accepts `from` as the leader of `epoch`. Returns false if the epoch is stale. */
  #acceptLeader(from: ReplicaId, epoch: Epoch): boolean {
    if (epoch < this.#epoch) {
      // The reply's epoch makes the stale leader step down. It ignores the other fields.
      this.#send(from, this.#buildReply(0, null));
      return false;
    }
    assert(epoch > this.#epoch || this.#role !== "leader", () => `Epoch ${epoch} has two leaders`);
    assert(
      epoch > this.#epoch || this.#leader === null || isSameReplica(this.#leader, from),
      () => `Nodes ${this.#leader?.node} and ${from.node} both lead epoch ${epoch}`,
    );
    this.#becomeFollower(epoch, from);
    this.#rejectedStaleCandidate = false;
    this.#leaderContactMs = this.#nowMs;
    this.#fastElectionUntilMs = -Infinity;
    this.#resetElectionTimer();
    return true;
  }

  #onAppendEntries(from: ReplicaId, message: AppendEntries): void {
    if (!this.#acceptLeader(from, message.epoch)) return;
    const { prevOffset, prevEpoch, batches, commitOffset, startOffset } = message;
    this.#round = Math.max(this.#round, message.round);
    this.#minMatchOffset = message.minMatchOffset;
    this.#highestMinMatchOffset = Math.max(this.#highestMinMatchOffset, this.#minMatchOffset);
    assert(prevEpoch <= message.epoch, () => `The leader of epoch ${message.epoch} has records of epoch ${prevEpoch}`);
    // We acknowledged more than we have: our files were replaced by an older copy.
    if (message.minMatchOffset > this.#log.endOffset) this.#suspectLoss();
    this.#findRepairTarget(from, prevOffset);
    if (message.epoch !== this.#epoch) return;
    const diverging = this.#divergenceFrom(prevOffset, prevEpoch);
    if (diverging !== null) return this.#send(from, this.#buildReply(0, diverging));

    const matchedTo = this.#appendBatches(prevOffset, batches);
    this.#heartbeats.recordEndOffset(matchedTo, this.#nowMs);
    this.#electionDeadlineMs += this.#heartbeats.graceMs;
    this.#matched = Math.max(this.#matched, matchedTo);
    // Cap at `#matched`, not at our log end offset: records after it may differ from the leader's.
    const committed = Math.min(commitOffset, this.#matched);
    if (committed > this.#log.committedOffset) this.#log.commitTo(committed);
    if (startOffset > this.#log.trimmedTo) this.#log.trimTo(startOffset);
    // New records are acknowledged by `logProgressed()` once they are durable.
    if (batches.length === 0 || matchedTo <= this.#log.durableOffset) this.#acknowledge(from);
  }

  /** Returns null if our log matches the leader's up to `prevOffset`, otherwise a hint for the leader's next probe. */
  #divergenceFrom(prevOffset: Offset, prevEpoch: Epoch): AppendReply["diverging"] {
    const log = this.#log;
    const { committedOffset } = log;
    if (prevOffset <= committedOffset) {
      // Every leader has all committed records. A different epoch here means that one of the two logs is wrong.
      const isComparable = prevOffset > log.startOffset && prevOffset <= log.endOffset;
      assert(
        !isComparable || log.epochBefore(prevOffset) === prevEpoch,
        () =>
          `The committed record before offset ${prevOffset} has epoch ${log.epochBefore(prevOffset)} here, ` +
          `and epoch ${prevEpoch} on the leader`,
      );
      return null;
    }
    if (prevOffset <= log.endOffset && log.epochBefore(prevOffset) === prevEpoch) return null;
    const ownEpoch = log.epochBefore(Math.min(prevOffset, log.endOffset));
    const end = log.endOfEpoch(Math.min(prevEpoch, ownEpoch));
    if (end !== null && end.endOffset > committedOffset) return end;
    return { epoch: log.epochBefore(committedOffset), endOffset: committedOffset };
  }

  /**
   * Skips the batches that the log already has. At the first conflict, truncates the log and appends the rest, so a
   * delayed, shorter message never truncates anything. Returns the offset up to which our log then matches the
   * leader's.
   */
  #appendBatches(prevOffset: Offset, batches: readonly LogBatch[]): Offset {
    const log = this.#log;
    let matchedTo = prevOffset;
    for (const [at, batch] of batches.entries()) {
      const { baseOffset, endOffset, leaderEpoch } = batch;
      assert(
        leaderEpoch <= this.#epoch,
        () => `The leader of epoch ${this.#epoch} sent a batch of epoch ${leaderEpoch}`,
      );
      if (this.#hasBatch(batch)) {
        matchedTo = endOffset;
        continue;
      }
      if (baseOffset < log.endOffset) {
        // Compaction on the leader may have merged batches. We have the first part of this one; the leader must send
        // the rest.
        if (endOffset > log.endOffset && log.epochBefore(log.endOffset) === leaderEpoch) return log.endOffset;
        assert(
          baseOffset >= log.committedOffset,
          () => `The leader would overwrite offset ${baseOffset}, below the commit offset ${log.committedOffset}`,
        );
        log.truncateFrom(baseOffset);
      }
      log.append(batches.slice(at));
      return log.endOffset;
    }
    return matchedTo;
  }

  #hasBatch({ endOffset, leaderEpoch }: LogBatch): boolean {
    const log = this.#log;
    return endOffset <= log.endOffset && (endOffset <= log.startOffset || log.epochBefore(endOffset) === leaderEpoch);
  }

  #onInstallSnapshot(from: ReplicaId, { epoch, round, snapshot, onlyAtEnd }: InstallSnapshot): void {
    if (!this.#acceptLeader(from, epoch)) return;
    const log = this.#log;
    const { startOffset } = snapshot;
    this.#round = Math.max(this.#round, round);
    this.#findRepairTarget(from, startOffset);
    if (epoch !== this.#epoch) return;
    if (onlyAtEnd !== null) {
      // The message names our log end offset, so a delayed duplicate cannot empty a log that has advanced since.
      if (onlyAtEnd === log.endOffset && !this.#isVoter(this.#me)) {
        log.resetTo(snapshot);
        this.#matched = startOffset;
      }
    } else if (startOffset > log.committedOffset) {
      // If we have the record before the snapshot's offset, keep the log. Later appends will verify the records after
      // it.
      const isEqual = startOffset <= log.endOffset && log.epochBefore(startOffset) === snapshot.epoch;
      if (isEqual) log.commitTo(startOffset);
      else log.resetTo(snapshot);
      this.#matched = Math.max(this.#matched, startOffset);
    }
    this.#acknowledge(from);
  }

  #acknowledge(leader: ReplicaId): void {
    this.#ackedOffset = Math.min(this.#matched, this.#log.durableOffset);
    this.#finishRepair();
    this.#send(leader, this.#buildReply(this.#ackedOffset, null));
  }

  #buildReply(matchOffset: Offset, diverging: AppendReply["diverging"]): AppendReply {
    const { endOffset, isFull } = this.#log;
    const [startOffset, round] = [this.#durableStart, this.#round];
    return { kind: "AppendReply", epoch: this.#epoch, matchOffset, endOffset, startOffset, round, isFull, diverging };
  }

  // ---- Repair ----

  #suspectLoss(): void {
    this.#repair ??= new Repair(this.#random.uint32(), this.#epoch);
  }

  /**
   * A leader of a later epoch had every committed record when it was elected, and `firstOffset`, where its first message
   * starts, is at least its log end at that time. Within the same epoch, only the leader knows how much it has sent us.
   */
  #findRepairTarget(leader: ReplicaId, firstOffset: Offset): void {
    const repair = this.#repair;
    if (repair === null || repair.target !== null) return;
    if (this.#epoch > repair.epoch) repair.target = firstOffset;
    // Our next reply makes the leader step down, and the next leader has a later epoch.
    else if (repair.isIgnored) this.#becomeFollower(this.#epoch + 1, null);
    else if (repair.shouldRequest(this.#nowMs)) {
      this.#send(leader, { kind: "RepairRequest", epoch: this.#epoch, id: repair.id });
    }
  }

  #onRepairRequest(from: ReplicaId, { epoch, id }: RepairRequest): void {
    // A failed log has dropped records that it may have sent.
    if (this.#role !== "leader" || epoch !== this.#epoch || this.#log.health === "failed") return;
    this.#send(from, { kind: "RepairReply", epoch, id, endOffset: this.#log.endOffset });
  }

  #onRepairReply({ epoch, id, endOffset }: RepairReply): void {
    if (epoch !== this.#epoch || id !== this.#repair?.id) return;
    this.#repair.target ??= endOffset;
    this.#finishRepair();
  }

  #finishRepair(): void {
    const target = this.#repair?.target ?? Infinity;
    if (Math.min(this.#matched, this.#log.durableOffset) >= target) this.#repair = null;
  }

  // ---- Leader ----

  #becomeLeader(): void {
    const log = this.#log;
    assert(
      this.#votedFor !== null && this.#isMe(this.#votedFor) && log.epochBefore(log.endOffset) < this.#epoch,
      () => `Elected in epoch ${this.#epoch} without our own vote, or with records of that epoch in the log`,
    );
    // The election has shown that no voter has a more complete log.
    this.#repair = null;
    this.#rejectedStaleCandidate = false;
    this.#role = "leader";
    this.#leader = this.#me;
    this.#electedAt = log.endOffset;
    this.#awaitedStart = null;
    this.#updateFollowers();
    // Records of earlier epochs are committed only through a record of the current epoch. An empty log has none and
    // stays empty.
    if (this.#electedAt > 0) log.appendLeaderChange(this.#epoch, this.#me);
    this.#broadcastHeartbeat();
  }

  #updateFollowers(): void {
    const replicas = [...this.#log.voters, ...this.#learners.filter((learner) => !this.#isVoter(learner))];
    this.followers = replicas.filter((replica) => !this.#isMe(replica)).map((replica) =>
      this.#followerOf(replica) ?? new Progress(replica, this.#log.endOffset, this.#nowMs)
    );
  }

  #tickLeader(): void {
    const quorumContactMs = this.#quorumValue((follower) => follower.lastReplyMs, this.#nowMs);
    if (this.#nowMs - quorumContactMs >= LIMITS.raftElectionMs + this.#heartbeats.graceMs) {
      return this.#becomeFollower(this.#epoch, null);
    }
    if (this.#transfer !== null && this.#nowMs >= this.#transfer.untilMs) this.#transfer = null;
    if (this.#log.health !== "good" && this.#log.health !== "stalled") this.transferLeadership(this.#nowMs);
    // A leader with a failed log stops sending heartbeats, so that the others elect a new leader.
    if (this.#nowMs >= this.dueMs && this.#log.health !== "failed") this.#broadcastHeartbeat();
  }

  #broadcastHeartbeat(): void {
    this.#heartbeats.recordEndOffset(this.#log.endOffset, this.#nowMs);
    this.#heartbeats.recordSent(this.#nowMs);
    this.#round += 1;
    for (const follower of this.followers) {
      follower.beginHeartbeat(this.#log.committedOffset);
      this.#sendHeartbeat(follower);
    }
    this.#finishTransfer();
  }

  /**
   * A heartbeat also probes `nextOffset`, so the reply reveals lost appends. A follower whose snapshot is not due is
   * probed at the log start offset, except in response to a rejection, which would then repeat without a pause.
   */
  #sendHeartbeat(follower: Progress, isResponse = false): void {
    const { startOffset } = this.#log;
    const needsSnapshot = follower.nextOffset < startOffset || follower.resetAtEnd !== null;
    if (!needsSnapshot || !follower.tryBeginSnapshot(startOffset, this.#nowMs)) {
      if (!needsSnapshot || !isResponse) this.#send(follower.replica, this.#entriesFor(follower, []));
      return;
    }
    this.#send(follower.replica, {
      kind: "InstallSnapshot",
      epoch: this.#epoch,
      round: this.#round,
      snapshot: this.#log.takeSnapshot(),
      onlyAtEnd: follower.resetAtEnd,
    });
  }

  #entriesFor({ replica, nextOffset, hasReplied }: Progress, batches: readonly LogBatch[]): AppendEntries {
    const { committedOffset, trimsTo } = this.#log;
    const { minMatchOffset } = this;
    const prevOffset = Math.max(nextOffset, this.#log.startOffset);
    this.#highestMinMatchOffset = Math.max(this.#highestMinMatchOffset, minMatchOffset);
    // Lets a voter detect that it was restored from an old copy, even if its last contact was with an earlier leader.
    const isFirstContact = !hasReplied && this.#isVoter(replica);
    return {
      kind: "AppendEntries",
      epoch: this.#epoch,
      prevOffset,
      prevEpoch: this.#log.epochBefore(prevOffset),
      batches,
      commitOffset: committedOffset,
      startOffset: trimsTo,
      minMatchOffset: isFirstContact ? this.#highestMinMatchOffset : minMatchOffset,
      round: this.#round,
    };
  }

  /** The range to read next for this follower, or null if there is nothing to send now. */
  nextAppend(to: ReplicaId): AppendRange | null {
    const follower = this.#followerOf(to);
    if (follower === null || !follower.hasCapacity) return null;
    const from = follower.nextOffset;
    const upTo = this.#mayForgetVoters
      ? Math.min(this.#log.durableOffset, this.#log.votersOffset - 1)
      : this.#log.endOffset;
    if (from < this.#log.startOffset || from >= upTo) return null;
    return { to: follower.replica, epoch: this.#epoch, from, upTo, maxBytes: LIMITS.raftAppendBytesMax };
  }

  /** Builds the message for the batches that were read. Returns null if the range became stale during the read. */
  appendOf(range: AppendRange, batches: readonly LogBatch[]): AppendEntries | null {
    const follower = range.epoch === this.#epoch ? this.#followerOf(range.to) : null;
    if (follower === null || !follower.hasCapacity || follower.nextOffset !== range.from) return null;
    if (range.from < this.#log.startOffset || batches.length === 0) return null;
    const message = this.#entriesFor(follower, batches);
    follower.sent(batches);
    return message;
  }

  #onAppendReply(from: ReplicaId, reply: AppendReply): void {
    const follower = this.#followerOf(from);
    if (follower === null || reply.epoch < this.#epoch) return;
    if (reply.epoch > this.#epoch) return this.#becomeFollower(reply.epoch, null);
    follower.replied(this.#nowMs, this.#log.committedOffset);
    follower.round = Math.max(follower.round, reply.round);
    if (!follower.isCurrent(reply)) return;
    follower.startOffset = Math.max(follower.startOffset, reply.startOffset);
    follower.isFull = reply.isFull;
    if (this.#checkLearnerReset(follower, reply)) return;
    if (reply.diverging !== null) {
      const { epoch, endOffset } = reply.diverging;
      const end = this.#log.endOfEpoch(epoch);
      // If `end` is null, our log starts after the last common record, so the follower gets a snapshot.
      const commonOffset = end === null ? 0 : Math.min(endOffset, end.endOffset);
      follower.rewind(commonOffset);
      follower.probe(commonOffset, ++this.#round);
      return this.#sendHeartbeat(follower, true);
    }
    assert(
      reply.matchOffset <= this.#log.endOffset || this.#log.health === "failed",
      () =>
        `Node ${from.node} acknowledges offset ${reply.matchOffset}, but the leader's log ends at ${this.#log.endOffset}`,
    );
    follower.matched(reply.matchOffset);
    this.#maybeCommit();
    this.#finishTransfer();
  }

  /**
   * A learner may have records whose tombstones the leader has already dropped, and would keep the deleted values
   * forever. So a learner that is behind the last dropped tombstone at its first reply must reset its log to our log
   * start offset. Returns true if the reply needs no further processing.
   */
  #checkLearnerReset(follower: Progress, { endOffset }: AppendReply): boolean {
    const isFirstReply = !follower.hasReplied;
    // A removed voter must keep its log while the removal is uncommitted and can still be rolled back.
    const wasVoter = isFirstReply && isIn(this.#log.votersAt(this.#log.committedOffset), follower.replica);
    if (wasVoter && !this.#isVoter(follower.replica)) return true;
    follower.hasReplied = true;
    if (this.#isVoter(follower.replica) || (!isFirstReply && follower.resetAtEnd === null)) return false;
    const { startOffset, tombstonesDroppedTo } = this.#log;
    const mustReset = endOffset > startOffset && endOffset < tombstonesDroppedTo;
    if (mustReset && follower.resetAtEnd === endOffset) return true;
    follower.resetAtEnd = mustReset ? endOffset : null;
    if (!mustReset && isFirstReply) return false;
    follower.probe(startOffset, ++this.#round);
    this.#sendHeartbeat(follower);
    return true;
  }

  /** Commits the offset that a majority has durably, provided that the record before it is from the current epoch. */
  #maybeCommit(): void {
    const log = this.#log;
    if (this.#awaitedStart !== null) this.#awaitStart(this.#awaitedStart);
    if (log.committedOffset === log.endOffset || this.#mayForgetVoters) return;
    const offset = this.#quorumValue((follower) => follower.matchOffset, log.durableOffset);
    if (offset <= log.committedOffset || log.epochBefore(offset) !== this.#epoch) return;
    const isFirst = !this.#isCommitCurrent;
    log.commitTo(offset);
    if (isFirst && this.#isCommitCurrent) {
      // An earlier leader may have acknowledged a trim that we have not seen. A majority has it, so at least one of the
      // followers that replied has reported it.
      const start = Math.max(...this.followers.map(({ startOffset }) => startOffset));
      if (start > log.trimmedTo) log.trimTo(start);
      this.#awaitStart(log.trimsTo);
    }
    if (this.#isVoter(this.#me) || log.votersOffset > offset) return;
    this.transferLeadership(this.#nowMs);
    this.#becomeFollower(this.#epoch, null);
  }

  /**
   * Clients may see a log start offset only once a majority has it. Otherwise the next leader could expose the records
   * again.
   */
  #awaitStart(start: Offset): void {
    this.#awaitedStart = this.majorityStartOffset < start ? start : null;
  }

  /** The value that a majority of the voters has reached; `own` is our value, which counts only if we are a voter. */
  #quorumValue(valueOf: (follower: Progress) => number, own: number): number {
    return reachedByMajority(this.#log.voters.map((voter) => {
      if (this.#isMe(voter)) return own;
      const follower = this.#followerOf(voter);
      return follower === null ? 0 : valueOf(follower);
    }));
  }

  /**
   * Starts a heartbeat round to confirm leadership (ReadIndex) and returns its number. Once `confirmedRound` reaches
   * that number, no other replica was leader at the time of the call, so the high watermark from then on is not stale.
   */
  confirmLeadership(nowMs: number): number {
    this.#nowMs = nowMs;
    if (this.#role !== "leader") return this.#round;
    // Do not postpone the regular heartbeat. Its tick checks the quorum, so an isolated leader steps down even under
    // constant reads.
    this.#round += 1;
    if (this.#log.health !== "failed") this.followers.forEach((follower) => this.#sendHeartbeat(follower));
    return this.#round;
  }

  /**
   * Transfers leadership to `to` once it has the entire log, and rejects appends until then. Returns false if we are
   * not the leader or `to` is not another voter.
   */
  transferTo(to: ReplicaId, nowMs: number): boolean {
    this.#nowMs = nowMs;
    if (this.#followerOf(to) === null || !this.#isVoter(to)) return false;
    this.#transfer = { to, untilMs: nowMs + LIMITS.raftElectionMs };
    this.#finishTransfer();
    return true;
  }

  /** Whether `to` could take over promptly: it has caught up, and its disk is not full. */
  canTransferTo(to: ReplicaId): boolean {
    const follower = this.#isVoter(to) && this.#transfer === null ? this.#followerOf(to) : null;
    return follower !== null && follower.hasCaughtUp && !follower.isFull;
  }

  #finishTransfer(): void {
    const follower = this.#transfer === null ? null : this.#followerOf(this.#transfer.to);
    if (follower === null || follower.matchOffset < this.#log.endOffset) return;
    this.#send(follower.replica, { kind: "TimeoutNow", epoch: this.#epoch });
  }

  /**
   * Transfers leadership to the most up-to-date voter; ties go to the most recent reply. Call it repeatedly until we
   * are no longer leader.
   */
  transferLeadership(nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#role !== "leader" || this.#transfer !== null) return;
    const [best] = this.followers.filter(({ replica }) => this.#isVoter(replica))
      .sort((one, other) => other.matchOffset - one.matchOffset || other.lastReplyMs - one.lastReplyMs);
    if (best !== undefined) this.transferTo(best.replica, nowMs);
  }

  /** Steps down without a successor. The followers elect one after their election timeout. */
  resign(nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#role === "leader") this.#becomeFollower(this.#epoch, null);
  }

  // ---- Membership changes ----

  /**
   * Sets the learners, which receive the log but do not count toward a quorum. Other roles keep the list until they
   * become leader.
   */
  setLearners(learners: readonly ReplicaId[], nowMs: number): void {
    this.#nowMs = nowMs;
    this.#learners = learners;
    if (this.#role !== "leader") return;
    this.#updateFollowers();
    this.#broadcastHeartbeat();
  }

  /**
   * Appends a new voter set, which takes effect immediately, and returns the log end offset after it. Returns null if
   * the caller must retry later.
   *
   * Only one change may be pending, and the first needs a commit in the current epoch. Otherwise two successive leaders
   * could create sets with disjoint majorities. For the same reason a change adds or removes only one voter, unless the
   * group has a single voter.
   */
  changeVoters(next: VoterSet): Offset | null {
    const log = this.#log;
    const { voters, committedOffset } = log;
    if (this.#role !== "leader" || this.#transfer !== null || log.votersOffset > committedOffset) return null;
    if (log.health === "failed") return null;
    if (log.epochBefore(committedOffset) !== this.#epoch) {
      // The leader of an empty log has not appended a record yet, so it needs one to commit.
      if (log.endOffset === 0) log.appendLeaderChange(this.#epoch, this.#me);
      return null;
    }
    const added = next.filter((replica) => !this.#isVoter(replica));
    const removed = voters.length + added.length - next.length;
    assert(
      next.length > 0 && (voters.length === 1 || added.length + removed <= 1),
      "A membership change must add or remove at most one voter",
    );
    if (added.some((replica) => this.#followerOf(replica)?.hasCaughtUp !== true)) return null;
    log.appendVoters(this.#epoch, next);
    this.#updateFollowers();
    return log.endOffset;
  }

  /**
   * Whether the latest voter set is not yet durable here, and we would be the sole voter without it. After a power loss
   * we would then elect ourselves and miss what the others had committed. So until the set is durable, it is not sent
   * and nothing is committed.
   */
  get #mayForgetVoters(): boolean {
    const log = this.#log;
    if (log.isStoringVoters === true) return true;
    return log.votersOffset > log.durableOffset && log.votersAt(log.durableOffset).length === 1;
  }

  /** A power loss shortly after a reset restores the old log, which has a lower start offset. */
  get #durableStart(): Offset {
    const { startOffset, trimmedTo, durableOffset } = this.#log;
    return durableOffset < startOffset ? 0 : trimmedTo;
  }

  #isMe(replica: ReplicaId): boolean {
    return isSameReplica(replica, this.#me);
  }

  #isVoter(replica: ReplicaId): boolean {
    return isIn(this.#log.voters, replica);
  }

  #followerOf(replica: ReplicaId): Progress | null {
    return this.followers.find((follower) => isSameReplica(follower.replica, replica)) ?? null;
  }

  // ---- Output ----

  #send(to: ReplicaId, message: RaftMessage): void {
    this.#messages.push({ to, message });
  }

  takeOutput(): RaftOutput {
    this.#assertInvariants();
    const messages = this.#messages;
    this.#messages = [];
    const vote = this.#hasNewVote ? { epoch: this.#epoch, votedFor: this.#votedFor } : null;
    this.#hasNewVote = false;
    if (vote !== null) [this.#isStoring, this.#votedMs] = [true, this.#nowMs];
    return { vote, messages };
  }

  /** The invariants of `RaftLog`, and of this replica's role. Cheap enough to check after every input. */
  #assertInvariants(): void {
    const { startOffset, committedOffset, durableOffset, endOffset, health } = this.#log;
    // A failed log drops what it could not write, even if other replicas have committed it.
    if (health === "failed") return;
    if (startOffset > committedOffset || Math.max(committedOffset, durableOffset, this.#matched) > endOffset) {
      const offsets = { startOffset, committedOffset, durableOffset, matched: this.#matched, endOffset };
      throw new AssertionError(`Log offsets are out of order: ${JSON.stringify(offsets)}`);
    }
    assert(this.#role !== "leader" || !this.isSuspect, "The leader must not be suspect");
    assert(this.#role === "leader" || this.followers.length === 0, "Only the leader may track followers");
  }
}
