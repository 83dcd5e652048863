import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import { type CallHost, GrpcCall } from "./grpc_call.ts";
import { type GrpcServices, isOpenPath } from "./grpc_method.ts";
import { GRPC_METHODS } from "./grpc_methods.ts";
import { statusFields, statusOf } from "./grpc_status.ts";
import { Http2Connection } from "./http2/http2_connection.ts";
import { type Http2Stream, NOBODY, type StreamReceiver } from "./http2/http2_stream.ts";

/** Granted even when the budget is used up, so that a reader goes on in small steps. */
const GRANT_BYTES_MIN = 64 * 1024;

/** Where reads of the log find room, or wait for it. */
export interface ResponseReservation extends Required<ReadMemory> {
  /** So many bytes more are held; fewer when it is negative. */
  change(bytes: number): void;
}

/** What all connections hold together, as this one sees it. */
export interface GrpcMemory {
  readonly isFull: boolean;
  /** The part that is for answers. */
  readonly answers: ResponseReservation;
  /** What this connection holds now of requests and of answers. */
  hold(requestBytes: number, answerBytes: number): void;
  /** Whether it may let in more of a request. While it is full, only one connection may, inside a message. */
  mayRead(isInsideMessage: boolean): boolean;
  /** Resolves when it is worth asking again. */
  untilRoom(): Promise<void>;
}

export interface GrpcSessionOptions extends GrpcServices {
  /** `host:port` of the client. */
  readonly peer?: string;
  /** The name in the connection's checked client certificate, if it has one. */
  readonly certificateName?: string | null;
  readonly memory: GrpcMemory;
  /** There is something for the socket: `take` gives it. */
  readonly onOutput: () => void;
  /** The peer has broken a rule, and the connection ends. */
  readonly onFault: (detail: string) => void;
}

/**
 * gRPC over one connection, without its socket: bytes in, bytes out.
 *
 * What it may hold: each call may send 64 KiB unasked. A larger message is let in step by step while the connection holds
 * less than `connectionBytesMax` and all connections together have room; the oldest one always goes on, so that parts of
 * messages never wait for each other. What a call has read of a log to be sent counts in the same bounds, and the first
 * such call always goes on.
 */
export class GrpcSession implements CallHost {
  readonly #options: GrpcSessionOptions;
  readonly #http2: Http2Connection;
  readonly #calls = new Set<GrpcCall>();
  /** Calls that send large messages, the oldest first. */
  readonly #uploads = new Set<GrpcCall>();
  #heldBytes = 0;
  /** Of them, what was read to be sent. */
  #answerBytes = 0;
  #waiting: (() => void)[] = [];
  #isAwaitingRoom = false;
  #hasShownCredentials = false;

