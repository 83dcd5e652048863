import type { LIMITS } from "../../../base/limits.ts";
import { ByteWriter } from "../../../bytes/byte_writer.ts";
import { concatBytes } from "../../../bytes/concat.ts";
import { type HeaderField, type HeaderList, HpackReader } from "./hpack.ts";
import {
  FLAGS,
  type Frame,
  FRAME_TYPES,
  HTTP2_ERRORS,
  type Http2Error,
  http2Error,
  type Http2ErrorName,
  Http2FrameReader,
  isHttp2Error,
  readUint31,
  readUint32,
} from "./http2_frame.ts";
import { Http2Output } from "./http2_output.ts";
import { Http2Stream } from "./http2_stream.ts";
import { validateRegularFields, validateRequestHeaders } from "./request_headers.ts";

export type Http2Limits = {
  readonly [
    Name in
      | "grpcCallsMax"
      | "http2FrameBytesMax"
      | "http2WindowBytes"
      | "http2HeaderListBytesMax"
      | "http2HeaderBlockBytesMax"
      | "http2ContinuationsMax"
      | "http2SettingsMax"
      | "http2ResetsMax"
      | "http2ResetsMs"
  ]: (typeof LIMITS)[Name] | number;
};

export interface Http2ConnectionOptions {
  readonly limits: Http2Limits;
  readonly monotonicMs: () => number;
  /**
   * Called for each new request, and sets the stream's `receiver`. Returning false resets the stream with
   * REFUSED_STREAM, which the client may retry.
   */
  readonly onRequest: (stream: Http2Stream) => boolean;
  /** Called when data is available from `output`. */
  readonly onOutput: () => void;
  /** Called when the connection is closed because the peer violated the protocol or a limit. */
  readonly onProtocolError?: (error: Http2Error) => void;
}

const SETTINGS = {
  headerTableSize: 1,
  enablePush: 2,
  concurrentStreamsMax: 3,
  initialWindowSize: 4,
  frameSizeMax: 5,
  headerListSizeMax: 6,
} as const;
/** The estimated memory overhead of a stream. */
const STREAM_BYTES = 512;
const SETTING_BYTES = 6;
const WINDOW_MAX = 0x7fff_ffff;
/** Flow control is done per stream. The connection window is large enough never to block, and is refilled at half. */
const CONNECTION_WINDOW_BYTES = 0x4000_0000;
/** The initial connection window, which SETTINGS cannot change (RFC 9113, section 6.9.2). */
const FIRST_WINDOW_BYTES = 65_535;
const EMPTY = new Uint8Array(0);

/** A header block that is awaiting CONTINUATION frames. */
interface HeaderBlock {
  readonly streamId: number;
  readonly isLast: boolean;
  readonly parts: Uint8Array[];
  sizeBytes: number;
}

/**
 * The server side of an HTTP/2 connection (RFC 9113). It performs no I/O: bytes are passed to `receive` and taken from
 * `output`. Invalid input never throws. It either resets the stream, or sends GOAWAY and sets `isOver`. Only what gRPC
 * needs is implemented, so there is no server push, prioritization or upgrade from HTTP/1.1.
 *
 * Existing libraries are built on `node:http2`, and Bun's implementation of it stalls forever if the peer enlarges its
 * window while streams are open, which Go clients do by default.
 */
export class Http2Connection {
  readonly output: Http2Output;
  /** Whether no more input is read. The connection closes once the remaining output has been taken. */
  isOver = false;
  readonly #options: Http2ConnectionOptions;
  readonly #reader: Http2FrameReader;
  readonly #hpack: HpackReader;
  readonly #streams = new Map<number, Http2Stream>();
  #headerBytes = 0;
  /**
   * Recently closed streams, and whether the peer had closed its side. If it had not, late frames are not an error
   * because they may have been sent before the peer saw the stream close.
   */
  readonly #ended = new Map<number, boolean>();
  #lastStreamId = 0;
  #block: HeaderBlock | null = null;
  #hasPeerSettings = false;
  #isEnding = false;
  /** DATA bytes received on all streams since the connection window was last refilled. */
  #receivedBytes = 0;
  #resets = 0;
  #resetsSinceMs = 0;

