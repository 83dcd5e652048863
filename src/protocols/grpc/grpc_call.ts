import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { workWithin } from "../../security/quotas.ts";
import type { Cancelable } from "../../base/async.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import type { Cancel } from "../../platform/clock.ts";
import type { HeaderField } from "./http2/hpack.ts";
import type { Http2Stream, StreamReceiver } from "./http2/http2_stream.ts";
import { type CallContext, type GrpcMethod, type GrpcServices, isOpenPath } from "./grpc_method.ts";
import { readTimeoutMs, statusFields, statusOf } from "./grpc_status.ts";
import { type FramedMessage, isPrefixFault, MessageAssembler } from "./message_assembler.ts";

/** What a call takes besides its messages. */
const CALL_BYTES = 2_048;
/** What a message that waits takes besides its bytes. */
const WAITING_MESSAGE_BYTES = 512;
/** A message that the peer has not taken for so long: the read-ahead is dropped. */
const STALLED_MS = 1_000;
const NOTHING_HELD = (): void => {};
const RESPONSE: readonly HeaderField[] = [
  [":status", "200"],
  ["content-type", "application/grpc"],
  ["grpc-accept-encoding", "identity,gzip"],
];

/** The connection's other calls, and the memory that they share. */
export interface CallHost {
  readonly readMemory: ReadMemory;
  /** Whether all connections together hold as much as they may. */
  readonly isMemoryFull: boolean;
  /** So many bytes more are held of requests and of answers, or less. */
  change(requestBytes: number, answerBytes: number): void;
  /** The call waits for more of a large message than it may get by itself. */
  wantWindow(call: GrpcCall): void;
  /** Resolves when the call may hold more to be sent, to how much. */
  takeRoom(call: GrpcCall, wantedBytes: number): Promise<number>;
  /** It is over, and its method works no more. */
  forget(call: GrpcCall): void;
}

/** One call: messages come out of the stream's bytes, its method answers, a status ends it. */
export class GrpcCall implements StreamReceiver, CallContext {
  readonly broker: GrpcServices["broker"];
  readonly clock: GrpcServices["clock"];
  readonly compression: GrpcServices["compression"];
  readonly metadata: ReadonlyMap<string, string>;
  readonly #services: GrpcServices;
  readonly #stream: Http2Stream;
  readonly #host: CallHost;
  readonly #method: GrpcMethod;
  readonly #messageBytesMax: number;
  readonly #assembler: MessageAssembler;
  readonly #cancelDeadline: Cancel;
  isOver = false;
  /** Messages are worked on one after another. */
  #work: Promise<void> = Promise.resolve();
  #messages = 0;
  #answeredMessages = 0;
  #waitingBytes = 0;
  #isWorking = false;
  #hasResponded = false;
  #wait: Cancelable | null = null;
  /** Since when the message in work is awaited, and the one to be sent; −1: there is none, or we hold it up. */
  #receivingSinceMs = -1;
  #sendingSinceMs = -1;
  #heldRequestBytes = 0;
  #heldAnswerBytes = 0;
  #requestBytes = 0;
  #sendingBytes = 0;
  #pageBytes = 0;
  #dropPage: () => void = NOTHING_HELD;

