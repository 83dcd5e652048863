/**
 * Known bug: only leaders expire idempotent producers, but the producer state of followers counts toward the node's
 * limit, so a cluster eventually rejects every new producer. A single node passes the same scenario.
 *
 * The test scales two limits down so that a "day" lasts 30 s of virtual time: producers expire after 20 s instead of
 * 24 h, and a node tracks 300 producers instead of 500,000.
 */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { type OperatedNode, OperatorFixture } from "../cluster/operator_fixture.ts";
import { sequencedBatch } from "../storage/log_fixture.ts";

const HOSTS = "n1,n2,n3";
const SETTINGS = { retentionCheckMs: 1_000 };
const DAY_MS = 30_000;

test("a cluster with a limit of 300 producers accepts 30 new producers every day", { todo: true }, async () => {
  const { producerIdExpirationMs, producerIdleMsMin, brokerProducersMax } = LIMITS;
  Object.assign(LIMITS, { producerIdExpirationMs: 20_000, producerIdleMsMin: 1_000, brokerProducersMax: 300 });
  try {
    const world = new OperatorFixture();
    const nodes: OperatedNode[] = Object.values(await world.bootstrap(HOSTS, SETTINGS)).slice(1);
    await world.done(nodes[0]!.broker.routed.createTopic("orders", { partitions: 3 }));
    await world.pass(2_000);
    let id = 0;
    const rejections: string[] = [];
    const runDay = async (name: string): Promise<void> => {
      const errors: string[] = [];
      for (let left = 30; left > 0; left--) {
        id += 1;
        for (const partition of [0, 1, 2]) {
          const batch = sequencedBatch(id, { id, sequence: 0 });
          const sent = nodes[0]!.broker.routed.produceBatch("orders", partition, batch, { acks: "all" });
          await world.done(sent).catch((error: Error) => errors.push(error.message));
        }
      }
      if (errors.length > 0) rejections.push(`${name}: ${errors.length} of 90 rejected: ${errors.at(-1)}`);
      await world.pass(DAY_MS);
    };
    for (let day = 1; day <= 7; day++) await runDay(`day ${day}`);
    for (const [index, node] of nodes.entries()) {
      nodes[index] = await world.serve(node.name, HOSTS, await world.stop(node), SETTINGS);
    }
    await world.pass(15_000);
    await runDay("after a rolling restart");
    await runDay("a day later");
    deepEqual(rejections, []);
  } finally {
    Object.assign(LIMITS, { producerIdExpirationMs, producerIdleMsMin, brokerProducersMax });
  }
});
