/** Verifies deduplication on three nodes, in virtual time. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { BrokerNode } from "../../src/broker/broker_node.ts";
import { DEDUP_RPCS } from "../../src/broker/operations/deduplication.ts";
import { values } from "../broker/broker_fixture.ts";
import { offsetsOf, withId } from "../partitions/dedup/dedup_fixture.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "n1,n2,n3";

async function start(config: Record<string, string> = {}) {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST);
  await world.done(nodes[1].broker.routed.createTopic("orders", { assignment: [[1, 2, 3]], config }));
  const send = async ({ broker }: OperatedNode, ...ids: string[]) => {
    const records = ids.map((id) => withId(id));
    return offsetsOf(await world.done(broker.routed.produceIdempotent("orders", null, records, { acks: "all" })), true);
  };
  return { world, nodes, send };
}

for (const engine of ["log", "lsm"]) {
  test(`a new leader knows the ids of its predecessor (${engine})`, async () => {
    const { world, nodes, send } = await start({ "storage.engine": engine });
    const [first] = await send(nodes[2], "a");
    world.crash(nodes[1], "lost");
    deepEqual(await send(nodes[3], "a"), [`${first}!`]);
    deepEqual(await world.read(nodes[2], "orders"), ["a"]);
  });
}

test("a node with outdated metadata cannot store an id again after partitions were added", async () => {
  const { world, nodes, send } = await start();
  const ids = ["a", "b", "c", "d", "e", "f"];
  await send(nodes[1], "before");
  for (const other of ["n1", "n2"]) world.networks.congest("n3", other), world.networks.congest(other, "n3");
  const records = ids.map((id) => withId(id));
  const delayed = nodes[3].broker.routed.produceIdempotent("orders", null, records, { acks: "all" }).catch(() => {});
  await world.done(nodes[1].broker.routed.alterTopic("orders", { partitions: 2, added: [[2, 1, 3]] }));
  ok((await send(nodes[1], ...ids)).some((position) => position.startsWith("1:")));
  for (const other of ["n1", "n2"]) world.networks.unblock("n3", other), world.networks.unblock(other, "n3");
  await world.done(delayed);
  await world.pass(3_000);
  const read = (partition: number) => world.done(values(nodes[1].broker.routed as never, "orders", partition));
  deepEqual([...await read(0), ...await read(1)].sort(), [...ids, "before"].sort());
});

test("at feature level 0, ids are rejected while a node runs an older version, and work once none does", async (context) => {
  const probe = DEDUP_RPCS.probe as { handle: typeof DEDUP_RPCS.probe.handle };
  const { handle } = probe;
  context.after(() => void (probe.handle = handle));
  probe.handle = (node) =>
    node.id === 3 ? Promise.reject(new SentinelError("unsupported_version", "old")) : handle(node);
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, { featureLevelMax: 0 });
  const { routed } = nodes[1].broker;
  await world.done(routed.createTopic("orders", {}));
  const send = (key: string | null, record = withId("a")) =>
    world.done(routed.produceIdempotent("orders", key, [record], { acks: "all" }));
  const unavailable = { code: "not_ready", message: /rolling upgrade/ };
  await rejects(send(null), unavailable);
  await rejects(send("key", { record: withId("a").record }), unavailable);
  const config = { "dedup.window.ms": "60000" };
  await rejects(world.done(routed.alterTopic("orders", { config })), { code: "invalid_request" });
  probe.handle = handle;
  await world.pass(2 * LIMITS.peerSupportProbeMs);
  equal((await send(null)).replayed, false);
  world.crash(nodes[3]);
  await world.pass(3_000);
  equal((await send(null)).replayed, true);
  deepEqual(await world.read(nodes[1], "orders"), ["a"]);
});

test("an upgraded leader of __idempotency_keys transfers leadership to an older node", async (context) => {
  type Mutable<Entry> = { -readonly [Name in keyof Entry]: Entry[Name] };
  const probe: Mutable<typeof DEDUP_RPCS.probe> = DEDUP_RPCS.probe;
  const produce: Mutable<typeof DEDUP_RPCS.produceAtLevel0> = DEDUP_RPCS.produceAtLevel0;
  const [onProbe, onProduce] = [probe.handle, produce.handle];
  context.after(() => void ([probe.handle, produce.handle] = [onProbe, onProduce]));
  let upgraded: BrokerNode | undefined;
  probe.handle = (node) =>
    node.id === 3 ? Promise.reject(new SentinelError("unsupported_version", "old")) : onProbe(upgraded = node);
  const fromOlderNode = { replayed: true, outcomes: [] };
  produce.handle = (node, ...args) => node.id === 3 ? Promise.resolve(fromOlderNode) : onProduce(node, ...args);
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, { featureLevelMax: 0 });
  await world.until(() => upgraded !== undefined, "a probe");
  await world.done(upgraded!.topics.getOrCreate("__idempotency_keys", { assignment: [[1, 2, 3]] }));
  await world.pass(1_000);
  const records = [{ record: withId("a").record }];
  const result = nodes[2].broker.routed.produceIdempotent("orders", "key", records, { acks: "all" });
  deepEqual(await world.done(result), fromOlderNode);
});
