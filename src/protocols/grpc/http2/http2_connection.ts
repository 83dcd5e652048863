import type { LIMITS } from "../../../base/limits.ts";
import { ByteWriter } from "../../../bytes/byte_writer.ts";
import { concatBytes } from "../../../bytes/concat.ts";
import { type HeaderField, type HeaderList, HpackReader } from "./hpack.ts";
import {
  FLAGS,
  type Frame,
  FRAME_TYPES,
  HTTP2_ERRORS,
  type Http2ErrorName,
  type Http2Fault,
  http2Fault,
  Http2FrameReader,
  isHttp2Fault,
  readUint31,
  readUint32,
} from "./http2_frame.ts";
import { Http2Output } from "./http2_output.ts";
import { Http2Stream } from "./http2_stream.ts";
import { faultInRequest, faultInTrailers } from "./request_headers.ts";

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
  /** A request begins; the handler sets the stream's `receiver`. False: refused, so that its caller may try again. */
  readonly onRequest: (stream: Http2Stream) => boolean;
  /** There is something to take from `output`. */
  readonly onOutput: () => void;
  /** The peer has broken a rule, and the connection ends. */
  readonly onFault?: (fault: Http2Fault) => void;
}

const SETTINGS = {
  headerTableSize: 1,
  enablePush: 2,
  concurrentStreamsMax: 3,
  initialWindowSize: 4,
  frameSizeMax: 5,
  headerListSizeMax: 6,
} as const;
/** What the objects of a stream take. */
const STREAM_BYTES = 512;
const SETTING_BYTES = 6;
const WINDOW_MAX = 0x7fff_ffff;
/** Streams have windows of their own; the connection's is so wide that it never stops one, and opened again at half. */
const CONNECTION_WINDOW_BYTES = 0x4000_0000;
/** The protocol's first window of a connection, which a setting does not change. */
const FIRST_WINDOW_BYTES = 65_535;
const EMPTY = new Uint8Array(0);

/** A header block that did not fit into its first frame. */
interface HeaderBlock {
  readonly streamId: number;
  readonly isLast: boolean;
  readonly parts: Uint8Array[];
  sizeBytes: number;
}

/**
 * The server's half of HTTP/2 (RFC 9113), without a socket: bytes go into `receive`, bytes come out of `output`. Total:
 * whatever comes, it answers, resets a stream, or says GOAWAY and `isOver`. It has what gRPC needs: no push, no
 * priorities, no upgrade from HTTP/1.
 *
 * It is ours because Bun's `node:http2`, on which every library stands, misses that a peer widens its window while
 * streams are open, and stalls for ever; Go's clients do that by default.
 */
export class Http2Connection {
  readonly output: Http2Output;
  /** Nothing is read any more; the connection closes when its output is taken. */
  isOver = false;
  readonly #options: Http2ConnectionOptions;
  readonly #reader: Http2FrameReader;
  readonly #hpack: HpackReader;
  readonly #streams = new Map<number, Http2Stream>();
  #headerBytes = 0;
  /** Streams that ended last, and whether the peer has ended its side: what it sent before it knew of ours is no fault. */
  readonly #ended = new Map<number, boolean>();
  #lastStreamId = 0;
  #block: HeaderBlock | null = null;
  #isSettled = false;
  #isEnding = false;
  /** Of all streams, since the window was opened. */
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

  /** Bytes that came and are no whole frame or header block yet. */
  get heldBytes(): number {
    return this.#reader.heldBytes + (this.#block?.sizeBytes ?? 0);
  }

  /** What the open streams take, with their headers. */
  get streamBytes(): number {
    return this.#streams.size * STREAM_BYTES + this.#headerBytes;
  }

  /** The chunk is not looked at after the call. */
  receive(chunk: Uint8Array): void {
    if (this.isOver) return;
    this.#reader.push(chunk);
    while (!this.isOver) {
      const frame = this.#reader.next();
      if (frame === null) return;
      const fault = isHttp2Fault(frame) ? frame : this.#take(frame);
      if (fault !== null) this.fail(fault);
    }
  }

