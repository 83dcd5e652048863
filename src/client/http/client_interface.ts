/** What the package's main entry takes and gives. The package's type declarations are this file, so it imports nothing. */

export interface ClientOptions {
  /** Sent as `Authorization: Bearer …`. */
  readonly token?: string | undefined;
  /** Further headers of each request, for a gateway in front of the broker. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** In place of the global `fetch`: a Worker's service binding, or a test. */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
  /** An attempt without an answer ends after it. Default 30,000. */
  readonly requestTimeoutMs?: number | undefined;
  /** A call is tried again for so long when the broker is busy or away. Default 60,000; 0: each call is one attempt. */
  readonly retryForMs?: number | undefined;
  /** Told before each further attempt: why, and after which pause. */
  readonly onRetry?: ((error: ClientError, delayMs: number) => void) | undefined;
}

export interface Client {
  /**
   * Stores one record or a list of up to 10,000, in one request, and resolves when they are safe: for each record, in
   * order, where it is. A lost answer does not store them twice.
   */
  produce(
    topic: string,
    records: RecordInput | readonly RecordInput[],
    options?: ProduceOptions,
  ): Promise<RecordMetadata[]>;
  /** Gathers many records into few requests. */
  producer(topic: string, options?: ProducerOptions): Producer;
  /** One page of records, and the cursor that the next one begins with. Without records: there is nothing more yet. */
  read(topic: string, options?: ReadOptions): Promise<Page>;
  /** Records one by one, as they come. Goes on by itself where it was when the connection or the broker went away. */
  consume(topic: string, options?: ConsumeOptions): AsyncIterableIterator<StoredRecord>;
  /** The same, page by page: store a page's cursor after its records, and give it to the next `consumePages`. */
  consumePages(topic: string, options?: ConsumeOptions): AsyncIterableIterator<Page>;
  /**
   * Work that the workers of a group share: records come as leases, each of one partition. A record that is not
   * acknowledged in time is delivered again. An acknowledged record never comes again. The broker keeps the place.
   */
  consumeLeases(
    group: string,
    topics: string | readonly string[],
    options?: LeaseOptions,
  ): AsyncIterableIterator<Lease>;
  /** A compacted topic as a table: the newest record of each key. */
  table(topic: string): Table;
  readonly topics: Topics;
}

