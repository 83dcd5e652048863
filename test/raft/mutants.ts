/** Raft bugs as small source edits, each with the script that must detect it, or `random` for the random runs. */
import { type Mutant, mutant } from "../mutants/mutant.ts";

const GROUP = "src/raft/raft_group.ts";
const PROGRESS = "src/raft/progress.ts";
const QUORUM = "src/raft/quorum.ts";
const IDS = "src/base/ids.ts";

const raftMutant = (name: string, detector: string, path: string, before: string, after: string): Mutant =>
  mutant(name, detector, [path, before, after]);

export const RAFT_MUTANTS: readonly Mutant[] = [
  // Repair
  raftMutant(
    "a suspect's vote counts toward a majority",
    "suspect_vote_does_not_count",
    GROUP,
    "if (isSuspect) this.#suspectVotes.push(voter);",
    "",
  ),
  raftMutant(
    "suspects never elect a leader",
    "suspect_majority_needs_every_voter",
    GROUP,
    "if (!isUnanimous && !isMajority(",
    "if (!isMajority(",
  ),
  raftMutant(
    "a leader trusts its match offset over the follower's reply",
    "suspect_repaired_in_same_epoch",
    GROUP,
    "follower.rewind(commonOffset);",
    "",
  ),
  // Votes and elections
  raftMutant(
    "a vote is sent before it is persisted",
    "vote_persisted_before_reply",
    GROUP,
    "const vote = this.#hasNewVote ?",
    "const vote = this.#hasNewVote && this.#role !== 'follower' ?",
  ),
  raftMutant(
    "a replica votes twice in one epoch",
    "vote_once_per_epoch",
    GROUP,
    "(this.#votedFor === null || isSameReplica(this.#votedFor, from))",
    "true",
  ),
  raftMutant(
    "a replica votes for an out-of-date log",
    "ack_waits_for_overwritten_offset",
    GROUP,
    "isGranted = isUpToDate && request.epoch === this.#epoch &&",
    "isGranted = request.epoch === this.#epoch &&",
  ),
  raftMutant(
    "the longer log wins regardless of its epoch",
    "commit_only_in_current_epoch",
    GROUP,
    "const isLogUpToDate = request.lastEpoch > lastEpoch ||",
    "const isLogUpToDate = request.endOffset > endOffset ||",
  ),
  raftMutant(
    "half of the voters are a majority",
    "election_with_two_voters",
    QUORUM,
    "2 * count > total",
    "2 * count >= total",
  ),
  raftMutant(
    "votes of an earlier election count",
    "vote_counts_for_one_election",
    GROUP,
    ": !isPreVote && epoch === this.#epoch;",
    ": !isPreVote;",
  ),
  raftMutant(
    "a live leader is deposed",
    "transfer_leadership",
    GROUP,
    "const hasLeader = !request.isTransfer &&",
    "const hasLeader = request.isTransfer &&",
  ),
  raftMutant(
    "a removed replica disrupts the group",
    "membership_removed_replica_cannot_disrupt",
    GROUP,
    "let isGranted = isUpToDate && !hasLeader && request.epoch",
    "let isGranted = request.epoch",
  ),
  raftMutant(
    "a pre-vote starts a new epoch",
    "pre_vote_keeps_epoch",
    GROUP,
    "this.#requestVotes(this.#epoch + 1, true, false);",
    "this.#enterEpoch(this.#epoch + 1, null);\n    this.#requestVotes(this.#epoch, true, false);",
  ),
  raftMutant(
    "a leader without a quorum does not step down",
    "check_quorum_leader_steps_down",
    GROUP,
    "if (this.#nowMs - quorumContactMs >= LIMITS.raftElectionMs + this.#heartbeats.graceMs) {",
    "if (this.#nowMs - quorumContactMs < 0) {",
  ),
  raftMutant(
    "a learner campaigns",
    "suspect_election_with_uncommitted_removal",
    GROUP,
    "return this.#isVoter(this.#me) ||",
    "return true ||",
  ),
  raftMutant(
    "a stale leader ignores a higher epoch in a reply",
    "random",
    GROUP,
    "if (reply.epoch > this.#epoch) return this.#becomeFollower(reply.epoch, null);",
    "",
  ),
  raftMutant(
    "a delayed TimeoutNow starts an election",
    "transfer_leadership",
    GROUP,
    "if (isFromLeader && this.#isVoter(this.#me)",
    "if (this.#isVoter(this.#me)",
  ),

  // Acknowledgements and commits
  raftMutant(
    "records are acknowledged before they are durable",
    "leader_ready_after_first_commit",
    GROUP,
    "this.#ackedOffset = Math.min(this.#matched, this.#log.durableOffset);",
    "this.#ackedOffset = this.#matched;",
  ),
  raftMutant(
    "the leader counts its own copy before it is durable",
    "single_voter_waits_for_sync",
    GROUP,
    "follower.matchOffset, log.durableOffset);",
    "follower.matchOffset, log.endOffset);",
  ),
  raftMutant(
    "a follower acknowledges its log end instead of the matched offset",
    "check_quorum_leader_steps_down",
    GROUP,
    "this.#ackedOffset = Math.min(this.#matched, this.#log.durableOffset);",
    "this.#ackedOffset = this.#log.durableOffset;",
  ),
  raftMutant(
    "a follower commits up to its log end instead of the matched offset",
    "commit_limited_to_matched_offset",
    GROUP,
    "Math.min(commitOffset, this.#matched)",
    "Math.min(commitOffset, this.#log.endOffset)",
  ),
  raftMutant(
    "the matched offset of an earlier leader is kept",
    "check_quorum_leader_steps_down",
    GROUP,
    "    this.#matched = this.#log.committedOffset;\n  }\n\n  /** Becomes",
    "  }\n\n  /** Becomes",
  ),
  raftMutant(
    "a record of an earlier epoch is committed by counting replicas",
    "commit_only_in_current_epoch",
    GROUP,
    "if (offset <= log.committedOffset || log.epochBefore(offset) !== this.#epoch) return;",
    "if (offset <= log.committedOffset) return;",
  ),
  raftMutant(
    "a minority commits",
    "learner_votes_but_never_campaigns",
    QUORUM,
    "values[values.length >> 1]!",
    "values[(values.length - 1) >> 1]!",
  ),
  raftMutant(
    "a learner counts toward the quorum",
    "membership_one_change_at_a_time",
    GROUP,
    "return reachedByMajority(this.#log.voters.map((voter) => {",
    "return reachedByMajority([...this.#log.voters, ...this.#learners].map((voter) => {",
  ),
  raftMutant(
    "a new leader is ready before its first commit",
    "leader_ready_after_first_commit",
    GROUP,
    "(this.#electedAt === 0 || this.#log.committedOffset > this.#electedAt)",
    "true",
  ),
  raftMutant(
    "a new leader appends no LeaderChange record",
    "stale_leader_steps_down",
    GROUP,
    "if (this.#electedAt > 0) log.appendLeaderChange",
    "if (this.#electedAt < 0) log.appendLeaderChange",
  ),
  raftMutant(
    "a leader confirms its leadership without a quorum",
    "read_index_confirms_leadership",
    GROUP,
    "return this.#quorumValue((follower) => follower.round, this.#round);",
    "return this.#round;",
  ),

  // Logs
  raftMutant(
    "a delayed append truncates the log",
    "duplicate_append_does_not_truncate",
    GROUP,
    "if (this.#hasBatch(batch)) {",
    "if (this.#hasBatch(batch) && endOffset === log.endOffset) {",
  ),
  raftMutant(
    "the log matching check is skipped",
    "stale_epoch_messages_rejected",
    GROUP,
    "if (prevOffset <= log.endOffset && log.epochBefore(prevOffset) === prevEpoch) return null;",
    "if (prevOffset <= log.endOffset) return null;",
  ),
  raftMutant(
    "a delayed snapshot empties the log",
    "duplicate_snapshot_ignored",
    GROUP,
    "} else if (startOffset > log.committedOffset) {",
    "} else {",
  ),
  raftMutant(
    "a new leader exposes trimmed records",
    "trim_survives_leader_change",
    GROUP,
    "if (start > log.trimmedTo) log.trimTo(start);",
    "",
  ),
  raftMutant(
    "lost appends are not retransmitted",
    "lost_appends_retransmitted",
    PROGRESS,
    "this.nextOffset = Math.max(nextOffset, this.matchOffset);",
    "",
  ),
  raftMutant(
    "a learner reset is applied unconditionally",
    "learner_reset_after_dropped_tombstone",
    GROUP,
    "if (onlyAtEnd === log.endOffset && !this.#isVoter(this.#me)) {",
    "if (true) {",
  ),

  // Membership changes
  raftMutant(
    "a membership change starts before a commit in the current epoch",
    "membership_waits_for_first_commit",
    GROUP,
    "if (log.epochBefore(committedOffset) !== this.#epoch) {",
    "if (log.endOffset === 0) {",
  ),
  raftMutant(
    "two membership changes are pending concurrently",
    "membership_one_change_at_a_time",
    GROUP,
    " || log.votersOffset > committedOffset) return null;",
    ") return null;",
  ),
  raftMutant(
    "a sole voter sends a new voter set before it is durable",
    "membership_one_voter_to_three",
    GROUP,
    "const upTo = this.#mayForgetVoters",
    "const upTo = false",
  ),
  raftMutant(
    "a sole voter commits with a new voter set before it is durable",
    "membership_one_voter_to_three",
    GROUP,
    " || this.#mayForgetVoters) return;",
    ") return;",
  ),
  raftMutant(
    "a recreated replica counts as the old incarnation",
    "membership_recreated_replica_has_new_id",
    IDS,
    "one.node === other.node && one.incarnation === other.incarnation",
    "one.node === other.node",
  ),
  raftMutant(
    "a lagging learner is promoted",
    "learner_promoted_when_caught_up",
    GROUP,
    "if (added.some((replica) => this.#followerOf(replica)?.hasCaughtUp !== true)) return null;",
    "",
  ),
  raftMutant(
    "a removed leader does not step down",
    "membership_leader_removes_itself",
    GROUP,
    "if (this.#isVoter(this.#me) || log.votersOffset > offset) return;",
    "if (offset >= 0) return;",
  ),
];
