/**
 * One frame, as both dialects of the binary port begin it.
 *
 * Layout (big-endian):
 *
 *   0  length u32          bytes after this field: 6 + payload
 *   4  messageType u16     0x5300 and up: native; below: a Kafka API key
 *   6  correlationId u32   copied into the reply (native; Kafka has its version here)
 *  10  payload             one CBOR map
 *
 * The *body* of a frame is what `length` counts: everything from the message type on.
 */
import { assert } from "../../../base/assert.ts";
import { LIMITS } from "../../../base/limits.ts";
import { int32At, putInt16, putInt32 } from "../../../bytes/big_endian.ts";

/** Bytes of the length field. */
export const FRAME_LENGTH_BYTES = 4;
/** Bytes of a body before its payload; also of the smallest body. */
export const BODY_HEADER_BYTES = 6;
const HEAD_BYTES = FRAME_LENGTH_BYTES + BODY_HEADER_BYTES;
/** Payloads up to this are copied behind their header: one slice costs a socket less than two. */
const COPIED_PAYLOAD_BYTES = 4_096;

/** The body of a native frame, taken apart. `payload` is a view. */
export interface Frame {
  readonly type: number;
  readonly correlationId: number;
  readonly payload: Uint8Array;
}

/** The message type of a body: says whose frame it is. `body` holds at least `BODY_HEADER_BYTES`. */
export function frameType(body: Uint8Array): number {
  return (body[0]! << 8) | body[1]!;
}

/** `body` holds at least `BODY_HEADER_BYTES`, as the frame decoder guarantees. */
export function readFrame(body: Uint8Array): Frame {
  assert(body.length >= BODY_HEADER_BYTES, () => `A body of ${body.length} bytes is below ${BODY_HEADER_BYTES}`);
  return {
    type: frameType(body),
    correlationId: int32At(body, 2) >>> 0,
    payload: body.subarray(BODY_HEADER_BYTES),
  };
}

/** A whole frame as slices to be written one after another. */
export function encodeFrame(type: number, correlationId: number, payload: Uint8Array): Uint8Array[] {
  if (payload.length > COPIED_PAYLOAD_BYTES) return [encodeFrameHead(type, correlationId, payload.length), payload];
  const bytes = encodeFrameHead(type, correlationId, payload.length, payload.length);
  bytes.set(payload, HEAD_BYTES);
  return [bytes];
}

/** What comes before a payload of `payloadBytes`, with room for `roomBytes` of it behind. */
export function encodeFrameHead(
  type: number,
  correlationId: number,
  payloadBytes: number,
  roomBytes = 0,
): Uint8Array<ArrayBuffer> {
  const length = BODY_HEADER_BYTES + payloadBytes;
  assert(length <= LIMITS.frameBytesMax, () => `A frame of ${length} bytes is above ${LIMITS.frameBytesMax}`);
  const bytes = new Uint8Array(HEAD_BYTES + roomBytes);
  putInt32(bytes, 0, length);
  putInt16(bytes, 4, type);
  putInt32(bytes, 6, correlationId);
  return bytes;
}
