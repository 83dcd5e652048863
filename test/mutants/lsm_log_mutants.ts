/** Mutants of partition logs that are stored in the LSM store. */
import { type Mutant, mutant } from "./mutant.ts";

const STORAGE = "src/storage/lsm_log/lsm_log_storage.ts";
const REWRITER = "src/storage/lsm_log/compaction.ts";

export const LSM_LOG_MUTANTS: readonly Mutant[] = [
  mutant("LSM log: ack before fsync", "lsm_log_truncation", [
    STORAGE,
    `  async sync(): Promise<void> {
    await this.location.store.sync();`,
    `  async sync(): Promise<void> {`,
  ]),
  mutant("LSM log: end offset written before its batches", "lsm_log_truncation", [
    STORAGE,
    `      write.put(this.keys.state, this.encode({ endOffset, active: growth.active, epochs }));`,
    `      await this.location.store.put(this.keys.state, this.encode({ endOffset, active: growth.active, epochs }));`,
  ]),
  mutant("LSM log: batches truncated before the new end offset is written", "lsm_log_truncation", [
    STORAGE,
    `      await store.write(new WriteBatch().put(keys.state, this.encode({ endOffset, active, epochs })));`,
    `      await store.deleteRange(keys.batches(endOffset));
      await store.write(new WriteBatch().put(keys.state, this.encode({ endOffset, active, epochs })));`,
  ]),
  mutant("LSM log: batches trimmed before the new start offset is durable", "lsm_log_truncation", [
    STORAGE,
    `      await this.#orFail(async () => await store.sync());`,
    ``,
  ], [
    STORAGE,
    `      const first = await this.#trimmedSegment(startOffset);`,
    `      const first = await this.#trimmedSegment(startOffset);
      await store.deleteRange(keys.batches(this.startOffset, startOffset));`,
  ]),
  mutant("LSM log: recovery keeps batches above the end offset", "lsm_log_truncation", [
    STORAGE,
    `    await store.deleteRange(keys.batches(this.#endOffset));\n    if (isOld)`,
    `    if (isOld)`,
  ]),
  mutant("LSM log: truncation keeps stale time index entries", "lsm_log_truncation", [
    STORAGE,
    `await this.times.truncateFrom(active.baseOffset, this.#endOffset);`,
    ``,
  ]),
  mutant("LSM log: recovery keeps stale time index entries", "lsm_log_truncation", [
    STORAGE,
    `const last = await this.times.truncateFrom(virtualSegments.active.baseOffset, this.#endOffset);`,
    `const last = await this.times.lastBelow(virtualSegments.active.baseOffset, this.#endOffset);`,
  ]),
  mutant("LSM log: max timestamp of a truncated segment not recomputed", "lsm_log_truncation", [
    STORAGE,
    `let truncated: VirtualSegment = { ...segment, maxTimestamp: last?.timestamp ?? -1 };`,
    `let truncated: VirtualSegment = { ...segment, maxTimestamp: 0 };`,
  ], [STORAGE, `        truncated = withBatch(truncated, batch);\n`, `        withBatch(truncated, batch);\n`]),
  mutant("LSM log: recovery loads the metadata of truncated segments", "lsm_log_truncation", [
    STORAGE,
    `    const scan = location.store.scan(keys.segments(0, active.baseOffset));`,
    `    const scan = location.store.scan(keys.segments(0));`,
  ]),
  mutant("LSM log: gaps from an interrupted compaction treated as corruption", "lsm_log_compact lsm_log_recovery", [
    REWRITER,
    `      write.put(keys.state, storage.encode({ rewrittenEnd }));\n`,
    ``,
  ]),
  mutant("LSM log: compaction does not update segment sizes", "lsm_log_compact lsm_log_recovery", [
    REWRITER,
    `if (segment !== sources[at]) write.put(`,
    `if (segment === null) write.put(`,
  ]),
  mutant("LSM log: compaction keeps the source segments", "lsm_log_compact lsm_log_recovery", [
    REWRITER,
    `      for (const source of this.#sources.slice(1)) write.delete(keys.segment(source.baseOffset));\n`,
    ``,
  ]),
  mutant("LSM log: compaction deletes and rewrites batches in separate writes", "lsm_log_compact lsm_log_recovery", [
    REWRITER,
    `        else write.put(keys.batch(lastOffset), kept.bytes);
      }`,
    `        else write.delete(keys.batch(lastOffset));
      }`,
  ], [
    REWRITER,
    `        storage.rewrittenEnd = rewrittenEnd;
        storage.virtualSegments.replace(sources, shrunk);`,
    `        for (const { lastOffset, kept } of changes) {
          if (kept !== null) void storage.location.store.put(keys.batch(lastOffset), kept.bytes);
        }
        storage.rewrittenEnd = rewrittenEnd;
        storage.virtualSegments.replace(sources, shrunk);`,
  ]),
  mutant("LSM log: tables dropped before the new start offset is durable", "lsm_log_trim", [
    STORAGE,
    `      const first = await this.#trimmedSegment(startOffset);`,
    `      const first = await this.#trimmedSegment(startOffset);
      await store.discardRange(keys.batches(this.startOffset, startOffset));`,
  ]),
  mutant("LSM: table with keys outside the discarded range is dropped", "lsm_log_trim", [
    "src/storage/lsm/lsm_store.ts",
    `(to === undefined || compareBytes(maxKey, to) < 0)`,
    `(to === undefined || compareBytes(minKey, to) < 0)`,
  ]),
];
