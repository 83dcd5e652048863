/**
 * The state that a log needs in order to start at a later offset. The leader sends it to a replica whose log ends below
 * the leader's log start offset. It has no transaction state: a transaction that starts below that offset has a
 * committed marker, and its remaining batches open it again until the marker arrives.
 *
 * Layout (big-endian):
 *
 *    0  version u8               2
 *    1  crc u32                  CRC-32C over bytes 5 … end
 *    5  startOffset i64
 *   13  epoch i32
 *   17  count u16, then `count` voters: node i32, incarnation i64
 *    …  the producers, encoded as in a producer snapshot
 */
import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { int64At, putInt64 } from "../bytes/big_endian.ts";
import { decodeProducerSnapshot, encodeProducerSnapshot } from "./producer_snapshot.ts";
import type { ProducerState } from "./producer_states.ts";

const VERSION = 2;
const CRC_START = 5;
const HEADER_BYTES = 19;
const VOTER_BYTES = 12;

export interface LogSnapshot {
  /** The base offset of the log's first batch. */
  readonly startOffset: Offset;
  /** The epoch of the record before `startOffset`, or 0 if there is none. */
  readonly epoch: Epoch;
  /** The voter set at `startOffset`. Empty for an unreplicated log. */
  readonly voters: readonly ReplicaId[];
  /** The producer state built from the batches below `startOffset`. */
  readonly producers: readonly ProducerState[];
}

/** The snapshot of a log that has never been written to. */
export const NEW_LOG: LogSnapshot = { startOffset: 0, epoch: 0, voters: [], producers: [] };

export function encodeLogSnapshot({ startOffset, epoch, voters, producers }: LogSnapshot): Uint8Array {
  const producerBytes = encodeProducerSnapshot(producers);
  const producersAt = HEADER_BYTES + voters.length * VOTER_BYTES;
  const bytes = new Uint8Array(producersAt + producerBytes.length);
  const view = new DataView(bytes.buffer);
  bytes[0] = VERSION;
  putInt64(bytes, 5, startOffset);
  view.setInt32(13, epoch);
  view.setUint16(17, voters.length);
  for (const [at, { node, incarnation }] of voters.entries()) {
    view.setInt32(HEADER_BYTES + at * VOTER_BYTES, node);
    putInt64(bytes, HEADER_BYTES + at * VOTER_BYTES + 4, incarnation);
  }
  bytes.set(producerBytes, producersAt);
  view.setUint32(1, crc32c(bytes, CRC_START));
  return bytes;
}

/** Returns null if the bytes are not a valid snapshot. */
export function decodeLogSnapshot(bytes: Uint8Array): LogSnapshot | null {
  if (bytes.length < HEADER_BYTES || bytes[0] !== VERSION) return null;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (view.getUint32(1) !== crc32c(bytes, CRC_START)) return null;
  const startOffset = int64At(bytes, 5);
  const epoch = view.getInt32(13);
  if (!(startOffset >= 0 && Number.isSafeInteger(startOffset) && epoch >= 0)) return null;
  const producersAt = HEADER_BYTES + view.getUint16(17) * VOTER_BYTES;
  if (producersAt > bytes.length) return null;
  const voters: ReplicaId[] = [];
  for (let at = HEADER_BYTES; at < producersAt; at += VOTER_BYTES) {
    voters.push({ node: view.getInt32(at), incarnation: int64At(bytes, at + 4) });
  }
  const producers = decodeProducerSnapshot(bytes.subarray(producersAt), startOffset)?.states;
  return producers === undefined ? null : { startOffset, epoch, voters, producers };
}
