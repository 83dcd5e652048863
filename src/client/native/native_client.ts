/** What applications and the CLI use to speak native frames with a broker. */
import type { z } from "zod";
import { SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId, ProducerId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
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
import { type Ask, ClusterAdmin, GroupClient } from "./group_client.ts";
import { type ConnectionHooks, type OpenedPipe, ReconnectingTransport } from "./reconnecting_transport.ts";
import { type Credentials, SecurityAdmin } from "./security_admin.ts";
import { SocketTransport, type Transport } from "./transport.ts";

export interface NativeClientOptions {
  /** Encrypts the connection. The broker must prove that it is the host of its address. */
  readonly tls?: ClientTls;
  /** Name and version of the program, for the broker's log. */
  readonly clientName?: string;
  /** How long a request may take; a fetch has its own wait on top. Default 10 s. */
  readonly requestTimeoutMs?: number;
  /** With it a connection that is lost is made again, for ever; see `ReconnectingTransport`. */
  readonly lasting?: ConnectionHooks;
  /** The client's credentials. They are not sent to a broker that needs none. */
  readonly credentials?: Credentials;
}

export interface ProduceParameters {
  readonly topic: string;
  /** None: the broker picks one, for the whole call. */
  readonly partition?: PartitionId;
  /** Default "all". */
  readonly acks?: "all" | "leader" | "none";
}

/** Lets the broker recognise the records of a repeated request. */
export interface RecordsProducer {
  readonly id: ProducerId;
  /** The sequence of the next record in each partition that the producer has written to; 0 in the others. */
  readonly sequences: ReadonlyMap<PartitionId, number>;
}

export interface FetchParameters {
  readonly topic: string;
  /** Fails with `topic_id_mismatch` when the topic has another id: it was deleted and made again. */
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
  /** To name in the next fetch, which then reads nothing of another topic with the same name. */
  readonly topicId?: string | undefined;
  /** The offset to ask for next. */
  readonly next: Offset;
  readonly highWatermark: Offset;
  readonly logStart: Offset;
}

export interface GetByKeyParameters {
  readonly topic: string;
  readonly key: Uint8Array;
  /** None: the one that the broker's partitioner gives to the key. */
  readonly partition?: PartitionId;
  readonly waitMs?: number;
}

export interface FoundRecord {
  readonly partition: PartitionId;
  /** The result is true as of it. */
  readonly highWatermark: Offset;
  /** Null: no record below `highWatermark` has the key, or the newest one deletes it. */
  readonly record: StoredRecord | null;
}

const REQUEST_TIMEOUT_MS = 10_000;

/**
 * Connects and says hello. Fails with the network's `PlatformError`, or with the broker's own error when the two have
 * no version in common.
 */
export async function connectNative(
  network: Network,
  clock: Clock,
  address: Address,
  options: NativeClientOptions = {},
): Promise<NativeClient> {
  const open = async (): Promise<OpenedPipe> => {
    const pipe = new SocketTransport(await network.connect(address, options.tls), clock);
    try {
      const { clusterId } = await introduce(new NativeClient(pipe, clock, options), options);
      return { pipe, clusterId };
    } catch (thrown) {
      pipe.close();
      throw thrown;
    }
  };
  const opened = await open();
  const { lasting } = options;
  const pipe = lasting === undefined ? opened.pipe : new ReconnectingTransport(opened, open, clock, lasting);
  return new NativeClient(pipe, clock, options);
}

/** Says hello, and signs in where the broker asks for it. */
async function introduce(client: NativeClient, options: NativeClientOptions): Promise<HelloReply> {
  const { clientName = "sentinel-client", credentials } = options;
  const hello = await client.hello(clientName);
  if (!hello.authRequired || credentials === undefined) return hello;
  if ("token" in credentials) return await client.hello(clientName, credentials.token);
  await client.access.openSaslSession(credentials);
  return await client.hello(clientName);
}

/**
 * One connection to one broker. Calls may overlap; those that produce reach the broker in the order of the calls. Every
 * method fails with the broker's `SentinelError`, with `timed_out`, or with a `PlatformError` when the connection is
 * gone. It then stays gone, unless the client is a lasting one.
 */
export class NativeClient {
  readonly #pipe: Transport;
  readonly #clock: Clock;
  readonly #requestTimeoutMs: number;
  readonly groups: GroupClient;
  readonly access: SecurityAdmin;
  readonly placement: ClusterAdmin;
  #hasImmutableRecords: boolean;

  constructor(pipe: Transport, clock: Clock, options: NativeClientOptions) {
    this.#pipe = pipe;
    this.#clock = clock;
    this.#hasImmutableRecords = options.lasting !== undefined;
    this.#requestTimeoutMs = options.requestTimeoutMs ?? REQUEST_TIMEOUT_MS;
    const ask: Ask = (name, request, schema, waitMs = 0) =>
      this.#ask(name, request, schema, this.#requestTimeoutMs + waitMs);
    this.groups = new GroupClient(ask);
    this.access = new SecurityAdmin(ask);
    this.placement = new ClusterAdmin(ask);
  }

  /** A lost connection will be made again: it makes sense to send once more what failed with it. */
  get hasImmutableRecords(): boolean {
    return this.#hasImmutableRecords;
  }

  /** False while a lasting client waits for its broker. */
  get isConnected(): boolean {
    return this.#pipe.isConnected;
  }

  hello(clientName: string, token?: string): Promise<HelloReply> {
    return this.#ask("hello", { versions: PROTOCOL_VERSIONS, client: clientName, token }, helloReply);
  }

  /** Records as one Kafka batch, built here: at least one, and together at most the topic's `max.message.bytes`. */
  produce(parameters: ProduceParameters, records: readonly RecordInput[]): Promise<ProduceReply> {
    if (records.length === 0) return Promise.reject(new SentinelError("invalid_request", "There is no record to send"));
    return this.produceBatch(parameters, buildRecordBatch(records, { nowMs: this.#clock.nowMs() }));
  }

  produceBatch(parameters: ProduceParameters, batch: RecordBatch): Promise<ProduceReply> {
    return this.#ask("produce", { ...parameters, batch: batch.bytes }, produceReply);
  }

  /**
   * Records as maps, each with a partition of its own if it has one: the broker's partitioner sees the keys. With a
   * producer a request that is sent again is stored once, if those of one partition fit into one batch.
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
    const claim = producer === undefined
      ? {}
      : { producer: { id: Number(producer.id), sequences: [...producer.sequences].map((pair) => [...pair]) } };
    return this.#ask("produce", { ...parameters, ...claim, records: list }, produceReply);
  }

  /** An id for batches that are to be stored once, also when they are sent again. Its first epoch and sequences are 0. */
  async allocateProducerId(): Promise<ProducerId> {
    return BigInt((await this.#ask("allocateProducerId", {}, allocateProducerIdReply)).producerId);
  }

  async fetch(parameters: FetchParameters): Promise<FetchedRecords> {
    const timeoutMs = this.#requestTimeoutMs + (parameters.waitMs ?? 0);
    const reply = await this.#ask("fetch", { ...parameters }, fetchReply, timeoutMs);
    return { ...reply, records: reply.records.map(storedRecordFromCbor) };
  }

  /** The newest committed record of a key in a compacted topic. Waits up to `waitMs` (10 s) for an index that is behind. */
  async getByKey({ topic, key, partition, waitMs }: GetByKeyParameters): Promise<FoundRecord> {
    const request = {
      topic,
      key,
      ...(partition === undefined ? {} : { partition }),
      ...(waitMs === undefined ? {} : { waitMs }),
    };
    const timeoutMs = this.#requestTimeoutMs + (waitMs ?? LIMITS.keyLookupWaitMsDefault);
    const { record, ...found } = await this.#ask("getByKey", request, getByKeyReply, timeoutMs);
    return { ...found, record: record === null ? null : storedRecordFromCbor(record) };
  }

  /** All topics when none is named. A topic that does not exist comes with its error's code. */
  metadata(topics?: readonly string[]): Promise<MetadataReply> {
    return this.#ask("metadata", topics === undefined ? {} : { topics }, metadataReply);
  }

  offsets(topic: string, partition: PartitionId, at: "earliest" | "latest" | TimestampMs): Promise<OffsetsReply> {
    return this.#ask("offsets", { topic, partition, at }, offsetsReply);
  }

  createTopic(
    topic: string,
    options: { partitions?: number; replicas?: number; config?: Readonly<Record<string, string>> } = {},
  ): Promise<CreateTopicReply> {
    return this.#ask("createTopic", { topic, ...options }, createTopicReply);
  }

  async deleteTopic(topic: string): Promise<void> {
    await this.#ask("deleteTopic", { topic }, emptyReply);
  }

  async alterTopic(
    topic: string,
    change: { partitions?: number; config?: Readonly<Record<string, string | null>> },
  ): Promise<void> {
    await this.#ask("alterTopic", { topic, ...change }, emptyReply);
  }

  describeTopic(topic: string): Promise<DescribeTopicReply> {
    return this.#ask("describeTopic", { topic }, describeTopicReply);
  }

  async ping(): Promise<void> {
    await this.#ask("ping", {}, emptyReply);
  }

  /** Requests under way fail with `closed`. Idempotent. */
  close(): void {
    this.#hasImmutableRecords = false;
    this.#pipe.close();
  }

  async #ask<Schema extends z.ZodType>(
    name: MessageName,
    request: Payload,
    schema: Schema,
    timeoutMs: number = this.#requestTimeoutMs,
  ): Promise<z.output<Schema>> {
    const payload = await this.#pipe.request(MESSAGE_TYPES[name], writePayload(request), timeoutMs);
    // A full fetch has more items than a request may; an item takes a byte at least, so the frame bounds them.
    return readPayload(payload, schema, payload.length);
  }
}

/**
 * A record of a fetch reply. The broker is not trusted blindly: a map of another form fails with `invalid_request`
 * instead of reaching the application.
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
  throw new SentinelError("invalid_request", "The broker sent a record that is not one");
}

const NO_HEADERS: readonly RecordHeader[] = [];

function headerFromCbor(pair: unknown): RecordHeader {
  if (Array.isArray(pair) && pair.length === 2 && typeof pair[0] === "string" && isBytesOrNothing(pair[1])) {
    return { key: pair[0], value: pair[1] ?? null };
  }
  throw new SentinelError("invalid_request", "The broker sent a record header that is not one");
}

function isInteger(value: unknown): value is number {
  return Number.isSafeInteger(value);
}

function isBytesOrNothing(value: unknown): value is Uint8Array | null | undefined {
  return value === undefined || value === null || value instanceof Uint8Array;
}
