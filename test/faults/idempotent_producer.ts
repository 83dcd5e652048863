/**
 * An idempotent producer that behaves like Kafka's clients. It keeps up to five sequenced batches in flight. After a
 * failure it resends all unacknowledged batches, in order, until the broker acknowledges them.
 */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { initProducerIdApi } from "../../src/protocols/kafka/wire/messages/init_producer_id.ts";
import { KAFKA_ERRORS } from "../../src/protocols/kafka/wire/error_codes.ts";
import { produceApi } from "../../src/protocols/kafka/wire/messages/produce.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { SeededRandom } from "../seeded_random.ts";
import { KafkaConnection } from "./kafka_connection.ts";

const IN_FLIGHT_MAX = 5;
const RECORDS_MAX = 4;
const VALUE_BYTES = 700;
const PRODUCE_VERSION = 9;
const RETRY_MS = 5;

export interface ProducedBatch {
  readonly sequence: number;
  readonly values: readonly string[];
  /** Whether the batch was sent at least once. */
  wasSent: boolean;
  /** The base offset, or null until the batch is acknowledged. */
  offset: number | null;
}

export interface ProducerTarget {
  readonly topic: string;
  readonly partition: number;
  /** Returns the broker's current `host:port`, or null if no broker is available. */
  readonly address: () => string | null;
  /** The admin password, if the broker requires authentication. */
  readonly password?: string | undefined;
  readonly onAcknowledged: (offset: number, values: readonly string[]) => void;
  /** Delay between new batches. Default: none. */
  readonly sendIntervalMs?: number;
}

export class IdempotentProducer {
  readonly #name: string;
  readonly #target: ProducerTarget;
  readonly #random: SeededRandom;
  #producerId = -1;
  #sequence = 0;
  /** In send order. */
  #unacknowledged: ProducedBatch[] = [];
  #connection: KafkaConnection | null = null;
  #isStopping = false;
  /** The number of times that a batch was resent. */
  retries = 0;
  /** In send order. */
  readonly batches: ProducedBatch[] = [];

  constructor(name: string, target: ProducerTarget, random: SeededRandom) {
    this.#name = name;
    this.#target = target;
    this.#random = random;
  }

  /** Produces until stopped and all batches are acknowledged. Throws if the broker returns a non-retriable error. */
  async run(): Promise<void> {
    while (!this.#isStopping || this.#unacknowledged.length > 0) {
      const address = this.#target.address();
      const connection = address === null
        ? null
        : await KafkaConnection.open(address, this.#target.password).catch(() => null);
      this.#connection = connection;
      // The address may have changed while connecting.
      if (connection !== null && address === this.#target.address()) await this.#produceLoop(connection);
      connection?.close();
      await pause(RETRY_MS);
    }
  }

  get values(): readonly string[] {
    return this.batches.flatMap(({ values }) => values);
  }

  /** Call after the broker's address has changed. Unacknowledged batches are resent to the new address. */
  reconnect(): void {
    this.#connection?.close();
  }

  /** True once the producer is stopped and all batches are acknowledged. */
  get isDone(): boolean {
    return this.#isStopping && this.#unacknowledged.length === 0;
  }

  /** Stops creating new batches. */
  stop(): void {
    this.#isStopping = true;
  }

  /** Stops, and abandons the unacknowledged batches. */
  close(): void {
    this.stop();
    this.#unacknowledged = [];
    this.reconnect();
  }

  /** Produces until the connection fails or nothing is left to send. */
  async #produceLoop(connection: KafkaConnection): Promise<void> {
    if (this.#producerId < 0) await this.#initProducerId(connection).catch(ignore);
    if (this.#producerId < 0) return;
    const { sendIntervalMs } = this.#target;
    let isBroken = false;
    const inFlight = new Set<Promise<void>>();
    const resend = [...this.#unacknowledged];
    while (!isBroken) {
      if (resend.length === 0 && sendIntervalMs !== undefined) await pause(sendIntervalMs);
      const batch = resend.shift() ?? this.#next();
      if (batch !== null) {
        const sent = this.#send(connection, batch).catch((thrown: unknown) => {
          if (thrown instanceof assert.AssertionError) throw thrown;
          isBroken = true;
        }).finally(() => inFlight.delete(sent));
        inFlight.add(sent);
      } else if (inFlight.size === 0) break;
      if (batch === null || inFlight.size >= IN_FLIGHT_MAX) await Promise.race(inFlight);
    }
    connection.close();
    await Promise.all(inFlight);
  }

  async #initProducerId(connection: KafkaConnection): Promise<void> {
    const request = { transactionalId: null, transactionTimeoutMs: 0 };
    const { errorCode, producerId } = await connection.call(initProducerIdApi, 4, request);
    if (errorCode === KAFKA_ERRORS.NONE) this.#producerId = producerId;
  }

  #next(): ProducedBatch | null {
    if (this.#isStopping || this.#unacknowledged.length >= IN_FLIGHT_MAX) return null;
    const from = this.#sequence;
    const count = 1 + this.#random.below(RECORDS_MAX);
    this.#sequence += count;
    const values = Array.from({ length: count }, (_, at) => `${this.#name} ${from + at} `.padEnd(VALUE_BYTES, "."));
    const batch: ProducedBatch = { sequence: from, values, wasSent: false, offset: null };
    this.#unacknowledged.push(batch);
    this.batches.push(batch);
    return batch;
  }

  async #send(connection: KafkaConnection, batch: ProducedBatch): Promise<void> {
    if (batch.wasSent) this.retries += 1;
    batch.wasSent = true;
    const { topic, partition, onAcknowledged } = this.#target;
    const inputs = batch.values.map((value) => ({ key: null, value: new TextEncoder().encode(value), headers: [] }));
    const producer = { producerId: BigInt(this.#producerId), producerEpoch: 0, baseSequence: batch.sequence };
    const { bytes } = buildRecordBatch(inputs, { nowMs: Date.now(), ...producer });
    const partitionData = [{ index: partition, records: bytes }];
    const request = { acks: -1, timeoutMs: 30_000, topicData: [{ name: topic, partitionData }] };
    const { responses } = await connection.call(produceApi, PRODUCE_VERSION, request);
    const { errorCode, baseOffset } = responses[0]!.partitionResponses[0]!;
    if (errorCode === KAFKA_ERRORS.NONE) {
      batch.offset = baseOffset;
      this.#unacknowledged = this.#unacknowledged.filter((other) => other !== batch);
      onAcknowledged(baseOffset, batch.values);
      return;
    }
    // OUT_OF_ORDER_SEQUENCE_NUMBER is expected for batches that follow a failed one. For the oldest unacknowledged
    // batch it means that the broker lost an acknowledged batch.
    const isFirst = this.#unacknowledged[0] === batch;
    const isFatal = errorCode === KAFKA_ERRORS.OUT_OF_ORDER_SEQUENCE_NUMBER ? isFirst : !RETRIABLE.has(errorCode);
    assert.ok(!isFatal, `lost: ${this.#name} was rejected at sequence ${batch.sequence} with error ${errorCode}`);
    throw new Error(`error ${errorCode}`);
  }
}

/** Errors that a broker may return during startup or shutdown. */
const RETRIABLE: ReadonlySet<number> = new Set([
  KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION,
  KAFKA_ERRORS.NOT_LEADER_OR_FOLLOWER,
  KAFKA_ERRORS.NOT_ENOUGH_REPLICAS,
  KAFKA_ERRORS.KAFKA_STORAGE_ERROR,
]);

function ignore(): void {}
