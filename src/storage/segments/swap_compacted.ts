/**
 * Replaces source segments with a compacted segment, so that a crash at any point leaves either the old segments or the
 * new one. Uses Kafka's `.cleaned` and `.swap` files, with the compaction checkpoint as the commit point:
 *
 *   1. Write and sync `….log.cleaned`. Recovery deletes this file.
 *   2. Rename it to `….log.swap` and sync the directory. Recovery deletes it unless the checkpoint lists it.
 *   3. Add it to the checkpoint. From here on, recovery completes the remaining steps.
 *   4. Delete the old indexes and the other sources, and sync the directory, so that no index outlives its log.
 *   5. Rename `.swap` to `.log` and sync the directory. Then write the new indexes, which can be rebuilt.
 */
import type { Offset } from "../../base/ids.ts";
import type { Disk } from "../../platform/disk.ts";
import type { CompactedSegmentWriter } from "./segment_compaction.ts";
import { type CompactedSegment, CompactedSummary, type CompactionCheckpointFiles } from "./compaction_checkpoint.ts";
import { scanSegment } from "./scan_segment.ts";
import type { Segment } from "./segment.ts";
import type { SegmentStorage } from "./segment_storage.ts";
import {
  compactedFileName,
  parseCompactedFileName,
  parseSegmentFileName,
  segmentFileName,
} from "./segment_file_name.ts";
import { isFull } from "../write_errors.ts";

/** Callbacks from a swap to the owner of the log. */
export interface SwapHooks {
  /** Runs a step whose failure leaves the files in an unknown state. The log then stops writing. */
  readonly orFail: (work: () => Promise<void>) => Promise<void>;
  /**
   * Called when the new segment has replaced `sources` in the segment list. It must stay open until the swap completes.
   */
  readonly onReplaced: (sources: readonly Segment[]) => void;
}

/**
 * Replaces the adjacent segments `sources` with `written`. The caller must hold `segmentsMutex`. A failure before the
 * checkpoint is stored changes nothing.
 */
export async function swapCompacted(
  storage: SegmentStorage,
  sources: readonly Segment[],
  written: CompactedSegmentWriter,
  compactedOffset: Offset,
  hooks: SwapHooks,
): Promise<void> {
  const { disk, directory, segments } = storage;
  const { segment } = written;
  const swapPath = `${directory}/${compactedFileName(segment.baseOffset, "swap")}`;
  const at = segments.indexOf(sources[0]!);
  let mayBeCommitted = false;
  try {
    await disk.rename(written.path, swapPath);
    await disk.syncDirectory(directory);
    const after = [...segments.slice(0, at), segment, ...segments.slice(at + sources.length)];
    mayBeCommitted = true;
    await storeOrFail(storage, { compactedOffset, segments: compactedOf(after) }, hooks);
  } catch (thrown) {
    await segment.closeFile();
    // Leave the file for recovery if the checkpoint may list it.
    if (!mayBeCommitted || isFull(thrown)) await disk.remove(swapPath).catch(ignore);
    throw thrown;
  }
  segments.splice(at, sources.length, segment);
  hooks.onReplaced(sources);
  // Hold the file open as a reader, because it cannot be reopened by the segment's name until the rename.
  await segment.withReader(() =>
    hooks.orFail(async () => {
      await removeSources(disk, directory, sources.map(({ baseOffset }) => baseOffset));
      await disk.rename(swapPath, segment.logPath);
      await disk.syncDirectory(directory);
    })
  );
  try {
    await segment.finishIndexes();
  } catch (thrown) {
    // Readers rebuild missing indexes.
    if (!isFull(thrown)) throw thrown;
  }
}

/** Returns the checkpoint entries of the compacted segments. */
export function compactedOf(segments: readonly Segment[]): CompactedSegment[] {
  return segments.flatMap(({ compacted }) => (compacted === null ? [] : [compacted]));
}

/**
 * Stores the checkpoint. A full disk changes nothing. Any other error fails the log, because it is unknown which
 * checkpoint is in effect.
 */
export async function storeOrFail(
  storage: SegmentStorage,
  checkpoint: CompactionCheckpointFiles["current"],
  hooks: Pick<SwapHooks, "orFail">,
): Promise<void> {
  let full: unknown = null;
  await hooks.orFail(async () => {
    try {
      await storage.compactionCheckpoint.store(checkpoint);
    } catch (thrown) {
      if (!isFull(thrown)) throw thrown;
      full = thrown;
    }
  });
  if (full !== null) throw full;
}

/** Durably deletes the source files, except for the first `.log` file, which the rename replaces. */
async function removeSources(disk: Disk, directory: string, bases: readonly Offset[]): Promise<void> {
  for (const [at, base] of bases.entries()) {
    for (const kind of ["timeindex", "index", "log"] as const) {
      if (kind === "log" && at === 0) continue;
      const path = `${directory}/${segmentFileName(base, kind)}`;
      if (await disk.status(path) !== null) await disk.remove(path);
    }
  }
  await disk.syncDirectory(directory);
}

/**
 * At startup, completes the swaps that the checkpoint lists and deletes all other temporary compaction files. `names`
 * lists the directory. Returns true if that listing may be outdated afterwards.
 */
export async function recoverSwap(
  disk: Disk,
  directory: string,
  names: readonly string[],
  checkpoint: CompactionCheckpointFiles,
): Promise<boolean> {
  const isRepaired = await checkpoint.repair();
  const bases = names.map(parseSegmentFileName).filter((parsed) => parsed?.kind === "log").map((parsed) =>
    parsed!.baseOffset
  );
  const byBase = new Map(checkpoint.current.segments.map((compacted) => [compacted.baseOffset, compacted]));
  for (const name of names) {
    const parsed = parseCompactedFileName(name);
    if (parsed === null) continue;
    const path = `${directory}/${name}`;
    const compacted = byBase.get(parsed.baseOffset);
    if (parsed.suffix === "swap" && compacted !== undefined && await isCompacted(disk, path, compacted)) {
      await removeSources(disk, directory, [compacted.baseOffset, ...inside(bases, compacted)]);
      await disk.rename(path, `${directory}/${segmentFileName(compacted.baseOffset, "log")}`);
      await disk.syncDirectory(directory);
    } else await disk.remove(path);
  }
  return isRepaired || names.some((name) => parseCompactedFileName(name) !== null);
}

function inside(bases: readonly Offset[], { baseOffset, endOffset }: CompactedSegment): Offset[] {
  return bases.filter((base) => base > baseOffset && base < endOffset);
}

/** Whether a file holds exactly the batches that the checkpoint describes. */
export async function isCompacted(disk: Disk, path: string, compacted: CompactedSegment): Promise<boolean> {
  const sizeBytes = (await disk.status(path))?.sizeBytes ?? 0;
  if (sizeBytes !== compacted.sizeBytes) return false;
  const file = await disk.open(path, "read");
  try {
    const summary = new CompactedSummary();
    const options = { from: 0, to: sizeBytes, expectedOffset: compacted.baseOffset, epochMin: -1, contiguous: false };
    const end = await scanSegment(file, options, (batch) => {
      summary.add(batch);
      return null;
    });
    return end.error === null && summary.matches(compacted);
  } finally {
    await file.close();
  }
}

function ignore(): void {}
