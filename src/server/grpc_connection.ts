import type { Owner } from "../base/fair_share.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { Connection } from "../platform/network.ts";
import type { TlsPeer } from "../platform/tls.ts";
import type { GrpcMemory, GrpcSession } from "../protocols/grpc/grpc_session.ts";
import { type BudgetShare, OVERDRAWN_REASON } from "./memory_budget.ts";

/** The callbacks and memory accounting that a connection provides to its session. */
export interface GrpcSessionHooks {
  readonly memory: GrpcMemory;
  readonly onOutput: () => void;
  readonly onProtocolError: (detail: string) => void;
}

export interface GrpcConnectionOptions {
  readonly clock: Clock;
  readonly share: BudgetShare;
  readonly openSession: (hooks: GrpcSessionHooks, peer: string, tls: TlsPeer | null) => GrpcSession;
  /** Called after each read and before each write once a call has presented valid credentials. */
  readonly onAuthenticated: (owner: Owner) => void;
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
}

/** Maximum size of one write. A stalled peer can only be detected between writes. */
const WRITE_BYTES_MAX = 256 * 1024;

/**
 * The socket of a gRPC client. It keeps reading even when the memory budget is exhausted, because the frames that free
 * memory can arrive on it; the session limits request data with flow control instead. Reading stops only while the peer
 * does not read its responses.
 */
export class GrpcConnection {
  readonly #connection: Connection;
  readonly #options: GrpcConnectionOptions;
  readonly #session: GrpcSession;
  /** Bytes that the session buffers for requests and responses, and bytes of the write in progress. */
  #requestBytes = 0;
  #responseBytes = 0;
  #writingBytes = 0;
  #isWriting = false;
  #isClosed = false;
  #resumeReading: (() => void) | null = null;
  #lastReadMs: number;
  #lastWrittenMs: number;
  #isPinged = false;

