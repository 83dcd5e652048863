/** Verifies faults that need exact timing, which random runs rarely hit. Uses complete nodes in virtual time. */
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
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "a:9092,b:9092,c:9092";
const YEAR_MS = 365 * 24 * 3_600_000;

/** Starts three nodes with the record "one" in `orders`, whose leader is `first`. */
async function startCluster(settings: Partial<Settings> = {}) {
  const world = new OperatorFixture();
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

deepTest(
  "one clock jumping by a year causes no deletion and no election; records expire when all clocks jump",
  async () => {
    const { world, first, second, third } = await startCluster({ retentionCheckMs: 500 });
    for (const byMs of [-YEAR_MS, YEAR_MS]) {
      first.clock.wallOffsetMs = byMs;
      world.networks.resetBetween(first.name, second.name);
      await world.pass(3_000);
      assert.deepEqual([await world.read(second, "orders"), leaderOf(second)], [["one"], idOf(first)]);
    }
    second.clock.wallOffsetMs = third.clock.wallOffsetMs = YEAR_MS;
    await world.pass(12_000);
    assert.deepEqual(await world.read(second, "orders"), []);
  },
);

deepTest(
  "a leader with a full disk transfers leadership, and the topic that fills the disk can be deleted",
  async () => {
    const { world, first, second } = await startCluster();
    fillDisk(first);
    await world.send(first, "orders", "two");
    await world.until(() => ![null, idOf(first)].includes(leaderOf(second)), "another leader");
    await world.done(second.broker.routed.deleteTopic("orders"));
    await world.pass(1_000);
    assert.equal(await hasFiles(first), false);
  },
);

deepTest("deleting a topic during a reassignment removes the partial replica permanently", async () => {
  const { world, first, second, third } = await startCluster();
  await world.done(first.broker.placement.reassign("orders", [[0, [idOf(first)]]]));
  await world.placed(third, "orders", String(idOf(first)));
  await world.done(first.broker.placement.reassign("orders", [[0, [idOf(third)]]]));
  await world.pass(20);
  assert.deepEqual([await hasFiles(third), third.broker.placement.moves().length], [true, 1]);
  const disk = world.crash(third);
  await world.done(first.broker.routed.deleteTopic("orders"));
  const restarted = await world.serve(third.name, LIST, disk);
  await world.pass(2_000);
  for (const node of [first, second, restarted]) assert.equal(await hasFiles(node), false);
});

deepTest("a node does not recreate a reassigned replica after a power loss", async () => {
  const { world, first, second, third } = await startCluster();
  const staying = [first, second].map(idOf);
  await world.done(first.broker.placement.reassign("orders", [[0, staying]]));
  await world.placed(third, "orders", staying.toSorted().join());
  const disk = world.crash(third, "lost");
  const written: string[] = [];
  disk.before = ({ operation, path }) => void (operation === "write" && written.push(path));
  const restarted = await world.serve(third.name, LIST, disk);
  await world.pass(LIMITS.replicaRetryMs + 500);
  assert.deepEqual(
    [await hasFiles(restarted), written.filter((path) => path.includes("orders-0/partition.metadata"))],
    [
      false,
      [],
    ],
  );
});

deepTest("a corrupt and a lagging replica wait for the third, and no record is lost", async () => {
  const { world, first, second, third } = await startCluster();
  const laggingDisk = await world.stop(third);
  await world.send(first, "orders", "two");
  await world.pass(500);
  const corruptDisk = await world.stop(second);
  const intactDisk = world.crash(first, "lost");
  const file = await corruptDisk.open("/data/orders-0/00000000000000000000.log", "write");
  await file.writeAt(8, [Uint8Array.of(0xff, 0xff)]);
  await file.close();
  const repaired = world.launch(second.name, LIST, corruptDisk);
  const late = await world.serve(third.name, LIST, laggingDisk);
  await assert.rejects(world.read(late, "orders"));
  const back = await world.serve(first.name, LIST, intactDisk);
  await world.pass(5_000);
  world.crash(back);
  assert.deepEqual(await world.read(repaired, "orders"), ["one", "two"]);
});

deepTest("with all RPC slots in use on all nodes, every request completes and no leader changes", async () => {
  const { world, first, second, third } = await startCluster();
  const nodes = [first, second, third];
  await world.done(first.broker.routed.createTopic("wide", { partitions: 3 }));
  await world.pass(500);
  const leaders = () => first.broker.describeTopic("wide")!.partitions.map(({ leader }) => leader);
  const before = leaders();
  // Forward in a ring, so that each node waits for a node that is itself waiting.
  const nextOf = (node: OperatedNode) => before.indexOf(idOf(node) % 3 + 1);
  const waits = nodes.flatMap((node) =>
    Array.from({ length: LIMITS.peerCallsMax }, () => fetchAt(node, "wide", nextOf(node), 0, { waitMs: 3_000 }).result)
  );
  let stored = 0;
  const writes = nodes.map((node) =>
    produce(node.broker.routed as Broker, "wide", "x", nextOf(node)).then(() => stored++)
  );
  await world.pass(2_500);
  assert.equal(stored, 0, "the RPC limit was not reached");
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

deepTest("a forwarded fetch waits for memory unless its response is small", async () => {
  const { world, first, second } = await startCluster();
  const { responses: memory } = new MemoryBudget(second.clock, 8_000_000);
  const waiting = fetchAt(second, "orders", 0, 1, { memory, waitMs: 20_000 }).result;
  await world.pass(100);
  assert.equal(memory.heldBytes, 0);
  memory.change(memory.bytesMax);
  await world.send(first, "orders", "x".repeat(LIMITS.smallRequestBytesMax));
  await world.until(() => memory.isContended, "a fetch that waits for memory");
  await world.send(first, "orders", "three");
  assert.equal((await world.done(fetchAt(second, "orders", 0, 2, { memory }).result))[0]!.batches.length, 1);
  memory.change(-memory.bytesMax);
  assert.deepEqual([(await world.done(waiting))[0]!.batches.length, memory.heldBytes], [2, 0]);
});

deepTest("an HTTP stream across three nodes continues when a node is killed and partitions are added", async () => {
  const { world, first, second, third } = await startCluster();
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
  "a controller paused for a minute during createTopic creates the topic once and marks no node as down",
  async () => {
    const { world, first, second, third } = await startCluster();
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
    const nodeCounts = new Set<number>();
    for (let step = 0; step < 40; step++) {
      await world.pass(50);
      nodeCounts.add(old.broker.describeCluster().nodes.length);
    }
    assert.deepEqual([...nodeCounts], [3]);
    assert.equal((await world.done(late))?.topicId ?? topicId, topicId);
    for (const { broker } of [old, ...others]) assert.equal(broker.describeTopic("twice")!.topicId, topicId);
    assert.deepEqual(await world.read(old, "orders"), ["one"]);
  },
);

deepTest(
  "a new producer's second batch does not overtake a first batch that was rejected during an election",
  async () => {
    const { world, first, second, third } = await startCluster();
    const send = (broker: Pick<Broker, "produceBatch">, sequence: number) =>
      world.done(broker.produceBatch("orders", 0, sequencedBatch(0, { id: 7, sequence }), { acks: "all" }));
    for (const { broker } of [second, third]) await assert.rejects(send(broker, 0), { code: "not_leader" });
    world.crash(first);
    await world.pass(500);
    const { broker } = leaderOf(second) === idOf(second) ? second : third;
    await assert.rejects(send(broker, 1), /sent sequence 1, expected 0/);
    assert.equal((await send(broker, 0)).first + 1, (await send(broker, 1)).first);
  },
);

deepTest("a reassigned replica is kept until its leader confirms that it is no longer needed", async () => {
  const { world, first, second, third } = await startCluster();
  const disk = world.crash(third);
  await world.done(first.broker.placement.reassign("orders", [[0, [idOf(first)]]]));
  await world.placed(second, "orders", String(idOf(first)));
  const only = world.crash(first);
  const restarted = await world.serve(third.name, LIST, disk);
  await world.pass(5_000);
  assert.deepEqual([restarted.broker.metadataOffset, await hasFiles(restarted)], [second.broker.metadataOffset, true]);
  await world.serve(first.name, LIST, only);
  await world.pass(LIMITS.replicaRetryMs + 500);
  assert.equal(await hasFiles(restarted), false);
});

deepTest(
  "Produce during a leadership transfer returns NOT_LEADER_OR_FOLLOWER with the new leader (KIP-951)",
  async () => {
    const { world, first, second } = await startCluster();
    void first.broker.transferLeadership(1_000);
    const topicData = [{ name: "orders", partitionData: [{ index: 0, records: batchOf(1).bytes }] }];
    const request = sessionOf(first.broker, idOf(first), first.clock, []);
    const { responses, nodeEndpoints } = await world.done(
      request(produceApi, 10, { acks: -1, timeoutMs: 1_000, topicData }),
    );
    const { errorCode, currentLeader } = responses[0]!.partitionResponses[0]!;
    assert.deepEqual([errorCode, currentLeader], [6, { leaderId: leaderOf(second), leaderEpoch: 2 }]);
    assert.ok(nodeEndpoints.some(({ nodeId }) => nodeId === leaderOf(second)));
  },
);

deepTest("a replica is recreated if it is reassigned back while its node is about to remove it", async () => {
  const { world, first, second, third } = await startCluster();
  const requested = Promise.withResolvers<void>();
  const responded = Promise.withResolvers<void>();
  const operation = CLUSTER_RPCS.isReplicaRemoved;
  const { handle } = operation;
  const delayed: typeof handle = async (...args) => {
    Object.assign(operation, { handle });
    const isRemoved = await handle(...args);
    requested.resolve();
    await responded.promise;
    return isRemoved;
  };
  Object.assign(operation, { handle: delayed });
  await world.done(first.broker.placement.reassign("orders", [[0, [first, second].map(idOf)]]));
  await world.done(requested.promise);
  await world.done(third.broker.placement.reassign("orders", [[0, [1, 2, 3]]]));
  responded.resolve();
  await world.placed(first, "orders", "1,2,3");
});
