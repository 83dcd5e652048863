import { asSentinelError, clientMessage, SentinelError } from "../../base/errors.ts";
import type { Owner } from "../../base/fair_share.ts";
import { LIMITS } from "../../base/limits.ts";
import { ownerOfClient } from "../../broker/dispatcher.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import { type CallHost, GrpcCall } from "./grpc_call.ts";
import { type GrpcServices, isPublicPath } from "./grpc_method.ts";
import { GRPC_METHODS } from "./grpc_methods.ts";
import { statusFields, statusOf } from "./grpc_status.ts";
import { Http2Connection } from "./http2/http2_connection.ts";
import { type Http2Stream, NULL_RECEIVER, type StreamReceiver } from "./http2/http2_stream.ts";

/** The minimum grant even when the connection's budget is exhausted, so that a consumer still makes progress. */
const GRANT_BYTES_MIN = 64 * 1024;
const NON_GRPC_MESSAGE = "This port serves gRPC, Kafka and the native protocol. The HTTP API uses a separate port.\n";

/** The response memory budget that log reads reserve from or wait for. */
export interface ResponseReservation extends Required<ReadMemory> {
  /** Adjusts the bytes held. A negative value releases memory. */
  change(bytes: number): void;
}

/** This connection's share of the memory budget of all connections. */
export interface GrpcMemory {
  readonly isFull: boolean;
  /** The part of the budget that is used for responses. */
  readonly responses: ResponseReservation;
  /** Sets the request and response bytes that this connection currently holds. */
  hold(requestBytes: number, responseBytes: number): void;
  /** Whether this connection may read more. While the budget is full, only one connection may, to finish a message. */
  mayRead(isInsideMessage: boolean): boolean;
  /** Resolves when `mayRead` should be checked again. */
  waitForCapacity(): Promise<void>;
}

export interface GrpcSessionOptions extends GrpcServices {
  /** `host:port` of the client. */
  readonly peer?: string;
  /** The name in the connection's verified client certificate, if there is one. */
  readonly certificateName?: string | null;
  readonly memory: GrpcMemory;
  /** Called when output is available from `take`. */
  readonly onOutput: () => void;
  /** Called when the connection is closed because the peer violated the protocol or a limit. */
  readonly onProtocolError: (detail: string) => void;
}

/**
 * The gRPC protocol on one connection. It performs no I/O: the caller supplies received bytes and collects the output.
 *
 * Each call may send 64 KiB within its initial flow-control window. For a larger message, the window is opened in steps
 * while the connection holds less than `connectionBytesMax` and the shared budget has capacity. The oldest upload is
 * exempt from the connection limit, so that partially received messages cannot deadlock. Records read for sending count
 * against the same limits, and one such call can always proceed.
 */
export class GrpcSession implements CallHost {
  readonly #options: GrpcSessionOptions;
  readonly #http2: Http2Connection;
  readonly #calls = new Set<GrpcCall>();
  /** Calls that are receiving a large message, oldest first. */
  readonly #uploads = new Set<GrpcCall>();
  #heldBytes = 0;
  /** The part of `#heldBytes` that is response data. */
  #responseBytes = 0;
  #waiting: (() => void)[] = [];
  #isAwaitingCapacity = false;
  #hasAuthenticated = false;
  #owner: Owner = null;

