import { acknowledgedCommitted } from "./checkers/acknowledged_committed.ts";
import { commitDurability } from "./checkers/commit_durability.ts";
import { confirmedIsNewest } from "./checkers/confirmed_is_newest.ts";
import { durableSurvives } from "./checkers/durable_survives.ts";
import { epochStored } from "./checkers/epoch_stored.ts";
import { historiesReplayed } from "./checkers/histories_replayed.ts";
import { idsUsedOnce } from "./checkers/ids_used_once.ts";
import { leaderCompleteness } from "./checkers/leader_completeness.ts";
import { leaderOnlyAppends } from "./checkers/leader_only_appends.ts";
import { logMatching } from "./checkers/log_matching.ts";
import { majorityCommits } from "./checkers/majority_commits.ts";
import { offsetsInOrder } from "./checkers/offsets_in_order.ts";
import { oneChangeOfVoters } from "./checkers/one_change_of_voters.ts";
import { oneLeader } from "./checkers/one_leader.ts";
import { oneVote } from "./checkers/one_vote.ts";
import { readsCommitted } from "./checkers/reads_committed.ts";
import { readyLeaders } from "./checkers/ready_leaders.ts";
import { sameCommits } from "./checkers/same_commits.ts";
import { sameContent } from "./checkers/same_content.ts";
import { visibleEnd } from "./checkers/visible_end.ts";
import { logStartOffset } from "./checkers/log_start_offset.ts";
import { storedOnce } from "./checkers/stored_once.ts";
import { validAppendReplies } from "./checkers/valid_append_replies.ts";
import { validSnapshots } from "./checkers/valid_snapshots.ts";
import type { Ledger } from "./ledger.ts";
import type { ReplicaChecker } from "./replica_checker.ts";

/**
 * The invariants of a replicated partition, ordered by invariant number. Each run creates its own checker instances.
 */
export const REPLICA_CHECKERS: readonly ((ledger: Ledger) => ReplicaChecker)[] = [
  oneLeader,
  leaderOnlyAppends,
  logMatching,
  leaderCompleteness,
  sameCommits,
  epochStored,
  oneVote,
  offsetsInOrder,
  majorityCommits,
  commitDurability,
  acknowledgedCommitted,
  validAppendReplies,
  validSnapshots,
  oneChangeOfVoters,
  idsUsedOnce,
  confirmedIsNewest,
  readyLeaders,
  visibleEnd,
  sameContent,
  storedOnce,
  readsCommitted,
  logStartOffset,
  historiesReplayed,
  durableSurvives,
];
