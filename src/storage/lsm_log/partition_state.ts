/**
 * The stored state of a partition's log. It is written atomically with the data that it describes.
 *
 * Layout (big-endian):
 *
 *    0  version u8 2
 *    1  startOffset i64
 *    9  endOffset i64         also the end offset of the active segment
 *   17  compactedOffset i64
 *   25  rewrittenEnd i64
 *   33  removedTo i64
 *   41  baseOffset i64 of the active segment, then its metadata (`virtual_segments.ts`)
 *   81  the leader epochs, in the text format of `leader-epoch-checkpoint`
 *
 * Version 1 has only startOffset, endOffset, sizeBytes and the epochs. Such a log has no segments, time index or
 * compaction.
 */
import type { Offset } from "../../base/ids.ts";
import { int64At, putInt64 } from "../../bytes/big_endian.ts";
import { decodeLeaderEpochs, encodeLeaderEpochs, type LeaderEpochs } from "../leader_epochs.ts";
import {
  decodeVirtualSegment,
  emptySegment,
  encodeVirtualSegment,
  SEGMENT_RECORD_BYTES,
  type VirtualSegment,
} from "./virtual_segments.ts";

const VERSION = 2;
const SEGMENT_AT = 41;
const FIXED_BYTES = SEGMENT_AT + 8 + SEGMENT_RECORD_BYTES;
const VERSION_1_FIXED_BYTES = 25;

export interface PartitionState {
  readonly startOffset: Offset;
  /** Batches above it are leftovers of a truncation. */
  readonly endOffset: Offset;
  /** The log is compacted up to this offset. */
  readonly compactedOffset: Offset;
  /** Compaction may have left gaps below this offset, so the log is never truncated below it. */
  readonly rewrittenEnd: Offset;
  /** All trimmed batches below this offset have been deleted. Recovery skips that range, which may be slow to scan. */
  readonly removedTo: Offset;
  readonly active: VirtualSegment;
  readonly epochs: LeaderEpochs;
}

export interface StoredState extends PartitionState {
  /** Whether the state has format version 1, which contains only the bounds and leader epochs. */
  readonly isOld: boolean;
}

export function encodePartitionState(state: PartitionState): Uint8Array {
  const epochs = encodeLeaderEpochs(state.epochs);
  const bytes = new Uint8Array(FIXED_BYTES + epochs.length);
  bytes[0] = VERSION;
  const { startOffset, endOffset, compactedOffset, rewrittenEnd, removedTo, active } = state;
  const offsets = [startOffset, endOffset, compactedOffset, rewrittenEnd, removedTo, active.baseOffset];
  for (const [at, offset] of offsets.entries()) putInt64(bytes, 1 + 8 * at, offset);
  bytes.set(encodeVirtualSegment(active), SEGMENT_AT + 8);
  bytes.set(epochs, FIXED_BYTES);
  return bytes;
}

/** Returns null if the bytes are not a valid state. */
export function decodePartitionState(bytes: Uint8Array): StoredState | null {
  if (bytes[0] === 1) return decodeVersion1(bytes);
  if (bytes.length < FIXED_BYTES || bytes[0] !== VERSION) return null;
  const offsets = [1, 9, 17, 25, 33, SEGMENT_AT].map((at) => int64At(bytes, at));
  const [startOffset, endOffset, compactedOffset, rewrittenEnd, removedTo, baseOffset] = offsets as [
    number,
    number,
    number,
    number,
    number,
    number,
  ];
  const active = decodeVirtualSegment(baseOffset, bytes.subarray(SEGMENT_AT + 8, FIXED_BYTES));
  const epochs = decodeLeaderEpochs(bytes.subarray(FIXED_BYTES));
  if (active === null || epochs === null || !offsets.every((offset) => offset >= 0 && Number.isSafeInteger(offset))) {
    return null;
  }
  const isValid = startOffset <= endOffset && active.endOffset === endOffset && compactedOffset <= endOffset &&
    rewrittenEnd <= baseOffset && removedTo <= startOffset;
  return isValid
    ? { startOffset, endOffset, compactedOffset, rewrittenEnd, removedTo, active, epochs, isOld: false }
    : null;
}

function decodeVersion1(bytes: Uint8Array): StoredState | null {
  if (bytes.length < VERSION_1_FIXED_BYTES) return null;
  const [startOffset, endOffset] = [1, 9].map((at) => int64At(bytes, at)) as [number, number];
  const epochs = decodeLeaderEpochs(bytes.subarray(VERSION_1_FIXED_BYTES));
  const isValid = epochs !== null && startOffset >= 0 && startOffset <= endOffset && Number.isSafeInteger(endOffset);
  if (!isValid) return null;
  const active = emptySegment(startOffset);
  return { startOffset, endOffset, compactedOffset: 0, rewrittenEnd: 0, removedTo: 0, active, epochs, isOld: true };
}
