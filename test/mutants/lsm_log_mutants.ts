/** Bugs that a log in a store can have. */
import { type Mutant, mutant } from "./mutant.ts";

const STORAGE = "src/storage/lsm_log/lsm_log_storage.ts";
const REWRITER = "src/storage/lsm_log/compaction.ts";

export const TREE_LOG_MUTANTS: readonly Mutant[] = [
  mutant("log in a tree: ack before fsync", "lsm_log_truncation", [
    STORAGE,
    `  async sync(): Promise<void> {
    await this.place.store.sync();`,
    `  async sync(): Promise<void> {`,
  ]),
  mutant("log in a tree: an end is stored before the batches that make it", "lsm_log_truncation", [
    STORAGE,
    `      write.put(this.keys.state, this.encode({ endOffset, active: growth.active, epochs }));`,
    `      await this.place.store.put(this.keys.state, this.encode({ endOffset, active: growth.active, epochs }));`,
  ]),
  mutant("log in a tree: batches cut before the new end is stored", "lsm_log_truncation", [
    STORAGE,
    `      await store.write(new WriteBatch().put(keys.state, this.encode({ endOffset, active, epochs })));`,
    `      await store.deleteRange(keys.batches(endOffset));
      await store.write(new WriteBatch().put(keys.state, this.encode({ endOffset, active, epochs })));`,
  ]),
  mutant("log in a tree: batches trimmed before the new start is stored", "lsm_log_truncation", [
    STORAGE,
    `      await this.#orFail(async () => await store.sync());`,
    ``,
  ], [
    STORAGE,
    `      const first = await this.#trimmedSegment(startOffset);`,
    `      const first = await this.#trimmedSegment(startOffset);
      await store.deleteRange(keys.batches(this.startOffset, startOffset));`,
  ]),
  mutant("log in a tree: what a truncation left above the end stays at a start", "lsm_log_truncation", [
    STORAGE,
    `    await store.deleteRange(keys.batches(this.#endOffset));\n    if (isOld)`,
    `    if (isOld)`,
  ]),
  mutant("log in a tree: times of what was cut are believed of what stands there now", "lsm_log_truncation", [
    STORAGE,
    `await this.times.truncateFrom(active.baseOffset, this.#endOffset);`,
    ``,
  ]),
  mutant("log in a tree: times of what was cut stay at a start", "lsm_log_truncation", [
    STORAGE,
    `const last = await this.times.truncateFrom(parts.active.baseOffset, this.#endOffset);`,
    `const last = await this.times.lastBelow(parts.active.baseOffset, this.#endOffset);`,
  ]),
  mutant("log in a tree: a cut segment keeps the newest time of what is gone", "lsm_log_truncation", [
    STORAGE,
    `let cut: VirtualSegment = { ...segment, maxTimestamp: last?.timestamp ?? -1 };`,
    `let cut: VirtualSegment = { ...segment, maxTimestamp: 0 };`,
  ], [STORAGE, `        cut = grown(cut, batch);\n`, `        grown(cut, batch);\n`]),
  mutant("log in a tree: records of sealed segments that a truncation took are found again", "lsm_log_truncation", [
    STORAGE,
    `    const scan = place.store.scan(keys.segments(0, active.baseOffset));`,
    `    const scan = place.store.scan(keys.segments(0));`,
  ]),
  mutant("log in a tree: gaps of a pass that a crash ends are taken for damage", "lsm_log_compact lsm_log_recovery", [
    REWRITER,
    `      write.put(keys.state, storage.encode({ rewrittenEnd }));\n`,
    ``,
  ]),
  mutant("log in a tree: a pass's changes without the sizes that they make", "lsm_log_compact lsm_log_recovery", [
    REWRITER,
    `if (segment !== sources[at]) write.put(`,
    `if (segment === null) write.put(`,
  ]),
  mutant("log in a tree: a compacted segment beside its sources", "lsm_log_compact lsm_log_recovery", [
    REWRITER,
    `      for (const source of this.#sources.slice(1)) write.delete(keys.segment(source.baseOffset));\n`,
    ``,
  ]),
  mutant("log in a tree: compacted in two writes, first what goes", "lsm_log_compact lsm_log_recovery", [
    REWRITER,
    `        else write.put(keys.batch(lastOffset), kept.bytes);
      }`,
    `        else write.delete(keys.batch(lastOffset));
      }`,
  ], [
    REWRITER,
    `        storage.rewrittenEnd = rewrittenEnd;
        storage.parts.replace(sources, shrunk);`,
    `        for (const { lastOffset, kept } of changes) {
          if (kept !== null) void storage.place.store.put(keys.batch(lastOffset), kept.bytes);
        }
        storage.rewrittenEnd = rewrittenEnd;
        storage.parts.replace(sources, shrunk);`,
  ]),
  mutant("log in a tree: its tables dropped before the new start is stored", "lsm_log_trim", [
    STORAGE,
    `      const first = await this.#trimmedSegment(startOffset);`,
    `      const first = await this.#trimmedSegment(startOffset);
      await store.discardRange(keys.batches(this.startOffset, startOffset));`,
  ]),
  mutant("tree: a table dropped that holds keys outside the range", "lsm_log_trim", [
    "src/storage/lsm/lsm_store.ts",
    `(to === undefined || compareBytes(maxKey, to) < 0)`,
    `(to === undefined || compareBytes(minKey, to) < 0)`,
  ]),
];
