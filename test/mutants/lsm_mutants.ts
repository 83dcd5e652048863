/** Mutants of the LSM store. */
import { type Mutant, mutant } from "./mutant.ts";

const COMMITS = "src/storage/lsm/commit_queue.ts";
const BACKGROUND = "src/storage/lsm/background_work.ts";
const TABLE = "src/storage/lsm/table_writer.ts";
const MANIFEST = "src/storage/lsm/manifest.ts";
const VERSIONS = "src/storage/lsm/version_set.ts";
const RECOVERY = "src/storage/lsm/recovery.ts";

export const LSM_MUTANTS: readonly Mutant[] = [
  mutant("LSM: ack before fsync", "lsm_write", [
    COMMITS,
    `await (syncMode === "always" ? wal.sync(from) : wal.write(from));`,
    `await wal.write(from);`,
  ]),
  mutant("LSM: WAL not synced before rotation", "lsm_batch", [
    COMMITS,
    `    await this.#runWalOperation(() => wal.sync());
    const number`,
    `    await this.#runWalOperation(() => wal.write());
    const number`,
  ]),
  mutant("LSM: WAL deleted before the manifest lists its table", "lsm_write", [
    BACKGROUND,
    `    await this.#commit({ removed: [], added, flushedSequence`,
    `    if (!isActive) await state.removeQuietly(state.walPath(memtable.logNumber));
    await this.#commit({ removed: [], added, flushedSequence`,
  ]),
  mutant("LSM: table not synced", "lsm_write", [TABLE, `    await onSync(() => file.sync());\n`, ``]),
  mutant("LSM: no directory fsync after a table rename", "lsm_write", [
    TABLE,
    `    await onSync(() => disk.syncDirectory(directory));\n`,
    ``,
  ]),
  mutant("LSM: manifest edit not synced", "lsm_write", [
    MANIFEST,
    `    await orFail(() => file.sync());
    this.sizeBytes += bytes.length;`,
    `    this.sizeBytes += bytes.length;`,
  ]),
  mutant("LSM: new manifest not synced before its rename", "lsm_create lsm_recovery", [
    MANIFEST,
    `      await orFail(() => file.sync());
      await disk.rename`,
    `      await disk.rename`,
  ]),
  mutant("LSM: compaction inputs deleted before the manifest edit is durable", "lsm_compact", [
    VERSIONS,
    `      await this.#manifest.append(edit, this.#orFail);`,
    `      this.#install(change);
      await this.#manifest.append(edit, this.#orFail);`,
  ], [
    VERSIONS,
    `      this.#install(change);
      onInstalled();`,
    `      onInstalled();`,
  ], [BACKGROUND, `const version = versions.pin();`, `const version = versions.pin();\n    version.pins = 0;`]),
  mutant("LSM: tombstone dropped while an older entry exists", "lsm_compact", [
    "src/storage/lsm/compact_tables.ts",
    `return this.#compaction.older.every((tables) => !mayContain(tables, key));`,
    `return true;`,
  ]),
  mutant("LSM: clean-shutdown marker not cleared before the first WAL", "lsm_shutdown", [
    "src/storage/lsm/write_init.ts",
    `if (!this.#isMarkerCleared) await`,
    `if (!this.#isMarkerCleared && !this.#wasClean) await`,
  ]),
  mutant("LSM: recovered WAL tail not rewritten", "lsm_failed_sync", [
    RECOVERY,
    `    await rewriteRange(file, trustedBytes, end.position);\n`,
    ``,
  ]),
  mutant("LSM: recovered WAL tail not synced", "lsm_recovery lsm_failed_sync", [
    RECOVERY,
    `    await rewriteRange(file, trustedBytes, end.position);
    await file.sync();`,
    `    await rewriteRange(file, trustedBytes, end.position);`,
  ]),
  mutant("LSM: torn write in the manifest treated as corruption", "lsm_write", [
    MANIFEST,
    `if (state === null || at < trustedBytes || hasEditAfter(bytes, seed, at)) throw`,
    `if (at >= 0) throw`,
  ]),
  // Both edits are needed. Every record has its own sequence number, so a WAL that ends early never matches the
  // `previousSequence` in the next WAL's header, and that check alone still reports the corruption. It would miss only
  // bytes after the last record, which hold no data.
  mutant("LSM: corruption in an older WAL treated as a torn write", "lsm_write lsm_batch", [
    RECOVERY,
    `      if (end.error !== null) throw corruption(path, end.position, end.error);\n`,
    ``,
  ], [RECOVERY, `if (header.previousSequence !== expected) {`, `if (header.previousSequence < 0) {`]),
  mutant("LSM: block checksum not verified", "lsm_write", [
    "src/storage/lsm/block.ts",
    `if (view.getUint32(0, true) !== crc32Of(bytes, BLOCK_HEADER_BYTES, bytes.length, seed)) {`,
    `if (view.getUint32(0, true) === -1) {`,
  ]),
  mutant("LSM: failed WAL write not truncated", "lsm_full", [
    "src/storage/lsm/wal_writer.ts",
    `      await this.#file.truncate(this.#position);\n`,
    ``,
  ]),
  mutant("LSM: scrubber skips all tables", "lsm_write lsm_shutdown", [
    "src/storage/lsm/scrubber.ts",
    `    const units = tablesOf(versions.current).map(`,
    `    const units = tablesOf(versions.current).slice(0, 0).map(`,
  ]),
  mutant("LSM: scrubber reports every table as intact", "lsm_write lsm_shutdown", [
    "src/storage/lsm/scrubber.ts",
    `new TableReader(source, table.meta).verify()`,
    `Promise.resolve(void source)`,
  ]),
  mutant("LSM: scrubber does not pin its version", "lsm_compact lsm_write", [
    "src/storage/lsm/scrubber.ts",
    `const version = versions.pin();`,
    `const version = versions.pin();\n    version.pins = 0;`,
  ]),
  mutant("LSM: sync point refers to a WAL that does not exist yet", "lsm_write", [
    COMMITS,
    `    let next;
    try {`,
    `    let next;
    await state.pointFile.write(() => ({
      logNumber: number,
      logBytes: 40,
      manifestGeneration: state.manifest.generation,
      manifestBytes: state.manifest.sizeBytes,
      clean: false,
    }));
    try {`,
  ]),
  mutant("LSM broker: partitions announced before the store is synced", "broker_lsm_topic_create engines", [
    "src/cluster/partition_store.ts",
    `if (engine === "lsm") return await this.#lsmPartitions.sync();`,
    `if (engine === "lsm") return;`,
  ]),
  mutant("LSM broker: write completes before it reaches the page cache", "broker_lsm_produce", [
    COMMITS,
    `await (syncMode === "always" ? wal.sync(from) : wal.write(from));`,
    `if (syncMode === "always") await wal.sync(from);`,
  ]),
];
