/**
 * The `.aborted` object of a remote segment: the offset ranges in which a producer's transactional batches are aborted.
 * A segment without aborted batches has none. The manifest has the number of ranges and the object's CRC-32C.
 *
 * Layout (big-endian), for each range:
 *
 *    0  producerId i64
 *    8  firstOffset i64
 *   16  markerOffset i64    the segment's end offset if the marker is in a later segment
 */
import type { Offset, ProducerId } from "../base/ids.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { ByteWriter } from "../bytes/byte_writer.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { hasTransactionalRecords } from "../records/transaction_marker.ts";
import { TransactionScanner } from "../storage/committed_reader.ts";
import { type TransactionRange, TransactionRanges } from "../storage/transaction_states.ts";

export const ABORTED_RANGE_BYTES = 24;

/** See `CommittedReader.isAborted`. */
export type OutcomeLookup = (producerId: ProducerId, lastOffset: Offset) => boolean | Promise<boolean>;

/** Collects the aborted ranges of a segment from its batches, in order. */
export class AbortedRangesWriter {
  readonly #scanner = new TransactionScanner();
  /** The last offset of each transaction that is open in `#scanner`. */
  readonly #lastOffsets = new Map<ProducerId, Offset>();
  readonly #writer = new ByteWriter();

  add(batch: RecordBatch): void {
    if (hasTransactionalRecords(batch)) this.#lastOffsets.set(batch.producerId, batch.lastOffset);
    for (const ended of this.#scanner.add(batch)) {
      this.#lastOffsets.delete(ended.producerId);
      if (ended.isAborted) this.#write(ended);
    }
  }

  /** Looks up the transactions that end in a later segment, and returns the object, which may be empty. */
  async finish(endOffset: Offset, isAborted: OutcomeLookup): Promise<Uint8Array> {
    for (const [producerId, firstOffset] of this.#scanner.open) {
      const range = { producerId, firstOffset, markerOffset: endOffset };
      if (await isAborted(producerId, this.#lastOffsets.get(producerId)!)) this.#write(range);
    }
    return this.#writer.written;
  }

  #write({ producerId, firstOffset, markerOffset }: TransactionRange): void {
    this.#writer.bigInt64(producerId);
    this.#writer.int64(firstOffset);
    this.#writer.int64(markerOffset);
  }
}

/** The caller must have verified the size and the checksum. */
export function decodeAbortedRanges(bytes: Uint8Array): TransactionRanges<TransactionRange> {
  const ranges = new TransactionRanges();
  const reader = new ByteReader(bytes);
  for (let at = 0; at < bytes.length; at += ABORTED_RANGE_BYTES) {
    ranges.add({ producerId: reader.bigInt64(), firstOffset: reader.int64(), markerOffset: reader.int64() });
  }
  return ranges;
}
