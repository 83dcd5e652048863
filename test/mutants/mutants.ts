/**
 * Bugs that a log can have, each as a small change of the source, with the scenarios of the crash harness that must find
 * it. A mutant that survives means that the tests are blind there.
 */

import { COMPACTION_MUTANTS } from "./compaction_mutants.ts";
import { EDGE_MUTANTS } from "./edge_mutants.ts";
import { KEY_INDEX_MUTANTS } from "./key_index_mutants.ts";
import { type Mutant, mutant } from "./mutant.ts";
import { REPLICA_MUTANTS } from "./replica_mutants.ts";
import { TREE_LOG_MUTANTS } from "./lsm_log_mutants.ts";
import { TREE_MUTANTS } from "./lsm_mutants.ts";

const RECOVERY = "src/storage/segments/recover_segments.ts";
const LOG = "src/storage/partition_log.ts";
const FILES = "src/storage/segments/segment_storage.ts";
const READER = "src/storage/segments/segment_reader.ts";
const REPLICA = "src/cluster/local_replica.ts";
const STORE = "src/cluster/partition_store.ts";
const CONTROLLER = "src/partitions/controller/topic_controller.ts";
const REPLICA_FILES = "src/partitions/replica_files.ts";
const LOCAL = "src/partitions/replica_reconciler.ts";
const PRODUCERS = "src/storage/producer_states.ts";
const GROUP = "src/coordinator/group/classic_group.ts";
const KEYED = "src/coordinator/idempotency/idempotency_state_machine.ts";

