// The public types of the client. The package publishes this file as its declarations, so it must not import anything.

/**
 * Options for `createClient`.
 *
 * @example
 * ```ts
 * const client = createClient("https://log.example.com", {
 *   token: "my-token",
 *   retryForMs: 10_000,
 *   onRetry: (error, delayMs) => console.warn(`Retrying in ${delayMs} ms: ${error.code}`),
 * });
 * ```
 */
export interface ClientOptions {
  /**
   * A bearer token, sent in the `Authorization` header, or a function that returns one. The function's result is reused
   * for 80% of its lifetime if it is a JWT. After a 401, the client calls the function again and repeats the request once.
   * If the function throws, the call is retried like a network error.
   */
  readonly token?: string | (() => string | Promise<string>) | undefined;
  /** Additional headers for every request, for example for a gateway in front of the broker. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** Replaces the global `fetch`, for example with a Cloudflare service binding or a test double. */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
  /** The timeout of one attempt in milliseconds, not counting long-poll time. Defaults to 30,000. */
  readonly requestTimeoutMs?: number | undefined;
  /** How long a call is retried after transient errors, in milliseconds. Defaults to 60,000. 0 disables retries. */
  readonly retryForMs?: number | undefined;
  /** Called before each retry with the error and the backoff delay in milliseconds. */
  readonly onRetry?: ((error: ClientError, delayMs: number) => void) | undefined;
}

/**
 * A client for the HTTP API, created by `createClient`.
 *
 * Calls retry transient errors (network failures, timeouts, overload, leader changes) for `retryForMs`, and then reject
 * with a {@link ClientError}. An aborted call rejects with the reason of its signal. If `fetch` fails for a local
 * reason, such as a bug in a custom `fetch`, the call rejects with that error at once.
 */
