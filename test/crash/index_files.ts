/**
 * I42: checks the index files independently of the broker's code. After a clean shutdown, each entry must point to a
 * batch, entries must ascend, and a segment's last time entry must hold its max timestamp. The indexes of the active
 * segment may end early, within `cleanStartupScanBytesMax` of its end. Its time index must then cover every batch up
 * to the last offset entry, which is where a startup begins to scan.
 */
import type { Volume } from "../../adapters/simulation/volume.ts";
import { LIMITS } from "../../src/base/limits.ts";

const OFFSET_ENTRY_BYTES = 8;
const TIME_ENTRY_BYTES = 12;
const BATCH_LENGTH_END = 12;
const HEADER_BYTES = 61;

interface BatchPosition {
  readonly position: number;
  readonly lastOffset: number;
  readonly maxTimestamp: number;
}

/** Returns a description of each violation in the index files of all segments. */
export function indexViolations(volume: Volume): string[] {
  const paths = volume.filePaths().filter((path) => /\/\d{20}\.log$/.test(path) && !path.includes("-stray/")).sort();
  return paths.flatMap(
    (path, at) => {
      const base = Number(path.slice(-24, -4));
      const batches = batchesIn(bytesOf(volume, path)!);
      if (batches === null) return [`I42: ${path} ends with an incomplete batch after a clean shutdown`];
      const [offsets = null, times = null] = ["index", "timeindex"].map((kind) =>
        bytesOf(volume, path.replace(/log$/, kind))
      );
      const lastIndexed = offsets === null || offsets.length < 4 ? 0 : viewOf(offsets).getUint32(offsets.length - 4);
      const isActive = paths[at + 1]?.slice(0, -24) !== path.slice(0, -24);
      const mayLag = isActive && bytesOf(volume, path)!.length - lastIndexed <= LIMITS.cleanStartupScanBytesMax;
      if (mayLag && offsets === null && times === null) return [];
      const covered = mayLag ? batches.filter(({ position }) => lastIndexed > 0 && position <= lastIndexed) : batches;
      const violations = [
        ...offsetIndexViolations(offsets, base, batches),
        ...timeIndexViolations(times, base, batches, covered),
      ];
      return violations.map((violation) => `I42: ${path}: ${violation}`);
    },
  );
}

function bytesOf(volume: Volume, path: string): Uint8Array | null {
  const node = volume.find(path);
  return node?.kind === "file" ? node.visible.view() : null;
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Returns the batches of a segment, or null if other bytes follow them. */
function batchesIn(bytes: Uint8Array): BatchPosition[] | null {
  const view = viewOf(bytes);
  const batches: BatchPosition[] = [];
  let at = 0;
  while (at + HEADER_BYTES <= bytes.length) {
    const lastOffset = Number(view.getBigInt64(at)) + view.getInt32(at + 23);
    // A batch that compaction has emptied does not count towards the max timestamp.
    const maxTimestamp = view.getInt32(at + 57) === 0 ? -Infinity : Number(view.getBigInt64(at + 35));
    batches.push({ position: at, lastOffset, maxTimestamp });
    const sizeBytes = BATCH_LENGTH_END + view.getInt32(at + 8);
    if (sizeBytes < HEADER_BYTES) return null;
    at += sizeBytes;
  }
  return at === bytes.length ? batches : null;
}

function offsetIndexViolations(bytes: Uint8Array | null, base: number, batches: readonly BatchPosition[]): string[] {
  if (bytes === null || bytes.length % OFFSET_ENTRY_BYTES !== 0) return [`the offset index has ${bytes?.length} bytes`];
  const view = viewOf(bytes);
  const violations: string[] = [];
  let before = 0;
  for (let at = 0; at < bytes.length; at += OFFSET_ENTRY_BYTES) {
    const lastOffset = base + view.getUint32(at);
    const position = view.getUint32(at + 4);
    if (!batches.some((batch) => batch.position === position && batch.lastOffset === lastOffset)) {
      violations.push(`no batch with last offset ${lastOffset} starts at position ${position}`);
    }
    if (position <= before) violations.push(`the entry for ${position} follows the one for ${before}`);
    before = position;
  }
  return violations;
}

function timeIndexViolations(
  bytes: Uint8Array | null,
  base: number,
  batches: readonly BatchPosition[],
  covered: readonly BatchPosition[],
): string[] {
  if (bytes === null || bytes.length % TIME_ENTRY_BYTES !== 0) return [`the time index has ${bytes?.length} bytes`];
  const view = viewOf(bytes);
  const violations: string[] = [];
  let before = -Infinity;
  for (let at = 0; at < bytes.length; at += TIME_ENTRY_BYTES) {
    const timestamp = Number(view.getBigInt64(at));
    const offset = base + view.getUint32(at + 8);
    const upTo = batches.filter((batch) => batch.lastOffset <= offset);
    const newest = Math.max(...upTo.map((batch) => batch.maxTimestamp));
    if (upTo.at(-1)?.lastOffset !== offset || timestamp !== newest) {
      violations.push(`the time entry at offset ${offset} is ${timestamp}, but the max timestamp there is ${newest}`);
    }
    if (timestamp <= before) violations.push(`the time ${timestamp} follows ${before}`);
    before = timestamp;
  }
  const newest = Math.max(-Infinity, ...covered.map((batch) => batch.maxTimestamp));
  if (newest > before) violations.push(`the max timestamp is ${newest}, but the time index ends with ${before}`);
  return violations;
}