  /** No new streams; `isOver` when those that are open have ended. */
  finish(): void {
    if (this.#isEnding || this.isOver) return;
    this.#isEnding = true;
    this.#goAway("NO_ERROR", "");
    this.#endIfDone();
  }

  /** Says why, and ends all streams. */
  fail(fault: Http2Fault): void {
    if (this.isOver) return;
    this.#options.onFault?.(fault);
    this.#goAway(fault.error, fault.detail);
    this.close();
  }

  /** The peer asks whether we live, or we whether it does: any answer counts. */
  ping(): void {
    this.output.frame("ping", 0, 0, new Uint8Array(8));
  }

  /** The connection is gone. */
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

  #take(frame: Frame): Http2Fault | null {
    const { type, streamId } = frame;
    if (this.#block !== null && type !== FRAME_TYPES.continuation) {
      return http2Fault("PROTOCOL_ERROR", "A header block was not continued");
    }
    if (!this.#isSettled && type !== FRAME_TYPES.settings) {
      return http2Fault("PROTOCOL_ERROR", "The first frame is not SETTINGS");
    }
    const fault = faultInForm(frame);
    if (fault !== null) return fault;
    switch (type) {
      case FRAME_TYPES.data:
        return this.#takeData(frame);
      case FRAME_TYPES.headers:
        return this.#takeHeaders(frame);
      case FRAME_TYPES.continuation:
        return this.#continueBlock(frame);
      case FRAME_TYPES.priority:
        return readUint31(frame.payload, 0) === streamId ? dependsOnItself(streamId) : null;
      case FRAME_TYPES.reset:
        return this.#takeReset(streamId);
      case FRAME_TYPES.settings:
        return this.#takeSettings(frame);
      case FRAME_TYPES.pushPromise:
        return http2Fault("PROTOCOL_ERROR", "A client sent PUSH_PROMISE");
      case FRAME_TYPES.ping:
        if ((frame.flags & FLAGS.ack) === 0) this.output.frame("ping", FLAGS.ack, 0, frame.payload);
        return null;
      case FRAME_TYPES.windowUpdate:
        return this.#takeWindowUpdate(frame);
      default:
        // GOAWAY: the peer will open no more. Types that we do not know are ignored.
        return null;
    }
  }

  #takeData(frame: Frame): Http2Fault | null {
    const { streamId, payload } = frame;
    // Padding counts, too.
    this.#receivedBytes += payload.length;
    if (this.#receivedBytes >= CONNECTION_WINDOW_BYTES / 2) {
      this.output.numberFrame("windowUpdate", 0, this.#receivedBytes);
      this.#receivedBytes = 0;
    }
    const data = withoutPadding(frame);
    if (data === null) return http2Fault("PROTOCOL_ERROR", "The padding is longer than its frame");
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return this.#takeLate(streamId);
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

  /** For a stream that is not open. */
  #takeLate(streamId: number): Http2Fault | null {
    if (streamId > this.#lastStreamId) return http2Fault("PROTOCOL_ERROR", `Stream ${streamId} was not opened`);
    if (this.#ended.get(streamId) === true) this.output.reset(streamId, "STREAM_CLOSED");
    return null;
  }

  #takeHeaders(frame: Frame): Http2Fault | null {
    const { streamId, flags } = frame;
    let part = withoutPadding(frame);
    if (part !== null && (flags & FLAGS.priority) !== 0) {
      if (part.length >= 5 && readUint31(part, 0) === streamId) return dependsOnItself(streamId);
      part = part.length < 5 ? null : part.subarray(5);
    }
    if (part === null) return http2Fault("PROTOCOL_ERROR", "The padding is longer than its frame");
    const isLast = (flags & FLAGS.endStream) !== 0;
    if ((flags & FLAGS.endHeaders) !== 0) return this.#takeBlock(streamId, isLast, part);
    this.#block = { streamId, isLast, parts: [part.slice()], sizeBytes: part.length };
    return null;
  }

  #continueBlock({ streamId, flags, payload }: Frame): Http2Fault | null {
    const { http2HeaderBlockBytesMax, http2ContinuationsMax } = this.#options.limits;
    const block = this.#block;
    if (block === null || block.streamId !== streamId) {
      return http2Fault("PROTOCOL_ERROR", "CONTINUATION continues nothing");
    }
    block.parts.push(payload.slice());
    block.sizeBytes += payload.length;
    if (block.sizeBytes > http2HeaderBlockBytesMax || block.parts.length - 1 > http2ContinuationsMax) {
      return http2Fault(
        "ENHANCE_YOUR_CALM",
        `A header block is above ${http2HeaderBlockBytesMax} bytes or ${http2ContinuationsMax} continuations`,
      );
    }
    if ((flags & FLAGS.endHeaders) === 0) return null;
    this.#block = null;
    return this.#takeBlock(streamId, block.isLast, concatBytes(block.parts));
  }

