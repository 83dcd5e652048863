import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { SentinelError } from "../../src/base/errors.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { IDEMPOTENCY_TOPIC } from "../../src/metadata/internal_topics.ts";
import type { IdempotentResult, ProducerRecord } from "../../src/partitions/types.ts";
import { readRecords } from "../../src/records/read_records.ts";
import { fetchOne } from "../broker/broker_fixture.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";
import { TestLeaders } from "./flaky_partition_client.ts";

const TOPIC = "orders";
const PARTITIONS = 2;
const MOVES = bySize(2, 20, 200);
const CALLERS = 4;

/** Sends a request with a key to one node after another until it is answered, as a function behind a load balancer does. */
async function sendUntilStored(
  cluster: TestCluster,
  key: string,
  records: ProducerRecord[],
): Promise<IdempotentResult> {
  while (true) {
    for (const broker of cluster.brokers) {
      try {
        const answer = await broker.produceIdempotent(TOPIC, key, records, { acks: "all" });
        if (answer.outcomes.every(({ ok }) => ok)) return answer;
      } catch (thrown) {
        if (!(thrown instanceof SentinelError)) throw thrown;
        assert.ok(thrown.definition.retryable || thrown.code === "request_in_flight", thrown.message);
      }
    }
    await sleep(5);
  }
}

/** Every record of a partition, as text and place. */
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

/** Whom the other nodes hold for the coordinator of the keys. */
function coordinatorBut(cluster: TestCluster, node: number | null): number | null {
  for (const [at, broker] of cluster.brokers.entries()) {
    const coordinator = broker.coordinatorOfKey("key");
    if (coordinator === at + 1 && coordinator !== node) return coordinator;
  }
  return null;
}

test("a keyed request is stored once while its coordinator and its leaders move, and answered with where it is", async () => {
  await using cluster = await TestCluster.start();
  const random = new SeededRandom(7);
  const leaders = new TestLeaders(cluster, random);
  const reach = (broker: Broker): void => void (broker.partitionClient = leaders);
  cluster.brokers.forEach(reach);
  await cluster.controller.createTopic(TOPIC, { partitions: PARTITIONS, config: { "max.message.bytes": "150" } });
  await cluster.until(() =>
    cluster.brokers.every((broker) =>
      broker.partitionCount(TOPIC) === PARTITIONS && broker.partitionCount(IDEMPOTENCY_TOPIC) === 1
    )
  );
  const answers = new Map<string, string>();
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
        for (const [at, index] of outcome.indexes.entries()) answers.set(texts[index]!, `${partition}:${first + at}`);
      }
    }
  };
  const calls = Promise.all(Array.from({ length: CALLERS }, (_, at) => call(String(at))));
  for (let move = 0; move < MOVES; move += 1) {
    const seen = answers.size;
    await Promise.race([calls, cluster.until(() => answers.size > seen + 40)]);
    await cluster.until(() => coordinatorBut(cluster, null) !== null);
    const node = coordinatorBut(cluster, null)!;
    if (random.below(2) === 0) {
      // It goes on as if it coordinated, until it hears of the next one.
      for (const other of [1, 2, 3]) if (other !== node) cluster.peers.cut(node, other);
      await cluster.until(() => coordinatorBut(cluster, node) !== null);
      cluster.peers.heal();
    } else {
      await cluster.crashNode(node, "lost", random);
      reach(await cluster.startNode(node));
    }
  }
  isOver = true;
  await calls;
  const stored = new Map<string, string>();
  for (let partition = 0; partition < PARTITIONS; partition += 1) {
    for (const [text, place] of await readAll(cluster, partition)) {
      assert.ok(!stored.has(text), `${text} is stored twice`);
      stored.set(text, place);
    }
  }
  assert.deepEqual(new Map([...stored].sort()), new Map([...answers].sort()));
  assert.ok(leaders.lostAnswers > 0);
});
