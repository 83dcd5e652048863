import { type ErrorCode, ERRORS, PlatformError, SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Connection } from "../../platform/network.ts";
import { BODY_HEADER_BYTES, encodeFrame, type Frame, readFrame } from "../../protocols/native/wire/frame.ts";
import { FrameDecoder, isFrameError } from "../../protocols/native/wire/frame_decoder.ts";
import { ERROR_REPLY, formatMessageType, REPLY_STEP } from "../../protocols/native/wire/message_types.ts";
import { readPayload } from "../../protocols/native/wire/payload.ts";
import { errorReply } from "../../protocols/native/wire/replies.ts";

interface PendingRequest {
  readonly type: number;
  readonly resolve: (payload: Uint8Array) => void;
  readonly reject: (reason: unknown) => void;
  readonly cancelTimeout: Cancel;
}

/** Sends requests to a broker. */
export interface Transport {
  /** False while reconnecting. */
  readonly isConnected: boolean;
  /**
   * Sends a request and returns the payload of its reply. Rejects with the broker's error, with `timed_out` after
   * `timeoutMs`, or with the connection's `PlatformError`.
   */
  request(type: number, payload: Uint8Array, timeoutMs: number): Promise<Uint8Array>;
  /** Closes the connection. In-flight requests fail with `closed`. Idempotent. */
  close(): void;
}

/**
 * Multiplexes requests over one connection, matching replies by correlation id. When the connection fails, all
 * in-flight and later requests fail with it.
 */
export class SocketTransport implements Transport {
  readonly #connection: Connection;
  readonly #clock: Clock;
  readonly #pending: Map<number, PendingRequest> = new Map();
  readonly #decoder: FrameDecoder = new FrameDecoder({ bodyBytesMax: LIMITS.frameBytesMax });
  #unsent: Uint8Array[] = [];
  #isWriting = false;
  #nextCorrelationId = 1;
  #failure: Error | null = null;

  constructor(connection: Connection, clock: Clock) {
    this.#connection = connection;
    this.#clock = clock;
    void this.#readReplies();
  }

  /** Always true, because this transport never reconnects. */
  readonly isConnected = true;

  request(type: number, payload: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const payloadBytesMax = LIMITS.frameBytesMax - BODY_HEADER_BYTES;
    if (payload.length > payloadBytesMax) {
      const detail = `request of ${payload.length} bytes exceeds the limit of ${payloadBytesMax}`;
      return Promise.reject(new SentinelError("too_large", detail));
    }
    const correlationId = this.#nextCorrelationId;
    this.#nextCorrelationId = (correlationId + 1) >>> 0;
    return new Promise((resolve, reject) => {
      const cancelTimeout = this.#clock.after(timeoutMs, () => {
        this.#pending.delete(correlationId);
        reject(new SentinelError("timed_out", `${this.#connection.peer} did not respond within ${timeoutMs} ms`));
      });
      this.#pending.set(correlationId, { type, resolve, reject, cancelTimeout });
      this.#unsent.push(...encodeFrame(type, correlationId, payload));
      if (!this.#isWriting) void this.#write();
    });
  }

  close(): void {
    this.#fail(new PlatformError("closed", "use the connection to", this.#connection.peer));
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    // Yield once, so that requests made synchronously one after another share a write.
    await undefined;
    try {
      while (this.#unsent.length > 0) {
        const slices = this.#unsent;
        this.#unsent = [];
        await this.#connection.write(slices);
      }
    } catch (thrown) {
      this.#fail(thrown);
    }
    this.#isWriting = false;
  }

  async #readReplies(): Promise<void> {
    try {
      while (this.#failure === null) {
        const chunk = await this.#connection.read();
        if (chunk === null) {
          this.#fail(
            new PlatformError("connection_reset", "read from", this.#connection.peer, {
              detail: "the broker closed the connection",
            }),
          );
          return;
        }
        this.#decoder.push(chunk);
        this.#processFrames();
      }
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  #processFrames(): void {
    while (true) {
      const body = this.#decoder.next();
      if (body === null) return;
      if (isFrameError(body)) {
        throw new PlatformError("connection_reset", "read from", this.#connection.peer, { detail: body.error });
      }
      this.#settle(readFrame(body));
    }
  }

  #settle({ type, correlationId, payload }: Frame): void {
    const request = this.#pending.get(correlationId);
    // The request has already timed out.
    if (request === undefined) return;
    this.#pending.delete(correlationId);
    request.cancelTimeout();
    if (type === request.type + REPLY_STEP) {
      request.resolve(payload);
    } else if (type === ERROR_REPLY) {
      request.reject(readErrorReply(payload));
    } else {
      request.reject(new SentinelError("unsupported_version", `unknown reply type ${formatMessageType(type)}`));
    }
  }

  #fail(reason: unknown): void {
    if (this.#failure !== null) return;
    this.#failure = reason instanceof Error ? reason : new PlatformError("io", "use", this.#connection.peer);
    this.#connection.close();
    const pending = [...this.#pending.values()];
    this.#pending.clear();
    for (const request of pending) {
      request.cancelTimeout();
      request.reject(this.#failure);
    }
  }
}

/** Decodes an error reply. An unknown code becomes `internal`, with the original code in the message. */
function readErrorReply(payload: Uint8Array): SentinelError {
  try {
    const { code, message, errors, details } = readPayload(payload, errorReply);
    if (!isErrorCode(code)) return new SentinelError("internal", `${code}: ${message}`);
    return new SentinelError(code, message, {
      ...(errors === undefined ? {} : { errors }),
      ...(details === undefined ? {} : { details }),
    });
  } catch (thrown) {
    return new SentinelError("internal", "Cannot decode the broker's error reply", { cause: thrown });
  }
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(ERRORS, code);
}
