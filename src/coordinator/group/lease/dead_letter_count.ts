/**
 * Counts dead letters. Subtracting offsets is not enough, because every leader election of the dead-letter topic takes
 * an offset, and a queue without dead letters would then report some.
 */
import { SentinelError } from "../../../base/errors.ts";
import type { Offset } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { GroupLeases } from "./group_leases.ts";
import type { Target } from "./queue_context.ts";

/** `gaps` of the offsets from `from` up to the exclusive `to` have no record. */
interface Scan {
  readonly topicId: string;
  readonly from: Offset;
  readonly to: Offset;
  readonly gaps: number;
}

/** The latest scan of each group's dead-letter topics, by name, so that a repeated count reads only new batches. */
const SCANS = new WeakMap<GroupLeases, Map<string, Scan>>();

/**
 * Returns the number of records from `from` up to the exclusive `to`. A call reads at most `deadLetterStepBytes`, and
 * continues the previous one with the same `from`. Offsets that have not been read count as records.
 */
export async function countDeadLetters(
  leases: GroupLeases,
  letters: Target,
  from: Offset,
  to: Offset,
): Promise<number> {
  if (to <= from) return 0;
  const { topic, topicId } = letters;
  const scans = SCANS.get(leases) ?? new Map<string, Scan>();
  SCANS.set(leases, scans);
  let scan = scans.get(topic);
  if (scan?.topicId !== topicId || scan.from !== from || scan.to > to) scan = { topicId, from, to: from, gaps: 0 };
  try {
    if (scan.to < to) scans.set(topic, scan = await extend(scan, letters, to));
  } catch (thrown) {
    // An upper bound is more useful than an error, especially after a redrive that has succeeded.
    if (!(thrown instanceof SentinelError)) throw thrown;
  }
  return to - from - scan.gaps;
}

async function extend(scan: Scan, { log }: Target, end: Offset): Promise<Scan> {
  let { to, gaps } = scan;
  for (let bytesLeft: number = LIMITS.deadLetterStepBytes; to < end && bytesLeft > 0;) {
    const batches = await log.readCommitted(to, bytesLeft);
    if (batches.length === 0) break;
    for (const { baseOffset, endOffset, recordCount, isControl, sizeBytes } of batches) {
      const next = Math.min(endOffset, end);
      gaps += (recordCount > 0 && !isControl ? Math.min(Math.max(baseOffset, to), end) : next) - to;
      to = next;
      bytesLeft -= sizeBytes;
    }
  }
  return { ...scan, to, gaps };
}
