/**
 * Searches partitions from newest to oldest until enough records match or the byte or time limit is reached. Each step
 * scans the partition whose remaining records may be the newest.
 */
import type { Offset, PartitionId } from "../base/ids.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import type { FoundRecord, PartitionScan } from "./partition_scan.ts";

export interface SearchResult {
  /** Newest first. */
  readonly records: readonly FoundRecord[];
  /** For each partition, the offset at and after which all matches are included in `records`. */
  readonly positions: ReadonlyMap<PartitionId, Offset>;
  /** Whether any records before `positions` remain to be searched. */
  readonly hasMore: boolean;
}

/** How long a search runs before it yields to the event loop. */
const SLICE_MS = 8;

export async function searchRecords(
  app: HttpAppContext,
  scans: readonly PartitionScan[],
  { recordsMax, signal }: { readonly recordsMax: number; readonly signal: AbortSignal },
): Promise<SearchResult> {
  const { clock, limits } = app;
  const endMs = clock.monotonicMs() + limits.httpSearchMsMax;
  let sliceEndMs = clock.monotonicMs() + SLICE_MS;
  const found = new FoundRecords(recordsMax);
  while (!signal.aborted) {
    const next = scanOfNewest(scans);
    if (next === null || found.hasAllSince(next.newestMs)) break;
    const readBytes = scans.reduce((sum, scan) => sum + scan.readBytes, 0);
    if (readBytes >= limits.httpSearchBytesMax || clock.monotonicMs() >= endMs) break;
    found.add(await next.readWindow());
    if (clock.monotonicMs() < sliceEndMs) continue;
    await new Promise<void>((resolve) => void clock.after(0, resolve));
    sliceEndMs = clock.monotonicMs() + SLICE_MS;
  }
  found.keepNewest();
  const positions = new Map(
    scans.map(({ partition, position }) => [partition, Math.max(position, found.droppedEnd(partition))]),
  );
  const hasMore = scans.some((scan) => !scan.isDone || positions.get(scan.partition)! > scan.position);
  return { records: found.records, positions, hasMore };
}

/** Returns null if all scans are done. */
function scanOfNewest(scans: readonly PartitionScan[]): PartitionScan | null {
  let newest: PartitionScan | null = null;
  for (const scan of scans) {
    if (!scan.isDone && (newest === null || scan.newestMs > newest.newestMs)) newest = scan;
  }
  return newest;
}

/** Keeps the newest matches, and tracks where the dropped ones are so that the next page finds them again. */
class FoundRecords {
  records: FoundRecord[] = [];
  readonly #recordsMax: number;
  /** For each partition, the offset after the highest match that was dropped. */
  readonly #droppedEnds = new Map<PartitionId, Offset>();

  constructor(recordsMax: number) {
    this.#recordsMax = recordsMax;
  }

  add(found: readonly FoundRecord[]): void {
    for (const record of found) this.records.push(record);
    if (this.records.length > 2 * this.#recordsMax) this.keepNewest();
  }

  /** Whether the page can be filled with matches at or after `timeMs`, so that older records cannot displace any. */
  hasAllSince(timeMs: number): boolean {
    if (this.records.length < this.#recordsMax) return false;
    let count = 0;
    for (const { orderMs } of this.records) if (orderMs >= timeMs) count += 1;
    return count >= this.#recordsMax;
  }

  /** Sorts and drops the excess. Within a partition the sort follows offsets, so dropped matches precede kept ones. */
  keepNewest(): void {
    this.records.sort((left, right) =>
      right.orderMs - left.orderMs || right.record.offset - left.record.offset || left.partition - right.partition
    );
    for (const { partition, record } of this.records.splice(this.#recordsMax)) {
      this.#droppedEnds.set(partition, Math.max(this.droppedEnd(partition), record.offset + 1));
    }
  }

  droppedEnd(partition: PartitionId): Offset {
    return this.#droppedEnds.get(partition) ?? 0;
  }
}
