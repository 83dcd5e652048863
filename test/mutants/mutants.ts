/**
 * All mutants, starting with those of the segment log and the broker. Each lists the crash scenarios or tests that must
 * detect it. A surviving mutant indicates a gap in the tests.
 */

import { BACKUP_MUTANTS } from "./backup_mutants.ts";
import { COMPACTION_MUTANTS } from "./compaction_mutants.ts";
import { CONSUMER_GROUP_MUTANTS } from "./consumer_group_mutants.ts";
import { DEDUP_MUTANTS } from "./dedup_mutants.ts";
import { SCHEDULER_MUTANTS } from "./scheduler_mutants.ts";
import { STREAM_MUTANTS } from "./stream_mutants.ts";
import { EDGE_MUTANTS } from "./edge_mutants.ts";
import { JOURNAL_MUTANTS } from "./journal_mutants.ts";
import { KEY_INDEX_MUTANTS } from "./key_index_mutants.ts";
import { type Mutant, mutant } from "./mutant.ts";
import { PUSH_MUTANTS } from "./push_mutants.ts";
import { QUEUE_MUTANTS } from "./queue_mutants.ts";
import { REPLICA_MUTANTS } from "./replica_mutants.ts";
import { LSM_LOG_MUTANTS } from "./lsm_log_mutants.ts";
import { TRANSACTION_MUTANTS } from "./transaction_mutants.ts";
import { TOKEN_MUTANTS } from "./token_mutants.ts";
import { TRANSACTION_LOG_MUTANTS } from "./transaction_log_mutants.ts";
import { LSM_MUTANTS } from "./lsm_mutants.ts";

const RECOVERY = "src/storage/segments/recover_segments.ts";
const LOG = "src/storage/partition_log.ts";
const STORAGE = "src/storage/segments/segment_storage.ts";
const READER = "src/storage/segments/segment_reader.ts";
const REPLICA = "src/cluster/local_replica.ts";
const STORE = "src/cluster/partition_store.ts";
const CONTROLLER = "src/partitions/controller/topic_controller.ts";
const REPLICA_FILES = "src/partitions/replica_files.ts";
const RECONCILER = "src/partitions/replica_reconciler.ts";
const PRODUCERS = "src/storage/producer_states.ts";
const GROUP = "src/coordinator/group/group.ts";

