/** Bugs that compaction can have. */
import { type Mutant, mutant } from "./mutant.ts";

const SWAP = "src/storage/segments/swap_compacted.ts";

export const COMPACTION_MUTANTS: readonly Mutant[] = [
  mutant("a compacted segment not synced before it takes its place", "compact", [
    "src/storage/segments/segment_compaction.ts",
    `    await this.#file!.sync();\n`,
    ``,
  ]),
  mutant("a compacted segment's name not synced before the checkpoint names it", "compact", [
    SWAP,
    `    await disk.rename(written.path, swapPath);
    await disk.syncDirectory(directory);`,
    `    await disk.rename(written.path, swapPath);`,
  ]),
  mutant("a compacted segment takes its place before the checkpoint names it", "compact", [
    SWAP,
    `    await storeOrFail(storage, { compactedOffset, segments: compactedOf(after) }, hooks);\n`,
    ``,
  ]),
  mutant("sources removed before the checkpoint names what replaces them", "compact", [
    SWAP,
    `    const after = [`,
    `    await removeSources(disk, directory, sources.map(({ baseOffset }) => baseOffset));
    const after = [`,
  ]),
  mutant("a swap that the checkpoint names is rolled back by a start", "compact", [
    SWAP,
    `if (parsed.suffix === "swap" && compacted !== undefined &&`,
    `if (parsed.suffix === "cleaned" && compacted !== undefined &&`,
  ]),
  mutant("sources not gone for good before the compacted segment has its name", "compact", [
    SWAP,
    `  }
  await disk.syncDirectory(directory);
}`,
    `  }
}`,
  ]),
  mutant("the older recovery point still names a segment that compaction takes", "compact", [
    "src/storage/compaction/log_compactor.ts",
    `      await log.prepare(plan.segments.at(-1)!.endOffset);\n`,
    ``,
  ]),
  mutant("a tombstone dropped before its time", "compact", [
    "src/storage/compaction/filter_batch.ts",
    `horizonMs !== null && nowMs >= horizonMs`,
    `nowMs >= 0`,
  ]),
  mutant("a record above the high watermark supersedes one below it", "compact", [
    "src/storage/compaction/compaction_plan.ts",
    `    if (segment.endOffset > bounds.upTo) break;\n`,
    ``,
  ]),
  mutant("records beyond a full key map dropped", "compact", [
    "src/storage/compaction/filter_batch.ts",
    `!keys.isSuperseded(cursor.bytes, keyStart, keyStart + keyBytes, offset)`,
    `keys.get(cursor.bytes, keyStart, keyStart + keyBytes) === offset`,
  ]),
  mutant("a compacted segment's gaps taken as they are", "test/storage/compaction/compaction.test.ts", [
    "src/storage/segments/check_segment.ts",
    `const matchesCheckpoint = compacted !== null && summary.matches(compacted);`,
    `const matchesCheckpoint = true;`,
  ]),
];
