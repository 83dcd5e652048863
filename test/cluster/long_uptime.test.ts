/** Verifies that state does not grow without limit on leaders or followers. */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { overrideLimits } from "../override_limits.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";
import { sequencedBatch } from "../storage/log_fixture.ts";

const HOSTS = "n1,n2,n3";
const SETTINGS = { retentionCheckMs: 1_000 };
const DAY_MS = 6_000;

test("a cluster with a limit of 30 producers accepts 3 new producers every day", async () => {
  // A "day" lasts 6 s here.
  using _ = overrideLimits({ producerIdExpirationMs: 4_000, producerIdleMsMin: 1_000, brokerProducersMax: 30 });
  const world = new OperatorFixture();
  const nodes: OperatedNode[] = Object.values(await world.bootstrap(HOSTS, SETTINGS)).slice(1);
  await world.done(nodes[0]!.broker.routed.createTopic("orders", { partitions: 3 }));
  await world.pass(2_000);
  let id = 0;
  const rejections: string[] = [];
  const runDay = async (name: string): Promise<void> => {
    const errors: string[] = [];
    for (let left = 3; left > 0; left--) {
      id += 1;
      for (const partition of [0, 1, 2]) {
        const batch = sequencedBatch(id, { id, sequence: 0 });
        const sent = nodes[0]!.broker.routed.produceBatch("orders", partition, batch, { acks: "all" });
        await world.done(sent).catch((error: Error) => errors.push(error.message));
      }
    }
    if (errors.length > 0) rejections.push(`${name}: ${errors.length} of 9 rejected: ${errors.at(-1)}`);
    await world.pass(DAY_MS);
  };
  for (let day = 1; day <= 7; day++) await runDay(`day ${day}`);
  for (const [index, node] of nodes.entries()) {
    nodes[index] = await world.serve(node.name, HOSTS, await world.stop(node), SETTINGS);
  }
  await world.pass(DAY_MS);
  await runDay("after a rolling restart");
  await runDay("a day later");
  deepEqual(rejections, []);
});
