/** The context passed to native protocol handlers, and the per-connection reply budget. */
import type { WaitTracker } from "../../base/async.ts";
import type { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import type { SaslSession } from "../../broker/sasl_session.ts";
import type { RequestLatencies } from "../../metrics/request_latencies.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";

/** The minimum grant even when the connection's budget is exhausted, so that a fetch still makes progress. */
const SHARE_BYTES_MIN = 64 * 1024;

export interface NativeSessionOptions {
  /** The broker, restricted to this connection's permissions. */
  readonly broker: BrokerApi;
  /** The connection's SASL state, which supplies the broker after authentication. Absent if none is required. */
  readonly saslSession?: SaslSession | null;
  readonly clock: Clock;
  readonly compression: Compression;
  /** The program name and version that `hello` reports. */
  readonly brokerName: string;
  /** The client's `host:port`, for logs and group descriptions. */
  readonly peer?: string;
  /** This node's id. */
  readonly nodeId: NodeId;
  /** Called for every internal error (a bug in the broker), so that it is logged. */
  readonly onInternalError?: (error: SentinelError) => void;
  readonly requestTimes?: RequestLatencies;
  /** The read memory budget shared by all connections. It applies in addition to the connection's `replyBudget`. */
  readonly readMemory?: ReadMemory;
  /** Called for each request that failed before reaching the broker, whose own counters do not include it. */
  readonly onUnread?: () => void;
}

/** The context that a handler receives with each request. */
export interface HandlerContext extends NativeSessionOptions, WaitTracker {
  /** Per-connection state that handlers keep between requests. */
  readonly connection: { clientName: string };
  readonly replyBudget: ReplyBudget;
}

/**
 * Limits the memory that one connection's concurrent fetches use together. Without it, every in-flight request could
 * read a maximum-size reply. A fetch never waits for this budget. It is granted what remains, which is valid because a
 * reply may always be shorter than `maxBytes`.
 */
export class ReplyBudget {
  readonly #bytesMax: number;
  #taken = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Reserves up to `wantedBytes`, and returns the bytes granted. The caller must pass them to `release`. */
  take(wantedBytes: number): number {
    const bytes = Math.min(wantedBytes, Math.max(this.#bytesMax - this.#taken, SHARE_BYTES_MIN));
    this.#taken += bytes;
    return bytes;
  }

  release(bytes: number): void {
    this.#taken -= bytes;
  }
}
