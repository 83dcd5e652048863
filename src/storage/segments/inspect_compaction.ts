import type { Offset } from "../../base/ids.ts";
import type { Disk } from "../../platform/disk.ts";
import {
  COMPACTION_CHECKPOINT_FILES,
  CompactionCheckpointFiles,
  decodeCompactionCheckpoint,
} from "./compaction_checkpoint.ts";
import type { CompactedSegment } from "./compaction_checkpoint.ts";
import { readSmallFile } from "../file_io.ts";
import { parseCompactedFileName, parseSegmentFileName } from "./segment_file_name.ts";
import { isCompacted } from "./swap_compacted.ts";

/** What compaction has done to a directory, without touching it. */
export interface InspectedCompaction {
  readonly compacted: ReadonlyMap<Offset, CompactedSegment>;
  /** Segments that still lie under another name: the next start gives them their own. */
  readonly paths: ReadonlyMap<Offset, string>;
  /** Segments that another has replaced: the next start removes them. */
  readonly replaced: ReadonlySet<Offset>;
}

/** As `settleCompaction`, but that it tells what it would do. */
export async function inspectCompaction(
  disk: Disk,
  directory: string,
  identity: Uint8Array,
  onNote: (path: string, detail: string) => void,
): Promise<InspectedCompaction> {
  for (const name of COMPACTION_CHECKPOINT_FILES) {
    const path = `${directory}/${name}`;
    const bytes = await readSmallFile(disk, path, 64 * 1024 * 1024);
    if (bytes !== null && decodeCompactionCheckpoint(bytes, identity) === null) {
      onNote(path, "the file is not readable");
    }
  }
  const { current } = await CompactionCheckpointFiles.load(disk, directory, identity);
  const compacted = new Map(current.segments.map((segment) => [segment.baseOffset, segment]));
  const paths = new Map<Offset, string>();
  const replaced = new Set<Offset>();
  const names = await disk.list(directory);
  for (const name of names) {
    const parsed = parseCompactedFileName(name);
    if (parsed === null) continue;
    const path = `${directory}/${name}`;
    const segment = compacted.get(parsed.baseOffset);
    if (parsed.suffix === "swap" && segment !== undefined && await isCompacted(disk, path, segment)) {
      paths.set(parsed.baseOffset, path);
      onNote(path, "a compacted segment takes its place at the next start");
    } else onNote(path, "a compaction that was not finished; the next start removes the file");
  }
  for (const name of names) {
    const parsed = parseSegmentFileName(name);
    if (parsed?.kind !== "log") continue;
    const base = parsed.baseOffset;
    if (current.segments.every(({ baseOffset, endOffset }) => base <= baseOffset || base >= endOffset)) continue;
    replaced.add(base);
    onNote(`${directory}/${name}`, "a compacted segment holds what is in it; the next start removes it");
  }
  return { compacted, paths, replaced };
}