  constructor(options: Http2ConnectionOptions) {
    const { limits } = options;
    this.#options = options;
    this.output = new Http2Output(options.onOutput);
    this.#reader = new Http2FrameReader(limits.http2FrameBytesMax);
    this.#hpack = new HpackReader(limits.http2HeaderListBytesMax);
    const settings = new ByteWriter(4 * SETTING_BYTES);
    const set = (setting: number, value: number): void => {
      settings.uint16(setting);
      settings.uint32(value);
    };
    set(SETTINGS.concurrentStreamsMax, limits.grpcCallsMax);
    set(SETTINGS.initialWindowSize, limits.http2WindowBytes);
    set(SETTINGS.headerListSizeMax, limits.http2HeaderListBytesMax);
    this.output.frame("settings", 0, 0, settings.written);
    this.output.numberFrame("windowUpdate", 0, CONNECTION_WINDOW_BYTES - FIRST_WINDOW_BYTES);
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  /** Buffered bytes of an incomplete frame or header block. */
  get heldBytes(): number {
    return this.#reader.heldBytes + (this.#block?.sizeBytes ?? 0);
  }

  /** The memory used by open streams, including their headers. */
  get streamBytes(): number {
    return this.#streams.size * STREAM_BYTES + this.#headerBytes;
  }

  /** The chunk is not retained after this call returns. */
  receive(chunk: Uint8Array): void {
    if (this.isOver) return;
    this.#reader.push(chunk);
    while (!this.isOver) {
      const frame = this.#reader.next();
      if (frame === null) return;
      const error = isHttp2Error(frame) ? frame : this.#onFrame(frame);
      if (error !== null) this.fail(error);
    }
  }

  /** Starts a graceful shutdown. Sends GOAWAY and sets `isOver` once the open streams have ended. */
  finish(): void {
    if (this.#isEnding || this.isOver) return;
    this.#isEnding = true;
    this.#goAway("NO_ERROR", "");
    this.#endIfDone();
  }

  /** Sends GOAWAY with the error and closes all streams. */
  fail(error: Http2Error): void {
    if (this.isOver) return;
    this.#options.onProtocolError?.(error);
    this.#goAway(error.error, error.detail);
    this.close();
  }

  /** Sends a keepalive PING. Any data from the peer counts as a response. */
  ping(): void {
    this.output.frame("ping", 0, 0, new Uint8Array(8));
  }

  /** Stops reading and aborts all streams. */
  close(): void {
    this.isOver = true;
    for (const stream of [...this.#streams.values()]) this.#drop(stream);
  }

  #goAway(error: Http2ErrorName, detail: string): void {
    const payload = new ByteWriter(64);
    payload.uint32(this.#lastStreamId);
    payload.uint32(HTTP2_ERRORS[error]);
    payload.text(detail);
    this.output.frame("goAway", 0, 0, payload.written);
  }

  #endIfDone(): void {
    if (this.#isEnding && this.#streams.size === 0) this.isOver = true;
  }

  #onFrame(frame: Frame): Http2Error | null {
    const { type, streamId } = frame;
    if (this.#block !== null && type !== FRAME_TYPES.continuation) {
      return http2Error("PROTOCOL_ERROR", "Expected a CONTINUATION frame");
    }
    if (!this.#hasPeerSettings && type !== FRAME_TYPES.settings) {
      return http2Error("PROTOCOL_ERROR", "The first frame is not SETTINGS");
    }
    const error = validateFrame(frame);
    if (error !== null) return error;
    switch (type) {
      case FRAME_TYPES.data:
        return this.#onData(frame);
      case FRAME_TYPES.headers:
        return this.#onHeaders(frame);
      case FRAME_TYPES.continuation:
        return this.#continueBlock(frame);
      case FRAME_TYPES.priority:
        return readUint31(frame.payload, 0) === streamId ? dependsOnItself(streamId) : null;
      case FRAME_TYPES.reset:
        return this.#onReset(streamId);
      case FRAME_TYPES.settings:
        return this.#onSettings(frame);
      case FRAME_TYPES.pushPromise:
        return http2Error("PROTOCOL_ERROR", "A client sent PUSH_PROMISE");
      case FRAME_TYPES.ping:
        if ((frame.flags & FLAGS.ack) === 0) this.output.frame("ping", FLAGS.ack, 0, frame.payload);
        return null;
      case FRAME_TYPES.windowUpdate:
        return this.#onWindowUpdate(frame);
      default:
        // GOAWAY needs no action because the peer opens no more streams. Unknown frame types are ignored.
        return null;
    }
  }

  #onData(frame: Frame): Http2Error | null {
    const { streamId, payload } = frame;
    // Padding counts toward flow control.
    this.#receivedBytes += payload.length;
    if (this.#receivedBytes >= CONNECTION_WINDOW_BYTES / 2) {
      this.output.numberFrame("windowUpdate", 0, this.#receivedBytes);
      this.#receivedBytes = 0;
    }
    const data = withoutPadding(frame);
    if (data === null) return http2Error("PROTOCOL_ERROR", "Padding exceeds the frame length");
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return this.#onDataForClosedStream(streamId);
    if (!stream.isRemoteOpen) return this.#resetStream(stream, "STREAM_CLOSED");
    stream.receiveWindow -= payload.length;
    if (stream.receiveWindow < 0) return this.#resetStream(stream, "FLOW_CONTROL_ERROR");
    const isLast = (frame.flags & FLAGS.endStream) !== 0;
    if (!stream.countBody(data.length, isLast)) return this.#resetStream(stream, "PROTOCOL_ERROR");
    if (isLast) stream.isRemoteOpen = false;
    if (data.length > 0) stream.receiver.onData(data);
    if (isLast && stream.isOpen) stream.receiver.onEnd();
    return null;
  }

  /** Handles DATA on a stream that is closed or was never opened. */
  #onDataForClosedStream(streamId: number): Http2Error | null {
    if (streamId > this.#lastStreamId) return http2Error("PROTOCOL_ERROR", `Stream ${streamId} was not opened`);
    if (this.#ended.get(streamId) === true) this.output.reset(streamId, "STREAM_CLOSED");
    return null;
  }

  #onHeaders(frame: Frame): Http2Error | null {
    const { streamId, flags } = frame;
    let part = withoutPadding(frame);
    if (part !== null && (flags & FLAGS.priority) !== 0) {
      if (part.length >= 5 && readUint31(part, 0) === streamId) return dependsOnItself(streamId);
      part = part.length < 5 ? null : part.subarray(5);
    }
    if (part === null) return http2Error("PROTOCOL_ERROR", "Padding exceeds the frame length");
    const isLast = (flags & FLAGS.endStream) !== 0;
    if ((flags & FLAGS.endHeaders) !== 0) return this.#onHeaderBlock(streamId, isLast, part);
    this.#block = { streamId, isLast, parts: [part.slice()], sizeBytes: part.length };
    return null;
  }

  #continueBlock({ streamId, flags, payload }: Frame): Http2Error | null {
    const { http2HeaderBlockBytesMax, http2ContinuationsMax } = this.#options.limits;
    const block = this.#block;
    if (block === null || block.streamId !== streamId) {
      return http2Error("PROTOCOL_ERROR", "Unexpected CONTINUATION frame");
    }
    block.parts.push(payload.slice());
    block.sizeBytes += payload.length;
    if (block.sizeBytes > http2HeaderBlockBytesMax || block.parts.length - 1 > http2ContinuationsMax) {
      return http2Error(
        "ENHANCE_YOUR_CALM",
        `Header block exceeds ${http2HeaderBlockBytesMax} bytes or ${http2ContinuationsMax} CONTINUATION frames`,
      );
    }
    if ((flags & FLAGS.endHeaders) === 0) return null;
    this.#block = null;
    return this.#onHeaderBlock(streamId, block.isLast, concatBytes(block.parts));
  }

  #onHeaderBlock(streamId: number, isLast: boolean, block: Uint8Array): Http2Error | null {
    // Decode the block even if the stream is rejected, because later blocks depend on the HPACK state.
    const list = this.#hpack.read(block);
    if (isHttp2Error(list)) return list;
    const stream = this.#streams.get(streamId);
    if (stream !== undefined) return this.#onTrailers(stream, isLast, list.fields);
    if (streamId <= this.#lastStreamId) {
      const wasClosedByPeer = this.#ended.get(streamId);
      // The frame was already in flight when the server closed the stream.
      if (wasClosedByPeer === false) return null;
      const error = wasClosedByPeer === true ? "STREAM_CLOSED" : "PROTOCOL_ERROR";
      return http2Error(error, `Stream ${streamId} cannot be reopened`);
    }
    if (streamId % 2 === 0) return http2Error("PROTOCOL_ERROR", `Client stream id ${streamId} must be odd`);
    this.#lastStreamId = streamId;
    return this.#open(streamId, isLast, list);
  }

  #open(streamId: number, isLast: boolean, { fields, sizeBytes }: HeaderList): Http2Error | null {
    const { limits, onRequest } = this.#options;
    const stream = new Http2Stream({
      id: streamId,
      headers: fields,
      headerBytes: sizeBytes,
      windowBytes: limits.http2WindowBytes,
      output: this.output,
      onClosed: (closed) => this.#forget(closed),
    });
    this.#streams.set(streamId, stream);
    this.#headerBytes += stream.headerBytes;
    const isComplete = sizeBytes <= limits.http2HeaderListBytesMax;
    if (isComplete && (validateRequestHeaders(fields) !== null || (isLast && !stream.countBody(0, true)))) {
      return this.#resetStream(stream, "PROTOCOL_ERROR");
    }
    if (isLast) stream.isRemoteOpen = false;
    const isRejected = this.#isEnding || this.#streams.size > limits.grpcCallsMax || !onRequest(stream);
    if (isRejected) return this.#resetStream(stream, "REFUSED_STREAM");
    if (isLast && stream.isOpen) stream.receiver.onEnd();
    return null;
  }

