// The package publishes this file as the type declarations of `startBroker`, so it must not import anything.

/**
 * Options for `startBroker`.
 *
 * @example
 * ```ts
 * await using broker = await startBroker({ partitions: 3 });
 * ```
 */
export interface TestBrokerOptions {
  /** Keep all data in memory. Defaults to true unless `dataPath` is set. */
  readonly memory?: boolean;
  /** The data directory of a broker that stores its data on disk. */
  readonly dataPath?: string;
  /** The default number of partitions for new topics. Defaults to 1. */
  readonly partitions?: number;
  /** The default `storage.engine` for new topics. Defaults to `log`. */
  readonly storageEngine?: "log" | "lsm";
  /** Origins allowed by CORS, for browser tests: for example `http://localhost:5173`, or `*` for any. */
  readonly corsOrigins?: readonly string[];
  /** Receives the broker's log. By default, errors go to `console.error` and other messages are discarded. */
  readonly log?: (level: "info" | "warn" | "error", message: string) => void;
}

/**
 * A complete broker that runs in the test's process and listens on free loopback ports.
 *
 * @example
 * ```ts
 * await using broker = await startBroker();
 * const response = await fetch(`${broker.http}/v1/topics`);
 * ```
 */
export interface TestBroker extends AsyncDisposable {
  /** The bootstrap address for Kafka clients, as `host:port`. */
  readonly kafka: string;
  /** The base URL of the HTTP API, as `http://host:port`. */
  readonly http: string;
  /** Closes all connections and stops the broker. Works even if the test uses fake timers. */
  stop(): Promise<void>;
}
