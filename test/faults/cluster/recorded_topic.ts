/** A topic with producers and consumers that record every response in a history. */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { ClusterProcesses } from "../../processes/cluster_processes.ts";
import type { SeededRandom } from "../../seeded_random.ts";
import { IdempotentProducer } from "../idempotent_producer.ts";
import { describeAnomaly, findAnomalies, type HistoryEvent, type Poll, type Send } from "./history.ts";
import { IdempotencyKeyProducer } from "./idempotency_key_producer.ts";
import { LeaderWatch } from "./leader_watch.ts";
import { PartitionConsumer } from "./partition_consumer.ts";
import { type ProducerCommand, ProducerProgram } from "./producer_program.ts";

const POLL_INTERVAL_MS = 5;
/** Throttles the producers. If they saturated the CPU, the test would measure the clients instead of the cluster. */
const SEND_INTERVAL_MS = 10;
const ANOMALIES_SHOWN = 10;
/**
 * Clients that make no progress for this long are considered stuck. Any election finishes much sooner, even on a loaded
 * host.
 */
export const STUCK_MS_MAX = 60_000;

/** Acknowledgement statistics of one partition. */
interface Progress {
  acks: number;
  /** The offset after the last acknowledged record. */
  end: number;
  lastAckMs: number;
  longestGapMs: number;
}

/**
 * Credentials for a cluster that requires authentication: the admin password for the Kafka protocol, a token for HTTP.
 */
export interface ClientCredentials {
  readonly password?: string;
  readonly token?: string;
}

export class RecordedTopic implements AsyncDisposable {
  readonly leaders: LeaderWatch;
  /** Third-party producers. They must not report any error to the application. */
  readonly programs: ProducerProgram[] = [];
  readonly #name: string;
  readonly #password: string | undefined;
  readonly #progress: readonly Progress[];
  readonly #producers: readonly IdempotentProducer[];
  readonly #httpProducers: readonly IdempotencyKeyProducer[];
  readonly #consumers: PartitionConsumer[] = [];
  readonly #polls: Poll[] = [];
  readonly #producing: Promise<unknown>;
  readonly #consuming: Promise<unknown>[] = [];
  /** The first error that a client threw. */
  #clientError: unknown = null;

