/** Verifies that a key lookup finds every acknowledged record, even on a leader that has been replaced. */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { bySize } from "../test_size.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const key = Uint8Array.of(1);

function put({ broker }: OperatedNode, value: number) {
  const record = { key, value: Uint8Array.of(value), headers: [] };
  return broker.produceRecords("users", [{ record, partition: 0 }], { acks: "all" });
}

const get = ({ broker }: OperatedNode) => broker.keys.lookUp({ topic: "users", key, partition: 0, waitMs: 1_000 });

test("key lookup on a partitioned leader does not return an overwritten value", async () => {
  const staleSeeds: number[] = [];
  for (let seed = 1; seed <= bySize(3, 20, 100); seed++) {
    const world = new OperatorFixture(seed);
    const nodes = Object.values(await world.bootstrap("a,b,c")).slice(1);
    await world.done(nodes[0]!.broker.routed.createTopic("users", { config: { "cleanup.policy": "compact" } }));
    await world.pass(1_000);
    const isLeader = (node: OperatedNode) =>
      node.broker.describeTopic("users")!.partitions[0]!.leader === nodes.indexOf(node) + 1;
    const oldLeader = nodes.find(isLeader)!;
    const others = nodes.filter((node) => node !== oldLeader);
    await world.done(put(oldLeader, 1));
    await world.done(get(oldLeader));
    await world.pass(5_000 + 37 * seed);
    for (const { name } of others) {
      world.networks.block(oldLeader.name, name);
      world.networks.block(name, oldLeader.name);
    }
    await world.until(() => others.some(isLeader), "another leader");
    while (!(await world.done(put(others.find(isLeader)!, 2)).catch(() => []))[0]?.ok) await world.pass(5);
    const result = await world.done(get(oldLeader)).catch(() => null);
    if (result?.record?.value?.[0] === 1) staleSeeds.push(seed);
  }
  deepEqual(staleSeeds, [], `seeds with a stale value: ${staleSeeds}`);
});
