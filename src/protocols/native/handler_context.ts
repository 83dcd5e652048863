/** What the handlers of native frames work with. */
import type { WaitTracker } from "../../base/async.ts";
import type { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import type { SaslSession } from "../../broker/sasl_session.ts";
import type { RequestLatencies } from "../../metrics/request_latencies.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";

export interface NativeSessionOptions {
  /** As this connection may use it. */
  readonly broker: BrokerApi;
  /** How this connection signs in; it then gets its broker from there. Absent when no credentials are needed. */
  readonly openSaslSession?: SaslSession | null;
  readonly clock: Clock;
  readonly compression: Compression;
  /** Name and version of this program, as `hello` tells it. */
  readonly brokerName: string;
  /** `host:port` of the client, for people. */
  readonly peer?: string;
  /** This node's id. */
  readonly nodeId: NodeId;
  /** Told of every failure that is our bug, so that it reaches the log. */
  readonly onInternalError?: (error: SentinelError) => void;
  readonly requestTimes?: RequestLatencies;
  /** What the reads of all connections share; each connection has its `replyBudget` besides. */
  readonly readMemory?: ReadMemory;
  /** Told which topic was deleted, and by whom, for the log. */
  readonly onTopicDeleted?: (topic: string, by: string) => void;
  /** Told of each request that failed before it reached the broker, which counts only those that did. */
  readonly onUnread?: () => void;
}

/** What a handler needs besides its request. */
export interface HandlerContext extends NativeSessionOptions, WaitTracker {
  /** What is known of the connection besides its requests. */
  readonly connection: { clientName: string };
  readonly replyBudget: ReplyBudget;
}

/** Bytes that a fetch gets when its connection's budget is used up, so that it goes on in small steps. */
const SHARE_BYTES_MIN = 64 * 1024;

/**
 * The bytes that the fetches of one connection may bring into memory together. Without it, each of the requests that may
 * be in work at once could bring the largest answer there is. A fetch is never held up: it gets what is left, and an
 * answer shorter than `maxBytes` is an ordinary one.
 */
export class ReplyBudget {
  readonly #bytesMax: number;
  #taken = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** As much of `wantedBytes` as is left, but never less than a small share; to be given back with `release`. */
  take(wantedBytes: number): number {
    const bytes = Math.min(wantedBytes, Math.max(this.#bytesMax - this.#taken, SHARE_BYTES_MIN));
    this.#taken += bytes;
    return bytes;
  }

  release(bytes: number): void {
    this.#taken -= bytes;
  }
}