  #onTrailers(stream: Http2Stream, isLast: boolean, fields: readonly HeaderField[]): Http2Error | null {
    if (!stream.isRemoteOpen) return this.#resetStream(stream, "STREAM_CLOSED");
    if (!isLast || validateRegularFields(fields) !== null || !stream.countBody(0, true)) {
      return this.#resetStream(stream, "PROTOCOL_ERROR");
    }
    stream.isRemoteOpen = false;
    stream.receiver.onEnd();
    return null;
  }

  #onReset(streamId: number): Http2Error | null {
    if (streamId > this.#lastStreamId) return http2Error("PROTOCOL_ERROR", `Stream ${streamId} was not opened`);
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return null;
    stream.isRemoteOpen = false;
    this.#drop(stream);
    return this.#countReset();
  }

  #onSettings({ flags, payload }: Frame): Http2Error | null {
    this.#hasPeerSettings = true;
    if ((flags & FLAGS.ack) !== 0) return null;
    const { http2SettingsMax } = this.#options.limits;
    if (payload.length > http2SettingsMax * SETTING_BYTES) {
      return http2Error("ENHANCE_YOUR_CALM", `SETTINGS frame has more than ${http2SettingsMax} entries`);
    }
    const windowBefore = this.output.streamWindow;
    for (let at = 0; at < payload.length; at += SETTING_BYTES) {
      const setting = (payload[at]! << 8) | payload[at + 1]!;
      const value = readUint32(payload, at + 2);
      if (setting === SETTINGS.enablePush && value > 1) {
        return http2Error("PROTOCOL_ERROR", `Invalid ENABLE_PUSH value ${value}`);
      } else if (setting === SETTINGS.initialWindowSize) {
        if (value > WINDOW_MAX) return http2Error("FLOW_CONTROL_ERROR", `INITIAL_WINDOW_SIZE ${value} is too large`);
        this.output.streamWindow = value;
      } else if (setting === SETTINGS.frameSizeMax) {
        if (value < 16_384 || value > 16_777_215) {
          return http2Error("PROTOCOL_ERROR", `Invalid MAX_FRAME_SIZE ${value}`);
        }
        // Larger frames would delay the other streams.
        this.output.frameBytesMax = Math.min(value, 65_536);
      }
    }
    this.output.frame("settings", FLAGS.ack, 0, EMPTY);
    if (this.output.streamWindow > windowBefore) { for (const stream of this.#streams.values()) stream.wake(); }
    return null;
  }

  #onWindowUpdate({ streamId, payload }: Frame): Http2Error | null {
    const bytes = readUint31(payload, 0);
    if (streamId === 0) {
      if (bytes === 0) return http2Error("PROTOCOL_ERROR", "WINDOW_UPDATE with a zero increment");
      this.output.widen(bytes);
      return this.output.window > WINDOW_MAX ? http2Error("FLOW_CONTROL_ERROR", "Connection window overflow") : null;
    }
    if (streamId > this.#lastStreamId) return http2Error("PROTOCOL_ERROR", `Stream ${streamId} was not opened`);
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return null;
    if (bytes === 0) return this.#resetStream(stream, "PROTOCOL_ERROR");
    return stream.widen(bytes) ? null : this.#resetStream(stream, "FLOW_CONTROL_ERROR");
  }

  /** Handles a stream error (RFC 9113, section 5.4.2). Other streams are not affected. */
  #resetStream(stream: Http2Stream, error: Http2ErrorName): Http2Error | null {
    this.output.reset(stream.id, error);
    this.#drop(stream);
    return error === "REFUSED_STREAM" ? null : this.#countReset();
  }

  /** Limits the rate of resets, which cost the server more than the peer (Rapid Reset, CVE-2023-44487). */
  #countReset(): Http2Error | null {
    const { http2ResetsMax, http2ResetsMs } = this.#options.limits;
    const nowMs = this.#options.monotonicMs();
    if (nowMs - this.#resetsSinceMs >= http2ResetsMs) {
      this.#resetsSinceMs = nowMs;
      this.#resets = 0;
    }
    this.#resets += 1;
    return this.#resets <= http2ResetsMax
      ? null
      : http2Error("ENHANCE_YOUR_CALM", `More than ${http2ResetsMax} streams were reset in ${http2ResetsMs} ms`);
  }

  #drop(stream: Http2Stream): void {
    const { receiver } = stream;
    stream.close();
    receiver.onAbort();
  }

  #forget(stream: Http2Stream): void {
    if (this.#streams.delete(stream.id)) this.#headerBytes -= stream.headerBytes;
    this.#ended.set(stream.id, !stream.isRemoteOpen);
    if (this.#ended.size > 2 * this.#options.limits.grpcCallsMax) {
      this.#ended.delete(this.#ended.keys().next().value!);
    }
    this.#endIfDone();
  }
}

