/**
 * Verifies that a deleted key does not reappear on a replica that was down while its tombstone was eligible for
 * removal.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../../src/base/ids.ts";
import { SeededRandom } from "../seeded_random.ts";
import {
  COMPACTION,
  keyedBatch,
  recordsOf,
  textOf,
  TOOLS,
  YieldingClock,
} from "../storage/compaction/compaction_fixture.ts";
import { ENGINES } from "../storage/log_lifecycle.ts";
import { readAll } from "../storage/log_fixture.ts";
import { ThreeNodes } from "./three_nodes.ts";

const SETTINGS = { segmentBytes: 300, compaction: { ...COMPACTION, deleteRetentionMs: 0 } };

async function put(nodes: ThreeNodes, key: string, value: string | null): Promise<void> {
  while (nodes.leader === null) await nodes.pass(50, true);
  const { acknowledged } = nodes.replicaOf(nodes.leader).append([await keyedBatch([{ key, value }])]);
  let isDone = false;
  void acknowledged.then(() => isDone = true);
  while (!isDone) await nodes.pass(1, true);
}

/** Runs two passes, because the first only sets the tombstone's delete horizon. */
async function compact(nodes: ThreeNodes): Promise<void> {
  for (let pass = 0; pass < 2; pass += 1) {
    for (let count = 0; count < 8; count += 1) await put(nodes, `filler ${count}`, "x".repeat(40));
    await nodes.pass(300, true);
    for (const node of nodes.up) await nodes.replicaOf(node).compaction!.compact(nodes.clock.nowMs(), TOOLS);
  }
}

async function valuesOfKey(nodes: ThreeNodes, node: NodeId, key: string): Promise<string[]> {
  const records = await recordsOf(await readAll(nodes.logOf(node)));
  return records.filter((record) => textOf(record.key) === key).map(({ value }) =>
    value === null ? "-" : textOf(value)
  );
}

for (const engine of ENGINES) {
  test(`compaction (${engine.name}) keeps a tombstone until all replicas have it`, async () => {
    const nodes = new ThreeNodes(engine, new SeededRandom(1), SETTINGS, new YieldingClock());
    await nodes.start();
    await put(nodes, "k", "old");
    while (!nodes.isHealthy) await nodes.pass(50, true);
    const downNode = [1, 2, 3].find((node) => node !== nodes.leader)!;
    nodes.crash(downNode, "kill");
    await put(nodes, "k", null);
    await compact(nodes);
    assert.deepEqual(await valuesOfKey(nodes, nodes.leader!, "k"), ["-"]);

    await nodes.startNode(downNode);
    while (!nodes.isHealthy) await nodes.pass(50, true);
    await compact(nodes);
    await compact(nodes);
    for (const node of [1, 2, 3]) assert.deepEqual(await valuesOfKey(nodes, node, "k"), [], `node ${node}`);
  });
}
