import { OFFSET_MAX } from "../../base/ids.ts";
import type { Offset } from "../../base/ids.ts";

/** The three files of a segment (Kafka's names). */
export type SegmentFileKind = "log" | "index" | "timeindex";

const SEGMENT_FILE_REGEXP = /^(\d{20})\.(log|index|timeindex)$/;

/** For example `00000000000000000042.log`. Padding to 20 digits makes names sort by offset. */
export function segmentFileName(baseOffset: Offset, kind: SegmentFileKind): string {
  return `${String(baseOffset).padStart(20, "0")}.${kind}`;
}

/** Returns null if the name is not that of a segment file. */
export function parseSegmentFileName(name: string): { baseOffset: Offset; kind: SegmentFileKind } | null {
  const match = SEGMENT_FILE_REGEXP.exec(name);
  if (match === null) return null;
  const baseOffset = Number(match[1]);
  return baseOffset > OFFSET_MAX ? null : { baseOffset, kind: match[2] as SegmentFileKind };
}

const SNAPSHOT_FILE_REGEXP = /^(\d{20})\.snapshot$/;

/** For example `00000000000000000042.snapshot`, which holds the producer state below offset 42. */
export function snapshotFileName(offset: Offset): string {
  return `${String(offset).padStart(20, "0")}.snapshot`;
}

/** Returns the snapshot's offset, or null if the name is not that of a producer snapshot. */
export function parseSnapshotFileName(name: string): Offset | null {
  const match = SNAPSHOT_FILE_REGEXP.exec(name);
  const offset = match === null ? NaN : Number(match[1]);
  return Number.isSafeInteger(offset) ? offset : null;
}

/**
 * The temporary names of a segment that compaction writes, with Kafka's suffixes: first
 * `00000000000000000042.log.cleaned`, then `….log.swap`.
 */
export function compactedFileName(baseOffset: Offset, suffix: "cleaned" | "swap"): string {
  return `${segmentFileName(baseOffset, "log")}.${suffix}`;
}

/** Returns null if the name is not that of a `.cleaned` or `.swap` file. */
export function parseCompactedFileName(name: string): { baseOffset: Offset; suffix: "cleaned" | "swap" } | null {
  const match = /^(.+)\.(cleaned|swap)$/.exec(name);
  const parsed = match === null ? null : parseSegmentFileName(match[1]!);
  if (match === null || parsed?.kind !== "log") return null;
  return { baseOffset: parsed.baseOffset, suffix: match[2] as "cleaned" | "swap" };
}
