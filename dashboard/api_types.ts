/** What the broker answers with: the parts that the page shows. Times are milliseconds since 1970. */
export type { TopicRow } from "../src/http/topic_routes.ts";

/** Columns: each list has a value for each time. */
export interface History {
  readonly times: readonly number[];
  /** Each second. */
  readonly recordsIn: readonly number[];
  readonly recordsOut: readonly number[];
  readonly bytesIn: readonly number[];
  readonly bytesOut: readonly number[];
  /** Of a hundred produce requests, 99 were answered within this time; null: there were none. */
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
  /** −1: there is none now. */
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
  /** Of the whole value, where only its beginning is here. */
  readonly valueBytes?: number;
}

export interface SearchAnswer {
  readonly records: readonly LogRecord[];
  readonly before?: string;
  readonly after: string;
  readonly searched: { readonly records: number; readonly bytes: number };
  readonly problems?: readonly { readonly detail: string }[];
}

export interface GroupRow {
  readonly group: string;
  readonly state: string;
  readonly members: number;
  readonly topics: readonly string[];
  readonly lag: number;
  readonly advancedAt?: number;
}

export interface Group {
  readonly group: string;
  readonly state: string;
  readonly generation: number;
  readonly protocol: string;
  readonly members: readonly {
    readonly memberId: string;
    readonly clientId: string;
    readonly host: string;
    readonly partitions: readonly { readonly topic: string; readonly partition: number }[];
    readonly advancedAt?: number;
  }[];
  readonly leases: readonly Lease[];
}

/** Records that a worker over HTTP has taken. */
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
