/** Mutants of log compaction. */
import { type Mutant, mutant } from "./mutant.ts";

const SWAP = "src/storage/segments/swap_compacted.ts";

export const COMPACTION_MUTANTS: readonly Mutant[] = [
  mutant("compacted segment not synced before the swap", "compact", [
    "src/storage/segments/segment_compaction.ts",
    `    await this.#file!.sync();\n`,
    ``,
  ]),
  mutant("no directory fsync before the checkpoint lists a compacted segment", "compact", [
    SWAP,
    `    await disk.rename(written.path, swapPath);
    await disk.syncDirectory(directory);`,
    `    await disk.rename(written.path, swapPath);`,
  ]),
  mutant("compacted segment swapped in before the checkpoint lists it", "compact", [
    SWAP,
    `    await storeOrFail(storage, { compactedOffset, segments: compactedOf(after) }, hooks);\n`,
    ``,
  ]),
  mutant("source segments deleted before the checkpoint lists their replacement", "compact", [
    SWAP,
    `    const after = [`,
    `    await removeSources(disk, directory, sources.map(({ baseOffset }) => baseOffset));
    const after = [`,
  ]),
  mutant("recovery rolls back a checkpointed swap", "compact", [
    SWAP,
    `if (parsed.suffix === "swap" && compacted !== undefined &&`,
    `if (parsed.suffix === "cleaned" && compacted !== undefined &&`,
  ]),
  mutant("deletion of source segments not synced before the final rename", "compact", [
    SWAP,
    `  }
  await disk.syncDirectory(directory);
}`,
    `  }
}`,
  ]),
  mutant("older recovery point slot still refers to a segment being compacted", "compact", [
    "src/storage/compaction/log_compactor.ts",
    `      await log.prepare(endOffset);\n`,
    ``,
  ]),
  mutant("tombstone dropped before its delete horizon", "compact", [
    "src/storage/compaction/filter_batch.ts",
    `horizonMs !== null && nowMs >= horizonMs`,
    `nowMs >= 0`,
  ]),
  mutant("record above the high watermark supersedes a committed record", "compact", [
    "src/storage/compaction/compaction_plan.ts",
    `    if (segment.endOffset > bounds.upTo) break;\n`,
    ``,
  ]),
  mutant("records missing from a full offset map are dropped", "compact", [
    "src/storage/compaction/filter_batch.ts",
    `!keys.isSuperseded(cursor.bytes, keyStart, keyStart + keyBytes, offset)`,
    `keys.get(cursor.bytes, keyStart, keyStart + keyBytes) === offset`,
  ]),
  mutant("compacted segment not validated against the checkpoint", "test/storage/compaction/compaction.test.ts", [
    "src/storage/segments/check_segment.ts",
    `const matchesCheckpoint = compacted !== null && summary.matches(compacted);`,
    `const matchesCheckpoint = true;`,
  ]),
];
