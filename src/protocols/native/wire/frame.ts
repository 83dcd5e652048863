/**
 * The frame format. Native and Kafka frames share the first two fields, which lets one port serve both protocols.
 *
 * Layout (big-endian):
 *
 *   0  length u32          bytes after this field: 6 + payload
 *   4  messageType u16     native if 0x5300 or above, otherwise a Kafka API key
 *   6  correlationId u32   echoed in the reply (Kafka frames have the API version here)
 *   10 payload             one CBOR map
 *
 * A frame's *body* is everything after the length field.
 */
import { assert } from "../../../base/assert.ts";
import { LIMITS } from "../../../base/limits.ts";
import { int32At, putInt16, putInt32 } from "../../../bytes/big_endian.ts";

/** The size of the length field. */
export const FRAME_LENGTH_BYTES = 4;
/** The size of the message type and correlation id, which is also the minimum body size. */
export const BODY_HEADER_BYTES = 6;
const HEAD_BYTES = FRAME_LENGTH_BYTES + BODY_HEADER_BYTES;
/** Payloads up to this size are copied into the header's buffer, because one slice is cheaper to write than two. */
const COPIED_PAYLOAD_BYTES = 4_096;

/** A parsed native frame body. `payload` is a view of the body. */
export interface Frame {
  readonly type: number;
  readonly correlationId: number;
  readonly payload: Uint8Array;
}

/** Returns a body's message type, which identifies the protocol. `body` must have at least `BODY_HEADER_BYTES`. */
export function frameType(body: Uint8Array): number {
  return (body[0]! << 8) | body[1]!;
}

/** `body` must have at least `BODY_HEADER_BYTES`, which the frame decoder guarantees. */
export function readFrame(body: Uint8Array): Frame {
  assert(body.length >= BODY_HEADER_BYTES, () => `Body of ${body.length} bytes is shorter than its header`);
  return {
    type: frameType(body),
    correlationId: int32At(body, 2) >>> 0,
    payload: body.subarray(BODY_HEADER_BYTES),
  };
}

/** Encodes a frame as slices to be written in order. */
export function encodeFrame(type: number, correlationId: number, payload: Uint8Array): Uint8Array[] {
  if (payload.length > COPIED_PAYLOAD_BYTES) return [encodeFrameHead(type, correlationId, payload.length), payload];
  const bytes = encodeFrameHead(type, correlationId, payload.length, payload.length);
  bytes.set(payload, HEAD_BYTES);
  return [bytes];
}

/** Encodes the header for a payload of `payloadBytes`, in a buffer that has `extraBytes` of space after the header. */
export function encodeFrameHead(
  type: number,
  correlationId: number,
  payloadBytes: number,
  extraBytes = 0,
): Uint8Array<ArrayBuffer> {
  const length = BODY_HEADER_BYTES + payloadBytes;
  assert(length <= LIMITS.frameBytesMax, () => `Frame of ${length} bytes exceeds ${LIMITS.frameBytesMax}`);
  const bytes = new Uint8Array(HEAD_BYTES + extraBytes);
  putInt32(bytes, 0, length);
  putInt16(bytes, 4, type);
  putInt32(bytes, 6, correlationId);
  return bytes;
}
