import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { SentinelError } from "../../src/base/errors.ts";
import type { IdempotentResult, ProducerRecord } from "../../src/partitions/types.ts";
import { readRecords } from "../../src/records/read_records.ts";
import { fetchOne } from "../broker/broker_fixture.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";

const TOPIC = "orders";
const PARTITIONS = 2;
const FAILOVERS = bySize(2, 20, 200);
const CALLERS = 4;

/** Retries a request with an idempotency key on each node until it succeeds, like a client behind a load balancer. */
async function sendUntilStored(
  cluster: TestCluster,
  key: string,
  records: ProducerRecord[],
): Promise<IdempotentResult> {
  while (true) {
    for (const broker of cluster.brokers) {
      try {
        const result = await broker.produceIdempotent(TOPIC, key, records, { acks: "all" });
        if (result.outcomes.every(({ ok }) => ok)) return result;
      } catch (thrown) {
        if (!(thrown instanceof SentinelError)) throw thrown;
        assert.ok(thrown.definition.retryable, thrown.message);
      }
    }
    await sleep(5);
  }
}

/** Every record of a partition, as its value and `<partition>:<offset>`. */
async function readAll(cluster: TestCluster, partition: number): Promise<[string, string][]> {
  while (true) {
    for (const broker of cluster.brokers) {
      const fetched = await fetchOne(broker, TOPIC, partition);
      if (fetched.error !== undefined) continue;
      return fetched.batches.flatMap((batch) => {
        const records = readRecords(batch);
        assert.ok(Array.isArray(records));
        return records.map(({ value, offset }): [string, string] => [
          new TextDecoder().decode(value!),
          `${partition}:${offset}`,
        ]);
      });
    }
    await sleep(5);
  }
}

/** Returns a node other than `node` that considers itself the leader of partition 0, or null. */
function leaderOtherThan(cluster: TestCluster, node: number | null): number | null {
  for (const [at, broker] of cluster.brokers.entries()) {
    const leader = broker.describeTopic(TOPIC)?.partitions[0]?.leader;
    if (leader === at + 1 && leader !== node) return leader;
  }
  return null;
}

test("idempotency keys: a request is stored once and returns its offsets across leader failovers", async () => {
  await using cluster = await TestCluster.start();
  const random = new SeededRandom(7);
  await cluster.controller.createTopic(TOPIC, { partitions: PARTITIONS, config: { "max.message.bytes": "150" } });
  await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount(TOPIC) === PARTITIONS));
  const ackedOffsets = new Map<string, string>();
  let isOver = false;
  const call = async (name: string): Promise<void> => {
    for (let request = 0; !isOver; request += 1) {
      const texts = Array.from({ length: 1 + random.below(12) }, (_, at) => `${name}.${request}.${at}`);
      const records = texts.map((text) => ({
        record: { key: null, value: new TextEncoder().encode(text), headers: [] },
        partition: random.below(PARTITIONS),
      }));
      const { outcomes } = await sendUntilStored(cluster, `${name}-${request}`, records);
      for (const outcome of outcomes) {
        assert.ok(outcome.ok);
        const { partition, first } = outcome.ack;
        for (const [at, index] of outcome.indexes.entries()) {
          ackedOffsets.set(texts[index]!, `${partition}:${first + at}`);
        }
      }
    }
  };
  const calls = Promise.all(Array.from({ length: CALLERS }, (_, at) => call(String(at))));
  for (let failover = 0; failover < FAILOVERS; failover += 1) {
    const seen = ackedOffsets.size;
    await Promise.race([calls, cluster.until(() => ackedOffsets.size > seen + 40)]);
    await cluster.until(() => leaderOtherThan(cluster, null) !== null);
    const node = leaderOtherThan(cluster, null)!;
    if (random.below(2) === 0) {
      // The partitioned node keeps acting as the leader until it learns of its successor.
      for (const other of [1, 2, 3]) if (other !== node) cluster.peers.cut(node, other);
      await cluster.until(() => leaderOtherThan(cluster, node) !== null);
      cluster.peers.heal();
    } else {
      await cluster.crashNode(node, "lost", random);
      await cluster.startNode(node);
    }
  }
  isOver = true;
  await calls;
  const stored = new Map<string, string>();
  for (let partition = 0; partition < PARTITIONS; partition += 1) {
    for (const [text, location] of await readAll(cluster, partition)) {
      assert.ok(!stored.has(text), `${text} is stored twice`);
      stored.set(text, location);
    }
  }
  assert.deepEqual(new Map([...stored].sort()), new Map([...ackedOffsets].sort()));
});
