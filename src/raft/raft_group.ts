/**
 * Raft for one partition, as one of its replicas sees it. Read it from top to bottom: what goes in, elections, the
 * follower's side, repair, the leader's side, changes of voters, what comes out. `test/raft/scripts/` shows each rule at work.
 *
 * The group is synchronous. It knows no clock, no chance, no disk and no network: they come in as arguments. It has no log
 * of its own either: records are appended to the `RaftLog`, the leader's by the partition, a follower's by the group.
 *
 * The driver's part:
 * - After any input it calls `takeOutput()`. If there is a vote, it stores it durably, *then* sends the messages, then calls
 *   `voteStored()`. Meanwhile it gives the group no message.
 * - It calls `tick()` every 50 ms or so, and `logProgressed()` when the log's `durableOffset` has risen.
 * - It stores `isSuspect` when it changes, and takes the replica offline if an assertion fails.
 * - For each follower whose connection has room it asks `nextAppend()`, reads that part of the log, and sends `appendOf()`.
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

/** A prospective replica asks whether it would be elected; a candidate is up for election. */
export type Role = "follower" | "prospective" | "candidate" | "leader";

export class RaftGroup {
  /** Whether the operator has given up a node, so that an election no longer waits for its report. */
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

  /** The vote has changed since the last output; the driver is storing one. */
  #hasNewVote = false;
  #isStoring = false;
  /** When the last vote was given, and how long it took to store the one before it. */
  #votedMs = 0;
  #storeMs = 0;
  #messages: Envelope[] = [];

  /** Follower: when it begins an election, if it hears no leader before. */
  #electionMs = 0;
  /** Follower: when the leader was heard last. For an election timeout after it, we grant no vote. */
  #heardMs = -Infinity;
  /** Until then elections follow each other quickly, since the leader's process is known to have ended. */
  #hurryUntilMs = -Infinity;
  /** Prospective or candidate: who would vote, or has voted, for us. */
  #votes: ReplicaId[] = [];
  /** Those of `#votes` that may have lost records. */
  #suspectVotes: ReplicaId[] = [];
  /** Voters whose node replied in this election that they no longer exist. */
  #replacedVoters: ReplicaId[] = [];
  /** We rejected a candidate with an older log, and have not heard from a leader since. */
  #rejectedStaleCandidate = false;

  /** Set while this replica may lack records that it acknowledged. */
  #repair: Repair | null = null;
  /** See `StoredLoss`. */
  readonly #minEndOffset: Offset;

  /** Follower: up to here our log is known to equal the log of this epoch's leader. Behind it may be an older leader's records. */
  #matched: Offset;
  /** Follower: the `matchOffset` that the leader was told last. */
  #answered: Offset = 0;
  /** Leader: the newest heartbeat's number. Follower: the newest that it has heard of. */
  #round = 0;
  #everywhere: Offset = 0;
  /** The highest `minMatchOffset` of any leader since this process started. */
  #everywhereMax: Offset = 0;

  /** Leader: every other voter and learner. Empty in other roles. */
  followers: readonly Progress[] = [];
  #learners: readonly ReplicaId[] = [];
  /** Leader: the end of the log when it was elected. */
  #electedAt: Offset = 0;
  /** Leader: a log start that it has taken over, until a majority has it. */
  #awaitedStart: Offset | null = null;
  readonly #beats = new Heartbeats();
  #transfer: { readonly to: ReplicaId; readonly untilMs: number } | null = null;
  /** The replica that has answered in the place of a replica that is gone for good. */
  readonly #present = new Map<NodeId, ReplicaId>();

