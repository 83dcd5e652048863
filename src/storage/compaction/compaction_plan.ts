/**
 * Which part of a log may be compacted, whether it should be, and which segments become one (Kafka's LogCleanerManager
 * and Cleaner).
 */
import type { Offset } from "../../base/ids.ts";
import type { CompactionBounds, CompactionNeed, CompactionSettings } from "../log_compaction.ts";
import type { LogSettings } from "../partition_log.ts";
import type { CompactableLog, CompactableSegment, SegmentTimes } from "./compactable_log.ts";
import { RELATIVE_OFFSET_MAX } from "../roll_policy.ts";

export interface CompactionPlan<Kind extends CompactableSegment> {
  /** Compacted up to this offset. */
  readonly firstDirty: Offset;
  /** All that may be compacted, from the log's first segment on; the last one ends the dirty part. */
  readonly segments: readonly Kind[];
  readonly need: CompactionNeed;
}

/** Null when no sealed segment below `bounds.upTo` has anything that is not compacted yet. */
export async function planCompaction<Kind extends CompactableSegment>(
  log: CompactableLog<Kind>,
  settings: CompactionSettings,
  bounds: CompactionBounds,
): Promise<CompactionPlan<Kind> | null> {
  const firstDirty = Math.max(log.compactedOffset, log.startOffset);
  const segments: Kind[] = [];
  let compactedBytes = 0;
  let dirtyBytes = 0;
  let isOverdue = false;
  for (const segment of log.segments.slice(0, -1)) {
    if (segment.endOffset > bounds.upTo) break;
    if (segment.endOffset <= firstDirty) compactedBytes += segment.sizeBytes;
    else {
      const { first, newest } = await timesOf(log, segment, settings);
      if (settings.lagMsMin > 0 && newest > bounds.nowMs - settings.lagMsMin) break;
      if (first >= 0 && first < bounds.nowMs - settings.lagMsMax) isOverdue = true;
      dirtyBytes += segment.sizeBytes;
    }
    segments.push(segment);
  }
  if (dirtyBytes === 0) return null;
  const dirtyRatio = dirtyBytes / (compactedBytes + dirtyBytes);
  return {
    firstDirty,
    segments,
    need: { dirtyBytes, dirtyRatio, isDue: isOverdue || dirtyRatio > settings.dirtyRatioMin },
  };
}

/** Asked only where a lag wants to know. */
async function timesOf<Kind extends CompactableSegment>(
  log: CompactableLog<Kind>,
  segment: Kind,
  settings: CompactionSettings,
): Promise<SegmentTimes> {
  const isAsked = settings.lagMsMin > 0 || settings.lagMsMax < Number.MAX_SAFE_INTEGER;
  return isAsked ? await log.timesOf(segment) : { first: -1, newest: -1 };
}

/** Neighbours that fit into one segment together are written as one, so that compaction leaves no crowd of small files. */
export function groupSegments<Kind extends CompactableSegment>(
  segments: readonly Kind[],
  settings: LogSettings,
): Kind[][] {
  const groups: Kind[][] = [];
  let bytes = 0;
  for (const segment of segments) {
    const group = groups.at(-1);
    const fits = group !== undefined && bytes + segment.sizeBytes <= settings.segmentBytes &&
      segment.endOffset - 1 - group[0]!.baseOffset <= RELATIVE_OFFSET_MAX;
    if (fits) {
      group.push(segment);
      bytes += segment.sizeBytes;
    } else {
      groups.push([segment]);
      bytes = segment.sizeBytes;
    }
  }
  return groups;
}
