/** Options and limits of the HTTP API. */
import { assert } from "../base/assert.ts";
import type { FairShare } from "../base/fair_share.ts";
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
import type { AuditLog } from "../security/audit_log.ts";

/** The entries of `LIMITS` that the HTTP API enforces. `HttpAppOptions.limits` can override them. */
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

/** The memory budget shared by the responses of all listeners. */
export interface SharedMemory {
  readonly leftBytes: number;
  /** Adds `bytes` to the memory in use. A negative value releases memory. */
  change(bytes: number): void;
}

export interface NodeStatus {
  readonly version: string;
  /** See `Platform.runtime`. */
  readonly runtime: string;
  readonly startedAtMs: TimestampMs;
  readonly history: Pick<NodeHistory, "since" | "recentDelayMs">;
  readonly eventLoop: EventLoopDelay;
  readonly requestTimes: RequestLatencies;
  readonly diskTimes: DiskLatencies;
  readonly audit?: AuditLog;
  readonly usage?: () => ProcessUsage;
}

export interface HttpAppOptions extends RequestAuthenticator {
  readonly clock: Clock;
  readonly random: Random;
  readonly compression: Compression;
  /** The budget charged for responses that clients have not read yet. If absent, only this app's own limit applies. */
  readonly sharedMemory?: SharedMemory;
  /** The budget for bodies, decoded documents and large responses. See `RequestCost`. */
  readonly requestMemory?: FairShare;
  /** Overrides for `LIMITS`. */
  readonly limits?: Partial<HttpLimits>;
  /** Allowed CORS origins (`https://app.example`), or `*` for any. By default only same-origin requests are allowed. */
  readonly corsOrigins?: readonly string[];
  /** The `host` or `host:port` that browsers use to reach this listener through a proxy. */
  readonly httpName?: string;
  /** Non-loopback host names, without ports, that clients use to reach this listener. */
  readonly advertisedHosts?: readonly string[];
  /** Whether the listener is bound to loopback. If so, it rejects a foreign `Host` to prevent DNS rebinding. */
  readonly isLoopback?: boolean;
  /** Whether clients need no credentials. If so, the listener rejects a foreign `Host` that is not an IP address. */
  readonly isInsecure?: boolean;
  /** The default durability of topics. Below `fsync`, responses are never marked immutable. */
  readonly durability?: AckDurability;
  /** Returns the number of open connections on all listeners, for `/metrics`. */
  readonly activeConnections?: () => number;
  /** Process status for `/v1/node`. Absent if the app runs outside a server. */
  readonly node?: NodeStatus;
  /** Whether the dashboard shows controls that modify state. This is not access control: the API is unaffected. */
  readonly dashboardWrite?: boolean;
  /** How long a long poll of a durable stream waits. Default: `STREAM_LIMITS.longPollMs`. */
  readonly streamLongPollMs?: number;
  /** Called with the unexpected exception that caused a 500 response, for logging. */
  readonly onInternalError?: (requestId: string, thrown: unknown) => void;
}

/** Returns `LIMITS` with the given overrides applied. */
export function httpLimits(overrides: Partial<HttpLimits> = {}): HttpLimits {
  const limits: HttpLimits = { ...LIMITS, ...overrides };
  assert(limits.httpBodyBytesMax <= limits.httpBodiesBytesMax, "httpBodyBytesMax must not exceed httpBodiesBytesMax");
  assert(
    limits.httpReadRecordsDefault <= limits.httpReadRecordsMax,
    "The default read limit must not exceed the maximum",
  );
  assert(limits.fetchBytesDefault <= limits.fetchBytesMax, "fetchBytesDefault must not exceed fetchBytesMax");
  return limits;
}
