/**
 * Runs `kill -9` while idempotent producers retry until acknowledged. Every record must be stored exactly once, in
 * order.
 */
import assert from "node:assert/strict";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { type BrokerProcess, startBroker } from "../processes/broker_process.ts";
import { readPartition } from "../processes/ledger.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { Fault, FaultRun, FaultStats } from "./fault.ts";
import { IdempotentProducer } from "./idempotent_producer.ts";

/** One single-partition topic per storage engine. */
const TOPICS = [{ topic: "orders", engine: "log" }, { topic: "orders-in-the-tree", engine: "lsm" }] as const;
const PRODUCERS = 4;
/** Cycles after which a fresh data directory is used, because verification reads all records. */
const CYCLES_PER_DIRECTORY = 25;
const RECORDS_MIN = 40;
const RECORDS_SPREAD = 400;

/** Each cycle starts the broker, lets the producers resume and produce more records, and kills the broker. */
export const idempotentKills: Fault = {
  name: "idempotent",
  summary: "kill -9 under idempotent Kafka producers: each record is stored exactly once, in order",
  cycles: 100,
  async run({ kind, cycles, seed, onProgress }: FaultRun): Promise<FaultStats> {
    const random = new SeededRandom(seed);
    let records = 0;
    let retries = 0;
    for (let done = 0; done < cycles;) {
      await using directory = await createTemporaryDirectory();
      const count = Math.min(CYCLES_PER_DIRECTORY, cycles - done);
      const run = new Run(random);
      for (let cycle = 0; cycle < count; cycle++) {
        await using broker = await startBroker({ kind, dataPath: directory.path });
        if (cycle === 0) await createTopics(broker);
        await run.produceUntilKilled(broker, RECORDS_MIN + random.below(RECORDS_SPREAD));
        done += 1;
        onProgress(done, `${records + run.acknowledged} records acknowledged`);
      }
      await using broker = await startBroker({ kind, dataPath: directory.path });
      await run.finish(broker);
      records += run.acknowledged;
      retries += run.retries;
    }
    assert.ok(retries > 0, "no batch was retried, so deduplication was not tested");
    return { kills: cycles, records, retries, lost: 0, duplicates: 0 };
  },
};

async function createTopics(broker: BrokerProcess): Promise<void> {
  const client = await broker.connect();
  for (const { topic, engine } of TOPICS) {
    // Use the minimum segment size, because producer state must survive a segment roll.
    const config = { "segment.bytes": "1048576", "storage.engine": engine };
    await client.createTopic(topic, { partitions: 1, config });
  }
  client.close();
}

class Run {
  readonly #producers: IdempotentProducer[];
  readonly #ended: Promise<unknown>;
  readonly #offsets = new Map<string, string>();
  #address: string | null = null;
  #onAcknowledged: () => void = () => {};
  acknowledged = 0;

  constructor(random: SeededRandom) {
    this.#producers = Array.from({ length: PRODUCERS }, (_, number) => {
      const { topic } = TOPICS[number % TOPICS.length]!;
      return new IdempotentProducer(`p${number}`, {
        topic,
        partition: 0,
        address: () => this.#address,
        onAcknowledged: (offset, values) => this.#recordAck(topic, offset, values),
      }, random);
    });
    this.#ended = Promise.all(this.#producers.map((producer) => producer.run()));
    // A failure is reported where `#ended` is awaited.
    this.#ended.catch(() => {});
  }

  get retries(): number {
    return this.#producers.reduce((sum, { retries }) => sum + retries, 0);
  }

  async produceUntilKilled(broker: BrokerProcess, count: number): Promise<void> {
    const goal = this.acknowledged + count;
    const reached = new Promise<void>((resolve) => {
      this.#onAcknowledged = () => {
        if (this.acknowledged >= goal) resolve();
      };
    });
    this.#address = broker.binary;
    // A producer that fails aborts the run.
    await Promise.race([reached, this.#ended]);
    this.#address = null;
    await broker.kill();
  }

  /**
   * Waits until all batches are acknowledged, then verifies that the log contains exactly the records that were sent.
   */
  async finish(broker: BrokerProcess): Promise<void> {
    this.#address = broker.binary;
    for (const producer of this.#producers) producer.stop();
    await this.#ended;
    const client = await broker.connect();
    for (const [at, { topic }] of TOPICS.entries()) {
      const found = (await readPartition(client, topic, 0)).map(({ value }) =>
        new TextDecoder().decode(value ?? new Uint8Array())
      );
      for (const [location, value] of this.#offsets) {
        const [of, offset] = location.split(":");
        if (of === topic) {
          assert.equal(found[Number(offset)], value, `changed: ${location} differs from the acknowledged record`);
        }
      }
      const senders = this.#producers.filter((_, number) => number % TOPICS.length === at);
      for (const { values } of senders) this.#compare(topic, values, found);
      const sent = senders.reduce((sum, { values }) => sum + values.length, 0);
      assert.equal(
        found.length,
        sent,
        `phantom: ${topic} has ${found.length} records, ${sent} were sent`,
      );
    }
    client.close();
  }

  #compare(topic: string, values: readonly string[], found: readonly string[]): void {
    const sent = new Set(values);
    const stored = found.filter((value) => sent.has(value));
    assert.equal(
      new Set(stored).size,
      stored.length,
      `duplicate: the ${stored.length} records in ${topic} are not all distinct`,
    );
    assert.equal(
      stored.length,
      values.length,
      `lost: ${values.length} were acknowledged, ${stored.length} are in ${topic}`,
    );
    const wrong = stored.findIndex((value, at) => value !== values[at]);
    assert.equal(wrong, -1, `reordered: ${stored[wrong]?.slice(0, 20)} in ${topic}`);
  }

  #recordAck(topic: string, offset: number, values: readonly string[]): void {
    for (const [at, value] of values.entries()) {
      const location = `${topic}:${offset + at}`;
      assert.equal(this.#offsets.get(location), undefined, `duplicate: ${location} was acknowledged twice`);
      this.#offsets.set(location, value);
    }
    this.acknowledged += values.length;
    this.#onAcknowledged();
  }
}
