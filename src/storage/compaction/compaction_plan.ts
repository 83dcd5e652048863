/**
 * Decides which part of a log can be compacted, whether compaction is due, and which segments are merged (Kafka's
 * LogCleanerManager and Cleaner).
 */
import type { Offset } from "../../base/ids.ts";
import type { CompactionBounds, CompactionNeed, CompactionSettings } from "../log_compaction.ts";
import type { LogSettings } from "../partition_log.ts";
import type { CompactableLog, CompactableSegment, SegmentTimes } from "./compactable_log.ts";
import { RELATIVE_OFFSET_MAX } from "../roll_policy.ts";

export interface CompactionPlan<Kind extends CompactableSegment> {
  /** The first offset that is not compacted yet. */
  readonly firstDirty: Offset;
  /** All cleanable segments, starting with the log's first segment. The last one ends the dirty section. */
  readonly segments: readonly Kind[];
  readonly need: CompactionNeed;
}

/** Returns null if no sealed segment below `bounds.upTo` is dirty. */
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

/** Reads the timestamps only if a minimum or maximum compaction lag is configured. */
async function timesOf<Kind extends CompactableSegment>(
  log: CompactableLog<Kind>,
  segment: Kind,
  settings: CompactionSettings,
): Promise<SegmentTimes> {
  const hasLagConfig = settings.lagMsMin > 0 || settings.lagMsMax < Number.MAX_SAFE_INTEGER;
  return hasLagConfig ? await log.timesOf(segment) : { first: -1, newest: -1 };
}

/** Groups adjacent segments that fit into one segment, so that compaction does not leave many small files. */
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
