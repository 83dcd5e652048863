/** Verifies, on real logs, that leader changes do not lose, duplicate or reorder committed records. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { SeededRandom } from "../seeded_random.ts";
import { ENGINES } from "../storage/log_lifecycle.ts";
import { bySize } from "../test_size.ts";
import { ThreeNodes } from "./three_nodes.ts";

const SEEDS = bySize(6, 100, 2_000);
const STEPS = 120;

async function run(nodes: ThreeNodes, random: SeededRandom): Promise<void> {
  await nodes.start();
  for (let step = 0; step < STEPS; step += 1) {
    const draw = random.below(100);
    if (draw < 45) nodes.append();
    else if (draw < 50 && nodes.up.length > 1) {
      nodes.crash(random.pick(nodes.up), random.pick(["kill", "lost", "some"] as const));
    } else if (draw < 60 && nodes.down.length > 0) await nodes.startNode(random.pick(nodes.down));
    else if (draw < 63) nodes.isolate(random.pick([1, 2, 3]));
    else if (draw < 70) nodes.heal();
    else if (draw < 75) nodes.trim();
    else if (draw < 80 && nodes.isHealthy) await nodes.lose();
    else if (draw < 88 && nodes.isHealthy) await nodes.reassign();
    await nodes.pass(random.pick([1, 10, 50, 50, 400]));
  }
  await nodes.settle();
}

test("a replica that stops replying leaves the ISR after peerUpMsMax and rejoins when it has caught up", async () => {
  const nodes = new ThreeNodes(ENGINES[0]!, new SeededRandom(1));
  await nodes.start();
  await nodes.settle();
  const leader = () => nodes.up.map((node) => nodes.replicaOf(node)).find(({ isLeader }) => isLeader)!;
  const { node } = leader().followers[0]!;
  const after = async (ms: number): Promise<number[]> => {
    for (let passedMs = 0; passedMs < ms; passedMs += 250) await nodes.pass(250, true);
    return leader().followers.filter((each) => each.node === node && each.isInSync).map((each) => each.node);
  };
  nodes.crash(node, "kill");
  while (leader().endOffset === leader().highWatermark) nodes.append();
  assert.deepEqual([await after(LIMITS.peerUpMsMax - 2_000), await after(3_000)], [[node], []]);
  await nodes.startNode(node);
  assert.deepEqual(await after(3_000), [node]);
});

for (const engine of ENGINES) {
  test(`three replicas (${engine.name}) keep all acknowledged records under random faults, ${SEEDS} seeds`, async () => {
    let [acknowledged, losses, moves] = [0, 0, 0];
    for (let seed = 1; seed <= SEEDS; seed += 1) {
      const random = new SeededRandom(seed);
      const nodes = new ThreeNodes(engine, random);
      try {
        await run(nodes, random);
      } catch (thrown) {
        throw new Error(`Seed ${seed}`, { cause: thrown });
      }
      acknowledged += nodes.acknowledged.length;
      losses += nodes.losses;
      moves += nodes.moves;
    }
    assert.ok(acknowledged > 5 * SEEDS, `${acknowledged} batches were acknowledged`);
    assert.ok(losses > 0 && moves > 0, `${losses} replicas were lost, ${moves} were reassigned`);
  });
}

test("a group of three commits with two replicas and fails over quickly when its leader exits", async () => {
  const nodes = new ThreeNodes(ENGINES[0]!, new SeededRandom(1));
  await nodes.start();
  while (nodes.leader === null) await nodes.pass(50, true);
  const first = nodes.leader;
  nodes.isolate([1, 2, 3].find((node) => node !== first)!);
  nodes.append();
  while (nodes.acknowledged.length < 1) await nodes.pass(1, true);
  nodes.heal();
  await nodes.pass(300, true);
  nodes.crash(first, "lost");
  const startMs = nodes.clock.monotonicMs();
  while (nodes.leader === null) await nodes.pass(10, true);
  const waitedMs = nodes.clock.monotonicMs() - startMs;
  assert.ok(waitedMs < 500, `${waitedMs} ms without a leader`);
  nodes.append();
  while (nodes.acknowledged.length < 2) await nodes.pass(1, true);
  await nodes.settle();
});

for (const engine of ENGINES) {
  test(`a replica (${engine.name}) that lost its disk is rebuilt from its peers and votes again`, async () => {
    const nodes = new ThreeNodes(engine, new SeededRandom(4));
    await nodes.start();
    while (!nodes.isHealthy) await nodes.pass(50, true);
    for (let count = 0; count < 30; count += 1) {
      nodes.append();
      await nodes.pass(10, true);
    }
    nodes.trim();
    while (!nodes.isHealthy) await nodes.pass(50, true);
    const first = nodes.leader!;
    await nodes.lose(first);
    assert.equal(nodes.hasCaughtUp(first), false);
    while (!nodes.isHealthy) await nodes.pass(50, true);
    // With another node down, nothing can be acknowledged without the rebuilt replica.
    nodes.crash([1, 2, 3].find((node) => node !== first)!, "lost");
    const { length } = nodes.acknowledged;
    while (nodes.leader === null) await nodes.pass(50, true);
    nodes.append();
    while (nodes.acknowledged.length === length) await nodes.pass(50, true);
    await nodes.settle();
  });
}

test("a single replica expands to three under writes", async () => {
  const nodes = new ThreeNodes(ENGINES[0]!, new SeededRandom(5));
  await nodes.startSingleNode();
  for (let count = 0; count < 30; count += 1) {
    if (count === 10) await nodes.grow();
    nodes.append();
    await nodes.pass(10, true);
  }
  while (!nodes.isHealthy) await nodes.pass(50, true);
  assert.ok(nodes.acknowledged.length > 20, `${nodes.acknowledged.length} of 30 were acknowledged`);
  nodes.crash(1, "lost");
  await nodes.settle();
});

test("hasCaughtUp becomes true when a restarted replica reaches the commit offset or finds no leader", async () => {
  const nodes = new ThreeNodes(ENGINES[0]!, new SeededRandom(3));
  await nodes.start();
  while (nodes.leader === null) await nodes.pass(50, true);
  const downNode = [1, 2, 3].find((node) => node !== nodes.leader)!;
  nodes.crash(downNode, "kill");
  nodes.append();
  while (nodes.acknowledged.length < 1) await nodes.pass(1, true);
  await nodes.startNode(downNode);
  const { committedOffset } = nodes.logOf(nodes.leader);
  while (!nodes.hasCaughtUp(downNode)) {
    assert.ok(nodes.logOf(downNode).committedOffset < committedOffset);
    await nodes.pass(1, true);
  }
  assert.equal(nodes.logOf(downNode).committedOffset, committedOffset);
  // A partitioned replica has no leader to catch up with.
  nodes.crash(downNode, "kill");
  await nodes.startNode(downNode);
  nodes.isolate(downNode);
  await nodes.pass(LIMITS.raftElectionMs, true);
  assert.equal(nodes.hasCaughtUp(downNode), false);
  await nodes.pass(LIMITS.raftElectionMs, true);
  assert.equal(nodes.hasCaughtUp(downNode), true);
});

for (const engine of ENGINES) {
  test(`a replica (${engine.name}) that is behind the log start offset restarts from a snapshot`, async () => {
    const nodes = new ThreeNodes(engine, new SeededRandom(2));
    await nodes.start();
    while (nodes.leader === null) await nodes.pass(50, true);
    const downNode = [1, 2, 3].find((node) => node !== nodes.leader)!;
    nodes.crash(downNode, "lost");
    for (let count = 0; count < 30; count += 1) {
      nodes.append();
      await nodes.pass(10, true);
    }
    nodes.trim();
    await nodes.pass(300, true);
    await nodes.startNode(downNode);
    await nodes.settle();
    assert.ok(nodes.logOf(downNode).resets > 0, "the log should have been reset");
  });
}