export interface Client {
  /**
   * Appends one record, and resolves with its partition and offset when the broker has acknowledged it. Retries never
   * create duplicates.
   *
   * @throws {ClientError} `invalid_record` or `too_large` if the record is rejected, or `idempotency_mismatch` if
   * `idempotencyKey` was used for a different request.
   *
   * @example
   * ```ts
   * const { partition, offset } = await client.produce("orders", { key: "u1", value: { total: 9 } });
   * ```
   */
  produce(topic: string, record: RecordInput, options?: ProduceOptions): Promise<RecordMetadata>;
  /**
   * Appends up to 10,000 records in a single request of at most 4 MiB, or more if the topic's `max.message.bytes`
   * allows it. An empty array sends no request.
   *
   * @returns The partition and offset of each record, in input order.
   * @throws {ClientError} As for one record. If only some partitions fail, the records of the others may be stored.
   *
   * @example
   * ```ts
   * const results = await client.produce("orders", [
   *   { key: "u1", value: { total: 9 } },
   *   { key: "u2", value: "plain text", headers: { source: "web" } },
   * ]);
   * console.log(results); // [{ partition: 0, offset: 0 }, { partition: 0, offset: 1 }]
   * ```
   */
  produce(topic: string, records: readonly RecordInput[], options?: ProduceOptions): Promise<RecordMetadata[]>;
  /**
   * Creates a producer that batches records into few requests. Use it instead of `produce` for high throughput.
   *
   * @example
   * ```ts
   * await using producer = client.producer("clicks");
   * for (let id = 0; id < 100_000; id++) {
   *   await producer.ready;
   *   producer.send({ value: { id } });
   * }
   * ```
   */
  producer(topic: string, options?: ProducerOptions): Producer;
  /**
   * Reads one page of records. An empty page means that there are no more records yet.
   *
   * @returns The records, and the cursor for the next page.
   * @throws {ClientError} `unknown_topic`, `unknown_partition`, `offset_out_of_range`, or `topic_id_mismatch` if the
   * cursor belongs to a topic that was deleted and recreated.
   *
   * @example
   * ```ts
   * const first = await client.read("orders", { limit: 10 });
   * const second = await client.read("orders", { cursor: first.cursor, waitSeconds: 20 });
   * ```
   */
  read(topic: string, options?: ReadOptions): Promise<Page>;
  /**
   * Iterates over the records of a topic, in order within each partition. By default it waits for new records, and
   * for the topic if it does not exist yet. After its first response, it then retries transient errors indefinitely and
   * resumes where it left off. It commits no offsets.
   *
   * @throws {ClientError} The same errors as `read`, including `unknown_topic` if the topic is deleted.
   *
   * @example
   * ```ts
   * for await (const record of client.consume("orders", { from: "latest" })) {
   *   console.log(record.offset, record.json());
   * }
   * ```
   */
  consume(topic: string, options?: ConsumeOptions): AsyncIterableIterator<StoredRecord>;
  /**
   * Like `consume`, but yields non-empty pages. To resume after a restart, save the cursor of each page after
   * processing its records.
   *
   * @example
   * ```ts
   * const cursor = localStorage.getItem("cursor") ?? undefined;
   * for await (const page of client.consumePages("orders", { cursor })) {
   *   for (const record of page.records) console.log(record.text());
   *   localStorage.setItem("cursor", page.cursor);
   * }
   * ```
   */
  consumePages(topic: string, options?: ConsumeOptions): AsyncIterableIterator<Page>;
  /**
   * Returns a job queue on `topic`, whose jobs are JSON of the type `Data`. Sends no request. The topic and the group
   * are created on first use.
   *
   * @throws {ClientError} `invalid_topic` or `invalid_parameter` if a name is invalid.
   *
   * @example
   * ```ts
   * const mails = client.queue<{ to: string }>("mails");
   * await mails.enqueue({ to: "ada@example.org" });
   * mails.work((job) => console.log(job.data.to), { concurrency: 10 });
   * ```
   */
  queue<Data = unknown>(topic: string, options?: QueueOptions): Queue<Data>;
  /**
   * Appends records to any topics and acknowledges jobs, all or nothing. Resolves with the position of each record, by
   * write. Transient errors are retried without creating duplicates. A job that it has acknowledged never runs again,
   * even if the handler then throws, so each job's output is written exactly once.
   *
   * @throws {ClientError} `lease_fenced` if a job is no longer held. It was given to another worker or is finished,
   * possibly by an attempt of this call whose response was lost. Otherwise the same errors as {@link Client.produce}.
   *
   * @example
   * ```ts
   * client.queue<{ total: number }>("orders").work(async (job) => {
   *   const invoice = { value: { order: job.id, total: job.data.total } };
   *   await client.transact({ writes: [{ topic: "invoices", records: [invoice] }], acks: [job] });
   * });
   * ```
   */
  transact(transaction: Transaction, options?: TransactOptions): Promise<RecordMetadata[][]>;
  /**
   * Returns a key-value view of a compacted topic. Sends no request. Reuse the result, because it caches records.
   *
   * @example
   * ```ts
   * await client.topics.create("users", { config: { "cleanup.policy": "compact" } });
   * const users = client.table("users");
   * await users.set("u1", { name: "Ada" });
   * ```
   */
  table(topic: string): Table;
  /**
   * Returns a typed view of a topic whose values are JSON. Unlike `produce`, it also encodes strings as JSON, so that
   * `record.json()` returns every value as it was written. Sends no request.
   *
   * @example
   * ```ts
   * const orders = client.topic<{ total: number }>("orders");
   * await orders.produce({ key: "u1", value: { total: 9 } });
   * for await (const record of orders.consume()) console.log(record.json().total);
   * ```
   */
  topic<Value = unknown>(name: string): JsonTopic<Value>;
  /** Topic administration. */
  readonly topics: Topics;
}

/**
 * A topic whose values are JSON of the type `Value`, returned by {@link Client.topic}. Values are not validated. As
 * always in JSON, a Date is read back as a string. Include `null` in `Value` if the topic has tombstones.
 */
export interface JsonTopic<Value> {
  /** See {@link Client.produce}. */
  produce(record: RecordInput<Value>, options?: ProduceOptions): Promise<RecordMetadata>;
  produce(records: readonly RecordInput<Value>[], options?: ProduceOptions): Promise<RecordMetadata[]>;
  /** See {@link Client.producer}. */
  producer(options?: ProducerOptions): Producer<Value>;
  /** See {@link Client.read}. */
  read(options?: ReadOptions): Promise<Page<Value>>;
  /** See {@link Client.consume}. */
  consume(options?: ConsumeOptions): AsyncIterableIterator<StoredRecord<Value>>;
  /** See {@link Client.consumePages}. */
  consumePages(options?: ConsumeOptions): AsyncIterableIterator<Page<Value>>;
  /** See {@link Client.table}. */
  table(): Table<Value>;
}

