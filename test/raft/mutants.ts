/**
 * Faults that a Raft group can have, each as a small change of the source, with the script that must find it. `random`: the
 * random runs must.
 */
import { type Mutant, mutant } from "../mutants/mutant.ts";

const GROUP = "src/raft/raft_group.ts";
const PROGRESS = "src/raft/progress.ts";
const QUORUM = "src/raft/quorum.ts";
const IDS = "src/base/ids.ts";

const planted = (name: string, finder: string, path: string, before: string, after: string): Mutant =>
  mutant(name, finder, [path, before, after]);

export const RAFT_MUTANTS: readonly Mutant[] = [
  // Repair
  planted(
    "a suspect's vote counts toward a majority",
    "suspect_vote_does_not_count",
    GROUP,
    "if (isSuspect) this.#suspectVotes.push(voter);",
    "",
  ),
  planted(
    "suspects never elect a leader",
    "suspect_majority_needs_every_voter",
    GROUP,
    "if (!isUnanimous && !isMajority(",
    "if (!isMajority(",
  ),
  planted(
    "a leader trusts its match offset over the follower's reply",
    "suspect_repaired_in_same_epoch",
    GROUP,
    "follower.rewind(commonOffset);",
    "",
  ),
  // Votes and elections
  planted(
    "a vote is told before it is stored",
    "a_vote_is_stored_before_it_is_told",
    GROUP,
    "const vote = this.#hasNewVote ?",
    "const vote = this.#hasNewVote && this.#role !== 'follower' ?",
  ),
  planted(
    "a second vote in one epoch",
    "a_replica_votes_once_an_epoch",
    GROUP,
    "(this.#votedFor === null || isSameReplica(this.#votedFor, from))",
    "true",
  ),
  planted(
    "a vote for an older log",
    "an_offset_is_written_twice",
    GROUP,
    "isGranted = isUpToDate && request.epoch === this.#epoch &&",
    "isGranted = request.epoch === this.#epoch &&",
  ),
  planted(
    "the longer log wins, whatever its epoch",
    "a_record_of_an_old_epoch_is_not_committed_by_counting",
    GROUP,
    "const isLogUpToDate = request.lastEpoch > lastEpoch ||",
    "const isLogUpToDate = request.endOffset > endOffset ||",
  ),
  planted(
    "half of the voters are a majority",
    "two_voters_elect_a_leader",
    QUORUM,
    "2 * count > total",
    "2 * count >= total",
  ),
  planted(
    "votes of an earlier election count",
    "a_vote_counts_for_one_election",
    GROUP,
    ": !isPreVote && epoch === this.#epoch;",
    ": !isPreVote;",
  ),
  planted(
    "a living leader is deposed",
    "leadership_is_handed_over",
    GROUP,
    "const hasLeader = !request.isTransfer &&",
    "const hasLeader = request.isTransfer &&",
  ),
  planted(
    "a removed replica disturbs the others",
    "a_removed_replica_disturbs_nobody",
    GROUP,
    "let isGranted = isUpToDate && !hasLeader && request.epoch",
    "let isGranted = request.epoch",
  ),
  planted(
    "a pre-vote begins an epoch",
    "a_pre_vote_changes_nothing",
    GROUP,
    "this.#requestVotes(this.#epoch + 1, true, false);",
    "this.#enterEpoch(this.#epoch + 1, null);\n    this.#requestVotes(this.#epoch, true, false);",
  ),
  planted(
    "a leader without a majority goes on",
    "a_leader_without_a_majority_steps_down",
    GROUP,
    "if (this.#nowMs - heardMs >= LIMITS.raftElectionMs + this.#beats.graceMs) return",
    "if (this.#nowMs - heardMs < 0) return",
  ),
  planted(
    "a learner campaigns",
    "suspect_election_with_uncommitted_removal",
    GROUP,
    "return this.#isVoter(this.#me) ||",
    "return true ||",
  ),
  planted(
    "an old leader hears no newer epoch",
    "random",
    GROUP,
    "if (reply.epoch > this.#epoch) return this.#follow(reply.epoch, null);",
    "",
  ),
  planted(
    "a late order to take over begins an election",
    "leadership_is_handed_over",
    GROUP,
    "if (isFromLeader && this.#isVoter(this.#me)",
    "if (this.#isVoter(this.#me)",
  ),

  // What is answered and committed
  planted(
    "records are answered from memory",
    "a_new_leader_is_ready_after_its_first_commit",
    GROUP,
    "this.#answered = Math.min(this.#matched, this.#log.durableOffset);",
    "this.#answered = this.#matched;",
  ),
  planted(
    "the leader counts itself before its disk has the records",
    "a_single_voter_waits_for_its_own_disk",
    GROUP,
    "follower.matchOffset, log.durableOffset);",
    "follower.matchOffset, log.endOffset);",
  ),
  planted(
    "a follower answers its own end",
    "a_leader_without_a_majority_steps_down",
    GROUP,
    "this.#answered = Math.min(this.#matched, this.#log.durableOffset);",
    "this.#answered = this.#log.durableOffset;",
  ),
  planted(
    "a follower commits by its own end",
    "a_follower_commits_only_what_equals_the_leaders_log",
    GROUP,
    "Math.min(commitOffset, this.#matched)",
    "Math.min(commitOffset, this.#log.endOffset)",
  ),
  planted(
    "what an earlier leader has matched counts",
    "a_leader_without_a_majority_steps_down",
    GROUP,
    "    this.#matched = this.#log.committedOffset;\n  }\n\n  /** Follows",
    "  }\n\n  /** Follows",
  ),
  planted(
    "an old epoch is committed by counting",
    "a_record_of_an_old_epoch_is_not_committed_by_counting",
    GROUP,
    "if (offset <= log.committedOffset || log.epochBefore(offset) !== this.#epoch) return;",
    "if (offset <= log.committedOffset) return;",
  ),
  planted(
    "a minority commits",
    "a_learner_votes_and_does_not_campaign",
    QUORUM,
    "values[values.length >> 1]!",
    "values[(values.length - 1) >> 1]!",
  ),
  planted(
    "a learner counts",
    "one_change_of_voters_at_a_time",
    GROUP,
    "return reachedByMajority(this.#log.voters.map((voter) => {",
    "return reachedByMajority([...this.#log.voters, ...this.#learners].map((voter) => {",
  ),
  planted(
    "a new leader is ready at once",
    "a_new_leader_is_ready_after_its_first_commit",
    GROUP,
    "(this.#electedAt === 0 || this.#log.committedOffset > this.#electedAt)",
    "true",
  ),
  planted(
    "a new leader appends nothing of its own",
    "an_old_leader_steps_down",
    GROUP,
    "if (this.#electedAt > 0) log.appendLeaderChange",
    "if (this.#electedAt < 0) log.appendLeaderChange",
  ),
  planted(
    "a leader confirms itself",
    "a_leader_confirms_that_it_still_leads",
    GROUP,
    "return this.#reached((follower) => follower.round, this.#round);",
    "return this.#round;",
  ),

  // Logs
  planted(
    "a late append cuts the log",
    "a_late_append_cuts_nothing",
    GROUP,
    "if (this.#hasBatch(batch)) {",
    "if (this.#hasBatch(batch) && endOffset === log.endOffset) {",
  ),
  planted(
    "the record before an append is not compared",
    "messages_of_an_old_epoch_change_nothing",
    GROUP,
    "if (prevOffset <= log.endOffset && log.epochBefore(prevOffset) === prevEpoch) return null;",
    "if (prevOffset <= log.endOffset) return null;",
  ),
  planted(
    "a late snapshot empties the log",
    "a_late_snapshot_changes_nothing",
    GROUP,
    "} else if (startOffset > log.committedOffset) {",
    "} else {",
  ),
  planted(
    "a new leader shows what was trimmed",
    "a_trim_counts_when_a_majority_has_it",
    GROUP,
    "if (start > log.trimmedTo) log.trimTo(start);",
    "",
  ),
  planted(
    "lost appends are not sent again",
    "lost_appends_are_sent_again",
    PROGRESS,
    "this.nextOffset = Math.max(nextOffset, this.matchOffset);",
    "",
  ),
  planted(
    "an order to begin again that empties a voter",
    "a_learner_behind_a_dropped_tombstone_begins_again",
    GROUP,
    "if (onlyAtEnd === log.endOffset && !this.#isVoter(this.#me)) {",
    "if (true) {",
  ),

  // Changes of voters
  planted(
    "a change of voters before a commit in the own epoch",
    "the_first_change_of_voters_waits_for_a_commit",
    GROUP,
    "if (log.epochBefore(committedOffset) !== this.#epoch) {",
    "if (log.endOffset === 0) {",
  ),
  planted(
    "two changes of voters at once",
    "one_change_of_voters_at_a_time",
    GROUP,
    " || log.votersOffset > committedOffset) return null;",
    ") return null;",
  ),
  planted(
    "a set that leaves one voter is sent before it is durable",
    "one_voter_grows_to_three",
    GROUP,
    "const upTo = this.#mayForgetVoters",
    "const upTo = false",
  ),
  planted(
    "a set that leaves one voter counts before it is durable",
    "one_voter_grows_to_three",
    GROUP,
    " || this.#mayForgetVoters) return;",
    ") return;",
  ),
  planted(
    "a replica made again counts as the old one",
    "a_replica_made_again_is_another_one",
    IDS,
    "one.node === other.node && one.incarnation === other.incarnation",
    "one.node === other.node",
  ),
  planted(
    "a learner that lacks records becomes a voter",
    "a_learner_becomes_a_voter_when_it_has_caught_up",
    GROUP,
    "if (added.some((replica) => this.#followerOf(replica)?.hasCaughtUp !== true)) return null;",
    "",
  ),
  planted(
    "a leader that removed itself leads on",
    "a_leader_removes_itself",
    GROUP,
    "if (this.#isVoter(this.#me) || log.votersOffset > offset) return;",
    "if (offset >= 0) return;",
  ),
];