  /** Starts one Kafka producer and one HTTP producer per partition. The topic must already exist. */
  constructor(
    name: string,
    partitions: number,
    cluster: ClusterProcesses,
    random: SeededRandom,
    { password, token }: ClientCredentials,
  ) {
    this.#password = password;
    this.#name = name;
    this.leaders = new LeaderWatch(name, cluster.addresses, password);
    this.#progress = Array.from({ length: partitions }, () => ({
      acks: 0,
      end: 0,
      lastAckMs: performance.now(),
      longestGapMs: 0,
    }));
    this.#producers = this.#progress.map((progress, partition) =>
      new IdempotentProducer(`p${partition}`, {
        topic: name,
        partition,
        address: () => this.leaders.addressOf(partition),
        onAcknowledged: (offset, values) => recordAck(progress, offset + values.length),
        sendIntervalMs: SEND_INTERVAL_MS,
        password,
      }, random)
    );
    this.#httpProducers = this.#progress.map((progress, partition) =>
      new IdempotencyKeyProducer(`h${partition}`, {
        topic: name,
        partition,
        url: () => {
          const { process, options } = random.pick(cluster.nodes);
          return process.http.replace("0.0.0.0", options.host);
        },
        token,
        onAcknowledged: (offset) => progress.end = Math.max(progress.end, offset + 1),
      }, random)
    );
    this.leaders.onLeaderChange.add((partition) => this.#producers[partition]!.reconnect());
    const producers = [...this.#producers, ...this.#httpProducers];
    this.#producing = Promise.all(producers.map((producer) => this.#watched(producer.run())));
  }

  /** All sends and polls of the built-in clients. */
  get history(): readonly HistoryEvent[] {
    const send = (producer: string, partition: number, values: readonly string[], offset: number | null): Send => ({
      kind: "send",
      producer,
      partition: `${this.#name}-${partition}`,
      values,
      outcome: offset ?? "unknown",
    });
    return [
      ...this.#producers.flatMap(({ batches }, partition) =>
        batches.map(({ values, offset }) => send(`p${partition}`, partition, values, offset))
      ),
      ...this.#httpProducers.flatMap(({ records }, partition) =>
        records.map(({ value, offset }) => send(`h${partition}`, partition, [value], offset))
      ),
      ...this.#polls,
    ];
  }

  get retries(): number {
    return this.#producers.reduce((sum, { retries }) => sum + retries, 0);
  }

  /** Starts a consumer that reads all partitions from the beginning. */
  consume(consumer: string): void {
    for (const partition of this.#progress.keys()) {
      const reader = new PartitionConsumer({
        topic: this.#name,
        partition,
        address: () => this.leaders.addressOf(partition),
        password: this.#password,
        onRecords: (records) =>
          this.#polls.push({ kind: "poll", consumer, partition: `${this.#name}-${partition}`, records }),
      });
      this.leaders.onLeaderChange.add((moved) => {
        if (moved === partition) reader.reconnect();
      });
      this.#consumers.push(reader);
      this.#consuming.push(this.#watched(reader.run()));
    }
  }

  /** Waits for `count` more acknowledgements from each partition, which shows that the cluster is available. */
  async waitForAcks(count: number): Promise<void> {
    const goals = this.#progress.map(({ acks }) => acks + count);
    await this.until(
      () => goals.flatMap((goal, at) => this.#progress[at]!.acks < goal ? [at] : []),
      "producers receive no acknowledgements",
    );
    const nowMs = performance.now();
    await this.until(
      () =>
        this.programs.flatMap((program, at) => program.hasAcksSince(nowMs) || program.errors.length > 0 ? [] : [at]),
      "a third-party producer receives no acknowledgements",
    );
    this.#assertNoErrors();
  }

  /** Waits until the leader of `partition` is no longer at the address `from`. */
  async waitForNewLeader(partition: number, from: string): Promise<void> {
    await this.until(
      () => this.leaders.addressOf(partition) === from ? [partition] : [],
      "no other node became leader",
    );
  }

  /** Returns and resets the longest interval between two acknowledgements of the partition. */
  takeGapMs(partition: number): number {
    const progress = this.#progress[partition]!;
    const gapMs = progress.longestGapMs;
    progress.longestGapMs = 0;
    return gapMs;
  }

  produceWith(command: ProducerCommand, addresses: readonly string[]): void {
    const onAcknowledged = (partition: number, offset: number): void => {
      const progress = this.#progress[partition]!;
      progress.end = Math.max(progress.end, offset + 1);
    };
    const partitions = this.#progress.length;
    this.programs.push(new ProducerProgram(command, { addresses, topic: this.#name, partitions, onAcknowledged }));
  }

  /**
   * Stops producing, reads the whole topic again, and asserts that the history of all clients, including third-party
   * ones, has no anomalies. Returns the number of records sent.
   */
  async check(): Promise<number> {
    for (const program of this.programs) await program.finish();
    this.#assertNoErrors();
    this.consume("late");
    await this.#finish();
    const history = [...this.history, ...this.programs.flatMap(({ sends }) => sends)];
    const anomalies = findAnomalies(history);
    const shown = anomalies.slice(0, ANOMALIES_SHOWN).map(describeAnomaly).join("\n");
    assert.equal(anomalies.length, 0, `${anomalies.length} anomalies:\n${shown}`);
    return history.reduce((sum, event) => event.kind === "send" ? sum + event.values.length : sum, 0);
  }

  /** Stops the producers, and waits until every batch is acknowledged and read by every consumer. */
  async #finish(): Promise<void> {
    const partitions = this.#progress.length;
    for (const producer of [...this.#producers, ...this.#httpProducers]) producer.stop();
    await this.until(
      () => [...this.#producers, ...this.#httpProducers].flatMap(({ isDone }, at) => isDone ? [] : [at % partitions]),
      "producers receive no acknowledgements",
    );
    await this.waitForConsumers();
  }

  /** Waits until every consumer has read all records acknowledged so far. */
  async waitForConsumers(): Promise<void> {
    const ends = this.#progress.map(({ end }) => end);
    const partitions = ends.length;
    const isBehind = (reader: PartitionConsumer, at: number): boolean => reader.offset < ends[at % partitions]!;
    await this.until(
      () => this.#consumers.flatMap((reader, at) => isBehind(reader, at) ? [at % partitions] : []),
      "consumers do not reach the end of the log",
    );
  }

  /** Closes all clients and abandons their pending requests. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of [...this.#producers, ...this.#httpProducers, ...this.#consumers]) client.close();
    this.leaders.close();
    for (const program of this.programs) await program[Symbol.asyncDispose]();
    await Promise.all([this.#producing, ...this.#consuming]);
  }

  /**
   * Waits until `missing` returns no more partition or client indexes. Throws if a client fails or the wait times out.
   */
  async until(missing: () => readonly number[], description: string): Promise<void> {
    for (let waitedMs = 0; missing().length > 0; waitedMs += POLL_INTERVAL_MS) {
      if (this.#clientError !== null) throw this.#clientError;
      if (waitedMs > STUCK_MS_MAX) throw new Error(`unavailable: ${description}: ${missing().join(", ")}`);
      await pause(POLL_INTERVAL_MS);
    }
  }

  #assertNoErrors(): void {
    for (const { name, errors } of this.programs) assert.deepEqual(errors, [], `${name}: ${errors[0]}`);
  }

  #watched(running: Promise<void>): Promise<void> {
    return running.catch((thrown) => void (this.#clientError ??= thrown));
  }
}

function recordAck(progress: Progress, end: number): void {
  const nowMs = performance.now();
  progress.longestGapMs = Math.max(progress.longestGapMs, nowMs - progress.lastAckMs);
  progress.lastAckMs = nowMs;
  progress.acks += 1;
  progress.end = Math.max(progress.end, end);
}
