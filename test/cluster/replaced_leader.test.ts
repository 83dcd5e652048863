/** Verifies that a stale leader returns no result or error from which a client cannot recover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { SentinelError } from "../../src/base/errors.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { fetchOne } from "../broker/broker_fixture.ts";
import { OperatorFixture } from "./operator_fixture.ts";

const ALL = { acks: "all" } as const;

function batchAt(baseSequence: number) {
  const record = { key: null, value: Uint8Array.of(1), headers: [] };
  return buildRecordBatch([record], { nowMs: 1_767_225_600_000, producerId: 0n, producerEpoch: 0, baseSequence });
}

const codeOf = (work: Promise<unknown>): Promise<string> => work.then(() => "ok", ({ code }: SentinelError) => code);

test("a partitioned leader returns no end offset, no committed offset and no fatal error", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("a:9092,b:9092,c:9092");
  await world.done(nodes[1].broker.routed.createTopic("orders", { partitions: 3 }));
  await world.done(nodes[1].broker.routed.groups.fetchOffsets("billing", null));
  await world.pass(1_000);
  const node = nodes[1].broker.groups.coordinatorOf("billing") as 1;
  const { broker, name } = nodes[node];
  const partition = broker.describeTopic("orders")!.partitions.findIndex(({ leader }) => leader === node);
  await world.done(broker.produceBatch("orders", partition, batchAt(0), ALL));
  const runRequests = () =>
    world.done(Promise.all([
      codeOf(broker.offsetFor("orders", partition, "latest")),
      fetchOne(broker, "orders", partition, 9).then(({ error }) => error?.code),
      codeOf(broker.produceBatch("orders", partition, batchAt(9), ALL)),
      broker.groups.fetchOffsets("billing", null).then(({ error }) => error),
    ]));
  assert.deepEqual(await runRequests(), ["ok", "offset_out_of_range", "out_of_order_sequence", null]);

  for (const other of ["a", "b", "c"]) world.networks.block(name, other);
  // The batch is stamped with an offset in this node's log. The next leader would reject it in that form.
  const forwarded = codeOf(broker.routed.produceBatch("orders", partition, batchAt(1), ALL));
  assert.deepEqual(await runRequests(), ["not_leader", "not_leader", "not_leader", "not_coordinator"]);
  world.networks.unblockAll();
  assert.equal(await world.done(forwarded), "timed_out");
});
