/**
 * The encoding of a producer snapshot: Kafka's ProducerSnapshot, version 1.
 *
 * Layout (big-endian):
 *
 *   0  version i16                 1
 *   2  crc u32                     CRC-32C over bytes 6 … end
 *   6  count i32
 *  10  entries of 46 bytes
 *   …  the transaction trailer, unless the partition has no transaction state
 *
 *   0  producerId i64
 *   8  producerEpoch i16
 *  10  lastSequence i32
 *  14  lastOffset i64
 *  22  offsetDelta i32             records of the batch − 1
 *  26  timestamp i64               the batch's max timestamp
 *  34  coordinatorEpoch i32        −1
 *  38  currentTxnFirstOffset i64   −1
 *
 * Kafka writes only a producer's last batch, so after a restart it rejects a retry of an earlier batch as out of order.
 * Sentinel writes an entry for each retained batch, oldest first. Kafka's reader uses a producer's last entry.
 *
 * The trailer is specific to Sentinel, and Kafka's reader ignores it. See `TransactionSnapshot`.
 *
 *   0  knownFrom i64
 *   8  nonTransactionalEnd i64
 *  16  openCount i32
 *  20  abortedCount i32
 *  24  open transactions:     producerId i64, producerEpoch i16, firstOffset i64, timestamp i64
 *   …  aborted transactions:  producerId i64, firstOffset i64, markerOffset i64
 */