export interface CallOptions {
  /** Ends the call, which then fails with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** A record to be stored. */
export interface RecordInput {
  /** Records with equal keys go to one partition and stay in order. */
  readonly key?: string | Bytes | null | undefined;
  /**
   * Strings and bytes are stored as they are, anything else as JSON. null deletes the key from a compacted topic. A value
   * that JSON would lose (a Blob, Promise, Map, NaN and so on, at any depth) is rejected with `invalid_record`.
   */
  readonly value: unknown;
  /** An object, or `[name, value]` pairs such as an array, a `Map` or a `Headers` object. */
  readonly headers?:
    | Iterable<readonly [name: string, value: string | Bytes | null]>
    | Readonly<Record<string, string | Bytes | null>>
    | undefined;
  /** Milliseconds since 1970. Default: the broker's clock. */
  readonly timestamp?: number | undefined;
  readonly partition?: number | undefined;
}

/** Binary input. A typed array or `DataView` is stored as the bytes that it covers. */
export type Bytes = ArrayBufferLike | ArrayBufferView;

export type HeaderValue = string | Uint8Array | null;
export type RecordHeaders = readonly (readonly [name: string, value: HeaderValue])[];

/** Where a record is. */
export interface RecordMetadata {
  readonly partition: number;
  readonly offset: number;
}

/** A record as it was read. */
export interface StoredRecord extends RecordMetadata {
  /** Milliseconds since 1970. */
  readonly timestamp: number;
  /** Text, or bytes that are no UTF-8; null without a key. */
  readonly key: string | Uint8Array | null;
  /** Text, or bytes that are no UTF-8; null in a record that deletes its key. By `…/cbor` always bytes. */
  readonly value: string | Uint8Array | null;
  readonly headers: RecordHeaders;
  /** The value as text. Bytes that are no UTF-8 become U+FFFD; null becomes the empty text. */
  text(): string;
  /** The value parsed as JSON. Fails with a SyntaxError when it is none. */
  json<Value = unknown>(): Value;
  /** The value's bytes; none for null. */
  bytes(): Uint8Array;
}

export interface ProduceOptions extends CallOptions {
  /**
   * Names the request: however often it is sent within 24 hours, its records are stored once. Give a webhook's id, say.
   * Default: a key of its own for each call, so that only this call's attempts count as one.
   */
  readonly idempotencyKey?: string | undefined;
  /** For records that name none. */
  readonly partition?: number | undefined;
}

export interface ProducerOptions extends CallOptions {
  /** For records that name none. */
  readonly partition?: number | undefined;
  /**
   * false: a request whose answer was lost may be stored twice, and each costs the broker one sync in place of three.
   * Default true.
   */
  readonly idempotent?: boolean | undefined;
  /** How long a first record waits for others. Default 0: what is sent in one go travels together. */
  readonly lingerMs?: number | undefined;
  /** Bytes of records without an answer; beyond it `ready` waits. Default 8 MiB. */
  readonly bufferBytes?: number | undefined;
}

/**
 * One request is under way at a time, so that records keep their order; what is sent meanwhile makes the next one.
 * `await using producer = …` closes it.
 */
export interface Producer extends AsyncDisposable {
  /**
   * Resolves when the buffer has capacity: await it before each `send`. That `send` does not fail with `buffer_full`, so the
   * buffer may exceed `bufferBytes` by one record per concurrent sender.
   */
  readonly ready: Promise<void>;
  /**
   * Resolves when the record is stored. It need not be awaited: `flush` and `close` also report the first failure,
   * including `buffer_full` and `invalid_record`. After `close`, only the returned promise reports the error `closed`.
   */
  send(record: RecordInput): Promise<RecordMetadata>;
  /** Resolves when every record so far has its answer. Fails with the first failure since the last `flush`. */
  flush(): Promise<void>;
  /** Flushes, and takes no more. */
  close(): Promise<void>;
}

export interface ReadOptions extends CallOptions {
  /** Where to begin: the first record (default), behind the last one, an offset, or a moment. */
  readonly from?: "earliest" | "latest" | number | Date | undefined;
  /** Where an earlier page ended; wins over `from`. */
  readonly cursor?: string | undefined;
  /** Default: all. */
  readonly partition?: number | undefined;
  /** Records of a page, up to 1,000, which is the default. */
  readonly limit?: number | undefined;
  /** Seconds, up to 25, that `read` waits for a first record. Default 0. */
  readonly waitSeconds?: number | undefined;
}

export interface ConsumeOptions extends Omit<ReadOptions, "waitSeconds"> {
  /** false: ends where the topic ends now. Default true: waits for more. */
  readonly follow?: boolean | undefined;
  /** One request that stays open, in place of one for each page. Not through proxies that collect answers. */
  readonly stream?: boolean | undefined;
}

export interface LeaseOptions extends CallOptions {
  /** ordered (default): one worker at a time has a partition. share: many do, and order is not kept. */
  readonly mode?: "ordered" | "share" | undefined;
  /** Records that are taken at once. Default 100. */
  readonly limit?: number | undefined;
  /** How long they are this worker's. Default 30,000. */
  readonly leaseMs?: number | undefined;
  /**
   * So often is a record given out before it goes to the dead-letter topic; null: for ever. Default: 5 in mode share, for
   * ever in mode ordered.
   */
  readonly attempts?: number | null | undefined;
  /** false: ends when there is no more work now. Default true: waits for more. */
  readonly follow?: boolean | undefined;
}

/**
 * Records that are this worker's until `expiresAt`. The calls resolve to false when they were no longer: then somebody else
 * has them. An acknowledgement may be repeated.
 */
export interface Lease {
  readonly topic: string;
  readonly partition: number;
  /** Above 1: an earlier worker has not acknowledged them. */
  readonly attempt: number;
  /** By the broker's clock, in milliseconds since 1970. */
  readonly expiresAt: number;
  readonly records: readonly StoredRecord[];
  /** The work is done, for all records or for some. */
  ack(records?: readonly StoredRecord[], options?: CallOptions): Promise<boolean>;
  /** The work has failed: give the records out again. */
  nack(options?: NackOptions): Promise<boolean>;
  /** Keeps the lease for so many milliseconds from now. */
  extend(ms: number, options?: CallOptions): Promise<boolean>;
}

export interface NackOptions extends CallOptions {
  /** Default: all. */
  readonly records?: readonly StoredRecord[] | undefined;
  /** Not before so many milliseconds. Default 0. */
  readonly delayMs?: number | undefined;
  /** To the dead-letter topic, in place of another attempt. */
  readonly deadLetter?: boolean | undefined;
}

export interface Page {
  readonly records: readonly StoredRecord[];
  /** Behind these records. It is the whole position: keep it anywhere, use it on any node. */
  readonly cursor: string;
}

export interface Table {
  /** The newest record of the key, as of now, or null. An unchanged one is not sent again. */
  get(key: string | Bytes, options?: CallOptions): Promise<StoredRecord | null>;
  set(key: string | Bytes, value: unknown, options?: CallOptions): Promise<RecordMetadata>;
  delete(key: string | Bytes, options?: CallOptions): Promise<RecordMetadata>;
}

export interface Topics {
  list(options?: CallOptions): Promise<TopicSummary[]>;
  /** null when there is none. */
  get(name: string, options?: CallOptions): Promise<Topic | null>;
  /** Makes the topic; an equal one is left as it is, a different one is a `topic_exists`. */
  create(name: string, settings?: TopicSettings, options?: CallOptions): Promise<Topic>;
  /** Adds partitions, changes settings. null takes a setting back to its default. */
  alter(name: string, settings: TopicChange, options?: CallOptions): Promise<Topic>;
  /** Removes the topic and its records. */
  delete(name: string, options?: CallOptions): Promise<void>;
}

export interface TopicSummary {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
}

export interface TopicSettings {
  readonly partitions?: number;
  readonly replicas?: number;
  /** Kafka's topic settings: `{ "cleanup.policy": "compact" }`. */
  readonly config?: Readonly<Record<string, string>>;
}

export interface TopicChange {
  readonly partitions?: number;
  readonly config?: Readonly<Record<string, string | null>>;
}

export interface Topic {
  readonly name: string;
  readonly topicId: string;
  readonly config: Readonly<Record<string, string>>;
  readonly partitions: readonly {
    readonly partition: number;
    /** The node that leads it. */
    readonly leader: number;
    readonly start: number;
    readonly end: number;
    readonly highWatermark: number;
    readonly bytes: number;
    /**
     * Why the partition's state is unavailable: its log has failed, or no leader responded, which can happen briefly
     * during an election or a reassignment. The offsets and the size are then unreliable and may be 0.
     */
    readonly offline?: string;
  }[];
}

/** Any code may come from a newer broker. */
export type ClientErrorCode = KnownErrorCode | (string & Record<never, never>);

/** The client's own codes, and the broker's that its calls meet. */
export type KnownErrorCode =
  /** No answer came, or only a part of one. */
  | "unreachable"
  /** The answer is from something that is no broker: a proxy's page, say. */
  | "unexpected_answer"
  /** More was sent than a producer's buffer holds: await `ready`. */
  | "buffer_full"
  /** The producer was closed. */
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
  | "not_enough_replicas"
  | "not_leader"
  | "offset_out_of_range"
  | "overloaded"
  | "request_in_flight"
  | "shutting_down"
  | "storage_error"
  | "too_large"
  | "topic_exists"
  | "topic_id_mismatch"
  | "topic_not_compacted"
  | "unauthenticated"
  | "unknown_partition"
  | "unknown_topic";

/** Why a call failed. Switch on `code`: texts may change. */
export interface ClientError extends Error {
  readonly code: ClientErrorCode;
  /** The answer's status; 0 without an answer. */
  readonly status: number;
  /** Whether the same call may succeed later. */
  readonly retryable: boolean;
  /** The answer's problem (RFC 9457) with members such as `tail`, `earliest`, `limit` and `errors`. */
  readonly problem: Readonly<Record<string, unknown>>;
}
