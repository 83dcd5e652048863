/** Faults that must meet a certain moment, which random runs seldom hit. Whole nodes, in virtual time. */
import assert from "node:assert/strict";
import { PlatformError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Settings } from "../../src/base/settings.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { CLUSTER_RPCS } from "../../src/broker/operations/cluster.ts";
import type { FetchRequest } from "../../src/partitions/types.ts";
import { createHttpApp } from "../../src/http/app.ts";
import { produceApi } from "../../src/protocols/kafka/wire/messages/produce.ts";
import { MemoryBudget } from "../../src/server/memory_budget.ts";
import { produce } from "../broker/broker_fixture.ts";
import { requestContext } from "../http/request_context.ts";
import { sessionOf } from "../protocols/kafka/handlers/admin_session.ts";
import { batchOf, sequencedBatch } from "../storage/log_fixture.ts";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatedWorld } from "./operator_fixture.ts";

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
  await world.pass(LIMITS.replicaRetryMs + 500);
  assert.deepEqual([await hasFiles(again), written.filter((path) => path.includes("orders-0/partition.metadata"))], [
    false,
    [],
  ]);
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

deepTest("all nodes are full of calls to each other: each is answered, and no leader is replaced", async () => {
  const { world, first, second, third } = await begin();
  const nodes = [first, second, third];
  await world.done(first.broker.routed.createTopic("wide", { partitions: 3 }));
  await world.pass(500);
  const leaders = () => first.broker.describeTopic("wide")!.partitions.map(({ leader }) => leader);
  const before = leaders();
  // In a ring, so that each waits for one that waits.
  const nextOf = (node: OperatedNode) => before.indexOf(idOf(node) % 3 + 1);
  const waits = nodes.flatMap((node) =>
    Array.from({ length: LIMITS.peerCallsMax }, () => fetchAt(node, "wide", nextOf(node), 0, { waitMs: 3_000 }).result)
  );
  let stored = 0;
  const writes = nodes.map((node) =>
    produce(node.broker.routed as Broker, "wide", "x", nextOf(node)).then(() => stored++)
  );
  await world.pass(2_500);
  assert.equal(stored, 0, "there was room for more calls");
  await world.done(Promise.all(writes));
  assert.ok((await world.done(Promise.all(waits))).every(([part]) => part!.error === undefined));
  assert.deepEqual(leaders(), before);
});

function fetchAt(
  { broker }: OperatedNode,
  topic: string,
  partition: number,
  offset: number,
  more: Partial<FetchRequest>,
) {
  const partitions = [{ topic, partition, offset, maxBytes: 1_000_000 }];
  return broker.routed.fetch({ partitions, minBytes: 1, waitMs: 0, maxBytes: 1_000_000, ...more });
}

deepTest("a fetch that is passed on waits for memory, unless it brings little", async () => {
  const { world, first, second } = await begin();
  const { responses: memory } = new MemoryBudget(second.clock, 8_000_000);
  const waiting = fetchAt(second, "orders", 0, 1, { memory, waitMs: 20_000 }).result;
  await world.pass(100);
  assert.equal(memory.heldBytes, 0);
  memory.change(memory.bytesMax);
  await world.send(first, "orders", "x".repeat(LIMITS.smallRequestBytesMax));
  await world.until(() => memory.isWanted, "a read that waits");
  await world.send(first, "orders", "three");
  assert.equal((await world.done(fetchAt(second, "orders", 0, 2, { memory }).result))[0]!.batches.length, 1);
  memory.change(-memory.bytesMax);
  assert.deepEqual([(await world.done(waiting))[0]!.batches.length, memory.heldBytes], [2, 0]);
});

deepTest("a stream over three nodes goes on when one is killed and partitions are added", async () => {
  const { world, first, second, third } = await begin();
  const { routed } = third.broker;
  await world.done(routed.createTopic("wide", { partitions: 3 }));
  const request = new Request("http://localhost/v1/topics/wide/records", {
    headers: { accept: "application/x-ndjson" },
  });
  const app = createHttpApp({ ...second.platform, broker: second.broker.routed });
  const { body } = await world.done(app.handle(request, requestContext(request)));
  let text = "";
  const reading = body!.pipeTo(
    new WritableStream({ write: (bytes) => void (text += new TextDecoder().decode(bytes)) }),
  );
  const sent: string[][] = [];
  for (const [round, partitions] of [3, 3, 5, 5].entries()) {
    if (round === 1) {
      world.crash(first);
      await world.pass(500);
    }
    if (round === 2) await world.done(routed.alterTopic("wide", { partitions }));
    for (let partition = 0; partition < partitions; partition++) {
      (sent[partition] ??= []).push(`v${round}`);
      await world.done(produce(routed as Broker, "wide", `v${round}`, partition));
    }
  }
  await world.pass(1_000);
  const got = text.split("\n").filter((line) => line !== "").map((line) => JSON.parse(line));
  assert.deepEqual(
    sent.map((_, at) => got.filter(({ partition }) => partition === at).map(({ value }) => value)),
    sent,
  );
  app.stop();
  await world.done(reading);
});

