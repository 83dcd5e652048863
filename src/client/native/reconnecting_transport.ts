import { type ErrorCode, PlatformError, SentinelError } from "../../base/errors.ts";
import type { Clock } from "../../platform/clock.ts";
import { MESSAGE_TYPES } from "../../protocols/native/wire/message_types.ts";
import type { Transport } from "./transport.ts";

/** An open connection and the id of the cluster that it leads to. */
export interface OpenedTransport {
  readonly transport: Transport;
  readonly clusterId: string;
}

/** Callbacks that let a program report reconnection to its user. */
export interface ConnectionHooks {
  /** Called when the connection is lost and the first attempt to reconnect has failed. */
  readonly onLost?: (reason: Error) => void;
  /** Called when the connection is restored, but only after `onLost`. */
  readonly onReconnected?: () => void;
}

/** The minimum and maximum delay between connection attempts. */
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 1_000;

/**
 * Requests that are not idempotent. They fail when the connection is lost, and the caller decides whether to retry. All
 * other requests are retried automatically.
 */
const NON_IDEMPOTENT: ReadonlySet<number> = new Set([
  MESSAGE_TYPES.produce,
  MESSAGE_TYPES.createTopic,
  MESSAGE_TYPES.deleteTopic,
  MESSAGE_TYPES.alterTopic,
  MESSAGE_TYPES.deleteGroup,
  MESSAGE_TYPES.createToken,
  MESSAGE_TYPES.revokeToken,
]);

/** Errors that a broker returns briefly after startup. */
const STARTUP_ERRORS: ReadonlySet<ErrorCode> = new Set<ErrorCode>(["coordinator_loading", "coordinator_unavailable"]);

/**
 * A transport that reconnects when its connection is lost. Requests made in the meantime wait, and are then sent in
 * order. If the broker comes back with a different cluster id, as an in-memory broker does, the waiting requests fail
 * with `topic_id_mismatch` because their offsets are no longer valid.
 */
export class ReconnectingTransport implements Transport {
  readonly #connect: () => Promise<OpenedTransport>;
  readonly #clock: Clock;
  readonly #hooks: ConnectionHooks;
  #transport: Transport | null;
  #clusterId: string;
  /** Resolves when the transport has reconnected, and rejects if it never will. */
  #next = Promise.withResolvers<Transport>();
  #isClosed = false;

  constructor(first: OpenedTransport, connect: () => Promise<OpenedTransport>, clock: Clock, hooks: ConnectionHooks) {
    this.#transport = first.transport;
    this.#clusterId = first.clusterId;
    this.#connect = connect;
    this.#clock = clock;
    this.#hooks = hooks;
    this.#next.promise.catch(() => {});
  }

  /** False while reconnecting. */
  get isConnected(): boolean {
    return this.#transport !== null;
  }

  async request(type: number, payload: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    const mayRetry = !NON_IDEMPOTENT.has(type);
    const clusterId = this.#clusterId;
    while (true) {
      const transport = this.#transport ?? await this.#next.promise;
      if (clusterId !== this.#clusterId) {
        throw new SentinelError("topic_id_mismatch", "The broker restarted without its data (the cluster id changed)");
      }
      try {
        return await transport.request(type, payload, timeoutMs);
      } catch (thrown) {
        if (this.#isClosed) throw thrown;
        if (isConnectionLost(thrown)) this.#onConnectionLost(transport, thrown);
        else if (!isNotReady(thrown)) throw thrown;
        else if (mayRetry) await this.#pause(Math.max(RETRY_MS_MIN, retryAfterMs(thrown)));
        if (!mayRetry) throw thrown;
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#next.reject(new PlatformError("closed", "use the connection to", "the broker"));
    this.#transport?.close();
  }

  /** Called by every in-flight request when the connection fails. The first call starts reconnecting. */
  #onConnectionLost(transport: Transport, reason: Error): void {
    if (this.#transport !== transport) return;
    this.#transport = null;
    this.#next = Promise.withResolvers();
    // Avoid an unhandled rejection. The next request, if there is one, reports the failure.
    this.#next.promise.catch(() => {});
    transport.close();
    void this.#reconnect(reason);
  }

  /** Calls no hooks if the first attempt succeeds, because brokers routinely close idle connections. */
  async #reconnect(reason: Error): Promise<void> {
    let isReported = false;
    for (let waitMs = RETRY_MS_MIN; !this.#isClosed; waitMs = Math.min(waitMs * 2, RETRY_MS_MAX)) {
      await this.#pause(waitMs);
      try {
        const { transport, clusterId } = await this.#connect();
        if (this.#isClosed) return transport.close();
        this.#transport = transport;
        this.#clusterId = clusterId;
        if (isReported) this.#hooks.onReconnected?.();
        return this.#next.resolve(transport);
      } catch (thrown) {
        // Retry on retryable errors too: a node that has just started may not have loaded its users yet.
        const isTransient = isConnectionLost(thrown) ||
          (thrown instanceof SentinelError && thrown.definition.retryable);
        if (!isTransient) return this.#next.reject(thrown);
        if (!isReported) this.#hooks.onLost?.(reason);
        isReported = true;
      }
    }
  }

  #pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.#clock.after(durationMs, resolve));
  }
}

function isNotReady(thrown: unknown): boolean {
  return thrown instanceof SentinelError && (STARTUP_ERRORS.has(thrown.code) || retryAfterMs(thrown) > 0);
}

/** The throttle time after a quota violation, or 0 if the error specifies none. */
export function retryAfterMs(thrown: unknown): number {
  return thrown instanceof SentinelError ? Number(thrown.details["retryAfterMs"] ?? 0) : 0;
}

/** Whether the broker restarted without its data, which invalidates offsets, groups and sequence numbers. */
export function isDataLost(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "topic_id_mismatch";
}

/** Whether the broker is unreachable, shutting down or unresponsive, so that a new connection may succeed. */
export function isConnectionLost(thrown: unknown): thrown is Error {
  if (thrown instanceof PlatformError) return true;
  return thrown instanceof SentinelError && (thrown.code === "shutting_down" || thrown.code === "timed_out");
}
