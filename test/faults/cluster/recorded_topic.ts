/** A topic with producers and consumers that write down all that they are told. */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { ClusterProcesses } from "../../processes/cluster_processes.ts";
import type { SeededRandom } from "../../seeded_random.ts";
import { IdempotentProducer } from "../idempotent_producer.ts";
import { describeAnomaly, findAnomalies, type HistoryEvent, type Poll, type Send } from "./history.ts";
import { KeyedProducer } from "./idempotency_key_producer.ts";
import { LeaderWatch } from "./leader_watch.ts";
import { PartitionConsumer } from "./partition_consumer.ts";
import { type ProducerCommand, ProducerProgram } from "./producer_program.ts";

const POLL_INTERVAL_MS = 5;
/** Clients that take all of the machine would measure themselves. */
const PACE_MS = 10;
const ANOMALIES_SHOWN = 10;
/** Clients that get nowhere for so long will not. Any election is long over by then, on a busy machine too. */
export const STUCK_MS_MAX = 60_000;

/** What a partition has told its producer. */
interface Progress {
  answers: number;
  /** The offset behind the last acknowledged record. */
  end: number;
  lastAnswerMs: number;
  longestGapMs: number;
}

/** For a cluster that asks: the operator's password for Kafka's protocol, a token for HTTP. */
export interface ClientSecrets {
  readonly password?: string;
  readonly token?: string;
}

export class RecordedTopic implements AsyncDisposable {
  readonly leaders: LeaderWatch;
  /** Other people's producers. They must not tell the application of any error. */
  readonly programs: ProducerProgram[] = [];
  readonly #name: string;
  readonly #password: string | undefined;
  readonly #progress: readonly Progress[];
  readonly #producers: readonly IdempotentProducer[];
  readonly #keyedProducers: readonly KeyedProducer[];
  readonly #consumers: PartitionConsumer[] = [];
  readonly #polls: Poll[] = [];
  readonly #producing: Promise<unknown>;
  readonly #consuming: Promise<unknown>[] = [];
  /** What a client has found wrong by itself. */
  #fault: unknown = null;

  /** Begins to produce, to each partition with a producer over Kafka's protocol and one over HTTP. The topic is there. */
  constructor(
    name: string,
    partitions: number,
    cluster: ClusterProcesses,
    random: SeededRandom,
    { password, token }: ClientSecrets,
  ) {
    this.#password = password;
    this.#name = name;
    this.leaders = new LeaderWatch(name, cluster.addresses, password);
    this.#progress = Array.from({ length: partitions }, () => ({
      answers: 0,
      end: 0,
      lastAnswerMs: performance.now(),
      longestGapMs: 0,
    }));
    this.#producers = this.#progress.map((progress, partition) =>
      new IdempotentProducer(`p${partition}`, {
        topic: name,
        partition,
        address: () => this.leaders.addressOf(partition),
        onAcknowledged: (offset, values) => noteAnswer(progress, offset + values.length),
        paceMs: PACE_MS,
        password,
      }, random)
    );
    this.#keyedProducers = this.#progress.map((progress, partition) =>
      new KeyedProducer(`h${partition}`, {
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
    this.leaders.onMoved.add((partition) => this.#producers[partition]!.reconnect());
    const producers = [...this.#producers, ...this.#keyedProducers];
    this.#producing = Promise.all(producers.map((producer) => this.#watched(producer.run())));
  }

  /** All that clients were told. */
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
      ...this.#keyedProducers.flatMap(({ records }, partition) =>
        records.map(({ value, offset }) => send(`h${partition}`, partition, [value], offset))
      ),
      ...this.#polls,
    ];
  }

  get retries(): number {
    return this.#producers.reduce((sum, { retries }) => sum + retries, 0);
  }

  /** A consumer of all partitions, from their beginnings. */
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
      this.leaders.onMoved.add((moved) => {
        if (moved === partition) reader.reconnect();
      });
      this.#consumers.push(reader);
      this.#consuming.push(this.#watched(reader.run()));
    }
  }

  /** Waits until each partition has given so many more answers: the cluster works, whatever was done to it. */
  async moreAnswers(count: number): Promise<void> {
    const goals = this.#progress.map(({ answers }) => answers + count);
    await this.until(
      () => goals.flatMap((goal, at) => this.#progress[at]!.answers < goal ? [at] : []),
      "producers get no answer",
    );
    const nowMs = performance.now();
    await this.until(
      () =>
        this.programs.flatMap((program, at) => program.isAnsweredSince(nowMs) || program.errors.length > 0 ? [] : [at]),
      "a client gets no answer",
    );
    this.#assertNoErrors();
  }

  /** Waits until a partition is led from another address. */
  async leaderMoved(partition: number, from: string): Promise<void> {
    await this.until(() => this.leaders.addressOf(partition) === from ? [partition] : [], "no other node leads");
  }

  /** The longest time in which a partition gave no answer since the last call. */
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

  /** Ends producing, reads all once more, and finds no anomaly in what clients were told, others too. How many records were sent. */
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

  /** Ends when every batch has its answer, and every consumer has read all of them. */
  async #finish(): Promise<void> {
    const partitions = this.#progress.length;
    for (const producer of [...this.#producers, ...this.#keyedProducers]) producer.stop();
    await this.until(
      () => [...this.#producers, ...this.#keyedProducers].flatMap(({ isDone }, at) => isDone ? [] : [at % partitions]),
      "producers get no answer",
    );
    await this.allRead();
  }

  /** Waits until every consumer has read what is acknowledged now. */
  async allRead(): Promise<void> {
    const ends = this.#progress.map(({ end }) => end);
    const partitions = ends.length;
    const isBehind = (reader: PartitionConsumer, at: number): boolean => reader.offset < ends[at % partitions]!;
    await this.until(
      () => this.#consumers.flatMap((reader, at) => isBehind(reader, at) ? [at % partitions] : []),
      "consumers do not get to the end",
    );
  }

  /** Ends all clients, whatever they wait for. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of [...this.#producers, ...this.#keyedProducers, ...this.#consumers]) client.close();
    this.leaders.close();
    for (const program of this.programs) await program[Symbol.asyncDispose]();
    await Promise.all([this.#producing, ...this.#consuming]);
  }

  /** Waits until no partition, or whatever else has these numbers, is missing any more. */
  async until(missing: () => readonly number[], what: string): Promise<void> {
    for (let waitedMs = 0; missing().length > 0; waitedMs += POLL_INTERVAL_MS) {
      if (this.#fault !== null) throw this.#fault;
      if (waitedMs > STUCK_MS_MAX) throw new Error(`unavailable: ${what}: ${missing().join(", ")}`);
      await pause(POLL_INTERVAL_MS);
    }
  }

  #assertNoErrors(): void {
    for (const { name, errors } of this.programs) assert.deepEqual(errors, [], `${name}: ${errors[0]}`);
  }

  #watched(running: Promise<void>): Promise<void> {
    return running.catch((thrown) => void (this.#fault ??= thrown));
  }
}

function noteAnswer(progress: Progress, end: number): void {
  const nowMs = performance.now();
  progress.longestGapMs = Math.max(progress.longestGapMs, nowMs - progress.lastAnswerMs);
  progress.lastAnswerMs = nowMs;
  progress.answers += 1;
  progress.end = Math.max(progress.end, end);
}