/** Options that every call accepts. */
export interface CallOptions {
  /** Aborts the call, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** A record to append. */
export interface RecordInput<Value = unknown> {
  /** Records with the same key go to the same partition, which preserves their order. */
  readonly key?: string | Bytes | null | undefined;
  /**
   * Strings and bytes are stored unchanged, and anything else as JSON. `null` is a tombstone, which deletes the key
   * from a compacted topic. A value that JSON cannot represent (a Blob, Promise, Map, NaN and so on, at any depth) is
   * rejected with `invalid_record`.
   */
  readonly value: Value;
  /** An object, or `[name, value]` pairs such as an array, a `Map` or a `Headers` object. */
  readonly headers?:
    | Iterable<readonly [name: string, value: string | Bytes | null]>
    | Readonly<Record<string, string | Bytes | null>>
    | undefined;
  /** Unix time in milliseconds. Defaults to the broker's current time. */
  readonly timestamp?: number | undefined;
  /** The target partition. By default the broker chooses one, based on the key if there is one. */
  readonly partition?: number | undefined;
  /**
   * Stores the record only if you have not used this id within the topic's `dedup.window.ms` (24 hours), whatever the
   * earlier record's value. Use a stable id of up to 1 KiB, such as a webhook's delivery id. Ids are per partition, so
   * a repeat must have the same `key` and `partition`.
   */
  readonly dedupId?: string | undefined;
}

/** Binary input. A typed array or `DataView` is stored as the bytes that it covers. */
export type Bytes = ArrayBufferLike | ArrayBufferView;

/** The value of a header that was read: a string if it is valid UTF-8, and otherwise bytes or null. */
export type HeaderValue = string | Uint8Array | null;
/** Record headers as ordered `[name, value]` pairs. Names may repeat. */
export interface RecordHeaders extends ReadonlyArray<readonly [name: string, value: HeaderValue]> {
  /** Returns the value of the last header with this case-sensitive name, or undefined if there is none. */
  get(name: string): HeaderValue | undefined;
}

/** The position of a record in its topic. */
export interface RecordMetadata {
  readonly partition: number;
  readonly offset: number;
  /** True if nothing was stored, because an earlier record has the same `dedupId`. The position is that record's. */
  readonly duplicate?: boolean;
}

/**
 * A record read from a topic.
 *
 * @example
 * ```ts
 * const { records } = await client.read("orders");
 * for (const record of records) console.log(record.key, record.json<{ total: number }>().total);
 * ```
 */
export interface StoredRecord<Value = unknown> extends Omit<RecordMetadata, "duplicate"> {
  /** Unix time in milliseconds. */
  readonly timestamp: number;
  /** A string if the key is valid UTF-8, and otherwise bytes. Null if the record has no key. */
  readonly key: string | Uint8Array | null;
  /**
   * A string if the value is valid UTF-8, and otherwise bytes. Null for a tombstone. The `/cbor` client never returns a
   * string.
   */
  readonly value: string | Uint8Array | null;
  readonly headers: RecordHeaders;
  /** Decodes the value as UTF-8. Invalid bytes become U+FFFD, and a tombstone becomes the empty string. */
  text(): string;
  /**
   * Parses the value as JSON, without validating its type. Returns null for a tombstone. Throws a SyntaxError if it is
   * not valid JSON, such as a plain string that {@link Client.produce} stored unchanged. Read that with `text`.
   */
  json<Parsed = Value>(): Parsed;
  /** Returns the value as bytes, which are empty for a tombstone. */
  bytes(): Uint8Array<ArrayBuffer>;
}

/** Options for {@link Client.produce}. */
export interface ProduceOptions extends CallOptions {
  /**
   * Deduplicates the request for 24 hours: calls with the same key and the same records store them only once. Has 1 to
   * 255 visible ASCII characters. Defaults to a random key, which deduplicates only the retries of this call. If a
   * repeat may differ from the original, as a webhook's does, use {@link RecordInput.dedupId} instead.
   */
  readonly idempotencyKey?: string | undefined;
  /** The partition for records that do not specify one. */
  readonly partition?: number | undefined;
}

/** What {@link Client.transact} applies atomically. */
export interface Transaction {
  /** The records to append. They cannot have a `dedupId`. */
  readonly writes?: readonly { readonly topic: string; readonly records: readonly RecordInput[] }[] | undefined;
  /** The jobs to acknowledge, which must be of one group. */
  readonly acks?: readonly Pick<Job, "receipt">[] | undefined;
}

/** Options for {@link Client.transact}. */
export interface TransactOptions extends CallOptions {
  /**
   * Deduplicates the transaction for 24 hours: calls with the same key and content commit once, and get the same result.
   * Has 1 to 255 visible ASCII characters. It is not needed for the retries of one call, or with `acks`.
   */
  readonly idempotencyKey?: string | undefined;
}

/** Options for {@link Client.producer}. */
export interface ProducerOptions extends CallOptions {
  /** The partition for records that do not specify one. */
  readonly partition?: number | undefined;
  /**
   * Whether to deduplicate retries. Defaults to true. If false, a lost response can cause duplicates.
   */
  readonly idempotent?: boolean | undefined;
  /**
   * How long to wait for more records before each request, in milliseconds. Defaults to 0, which still batches records
   * that are sent synchronously.
   */
  readonly lingerMs?: number | undefined;
  /** The buffer size for unacknowledged records. `ready` is pending while it is full. Defaults to 8 MiB. */
  readonly bufferBytes?: number | undefined;
}

/**
 * A batching producer for one topic. It keeps one request in flight, which preserves record order, and batches the
 * records sent in the meantime. `await using` closes it automatically.
 */
export interface Producer<Value = unknown> extends AsyncDisposable {
  /**
   * Resolves when the buffer has capacity. Await it before each `send`. That `send` does not fail with `buffer_full`,
   * so the buffer may exceed `bufferBytes` by one record per concurrent sender.
   */
  readonly ready: Promise<void>;
  /**
   * Queues a record, and resolves with its position once it is acknowledged. Awaiting it is optional: `flush` and
   * `close` also report the first failure, including `buffer_full` and `invalid_record`. After `close`, only the
   * returned promise reports the error `closed`.
   *
   * @example
   * ```ts
   * await using producer = client.producer("clicks");
   * const { partition, offset } = await producer.send({ key: "u1", value: "/home" });
   * ```
   */
  send(record: RecordInput<Value>): Promise<RecordMetadata>;
  /**
   * Waits until all queued records have been acknowledged or have failed. Rejects with the first failure since the
   * previous `flush`.
   *
   * @example
   * ```ts
   * const producer = client.producer("clicks");
   * producer.send({ value: "/home" });
   * await producer.flush();
   * ```
   */
  flush(): Promise<void>;
  /**
   * Stops accepting records and flushes. Rejects like `flush`.
   *
   * @example
   * ```ts
   * const producer = client.producer("clicks");
   * producer.send({ value: "/home" });
   * await producer.close();
   * ```
   */
  close(): Promise<void>;
}

/** Options for {@link Client.read}. */
export interface ReadOptions extends CallOptions {
  /** Where to start: the first record (the default), the end of the log, an offset, or a point in time. */
  readonly from?: "earliest" | "latest" | number | Date | undefined;
  /** The cursor of a previous page. Takes precedence over `from`. */
  readonly cursor?: string | undefined;
  /** Read only this partition. Defaults to all partitions. */
  readonly partition?: number | undefined;
  /** The maximum number of records per page. The default and the maximum are both 1,000. */
  readonly limit?: number | undefined;
  /** How long to wait if no record is available, in seconds. Rounded up, and at most 25. Defaults to 0. */
  readonly waitSeconds?: number | undefined;
}

/** Options for {@link Client.consume} and {@link Client.consumePages}. */
export interface ConsumeOptions extends Omit<ReadOptions, "waitSeconds"> {
  /** Whether to wait for new records. Defaults to true. If false, iteration stops at the end of the topic. */
  readonly follow?: boolean | undefined;
  /**
   * Whether to follow the topic with one streaming request instead of a long poll per page. Defaults to false. Does not
   * work through proxies that buffer responses.
   */
  readonly stream?: boolean | undefined;
}

/** Options for {@link Client.queue}. */
export interface QueueOptions {
  /** The group that tracks the jobs. Each group receives every job of the topic. Defaults to the topic's name. */
  readonly group?: string | undefined;
}

/** A job queue, returned by {@link Client.queue}. Delivery is at least once, so handlers must be idempotent. */
export interface Queue<Data = unknown> {
  readonly topic: string;
  readonly group: string;
  /**
   * Adds a job, and resolves when the broker has stored it. Concurrent calls share a request, and keep their
   * order, unless they have a `signal`.
   *
   * @throws {ClientError} `invalid_record` if JSON cannot represent `data`, or `too_large`.
   *
   * @example
   * ```ts
   * await mails.enqueue({ to: "ada@example.org" }, { delayMs: 5_000, dedupId: "welcome-42" });
   * await Promise.all(users.map((user) => mails.enqueue({ to: user.email })));
   * ```
   */
  enqueue(
    data: Data,
    options: EnqueueOptions & ({ delayMs: number } | { deliverAt: Date | number }),
  ): Promise<ScheduledJob>;
  enqueue(data: Data, options?: EnqueueOptions): Promise<EnqueueResult>;
  /**
   * Starts a worker that calls `handler` for each job, and renews the job's lease for as long as the handler runs.
   *
   * @throws {ClientError} `invalid_parameter` if an option is invalid.
   *
   * @example
   * ```ts
   * const worker = mails.work((job) => sendMail(job.data, job.signal), { concurrency: 10 });
   * process.once("SIGTERM", () => worker.stop());
   * ```
   */
  work(handler: JobHandler<Data>, options?: WorkOptions<Data>): QueueWorker;
  /**
   * Replaces all settings of the group, so omitted ones return to their defaults. A queue works without this call.
   * Fails with `invalid_parameter` if the group also consumes other topics, unless `topics` lists those to keep.
   *
   * @example
   * ```ts
   * await mails.configure({ maxAttempts: 10, backoff: { initialMs: 1_000, maxMs: 60_000 } });
   * ```
   */
  configure(settings: QueueSettings, options?: CallOptions): Promise<void>;
  /**
   * Cancels a delayed job, for all groups.
   *
   * @returns True if this call cancelled the job. False if the job is already due, or was already cancelled, possibly by
   * an attempt of this call whose response was lost.
   *
   * @example
   * ```ts
   * const { scheduledId } = await mails.enqueue({ to: "ada@example.org" }, { delayMs: 60_000 });
   * await mails.cancel(scheduledId);
   * ```
   */
  cancel(scheduledId: string, options?: CallOptions): Promise<boolean>;
  /**
   * Counts the unfinished jobs of the group, in all of its topics.
   *
   * @example
   * ```ts
   * const { ready, inFlight, dead } = await mails.depth();
   * ```
   */
  depth(options?: CallOptions): Promise<QueueDepth>;
  /**
   * Iterates over the dead letters that have not been redriven or purged, oldest first.
   *
   * @example
   * ```ts
   * for await (const { reason, record } of mails.deadLetters()) console.log(reason, record.text());
   * ```
   */
  deadLetters(options?: CallOptions): AsyncIterableIterator<DeadLetter<Data>>;
  /**
   * Delivers dead letters to this group again, starting at attempt 1.
   *
   * @returns The number of jobs that this call redrove.
   */
  redrive(range?: DeadLetterRange): Promise<number>;
  /**
   * Discards dead letters.
   *
   * @returns The number of jobs that this call discarded.
   */
  purge(range?: DeadLetterRange): Promise<number>;
  /**
   * Stops the delivery of jobs to all workers of the group. Running jobs finish, and `enqueue` still works.
   *
   * @throws {ClientError} `unknown_group` if the queue has neither been configured nor polled.
   */
  pause(options?: CallOptions): Promise<void>;
  /** Ends a pause. */
  resume(options?: CallOptions): Promise<void>;
}

/** Options for {@link Queue.enqueue}. */
export interface EnqueueOptions extends CallOptions, Pick<RecordInput, "key" | "headers" | "dedupId"> {
  /** Delays the job by this many milliseconds, up to 366 days. */
  readonly delayMs?: number | undefined;
  /** Delays the job until this time: a Date, or Unix time in milliseconds. */
  readonly deliverAt?: Date | number | undefined;
}

/** The position of a job, or its schedule if it is delayed. */
export type EnqueueResult = RecordMetadata | ScheduledJob;

/** A delayed job. It gets its partition and offset when it is due. */
export interface ScheduledJob {
  /** The argument for {@link Queue.cancel}. */
  readonly scheduledId: string;
  /** When the job is due, as Unix time in milliseconds. */
  readonly deliverAt: number;
  /** True if an earlier job has the same `dedupId`, so that nothing was stored. */
  readonly duplicate?: boolean;
}

/** Options for {@link Queue.work}. */
export interface WorkOptions<Data = unknown> {
  /** How many jobs run at the same time. Defaults to 1. */
  readonly concurrency?: number | undefined;
  /**
   * How long a handler may run, in milliseconds, or Infinity. After that, the worker aborts `job.signal` and the attempt
   * fails, but the handler keeps its slot until it settles. Defaults to 15 minutes.
   */
  readonly timeoutMs?: number | undefined;
  /** How long `stop` waits for running jobs, in milliseconds. Defaults to 25,000. */
  readonly graceMs?: number | undefined;
  /** Whether to stop when no job is ready, as a cron trigger should. Defaults to false. */
  readonly drain?: boolean | undefined;
  /** Aborting this signal is the same as calling `stop`. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Called when a handler throws anything but `RetryAfter`, a job times out (`timed_out`) or loses its lease
   * (`lease_fenced`), or a request fails after its retries. `job` is undefined if a poll failed or a record is not JSON.
   * Defaults to `console.error`.
   */
  readonly onError?: ((error: unknown, job: Job<Data> | undefined) => unknown) | undefined;
}

/** A running worker, returned by {@link Queue.work}. `await using` stops it automatically. */
export interface QueueWorker extends AsyncDisposable {
  /**
   * Resolves when the worker has stopped. Rejects if its first poll fails, for example because the URL or the token is
   * wrong, and with `drain` if any poll fails. Otherwise the worker reports errors to `onError` and continues.
   */
  readonly done: Promise<void>;
  /**
   * Stops acquiring jobs, releases those that have not started, and waits `graceMs` for the others. Then it aborts their
   * signals and returns them to the queue, which counts as an attempt. Returns `done`.
   */
  stop(): Promise<void>;
}

/** The settings of a queue's group. See {@link Queue.configure}. */
export interface QueueSettings {
  /** The topics of the group, if it has more than this queue's. */
  readonly topics?: readonly string[] | undefined;
  /** `none` (the default), or one job at a time and in order for each `partition` or each `key`. */
  readonly ordering?: "none" | "partition" | "key" | undefined;
  /** How long a lease lasts unless it is renewed, in milliseconds, up to 12 hours. Defaults to 30,000. */
  readonly visibilityTimeoutMs?: number | undefined;
  /** The deliveries before a job is dead-lettered, up to 100, or null for unlimited. Defaults to 5. */
  readonly maxAttempts?: number | null | undefined;
  /** The retry delay in milliseconds. It doubles from `initialMs` (10,000) to `maxMs` (900,000), with jitter. */
  readonly backoff?: { readonly initialMs?: number | undefined; readonly maxMs?: number | undefined } | undefined;
  /** Where a new group starts. Defaults to `earliest`. */
  readonly start?: "earliest" | "latest" | undefined;
  /** Whether unfinished jobs outlive the topic's `retention.ms`. Defaults to false. */
  readonly retainUnfinished?: boolean | undefined;
  /** Makes the broker POST the jobs to a URL. Handle them with `receive`. */
  readonly push?: PushSettings | undefined;
}

/** The push subscription of a queue. */
export interface PushSettings {
  readonly url: string;
  /** The signing secret (`whsec_…`), or two while it is being rotated. */
  readonly secrets: readonly string[];
  /** The maximum number of jobs per request. Defaults to 1. */
  readonly batchSize?: number | undefined;
  /** The maximum number of concurrent requests, up to 100. Defaults to 10. */
  readonly concurrency?: number | undefined;
  /** A rate limit. Defaults to null, which is unlimited. */
  readonly ratePerSecond?: number | null | undefined;
  /** The timeout of a request in milliseconds. Defaults to 30,000. */
  readonly timeoutMs?: number | undefined;
}

/** The result of {@link Queue.depth}. Jobs that were enqueued with a delay are counted only once they are due. */
export interface QueueDepth {
  /** Jobs that wait for a worker. */
  readonly ready: number;
  /** Jobs that a worker holds. */
  readonly inFlight: number;
  /** Jobs that wait for a retry. */
  readonly delayed: number;
  /** Dead letters that have not been redriven or purged. */
  readonly dead: number;
  /** Jobs that retention deleted before they were finished. */
  readonly expired: number;
  /** The age of the oldest ready job in milliseconds: 0 if there is none, and null if it is unknown. */
  readonly oldestReadyMs: number | null;
  readonly paused: boolean;
  /** Why the broker cannot deliver or dead-letter jobs, or null. */
  readonly problem: string | null;
}

/** A job that has used up its attempts, or whose handler threw `NonRetryable`. */
export interface DeadLetter<Data = unknown> {
  /** The position in the dead-letter topic, for {@link DeadLetterRange.upTo}. */
  readonly offset: number;
  /** The message of the last error, if there was one. */
  readonly reason: string | null;
  readonly attempts: number;
  /** The job's key, value and headers. `record.json()` returns its data, unless it failed for not being JSON. */
  readonly record: StoredRecord<Data>;
}

/** Options for {@link Queue.redrive} and {@link Queue.purge}. */
export interface DeadLetterRange extends CallOptions {
  /** The offset of the last dead letter to include. Defaults to all. */
  readonly upTo?: number | undefined;
}

/** One delivery of a job to its handler. */
export interface Job<Data = unknown> {
  /** Identifies the job, and is the same in every attempt, also after a redrive. Use it for idempotent side effects. */
  readonly id: string;
  /** The record's value, parsed as JSON. It is not validated against `Data`. */
  readonly data: Data;
  /** The delivery attempt, starting at 1. */
  readonly attempt: number;
  /** The record, with its key, headers and timestamp. */
  readonly record: StoredRecord;
  /** Aborts when the handler should give up, because the job has timed out or may be running elsewhere. */
  readonly signal: AbortSignal;
  /** Lets {@link Client.transact} acknowledge this delivery. */
  readonly receipt: JobReceipt;
}

/** Identifies one delivery of a job, as `POST /v1/transactions` needs it. */
export interface JobReceipt {
  readonly group: string;
  /** The token of the lease that holds the job. */
  readonly lease: string;
  readonly offset: number;
  /** Called by {@link Client.transact}, so that the job is not also acknowledged or retried when its handler ends. */
  readonly track?: ((committed: Promise<unknown>) => void) | undefined;
}

/**
 * Processes a job. Return to acknowledge it, or throw to retry it with backoff. Throw `RetryAfter` to choose the delay,
 * or `NonRetryable` to dead-letter the job at once.
 */
export type JobHandler<Data = unknown> = (job: Job<Data>) => unknown;

/** A signing secret of a push subscription (`whsec_…`), or several while the secret is being rotated. */
export type PushSecret = string | readonly string[] | undefined;

/** Options of `receive`. */
export interface ReceiveOptions<Env = unknown> {
  /** Pass a function if the secret is only available during a request, as on Cloudflare Workers. */
  readonly secret: PushSecret | ((env: Env) => PushSecret | Promise<PushSecret>);
  /** Called with whatever the handler throws. Defaults to `console.error`. */
  readonly onError?: ((error: unknown, jobId: string) => unknown) | undefined;
}

/** An HTTP handler for Cloudflare Workers, Deno, Bun, Next.js and any other server that uses `Request`. */
export type PushHandler<Env = unknown> = (request: Request, env?: Env) => Promise<Response>;

/** One page of records. */
export interface Page<Value = unknown> {
  readonly records: readonly StoredRecord<Value>[];
  /**
   * The opaque position after these records. It is self-contained, so you can store it anywhere and use it with any
   * node.
   */
  readonly cursor: string;
}

/** A key-value view of a compacted topic, returned by {@link Client.table}. */
export interface Table<Value = unknown> {
  /**
   * Returns the latest record for `key`, or null if the key does not exist or was deleted. Every call contacts the
   * broker, which resends the record only if it has changed.
   *
   * @throws {ClientError} `unknown_topic`, `topic_not_compacted`, or `key_index_behind` if the key index has not caught
   * up with the log.
   *
   * @example
   * ```ts
   * const record = await client.table("users").get("u1");
   * console.log(record?.json());
   * ```
   */
  get(key: string | Bytes, options?: CallOptions): Promise<StoredRecord<Value> | null>;
  /**
   * Appends a record for `key` and returns its position. `value` is encoded like {@link RecordInput.value}.
   *
   * @example
   * ```ts
   * await client.table("users").set("u1", { name: "Ada" });
   * ```
   */
  set(key: string | Bytes, value: Value, options?: CallOptions): Promise<RecordMetadata>;
  /**
   * Appends a tombstone for `key` and returns its position.
   *
   * @example
   * ```ts
   * await client.table("users").delete("u1");
   * ```
   */
  delete(key: string | Bytes, options?: CallOptions): Promise<RecordMetadata>;
}

/** Topic administration, available as {@link Client.topics}. */
export interface Topics {
  /**
   * Lists all topics, sorted by name.
   *
   * @example
   * ```ts
   * for (const { name, partitions } of await client.topics.list()) console.log(name, partitions);
   * ```
   */
  list(options?: CallOptions): Promise<TopicSummary[]>;
  /**
   * Describes a topic, or returns null if it does not exist.
   *
   * @example
   * ```ts
   * const topic = await client.topics.get("orders");
   * console.log(topic?.partitions.map(({ highWatermark }) => highWatermark));
   * ```
   */
  get(name: string, options?: CallOptions): Promise<Topic | null>;
  /**
   * Creates a topic. Also succeeds if the topic already exists with the given settings.
   *
   * @throws {ClientError} `topic_exists` if it exists with different settings, or `invalid_topic`, `invalid_partitions`
   * or `invalid_config`.
   *
   * @example
   * ```ts
   * await client.topics.create("orders", { partitions: 3, config: { "retention.ms": "86400000" } });
   * ```
   */
  create(name: string, settings?: TopicSettings, options?: CallOptions): Promise<Topic>;
  /**
   * Adds partitions or changes the configuration, and returns the updated topic.
   *
   * @throws {ClientError} `unknown_topic`, `invalid_partitions` or `invalid_config`.
   *
   * @example
   * ```ts
   * await client.topics.alter("orders", { partitions: 6, config: { "retention.ms": null } });
   * ```
   */
  alter(name: string, settings: TopicChange, options?: CallOptions): Promise<Topic>;
  /**
   * Deletes a topic and all of its records.
   *
   * @throws {ClientError} `unknown_topic` if it does not exist.
   *
   * @example
   * ```ts
   * await client.topics.delete("orders");
   * ```
   */
  delete(name: string, options?: CallOptions): Promise<void>;
}

/** An entry of {@link Topics.list}. */
export interface TopicSummary {
  readonly name: string;
  /** A unique id, which changes if the topic is deleted and recreated. */
  readonly topicId: string;
  /** The number of partitions. */
  readonly partitions: number;
}

/** The settings of a new topic. Omitted fields use the broker's defaults. */
export interface TopicSettings {
  /** The number of partitions. */
  readonly partitions?: number;
  /** The replication factor. */
  readonly replicas?: number;
  /** Kafka topic configs, such as `{ "cleanup.policy": "compact" }`. */
  readonly config?: Readonly<Record<string, string>>;
}

/** Changes for {@link Topics.alter}. Omitted fields are unchanged. */
export interface TopicChange {
  /** The new total number of partitions. It cannot decrease. */
  readonly partitions?: number;
  /** The configs to change. `null` resets a config to its default. */
  readonly config?: Readonly<Record<string, string | null>>;
}

/** A topic and the state of its partitions. */
export interface Topic {
  readonly name: string;
  /** A unique id, which changes if the topic is deleted and recreated. */
  readonly topicId: string;
  /** The configs that are set on the topic. Empty unless the token has `describe_configs` on the topic. */
  readonly config: Readonly<Record<string, string>>;
  readonly partitions: readonly {
    readonly partition: number;
    /** The id of the leader node, or -1 if there is none. */
    readonly leader: number;
    /** The log start offset. */
    readonly start: number;
    /** The log end offset, which includes records that are not committed yet. */
    readonly end: number;
    /** The offset after the last committed record. Consumers can read up to here, unless `lastStable` is set. */
    readonly highWatermark: number;
    /** Set while a transaction is open: its first offset, where reads end until it commits or aborts. */
    readonly lastStable?: number;
    /** The size of the log in bytes. */
    readonly bytes: number;
    /**
     * Why the partition's state is unavailable: its log has failed, or no leader responded, which can happen briefly
     * during an election or a reassignment. The offsets and the size are then unreliable and may be 0.
     */
    readonly offline?: string;
  }[];
}

/** An error code. A newer broker may return codes that are not in {@link KnownErrorCode}. */
export type ClientErrorCode = KnownErrorCode | (string & Record<never, never>);

/** The error codes of the client itself, and the broker's codes that its calls commonly return. */
export type KnownErrorCode =
  /** The connection failed before a complete response arrived. */
  | "unreachable"
  /** The response did not come from a broker or cannot be decoded, for example a proxy's error page. */
  | "unexpected_response"
  /** The producer's buffer is full. Await `ready` before each `send`. */
  | "buffer_full"
  /** The producer is closed, or the worker has stopped. */
  | "closed"
  | "timed_out"
  | "forbidden_origin"
  | "forbidden_topic"
  | "idempotency_mismatch"
  | "inconsistent_group_protocol"
  | "internal"
  | "invalid_config"
  | "invalid_parameter"
  | "invalid_partitions"
  | "invalid_record"
  | "invalid_request"
  | "invalid_topic"
  | "key_index_behind"
  | "lease_fenced"
  | "not_enough_replicas"
  | "not_leader"
  | "offset_out_of_range"
  | "overloaded"
  | "request_in_flight"
  | "shutting_down"
  | "not_ready"
  | "storage_error"
  | "too_large"
  | "topic_exists"
  | "topic_id_mismatch"
  | "topic_not_compacted"
  | "token_expired"
  | "unauthenticated"
  | "unknown_group"
  | "unknown_partition"
  | "unknown_topic";

/**
 * The error of a failed call. Check `code` instead of `message`, which may change between versions.
 *
 * @example
 * ```ts
 * try {
 *   await client.read("missing");
 * } catch (error) {
 *   if (!(error instanceof ClientError) || error.code !== "unknown_topic") throw error;
 * }
 * ```
 */
export interface ClientError extends Error {
  readonly code: ClientErrorCode;
  /** The HTTP status, or 0 if there was no usable response. */
  readonly status: number;
  /** Whether the same call may succeed later. */
  readonly retryable: boolean;
  /**
   * The broker's RFC 9457 problem document, with details such as `tail`, `earliest`, `limit` and `errors`. Empty if the
   * error did not come from the broker.
   */
  readonly problem: Readonly<Record<string, unknown>>;
}
