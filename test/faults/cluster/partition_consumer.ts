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
  /** Where the leader is now, `host:port`; null while there is none. */
  readonly address: () => string | null;
  /** The operator's, where the broker asks. */
  readonly password?: string | undefined;
  readonly onRecords: (records: readonly { readonly offset: number; readonly value: string }[]) => void;
}

/** Reads a partition from its beginning, and goes on with its next leader where it was. */
export class PartitionConsumer {
  readonly #target: ConsumerTarget;
  #connection: KafkaConnection | null = null;
  #isClosed = false;
  /** The next offset that it asks for. */
  offset = 0;

  constructor(target: ConsumerTarget) {
    this.#target = target;
  }

  /** Reads until it is closed. Fails when the log ends before what it has given already, or is damaged. */
  async run(): Promise<void> {
    while (!this.#isClosed) {
      const address = this.#target.address();
      const connection = address === null
        ? null
        : await KafkaConnection.open(address, this.#target.password).catch(() => null);
      this.#connection = connection;
      if (connection !== null && address === this.#target.address()) await this.#readOver(connection);
      connection?.close();
      await pause(RETRY_MS);
    }
  }

  /** The leader has moved. */
  reconnect(): void {
    this.#connection?.close();
  }

  close(): void {
    this.#isClosed = true;
    this.reconnect();
  }

  /** Until the connection fails, or the node leads no longer. */
  async #readOver(connection: KafkaConnection): Promise<void> {
    const { topic, partition } = this.#target;
    while (!this.#isClosed) {
      const partitions = [{ partition, fetchOffset: this.offset, partitionMaxBytes: FETCH_BYTES }];
      const topics = [{ topic, partitions }];
      const request = { maxWaitMs: FETCH_WAIT_MS, minBytes: 1, topics, forgottenTopicsData: [] };
      const response = await connection.call(fetchApi, FETCH_VERSION, request).catch(() => null);
      const answer = response?.responses[0]?.partitions[0];
      const isOut = answer?.errorCode === KAFKA_ERRORS.OFFSET_OUT_OF_RANGE;
      assert.ok(!isOut, `lost: ${topic}-${partition} ends before offset ${this.offset}, up to which it was read`);
      if (answer?.errorCode !== KAFKA_ERRORS.NONE) return;
      await this.#take(answer.records ?? new Uint8Array());
    }
  }

  async #take(bytes: Uint8Array): Promise<void> {
    const { topic, partition, onRecords } = this.#target;
    for (let at = 0; at < bytes.length;) {
      const batch = parseRecordBatch(bytes, at, { verifyCrc: true, batchBytesMax: FETCH_BYTES });
      assert.ok(!isBatchParseError(batch), `changed: ${topic}-${partition} has no whole batch behind ${this.offset}`);
      const plain = await decompressRecords(batch, currentPlatform().compression, LIMITS.decompressedBytesMax);
      const records = readRecords(batch, { from: this.offset, plain });
      assert.ok(
        !isRecordsDecodeError(records),
        `changed: ${topic}-${partition} has a bad batch at ${batch.baseOffset}`,
      );
      if (records.length > 0) {
        onRecords(records.map(({ offset, value }) => ({ offset, value: new TextDecoder().decode(value!) })));
      }
      this.offset = batch.lastOffset + 1;
      at += batch.sizeBytes;
    }
  }
}
