/** What the HTTP face is made of and which bounds it keeps. */
import { assert } from "../base/assert.ts";
import type { TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { RequestAuthenticator } from "../broker/authenticator.ts";
import type { RequestLatencies } from "../metrics/request_latencies.ts";
import type { AckDurability } from "../partitions/types.ts";
import type { EventLoopDelay } from "../metrics/event_loop_delay.ts";
import type { DiskLatencies } from "../metrics/instrumented_disk.ts";
import type { NodeHistory } from "../metrics/node_history.ts";
import type { Clock } from "../platform/clock.ts";
import type { Compression } from "../platform/compression.ts";
import type { ProcessUsage } from "../platform/platform.ts";
import type { Random } from "../platform/random.ts";

/** The rows of `LIMITS` that the HTTP face keeps; a test, or an operator, may set others. */
export interface HttpLimits {
  readonly httpRecordsMax: number;
  readonly httpBodyBytesMax: number;
  readonly bodyDepthMax: number;
  readonly httpRequestsInFlightMax: number;
  readonly httpBodiesBytesMax: number;
  readonly httpResponsesBytesMax: number;
  readonly httpResponseStallMsMax: number;
  readonly httpWaitsMax: number;
  readonly httpWaitSecondsMax: number;
  readonly httpReadRecordsMax: number;
  readonly httpReadRecordsDefault: number;
  readonly httpPageTopicsMax: number;
  readonly httpPageGroupsMax: number;
  readonly httpSearchBytesMax: number;
  readonly httpSearchMsMax: number;
  readonly httpSearchesMax: number;
  readonly httpReadPartitionsMax: number;
  readonly httpKeyBytesMax: number;
  readonly keyLookupWaitMsDefault: number;
  readonly httpStreamPingMs: number;
  readonly leaseChangesMax: number;
  readonly fetchBytesDefault: number;
  readonly fetchBytesMax: number;
  readonly decompressedBytesMax: number;
}

/** What the answers of all listeners count in. */
export interface SharedMemory {
  readonly leftBytes: number;
  /** So many bytes more are held; fewer when it is negative. */
  change(bytes: number): void;
}

export interface NodeStatus {
  readonly version: string;
  /** As `Platform.runtime`. */
  readonly runtime: string;
  readonly startedAtMs: TimestampMs;
  readonly history: Pick<NodeHistory, "since" | "recentDelayMs">;
  readonly eventLoop: EventLoopDelay;
  readonly requestTimes: RequestLatencies;
  readonly diskTimes: DiskLatencies;
  readonly usage?: () => ProcessUsage;
}

export interface HttpAppOptions extends RequestAuthenticator {
  readonly clock: Clock;
  readonly random: Random;
  readonly compression: Compression;
  /** Where answers count that callers have not taken. Absent: this app is alone. */
  readonly sharedMemory?: SharedMemory;
  /** Rows that differ from `LIMITS`. */
  readonly limits?: Partial<HttpLimits>;
  /** Web origins that may call (`https://app.example`), or `*` for any. Default: none but the broker's own. */
  readonly corsOrigins?: readonly string[];
  /** `host` or `host:port` by which browsers reach this listener through a proxy. */
  readonly httpName?: string;
  /** Names without port under which clients reach this listener, besides loopback ones. */
  readonly advertisedHosts?: readonly string[];
  /** Whether the listener is bound to a loopback address: then a foreign `Host` is refused, which stops DNS rebinding. */
  readonly isLoopback?: boolean;
  /** The broker's own durability, for topics that set none: below `fsync` an answer is never marked immutable. */
  readonly durability?: AckDurability;
  /** Connections that are open now, on all listeners; `/metrics` shows it. */
  readonly activeConnections?: () => number;
  /** What `/v1/node` tells of this process. Absent: the app runs outside of a server. */
  readonly node?: NodeStatus;
  /** Whether the dashboard offers to change things. It is no protection: the API can do the same. */
  readonly dashboardWrite?: boolean;
  /** Told which topic was deleted, and by whom, for the log. */
  readonly onTopicDeleted?: (topic: string, by: string) => void;
  /** Called with what is our own bug behind an answer of 500, for the log. */
  readonly onInternalError?: (requestId: string, thrown: unknown) => void;
}

/** `LIMITS` with the given rows in place of its own. */
export function httpLimits(changed: Partial<HttpLimits> = {}): HttpLimits {
  const limits: HttpLimits = { ...LIMITS, ...changed };
  assert(limits.httpBodyBytesMax <= limits.httpBodiesBytesMax, "One full body must fit into the budget of all bodies");
  assert(limits.httpReadRecordsDefault <= limits.httpReadRecordsMax, "The default read must be an allowed one");
  assert(limits.fetchBytesDefault <= limits.fetchBytesMax, "The default read must be an allowed one");
  return limits;
}
