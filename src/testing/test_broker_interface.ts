// The package publishes this file as the type declarations of `startBroker`, so it may import only the client's types.
import type { Client } from "../client/http/client_interface.ts";

/**
 * Options for `startBroker`.
 *
 * @example
 * ```ts
 * await using broker = await startBroker({ nodes: 3, topics: { orders: { partitions: 6 } } });
 * ```
 */
export interface TestBrokerOptions<Token extends string = string> {
  /** The number of nodes, from 1 to 9. Defaults to 1. With three or more, topics have three replicas. */
  readonly nodes?: number;
  /** Topics to create, as names or as options by name. A topic that is already in `dataPath` is left unchanged. */
  readonly topics?: readonly string[] | Readonly<Record<string, TestTopicOptions>>;
  /** SASL users by name, for the PLAIN and SCRAM mechanisms. Enables authentication. */
  readonly users?: Readonly<Record<string, TestUserOptions>>;
  /** Bearer tokens by name. Their values are in `TestBroker.tokens`. Enables authentication. */
  readonly tokens?: { readonly [Name in Token]: TestTokenOptions };
  /** Keep all data in memory. Defaults to true unless `dataPath` is set. */
  readonly memory?: boolean;
  /** The data directory of a broker that stores its data on disk. The nodes of a cluster use `node-ID` inside it. */
  readonly dataPath?: string;
  /** The default number of partitions for new topics. Defaults to 1. */
  readonly partitions?: number;
  /** Whether producing to an unknown topic creates it. Defaults to true. */
  readonly autoCreateTopics?: boolean;
  /** The default `storage.engine` for new topics. Defaults to `log`. */
  readonly storageEngine?: "log" | "lsm";
  /** Origins allowed by CORS, for browser tests: for example `http://localhost:5173`, or `*` for any. */
  readonly corsOrigins?: readonly string[];
  /** Receives the broker's log. By default, errors go to `console.error`. `TestBroker.logs` is filled either way. */
  readonly log?: (level: TestLogEntry["level"], message: string, node: number) => void;
}

export interface TestTopicOptions {
  readonly partitions?: number;
  /** The replication factor. */
  readonly replicas?: number;
  /** Topic configs under Kafka's names, such as `{ "retention.ms": 60_000 }`. */
  readonly config?: Readonly<Record<string, string | number | boolean>>;
}

/**
 * What a user or token may do. A trailing `*` in a name matches a prefix. If none of these fields is set, everything is
 * allowed.
 */
export interface TestPermissions {
  /** Topics that it may read. */
  readonly read?: readonly string[];
  /** Topics that it may create and write to. */
  readonly write?: readonly string[];
  /** Consumer groups and queues that it may use. */
  readonly groups?: readonly string[];
  readonly transactionalIds?: readonly string[];
  /** Durable Streams that it may create, write, read and delete. */
  readonly streams?: readonly string[];
  /** Other rules, such as `deny read topic orders-eu*` or `describe cluster`. */
  readonly rules?: readonly string[];
}

export interface TestUserOptions extends TestPermissions {
  readonly password: string;
}

export interface TestTokenOptions extends TestPermissions {
  /** Milliseconds until the token expires, by the broker's clock. By default it never expires. */
  readonly ttlMs?: number;
}

/**
 * A complete broker or cluster that runs in the test's process and listens on free loopback ports.
 *
 * @example
 * ```ts
 * await using broker = await startBroker();
 * await broker.client.produce("orders", { value: "hello" });
 * ```
 */
export interface TestBroker<Token extends string = string> extends AsyncDisposable {
  /** The Kafka address of the first node, as `host:port`. */
  readonly kafka: string;
  /** The Kafka addresses of all nodes, for a client's `brokers` or `bootstrap.servers`. */
  readonly brokers: string[];
  /** The base URL of the first node's HTTP API, as `http://host:port`. */
  readonly http: string;
  /** An HTTP client that may do everything, and fails over between the nodes. Faults apply to its requests too. */
  readonly client: Client;
  /** The values of the tokens in `TestBrokerOptions.tokens`, by name. */
  readonly tokens: { readonly [Name in Token]: string };
  readonly faults: TestFaults;
  readonly clock: TestClock;
  /** The log of all nodes, oldest first. Keeps the last 10,000 entries. */
  readonly logs: readonly TestLogEntry[];
  /** All nodes in order of their IDs, which start at 1. Includes nodes that are down. */
  readonly nodes: readonly TestNode[];
  /** Returns the node with this ID. Throws if there is none. */
  node(id: number): TestNode;
  /** Resolves to a partition's leader, once every running node knows it. `partition` defaults to 0. */
  leader(topic: string, partition?: number): Promise<TestNode>;
  /**
   * Transfers a partition's leadership, and resolves to the new leader once every running node knows it. `partition`
   * defaults to 0, and `to` to the next running replica. Rejects if `to` is down or has no replica of the partition.
   */
  moveLeader(topic: string, partition?: number, to?: TestNode | number): Promise<TestNode>;
  /** Resets every client connection on every node. Clients can reconnect immediately. */
  closeConnections(): void;
  /** Closes all connections and stops all nodes permanently. Works even if the test uses fake timers. */
  stop(): Promise<void>;
}

/**
 * One node. It keeps its ports and its data across restarts, even if the data is in memory.
 *
 * @example
 * ```ts
 * await using broker = await startBroker({ nodes: 3, topics: ["orders"] });
 * const leader = await broker.leader("orders");
 * await leader.kill();
 * await broker.client.produce("orders", { value: "stored by the other two" });
 * await leader.restart();
 * ```
 */