  #takeBlock(streamId: number, isLast: boolean, block: Uint8Array): Http2Fault | null {
    // Read whatever becomes of the stream: the next blocks build on it.
    const list = this.#hpack.read(block);
    if (isHttp2Fault(list)) return list;
    const stream = this.#streams.get(streamId);
    if (stream !== undefined) return this.#takeTrailers(stream, isLast, list.fields);
    if (streamId <= this.#lastStreamId) {
      const isPeersFault = this.#ended.get(streamId);
      // It was on its way when we ended the stream.
      if (isPeersFault === false) return null;
      const error = isPeersFault === true ? "STREAM_CLOSED" : "PROTOCOL_ERROR";
      return http2Fault(error, `Stream ${streamId} cannot be opened again`);
    }
    if (streamId % 2 === 0) return http2Fault("PROTOCOL_ERROR", `A client cannot open stream ${streamId}`);
    this.#lastStreamId = streamId;
    return this.#open(streamId, isLast, list);
  }

  #open(streamId: number, isLast: boolean, { fields, sizeBytes }: HeaderList): Http2Fault | null {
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
    const isWhole = sizeBytes <= limits.http2HeaderListBytesMax;
    if (isWhole && (faultInRequest(fields) !== null || (isLast && !stream.countBody(0, true)))) {
      return this.#resetStream(stream, "PROTOCOL_ERROR");
    }
    if (isLast) stream.isRemoteOpen = false;
    const isRefused = this.#isEnding || this.#streams.size > limits.grpcCallsMax || !onRequest(stream);
    if (isRefused) return this.#resetStream(stream, "REFUSED_STREAM");
    if (isLast && stream.isOpen) stream.receiver.onEnd();
    return null;
  }

  #takeTrailers(stream: Http2Stream, isLast: boolean, fields: readonly HeaderField[]): Http2Fault | null {
    if (!stream.isRemoteOpen) return this.#resetStream(stream, "STREAM_CLOSED");
    if (!isLast || faultInTrailers(fields) !== null || !stream.countBody(0, true)) {
      return this.#resetStream(stream, "PROTOCOL_ERROR");
    }
    stream.isRemoteOpen = false;
    stream.receiver.onEnd();
    return null;
  }

  #takeReset(streamId: number): Http2Fault | null {
    if (streamId > this.#lastStreamId) return http2Fault("PROTOCOL_ERROR", `Stream ${streamId} was not opened`);
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return null;
    stream.isRemoteOpen = false;
    this.#drop(stream);
    return this.#countReset();
  }

  #takeSettings({ flags, payload }: Frame): Http2Fault | null {
    this.#isSettled = true;
    if ((flags & FLAGS.ack) !== 0) return null;
    const { http2SettingsMax } = this.#options.limits;
    if (payload.length > http2SettingsMax * SETTING_BYTES) {
      return http2Fault("ENHANCE_YOUR_CALM", `A frame has more than ${http2SettingsMax} settings`);
    }
    const windowBefore = this.output.streamWindow;
    for (let at = 0; at < payload.length; at += SETTING_BYTES) {
      const setting = (payload[at]! << 8) | payload[at + 1]!;
      const value = readUint32(payload, at + 2);
      if (setting === SETTINGS.enablePush && value > 1) {
        return http2Fault("PROTOCOL_ERROR", `ENABLE_PUSH is ${value}`);
      } else if (setting === SETTINGS.initialWindowSize) {
        if (value > WINDOW_MAX) return http2Fault("FLOW_CONTROL_ERROR", `A window of ${value} bytes is too large`);
        this.output.streamWindow = value;
      } else if (setting === SETTINGS.frameSizeMax) {
        if (value < 16_384 || value > 16_777_215) return http2Fault("PROTOCOL_ERROR", `MAX_FRAME_SIZE is ${value}`);
        // Larger frames would hold up the other streams.
        this.output.frameBytesMax = Math.min(value, 65_536);
      }
    }
    this.output.frame("settings", FLAGS.ack, 0, EMPTY);
    if (this.output.streamWindow > windowBefore) { for (const stream of this.#streams.values()) stream.wake(); }
    return null;
  }

  #takeWindowUpdate({ streamId, payload }: Frame): Http2Fault | null {
    const bytes = readUint31(payload, 0);
    if (streamId === 0) {
      if (bytes === 0) return http2Fault("PROTOCOL_ERROR", "The window grows by nothing");
      this.output.widen(bytes);
      return this.output.window > WINDOW_MAX ? http2Fault("FLOW_CONTROL_ERROR", "The window is too large") : null;
    }
    if (streamId > this.#lastStreamId) return http2Fault("PROTOCOL_ERROR", `Stream ${streamId} was not opened`);
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return null;
    if (bytes === 0) return this.#resetStream(stream, "PROTOCOL_ERROR");
    return stream.widen(bytes) ? null : this.#resetStream(stream, "FLOW_CONTROL_ERROR");
  }

  /** The peer's fault in one stream: the others go on. */
  #resetStream(stream: Http2Stream, error: Http2ErrorName): Http2Fault | null {
    this.output.reset(stream.id, error);
    this.#drop(stream);
    return error === "REFUSED_STREAM" ? null : this.#countReset();
  }

  /** Requests that are given up as soon as they are made cost us more than the peer. */
  #countReset(): Http2Fault | null {
    const { http2ResetsMax, http2ResetsMs } = this.#options.limits;
    const nowMs = this.#options.monotonicMs();
    if (nowMs - this.#resetsSinceMs >= http2ResetsMs) {
      this.#resetsSinceMs = nowMs;
      this.#resets = 0;
    }
    this.#resets += 1;
    return this.#resets <= http2ResetsMax
      ? null
      : http2Fault("ENHANCE_YOUR_CALM", `More than ${http2ResetsMax} streams were reset in ${http2ResetsMs} ms`);
  }

  #drop(stream: Http2Stream): void {
    const { receiver } = stream;
    stream.close();
    receiver.onGone();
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

