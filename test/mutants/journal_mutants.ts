/** Mutants of the journal: at least one for each of its rules. */
import { type Mutant, mutant } from "./mutant.ts";

const JOURNAL = "src/storage/segments/journal.ts";
const RING = "src/storage/segments/journal_ring.ts";
const FORMAT = "src/storage/segments/journal_format.ts";
const WRITES = "src/storage/segments/journaled_writes.ts";
const REPLAY = "src/storage/segments/replay_journal.ts";
const STORAGE = "src/storage/segments/segment_storage.ts";
const STORE = "src/cluster/partition_store.ts";
const RULES = "test/storage/segments/journal.test.ts";
const NODES = "test/cluster/journal_procedures.test.ts";

export const JOURNAL_MUTANTS: readonly Mutant[] = [
  mutant("journal: entry added for a rejected write", RULES, [
    STORAGE,
    `    await active.file.writeAt(active.sizeBytes, slices);`,
    `    const early = { generation: this.#point.generation ?? 0, baseOffset: active.baseOffset, position: active.sizeBytes };
    this.#journaled?.onWritten(early, slices, isSyncRequested);
    await active.file.writeAt(active.sizeBytes, slices);`,
  ], [STORAGE, `    this.#journaled?.onWritten(place, slices, isSyncRequested);\n`, ``]),
  mutant("journal: group not synced", "journal_truncation", [
    RING,
    `    await this.#file.sync();\n    this.#durableHead`,
    `    this.#durableHead`,
  ]),
  mutant("journal: truncation is taken for a torn write", RULES, [
    FORMAT,
    `if (ring.length >= ringBytes) return false;`,
    `if (ring.length >= 0) return false;`,
  ]),
  mutant("journal: sync does not wait for the group", "journal_truncation", [
    WRITES,
    `this.#lastGroup!.isDurable;`,
    `Promise.resolve(true);`,
  ]),
  mutant("journal: checksum without a salt", RULES, [FORMAT, `group.length, salt));`, `group.length));`], [
    FORMAT,
    `crc32c(group, 4, length, salt)`,
    `crc32c(group, 4, length)`,
  ]),
  mutant("journal: group of an earlier lap is accepted", RULES, [
    FORMAT,
    `view.getBigInt64(8) !== BigInt(address) || `,
    ``,
  ]),
  mutant("journal: small write hides a bypassed one", RULES, [WRITES, `this.#lastBypassed > this.#lastSynced || `, ``]),
  mutant("journal: recovery point stored before the segment is synced", "journal_truncation", [
    STORAGE,
    `    const store = async (): Promise<void> => {\n      await this.#catchUpWithJournal();\n`,
    `    const store = async (): Promise<void> => {\n`,
  ]),
  mutant("journal: clean shutdown before the segment is synced", "journal_truncation", [
    STORAGE,
    `          if (this.failure === null) await this.#catchUpWithJournal();\n`,
    ``,
  ]),
  mutant("journal: idle logs are not checkpointed", RULES, [
    JOURNAL,
    `    this.#pins.add(pin);\n    this.#scheduleTick();`,
    `    this.#pins.add(pin);`,
  ]),
  mutant("journal: reuse waits for a commit", RULES, [
    STORAGE,
    `      else await this.#exclusively(() => this.#catchUpWithJournal());\n`,
    ``,
  ]),
  mutant("journal: space reused while a log needs it", "journal_failures", [
    JOURNAL,
    `ring.freeBefore(oldest?.address)`,
    `ring.freeBefore()`,
  ]),
  mutant("journal: space reused before the tail is stored", RULES, [
    RING,
    `await this.#storeCheckpoint({ ...this.#checkpoint, tail });`,
    `this.#checkpoint = { ...this.#checkpoint, tail };`,
  ]),
  mutant("journal: full ring is overwritten", "journal_failures", [
    RING,
    `    if (this.#head + writeBytes > tail + ringBytes) return null;\n`,
    ``,
  ]),
  mutant("journal: truncation keeps the generation", "journal_truncation", [
    STORAGE,
    `    await this.#startGeneration();\n`,
    ``,
  ]),
  mutant("journal: new generation before the segment is synced", "journal_truncation", [
    STORAGE,
    `    await this.#catchUpWithJournal();\n    await this.#storePoint(`,
    `    await this.#storePoint(`,
  ]),
  mutant("journal: new generation in only one slot", "journal_truncation", [
    STORAGE,
    `generation: journal.newGeneration() }, "both");`,
    `generation: journal.newGeneration() }, "next");`,
  ]),
  mutant("journal: truncation by recovery keeps the generation", RULES, [
    "src/storage/segments/recover_segments.ts",
    `    if (journal?.isInUse !== true) return;`,
    `    if (journal !== null) return;`,
  ]),
  mutant("journal: new log inherits old entries", RULES, [
    "src/storage/segments/create_log.ts",
    `location.journal?.newGeneration() ?? 0`,
    `0`,
  ]),
  mutant("journal: entries of another topic id are replayed", RULES, [
    REPLAY,
    `  if (point === null && await loadPartitionMetadata(disk, directory) !== topicIdOf(all[0])) return null;\n`,
    ``,
  ]),
  mutant("journal: replay not synced", "journal_truncation", [REPLAY, `    await file.sync();\n`, ``]),
  mutant("journal: replay into a sealed segment", RULES, [
    REPLAY,
    `> baseOffset) return null;\n  if (newest?.baseOffset !== baseOffset)`,
    `> Infinity) return null;\n  if (newest === undefined)`,
  ]),
  mutant("journal: replay below the recovery point", RULES, [REPLAY, `Math.max(position, point.position)`, `position`]),
  mutant("journal: replay without a recovery point", RULES, [
    REPLAY,
    `point === null && !await hasAll`,
    `false && hasAll`,
  ]),
  mutant("journal: removed although a replay failed", RULES, [JOURNAL, ` || this.#failedReplays.size > 0`, ``]),
  mutant("journal: removed by a failed startup", NODES, [JOURNAL, ` || this.#isUnrecovered`, ``]),
  mutant("journal: log opens although its replay failed", RULES, [
    JOURNAL,
    `    if (failed !== undefined) throw failed.error;\n`,
    ``,
  ]),
  mutant("journal: invalid last group is not reported", RULES, [JOURNAL, ` || tornPosition !== null`, ``]),
  mutant("journal: corruption is taken for a torn write", RULES, [
    FORMAT,
    `corruption: corrupt }`,
    `corruption: null }`,
  ]),
  mutant("journal: replicas stay intact after a loss", NODES, [
    STORE,
    `      if (member !== null) await markSuspect(state, groups);\n`,
    ``,
  ]),
  mutant("journal: only replica serves after corruption", NODES, [STORE, `groups.some(isOnlyCopy)`, `false`]),
  mutant("journal: failed group counts as durable", RULES, [
    RING,
    `group.resolve(this.failure === null);`,
    `group.resolve(true);`,
  ]),
  mutant("journal: written again after a failed sync", RULES, [RING, `this.failure !== null || `, ``], [
    RING,
    `if (this.failure === null) await this.#writeGroup`,
    `await this.#writeGroup`,
  ]),
  mutant("journal: entries released by a failed segment sync", "journal_failures", [
    WRITES,
    `    await sync();\n`,
    `    if (pin !== null) this.#journal.unpin(pin);\n    await sync();\n`,
  ]),
  mutant("journal: format not raised", RULES, [JOURNAL, `      await storeHasJournal(disk, path, true);\n`, ``]),
  mutant("journal: used before its feature level", NODES, [
    STORE,
    `options.member?.isEnabled("journal") ?? true`,
    `true`,
  ]),
];