/** Validates a frame's stream id and length against its type. */
function validateFrame({ type, flags, streamId, payload }: Frame): Http2Error | null {
  const { data, headers, priority, reset, settings, ping, goAway, windowUpdate, continuation } = FRAME_TYPES;
  const ofStream: readonly number[] = [data, headers, priority, reset, continuation];
  const ofConnection: readonly number[] = [settings, ping, goAway];
  if (streamId === 0 ? ofStream.includes(type) : ofConnection.includes(type)) {
    return http2Error("PROTOCOL_ERROR", `Frame type ${type} is not allowed on stream ${streamId}`);
  }
  const { length } = payload;
  const isAck = type === settings && (flags & FLAGS.ack) !== 0;
  const isValidLength = type === priority
    ? length === 5
    : type === reset || type === windowUpdate
    ? length === 4
    : type === ping
    ? length === 8
    : type === goAway
    ? length >= 8
    : type !== settings || (isAck ? length === 0 : length % SETTING_BYTES === 0);
  return isValidLength ? null : http2Error("FRAME_SIZE_ERROR", `Invalid length ${length} for frame type ${type}`);
}

/** Returns the payload without its padding, or null if the padding exceeds the frame. */
function withoutPadding({ flags, payload }: Frame): Uint8Array | null {
  if ((flags & FLAGS.padded) === 0) return payload;
  const padding = payload[0];
  if (padding === undefined || padding >= payload.length) return null;
  return payload.subarray(1, payload.length - padding);
}

function dependsOnItself(streamId: number): Http2Error {
  return http2Error("PROTOCOL_ERROR", `Stream ${streamId} depends on itself`);
}