export const MUTANTS: readonly Mutant[] = [
  mutant("ack before fsync", "produce", [
    "src/cluster/commit_policy.ts",
    `=== "fsync" ? this.#log.durableOffset : this.#log.writtenOffset`,
    `=== "never" ? this.#log.durableOffset : this.#log.writtenOffset`,
  ]),
  mutant("high watermark before the records are stored", "produce", [
    REPLICA,
    "maxBytes, upTo: this.#log.committedOffset });",
    "maxBytes, upTo: this.#log.endOffset });",
  ]),
  mutant("fsync tried again after a failure", "failed_sync", [
    FILES,
    `return this.#exclusively(() => this.#orFail(() => this.active.file.sync()));`,
    `const sync = () => this.active.file.sync();
    return this.#exclusively(() => this.#orFail(() => sync().catch(sync)));`,
  ]),
  mutant("no directory fsync at a roll", "roll", [
    FILES,
    `await this.#orFail(() => this.disk.syncDirectory(this.directory));`,
    ``,
  ]),
  mutant("no directory fsync at a topic's creation", "topic_create", [
    REPLICA_FILES,
    `    await store.syncEntries(entry.engine);\n`,
    ``,
  ]),
  mutant("index trusted without a check", "roll", [
    READER,
    `if (indexedOffset !== null && (isInvalid ||`,
    `if (indexedOffset === -2 && (isInvalid ||`,
  ]),
  mutant("time index trusted without a check", "roll produce clean_shutdown", [
    READER,
    `exists = batch.lastOffset === lastOffset && batch.maxTimestamp === maxTimestamp;`,
    `exists = true;`,
  ]),
  mutant("corruption taken for a torn tail", "clean_shutdown roll", [
    RECOVERY,
    `if (end.fault !== null && end.position < trusted.bytes) throw corruption`,
    `if (end.fault !== null && end.position < 0) throw corruption`,
  ]),
  mutant("torn tail taken for corruption", "recovery produce", [
    RECOVERY,
    `if (end.fault !== null && end.position < trusted.bytes) throw corruption`,
    `if (end.fault !== null) throw corruption`,
  ]),
  mutant("checksum not verified on read", "roll clean_shutdown", [
    READER,
    `{ verifyCrc: true,`,
    `{ verifyCrc: false,`,
  ]),
  mutant("epoch not verified on read", "truncate", [
    FILES,
    `if (leaderEpoch === known) continue;`,
    `if (leaderEpoch !== -2) continue;`,
  ]),
  mutant("full disk acknowledged", "full_disk", [
    FILES,
    `await active.file.writeAt(active.sizeBytes, group.map((batch) => batch.bytes));`,
    `await active.file.writeAt(active.sizeBytes, group.map((batch) => batch.bytes))
      .catch((thrown) => { if (thrown.code !== "no_space") throw thrown; });`,
  ]),
  mutant("a run's id not stored before its first write", "clean_shutdown", [
    "src/storage/node_state.ts",
    `      state.#setBootId();\n      await file.store(0);\n`,
    ``,
  ]),
  mutant("epoch checkpoint not stored before the recovery point", "truncate", [
    FILES,
    `      await storeLeaderEpochs(this.disk, this.directory, epochs);\n`,
    ``,
  ]),
  mutant("epoch checkpoint not synced", "truncate topic_create", [
    "src/storage/file_io.ts",
    `    await file.sync();\n`,
    ``,
  ]),
  mutant("renamed file without a directory fsync", "truncate topic_create", [
    "src/storage/file_io.ts",
    `  await disk.syncDirectory(directory);\n`,
    ``,
  ]),
  mutant("a checkpoint of what may still be truncated", "truncate", [
    LOG,
    `return Math.min(this.#committedOffset, this.#durableOffset);`,
    `return this.#durableOffset;`,
  ]),
  mutant("a truncation does not lower what the running write proves", "truncate", [
    LOG,
    `    this.#writeCovers = Math.min(this.#writeCovers, offset);\n`,
    ``,
  ]),
  mutant("truncation not synced", "truncate", [FILES, `await target.file.sync();`, ``]),
  mutant("kept tail not written again", "failed_sync", [
    RECOVERY,
    `await rewriteRange(segment, start);`,
    `await segment.file.sync();`,
  ]),
  mutant("kept tail not synced again", "recovery produce", [
    "src/storage/segments/rewrite_range.ts",
    `  await segment.file.sync();\n}`,
    `}`,
  ]),
  mutant("recovery point written before the sync it describes", "produce", [
    LOG,
    `      await this.#storage.sync();\n`,
    `      await this.#storage.checkpoint(this.#writtenOffset, true);
      await this.#storage.sync();\n`,
  ]),
  mutant("recovery point not synced", "trim truncate", [
    "src/storage/recovery_point.ts",
    `await this.#file.sync();`,
    ``,
  ]),
  mutant("trim removes files before the recovery point", "trim", [
    FILES,
    `    // In both slots: the older one would ask for segments that are removed now.`,
    `          this.startOffset = startOffset;
          await this.#removeTrimmed();`,
  ]),
  mutant("trim finished by a start before its recovery point is durable", "trim retention", [
    RECOVERY,
    `    // The slot may not be synced yet. Nothing is appended, and nothing below the log start goes, before`,
    `    for (const segment of this.#trimmed) await segment.remove();
    //`,
  ]),
  mutant("clean recovery point not made durable before a trim is finished", "test/storage/segments/log_edges.test.ts", [
    RECOVERY,
    `else if (this.#trimmed.length > 0 || !this.#trusted.clean) await`,
    `else if (!this.#trusted.clean) await`,
  ]),
  mutant("holes among trimmed segments taken for damage", "trim", [RECOVERY, `    this.#excludeTrimmed();\n`, ``]),
  mutant("metadata record before the directories", "topic_create", [
    CONTROLLER,
    `if (!isAlone) return await`,
    `return await`,
  ]),
  mutant("files removed before the delete record", "topic_delete", [
    LOCAL,
    `  /** Opens the replicas of the topics`,
    `  removeEarly = (name: string) => this.#files.remove(this.#topics.get(name)!.entry);\n  /**`,
  ], [
    CONTROLLER,
    `      await this.#commit(() => {\n`,
    `      await local.removeEarly(name);\n      await this.#commit(() => {\n`,
  ]),
  mutant("a deleted topic's directory taken over by its successor", "topic_delete", [
    STORE,
    `    await this.#makeWay(location.directory);\n`,
    ``,
  ], [
    LOCAL,
    `      await this.#files.remove(entry);\n`,
    ``,
  ]),
  mutant("a failed write's bytes not cut back", "full_disk", [
    FILES,
    `await active.file.truncate(active.sizeBytes);`,
    ``,
  ]),
  mutant("a failed write's cut not synced", "full_disk", [FILES, `      await active.file.sync();\n`, ``]),
  mutant("roll without a sync of the sealed segment", "roll", [
    FILES,
    `    await this.#orFail(() => sealed.file.sync());\n`,
    ``,
  ]),
  mutant("snapshot trims the metadata log before it is durable", "metadata_snapshot", [
    "src/metadata/metadata_log.ts",
    `    const parts = partsOf(records);`,
    `    await this.#partition.trimBefore(from);
    const parts = partsOf(records);`,
  ]),
  mutant("a retry acknowledged before its original is durable", "idempotent_produce", [
    REPLICA,
    `if (endOffset <= this.#log.committedOffset) return Promise.resolve();`,
    `if (endOffset > 0) return Promise.resolve();`,
  ]),
  mutant("producers not taken back with a cut", "idempotent_rollback", [
    LOG,
    `    this.producers.rollBackTo(offset);\n`,
    ``,
  ]),
  mutant("only the last batch of a producer is remembered", "idempotent_produce", [
    PRODUCERS,
    `      const original = known.batches.find((each) =>`,
    `      const original = known.batches.slice(-1).find((each) =>`,
  ]),
  mutant("producer snapshot trusted without its checksum", "idempotent_produce", [
    "src/storage/producer_snapshot.ts",
    `version !== VERSION || crc !== crc32c(bytes, CRC_START)) return null;`,
    `version !== VERSION || crc === -1) return null;`,
  ]),
  mutant("a producer snapshot holds the last batch only", "idempotent_produce", [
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
  mutant("producers restored from the snapshot alone", "idempotent_produce", [
    RECOVERY,
    `if (batch.baseOffset >= recoveryPoint.endOffset) producers`,
    `if (batch.baseOffset > from + 1e9) producers`,
  ], [
    RECOVERY,
    `else if (batch.baseOffset >= from) producers`,
    `else if (batch.baseOffset > from + 1e9) producers`,
  ]),
  mutant("the records of a request with a key before its intent", "idempotency_key", [
    KEYED,
    `    await this.#log.append([{ scopedKey, timestamp: nowMs, value: intent }]);
    return intent;`,
    `    this.#log.append([{ scopedKey, timestamp: nowMs, value: intent }]).catch(() => {});
    return intent;`,
  ]),
  mutant("an interrupted request begins anew", "idempotency_key", [
    KEYED,
    `      else this.#table.settle(scopedKey, landed);`,
    `      else this.#table.settle(scopedKey, []);`,
  ], [
    KEYED,
    `before?.intent ?? this.#idle.pop()`,
    `this.#idle.pop()`,
  ]),
  mutant("a producer id serves two requests at once", "idempotency_key", [
    KEYED,
    `      if (!(thrown instanceof SentinelError)) throw thrown;
      isKept = false;
    }`,
    `      if (!(thrown instanceof SentinelError)) throw thrown;
    }`,
  ], [
    KEYED,
    `    const runs = rest.map(({ partition, records }): SequencedRun => {`,
    `    this.#idle.push({ producerId, epoch });
    const runs = rest.map(({ partition, records }): SequencedRun => {`,
  ]),
  ...COMPACTION_MUTANTS,
  mutant("a position is shown before it is stored", "offset_commits", [
    GROUP,
    `    this.offsets.begin(offsets);
`,
    `    this.offsets.begin(offsets);
    for (const { topic, partition, committed } of offsets) this.offsets.apply(topic, partition, committed);
`,
  ]),
  mutant("an assignment is told before it is stored", "offset_commits", [
    "src/coordinator/group/group_state_machine.ts",
    `    const acknowledged = this.#log.append(records);`,
    `    let acknowledged = this.#log.append(records);
    acknowledged.catch(() => {});
    if (records[0]?.type === "group") acknowledged = Promise.resolve();`,
  ]),
  mutant("tombstones are passed over at a start", "offset_commits", [
    GROUP,
    `    if (record.type === "offset") this.offsets.apply`,
    `    if (record.type === "offset" && record.value !== null) this.offsets.apply`,
  ]),
  ...TREE_MUTANTS,
  ...TREE_LOG_MUTANTS,
  ...KEY_INDEX_MUTANTS,
  ...REPLICA_MUTANTS,
  ...EDGE_MUTANTS,
];
