/**
 * HTTP/2 framing (RFC 9113, section 4). After the connection preface, each frame consists of length (u24), type (u8),
 * flags (u8), stream id (u31) and payload.
 */
import type { ByteWriter } from "../../../bytes/byte_writer.ts";

/** The error codes of RST_STREAM and GOAWAY frames (RFC 9113, section 7). */
export const HTTP2_ERRORS = {
  NO_ERROR: 0,
  PROTOCOL_ERROR: 1,
  INTERNAL_ERROR: 2,
  FLOW_CONTROL_ERROR: 3,
  STREAM_CLOSED: 5,
  FRAME_SIZE_ERROR: 6,
  REFUSED_STREAM: 7,
  CANCEL: 8,
  COMPRESSION_ERROR: 9,
  ENHANCE_YOUR_CALM: 11,
} as const;

export type Http2ErrorName = keyof typeof HTTP2_ERRORS;

/** A connection error: the peer violated the protocol or exceeded a limit. */
export interface Http2Error {
  readonly error: Http2ErrorName;
  readonly detail: string;
}

export function http2Error(error: Http2ErrorName, detail: string): Http2Error {
  return { error, detail };
}

export const FRAME_TYPES = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;

export type FrameTypeName = keyof typeof FRAME_TYPES;

export const FLAGS = { ack: 1, endStream: 1, endHeaders: 4, padded: 8, priority: 32 } as const;

const FRAME_HEADER_BYTES = 9;
const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const EMPTY = new Uint8Array(0);

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  /** A view that is valid until the next `push`. */
  readonly payload: Uint8Array;
}

/**
 * Detects HTTP/2 from a connection's first byte. Read as a Kafka or native frame length, the preface would be 1.3 GB.
 */
export function beginsHttp2(bytes: Uint8Array): boolean {
  return bytes[0] === PREFACE.charCodeAt(0);
}

/**
 * Splits a byte stream into frames, regardless of chunk boundaries. Call `push` with a chunk, then call `next` until it
 * returns null. At most one partial frame is buffered.
 */
export class Http2FrameReader {
  readonly #frameBytesMax: number;
  #bytes: Uint8Array = EMPTY;
  #at = 0;
  #hasPreface = false;

  /** `frameBytesMax` limits the payload size. */
  constructor(frameBytesMax: number) {
    this.#frameBytesMax = frameBytesMax;
  }

  /** Buffered bytes of an incomplete frame. */
  get heldBytes(): number {
    return this.#bytes.length - this.#at;
  }

  /** The chunk is no longer referenced once `next` has returned null. */
  push(chunk: Uint8Array): void {
    const left = this.heldBytes;
    if (left === 0) {
      this.#bytes = chunk;
    } else {
      const joined = new Uint8Array(left + chunk.length);
      joined.set(this.#bytes.subarray(this.#at));
      joined.set(chunk, left);
      this.#bytes = joined;
    }
    this.#at = 0;
  }

  next(): Frame | Http2Error | null {
    if (!this.#hasPreface) {
      const error = this.#readPreface();
      if (error !== null) return error;
      if (!this.#hasPreface) return this.#keepRest();
    }
    const bytes = this.#bytes;
    const at = this.#at;
    if (bytes.length - at < FRAME_HEADER_BYTES) return this.#keepRest();
    const length = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
    if (length > this.#frameBytesMax) {
      return http2Error("FRAME_SIZE_ERROR", `Frame of ${length} bytes exceeds the limit of ${this.#frameBytesMax}`);
    }
    const end = at + FRAME_HEADER_BYTES + length;
    if (bytes.length < end) return this.#keepRest();
    this.#at = end;
    return {
      type: bytes[at + 3]!,
      flags: bytes[at + 4]!,
      streamId: readUint31(bytes, at + 5),
      payload: bytes.subarray(at + FRAME_HEADER_BYTES, end),
    };
  }

  #readPreface(): Http2Error | null {
    const count = Math.min(PREFACE.length, this.#bytes.length);
    for (let at = 0; at < count; at++) {
      if (this.#bytes[at] !== PREFACE.charCodeAt(at)) {
        return http2Error("PROTOCOL_ERROR", "Invalid HTTP/2 connection preface");
      }
    }
    if (count === PREFACE.length) {
      this.#hasPreface = true;
      this.#at = count;
    }
    return null;
  }

  #keepRest(): null {
    this.#bytes = this.heldBytes === 0 ? EMPTY : this.#bytes.slice(this.#at);
    this.#at = 0;
    return null;
  }
}

export function isHttp2Error(value: object | null): value is Http2Error {
  return value !== null && "error" in value;
}

export function writeFrameHeader(
  writer: ByteWriter,
  type: FrameTypeName,
  flags: number,
  streamId: number,
  payloadBytes: number,
): void {
  writer.uint8(payloadBytes >>> 16);
  writer.uint16(payloadBytes);
  writer.uint8(FRAME_TYPES[type]);
  writer.uint8(flags);
  writer.uint32(streamId);
}

/** Ignores the reserved top bit. */
export function readUint31(bytes: Uint8Array, at: number): number {
  return readUint32(bytes, at) & 0x7fff_ffff;
}

export function readUint32(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}
