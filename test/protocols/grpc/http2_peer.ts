/** The client side of HTTP/2 for tests. Builds frames and parses the server's frames. */
import { ByteWriter } from "../../../src/bytes/byte_writer.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { encodeHeaders, type HeaderField, HpackReader } from "../../../src/protocols/grpc/http2/hpack.ts";
import {
  FLAGS,
  FRAME_TYPES,
  type FrameTypeName,
  HTTP2_ERRORS,
  isHttp2Error,
  readUint31,
  readUint32,
  writeFrameHeader,
} from "../../../src/protocols/grpc/http2/http2_frame.ts";

export const PREFACE: Uint8Array = new TextEncoder().encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

export function frame(
  type: FrameTypeName,
  flags: number,
  streamId: number,
  payload: Iterable<number> = [],
): Uint8Array {
  const bytes = Uint8Array.from(payload);
  const writer = new ByteWriter();
  writeFrameHeader(writer, type, flags, streamId, bytes.length);
  writer.bytes(bytes);
  return writer.written;
}

/** The client connection preface, including its SETTINGS frame. */
export function greeting(settings: Iterable<number> = []): Uint8Array {
  return concatBytes([PREFACE, frame("settings", 0, 0, settings)]);
}

export function uint32(value: number): number[] {
  return [value >>> 24, (value >>> 16) & 255, (value >>> 8) & 255, value & 255];
}

export function requestFields(path: string, more: readonly HeaderField[] = []): HeaderField[] {
  return [
    [":method", "POST"],
    [":scheme", "http"],
    [":path", path],
    [":authority", "test"],
    ["content-type", "application/grpc"],
    ["te", "trailers"],
    ...more,
  ];
}

export function headers(
  streamId: number,
  fields: readonly HeaderField[],
  flags: number = FLAGS.endHeaders,
): Uint8Array {
  return frame("headers", flags, streamId, encodeHeaders(fields));
}

/** Adds the gRPC length prefix to a message. */
export function framed(message: Uint8Array, flag = 0): Uint8Array {
  return Uint8Array.from([flag, ...uint32(message.length), ...message]);
}

/** Renders each server frame as a line, such as `data 1 END 5` or `headers 1 :status=200`. */
export class ServerFrames {
  readonly lines: string[] = [];
  /** Payloads of DATA by stream. */
  readonly data: Map<number, Uint8Array[]> = new Map();
  readonly #hpack = new HpackReader(65_536);

  /** Parses complete frames and returns their lines. */
  add(bytes: Uint8Array): string[] {
    const before = this.lines.length;
    for (let at = 0; at < bytes.length;) {
      const length = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
      this.#read(bytes[at + 3]!, bytes[at + 4]!, readUint31(bytes, at + 5), bytes.subarray(at + 9, at + 9 + length));
      at += 9 + length;
    }
    return this.lines.slice(before);
  }

  #read(type: number, flags: number, streamId: number, payload: Uint8Array): void {
    const name = Object.entries(FRAME_TYPES).find(([, number]) => number === type)?.[0] ?? `type ${type}`;
    const end = (flags & FLAGS.endStream) !== 0 ? " END" : "";
    let text = "";
    if (type === FRAME_TYPES.data) {
      this.data.set(streamId, [...this.data.get(streamId) ?? [], payload.slice()]);
      text = `${end} ${payload.length}`;
    } else if (type === FRAME_TYPES.headers) {
      const list = this.#hpack.read(payload);
      text = isHttp2Error(list) ? ` ${list.detail}` : end + list.fields.map((field) => ` ${field.join("=")}`).join("");
    } else if (type === FRAME_TYPES.reset) {
      text = ` ${errorName(readUint32(payload, 0))}`;
    } else if (type === FRAME_TYPES.goAway) {
      text = ` ${errorName(readUint32(payload, 4))} ${new TextDecoder().decode(payload.subarray(8))}`.trimEnd();
    } else if (type === FRAME_TYPES.windowUpdate) {
      text = ` ${readUint31(payload, 0)}`;
    } else if ((flags & FLAGS.ack) !== 0) {
      text = " ACK";
    }
    this.lines.push(`${name} ${streamId}${text}`);
  }
}

function errorName(code: number): string {
  return Object.entries(HTTP2_ERRORS).find(([, number]) => number === code)?.[0] ?? String(code);
}
