import { asSentinelError, clientMessage, SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { ownerOfClient } from "../../broker/dispatcher.ts";
import { RequestCost, UNAUTHENTICATED_OWNER } from "../../broker/request_cost.ts";
import { runWithinQuota } from "../../security/quotas.ts";
import type { Cancelable } from "../../base/async.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import type { Cancel } from "../../platform/clock.ts";
import type { HeaderField } from "./http2/hpack.ts";
import type { Http2Stream, StreamReceiver } from "./http2/http2_stream.ts";
import { type CallContext, type GrpcMethod, type GrpcServices, isPublicPath } from "./grpc_method.ts";
import { readTimeoutMs, statusFields, statusOf } from "./grpc_status.ts";
import { type FramedMessage, isPrefixError, MessageAssembler } from "./message_assembler.ts";

/** The estimated memory overhead of a call, excluding its messages. */
const CALL_BYTES = 2_048;
/** The estimated memory overhead of a queued message, excluding its payload. */
const WAITING_MESSAGE_BYTES = 512;
/** A call's read-ahead is dropped if the peer has not read the current message within this time. */
const STALLED_MS = 1_000;
const NOTHING_HELD = (): void => {};
const RESPONSE_HEADERS: readonly HeaderField[] = [
  [":status", "200"],
  ["content-type", "application/grpc"],
  ["grpc-accept-encoding", "identity,gzip"],
];

/** The session that owns a call and accounts for the memory that the connection's calls share. */
export interface CallHost {
  readonly readMemory: ReadMemory;
  /** Whether the memory budget shared by all connections is exhausted. */
  readonly isMemoryFull: boolean;
  /** Adjusts the request and response bytes held. Negative values release memory. */
  change(requestBytes: number, responseBytes: number): void;
  /** Requests more flow-control window for a message that exceeds the call's current window. */
  wantWindow(call: GrpcCall): void;
  /** Waits until the call may buffer more response data, and resolves to the number of bytes granted. */
  reserveMemory(call: GrpcCall, wantedBytes: number): Promise<number>;
  /** Removes a call that has ended and whose method is no longer running. */
  forget(call: GrpcCall): void;
}

/** One gRPC call. Assembles request messages from the stream, runs the method, and ends the stream with a status. */
export class GrpcCall implements StreamReceiver, CallContext {
  broker: GrpcServices["broker"];
  readonly clock: GrpcServices["clock"];
  readonly compression: GrpcServices["compression"];
  readonly metadata: ReadonlyMap<string, string>;
  cost: RequestCost;
  readonly #services: GrpcServices;
  readonly #stream: Http2Stream;
  readonly #host: CallHost;
  readonly #method: GrpcMethod;
  readonly #messageBytesMax: number;
  readonly #assembler: MessageAssembler;
  readonly #cancelDeadline: Cancel;
  isOver = false;
  /** Set while the call's token is being verified. Until then, the call runs nothing and gets no more window. */
  #authentication: Promise<void> | null = null;
  /** Serializes the processing of streamed request messages. */
  #work: Promise<void> = Promise.resolve();
  #messages = 0;
  #handledMessages = 0;
  #waitingBytes = 0;
  #isWorking = false;
  #hasResponded = false;
  #wait: Cancelable | null = null;
  /**
   * When the call started waiting to receive or to send the current message (monotonic clock). −1 if there is no such
   * message, or if the broker itself is holding it back.
   */
  #receivingSinceMs = -1;
  #sendingSinceMs = -1;
  #heldRequestBytes = 0;
  #heldResponseBytes = 0;
  #requestBytes = 0;
  #sendingBytes = 0;
  #pageBytes = 0;
  #dropPage: () => void = NOTHING_HELD;

  constructor(
    stream: Http2Stream,
    method: GrpcMethod,
    metadata: ReadonlyMap<string, string>,
    services: GrpcServices,
    broker: GrpcServices["broker"] | Promise<GrpcServices["broker"]>,
    host: CallHost,
  ) {
    this.#services = services;
    this.broker = broker instanceof Promise ? services.broker : broker;
    if (broker instanceof Promise) this.#authentication = this.#authenticate(broker);
    this.clock = services.clock;
    this.compression = services.compression;
    this.metadata = metadata;
    this.#stream = stream;
    this.#method = method;
    this.#host = host;
    const isPublic = isPublicPath(metadata.get(":path") ?? "");
    this.cost = new RequestCost(services.requestMemory, isPublic ? UNAUTHENTICATED_OWNER : ownerOfClient(this.broker));
    this.#messageBytesMax = isPublic ? LIMITS.grpcOpenMessageBytesMax : LIMITS.grpcMessageBytesMax;
    this.#assembler = new MessageAssembler(this.#messageBytesMax);
    this.#reportMemory();
    const timeoutMs = readTimeoutMs(metadata.get("grpc-timeout") ?? "");
    this.#cancelDeadline = timeoutMs === null ? () => {} : this.clock.after(
      // Cap the deadline at the longest delay that a timer supports.
      Math.min(timeoutMs, 0x7fff_ffff),
      () => this.fail(new SentinelError("timed_out", "deadline exceeded")),
    );
  }

  get readMemory(): ReadMemory {
    return this.#host.readMemory;
  }

  get streamsReplies(): boolean {
    return this.#method.type.streamsReplies ?? false;
  }

  /** The bytes held for sending: the fetched batches plus the message encoded from them. */
  get pageBytes(): number {
    return this.#pageBytes;
  }

  get isSending(): boolean {
    return this.#sendingSinceMs >= 0;
  }

  get needsWindow(): boolean {
    const { receiveWindow } = this.#stream;
    return this.#assembler.missingBytes > receiveWindow && receiveWindow < LIMITS.http2WindowStepBytes / 2;
  }

  /** Whether a message has been partially received. */
  get isReceiving(): boolean {
    return !this.isOver && this.#assembler.isInsideMessage;
  }

  onData(bytes: Uint8Array): void {
    if (this.isOver) return;
    const wasInside = this.#assembler.isInsideMessage;
    this.#assembler.push(bytes);
    for (let next = this.#assembler.next(); next !== null && !this.isOver; next = this.#assembler.next()) {
      if (isPrefixError(next)) return this.fail(new SentinelError(next.code, next.detail));
      this.#receivingSinceMs = -1;
      this.#start(next);
    }
    if (this.isOver) return;
    if (this.#assembler.isInsideMessage && (!wasInside || this.#receivingSinceMs < 0)) this.#awaitMessage();
    this.#reportMemory();
    this.#requestWindow();
  }

  #requestWindow(): void {
    if (!this.needsWindow || this.#authentication !== null) return;
    this.#receivingSinceMs = -1;
    this.#host.wantWindow(this);
  }

  async #authenticate(broker: Promise<GrpcServices["broker"]>): Promise<void> {
    try {
      this.broker = await broker;
      this.cost = new RequestCost(this.#services.requestMemory, ownerOfClient(this.broker));
    } catch (thrown) {
      this.fail(asSentinelError(thrown));
    }
    this.#authentication = null;
    if (!this.isOver) this.#requestWindow();
  }

  /** Opens the flow-control window for the next part of a large message. */
  allowMore(): void {
    this.#awaitMessage();
    this.#stream.allow(Math.min(this.#assembler.missingBytes, LIMITS.http2WindowStepBytes));
  }

  onEnd(): void {
    if (this.isOver) return;
    if (this.#assembler.isInsideMessage || this.#messages === 0) {
      const isMissing = this.#messages === 0 && !this.#assembler.isInsideMessage;
      // A client stream may be empty.
      if (isMissing && this.#method.type.streamsRequests === true) {
        return this.#authentication === null ? this.#end() : void this.#authentication.then(() => this.#end());
      }
      return this.fail(
        new SentinelError("invalid_request", isMissing ? "missing request message" : "truncated request message"),
      );
    }
    if (this.#method.type.streamsRequests === true) void this.#work.then(() => this.#end());
  }

  onAbort(): void {
    this.#finish();
  }

  /** Ends the call with the error's status. */
  fail(error: SentinelError): void {
    if (this.isOver) return;
    if (error.code === "internal") this.#services.onInternalError?.(error);
    if (error.code === "invalid_request") this.#services.onUnread?.();
    const status = statusFields(statusOf(error), clientMessage(error));
    this.#stream.end(this.#hasResponded ? status : [...RESPONSE_HEADERS, ...status]);
    this.#finish();
  }

  checkTimeouts(nowMs: number): void {
    const { frameReadMsMax } = LIMITS;
    if (this.#receivingSinceMs >= 0 && nowMs - this.#receivingSinceMs > frameReadMsMax) {
      this.fail(new SentinelError("timed_out", `request message not fully received within ${frameReadMsMax} ms`));
    } else if (this.#sendingSinceMs >= 0 && nowMs - this.#sendingSinceMs > STALLED_MS) {
      this.#dropHeld();
    }
  }

  respond(): void {
    if (this.isOver || this.#hasResponded) return;
    this.#hasResponded = true;
    this.#stream.respond(RESPONSE_HEADERS);
  }

  async send(framed: Uint8Array): Promise<boolean> {
    if (this.isOver) return false;
    this.respond();
    // Count the message twice: only the garbage collector frees it, and garbage can grow as large as the live heap.
    this.#sendingBytes = 2 * framed.length;
    this.#sendingSinceMs = this.clock.monotonicMs();
    this.#reportMemory();
    const isSent = await this.#stream.send(framed);
    this.#sendingBytes = 0;
    this.#sendingSinceMs = -1;
    this.#reportMemory();
    return isSent && !this.isOver;
  }

  waitWith(wait: Cancelable | null): void {
    this.#wait = wait;
    if (this.isOver) wait?.cancel();
  }

  reserveMemory(wantedBytes: number): Promise<number> {
    return this.#host.reserveMemory(this, wantedBytes);
  }

  hold(bytes: number, drop: () => void): void {
    if (this.isOver) return drop();
    this.#pageBytes = bytes;
    this.#dropPage = drop;
    this.#reportMemory();
  }

  #awaitMessage(): void {
    this.#receivingSinceMs = this.clock.monotonicMs();
  }

  #start(message: FramedMessage): void {
    this.#messages += 1;
    if (this.#method.type.streamsRequests !== true) {
      if (this.#messages > 1) {
        return this.fail(new SentinelError("invalid_request", "the method accepts only one request message"));
      }
      void this.#run(message).then(() => this.#end());
      return;
    }
    if (this.#messages - this.#handledMessages > LIMITS.grpcWaitingMessagesMax) {
      const detail = `more than ${LIMITS.grpcWaitingMessagesMax} messages of this call are waiting for a response`;
      return this.fail(new SentinelError("overloaded", detail));
    }
    this.#waitingBytes += WAITING_MESSAGE_BYTES + message.bytes.length;
    this.#work = this.#work.then(async () => {
      this.#waitingBytes -= WAITING_MESSAGE_BYTES + message.bytes.length;
      await this.#run(message);
      this.#handledMessages += 1;
      this.#stream.allow(LIMITS.http2WindowBytes);
    });
  }

  async #run(message: FramedMessage): Promise<void> {
    if (this.isOver) return;
    this.#isWorking = true;
    this.#requestBytes = message.bytes.length;
    try {
      if (this.#authentication !== null) {
        this.#reportMemory();
        await this.#authentication;
        if (this.isOver) throw new SentinelError("unauthenticated", "The call ended before its token was verified");
      }
      // An uncompressed message is handled synchronously, so that calls reach the broker in arrival order.
      const bytes = message.isCompressed ? await this.#decompress(message.bytes) : message.bytes;
      const startedMs = this.clock.monotonicMs();
      await runWithinQuota(this.broker.security.quota, () => this.#method.handle(bytes, this));
      // The path is safe to use as a metric label because it matched a known method.
      const name = this.metadata.get(":path")?.split("/").at(-1) ?? "";
      this.#services.requestTimes?.record("grpc", name, this.clock.monotonicMs() - startedMs);
    } catch (thrown) {
      this.fail(asSentinelError(thrown));
    }
    this.cost.set(0);
    this.#isWorking = false;
    this.#requestBytes = 0;
    this.#reportMemory();
    if (this.isOver) this.#host.forget(this);
  }

  async #decompress(bytes: Uint8Array): Promise<Uint8Array> {
    const encoding = this.metadata.get("grpc-encoding") ?? "identity";
    if (encoding !== "gzip") {
      throw new SentinelError(
        "unsupported_version",
        `unsupported message encoding ${encoding}; only gzip is supported`,
      );
    }
    // The input waits for its turn even if the connection closes, which releases the connection's share of memory.
    this.cost.add(bytes.length);
    const decompressed = await this.compression.decompress("gzip", bytes, this.#messageBytesMax);
    this.cost.add(decompressed.length);
    // A few kilobytes can decompress to megabytes, which flow control does not account for.
    if (this.#host.isMemoryFull) throw new SentinelError("overloaded", "request memory limit reached");
    this.#requestBytes += decompressed.length;
    this.#reportMemory();
    return decompressed;
  }

  /** Ends the call with status OK. */
  #end(): void {
    if (this.isOver) return;
    this.respond();
    this.#stream.end(statusFields("OK", ""));
    this.#finish();
  }

  #finish(): void {
    if (this.isOver) return;
    this.isOver = true;
    this.#cancelDeadline();
    this.#dropHeld();
    this.#wait?.cancel();
    this.#reportMemory();
    if (!this.#isWorking) this.#host.forget(this);
  }

  #dropHeld(): void {
    const drop = this.#dropPage;
    this.#dropPage = NOTHING_HELD;
    this.#pageBytes = 0;
    drop();
    this.#reportMemory();
  }

  /** Reports changes in the call's memory usage to the session. */
  #reportMemory(): void {
    const ownBytes = this.isOver ? 0 : CALL_BYTES + this.#assembler.heldBytes + this.#waitingBytes;
    const requestChange = ownBytes + this.#requestBytes - this.#heldRequestBytes;
    const responseChange = Math.max(this.#sendingBytes, this.#pageBytes) - this.#heldResponseBytes;
    this.#heldRequestBytes += requestChange;
    this.#heldResponseBytes += responseChange;
    if (requestChange !== 0 || responseChange !== 0) this.#host.change(requestChange, responseChange);
  }
}
