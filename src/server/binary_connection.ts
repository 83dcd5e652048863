import { SentinelError } from "../base/errors.ts";
import type { FairShare, Owner } from "../base/fair_share.ts";
import { LIMITS } from "../base/limits.ts";
import { RequestCost, UNAUTHENTICATED_OWNER } from "../broker/request_cost.ts";
import type { BufferPool } from "../bytes/buffer_pool.ts";
import { RefCount } from "../bytes/ref_count.ts";
import type { Connection } from "../platform/network.ts";
import type { TlsPeer } from "../platform/tls.ts";
import { frameType } from "../protocols/native/wire/frame.ts";
import { FrameDecoder, isFrameError } from "../protocols/native/wire/frame_decoder.ts";
import { type BudgetShare, MemoryBudget, OVERDRAWN_REASON } from "./memory_budget.ts";
import { beginsHttp2 } from "../protocols/grpc/http2/http2_frame.ts";
import { GrpcConnection, type GrpcConnectionOptions } from "./grpc_connection.ts";
import { NATIVE_TYPE_MIN } from "../protocols/native/wire/message_types.ts";
import type { Clock } from "../platform/clock.ts";

/**
 * The protocol handler of one connection. It receives frame bodies (without the length prefix) and returns responses.
 */
export interface ProtocolSession {
  /**
   * Handles one request and resolves to its response, or to null if the request has none. A rejection closes the
   * connection, because it means that the protocol could not even encode an error response.
   *
   * Calls are made in frame order, so work before the first `await` is also ordered. `refCount` is one reference to the
   * memory of `body`: release it after the last use, or never. The session charges `cost`, and the connection releases it.
   */
  handle(body: Uint8Array, refCount: RefCount | null, cost: RequestCost): Promise<readonly Uint8Array[] | null>;
  /** The principal that is charged for the connection's memory. */
  readonly owner?: Owner;
  /** False until the client has authenticated. Undefined if authentication is not required. */
  readonly isSignedIn?: boolean;
  /** True after a failed authentication. As in Kafka, the connection then closes once the error has been sent. */
  readonly hasFailedAuthentication?: boolean;
  /** The monotonic time until which the connection reads nothing, because the client exceeded a quota. */
  readonly pausedUntilMs?: number;
  /** True if responses must be sent in request order (Kafka), false if they can be reordered (native). */
  readonly repliesInOrder?: boolean;
  /** Called when a response has been completely written, so its memory can be reused. Not called if it is dropped. */
  onSent?(reply: readonly Uint8Array[]): void;
  /** Completes long polls immediately. Called when the connection closes or the broker shuts down. */
  endWaits(): void;
}

/** Per-connection limits. They default to `LIMITS`; tests use smaller values. */
export interface ConnectionLimits {
  readonly frameBytesMax: number;
  readonly connectionRequestsInFlightMax: number;
  readonly connectionBytesMax: number;
  readonly connectionWriteStallMsMax: number;
  readonly responseStallMsMax: number;
  readonly connectionIdleMsMax: number;
  readonly frameReadMsMax: number;
  readonly authBytesMax: number;
  readonly authBytesUnderLoadMax: number;
  readonly authMsMax: number;
}

export interface BinaryConnectionOptions {
  readonly clock: Clock;
  readonly limits?: Partial<ConnectionLimits>;
  /** The memory budget shared by all connections. By default, only the per-connection limits apply. */
  readonly budget?: MemoryBudget;
  /** The budget for what requests need beyond their frames. See `RequestCost`. */
  readonly requestMemory?: FairShare;
  /** Buffers for reassembling frames. Without a pool, each frame gets newly allocated memory. */
  readonly buffers?: BufferPool;
  /** The session factories are called on the first frame of their protocol. */
  /** Called before a session of the protocol is opened. Returns null if there is nothing to wait for. */
  readonly loadProtocol?: (protocol: "kafka" | "native" | "grpc") => Promise<unknown> | null;
  readonly openNativeSession: (peer: string, tls: TlsPeer | null) => ProtocolSession;
  readonly openKafkaSession: (peer: string, tls: TlsPeer | null) => ProtocolSession;
  /** Handles HTTP/2 connections. Without it, the HTTP/2 preface is rejected as an oversized frame. */
  readonly openGrpcSession?: GrpcConnectionOptions["openSession"];
  /** Whether clients must authenticate. Until they do, strict size and time limits apply. */
  readonly authRequired?: boolean;
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
}

/** Maximum size of one write. A stalled peer can only be detected between writes. */
const WRITE_BYTES_MAX = 256 * 1024;

