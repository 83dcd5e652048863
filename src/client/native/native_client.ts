/** The client for the native protocol, used by the CLI. */
import type { z } from "zod";
import { SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId, ProducerId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { isBytes } from "../../bytes/is_bytes.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Address, Network } from "../../platform/network.ts";
import type { ClientTls } from "../../platform/tls.ts";
import { MESSAGE_TYPES, type MessageName, PROTOCOL_VERSIONS } from "../../protocols/native/wire/message_types.ts";
import { type Payload, readPayload, writePayload } from "../../protocols/native/wire/payload.ts";
import {
  allocateProducerIdReply,
  type CreateTopicReply,
  createTopicReply,
  type DescribeTopicReply,
  describeTopicReply,
  emptyReply,
  fetchReply,
  getByKeyReply,
  type HelloReply,
  helloReply,
  type MetadataReply,
  metadataReply,
  type OffsetsReply,
  offsetsReply,
  type ProduceReply,
  produceReply,
} from "../../protocols/native/wire/replies.ts";
import { buildRecordBatch } from "../../records/build_batch.ts";
import type { RecordHeader, RecordInput, StoredRecord } from "../../records/record.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { ClusterAdmin, GroupClient, type SendRequest } from "./group_client.ts";
import { type ConnectionHooks, type OpenedTransport, ReconnectingTransport } from "./reconnecting_transport.ts";
import { type Credentials, SecurityAdmin } from "./security_admin.ts";
import { TransactionAdmin } from "./transaction_admin.ts";
import { SocketTransport, type Transport } from "./transport.ts";

export interface NativeClientOptions {
  /** Enables TLS. The broker's certificate must match the host of its address. */
  readonly tls?: ClientTls;
  /** The program's name and version, for the broker's log. */
  readonly clientName?: string;
  /** The request timeout. A fetch adds its wait time to it. Defaults to 10 seconds. */
  readonly requestTimeoutMs?: number;
  /** If set, the client reconnects indefinitely after a lost connection. See `ReconnectingTransport`. */
  readonly reconnect?: ConnectionHooks;
  /** Sent only if the broker requires authentication. */
  readonly credentials?: Credentials;
}

export interface ProduceParameters {
  readonly topic: string;
  /** If omitted, the broker chooses the partition. */
  readonly partition?: PartitionId;
  /** Defaults to "all". */
  readonly acks?: "all" | "leader" | "none";
}

/** The state of an idempotent producer, which lets the broker deduplicate retried requests. */
export interface RecordsProducer {
  readonly id: ProducerId;
  /** The next sequence number for each partition written to so far. Other partitions start at 0. */
  readonly sequences: ReadonlyMap<PartitionId, number>;
}

export interface FetchParameters {
  readonly topic: string;
  /** If set, the fetch fails with `topic_id_mismatch` if the topic was deleted and recreated. */
  readonly topicId?: string;
  readonly partition: PartitionId;
  readonly offset: Offset | "earliest" | "latest";
  readonly maxBytes?: number;
  readonly maxRecords?: number;
  readonly waitMs?: number;
  readonly minBytes?: number;
}

export interface FetchedRecords {
  readonly records: readonly StoredRecord[];
  /** Pass this to the next fetch, so that it cannot read from a recreated topic with the same name. */
  readonly topicId?: string | undefined;
  /** The next offset to fetch. */
  readonly next: Offset;
  /** Where reads currently end. While a transaction is open, this is the last stable offset. */
  readonly highWatermark: Offset;
  readonly logStart: Offset;
}

export interface GetByKeyParameters {
  readonly topic: string;
  readonly key: Uint8Array;
  /** Defaults to the partition that the broker's partitioner assigns to the key. */
  readonly partition?: PartitionId;
  readonly waitMs?: number;
}

export interface FoundRecord {
  readonly partition: PartitionId;
  /** The result reflects all records below this offset. */
  readonly highWatermark: Offset;
  /** Null if no record below `highWatermark` has the key, or if the latest one is a tombstone. */
  readonly record: StoredRecord | null;
}

const REQUEST_TIMEOUT_MS = 10_000;

/**
 * Connects, negotiates the protocol version and authenticates. Rejects with a `PlatformError` for a network failure, or
 * with the broker's error, for example if there is no common version.
 */
export async function connectNative(
  network: Network,
  clock: Clock,
  address: Address,
  options: NativeClientOptions = {},
): Promise<NativeClient> {
  const open = async (): Promise<OpenedTransport> => {
    const transport = new SocketTransport(await network.connect(address, options.tls), clock);
    try {
      const { clusterId } = await handshake(new NativeClient(transport, clock, options), options);
      return { transport, clusterId };
    } catch (thrown) {
      transport.close();
      throw thrown;
    }
  };
  const opened = await open();
  const { reconnect } = options;
  const transport = reconnect === undefined
    ? opened.transport
    : new ReconnectingTransport(opened, open, clock, reconnect);
  return new NativeClient(transport, clock, options);
}

/** Sends `hello`, and authenticates if the broker requires it. */
async function handshake(client: NativeClient, options: NativeClientOptions): Promise<HelloReply> {
  const { clientName = "sentinel-client", credentials } = options;
  const hello = await client.hello(clientName);
  if (!hello.authRequired || credentials === undefined) return hello;
  if ("token" in credentials) return await client.hello(clientName, credentials.token);
  await client.security.authenticate(credentials);
  return await client.hello(clientName);
}

/**
 * One connection to one broker. Calls may be concurrent, and produce requests reach the broker in call order.
 *
 * Every method rejects with the broker's `SentinelError`, with `timed_out`, or with a `PlatformError` if the connection
 * is lost. A lost connection is permanent unless the `reconnect` option is set.
 */
export class NativeClient {
  readonly #transport: Transport;
  readonly #clock: Clock;
  readonly #requestTimeoutMs: number;
  readonly groups: GroupClient;
  readonly security: SecurityAdmin;
  readonly transactions: TransactionAdmin;
  readonly placement: ClusterAdmin;
  #reconnects: boolean;

  constructor(transport: Transport, clock: Clock, options: NativeClientOptions) {
    this.#transport = transport;
    this.#clock = clock;
    this.#reconnects = options.reconnect !== undefined;
    this.#requestTimeoutMs = options.requestTimeoutMs ?? REQUEST_TIMEOUT_MS;
    const request: SendRequest = (name, request, schema, waitMs = 0) =>
      this.#request(name, request, schema, this.#requestTimeoutMs + waitMs);
    this.groups = new GroupClient(request);
    this.security = new SecurityAdmin(request);
    this.transactions = new TransactionAdmin(request);
    this.placement = new ClusterAdmin(request);
  }

  /** Whether the client reconnects, in which case requests that failed with the connection can be retried. */
  get reconnects(): boolean {
    return this.#reconnects;
  }

  /** False while the client is reconnecting. */
  get isConnected(): boolean {
    return this.#transport.isConnected;
  }

  hello(clientName: string, token?: string): Promise<HelloReply> {
    return this.#request("hello", { versions: PROTOCOL_VERSIONS, client: clientName, token }, helloReply);
  }

  /** Sends the records as one Kafka batch. It must not be empty or exceed the topic's `max.message.bytes`. */
  produce(parameters: ProduceParameters, records: readonly RecordInput[]): Promise<ProduceReply> {
    if (records.length === 0) {
      return Promise.reject(new SentinelError("invalid_request", "There are no records to send"));
    }
    return this.produceBatch(parameters, buildRecordBatch(records, { nowMs: this.#clock.nowMs() }));
  }

  produceBatch(parameters: ProduceParameters, batch: RecordBatch): Promise<ProduceReply> {
    return this.#request("produce", { ...parameters, batch: batch.bytes }, produceReply);
  }

  /**
   * Sends individual records, so that the broker can partition them by key. A record may also specify its partition.
   * With `producer`, a retry is deduplicated, provided that each partition's records fit into one batch.
   */
  produceRecords(
    { producer, ...parameters }: ProduceParameters & { readonly producer?: RecordsProducer },
    records: readonly (RecordInput & { readonly partition?: PartitionId })[],
  ): Promise<ProduceReply> {
    const list = records.map(({ key, value, headers, timestamp, partition }) => ({
      key,
      value,
      headers: headers.map((header) => [header.key, header.value]),
      ...(timestamp === undefined ? {} : { timestamp }),
      ...(partition === undefined ? {} : { partition }),
    }));
    const identity = producer === undefined
      ? {}
      : { producer: { id: Number(producer.id), sequences: [...producer.sequences].map((pair) => [...pair]) } };
    return this.#request("produce", { ...parameters, ...identity, records: list }, produceReply);
  }

  /** Allocates an id for an idempotent producer. Its epoch and sequence numbers start at 0. */
  async allocateProducerId(): Promise<ProducerId> {
    return BigInt((await this.#request("allocateProducerId", {}, allocateProducerIdReply)).producerId);
  }

  async fetch(parameters: FetchParameters): Promise<FetchedRecords> {
    const timeoutMs = this.#requestTimeoutMs + (parameters.waitMs ?? 0);
    const reply = await this.#request("fetch", { ...parameters }, fetchReply, timeoutMs);
    return { ...reply, records: reply.records.map(storedRecordFromCbor) };
  }

  /**
   * Returns the latest committed record for a key in a compacted topic. Waits up to `waitMs` (10 seconds by default)
   * for the key index to catch up.
   */
  async getByKey({ topic, key, partition, waitMs }: GetByKeyParameters): Promise<FoundRecord> {
    const request = {
      topic,
      key,
      ...(partition === undefined ? {} : { partition }),
      ...(waitMs === undefined ? {} : { waitMs }),
    };
    const timeoutMs = this.#requestTimeoutMs + (waitMs ?? LIMITS.keyLookupWaitMsDefault);
    const { record, ...found } = await this.#request("getByKey", request, getByKeyReply, timeoutMs);
    return { ...found, record: record === null ? null : storedRecordFromCbor(record) };
  }

  /** Returns metadata for `topics`, or for all topics if omitted. An unknown topic is returned with an error code. */
  metadata(topics?: readonly string[]): Promise<MetadataReply> {
    return this.#request("metadata", topics === undefined ? {} : { topics }, metadataReply);
  }

  offsets(topic: string, partition: PartitionId, at: "earliest" | "latest" | TimestampMs): Promise<OffsetsReply> {
    return this.#request("offsets", { topic, partition, at }, offsetsReply);
  }

  createTopic(
    topic: string,
    options: { partitions?: number; replicas?: number; config?: Readonly<Record<string, string>> } = {},
  ): Promise<CreateTopicReply> {
    return this.#request("createTopic", { topic, ...options }, createTopicReply);
  }

  async deleteTopic(topic: string): Promise<void> {
    await this.#request("deleteTopic", { topic }, emptyReply);
  }

  async alterTopic(
    topic: string,
    change: { partitions?: number; config?: Readonly<Record<string, string | null>> },
  ): Promise<void> {
    await this.#request("alterTopic", { topic, ...change }, emptyReply);
  }

  describeTopic(topic: string): Promise<DescribeTopicReply> {
    return this.#request("describeTopic", { topic }, describeTopicReply);
  }

  async ping(): Promise<void> {
    await this.#request("ping", {}, emptyReply);
  }

  /** Closes the connection. In-flight requests fail with `closed`. Idempotent. */
  close(): void {
    this.#reconnects = false;
    this.#transport.close();
  }

  async #request<Schema extends z.ZodType>(
    name: MessageName,
    request: Payload,
    schema: Schema,
    timeoutMs: number = this.#requestTimeoutMs,
  ): Promise<z.output<Schema>> {
    const payload = await this.#transport.request(MESSAGE_TYPES[name], writePayload(request), timeoutMs);
    // A fetch reply can exceed the item limit of requests. Each item takes at least one byte, so the length is a safe
    // limit.
    return readPayload(payload, schema, payload.length);
  }
}

/**
 * Validates and converts a record of a fetch reply. Throws `invalid_request` if it is malformed, so that bad data from
 * the broker never reaches the application.
 */
export function storedRecordFromCbor(value: unknown): StoredRecord {
  const { offset, timestamp, key, value: content, headers } = Object(value) as Record<string, unknown>;
  if (
    isInteger(offset) && isInteger(timestamp) && isBytesOrNothing(key) && isBytesOrNothing(content) &&
    Array.isArray(headers)
  ) {
    return {
      offset,
      timestamp,
      key: key ?? null,
      value: content ?? null,
      headers: headers.length === 0 ? NO_HEADERS : headers.map(headerFromCbor),
    };
  }
  throw new SentinelError("invalid_request", "The broker sent a malformed record");
}

const NO_HEADERS: readonly RecordHeader[] = [];

function headerFromCbor(pair: unknown): RecordHeader {
  if (Array.isArray(pair) && pair.length === 2 && typeof pair[0] === "string" && isBytesOrNothing(pair[1])) {
    return { key: pair[0], value: pair[1] ?? null };
  }
  throw new SentinelError("invalid_request", "The broker sent a malformed record header");
}

function isInteger(value: unknown): value is number {
  return Number.isSafeInteger(value);
}

function isBytesOrNothing(value: unknown): value is Uint8Array | null | undefined {
  return value === undefined || value === null || isBytes(value);
}