  constructor(
    stream: Http2Stream,
    method: GrpcMethod,
    metadata: ReadonlyMap<string, string>,
    services: GrpcServices,
    host: CallHost,
  ) {
    this.#services = services;
    this.broker = services.broker;
    this.clock = services.clock;
    this.compression = services.compression;
    this.metadata = metadata;
    this.#stream = stream;
    this.#method = method;
    this.#host = host;
    const isOpen = isOpenPath(metadata.get(":path") ?? "");
    this.#messageBytesMax = isOpen ? LIMITS.grpcOpenMessageBytesMax : LIMITS.grpcMessageBytesMax;
    this.#assembler = new MessageAssembler(this.#messageBytesMax);
    this.#count();
    const timeoutMs = readTimeoutMs(metadata.get("grpc-timeout") ?? "");
    this.#cancelDeadline = timeoutMs === null ? () => {} : this.clock.after(
      // A deadline is capped at the longest delay of a timer.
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

  /** What is held to be sent, with the message that is made of it. */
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

  /** Whether a message has begun to come and has not ended. */
  get isReceiving(): boolean {
    return !this.isOver && this.#assembler.isInsideMessage;
  }

  onData(bytes: Uint8Array): void {
    if (this.isOver) return;
    const wasInside = this.#assembler.isInsideMessage;
    this.#assembler.push(bytes);
    for (let next = this.#assembler.next(); next !== null && !this.isOver; next = this.#assembler.next()) {
      if (isPrefixFault(next)) return this.fail(new SentinelError(next.fault, next.detail));
      this.#receivingSinceMs = -1;
      this.#start(next);
    }
    if (this.isOver) return;
    if (this.#assembler.isInsideMessage && (!wasInside || this.#receivingSinceMs < 0)) this.#awaitMessage();
    this.#count();
    if (this.needsWindow) {
      this.#receivingSinceMs = -1;
      this.#host.wantWindow(this);
    }
  }

  /** Lets the peer send the next part of a large message. */
  allowMore(): void {
    this.#awaitMessage();
    this.#stream.allow(Math.min(this.#assembler.missingBytes, LIMITS.http2WindowStepBytes));
  }

  onEnd(): void {
    if (this.isOver) return;
    if (this.#assembler.isInsideMessage || this.#messages === 0) {
      const isMissing = this.#messages === 0 && !this.#assembler.isInsideMessage;
      // Streams of requests may be empty.
      if (isMissing && this.#method.type.streamsRequests === true) return this.#end();
      return this.fail(
        new SentinelError("invalid_request", isMissing ? "there is no message" : "a message is cut off"),
      );
    }
    if (this.#method.type.streamsRequests === true) void this.#work.then(() => this.#end());
  }

  onGone(): void {
    this.#finish();
  }

  /** Ends the call with the error's status. */
  fail(error: SentinelError): void {
    if (this.isOver) return;
    if (error.code === "internal") this.#services.onInternalError?.(error);
    if (error.code === "invalid_request") this.#services.onUnread?.();
    const status = statusFields(statusOf(error), error.message);
    this.#stream.end(this.#hasResponded ? status : [...RESPONSE, ...status]);
    this.#finish();
  }

  checkTime(nowMs: number): void {
    const { frameReadMsMax } = LIMITS;
    if (this.#receivingSinceMs >= 0 && nowMs - this.#receivingSinceMs > frameReadMsMax) {
      this.fail(new SentinelError("timed_out", `a message did not arrive whole within ${frameReadMsMax} ms`));
    } else if (this.#sendingSinceMs >= 0 && nowMs - this.#sendingSinceMs > STALLED_MS) {
      this.#dropHeld();
    }
  }

  respond(): void {
    if (this.isOver || this.#hasResponded) return;
    this.#hasResponded = true;
    this.#stream.respond(RESPONSE);
  }

  async send(framed: Uint8Array): Promise<boolean> {
    if (this.isOver) return false;
    this.respond();
    // Twice: only the collector frees messages, and it lets as much garbage lie as there is live data.
    this.#sendingBytes = 2 * framed.length;
    this.#sendingSinceMs = this.clock.monotonicMs();
    this.#count();
    const isSent = await this.#stream.send(framed);
    this.#sendingBytes = 0;
    this.#sendingSinceMs = -1;
    this.#count();
    return isSent && !this.isOver;
  }

  waitWith(wait: Cancelable | null): void {
    this.#wait = wait;
    if (this.isOver) wait?.cancel();
  }

  takeRoom(wantedBytes: number): Promise<number> {
    return this.#host.takeRoom(this, wantedBytes);
  }

  hold(bytes: number, drop: () => void): void {
    if (this.isOver) return drop();
    this.#pageBytes = bytes;
    this.#dropPage = drop;
    this.#count();
  }

  #awaitMessage(): void {
    this.#receivingSinceMs = this.clock.monotonicMs();
  }

  #start(message: FramedMessage): void {
    this.#messages += 1;
    if (this.#method.type.streamsRequests !== true) {
      if (this.#messages > 1) return this.fail(new SentinelError("invalid_request", "the method takes one message"));
      void this.#run(message).then(() => this.#end());
      return;
    }
    if (this.#messages - this.#answeredMessages > LIMITS.grpcWaitingMessagesMax) {
      const detail = `more than ${LIMITS.grpcWaitingMessagesMax} messages of the call wait for their answers`;
      return this.fail(new SentinelError("overloaded", detail));
    }
    this.#waitingBytes += WAITING_MESSAGE_BYTES + message.bytes.length;
    this.#work = this.#work.then(async () => {
      this.#waitingBytes -= WAITING_MESSAGE_BYTES + message.bytes.length;
      await this.#run(message);
      this.#answeredMessages += 1;
      this.#stream.allow(LIMITS.http2WindowBytes);
    });
  }

  async #run(message: FramedMessage): Promise<void> {
    if (this.isOver) return;
    this.#isWorking = true;
    this.#requestBytes = message.bytes.length;
    try {
      // Not compressed: the method is called at once, so that calls reach the broker in the order in which they came.
      const bytes = message.isCompressed ? await this.#decompress(message.bytes) : message.bytes;
      const startedMs = this.clock.monotonicMs();
      await workWithin(this.broker.access.allowance, () => this.#method.handle(bytes, this));
      // The path is one of our methods': it has chosen this one.
      const name = this.metadata.get(":path")?.split("/").at(-1) ?? "";
      this.#services.requestTimes?.record("grpc", name, this.clock.monotonicMs() - startedMs);
    } catch (thrown) {
      this.fail(asSentinelError(thrown));
    }
    this.#isWorking = false;
    this.#requestBytes = 0;
    this.#count();
    if (this.isOver) this.#host.forget(this);
  }

  async #decompress(bytes: Uint8Array): Promise<Uint8Array> {
    const encoding = this.metadata.get("grpc-encoding") ?? "identity";
    if (encoding !== "gzip") {
      throw new SentinelError("unsupported_version", `messages compressed with ${encoding} cannot be read, only gzip`);
    }
    const opened = await this.compression.decompress("gzip", bytes, this.#messageBytesMax);
    // A few kilobytes may open to megabytes, which no window has held back.
    if (this.#host.isMemoryFull) throw new SentinelError("overloaded", "the memory for requests is full");
    this.#requestBytes += opened.length;
    this.#count();
    return opened;
  }

  /** All went well. */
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
    this.#count();
    if (!this.#isWorking) this.#host.forget(this);
  }

  #dropHeld(): void {
    const drop = this.#dropPage;
    this.#dropPage = NOTHING_HELD;
    this.#pageBytes = 0;
    drop();
    this.#count();
  }

  /** Tells what the call holds now. */
  #count(): void {
    const ownBytes = this.isOver ? 0 : CALL_BYTES + this.#assembler.heldBytes + this.#waitingBytes;
    const requestChange = ownBytes + this.#requestBytes - this.#heldRequestBytes;
    const answerChange = Math.max(this.#sendingBytes, this.#pageBytes) - this.#heldAnswerBytes;
    this.#heldRequestBytes += requestChange;
    this.#heldAnswerBytes += answerChange;
    if (requestChange !== 0 || answerChange !== 0) this.#host.change(requestChange, answerChange);
  }
}