  constructor(me: ReplicaId, log: RaftLog, vote: StoredVote & StoredLoss, random: { uint32(): number }, nowMs: number) {
    this.#me = me;
    this.#log = log;
    this.#random = random;
    this.#nowMs = nowMs;
    // A crash may have kept the first records of an epoch and lost the epoch itself. Then we have not voted in it.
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

  /** Before it `tick()` has nothing to do, if nothing else comes in and the log is well. */
  get dueMs(): number {
    if (this.#role !== "leader") return this.#electionMs;
    if (this.#awaitedStart !== null) return this.#nowMs;
    const { endOffset } = this.#log;
    const isSettled = this.#transfer === null &&
      this.followers.every(({ round, matchOffset }) => round === this.#round && matchOffset === endOffset);
    return this.#beats.dueMs(isSettled ? endOffset : null);
  }

  /**
   * Whether we lead and know everything that is committed. An earlier leader may have committed records that we have and
   * do not know to be committed; the first commit of our own epoch covers them. Until then clients are told nothing. An
   * empty log has nothing to wait for. A trim that an earlier leader has begun is finished first.
   */
  get isReady(): boolean {
    return this.#knowsCommits && this.#awaitedStart === null;
  }

  get #knowsCommits(): boolean {
    return this.#role === "leader" && (this.#electedAt === 0 || this.#log.committedOffset > this.#electedAt);
  }

  /** Whether the partition may append records now. */
  get acceptsAppends(): boolean {
    return this.isReady && this.#transfer === null;
  }

  /** The newest round that a majority has answered; see `confirmLeadership()`. */
  get confirmedRound(): number {
    return this.#reached((follower) => follower.round, this.#round);
  }

  /** Leader: the largest log start that a majority has. */
  get majorityStartOffset(): Offset {
    return this.#reached((follower) => follower.startOffset, this.#durableStart);
  }

  /** Every replica has its log durably up to here. Zero until a new leader has heard of all. */
  get minMatchOffset(): Offset {
    if (this.#role !== "leader") return this.#everywhere;
    return this.followers.reduce((least, { matchOffset }) => Math.min(least, matchOffset), this.#log.durableOffset);
  }

  /** The replica that has answered from `node` in the place of one that is gone for good. */
  presentOn(node: NodeId): ReplicaId | null {
    return this.#present.get(node) ?? null;
  }

  // ---- What goes in ----

  receive(from: ReplicaId, message: RaftMessage, nowMs: number): void {
    assert(!this.#isStoring, "A message must wait until the vote is stored");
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
        return this.#onPresent(from);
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
    else if (nowMs >= this.#electionMs) this.#becomePreCandidate();
  }

  /** The log's `durableOffset` has risen. */
  logProgressed(): void {
    if (this.#isStoring) return;
    if (this.#role === "leader") this.#commit();
    else if (this.#leader !== null && Math.min(this.#matched, this.#log.durableOffset) > this.#answered) {
      this.#answer(this.#leader);
    }
  }

  /** The vote of the last output is durable, and its messages are sent. */
  voteStored(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#isStoring = false;
    this.#storeMs = nowMs - this.#votedMs;
    // The others need as long to store theirs: a candidate that asks again before that ends an election that is being
    // won.
    if (this.#inFastElection && this.#votedFor !== null) this.#resetElectionTimer();
    if (this.#role === "candidate") this.#countVote(this.#me, this.isSuspect);
    this.logProgressed();
  }

  /** Begins an election without waiting; for a new partition, whose first replica need not wait for a silent leader. */
  campaign(nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#role !== "leader" && !this.#isStoring) this.#becomePreCandidate();
  }

  /**
   * The process on `node` has ended: its connections have closed and the operating system refuses new ones. If it led us,
   * the voters ask for votes at once, one after another. This only saves time: safety never rests on it.
   */
  nodeStopped(node: NodeId, nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#role === "leader" || this.#leader?.node !== node) return;
    this.#leader = null;
    this.#heardMs = -Infinity;
    this.#hurryUntilMs = nowMs + LIMITS.raftElectionMs;
    const turn = this.#log.voters.filter((voter) => voter.node !== node).findIndex((voter) => this.#isMe(voter));
    this.#electionMs = nowMs + turn * LIMITS.raftElectionStaggerMs;
    if (turn === 0 && !this.#isStoring) this.#becomePreCandidate();
  }

  // ---- Elections ----

  /** Pre-vote: changes nothing, so that a replica that cannot win does not disturb those that work. */
  #becomePreCandidate(): void {
    this.#resetElectionTimer();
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

  /** The epoch and our own vote are stored before anybody hears of them. Our vote counts from then on. */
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
      (this.#role === "leader" || this.#nowMs - this.#heardMs < LIMITS.raftElectionMs);
    let isGranted = isUpToDate && !hasLeader && request.epoch > this.#epoch;
    // Two that ask at the same time would each vote for itself. If their logs are equal, only the first of the voters stands.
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

  #onPresent(from: ReplicaId): void {
    if (this.followers.some(({ replica }) => replica.node === from.node)) this.#present.set(from.node, from);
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

  /** Another random wait each time, so that two candidates do not meet again and again. */
  #resetElectionTimer(): void {
    // A replica with damaged records leads only if no other replica does.
    const patientMs = LIMITS.raftElectionMs * (this.#log.health === "good" ? 1 : 5);
    const waitMs = this.#inFastElection ? Math.max(LIMITS.raftRetryMs, 2 * this.#storeMs) : patientMs;
    this.#electionMs = this.#nowMs + waitMs + this.#random.uint32() % waitMs;
  }

  get #inFastElection(): boolean {
    return this.#nowMs < this.#hurryUntilMs;
  }

  #enterEpoch(epoch: Epoch, votedFor: ReplicaId | null): void {
    assert(epoch > this.#epoch, () => `Epoch ${epoch} does not follow ${this.#epoch}`);
    this.#epoch = epoch;
    this.#votedFor = votedFor;
    this.#hasNewVote = true;
    this.#round = 0;
    this.#answered = 0;
    if (this.#repair !== null) this.#repair.target = null;
    // All leaders to come have what is committed. Records behind it must be compared with this leader's log.
    this.#matched = this.#log.committedOffset;
  }

  /** Follows `leader`, or waits for one, in an epoch that is not below ours. */
  #becomeFollower(epoch: Epoch, leader: ReplicaId | null): void {
    if (epoch > this.#epoch) this.#enterEpoch(epoch, null);
    if (this.#role === "leader") {
      this.#resetElectionTimer();
      this.followers = [];
      this.#transfer = null;
      this.#present.clear();
    }
    this.#role = "follower";
    this.#leader = leader;
  }

  // ---- The follower's side ----

  /** Takes `from` for the leader of `epoch`, unless the epoch is over. */
  #hear(from: ReplicaId, epoch: Epoch): boolean {
    if (epoch < this.#epoch) {
      // The reply's epoch tells an old leader to step down. It takes nothing else from it.
      this.#send(from, this.#replyWith(0, null));
      return false;
    }
    assert(epoch > this.#epoch || this.#role !== "leader", () => `Epoch ${epoch} has two leaders`);
    assert(
      epoch > this.#epoch || this.#leader === null || isSameReplica(this.#leader, from),
      () => `Nodes ${this.#leader?.node} and ${from.node} both lead epoch ${epoch}`,
    );
    this.#becomeFollower(epoch, from);
    this.#rejectedStaleCandidate = false;
    this.#heardMs = this.#nowMs;
    this.#hurryUntilMs = -Infinity;
    this.#resetElectionTimer();
    return true;
  }

  #onAppendEntries(from: ReplicaId, message: AppendEntries): void {
    if (!this.#hear(from, message.epoch)) return;
    const { prevOffset, prevEpoch, batches, commitOffset, startOffset } = message;
    this.#round = Math.max(this.#round, message.round);
    this.#everywhere = message.minMatchOffset;
    this.#everywhereMax = Math.max(this.#everywhereMax, this.#everywhere);
    assert(prevEpoch <= message.epoch, () => `The leader of epoch ${message.epoch} has records of epoch ${prevEpoch}`);
    // We acknowledged more than we have: our files were replaced by an older copy.
    if (message.minMatchOffset > this.#log.endOffset) this.#suspectLoss();
    this.#findRepairTarget(from, prevOffset);
    if (message.epoch !== this.#epoch) return;
    const diverging = this.#divergenceFrom(prevOffset, prevEpoch);
    if (diverging !== null) return this.#send(from, this.#replyWith(0, diverging));

    const equalTo = this.#takeBatches(prevOffset, batches);
    this.#beats.recordEndOffset(equalTo, this.#nowMs);
    this.#electionMs += this.#beats.graceMs;
    this.#matched = Math.max(this.#matched, equalTo);
    // Never by our own end: behind `matched` there may be uncommitted records.
    const committed = Math.min(commitOffset, this.#matched);
    if (committed > this.#log.committedOffset) this.#log.commitTo(committed);
    if (startOffset > this.#log.trimmedTo) this.#log.trimTo(startOffset);
    // New records are answered when they are durable, by `logProgressed()`.
    if (batches.length === 0 || equalTo <= this.#log.durableOffset) this.#answer(from);
  }

  /** Null: our log equals the leader's up to `prevOffset`. Else where the leader should try next. */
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
   * Skips the batches that we have. At the first that differs, cuts our log and appends the rest: a late, shorter message
   * cuts nothing. Returns up to where our log then equals the leader's.
   */
  #takeBatches(prevOffset: Offset, batches: readonly LogBatch[]): Offset {
    const log = this.#log;
    let equalTo = prevOffset;
    for (const [at, batch] of batches.entries()) {
      const { baseOffset, endOffset, leaderEpoch } = batch;
      assert(
        leaderEpoch <= this.#epoch,
        () => `The leader of epoch ${this.#epoch} sent a batch of epoch ${leaderEpoch}`,
      );
      if (this.#hasBatch(batch)) {
        equalTo = endOffset;
        continue;
      }
      if (baseOffset < log.endOffset) {
        // Compaction on the leader may have joined batches: we have the first part of this one, and ask for the rest.
        if (endOffset > log.endOffset && log.epochBefore(log.endOffset) === leaderEpoch) return log.endOffset;
        assert(
          baseOffset >= log.committedOffset,
          () => `The leader replaces offset ${baseOffset}, which is committed up to ${log.committedOffset}`,
        );
        log.truncateFrom(baseOffset);
      }
      log.append(batches.slice(at));
      return log.endOffset;
    }
    return equalTo;
  }

  #hasBatch({ endOffset, leaderEpoch }: LogBatch): boolean {
    const log = this.#log;
    return endOffset <= log.endOffset && (endOffset <= log.startOffset || log.epochBefore(endOffset) === leaderEpoch);
  }

  #onInstallSnapshot(from: ReplicaId, { epoch, round, snapshot, onlyAtEnd }: InstallSnapshot): void {
    if (!this.#hear(from, epoch)) return;
    const log = this.#log;
    const { startOffset } = snapshot;
    this.#round = Math.max(this.#round, round);
    this.#findRepairTarget(from, startOffset);
    if (epoch !== this.#epoch) return;
    if (onlyAtEnd !== null) {
      // The order names our end, so that a late copy cannot empty a follower that has gone on.
      if (onlyAtEnd === log.endOffset && !this.#isVoter(this.#me)) {
        log.resetTo(snapshot);
        this.#matched = startOffset;
      }
    } else if (startOffset > log.committedOffset) {
      // If we have the record before the new start, what follows it may be good: later appends will tell.
      const isEqual = startOffset <= log.endOffset && log.epochBefore(startOffset) === snapshot.epoch;
      if (isEqual) log.commitTo(startOffset);
      else log.resetTo(snapshot);
      this.#matched = Math.max(this.#matched, startOffset);
    }
    this.#answer(from);
  }

  #answer(leader: ReplicaId): void {
    this.#answered = Math.min(this.#matched, this.#log.durableOffset);
    this.#finishRepair();
    this.#send(leader, this.#replyWith(this.#answered, null));
  }

  #replyWith(matchOffset: Offset, diverging: AppendReply["diverging"]): AppendReply {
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

  // ---- The leader's side ----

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
    // Records of earlier epochs are committed only through one of our own. An empty log has none, and stays empty.
    if (this.#electedAt > 0) log.appendLeaderChange(this.#epoch, this.#me);
    this.#beginRound();
  }

  #updateFollowers(): void {
    const replicas = [...this.#log.voters, ...this.#learners.filter((learner) => !this.#isVoter(learner))];
    this.followers = replicas.filter((replica) => !this.#isMe(replica)).map((replica) =>
      this.#followerOf(replica) ?? new Progress(replica, this.#log.endOffset, this.#nowMs)
    );
  }

  #tickLeader(): void {
    const heardMs = this.#reached((follower) => follower.heardMs, this.#nowMs);
    if (this.#nowMs - heardMs >= LIMITS.raftElectionMs + this.#beats.graceMs) {
      return this.#becomeFollower(this.#epoch, null);
    }
    if (this.#transfer !== null && this.#nowMs >= this.#transfer.untilMs) this.#transfer = null;
    if (this.#log.health !== "good") this.transferLeadership(this.#nowMs);
    // With a failed log we say nothing more, so that the others elect a leader.
    if (this.#nowMs >= this.dueMs && this.#log.health !== "failed") this.#beginRound();
  }

  #beginRound(): void {
    this.#beats.recordEndOffset(this.#log.endOffset, this.#nowMs);
    this.#beats.begin(this.#nowMs);
    this.#round += 1;
    for (const follower of this.followers) {
      follower.beginHeartbeat(this.#log.committedOffset);
      this.#sendHeartbeat(follower);
    }
    this.#finishTransfer();
  }

  /** It also tries `nextOffset`: if appends were lost, the answer says so. */
  #sendHeartbeat(follower: Progress): void {
    const { startOffset } = this.#log;
    if (follower.nextOffset >= startOffset && follower.restartsAt === null) {
      return this.#send(follower.replica, this.#entriesFor(follower, []));
    }
    this.#send(follower.replica, {
      kind: "InstallSnapshot",
      epoch: this.#epoch,
      round: this.#round,
      snapshot: this.#log.takeSnapshot(),
      onlyAtEnd: follower.restartsAt,
    });
  }

  #entriesFor({ replica, nextOffset, hasAnswered }: Progress, batches: readonly LogBatch[]): AppendEntries {
    const { committedOffset, trimsTo } = this.#log;
    const { minMatchOffset } = this;
    this.#everywhereMax = Math.max(this.#everywhereMax, minMatchOffset);
    // Lets a voter notice that it was restored from an old copy, also if an earlier leader saw it last.
    const isFirstContact = !hasAnswered && this.#isVoter(replica);
    return {
      kind: "AppendEntries",
      epoch: this.#epoch,
      prevOffset: nextOffset,
      prevEpoch: this.#log.epochBefore(nextOffset),
      batches,
      commitOffset: committedOffset,
      startOffset: trimsTo,
      minMatchOffset: isFirstContact ? this.#everywhereMax : minMatchOffset,
      round: this.#round,
    };
  }

  /** What a connection with room should read for this follower; null: nothing now. */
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

  /** The message for what was read; null: too late, the follower needs something else by now. */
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
    follower.heardMs = this.#nowMs;
    follower.round = Math.max(follower.round, reply.round);
    if (!follower.isCurrent(reply)) return;
    follower.startOffset = Math.max(follower.startOffset, reply.startOffset);
    follower.isFull = reply.isFull;
    if (this.#mustRestart(follower, reply)) return;
    if (reply.diverging !== null) {
      const { epoch, endOffset } = reply.diverging;
      const end = this.#log.endOfEpoch(epoch);
      // Null: our log begins behind the last record that both have, so the follower gets a snapshot.
      const commonOffset = end === null ? 0 : Math.min(endOffset, end.endOffset);
      follower.rewind(commonOffset);
      follower.probe(commonOffset, ++this.#round);
      return this.#sendHeartbeat(follower);
    }
    assert(
      reply.matchOffset <= this.#log.endOffset || this.#log.health === "failed",
      () =>
        `Node ${from.node} acknowledges offset ${reply.matchOffset}, but the leader's log ends at ${this.#log.endOffset}`,
    );
    follower.matched(reply.matchOffset);
    this.#commit();
    this.#finishTransfer();
  }

  /**
   * A learner may have records whose tombstones are gone here: it would keep what was deleted. So a learner that is behind
   * the last dropped tombstone when we first hear of it begins again from our log start.
   */
  #mustRestart(follower: Progress, { endOffset }: AppendReply): boolean {
    const isFirstAnswer = !follower.hasAnswered;
    // As long as its removal can be taken back, it may be needed as it is.
    const wasVoter = isFirstAnswer && isIn(this.#log.votersAt(this.#log.committedOffset), follower.replica);
    if (wasVoter && !this.#isVoter(follower.replica)) return true;
    follower.hasAnswered = true;
    if (this.#isVoter(follower.replica) || (!isFirstAnswer && follower.restartsAt === null)) return false;
    const { startOffset, tombstonesDroppedTo } = this.#log;
    const mustRestart = endOffset > startOffset && endOffset < tombstonesDroppedTo;
    if (mustRestart && follower.restartsAt === endOffset) return true;
    follower.restartsAt = mustRestart ? endOffset : null;
    if (!mustRestart && isFirstAnswer) return false;
    follower.probe(startOffset, ++this.#round);
    this.#sendHeartbeat(follower);
    return true;
  }

  /** Commits what a majority has durably, if its last record is of our own epoch. */
  #commit(): void {
    const log = this.#log;
    if (this.#awaitedStart !== null) this.#awaitStart(this.#awaitedStart);
    if (log.committedOffset === log.endOffset || this.#mayForgetVoters) return;
    const offset = this.#reached((follower) => follower.matchOffset, log.durableOffset);
    if (offset <= log.committedOffset || log.epochBefore(offset) !== this.#epoch) return;
    const isFirst = !this.#knowsCommits;
    log.commitTo(offset);
    if (isFirst && this.#knowsCommits) {
      // An earlier leader may have answered a trim that we have not seen. A majority has it, and we have heard of one.
      const start = Math.max(...this.followers.map(({ startOffset }) => startOffset));
      if (start > log.trimmedTo) log.trimTo(start);
      this.#awaitStart(log.trimsTo);
    }
    if (this.#isVoter(this.#me) || log.votersOffset > offset) return;
    this.transferLeadership(this.#nowMs);
    this.#becomeFollower(this.#epoch, null);
  }

  /** Clients may see a log start only when a majority has it: else the next leader could show the records again. */
  #awaitStart(start: Offset): void {
    this.#awaitedStart = this.majorityStartOffset < start ? start : null;
  }

  /** The value that a majority of the voters has reached; `own` is our value, which counts only if we are a voter. */
  #reached(valueOf: (follower: Progress) => number, own: number): number {
    return reachedByMajority(this.#log.voters.map((voter) => {
      if (this.#isMe(voter)) return own;
      const follower = this.#followerOf(voter);
      return follower === null ? 0 : valueOf(follower);
    }));
  }

  /**
   * Asks all whether we still lead. When `confirmedRound` has reached the number that this returns, no other replica
   * led when it was called: `highWatermark` of that moment, or a later one, is the newest there was.
   */
  confirmLeadership(nowMs: number): number {
    this.#nowMs = nowMs;
    if (this.#role !== "leader") return this.#round;
    // The next heartbeat stays due: there a leader that hears nobody steps down, however often it is asked.
    this.#round += 1;
    if (this.#log.health !== "failed") this.followers.forEach((follower) => this.#sendHeartbeat(follower));
    return this.#round;
  }

  /** Hands leadership to `to` once it has everything. Takes no records until then. False: we do not lead, or `to` cannot. */
  transferTo(to: ReplicaId, nowMs: number): boolean {
    this.#nowMs = nowMs;
    if (this.#followerOf(to) === null || !this.#isVoter(to)) return false;
    this.#transfer = { to, untilMs: nowMs + LIMITS.raftElectionMs };
    this.#finishTransfer();
    return true;
  }

  /** Whether `to` could lead within a moment: it takes records, and has had all that was committed. */
  canTransferTo(to: ReplicaId): boolean {
    const follower = this.#isVoter(to) && this.#transfer === null ? this.#followerOf(to) : null;
    return follower !== null && follower.hasCaughtUp && !follower.isFull;
  }

  #finishTransfer(): void {
    const follower = this.#transfer === null ? null : this.#followerOf(this.#transfer.to);
    if (follower === null || follower.matchOffset < this.#log.endOffset) return;
    this.#send(follower.replica, { kind: "TimeoutNow", epoch: this.#epoch });
  }

  /** Hands leadership to the voter that has most, of equals to the one heard last. To be called until we lead no longer. */
  transferLeadership(nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#role !== "leader" || this.#transfer !== null) return;
    const [best] = this.followers.filter(({ replica }) => this.#isVoter(replica))
      .sort((one, other) => other.matchOffset - one.matchOffset || other.heardMs - one.heardMs);
    if (best !== undefined) this.transferTo(best.replica, nowMs);
  }

  // ---- Changes of voters ----

  /** Replicas that get the log and count in no majority. The leader feeds them; other roles remember them. */
  setLearners(learners: readonly ReplicaId[], nowMs: number): void {
    this.#nowMs = nowMs;
    this.#learners = learners;
    if (this.#role !== "leader") return;
    this.#updateFollowers();
    this.#beginRound();
  }

  /**
   * Appends a new voter set, which is in force at once, and returns the log's end behind it. Null: not now; ask again. One
   * change at a time, and the first only after a commit in our own epoch: else two leaders in turn could make sets whose
   * majorities have no replica in common. For the same reason one voter comes or goes at a time, except from a single voter.
   */
  changeVoters(next: VoterSet): Offset | null {
    const log = this.#log;
    const { voters, committedOffset } = log;
    if (this.#role !== "leader" || this.#transfer !== null || log.votersOffset > committedOffset) return null;
    if (log.health === "failed") return null;
    if (log.epochBefore(committedOffset) !== this.#epoch) {
      // The leader of an empty log has appended nothing that could be committed.
      if (log.endOffset === 0) log.appendLeaderChange(this.#epoch, this.#me);
      return null;
    }
    const added = next.filter((replica) => !this.#isVoter(replica));
    const removed = voters.length + added.length - next.length;
    assert(
      next.length > 0 && (voters.length === 1 || added.length + removed <= 1),
      "One voter comes or goes at a time",
    );
    if (added.some((replica) => this.#followerOf(replica)?.hasCaughtUp !== true)) return null;
    log.appendVoters(this.#epoch, next);
    this.#updateFollowers();
    return log.endOffset;
  }

  /**
   * The newest voter set is not durable here, and without it we would be the only voter. After a power loss we would elect
   * ourselves alone and miss what the others have committed. So until it is durable it is not sent, and nothing is committed.
   */
  get #mayForgetVoters(): boolean {
    const log = this.#log;
    if (log.isStoringVoters === true) return true;
    return log.votersOffset > log.durableOffset && log.votersAt(log.durableOffset).length === 1;
  }

  /** A power loss soon after a reset brings back the old log, with an earlier start. */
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

  // ---- What comes out ----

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
    assert(this.#role !== "leader" || !this.isSuspect, "A suspect replica is the leader");
    assert(this.#role === "leader" || this.followers.length === 0, "A replica that does not lead tracks followers");
  }
}