export interface TestNode {
  readonly id: number;
  /** The Kafka address, as `host:port`. */
  readonly kafka: string;
  /** The base URL of the HTTP API. */
  readonly http: string;
  readonly isRunning: boolean;
  /** Shuts down as on SIGTERM: transfers leadership and completes the requests in flight. */
  stop(): Promise<void>;
  /** Crashes as on SIGKILL: resets all connections, and writes nothing more to the disk. */
  kill(): Promise<void>;
  /**
   * Starts the node again, after stopping it if it is running. Resolves when it has caught up. If a majority of the
   * nodes is still down, it cannot catch up, and the call resolves when the node is listening.
   */
  restart(): Promise<void>;
  /** Resets every client connection of this node. */
  closeConnections(): void;
}

/**
 * The requests that a fault applies to. One of:
 * - a Kafka API, such as `Produce`;
 * - an operation ID from `/openapi.json`, such as `produceRecords`;
 * - an HTTP method and path, such as `POST /v1/topics/orders/records`, in which `:name` or `*` matches one segment.
 */
export type FaultTarget =
  | "Produce"
  | "Fetch"
  | "ListOffsets"
  | "Metadata"
  | "FindCoordinator"
  | "JoinGroup"
  | "SyncGroup"
  | "Heartbeat"
  | "OffsetCommit"
  | "OffsetFetch"
  | "InitProducerId"
  | "EndTxn"
  | "produceRecords"
  | "readTopic"
  | "acquireLeases"
  | "updateLeases"
  | "executeTransaction"
  | (string & Record<never, never>);

/**
 * For a Kafka API, the name or number of a Kafka error. For an HTTP route, an error code of the HTTP API, or a status
 * from 400 to 599 for a response without a problem document, such as a proxy sends.
 */
export type FaultError =
  | "NOT_LEADER_OR_FOLLOWER"
  | "NOT_ENOUGH_REPLICAS"
  | "REQUEST_TIMED_OUT"
  | "NOT_COORDINATOR"
  | "REBALANCE_IN_PROGRESS"
  | "TOPIC_AUTHORIZATION_FAILED"
  | "overloaded"
  | "not_enough_replicas"
  | "timed_out"
  | "internal"
  | (string & Record<never, never>)
  | number;

/** Narrows a fault. It applies to a whole request, even if the request also names other topics or groups. */
export interface FaultOptions {
  /** How many requests are affected. Defaults to 1. `Infinity` lasts until the fault is cleared. */
  readonly times?: number;
  /** Only requests that name this topic: in the body for Kafka, and in the path for HTTP. */
  readonly topic?: string;
  /** Only requests that name this consumer group or queue. */
  readonly group?: string;
  /** Only requests from the Kafka client with this `client.id`. */
  readonly clientId?: string;
  /** Only requests that arrive at this node. */
  readonly node?: TestNode | number;
}

/**
 * Makes the broker misbehave. A request is affected by at most one fault, the oldest that matches. Each method throws
 * for an unknown target, error or option.
 *
 * @example
 * ```ts
 * await using broker = await startBroker();
 * const fault = broker.faults.dropResponse("produceRecords");
 * await broker.client.produce("orders", { value: "retried, and stored once" });
 * console.log(fault.hits); // 1
 * ```
 */
export interface TestFaults {
  /** Responds with `error` without processing the request. */
  fail(target: FaultTarget, error: FaultError, options?: FaultOptions): Fault;
  /** Processes the request, and holds the response for `delayMs` by the broker's clock, or until the fault is cleared. */
  delay(target: FaultTarget, delayMs: number, options?: FaultOptions): Fault;
  /** Processes the request, and then closes the connection instead of responding: a lost acknowledgement. */
  dropResponse(target: FaultTarget, options?: FaultOptions): Fault;
  /** Closes the connection without processing the request. */
  dropRequest(target: FaultTarget, options?: FaultOptions): Fault;
  /** Clears all faults. Call it in `afterEach` if tests share a broker. */
  clear(): void;
}

/** An injected fault. `using` clears it at the end of the block. */
export interface Fault extends Disposable {
  /** How many requests it has matched. */
  readonly hits: number;
  /** Resolves when it first takes effect. For `delay` and `dropResponse`, the request has been processed by then. */
  readonly triggered: Promise<void>;
  /** Stops affecting requests, and sends the responses that it is delaying. */
  clear(): void;
}

/**
 * The clock for record timestamps, group sessions, leases, delayed records, transaction timeouts, retention and token
 * expiry. It runs at normal speed, and is shared by all nodes. Elections and connection timeouts do not use it.
 *
 * @example
 * ```ts
 * await using broker = await startBroker();
 * await broker.client.produce("reminders", { value: "tomorrow", delayMs: 86_400_000 });
 * await broker.clock.advance(86_400_000);
 * ```
 */
export interface TestClock {
  /** Milliseconds since 1970. */
  now(): number;
  /** Jumps ahead by `durationMs`, and resolves when the broker has done the work that became due. */
  advance(durationMs: number): Promise<void>;
}

export interface TestLogEntry {
  readonly level: "info" | "warn" | "error";
  readonly message: string;
  /** The ID of the node that logged it. */
  readonly node: number;
  /** Milliseconds since 1970, by the broker's clock. */
  readonly timeMs: number;
}
