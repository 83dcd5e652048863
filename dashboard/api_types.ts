/** The fields of HTTP API responses that the dashboard uses. Timestamps are milliseconds since the Unix epoch. */
export type { TopicRow } from "../src/http/topic_routes.ts";

/** Time series in columnar form: every array has one value per entry of `times`. */
export interface History {
  readonly times: readonly number[];
  /** Rates are per second. */
  readonly recordsIn: readonly number[];
  readonly recordsOut: readonly number[];
  readonly bytesIn: readonly number[];
  readonly bytesOut: readonly number[];
  /** The p99 latency of produce requests, or null if there were none in the interval. */
  readonly produceMs: readonly (number | null)[];
  readonly errors: readonly number[];
}

export interface NodeState {
  readonly id: number;
  readonly version: string;
  readonly runtime: string;
  readonly startedAt: number;
  readonly connections: number;
  readonly memoryBytes: number | null;
  readonly eventLoopDelayMs: number | null;
  readonly disk: { readonly path: string; readonly totalBytes: number | null; readonly usableBytes: number | null };
  readonly dashboardWrite: boolean;
  readonly streams: { readonly count: number; readonly readers: number; readonly appends: number };
  readonly history: History;
}

export interface NodeAddress {
  readonly id: number;
  readonly host: string;
  readonly port: number;
  readonly http: string | null;
}

export interface Cluster {
  readonly clusterId: string;
  /** The controller's node id, or -1 if there is no controller. */
  readonly controller: number;
  readonly nodes: readonly NodeAddress[];
  readonly down: readonly NodeAddress[];
}

export interface Partition {
  readonly partition: number;
  readonly leader: number;
  readonly replicas: readonly number[];
  readonly isr: readonly number[];
  readonly start: number;
  readonly highWatermark: number;
  readonly lastStable?: number;
  readonly bytes: number;
  readonly offline?: string;
  readonly corruption?: string;
}

export interface Topic {
  readonly name: string;
  readonly topicId: string;
  readonly config: Readonly<Record<string, string>>;
  readonly partitions: readonly Partition[];
}

export interface Setting {
  readonly name: string;
  readonly value: string | null;
  readonly source: "topic" | "static-broker" | "default";
  readonly documentation: string;
}

export interface LogRecord {
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key?: string;
  readonly keyB64?: string;
  readonly value?: string | null;
  readonly valueB64?: string;
  readonly headers: readonly (readonly [string, string | null | { readonly b64: string }])[];
  /** The size of the complete value. Present only if the value is truncated. */
  readonly valueBytes?: number;
}

export interface SearchResponse {
  readonly records: readonly LogRecord[];
  readonly before?: string;
  readonly after: string;
  readonly searched: { readonly records: number; readonly bytes: number };
  readonly problems?: readonly { readonly detail: string }[];
}

/** The fields that only the groups of job queues have. */
export interface QueueSummary {
  readonly depth: {
    readonly ready: number;
    readonly inFlight: number;
    readonly delayed: number;
    readonly dead: number;
  };
  readonly expired: number;
  readonly oldestReadyMs: number | null;
  readonly paused: boolean;
  readonly problem: string | null;
}

export interface QueueSettings {
  readonly ordering: string;
  readonly visibilityTimeoutMs: number;
  readonly maxAttempts: number | null;
  readonly backoff: { readonly initialMs: number; readonly maxMs: number };
  readonly retainUnfinished: boolean;
  readonly push?: { readonly url: string } | null;
}

export interface DeadLetterPage {
  /** The dead-letter topic. */
  readonly topic: string;
  readonly records: readonly LogRecord[];
  readonly next: number;
  readonly end: number;
}

export interface GroupRow extends Partial<QueueSummary> {
  readonly group: string;
  readonly type: string;
  readonly state: string;
  readonly members: number;
  readonly topics: readonly string[];
  readonly lag: number;
  readonly advancedAt?: number;
}

export interface Group extends Partial<QueueSummary> {
  readonly group: string;
  readonly state: string;
  readonly generation: number;
  readonly protocol: string;
  readonly members: readonly {
    readonly memberId: string;
    readonly clientId: string;
    readonly host: string;
    readonly type: string;
    readonly partitions: readonly { readonly topic: string; readonly partition: number }[];
    readonly advancedAt?: number;
  }[];
  readonly leases: readonly Lease[];
  readonly settings?: QueueSettings | null;
  readonly owner?: string | null;
  readonly topics?: readonly (Pick<QueueSummary, "depth"> & { readonly topic: string })[];
}

/** A range of records leased to an HTTP worker. */
export interface Lease {
  readonly topic: string;
  readonly partition: number;
  readonly generation: number;
  readonly first: number;
  readonly last: number;
  readonly records: number;
  readonly attempt: number;
  readonly state: "leased" | "returned" | "dead";
  readonly untilMs: number;
}

export interface GroupOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly end?: number;
  readonly lag?: number;
  readonly lagMs?: number;
  readonly advancedAt?: number;
}
