/** Faults that must meet a certain moment, which random runs seldom hit. Whole nodes, in virtual time. */
import assert from "node:assert/strict";
import { PlatformError } from "../../src/base/errors.ts";
import type { Settings } from "../../src/base/settings.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { produce } from "../broker/broker_fixture.ts";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatedWorld } from "./operated_world.ts";

const LIST = "a:9092,b:9092,c:9092";
const YEAR_MS = 365 * 24 * 3_600_000;

/** Three nodes with the record "one" in `orders`, whose leader is `first`. */
async function begin(settings: Partial<Settings> = {}) {
  const world = new OperatedWorld();
  const nodes = ["a", "b", "c"].map((name) => world.launch(name, LIST, undefined, settings));
  for (const node of nodes) await world.ready(node);
  await world.done(nodes[0]!.broker.routed.createTopic("orders", { partitions: 1 }));
  await world.send(nodes[0]!, "orders", "one");
  await world.pass(500);
  const [first] = nodes.splice(leaderOf(nodes[0]!)! - 1, 1);
  return { world, first: first!, second: nodes[0]!, third: nodes[1]! };
}

const leaderOf = ({ broker }: OperatedNode) => broker.describeTopic("orders")!.partitions[0]!.leader;
const idOf = ({ name }: OperatedNode) => " abc".indexOf(name);
const hasFiles = async ({ disk }: OperatedNode) => (await disk.list("/data")).some((name) => name.includes("orders"));

function fillDisk({ disk }: OperatedNode): void {
  disk.before = ({ operation, path }) => {
    if (operation === "write" && /orders.*log$/.test(path)) throw new PlatformError("no_space", "write", path);
  };
}

deepTest("one clock that jumps by a year deletes nothing and deposes nobody; when all do, records expire", async () => {
  const { world, first, second, third } = await begin({ retentionCheckMs: 500 });
  for (const byMs of [-YEAR_MS, YEAR_MS]) {
    first.clock.wallOffsetMs = byMs;
    world.networks.resetBetween(first.name, second.name);
    await world.pass(3_000);
    assert.deepEqual([await world.read(second, "orders"), leaderOf(second)], [["one"], idOf(first)]);
  }
  second.clock.wallOffsetMs = third.clock.wallOffsetMs = YEAR_MS;
  await world.pass(12_000);
  assert.deepEqual(await world.read(second, "orders"), []);
});

deepTest("a leader with a full disk hands over, and the topic that fills it can be deleted", async () => {
  const { world, first, second } = await begin();
  fillDisk(first);
  await world.send(first, "orders", "two");
  await world.until(() => ![null, idOf(first)].includes(leaderOf(second)), "another leader");
  await world.done(second.broker.routed.deleteTopic("orders"));
  await world.pass(1_000);
  assert.equal(await hasFiles(first), false);
});

deepTest("a topic is deleted while its partition moves: the half replica goes, and nobody makes it again", async () => {
  const { world, first, second, third } = await begin();
  await world.done(first.broker.placement.reassign("orders", [[0, [idOf(first)]]]));
  await world.placed(third, "orders", String(idOf(first)));
  await world.done(first.broker.placement.reassign("orders", [[0, [idOf(third)]]]));
  await world.pass(20);
  assert.deepEqual([await hasFiles(third), third.broker.placement.moves().length], [true, 1]);
  const disk = world.crash(third);
  await world.done(first.broker.routed.deleteTopic("orders"));
  const again = await world.serve(third.name, LIST, disk);
  await world.pass(2_000);
  for (const node of [first, second, again]) assert.equal(await hasFiles(node), false);
});

deepTest("a node whose replica has moved away loses its power, and does not make it again", async () => {
  const { world, first, second, third } = await begin();
  const staying = [first, second].map(idOf);
  await world.done(first.broker.placement.reassign("orders", [[0, staying]]));
  await world.placed(third, "orders", staying.toSorted().join());
  const disk = world.crash(third, "lost");
  const written: string[] = [];
  disk.before = ({ operation, path }) => void (operation === "write" && written.push(path));
  const again = await world.serve(third.name, LIST, disk);
  await world.pass(2_000);
  assert.deepEqual([await hasFiles(again), written.filter((path) => path.includes("orders"))], [false, []]);
});

deepTest("one replica is damaged while another is behind: both wait for the third, and nothing is lost", async () => {
  const { world, first, second, third } = await begin();
  const behind = await world.stop(third);
  await world.send(first, "orders", "two");
  await world.pass(500);
  const damaged = await world.stop(second);
  const whole = world.crash(first, "lost");
  const file = await damaged.open("/data/orders-0/00000000000000000000.log", "write");
  await file.writeAt(8, [Uint8Array.of(0xff, 0xff)]);
  await file.close();
  const mended = world.launch(second.name, LIST, damaged);
  const late = await world.serve(third.name, LIST, behind);
  await assert.rejects(world.read(late, "orders"));
  const back = await world.serve(first.name, LIST, whole);
  await world.pass(5_000);
  world.crash(back);
  assert.deepEqual(await world.read(mended, "orders"), ["one", "two"]);
});

deepTest("all nodes have hundreds of calls to each other: each is answered, and no leader is replaced", async () => {
  const { world, first, second, third } = await begin();
  await world.done(first.broker.routed.createTopic("wide", { partitions: 3 }));
  await world.pass(500);
  const leaders = () => first.broker.describeTopic("wide")!.partitions.map(({ leader }) => leader);
  const before = leaders();
  const calls = [first, second, third].flatMap(({ broker }) =>
    Array.from({ length: 300 }, (_, at) => produce(broker.routed as Broker, "wide", "x", at % 3))
  );
  assert.equal(Math.max(...await world.done(Promise.all(calls))), 299);
  assert.deepEqual(leaders(), before);
});
