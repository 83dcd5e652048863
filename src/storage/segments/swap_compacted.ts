/**
 * How a compacted segment takes its sources' place, so that a crash at any moment leaves the old segments or the new one
 * (Kafka's `.cleaned` and `.swap`, with a checkpoint between the two that says which):
 *
 *   1. `….log.cleaned` is written and synced. A start removes it.
 *   2. It is renamed to `….log.swap`, and the directory synced. A start removes it, unless the checkpoint names it.
 *   3. The checkpoint names it: from here on a start finishes what follows.
 *   4. The old indexes and the other sources go, and the directory is synced: no index may outlive its log.
 *   5. `.swap` takes the log's name, and the directory is synced. Then come the new indexes, which are caches.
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

/** What a swap tells whoever owns the log. */
export interface SwapHooks {
  /** Runs a step whose failure leaves the files in an unknown state. The log then stops writing. */
  readonly orFail: (work: () => Promise<void>) => Promise<void>;
  /** The sources are no longer the log's; the written segment is, and must stay open until the swap has ended. */
  readonly onReplaced: (sources: readonly Segment[]) => void;
}

/**
 * Puts `written` in the place of `sources`, neighbours in the log. The caller must lock the list of segments. A failure
 * before the checkpoint leaves everything as it was.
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
  let mayBeNamed = false;
  try {
    await disk.rename(written.path, swapPath);
    await disk.syncDirectory(directory);
    const after = [...segments.slice(0, at), segment, ...segments.slice(at + sources.length)];
    mayBeNamed = true;
    await storeOrFail(storage, { compactedOffset, segments: compactedOf(after) }, hooks);
  } catch (thrown) {
    await segment.closeFile();
    // What the checkpoint may name stays for the next start.
    if (!mayBeNamed || isFull(thrown)) await disk.remove(swapPath).catch(ignore);
    throw thrown;
  }
  segments.splice(at, sources.length, segment);
  hooks.onReplaced(sources);
  // While a reader is inside, the file stays open: its name is not the segment's yet.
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
    // Readers make them again.
    if (!isFull(thrown)) throw thrown;
  }
}

/** What the checkpoint says of these segments. */
export function compactedOf(segments: readonly Segment[]): CompactedSegment[] {
  return segments.flatMap(({ compacted }) => (compacted === null ? [] : [compacted]));
}

/** A disk without room has changed nothing; after any other failure it is unknown which checkpoint counts. */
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

/** Removes the sources but for the first one's log, which is about to be replaced. Gone for good when it resolves. */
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

/** At a start: finishes what the checkpoint has announced, and removes what it has not. */
export async function recoverSwap(
  disk: Disk,
  directory: string,
  checkpoint: CompactionCheckpointFiles,
): Promise<void> {
  await checkpoint.mend();
  const names = await disk.list(directory);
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
    return end.fault === null && summary.isOf(compacted);
  } finally {
    await file.close();
  }
}

function ignore(): void {}
