import type { Scenario } from "./scenario.ts";
import { cleanShutdown } from "./scenarios/clean_shutdown.ts";
import { compact, lsmLogCompact } from "./scenarios/compact.ts";
import { engines } from "./scenarios/engines.ts";
import { failedSync } from "./scenarios/failed_sync.ts";
import { fullDisk } from "./scenarios/full_disk.ts";
import { idempotentRollback } from "./scenarios/idempotent_rollback.ts";
import { idempotentProduce } from "./scenarios/idempotent_produce.ts";
import { idempotencyKey } from "./scenarios/idempotency_key.ts";
import { ifMatch } from "./scenarios/if_match.ts";
import { journal, journalFailures, journalTruncation } from "./scenarios/journal.ts";
import { keyLookup, keyLookupLsm } from "./scenarios/key_lookup.ts";
import { metadataSnapshot } from "./scenarios/metadata_snapshot.ts";
import { offsetCommits } from "./scenarios/offset_commits.ts";
import { produce } from "./scenarios/produce.ts";
import { recovery } from "./scenarios/recovery.ts";
import { retention } from "./scenarios/retention.ts";
import { roll } from "./scenarios/roll.ts";
import { topicChange } from "./scenarios/topic_change.ts";
import { topicCreate } from "./scenarios/topic_create.ts";
import { topicDelete } from "./scenarios/topic_delete.ts";
import { lsmLogTruncation } from "./scenarios/lsm_log_truncation.ts";
import { lsmLogRecovery } from "./scenarios/lsm_log_recovery.ts";
import { lsmLogTrim } from "./scenarios/lsm_log_trim.ts";
import { journalTransactions, lsmLogTransactions, transactionLog } from "./scenarios/transaction_log.ts";
import { trim } from "./scenarios/trim.ts";
import { trimAfterCleanShutdown } from "./scenarios/trim_after_clean_shutdown.ts";
import { truncate } from "./scenarios/truncate.ts";

export const SCENARIOS: readonly Scenario[] = [
  produce,
  roll,
  truncate,
  trim,
  trimAfterCleanShutdown,
  retention,
  topicCreate,
  topicDelete,
  topicChange,
  ifMatch,
  idempotentProduce,
  idempotentRollback,
  idempotencyKey,
  offsetCommits,
  failedSync,
  fullDisk,
  cleanShutdown,
  recovery,
  journal,
  journalTruncation,
  journalFailures,
  metadataSnapshot,
  compact,
  lsmLogCompact,
  lsmLogTruncation,
  lsmLogRecovery,
  lsmLogTrim,
  transactionLog,
  journalTransactions,
  lsmLogTransactions,
  keyLookup,
  keyLookupLsm,
  engines,
  ...[
    produce,
    trim,
    topicCreate,
    topicDelete,
    topicChange,
    idempotentProduce,
    idempotentRollback,
    failedSync,
    fullDisk,
    cleanShutdown,
    recovery,
  ].map(onLsmEngine),
];

/** The same scenario with its topics in the LSM engine. */
function onLsmEngine({ name, prepare }: Scenario): Scenario {
  return { name: `broker_lsm_${name}`, prepare: (seed) => prepare(seed, "lsm") };
}

/**
 * The scenarios that also have a corruption run. Together they cover sealed segments, epochs, trims, multiple
 * partitions and producers.
 */
export const CORRUPTION_SCENARIOS: readonly Scenario[] = [
  produce,
  roll,
  truncate,
  journalTruncation,
  trim,
  cleanShutdown,
  idempotentProduce,
  compact,
];
