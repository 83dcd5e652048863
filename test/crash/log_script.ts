/** Drives a single partition log in a crash scenario. */
import { simulatedCompression } from "../../adapters/simulation/compression.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { compressBatch } from "../../src/records/compressed_batch.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { buildMarkerBatch } from "../../src/records/transaction_marker.ts";
import type { LogSettings, PartitionLog } from "../../src/storage/partition_log.ts";
import { digestOf } from "./ledger.ts";
import type { PartitionRef, ProduceRequested } from "./ledger.ts";
import { type HostedLog, LOG_SETTINGS, LOG_TOPIC, type LogHost, logSut, SEGMENTS_HOST } from "./log_sut.ts";
import { Script } from "./script.ts";
import { storedRecords, type SutFactory } from "./system_under_test.ts";

const PLACE: PartitionRef = { incarnation: 1, partition: 0 };

export class LogScript extends Script {
  readonly opens: SutFactory;
  readonly #settings: LogSettings;
  readonly #host: LogHost;
  #hosted!: HostedLog;

  constructor(seed: number, settings: Partial<LogSettings> = {}, host = SEGMENTS_HOST) {
    super(seed);
    this.opens = logSut(host);
    this.#settings = { ...LOG_SETTINGS, ...settings };
    this.#host = host;
  }

  get log(): PartitionLog {
    return this.#hosted.log;
  }

  /** Creates the log. Call it before `beginCrashes`. */
  async create(): Promise<void> {
    const state = { name: LOG_TOPIC, incarnation: 1, partitions: 1, config: {} };
    this.ledger.push({ kind: "topic requested", name: LOG_TOPIC, state }, { kind: "topic done", name: LOG_TOPIC });
    const { platform } = this.startProcess();
    await this.#host.create(platform);
    this.#hosted = await this.#host.open(platform, this.#settings);
  }

  /** Starts a new process on the disk that the previous one left. */
  async start(): Promise<void> {
    this.#hosted = await this.#host.open(this.startProcess().platform, this.#settings);
  }

  /** Appends one batch and resolves when it is durable. */
  async append(epoch: number, count = 1, valueBytes = 60): Promise<void> {
    await this.#append(epoch, this.records("one", count, valueBytes));
  }

  /** Like `append`, with explicit keys. For example, `a b-` is a record with key `a` and a tombstone for key `b`. */
  async appendKeyed(
    epoch: number,
    keys: string,
    options: { readonly isCompressed?: boolean; readonly producerId?: bigint } = {},
  ): Promise<void> {
    const records = keys.split(" ").map((key): RecordInput => {
      const [record] = this.records("one", 1, 40);
      const value = key.endsWith("-") ? null : record!.value;
      return { ...record!, key: new TextEncoder().encode(key.replace("-", "")), value };
    });
    await this.#append(epoch, records, options.isCompressed, options.producerId);
  }

  /** Appends one batch of an idempotent producer. */
  async appendSequenced(epoch: number, producerId: bigint, count = 1): Promise<void> {
    await this.#append(epoch, this.records("one", count, 60), false, producerId);
  }

  /**
   * Appends a marker (`7:commit`, `7:abort`) or a transactional batch of producer 7. The batch's value names the outcome
   * that the scenario will give it (`7:committed`, `7:aborted`), which the checks after a crash rely on.
   */
  async appendTransactional(epoch: number, step: string): Promise<void> {
    const [producer, text] = step.split(":") as [string, string];
    const producerId = BigInt(producer);
    const [record] = this.records(text, 1, 60);
    const batch = text === "commit" || text === "abort"
      ? buildMarkerBatch({ producerId, producerEpoch: 0, outcome: text }, record!.timestamp!)
      : buildRecordBatch([record!], { nowMs: 0, isTransactional: true, ...this.#sequenceOf(producerId) });
    const digests = storedRecords(batch, 0).map((stored) => digestOf(stored, epoch));
    const request: ProduceRequested = { kind: "produce requested", place: PLACE, connection: "one", digests };
    this.ledger.push(request);
    const { baseOffset } = this.log.appendAsLeader(batch, epoch);
    await this.log.flush();
    this.ledger.push({ kind: "produce acked", request, first: baseOffset });
  }

  async #append(
    epoch: number,
    records: readonly RecordInput[],
    isCompressed = false,
    producerId: bigint | null = null,
  ): Promise<void> {
    const digests = records.map((record) => digestOf({ ...record, timestamp: record.timestamp! }, epoch));
    const request: ProduceRequested = { kind: "produce requested", place: PLACE, connection: "one", digests };
    this.ledger.push(request);
    const plain = buildRecordBatch(records, { nowMs: 0, ...this.#sequenceOf(producerId) });
    const batch = isCompressed ? await compressBatch(plain, "snappy", simulatedCompression) : plain;
    const { baseOffset } = this.log.appendAsLeader(batch, epoch);
    await this.log.flush();
    this.ledger.push({ kind: "produce acked", request, first: baseOffset });
  }

  #sequenceOf(producerId: bigint | null) {
    if (producerId === null) return {};
    const last = this.log.producers.get(producerId, this.process.platform.clock.monotonicMs())?.batches.at(-1);
    return { producerId, producerEpoch: 0, baseSequence: (last?.lastSequence ?? -1) + 1 };
  }

  /**
   * Runs one compaction pass below `upTo`. Set `tombstonesExpired` if `nowMs` is past the delete horizon of earlier
   * passes.
   */
  async compact(nowMs: number, upTo: number, tombstonesExpired = false): Promise<void> {
    this.log.commitTo(upTo);
    this.ledger.push({ kind: "compaction requested", place: PLACE, upTo, tombstonesExpired });
    const tools = { compression: simulatedCompression, seed: [1, 2] as const };
    await this.log.compaction!.compact({ nowMs, upTo }, tools);
  }

  async truncate(boundary: number): Promise<void> {
    this.ledger.push({ kind: "truncate requested", place: PLACE, boundary });
    this.log.truncateFrom(boundary);
    await this.log.flushToSystem();
    await this.#hosted.sync();
    this.ledger.push({ kind: "truncate done", place: PLACE, boundary });
  }

  async trim(offset: number): Promise<void> {
    this.ledger.push({ kind: "start requested", place: PLACE, offset, isLimit: false });
    // The commit offset must be a batch boundary.
    const [last] = await this.log.read(Math.max(this.log.startOffset, offset - 1), {
      maxBytes: 1,
      upTo: this.log.endOffset,
    });
    this.log.commitTo(last?.endOffset ?? offset);
    await this.log.trimBefore(offset);
    this.ledger.push({ kind: "start reported", place: PLACE, offset });
  }

  /** Applies size-based retention, which may advance the log start offset up to `limit`. */
  async retain(retentionBytes: number, limit: number): Promise<void> {
    this.ledger.push({ kind: "start requested", place: PLACE, offset: limit, isLimit: true });
    this.log.commitTo(limit);
    this.log.configure({ ...this.#settings, retentionBytes });
    await this.log.applyRetention(0);
    this.log.configure(this.#settings);
    this.ledger.push({ kind: "start reported", place: PLACE, offset: this.log.startOffset });
  }

  async close(): Promise<void> {
    await this.#hosted.close();
  }
}