/** A response that is waiting to be written. `heldBytes` counts against the memory limits until then. */
interface QueuedReply {
  readonly session: ProtocolSession;
  readonly slices: readonly Uint8Array[];
  readonly heldBytes: number;
  readonly cost: RequestCost;
}

/**
 * One client connection on the binary port. Reads frames, dispatches each to the session of its protocol, and writes
 * the responses.
 *
 * Backpressure: while the number of requests in flight or the buffered bytes are at their limit, the connection stops
 * reading, so the socket buffers fill and the client blocks. A single frame is always accepted regardless of those
 * limits, and no request is dropped.
 */
export class BinaryConnection {
  readonly #connection: Connection;
  readonly #options: BinaryConnectionOptions;
  readonly #limits: ConnectionLimits;
  readonly #decoder: FrameDecoder;
  readonly #share: BudgetShare;
  readonly #replies: QueuedReply[] = [];
  #native: ProtocolSession | null = null;
  #kafka: ProtocolSession | null = null;
  /** Set if the client speaks HTTP/2, in which case the whole connection is delegated to it. */
  #grpc: GrpcConnection | null = null;
  /** Resolves when the latest ordered response has been queued. */
  #lastInOrder: Promise<void> = Promise.resolve();

  #requestsInFlight = 0;
  #heldBytes = 0;
  /** The part of `#heldBytes` that responses use. */
  #replyBytes = 0;
  #isReading = false;
  #isWriting = false;
  /** True once no more frames are accepted, because the peer closed its side or the broker is shutting down. */
  #isEnding = false;
  #isClosed = false;
  /** True after a request failed without a response. Later responses are then dropped too. */
  #hasFailed = false;
  #resumeReading: (() => void) | null = null;
  #resolveClosed: () => void = () => {};
  readonly #closed: Promise<void> = new Promise((resolve) => {
    this.#resolveClosed = resolve;
  });

  /** Time of the last read or write, for the idle timeout. */
  #lastActiveMs: number;
  /** When the connection started waiting for the rest of a frame, or -1. */
  #frameWaitStartMs = -1;
  #writeStartMs = -1;
  /** Bytes received before the client authenticated. */
  #unauthenticatedBytes = 0;
  #hasAuthenticated = false;
  readonly #openedMs: number;
  readonly #onAuthenticated: (owner: Owner) => void;

  /** `onAuthenticated` is called, possibly more than once, after the client has presented valid credentials. */
  constructor(
    connection: Connection,
    options: BinaryConnectionOptions,
    onAuthenticated: (owner: Owner) => void = () => {},
  ) {
    this.#onAuthenticated = onAuthenticated;
    this.#connection = connection;
    this.#options = options;
    this.#limits = { ...LIMITS, ...options.limits };
    this.#decoder = new FrameDecoder({
      bodyBytesMax: this.#limits.frameBytesMax,
      ...(options.buffers === undefined ? {} : { buffers: options.buffers }),
    });
    this.#share = (options.budget ?? new MemoryBudget(options.clock, Infinity)).open();
    this.#lastActiveMs = this.#openedMs = options.clock.monotonicMs();
  }

  /** True while a socket read is pending, and false under backpressure. */
  get isReading(): boolean {
    return this.#isReading;
  }

  get requestsInFlight(): number {
    return this.#requestsInFlight;
  }

  /** Bytes of requests in flight and of responses that have not been written yet. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Serves the connection and resolves when it is closed. Never rejects. */
  async run(): Promise<void> {
    try {
      await this.#readFrames();
    } catch (thrown) {
      // The peer reset the connection or we closed it, so no response can be sent.
      if (!this.#isClosed) this.#abort(describe(thrown), "info");
      return;
    }
    this.finish();
    await this.#closed;
  }

  /** Stops accepting frames, writes the responses to requests in flight, and then closes the connection. */
  finish(): void {
    if (this.#isEnding) return;
    if (this.#grpc !== null) return this.#grpc.finish();
    this.#isEnding = true;
    this.#native?.endWaits();
    this.#kafka?.endWaits();
    this.#resumeReading?.();
    this.#share.wake();
    this.#closeIfDone();
  }

  /** Closes the connection immediately and discards unsent responses. */
  abort(reason: string): void {
    this.#abort(reason, "warn");
  }

  /** Closes an unauthenticated connection to make room for another. The listener logs that. */
  evict(): void {
    this.#abort("evicted", null);
  }

  /** Closes the connection if a timeout has expired. The listener calls this periodically. */
  checkTimeouts(nowMonotonicMs: number): void {
    if (this.#grpc !== null) return this.#grpc.checkTimeouts(nowMonotonicMs);
    const { connectionIdleMsMax, frameReadMsMax, authMsMax } = this.#limits;
    const writeStallMsMax = this.#share.isContended
      ? this.#limits.responseStallMsMax
      : this.#limits.connectionWriteStallMsMax;
    if (nowMonotonicMs - this.#openedMs > authMsMax && this.#isUnauthenticated()) {
      this.#abort(`the client did not authenticate within ${authMsMax} ms`, "info");
    } else if (this.#writeStartMs >= 0 && nowMonotonicMs - this.#writeStartMs > writeStallMsMax) {
      this.abort(`the client did not read its responses for ${writeStallMsMax} ms`);
    } else if (this.#frameWaitStartMs >= 0 && nowMonotonicMs - this.#frameWaitStartMs > frameReadMsMax) {
      this.abort(`a frame was still incomplete after ${frameReadMsMax} ms`);
    } else if (this.#isIdle() && nowMonotonicMs - this.#lastActiveMs > connectionIdleMsMax) {
      this.#abort(`idle for ${connectionIdleMsMax} ms`, "info");
    }
  }

  #isUnauthenticated(): boolean {
    if (this.#options.authRequired !== true) return false;
    return this.#kafka?.isSignedIn !== true && this.#native?.isSignedIn !== true;
  }

  /** A certificate authenticates the client before its first request, and SASL at the end of a request. */
  #noteAuthentication(session: ProtocolSession): void {
    if (this.#hasAuthenticated || this.#isClosed || this.#isUnauthenticated()) return;
    this.#hasAuthenticated = true;
    this.#share.setOwner(session.owner ?? null);
    this.#onAuthenticated(session.owner ?? null);
  }

  /** Aborts the connection and returns true if `bytes` exceeds the limit for unauthenticated clients. */
  #abortIfOverAuthLimit(bytes: number): boolean {
    const bytesMax = this.#share.isUnderLoad ? this.#limits.authBytesUnderLoadMax : this.#limits.authBytesMax;
    if (bytes > bytesMax) this.abort(`the client sent or announced more than ${bytesMax} bytes before authenticating`);
    return bytes > bytesMax;
  }

  #isIdle(): boolean {
    return this.#requestsInFlight === 0 && !this.#isWriting && !this.#decoder.isInsideFrame;
  }

  async #readFrames(): Promise<void> {
    for (let isFirst = true; !this.#isEnding;) {
      if (!this.#share.mayRead(this.#decoder.isInsideFrame)) {
        // Time under backpressure does not count toward the frame read timeout.
        this.#frameWaitStartMs = -1;
        await this.#share.waitForCapacity();
        continue;
      }
      const chunk = await this.#readChunk();
      if (chunk === null || this.#isEnding) return;
      if (isFirst && this.#options.openGrpcSession !== undefined && beginsHttp2(chunk)) {
        return await this.#serveGrpc(chunk, this.#options.openGrpcSession);
      }
      isFirst = false;
      if (this.#isUnauthenticated()) {
        this.#unauthenticatedBytes += chunk.length;
        if (this.#abortIfOverAuthLimit(this.#unauthenticatedBytes)) return;
      }
      this.#decoder.push(chunk, new RefCount(() => this.#connection.recycle(chunk)));
      while (true) {
        const body = this.#decoder.next();
        if (body === null) {
          // A length prefix alone allocates a full buffer, so check the allocated size as well.
          if (
            this.#isUnauthenticated() && this.#share.isUnderLoad && this.#abortIfOverAuthLimit(this.#decoder.heldBytes)
          ) return;
          this.#hold();
          if (this.#share.isOverdrawn) return this.abort(OVERDRAWN_REASON);
          break;
        }
        if (isFrameError(body)) {
          this.abort(body.error);
          return;
        }
        this.#frameWaitStartMs = -1;
        const loading = this.#loadProtocolOf(body);
        if (loading !== null) await loading;
        if (this.#throttleLeftMs() > 0) await this.#waitForThrottle();
        if (this.#isEnding) return;
        this.#start(body, this.#decoder.refCount);
        if (this.#share.isOverdrawn) return this.abort(OVERDRAWN_REASON);
        if (this.#isFull()) await this.#waitForCapacity();
        if (this.#isEnding) return;
      }
    }
  }

  #loadProtocolOf(body: Uint8Array): Promise<unknown> | null {
    return this.#options.loadProtocol?.(frameType(body) < NATIVE_TYPE_MIN ? "kafka" : "native") ?? null;
  }

  async #serveGrpc(chunk: Uint8Array, openSession: GrpcConnectionOptions["openSession"]): Promise<void> {
    const loading = this.#options.loadProtocol?.("grpc") ?? null;
    if (loading !== null) await loading;
    if (this.#isEnding || this.#isClosed) return;
    const { clock, log } = this.#options;
    const onAuthenticated = this.#onAuthenticated;
    this.#grpc = new GrpcConnection(this.#connection, { clock, log, openSession, share: this.#share, onAuthenticated });
    await this.#grpc.run(chunk);
    this.#isEnding = true;
    this.#isClosed = true;
    this.#resolveClosed();
  }

  async #readChunk(): Promise<Uint8Array | null> {
    // Start the frame read timeout only now, so that it excludes time under backpressure.
    if (this.#decoder.isInsideFrame && this.#frameWaitStartMs < 0) {
      this.#frameWaitStartMs = this.#options.clock.monotonicMs();
    }
    this.#isReading = true;
    const chunk = await this.#connection.read();
    this.#isReading = false;
    this.#lastActiveMs = this.#options.clock.monotonicMs();
    return chunk;
  }

  /** Reports current memory use to the budget. The requests of a closed connection count until they complete. */
  #hold(): void {
    if (this.#isClosed) return this.#share.close(this.#heldBytes - this.#replyBytes);
    this.#share.hold(this.#heldBytes - this.#replyBytes + this.#decoder.heldBytes, this.#replyBytes);
  }

  #isFull(): boolean {
    return this.#requestsInFlight >= this.#limits.connectionRequestsInFlightMax ||
      this.#heldBytes >= this.#limits.connectionBytesMax;
  }

  async #waitForCapacity(): Promise<void> {
    while (this.#isFull() && !this.#isEnding) {
      await new Promise<void>((resolve) => {
        this.#resumeReading = resolve;
      });
      this.#resumeReading = null;
    }
  }

  #throttleLeftMs(): number {
    const pausedUntilMs = this.#kafka?.pausedUntilMs;
    return pausedUntilMs === undefined ? 0 : pausedUntilMs - this.#options.clock.monotonicMs();
  }

  async #waitForThrottle(): Promise<void> {
    while (this.#throttleLeftMs() > 0 && !this.#isEnding) {
      await new Promise<void>((resolve) => {
        const cancel = this.#options.clock.after(this.#throttleLeftMs(), resolve);
        this.#resumeReading = () => {
          cancel();
          resolve();
        };
      });
      this.#resumeReading = null;
    }
  }

  /** Dispatches a frame to the session of its protocol. */
  #start(body: Uint8Array, refCount: RefCount | null): void {
    const session = this.#sessionFor(frameType(body));
    this.#noteAuthentication(session);
    this.#requestsInFlight += 1;
    this.#heldBytes += body.length;
    this.#hold();
    const { requestMemory } = this.#options;
    const cost = session.isSignedIn === false
      ? new RequestCost(requestMemory, UNAUTHENTICATED_OWNER, LIMITS.authRequestCostBytesMax)
      : new RequestCost(requestMemory, session.owner);
    const reply = session.handle(body, refCount, cost);
    if (session.repliesInOrder === true) {
      const before = this.#lastInOrder;
      this.#lastInOrder = this.#finishRequest(session, reply, body.length, cost, before);
    } else {
      void this.#finishRequest(session, reply, body.length, cost, null);
    }
  }

  #sessionFor(type: number): ProtocolSession {
    const { openNativeSession, openKafkaSession } = this.#options;
    const { peer, tls } = this.#connection;
    if (type >= NATIVE_TYPE_MIN) return this.#native ??= openNativeSession(peer, tls);
    return this.#kafka ??= openKafkaSession(peer, tls);
  }

  async #finishRequest(
    session: ProtocolSession,
    reply: Promise<readonly Uint8Array[] | null>,
    requestBytes: number,
    cost: RequestCost,
    before: Promise<void> | null,
  ): Promise<void> {
    let slices: readonly Uint8Array[] | null = null;
    try {
      slices = await reply;
      if (before !== null) await before;
    } catch (thrown) {
      if (before === null) {
        this.#abort(noResponseMessage(thrown), "error");
      } else {
        await before;
        this.#closeAfterFailure(thrown);
      }
    }
    this.#noteAuthentication(session);
    this.#requestsInFlight -= 1;
    this.#heldBytes -= requestBytes;
    // After a request without a response, the client would match the next response to the wrong request.
    if (slices !== null && !this.#isClosed && !this.#hasFailed) {
      let heldBytes = 0;
      for (const slice of slices) heldBytes += slice.length;
      this.#heldBytes += heldBytes;
      this.#replyBytes += heldBytes;
      this.#replies.push({ session, slices, heldBytes, cost });
      if (!this.#isWriting) void this.#writeReplies();
    } else {
      cost.release();
    }
    if (session.hasFailedAuthentication === true) this.finish();
    this.#hold();
    this.#resumeReading?.();
    this.#closeIfDone();
  }

  /** Handles a request that failed without a response: sends the earlier responses, then closes the connection. */
  #closeAfterFailure(thrown: unknown): void {
    if (this.#isClosed || this.#hasFailed) return;
    this.#hasFailed = true;
    const isInternal = !(thrown instanceof SentinelError) || thrown.code === "internal";
    this.#options.log(
      isInternal ? "error" : "warn",
      `Closing connection from ${this.#connection.peer}: ${noResponseMessage(thrown)}`,
    );
    this.finish();
  }

  /** Writes all queued responses, one write of at most `WRITE_BYTES_MAX` at a time. */
  async #writeReplies(): Promise<void> {
    this.#isWriting = true;
    // Yield once so that responses that complete in the same tick are written together.
    await undefined;
    let replies: readonly QueuedReply[] = [];
    try {
      while (this.#replies.length > 0) {
        replies = this.#replies.splice(0);
        for (const group of writesOf(replies)) {
          this.#writeStartMs = this.#options.clock.monotonicMs();
          await this.#connection.write(group);
        }
        this.#lastActiveMs = this.#options.clock.monotonicMs();
        for (const { session, slices, heldBytes, cost } of replies) {
          cost.release();
          this.#heldBytes -= heldBytes;
          this.#replyBytes -= heldBytes;
          session.onSent?.(slices);
        }
        this.#hold();
        this.#resumeReading?.();
      }
    } catch (thrown) {
      for (const { cost } of replies) cost.release();
      this.#abort(describe(thrown), "info");
    }
    this.#writeStartMs = -1;
    this.#isWriting = false;
    this.#closeIfDone();
  }

  #closeIfDone(): void {
    if (!this.#isEnding || this.#isClosed || this.#requestsInFlight > 0 || this.#isWriting) return;
    this.#isClosed = true;
    this.#share.close();
    this.#connection.close();
    this.#resolveClosed();
  }

  #abort(reason: string, level: "info" | "warn" | "error" | null): void {
    if (this.#isClosed) return;
    if (this.#grpc !== null) return this.#grpc.abort(reason, level);
    this.#isClosed = true;
    if (level !== null) this.#options.log(level, `Closed connection from ${this.#connection.peer}: ${reason}`);
    for (const { cost } of this.#replies.splice(0)) cost.release();
    this.#hold();
    this.#connection.close({ abort: true });
    this.finish();
    this.#resolveClosed();
  }
}

/** Splits responses into writes, with a fast path for the common case of a single small response. */
function writesOf(replies: readonly QueuedReply[]): Iterable<readonly Uint8Array[]> {
  const { slices, heldBytes } = replies[0]!;
  if (replies.length === 1 && heldBytes <= WRITE_BYTES_MAX) return [slices];
  return groupSlices(replies.flatMap((reply) => reply.slices), WRITE_BYTES_MAX);
}

/** Groups slices in order into at most `bytesMax` bytes each, splitting a slice where necessary. */
function* groupSlices(slices: readonly Uint8Array[], bytesMax: number): Generator<Uint8Array[]> {
  let group: Uint8Array[] = [];
  let remaining = bytesMax;
  for (const slice of slices) {
    let at = 0;
    while (slice.length - at > remaining) {
      group.push(slice.subarray(at, at + remaining));
      at += remaining;
      yield group;
      group = [];
      remaining = bytesMax;
    }
    if (slice.length > at) group.push(at === 0 ? slice : slice.subarray(at));
    remaining -= slice.length - at;
  }
  if (group.length > 0) yield group;
}

function noResponseMessage(thrown: unknown): string {
  return `a request failed without a response: ${describe(thrown)}`;
}

function describe(thrown: unknown): string {
  if (thrown instanceof SentinelError) return `${thrown.code}: ${thrown.message}`;
  return thrown instanceof Error ? thrown.message : String(thrown);
}
