import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { Connection } from "../platform/network.ts";
import type { TlsPeer } from "../platform/tls.ts";
import type { GrpcMemory, GrpcSession } from "../protocols/grpc/grpc_session.ts";
import type { BudgetShare } from "./memory_budget.ts";

/** What a session tells its connection, and asks of it. */
export interface GrpcSessionHooks {
  readonly memory: GrpcMemory;
  readonly onOutput: () => void;
  readonly onFault: (detail: string) => void;
}

export interface GrpcConnectionOptions {
  readonly clock: Clock;
  readonly share: BudgetShare;
  readonly openSession: (hooks: GrpcSessionHooks, peer: string, tls: TlsPeer | null) => GrpcSession;
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
}

/** Bytes of one write: how fast a peer takes them is seen only between writes. */
const WRITE_BYTES_MAX = 256 * 1024;

/**
 * The socket of a client that speaks gRPC. It is read even while all memory is taken, since what makes room may come
 * from it: the session lets no more in than it has room for. Only answers that the peer does not take stop the reading.
 */
export class GrpcConnection {
  readonly #connection: Connection;
  readonly #options: GrpcConnectionOptions;
  readonly #session: GrpcSession;
  /** What the session holds, and what the socket has not taken yet of the write in work. */
  #requestBytes = 0;
  #answerBytes = 0;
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
          answers: options.share.answers,
          hold: (requestBytes, answerBytes) => {
            this.#requestBytes = requestBytes;
            this.#answerBytes = answerBytes;
            this.#hold();
          },
          mayRead: (isInsideMessage) => !this.#isClosed && options.share.mayRead(isInsideMessage),
          untilRoom: () => options.share.untilRoom(),
        },
        onOutput: () => isOpen && this.#write(),
        onFault: (detail) => this.#log("warn", detail),
      },
      connection.peer,
      connection.tls,
    );
    isOpen = true;
  }

  /** Serves the connection, whose first bytes are these; done when it is closed. Never fails. */
  async run(first: Uint8Array): Promise<void> {
    try {
      for (let chunk: Uint8Array | null = first; chunk !== null; chunk = await this.#connection.read()) {
        this.#lastReadMs = this.#options.clock.monotonicMs();
        this.#isPinged = false;
        this.#session.receive(chunk);
        this.#connection.recycle(chunk);
        if (this.#session.isStranger) this.#boundStranger();
        this.#write();
        while (this.#session.unsentBytes > LIMITS.http2UnsentBytesMax && !this.#isClosed) {
          await new Promise<void>((resolve) => this.#resumeReading = resolve);
        }
        if (this.#isClosed) return;
      }
      this.#close(false);
    } catch (thrown) {
      // The peer has reset the connection, or we have closed it. No answer is possible.
      if (!this.#isClosed) this.cut(thrown instanceof Error ? thrown.message : String(thrown), "info");
    }
  }

  /** Takes no more calls; those in work are answered, those that would go on are ended, then the connection closes. */
  finish(): void {
    this.#session.finish();
    this.#write();
  }

  /** Ends the connection now. */
  cut(reason: string, level: "info" | "warn" | "error"): void {
    if (this.#isClosed) return;
    this.#log(level, reason);
    this.#close(true);
  }

  /** Ends what has taken too long, and asks a silent peer whether it is there. */
  checkTime(nowMs: number): void {
    const { connectionWriteStallMsMax, connectionIdleMsMax, frameReadMsMax, responseStallMsMax } = LIMITS;
    const quietMs = nowMs - this.#lastReadMs;
    const stalledMs = nowMs - this.#lastWrittenMs;
    if (this.#isWriting && stalledMs > connectionWriteStallMsMax) {
      this.cut(`it took no byte of its answers for ${connectionWriteStallMsMax} ms`, "warn");
    } else if (this.#options.share.isWanted && this.#session.isSending && stalledMs > responseStallMsMax) {
      this.cut(`it took nothing for ${responseStallMsMax} ms while others waited for memory`, "warn");
    } else if (this.#session.isInsideFrame && quietMs > frameReadMsMax) {
      this.cut(`a frame did not arrive whole within ${frameReadMsMax} ms`, "warn");
    } else if (quietMs > connectionIdleMsMax) {
      if (this.#session.callCount === 0) this.finish();
      else this.cut(`it was silent for ${connectionIdleMsMax} ms`, "info");
    } else {
      // A client that only reads sends nothing. Its answer shows that it is alive.
      if (quietMs > connectionIdleMsMax / 2 && !this.#isPinged && this.#session.callCount > 0) {
        this.#isPinged = true;
        this.#session.ping();
      }
      this.#session.checkTime(nowMs);
    }
  }

  /** A stranger may stay, since a balancer watches our health for days. It must not take the memory of the others. */
  #boundStranger(): void {
    const bytesMax = this.#options.share.isCrowded ? LIMITS.authBytesUnderLoadMax : LIMITS.authBytesMax;
    const heldBytes = this.#requestBytes + this.#answerBytes + this.#writingBytes;
    if (heldBytes > bytesMax) {
      this.cut(`it held ${heldBytes} bytes without credentials; the limit is ${bytesMax}`, "warn");
    }
  }

  #write(): void {
    if (!this.#isWriting && !this.#isClosed) void this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    this.#isWriting = true;
    this.#lastWrittenMs = this.#options.clock.monotonicMs();
    // Frames that become ready in one turn of the event loop are sent together.
    await undefined;
    try {
      while (true) {
        const slices = this.#session.take(WRITE_BYTES_MAX);
        if (slices.length === 0) break;
        this.#writingBytes = slices.reduce((sum, slice) => sum + slice.length, 0);
        this.#hold();
        await this.#connection.write(slices);
        this.#writingBytes = 0;
        this.#hold();
        this.#lastWrittenMs = this.#options.clock.monotonicMs();
        this.#resumeReading?.();
      }
    } catch (thrown) {
      this.cut(thrown instanceof Error ? thrown.message : String(thrown), "info");
    }
    this.#isWriting = false;
    if (this.#session.isOver) this.#close(false);
  }

  /** Nothing counts any more once the connection is closed. */
  #hold(): void {
    if (!this.#isClosed) this.#options.share.hold(this.#requestBytes, this.#answerBytes + this.#writingBytes);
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
    this.#options.log(level, `Connection of ${this.#connection.peer} ended: ${reason}`);
  }
}