  constructor(connection: Connection, options: GrpcConnectionOptions) {
    this.#connection = connection;
    this.#options = options;
    this.#lastReadMs = options.clock.monotonicMs();
    this.#lastWrittenMs = this.#lastReadMs;
    let isOpen = false;
    this.#session = options.openSession(
      {
        memory: {
          get isFull() {
            return options.share.isFull;
          },
          responses: options.share.responses,
          hold: (requestBytes, responseBytes) => {
            this.#requestBytes = requestBytes;
            this.#responseBytes = responseBytes;
            this.#hold();
          },
          mayRead: (isInsideMessage) => !this.#isClosed && options.share.mayRead(isInsideMessage),
          waitForCapacity: () => options.share.waitForCapacity(),
        },
        onOutput: () => isOpen && this.#write(),
        onProtocolError: (detail) => this.#log("warn", detail),
      },
      connection.peer,
      connection.tls,
    );
    isOpen = true;
  }

  /** Serves the connection, starting with the bytes already read, and resolves when it is closed. Never rejects. */
  async run(first: Uint8Array): Promise<void> {
    try {
      for (let chunk: Uint8Array | null = first; chunk !== null; chunk = await this.#connection.read()) {
        this.#lastReadMs = this.#options.clock.monotonicMs();
        this.#isPinged = false;
        this.#session.receive(chunk);
        this.#connection.recycle(chunk);
        if (this.#session.isUnauthenticated) this.#limitUnauthenticated();
        else this.#limitAuthenticated();
        this.#write();
        while (this.#session.unsentBytes > LIMITS.http2UnsentBytesMax && !this.#isClosed) {
          await new Promise<void>((resolve) => this.#resumeReading = resolve);
        }
        if (this.#isClosed) return;
      }
      this.#close(false);
    } catch (thrown) {
      // The peer reset the connection or we closed it, so no response can be sent.
      if (!this.#isClosed) this.abort(thrown instanceof Error ? thrown.message : String(thrown), "info");
    }
  }

  /** Rejects new calls, completes calls in flight, ends long-running streams, and then closes the connection. */
  finish(): void {
    this.#session.finish();
    this.#write();
  }

  /** Closes the connection immediately. A null `level` logs nothing. */
  abort(reason: string, level: "info" | "warn" | "error" | null): void {
    if (this.#isClosed) return;
    if (level !== null) this.#log(level, reason);
    this.#close(true);
  }

  /** Enforces the timeouts and pings an idle peer. */
  checkTimeouts(nowMs: number): void {
    const { connectionWriteStallMsMax, connectionIdleMsMax, frameReadMsMax, responseStallMsMax } = LIMITS;
    const idleMs = nowMs - this.#lastReadMs;
    const stalledMs = nowMs - this.#lastWrittenMs;
    if (this.#isWriting && stalledMs > connectionWriteStallMsMax) {
      this.abort(`the client did not read its responses for ${connectionWriteStallMsMax} ms`, "warn");
    } else if (this.#options.share.isContended && this.#session.isSending && stalledMs > responseStallMsMax) {
      this.abort(`the client read nothing for ${responseStallMsMax} ms while response memory was exhausted`, "warn");
    } else if (this.#session.isInsideFrame && idleMs > frameReadMsMax) {
      this.abort(`a frame was still incomplete after ${frameReadMsMax} ms`, "warn");
    } else if (idleMs > connectionIdleMsMax) {
      if (this.#session.callCount === 0) this.finish();
      else this.abort(`received nothing for ${connectionIdleMsMax} ms`, "info");
    } else {
      // A client that only consumes a stream sends nothing, so ping it to check that it is alive.
      if (idleMs > connectionIdleMsMax / 2 && !this.#isPinged && this.#session.callCount > 0) {
        this.#isPinged = true;
        this.#session.ping();
      }
      this.#session.checkTimeouts(nowMs);
    }
  }

  /**
   * Limits the memory of an unauthenticated client. There is no time limit, because load balancers watch health for
   * days. The listener's `UnauthenticatedPool` limits the number of such connections.
   */
  #limitUnauthenticated(): void {
    const bytesMax = this.#options.share.isUnderLoad ? LIMITS.authBytesUnderLoadMax : LIMITS.authBytesMax;
    const heldBytes = this.#requestBytes + this.#responseBytes + this.#writingBytes;
    if (heldBytes > bytesMax) {
      this.abort(`an unauthenticated client used ${heldBytes} bytes of memory; the limit is ${bytesMax}`, "warn");
    }
  }

  #limitAuthenticated(): void {
    if (this.#isClosed) return;
    const { share, onAuthenticated } = this.#options;
    onAuthenticated(this.#session.owner);
    share.setOwner(this.#session.owner);
    if (share.isOverdrawn) this.abort(OVERDRAWN_REASON, "warn");
  }

  #write(): void {
    if (!this.#isWriting && !this.#isClosed) void this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    this.#isWriting = true;
    this.#lastWrittenMs = this.#options.clock.monotonicMs();
    // Yield once so that frames produced in the same tick are written together.
    await undefined;
    try {
      while (true) {
        const slices = this.#session.take(WRITE_BYTES_MAX);
        if (slices.length === 0) break;
        // A signed token may have been verified since the last read.
        if (!this.#session.isUnauthenticated) this.#options.onAuthenticated(this.#session.owner);
        this.#writingBytes = slices.reduce((sum, slice) => sum + slice.length, 0);
        this.#hold();
        await this.#connection.write(slices);
        this.#writingBytes = 0;
        this.#hold();
        this.#lastWrittenMs = this.#options.clock.monotonicMs();
        this.#resumeReading?.();
      }
    } catch (thrown) {
      this.abort(thrown instanceof Error ? thrown.message : String(thrown), "info");
    }
    this.#isWriting = false;
    if (this.#session.isOver) this.#close(false);
  }

  /** Reports current memory use to the budget, unless the connection is closed. */
  #hold(): void {
    if (!this.#isClosed) this.#options.share.hold(this.#requestBytes, this.#responseBytes + this.#writingBytes);
  }

  #close(isAborted: boolean): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#session.close();
    this.#options.share.close();
    this.#connection.close({ abort: isAborted });
    this.#resumeReading?.();
  }

  #log(level: "info" | "warn" | "error", reason: string): void {
    this.#options.log(level, `Closed connection from ${this.#connection.peer}: ${reason}`);
  }
}