deepTest(
  "a controller is stopped for a minute in a change: it is made once, and nobody is taken for dead",
  async () => {
    const { world, first, second, third } = await begin();
    const others = [first, second, third];
    const old = others.splice(
      others.findIndex((node) => idOf(node) === first.broker.describeCluster().controller),
      1,
    )[0]!;
    const late = old.broker.routed.createTopic("twice", { partitions: 1 }).catch(() => null);
    old.gate.stop();
    await world.pass(5_000);
    const { topicId } = await world.done(others[0]!.broker.routed.getOrCreateTopic("twice"));
    await world.pass(55_000);
    old.gate.resume();
    const heardOf = new Set<number>();
    for (let step = 0; step < 40; step++) {
      await world.pass(50);
      heardOf.add(old.broker.describeCluster().nodes.length);
    }
    assert.deepEqual([...heardOf], [3]);
    assert.equal((await world.done(late))?.topicId ?? topicId, topicId);
    for (const { broker } of [old, ...others]) assert.equal(broker.describeTopic("twice")!.topicId, topicId);
    assert.deepEqual(await world.read(old, "orders"), ["one"]);
  },
);

deepTest("a new producer's first batch meets an election: the second does not overtake it", async () => {
  const { world, first, second, third } = await begin();
  const send = (broker: Pick<Broker, "produceBatch">, sequence: number) =>
    world.done(broker.produceBatch("orders", 0, sequencedBatch(0, { id: 7, sequence }), { acks: "all" }));
  for (const { broker } of [second, third]) await assert.rejects(send(broker, 0), { code: "not_leader" });
  world.crash(first);
  await world.pass(500);
  const { broker } = leaderOf(second) === idOf(second) ? second : third;
  await assert.rejects(send(broker, 1), /sent sequence 1, expected 0/);
  assert.equal((await send(broker, 0)).first + 1, (await send(broker, 1)).first);
});

deepTest("a replica that has moved away stays until its leader says that it is not needed", async () => {
  const { world, first, second, third } = await begin();
  const disk = world.crash(third);
  await world.done(first.broker.placement.reassign("orders", [[0, [idOf(first)]]]));
  await world.placed(second, "orders", String(idOf(first)));
  const only = world.crash(first);
  const again = await world.serve(third.name, LIST, disk);
  await world.pass(5_000);
  assert.deepEqual([again.broker.metadataOffset, await hasFiles(again)], [second.broker.metadataOffset, true]);
  await world.serve(first.name, LIST, only);
  await world.pass(LIMITS.replicaRetryMs + 500);
  assert.equal(await hasFiles(again), false);
});

deepTest("a Kafka producer that meets a hand-over is told who leads then (KIP-951)", async () => {
  const { world, first, second } = await begin();
  void first.broker.transferLeadership(1_000);
  const topicData = [{ name: "orders", partitionData: [{ index: 0, records: batchOf(1).bytes }] }];
  const ask = sessionOf(first.broker, idOf(first), first.clock, []);
  const { responses, nodeEndpoints } = await world.done(ask(produceApi, 10, { acks: -1, timeoutMs: 1_000, topicData }));
  const { errorCode, currentLeader } = responses[0]!.partitionResponses[0]!;
  assert.deepEqual([errorCode, currentLeader], [6, { leaderId: leaderOf(second), leaderEpoch: 2 }]);
  assert.ok(nodeEndpoints.some(({ nodeId }) => nodeId === leaderOf(second)));
});

deepTest("a partition comes back while its node hears that it may remove the replica: it is made again", async () => {
  const { world, first, second, third } = await begin();
  const asked = Promise.withResolvers<void>();
  const answered = Promise.withResolvers<void>();
  const operation = CLUSTER_RPCS.isReplicaRemoved;
  const { handle } = operation;
  const delayed: typeof handle = async (...args) => {
    Object.assign(operation, { handle });
    const isRemoved = await handle(...args);
    asked.resolve();
    await answered.promise;
    return isRemoved;
  };
  Object.assign(operation, { handle: delayed });
  await world.done(first.broker.placement.reassign("orders", [[0, [first, second].map(idOf)]]));
  await world.done(asked.promise);
  await world.done(third.broker.placement.reassign("orders", [[0, [1, 2, 3]]]));
  answered.resolve();
  await world.placed(first, "orders", "1,2,3");
});