/** What the frame's type says of its stream and its length. */
function faultInForm({ type, flags, streamId, payload }: Frame): Http2Fault | null {
  const { data, headers, priority, reset, settings, ping, goAway, windowUpdate, continuation } = FRAME_TYPES;
  const ofStream: readonly number[] = [data, headers, priority, reset, continuation];
  const ofConnection: readonly number[] = [settings, ping, goAway];
  if (streamId === 0 ? ofStream.includes(type) : ofConnection.includes(type)) {
    return http2Fault("PROTOCOL_ERROR", `A frame of type ${type} came on stream ${streamId}`);
  }
  const { length } = payload;
  const isAck = type === settings && (flags & FLAGS.ack) !== 0;
  const isRight = type === priority
    ? length === 5
    : type === reset || type === windowUpdate
    ? length === 4
    : type === ping
    ? length === 8
    : type === goAway
    ? length >= 8
    : type !== settings || (isAck ? length === 0 : length % SETTING_BYTES === 0);
  return isRight ? null : http2Fault("FRAME_SIZE_ERROR", `A frame of type ${type} has ${length} bytes`);
}

/** Null: the padding is longer than the frame. */
function withoutPadding({ flags, payload }: Frame): Uint8Array | null {
  if ((flags & FLAGS.padded) === 0) return payload;
  const padding = payload[0];
  if (padding === undefined || padding >= payload.length) return null;
  return payload.subarray(1, payload.length - padding);
}

function dependsOnItself(streamId: number): Http2Fault {
  return http2Fault("PROTOCOL_ERROR", `Stream ${streamId} depends on itself`);
}
