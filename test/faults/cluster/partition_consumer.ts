import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { LIMITS } from "../../../src/base/limits.ts";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { fetchApi } from "../../../src/protocols/kafka/wire/messages/fetch.ts";
import { decompressRecords } from "../../../src/records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../../src/records/read_records.ts";
import { isBatchParseError, parseRecordBatch } from "../../../src/records/record_batch.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { KafkaConnection } from "../kafka_connection.ts";

const FETCH_VERSION = 11;
const FETCH_BYTES = 1024 * 1024;
const FETCH_WAIT_MS = 500;
const RETRY_MS = 20;

export interface ConsumerTarget {
  readonly topic: string;
  readonly partition: number;
  /** Returns `host:port` of the current leader, or null if there is none. */
  readonly address: () => string | null;
  /** The admin password, if the broker requires authentication. */
  readonly password?: string | undefined;
  readonly onRecords: (records: readonly { readonly offset: number; readonly value: string }[]) => void;
}

/** Consumes a partition from the beginning. After a leader change it resumes at the same offset. */
export class PartitionConsumer {
  readonly #target: ConsumerTarget;
  #connection: KafkaConnection | null = null;
  #isClosed = false;
  /** The next offset to fetch. */
  offset = 0;

  constructor(target: ConsumerTarget) {
    this.#target = target;
  }

  /** Consumes until closed. Throws if the log ends before an offset that was already read, or if a batch is corrupt. */
  async run(): Promise<void> {
    while (!this.#isClosed) {
      const address = this.#target.address();
      const connection = address === null
        ? null
        : await KafkaConnection.open(address, this.#target.password).catch(() => null);
      this.#connection = connection;
      if (connection !== null && address === this.#target.address()) await this.#fetchLoop(connection);
      connection?.close();
      await pause(RETRY_MS);
    }
  }

  /** Call after a leader change. */
  reconnect(): void {
    this.#connection?.close();
  }

  close(): void {
    this.#isClosed = true;
    this.reconnect();
  }

  /**
   * Fetches until the connection fails or the node returns an error, for example because it is no longer the leader.
   */
  async #fetchLoop(connection: KafkaConnection): Promise<void> {
    const { topic, partition } = this.#target;
    while (!this.#isClosed) {
      const partitions = [{ partition, fetchOffset: this.offset, partitionMaxBytes: FETCH_BYTES }];
      const topics = [{ topic, partitions }];
      const request = { maxWaitMs: FETCH_WAIT_MS, minBytes: 1, topics, forgottenTopicsData: [] };
      const response = await connection.call(fetchApi, FETCH_VERSION, request).catch(() => null);
      const fetched = response?.responses[0]?.partitions[0];
      const isOutOfRange = fetched?.errorCode === KAFKA_ERRORS.OFFSET_OUT_OF_RANGE;
      assert.ok(
        !isOutOfRange,
        `lost: ${topic}-${partition} ends before offset ${this.offset}, which the consumer had reached`,
      );
      if (fetched?.errorCode !== KAFKA_ERRORS.NONE) return;
      await this.#consume(fetched.records ?? new Uint8Array());
    }
  }

  async #consume(bytes: Uint8Array): Promise<void> {
    const { topic, partition, onRecords } = this.#target;
    for (let at = 0; at < bytes.length;) {
      const batch = parseRecordBatch(bytes, at, { verifyCrc: true, batchBytesMax: FETCH_BYTES });
      assert.ok(!isBatchParseError(batch), `changed: ${topic}-${partition} has no valid batch at ${this.offset}`);
      const plain = await decompressRecords(batch, currentPlatform().compression, LIMITS.decompressedBytesMax);
      const records = readRecords(batch, { from: this.offset, plain });
      assert.ok(
        !isRecordsDecodeError(records),
        `changed: ${topic}-${partition} has an undecodable batch at ${batch.baseOffset}`,
      );
      if (records.length > 0) {
        onRecords(records.map(({ offset, value }) => ({ offset, value: new TextDecoder().decode(value!) })));
      }
      this.offset = batch.lastOffset + 1;
      at += batch.sizeBytes;
    }
  }
}