  constructor(options: GrpcSessionOptions) {
    this.#options = options;
    this.#http2 = new Http2Connection({
      limits: LIMITS,
      monotonicMs: () => options.clock.monotonicMs(),
      onRequest: (stream) => this.#open(stream),
      onOutput: options.onOutput,
      onProtocolError: ({ detail }) => options.onProtocolError(detail),
    });
  }

  /** Whether no more input is accepted. The connection closes once the remaining output has been taken. */
  get isOver(): boolean {
    return this.#http2.isOver;
  }

  /** Whether authentication is required and no call has presented valid credentials yet. */
  get isUnauthenticated(): boolean {
    return this.#options.brokerFor !== undefined && !this.#hasAuthenticated;
  }

  /** The principal of the latest authenticated call, which is charged for the connection's buffers. */
  get owner(): Owner {
    return this.#owner;
  }

  get readMemory(): ReadMemory {
    return this.#options.memory.responses;
  }

  get isMemoryFull(): boolean {
    return this.#options.memory.isFull;
  }

  get callCount(): number {
    return this.#calls.size;
  }

  /** Whether a frame has been partially received. */
  get isInsideFrame(): boolean {
    return this.#http2.heldBytes > 0;
  }

  /** The size of the queued control and header frames. Message data is not included. */
  get unsentBytes(): number {
    return this.#http2.output.unsentBytes;
  }

  /** Whether a message is waiting for the peer to read it. */
  get isSending(): boolean {
    for (const call of this.#calls) if (call.isSending) return true;
    return false;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** The chunk is not retained after this call returns. */
  receive(chunk: Uint8Array): void {
    this.#http2.receive(chunk);
    this.#report();
  }

  take(bytesMax: number): Uint8Array[] {
    const slices = this.#http2.output.take(bytesMax);
    this.#report();
    return slices;
  }

  /** Starts a graceful shutdown: rejects new calls, fails server-streaming calls, and lets the others complete. */
  finish(): void {
    this.#http2.finish();
    for (const call of [...this.#calls]) {
      if (call.streamsReplies) call.fail(new SentinelError("shutting_down", "The broker is shutting down"));
    }
  }

  /** Ends all calls after the socket has closed. */
  close(): void {
    this.#http2.close();
    this.#wake();
  }

  ping(): void {
    this.#http2.ping();
  }

  checkTimeouts(nowMs: number): void {
    for (const call of [...this.#calls]) call.checkTimeouts(nowMs);
  }

  change(requestBytes: number, responseBytes: number): void {
    this.#heldBytes += requestBytes + responseBytes;
    this.#responseBytes += responseBytes;
    this.#report();
    if (requestBytes + responseBytes < 0) this.#wake();
  }

  wantWindow(call: GrpcCall): void {
    this.#uploads.add(call);
    this.#allowUploads();
  }

  async reserveMemory(call: GrpcCall, wantedBytes: number): Promise<number> {
    while (!call.isOver && !this.#mayHoldMore(call)) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    const { responses } = this.#options.memory;
    const wait = responses.waitForCapacity(wantedBytes);
    call.waitWith(wait);
    const grantedBytes = wait === null ? responses.reserve(wantedBytes) : await wait.result;
    call.waitWith(null);
    const leftBytes = Math.max(LIMITS.connectionBytesMax - this.#heldBytes, GRANT_BYTES_MIN);
    const bytes = Math.min(grantedBytes, leftBytes);
    // Hold the bytes before reading, or all calls that request memory in the same tick would be admitted.
    call.hold(bytes, () => {});
    responses.change(-grantedBytes);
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
      const detail = `metadata of ${stream.headerBytes} bytes exceeds the limit of ${LIMITS.http2HeaderListBytesMax}`;
      return reject(stream, new SentinelError("too_large", detail));
    }
    const metadata = new Map(stream.headers);
    const contentType = metadata.get("content-type") ?? "";
    if (metadata.get(":method") !== "POST" || !/^application\/grpc(?:$|[+;])/.test(contentType)) {
      stream.receiver = new NonGrpcRequest(stream);
      return true;
    }
    const path = metadata.get(":path") ?? "";
    const method = GRPC_METHODS.get(path);
    if (method === undefined) return reject(stream, new SentinelError("unsupported_version", `unknown method ${path}`));
    if (this.isMemoryFull && this.#calls.size > 0) {
      return reject(stream, new SentinelError("overloaded", "request memory limit reached"));
    }
    let broker: BrokerApi | Promise<BrokerApi>;
    try {
      broker = this.#brokerFor(path, metadata);
    } catch (thrown) {
      return reject(stream, asSentinelError(thrown));
    }
    const call = new GrpcCall(stream, method, metadata, this.#options, broker, this);
    stream.receiver = call;
    this.#calls.add(call);
    return true;
  }

  /** Authenticates the call and returns a broker that is restricted to the caller's permissions. */
  #brokerFor(path: string, metadata: ReadonlyMap<string, string>): BrokerApi | Promise<BrokerApi> {
    const { brokerFor, certificateName = null, peer = "" } = this.#options;
    if (brokerFor === undefined || isPublicPath(path)) return this.#options.broker;
    const authorization = metadata.get("authorization") ?? null;
    const broker = brokerFor({ authorization, certificateName, peer });
    const accept = (authenticated: BrokerApi): void => {
      this.#hasAuthenticated = true;
      this.#owner = ownerOfClient(authenticated);
    };
    // The call reports a failure.
    if (broker instanceof Promise) broker.then(accept, () => {});
    else accept(broker);
    return broker;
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
      if (!this.#options.memory.mayRead(true)) return this.#awaitCapacity();
      call.allowMore();
    }
    // No message is partially received here, so another connection may take over the right to exceed the budget.
    if (this.#uploads.size === 0) this.#options.memory.mayRead(false);
  }

  #awaitCapacity(): void {
    if (this.#isAwaitingCapacity || !this.isMemoryFull) return;
    this.#isAwaitingCapacity = true;
    void this.#options.memory.waitForCapacity().then(() => {
      this.#isAwaitingCapacity = false;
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
    const requestBytes = this.#heldBytes - this.#responseBytes + this.#http2.heldBytes + this.#http2.streamBytes +
      this.unsentBytes;
    this.#options.memory.hold(requestBytes, this.#responseBytes);
  }
}

/** Rejects a call with a Trailers-Only response. */
function reject(stream: Http2Stream, error: SentinelError): true {
  stream.end([
    [":status", "200"],
    ["content-type", "application/grpc"],
    ...statusFields(statusOf(error), clientMessage(error)),
  ]);
  return true;
}

/** Responds with 415 to an HTTP/2 request that is not gRPC (from a browser or curl), once the request is complete. */
class NonGrpcRequest implements StreamReceiver {
  readonly #stream: Http2Stream;

  constructor(stream: Http2Stream) {
    this.#stream = stream;
  }

  onData(): void {
    // The window is never reopened, so respond to a large request before flow control blocks it.
    if (this.#stream.receiveWindow < LIMITS.http2WindowBytes / 2) void this.#respond();
  }

  onEnd(): void {
    void this.#respond();
  }

  onAbort(): void {}

  async #respond(): Promise<void> {
    this.#stream.receiver = NULL_RECEIVER;
    this.#stream.respond([[":status", "415"], ["content-type", "text/plain"]]);
    await this.#stream.send(new TextEncoder().encode(NON_GRPC_MESSAGE));
    this.#stream.end([]);
  }
}