import { crc32c } from "../bytes/crc32c.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { ByteWriter } from "../bytes/byte_writer.ts";
import type { Offset, ProducerId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { type ProducerBatch, type ProducerSnapshot, type ProducerState, SEQUENCE_MAX } from "./producer_states.ts";
import { isEmptySnapshot, NO_TRANSACTIONS, type TransactionSnapshot } from "./transaction_states.ts";

const VERSION = 1;
const CRC_START = 6;
const HEADER_BYTES = 10;
const ENTRY_BYTES = 46;
const TRAILER_HEADER_BYTES = 24;
const OPEN_BYTES = 26;
const ABORTED_BYTES = 24;

export function encodeProducerSnapshot(states: readonly ProducerState[], transactions = NO_TRANSACTIONS): Uint8Array {
  const count = states.reduce((sum, { batches }) => sum + batches.length, 0);
  const writer = new ByteWriter(HEADER_BYTES + count * ENTRY_BYTES);
  writer.int16(VERSION);
  writer.uint32(0);
  writer.int32(count);
  for (const { producerId, epoch, batches } of states) {
    for (const batch of batches) {
      writer.bigInt64(producerId);
      writer.int16(epoch);
      writer.int32(batch.lastSequence);
      writer.int64(batch.lastOffset);
      writer.int32(batch.lastOffset - batch.baseOffset);
      writer.int64(batch.timestamp);
      writer.int32(-1);
      writer.int64(-1);
    }
  }
  if (!isEmptySnapshot(transactions)) writeTrailer(writer, transactions);
  const bytes = writer.written;
  new DataView(bytes.buffer, bytes.byteOffset).setUint32(2, crc32c(bytes, CRC_START));
  return bytes;
}

/** Decodes a snapshot taken at `endOffset`. Returns null if it is corrupt or inconsistent with that offset. */
export function decodeProducerSnapshot(bytes: Uint8Array, endOffset: Offset): ProducerSnapshot | null {
  const reader = new ByteReader(bytes);
  const version = reader.int16();
  const crc = reader.uint32();
  const count = reader.int32();
  if (reader.error !== null || version !== VERSION || crc !== crc32c(bytes, CRC_START)) return null;
  if (count < 0 || count * ENTRY_BYTES > bytes.length - HEADER_BYTES) return null;
  const states = new Map<ProducerId, ProducerState>();
  for (let at = 0; at < count; at += 1) {
    const producerId = reader.bigInt64();
    const epoch = reader.int16();
    const batch = readBatch(reader);
    if (producerId < 0n || epoch < 0 || batch === null || batch.lastOffset >= endOffset) return null;
    const known = states.get(producerId);
    const kept = known !== undefined && known.epoch === epoch ? known.batches : [];
    if (kept.length > 0 && kept.at(-1)!.lastOffset >= batch.baseOffset) return null;
    states.set(producerId, { producerId, epoch, batches: [...kept.slice(-(LIMITS.producerBatchesMax - 1)), batch] });
  }
  const trailerBytes = bytes.length - HEADER_BYTES - count * ENTRY_BYTES;
  const transactions = trailerBytes === 0 ? NO_TRANSACTIONS : readTrailer(reader, trailerBytes, endOffset);
  return transactions === null ? null : { states: [...states.values()], transactions };
}

function writeTrailer(
  writer: ByteWriter,
  { open, aborted, knownFrom, nonTransactionalEnd }: TransactionSnapshot,
): void {
  writer.int64(knownFrom);
  writer.int64(nonTransactionalEnd);
  writer.int32(open.length);
  writer.int32(aborted.length);
  for (const { producerId, epoch, firstOffset, timestamp } of open) {
    writer.bigInt64(producerId);
    writer.int16(epoch);
    writer.int64(firstOffset);
    writer.int64(timestamp);
  }
  for (const { producerId, firstOffset, markerOffset } of aborted) {
    writer.bigInt64(producerId);
    writer.int64(firstOffset);
    writer.int64(markerOffset);
  }
}

function readTrailer(reader: ByteReader, sizeBytes: number, endOffset: Offset): TransactionSnapshot | null {
  const knownFrom = reader.int64();
  const nonTransactionalEnd = reader.int64();
  const openCount = reader.int32();
  const abortedCount = reader.int32();
  if (openCount < 0 || abortedCount < 0) return null;
  if (sizeBytes !== TRAILER_HEADER_BYTES + openCount * OPEN_BYTES + abortedCount * ABORTED_BYTES) return null;
  const open = Array.from({ length: openCount }, () => (
    { producerId: reader.bigInt64(), epoch: reader.int16(), firstOffset: reader.int64(), timestamp: reader.int64() }
  ));
  const aborted = Array.from({ length: abortedCount }, () => (
    { producerId: reader.bigInt64(), firstOffset: reader.int64(), markerOffset: reader.int64() }
  ));
  const isValid = isAscending([0, knownFrom, endOffset]) && isAscending([0, nonTransactionalEnd, endOffset]) &&
    isAscending([0, ...open.map(({ firstOffset }) => firstOffset), open.length === 0 ? endOffset : endOffset - 1]) &&
    isAscending([0, ...aborted.map(({ markerOffset }) => markerOffset), endOffset]) &&
    aborted.every(({ firstOffset, markerOffset }) => firstOffset < markerOffset && markerOffset < endOffset) &&
    new Set(open.map(({ producerId }) => producerId)).size === openCount &&
    new Set(aborted.map(({ producerId, markerOffset }) => `${producerId} ${markerOffset}`)).size === abortedCount;
  return isValid && reader.error === null ? { open, aborted, knownFrom, nonTransactionalEnd } : null;
}

function isAscending(offsets: readonly Offset[]): boolean {
  return offsets.every((offset, at) => at === 0 || offsets[at - 1]! <= offset);
}

function readBatch(reader: ByteReader): ProducerBatch | null {
  const lastSequence = reader.int32();
  const lastOffset = reader.int64();
  const offsetDelta = reader.int32();
  const timestamp = reader.int64();
  reader.int32();
  reader.int64();
  const baseOffset = lastOffset - offsetDelta;
  if (!(lastSequence >= 0 && offsetDelta >= 0 && baseOffset >= 0 && Number.isSafeInteger(lastOffset))) return null;
  const firstSequence = lastSequence - offsetDelta;
  return {
    firstSequence: firstSequence < 0 ? firstSequence + SEQUENCE_MAX + 1 : firstSequence,
    lastSequence,
    baseOffset,
    lastOffset,
    timestamp,
  };
}
