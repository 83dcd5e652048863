import { type ErrorCode, PlatformError, SentinelError } from "../../base/errors.ts";
import type { Clock } from "../../platform/clock.ts";
import { MESSAGE_TYPES } from "../../protocols/native/wire/message_types.ts";
import type { Transport } from "./transport.ts";

/** A connection, and the cluster whose data is behind it. */
export interface OpenedPipe {
  readonly pipe: Transport;
  readonly clusterId: string;
}

/** What a program can tell its user while a connection is made again. */
export interface ConnectionHooks {
  /** The broker is gone, and is not back at once; the client asks for it until it is there. */
  readonly onLost?: (reason: Error) => void;
  readonly onBack?: () => void;
}

/** Between two tries to connect: at first, and at most. */
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 1_000;

/**
 * Sending these twice could do a thing twice, so that whoever asked must decide: they fail when the connection does. All
 * others are sent again by themselves.
 */
const SENT_ONCE: ReadonlySet<number> = new Set([
  MESSAGE_TYPES.produce,
  MESSAGE_TYPES.createTopic,
  MESSAGE_TYPES.deleteTopic,
  MESSAGE_TYPES.alterTopic,
  MESSAGE_TYPES.deleteGroup,
  MESSAGE_TYPES.createToken,
  MESSAGE_TYPES.revokeToken,
]);

/** A broker that has just started answers so for a moment. */
const NOT_YET: ReadonlySet<ErrorCode> = new Set<ErrorCode>(["coordinator_loading", "coordinator_unavailable"]);

/**
 * Requests over a connection that is made again when it is lost. A request that is made meanwhile waits until the broker
 * is back; several go out in the order in which they were made. When it comes back without its data, as one in memory
 * does, those that waited fail with `topic_id_mismatch`: their offsets mean nothing there.
 */
export class ReconnectingTransport implements Transport {
  readonly #connect: () => Promise<OpenedPipe>;
  readonly #clock: Clock;
  readonly #hooks: ConnectionHooks;
  #pipe: Transport | null;
  #clusterId: string;
  /** Settled when there is a connection again, or never will be. */
  #next = Promise.withResolvers<Transport>();
  #isClosed = false;

  constructor(first: OpenedPipe, connect: () => Promise<OpenedPipe>, clock: Clock, hooks: ConnectionHooks) {
    this.#pipe = first.pipe;
    this.#clusterId = first.clusterId;
    this.#connect = connect;
    this.#clock = clock;
    this.#hooks = hooks;
    this.#next.promise.catch(() => {});
  }

  /** Whether there is a connection now, or a close has ended them all. */
  get isConnected(): boolean {
    return this.#pipe !== null;
  }

  async request(type: number, payload: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    const mayRepeat = !SENT_ONCE.has(type);
    const clusterId = this.#clusterId;
    while (true) {
      const pipe = this.#pipe ?? await this.#next.promise;
      if (clusterId !== this.#clusterId) {
        throw new SentinelError("topic_id_mismatch", "The broker has come back without the data that it had");
      }
      try {
        return await pipe.request(type, payload, timeoutMs);
      } catch (thrown) {
        if (this.#isClosed) throw thrown;
        if (isConnectionLost(thrown)) this.#lose(pipe, thrown);
        else if (!isNotReady(thrown)) throw thrown;
        else if (mayRepeat) await this.#pause(Math.max(RETRY_MS_MIN, retryAfterMs(thrown)));
        if (!mayRepeat) throw thrown;
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#next.reject(new PlatformError("closed", "use the connection to", "the broker"));
    this.#pipe?.close();
  }

  /** All requests under way fail with the connection; the first of them begins the search for a new one. */
  #lose(pipe: Transport, reason: Error): void {
    if (this.#pipe !== pipe) return;
    this.#pipe = null;
    this.#next = Promise.withResolvers();
    // The next call sees its failure, if there is a next call.
    this.#next.promise.catch(() => {});
    pipe.close();
    void this.#reconnect(reason);
  }

  /** Says nothing when the first try succeeds: a broker also ends connections that were silent for long. */
  async #reconnect(reason: Error): Promise<void> {
    let isReported = false;
    for (let waitMs = RETRY_MS_MIN; !this.#isClosed; waitMs = Math.min(waitMs * 2, RETRY_MS_MAX)) {
      await this.#pause(waitMs);
      try {
        const { pipe, clusterId } = await this.#connect();
        if (this.#isClosed) return pipe.close();
        this.#pipe = pipe;
        this.#clusterId = clusterId;
        if (isReported) this.#hooks.onBack?.();
        return this.#next.resolve(pipe);
      } catch (thrown) {
        // A node that has just started may not know its users yet.
        const isPassing = isConnectionLost(thrown) || (thrown instanceof SentinelError && thrown.definition.retryable);
        if (!isPassing) return this.#next.reject(thrown);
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
  return thrown instanceof SentinelError && (NOT_YET.has(thrown.code) || retryAfterMs(thrown) > 0);
}

/** How long the broker lets a client wait that has used up a quota; 0: it does not say. */
export function retryAfterMs(thrown: unknown): number {
  return thrown instanceof SentinelError ? Number(thrown.facts["retryAfterMs"] ?? 0) : 0;
}

/** The broker is back without its data: the old offsets, groups and sequences mean nothing there. */
export function isDataLost(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "topic_id_mismatch";
}

/** The broker has gone, is going, or does not answer: another connection may find it, or its successor. */
export function isConnectionLost(thrown: unknown): thrown is Error {
  if (thrown instanceof PlatformError) return true;
  return thrown instanceof SentinelError && (thrown.code === "shutting_down" || thrown.code === "timed_out");
}
