/** How much a waiting fetch could be given, counted without reading again what was counted before. */
import type { Offset } from "../../base/ids.ts";
import type { Replica } from "../../cluster/replica.ts";
import { BATCH_HEADER_BYTES } from "../../records/record_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { readVisible } from "./read_visible.ts";

/** A partition, and what the fetch has read of it. */
export interface AwaitedPartition {
  readonly replica: Replica;
  readonly offset: Offset;
  /** What the fetch takes of it at most. */
  readonly maxBytes: number;
  readonly batches: readonly RecordBatch[];
}

interface Counted {
  readonly replica: Replica;
  readonly maxBytes: number;
  next: Offset;
  bytes: number;
}

export class AwaitedBytes {
  readonly #partitions: readonly Counted[];

  constructor(partitions: readonly AwaitedPartition[]) {
    this.#partitions = partitions.map(({ replica, offset, maxBytes, batches }) => {
      const counted = { replica, maxBytes, next: offset, bytes: 0 };
      count(counted, batches);
      return counted;
    });
  }

  /** Whether `minBytes` are there by now, or a partition cannot be read any more. */
  async reach(minBytes: number): Promise<boolean> {
    let missing = minBytes;
    for (const { bytes } of this.#partitions) missing -= bytes;
    for (const partition of this.#partitions) {
      const { replica } = partition;
      while (missing > 0 && partition.bytes < partition.maxBytes) {
        // No batch is smaller: the next one is enough, whatever its size.
        if (missing <= BATCH_HEADER_BYTES && partition.next < replica.visibleHighWatermark) return true;
        const before = partition.bytes;
        try {
          // At the high watermark it reads nothing, and fails when the partition is gone.
          const read = readVisible(replica, partition.next, Math.min(missing, partition.maxBytes - before));
          count(partition, read instanceof Promise ? await read : read);
        } catch {
          return true;
        }
        if (partition.bytes === before) break;
        missing -= partition.bytes - before;
      }
    }
    return missing <= 0;
  }
}

/** Adds what was read, as far as the fetch can take it, and gives its memory back. */
function count(partition: Counted, batches: readonly RecordBatch[]): void {
  let bytes = partition.bytes;
  for (const { sizeBytes, endOffset, lease } of batches) {
    bytes += sizeBytes;
    partition.next = endOffset;
    lease?.release();
  }
  partition.bytes = Math.min(bytes, partition.maxBytes);
}