  constructor(options: GrpcSessionOptions) {
    this.#options = options;
    this.#http2 = new Http2Connection({
      limits: LIMITS,
      monotonicMs: () => options.clock.monotonicMs(),
      onRequest: (stream) => this.#open(stream),
      onOutput: options.onOutput,
      onFault: ({ detail }) => options.onFault(detail),
    });
  }

  /** Nothing more comes; the connection closes when all was taken. */
  get isOver(): boolean {
    return this.#http2.isOver;
  }

  /** Credentials are needed, and no call has had good ones yet. */
  get isStranger(): boolean {
    return this.#options.brokerFor !== undefined && !this.#hasShownCredentials;
  }

  get readMemory(): ReadMemory {
    return this.#options.memory.answers;
  }

  get isMemoryFull(): boolean {
    return this.#options.memory.isFull;
  }

  get callCount(): number {
    return this.#calls.size;
  }

  /** Whether a frame has begun and not ended. */
  get isInsideFrame(): boolean {
    return this.#http2.heldBytes > 0;
  }

  /** Bytes of frames that are made and not taken; messages are not among them. */
  get unsentBytes(): number {
    return this.#http2.output.unsentBytes;
  }

  /** Whether a message waits for the peer to take it. */
  get isSending(): boolean {
    for (const call of this.#calls) if (call.isSending) return true;
    return false;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** The chunk is not looked at after the call. */
  receive(chunk: Uint8Array): void {
    this.#http2.receive(chunk);
    this.#report();
  }

  take(bytesMax: number): Uint8Array[] {
    const slices = this.#http2.output.take(bytesMax);
    this.#report();
    return slices;
  }

  /** Takes no new calls, and ends those that would go on for long. The others are answered. */
  finish(): void {
    this.#http2.finish();
    for (const call of [...this.#calls]) {
      if (call.streamsReplies) call.fail(new SentinelError("shutting_down", "the broker is stopping"));
    }
  }

  /** The connection is gone. */
  close(): void {
    this.#http2.close();
    this.#wake();
  }

  ping(): void {
    this.#http2.ping();
  }

  checkTime(nowMs: number): void {
    for (const call of [...this.#calls]) call.checkTime(nowMs);
  }

  change(requestBytes: number, answerBytes: number): void {
    this.#heldBytes += requestBytes + answerBytes;
    this.#answerBytes += answerBytes;
    this.#report();
    if (requestBytes + answerBytes < 0) this.#wake();
  }

  wantWindow(call: GrpcCall): void {
    this.#uploads.add(call);
    this.#allowUploads();
  }

  async takeRoom(call: GrpcCall, wantedBytes: number): Promise<number> {
    while (!call.isOver && !this.#mayHoldMore(call)) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    const { answers } = this.#options.memory;
    const room = answers.awaitRoom(wantedBytes);
    call.waitWith(room);
    const grantedBytes = room === null ? answers.take(wantedBytes) : await room.result;
    call.waitWith(null);
    const leftBytes = Math.max(LIMITS.connectionBytesMax - this.#heldBytes, GRANT_BYTES_MIN);
    const bytes = Math.min(grantedBytes, leftBytes);
    // Held before anything is read: else all who ask in the same moment would be let in.
    call.hold(bytes, () => {});
    answers.change(-grantedBytes);
    return bytes;
  }

  forget(call: GrpcCall): void {
    this.#calls.delete(call);
    this.#uploads.delete(call);
    this.#wake();
  }

  #open(stream: Http2Stream): boolean {
    if (this.#calls.size >= LIMITS.grpcCallsMax) return false;
    if (stream.headerBytes > LIMITS.http2HeaderListBytesMax) {
      const detail = `metadata of ${stream.headerBytes} bytes is above the limit of ${LIMITS.http2HeaderListBytesMax}`;
      return refuse(stream, new SentinelError("too_large", detail));
    }
    const metadata = new Map(stream.headers);
    const contentType = metadata.get("content-type") ?? "";
    if (metadata.get(":method") !== "POST" || !/^application\/grpc(?:$|[+;])/.test(contentType)) {
      stream.receiver = new NonGrpcRequest(stream);
      return true;
    }
    const path = metadata.get(":path") ?? "";
    const method = GRPC_METHODS.get(path);
    if (method === undefined) return refuse(stream, new SentinelError("unsupported_version", `unknown method ${path}`));
    if (this.isMemoryFull && this.#calls.size > 0) {
      return refuse(stream, new SentinelError("overloaded", "the memory for requests is full"));
    }
    let services: GrpcServices;
    try {
      services = this.#servicesFor(path, metadata);
    } catch (thrown) {
      return refuse(stream, asSentinelError(thrown));
    }
    const call = new GrpcCall(stream, method, metadata, services, this);
    stream.receiver = call;
    this.#calls.add(call);
    return true;
  }

  /** As the caller may use them. */
  #servicesFor(path: string, metadata: ReadonlyMap<string, string>): GrpcServices {
    const { brokerFor, certificateName = null, peer = "" } = this.#options;
    if (brokerFor === undefined || isOpenPath(path)) return this.#options;
    const authorization = metadata.get("authorization") ?? null;
    const broker = brokerFor({ authorization, certificateName, peer });
    this.#hasShownCredentials = true;
    return { ...this.#options, broker };
  }

  #mayHoldMore(call: GrpcCall): boolean {
    if (this.#heldBytes < LIMITS.connectionBytesMax) return true;
    for (const other of this.#calls) if (other !== call && other.pageBytes > 0) return false;
    return true;
  }

  #allowUploads(): void {
    let isOldest = true;
    for (const call of this.#uploads) {
      if (!call.isReceiving) {
        this.#uploads.delete(call);
        continue;
      }
      if (!isOldest && this.#heldBytes >= LIMITS.connectionBytesMax) break;
      isOldest = false;
      if (!call.needsWindow) continue;
      if (!this.#options.memory.mayRead(true)) return this.#awaitRoom();
      call.allowMore();
    }
    // Others may let in what does not fit, now that nothing here is half there.
    if (this.#uploads.size === 0) this.#options.memory.mayRead(false);
  }

  #awaitRoom(): void {
    if (this.#isAwaitingRoom || !this.isMemoryFull) return;
    this.#isAwaitingRoom = true;
    void this.#options.memory.untilRoom().then(() => {
      this.#isAwaitingRoom = false;
      this.#wake();
    });
  }

  #wake(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const wake of waiting) wake();
    if (this.#uploads.size > 0) this.#allowUploads();
  }

  #report(): void {
    const requestBytes = this.#heldBytes - this.#answerBytes + this.#http2.heldBytes + this.#http2.streamBytes +
      this.unsentBytes;
    this.#options.memory.hold(requestBytes, this.#answerBytes);
  }
}

/** An answer of nothing but a status. */
function refuse(stream: Http2Stream, error: SentinelError): true {
  stream.end([
    [":status", "200"],
    ["content-type", "application/grpc"],
    ...statusFields(statusOf(error), error.message),
  ]);
  return true;
}

const ANSWER = "This port speaks gRPC, Kafka's protocol and native frames. The HTTP API has a port of its own.\n";

/** A request over HTTP/2 that is no gRPC, from a browser or curl: told so when it is complete. */
class NonGrpcRequest implements StreamReceiver {
  readonly #stream: Http2Stream;

  constructor(stream: Http2Stream) {
    this.#stream = stream;
  }

  onData(): void {
    // Its window is never enlarged: a long one is answered before it has to stop.
    if (this.#stream.receiveWindow < LIMITS.http2WindowBytes / 2) void this.#answer();
  }

  onEnd(): void {
    void this.#answer();
  }

  onGone(): void {}

  async #answer(): Promise<void> {
    this.#stream.receiver = NOBODY;
    this.#stream.respond([[":status", "415"], ["content-type", "text/plain"]]);
    await this.#stream.send(new TextEncoder().encode(ANSWER));
    this.#stream.end([]);
  }
}