export const MUTANTS: readonly Mutant[] = [
  mutant("ack before fsync", "produce", [
    "src/cluster/commit_policy.ts",
    `=== "fsync" ? this.#log.durableOffset : this.#log.writtenOffset`,
    `=== "never" ? this.#log.durableOffset : this.#log.writtenOffset`,
  ]),
  mutant("fetch returns records above the high watermark", "produce", [
    REPLICA,
    "maxBytes, upTo: this.#log.committedOffset });",
    "maxBytes, upTo: this.#log.endOffset });",
  ]),
  mutant("failed fsync is retried", "failed_sync", [
    STORAGE,
    `this.#orFail(() => this.active.file.sync());`,
    `this.#orFail(() => this.active.file.sync().catch(() => this.active.file.sync()));`,
  ]),
  mutant("no directory fsync on segment roll", "roll", [
    STORAGE,
    `await this.#orFail(() => this.disk.syncDirectory(this.directory));`,
    ``,
  ]),
  mutant("no directory fsync on topic creation", "topic_create", [
    REPLICA_FILES,
    `    await store.syncEntries(entry.engine);\n`,
    ``,
  ]),
  mutant("offset index entry not validated", "roll", [
    READER,
    `if (indexedOffset !== null && (isInvalid ||`,
    `if (indexedOffset === -2 && (isInvalid ||`,
  ]),
  mutant("time index entry not validated", "roll produce clean_shutdown", [
    READER,
    `exists = batch.lastOffset === lastOffset && batch.maxTimestamp === maxTimestamp;`,
    `exists = true;`,
  ]),
  mutant("corruption treated as a torn write", "clean_shutdown roll", [
    RECOVERY,
    `if (end.error !== null && end.position < trusted.bytes) throw corruption`,
    `if (end.error !== null && end.position < 0) throw corruption`,
  ]),
  mutant("torn write treated as corruption", "recovery produce", [
    RECOVERY,
    `if (end.error !== null && end.position < trusted.bytes) throw corruption`,
    `if (end.error !== null) throw corruption`,
  ]),
  mutant("checksum not verified on read", "roll clean_shutdown", [
    READER,
    `{ verifyCrc: true,`,
    `{ verifyCrc: false,`,
  ]),
  mutant("leader epoch not verified on read", "truncate", [
    STORAGE,
    `if (leaderEpoch === known) continue;`,
    `if (leaderEpoch !== -2) continue;`,
  ]),
  mutant("write acknowledged despite a full disk", "full_disk", [
    STORAGE,
    `await active.file.writeAt(active.sizeBytes, slices);`,
    `await active.file.writeAt(active.sizeBytes, slices)
      .catch((thrown) => { if (thrown.code !== "no_space") throw thrown; });`,
  ]),
  mutant("boot id not persisted before the first write", "clean_shutdown", [
    "src/storage/node_state.ts",
    `      state.#setBootId();\n      await file.store(0);\n`,
    ``,
  ]),
  mutant("epoch checkpoint not written before the recovery point", "truncate", [
    STORAGE,
    `      await storeLeaderEpochs(this.disk, this.directory, epochs);\n`,
    ``,
  ]),
  mutant("epoch checkpoint not synced", "truncate topic_create", [
    "src/storage/file_io.ts",
    `    await file.sync();\n`,
    ``,
  ]),
  mutant("no directory fsync after a rename", "truncate topic_create", [
    "src/storage/file_io.ts",
    `  await disk.syncDirectory(directory);\n`,
    ``,
  ]),
  mutant("recovery point covers uncommitted records", "truncate", [
    LOG,
    `return Math.min(this.#committedOffset, this.#durableOffset);`,
    `return this.#durableOffset;`,
  ]),
  mutant("truncation does not lower the end offset of the in-flight write", "truncate", [
    LOG,
    `    this.#writeCovers = Math.min(this.#writeCovers, offset);\n`,
    ``,
  ]),
  mutant("truncation not synced", "truncate", [STORAGE, `await target.file.sync();`, ``]),
  mutant("recovered tail not rewritten", "failed_sync", [
    RECOVERY,
    `      await rewriteRange(segment.file, start, segment.sizeBytes);\n`,
    ``,
  ]),
  mutant("recovered tail not synced", "recovery produce", [
    RECOVERY,
    `      await rewriteRange(segment.file, start, segment.sizeBytes);
      await segment.file.sync();`,
    `      await rewriteRange(segment.file, start, segment.sizeBytes);`,
  ]),
  mutant("recovery point written before the log is synced", "produce", [
    LOG,
    `      await this.#storage.sync();\n`,
    `      await this.#storage.checkpoint(this.#writtenOffset, 0);
      await this.#storage.sync();\n`,
  ]),
  mutant("recovery point not synced", "trim truncate", [
    "src/storage/recovery_point.ts",
    `await this.#file.sync();`,
    ``,
  ]),
  mutant("trim deletes segments before writing the recovery point", "trim", [
    STORAGE,
    `    await this.#storeCheckpoint(checkpointOffset, { logStartOffset: startOffset }, "both");`,
    `    this.startOffset = startOffset;
    await this.#removeTrimmed();
    await this.#storeCheckpoint(checkpointOffset, { logStartOffset: startOffset }, "both");`,
  ]),
  mutant("recovery deletes trimmed segments before the recovery point is durable", "trim retention", [
    RECOVERY,
    `    if (this.#pointWasLost) await file.writeBoth(this.#trusted);`,
    `    for (const segment of this.#trimmed) await segment.remove();
    if (this.#pointWasLost) await file.writeBoth(this.#trusted);`,
  ]),
  mutant(
    "clean recovery point not synced before recovery completes a trim",
    "test/storage/segments/log_edges.test.ts",
    [
      RECOVERY,
      `else if (this.#trimmed.length > 0 || !this.#trusted.clean) await`,
      `else if (!this.#trusted.clean) await`,
    ],
  ),
  mutant("gaps between trimmed segments treated as corruption", "trim", [
    RECOVERY,
    `    this.#excludeTrimmed();\n`,
    ``,
  ]),
  mutant("topic record committed before the partition directories exist", "topic_create", [
    CONTROLLER,
    `if (!isStandalone) return await`,
    `return await`,
  ]),
  mutant("topic files deleted before the delete record is committed", "topic_delete", [
    RECONCILER,
    `  async open(): Promise<OpenReport> {`,
    `  removeEarly = (name: string) => this.#files.remove(this.#topics.get(name)!.entry);
  async open(): Promise<OpenReport> {`,
  ], [
    CONTROLLER,
    `      await this.#commit(() => {\n`,
    `      await local.removeEarly(name);\n      await this.#commit(() => {\n`,
  ]),
  mutant("recreated topic reuses the deleted topic's directory", "topic_delete", [
    STORE,
    `    await this.#clearPath(location.directory);\n`,
    ``,
  ], [
    RECONCILER,
    `      await this.#files.remove(entry);\n`,
    ``,
  ]),
  mutant("failed write not truncated", "full_disk", [
    STORAGE,
    `await active.file.truncate(active.sizeBytes);`,
    ``,
  ]),
  mutant("truncation after a failed write not synced", "full_disk", [STORAGE, `      await active.file.sync();\n`, ``]),
  mutant("sealed segment not synced on roll", "roll", [
    STORAGE,
    `    await this.#syncActive();\n    await sealed.finishIndexes();`,
    `    await sealed.finishIndexes();`,
  ]),
  mutant("metadata log trimmed before its snapshot is durable", "metadata_snapshot", [
    "src/metadata/metadata_log.ts",
    `    const parts = splitIntoParts(records);`,
    `    await this.#partition.trimBefore(from);
    const parts = splitIntoParts(records);`,
  ]),
  mutant("duplicate batch acknowledged before the original is durable", "idempotent_produce", [
    REPLICA,
    `if (endOffset <= this.#log.committedOffset) return Promise.resolve();`,
    `if (endOffset > 0) return Promise.resolve();`,
  ]),
  mutant("producer state not rolled back on truncation", "idempotent_rollback", [
    LOG,
    `    this.producers.rollBackTo(offset);\n`,
    ``,
  ]),
  mutant("duplicate detection checks only the producer's last batch", "idempotent_produce", [
    PRODUCERS,
    `      const original = known.batches.find((each) =>`,
    `      const original = known.batches.slice(-1).find((each) =>`,
  ]),
  mutant("producer snapshot checksum not verified", "idempotent_produce", [
    "src/storage/producer_snapshot.ts",
    `version !== VERSION || crc !== crc32c(bytes, CRC_START)) return null;`,
    `version !== VERSION || crc === -1) return null;`,
  ]),
  mutant("producer snapshot stores only the last batch", "idempotent_produce", [
    "src/storage/producer_snapshot.ts",
    `    for (const batch of batches) {
      writer.bigInt64(producerId);`,
    `    for (const batch of batches.slice(-1)) {
      writer.bigInt64(producerId);`,
  ], [
    "src/storage/producer_snapshot.ts",
    `states.reduce((sum, { batches }) => sum + batches.length, 0)`,
    `states.length`,
  ]),
  mutant("producer state restored without replaying the log after the snapshot", "idempotent_produce", [
    RECOVERY,
    `if (batch.baseOffset < from) {`,
    `if (batch.baseOffset < from + 1e9) {`,
  ]),
  ...CONSUMER_GROUP_MUTANTS,
  ...DEDUP_MUTANTS,
  ...SCHEDULER_MUTANTS,
  ...STREAM_MUTANTS,
  ...BACKUP_MUTANTS,
  ...COMPACTION_MUTANTS,
  mutant("committed offset visible before it is durable", "offset_commits", [
    GROUP,
    `    this.offsets.beginCommit(offsets);
`,
    `    this.offsets.beginCommit(offsets);
    for (const { topic, partition, committed } of offsets) this.offsets.apply(topic, partition, committed);
`,
  ]),
  mutant("group assignment sent before it is durable", "offset_commits", [
    "src/coordinator/group/group_state_machine.ts",
    `    const acknowledged = this.#log.append(records, { reloadOnFailure, sync });`,
    `    let acknowledged = this.#log.append(records, { reloadOnFailure, sync });
    acknowledged.catch(() => {});
    if (records[0]?.type === "group") acknowledged = Promise.resolve();`,
  ]),
  mutant("offset tombstones ignored at startup", "offset_commits", [
    GROUP,
    `    if (record.type === "offset") this.offsets.apply`,
    `    if (record.type === "offset" && record.value !== null) this.offsets.apply`,
  ]),
  ...LSM_MUTANTS,
  ...LSM_LOG_MUTANTS,
  ...JOURNAL_MUTANTS,
  ...TRANSACTION_LOG_MUTANTS,
  ...TRANSACTION_MUTANTS,
  ...KEY_INDEX_MUTANTS,
  ...REPLICA_MUTANTS,
  ...PUSH_MUTANTS,
  ...EDGE_MUTANTS,
  ...QUEUE_MUTANTS,
  ...TOKEN_MUTANTS,
];
