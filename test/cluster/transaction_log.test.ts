/** Verifies that the replicas of a partition agree on its transactions across elections, trims and restarts. */
import assert from "node:assert/strict";
import { jobsOf, TestQueue } from "../coordinator/group/lease/queue_fixture.ts";
import { appendToReplica, OrdersHook } from "../storage/transaction_fixture.ts";
import { deepTest } from "../test_size.ts";
import { OperatorFixture } from "./operator_fixture.ts";

const NODES = "n1:9092,n2:9092,n3:9092";
const IDS = [1, 2, 3] as const;

for (const engine of ["log", "lsm"]) {
  deepTest(
    `cluster (${engine}): a transaction survives an election, and a follower that misses its marker`,
    async () => {
      const cluster = new OperatorFixture();
      const hooks = new Map(IDS.map((id) => [`n${id}`, new OrdersHook()]));
      cluster.hooksOf = (name) => ({ commitPolicyOf: hooks.get(name)!.commitPolicyOf });
      const nodes = await cluster.bootstrap(NODES);
      const replicaOn = (id: number) => hooks.get(`n${id}`)!.replica;
      const untilLeader = async (among: readonly (1 | 2 | 3)[]): Promise<1 | 2 | 3> => {
        const find = () => among.find((id) => nodes[id].broker.ownPartitions("orders")[0]?.followers !== undefined);
        await cluster.until(() => find() !== undefined, "a leader");
        return find()!;
      };
      const options = { assignment: [[1, 2, 3]], config: { "storage.engine": engine } };
      await cluster.done(nodes[1].broker.routed.createTopic("orders", options));
      const old = await untilLeader(IDS);
      await cluster.done(appendToReplica(replicaOn(old), "a 8:x 8:abort 7:b c"));
      await cluster.pass(1_000);
      for (const id of IDS) assert.deepEqual(await cluster.read(nodes[id], "orders"), ["a"]);
      const { visibleLastStableOffset } = replicaOn(old);

      const disk = await cluster.stop(nodes[old]);
      const leader = await untilLeader(IDS.filter((id) => id !== old));
      assert.equal(replicaOn(leader).visibleLastStableOffset, visibleLastStableOffset);
      const queue = new TestQueue(nodes[leader].broker.routed);
      await cluster.done(queue.configure());
      const lease = await cluster.done(queue.take());
      await cluster.done(queue.ack(lease));
      const waiting = queue.acquire({ waitMs: 20_000 });
      await cluster.pass(500);
      await cluster.done(appendToReplica(replicaOn(leader), "7:commit"));
      assert.deepEqual(jobsOf(lease, ...await cluster.done(waiting)), ["a", "b", "c"]);

      await cluster.done(replicaOn(leader).trimBefore(replicaOn(leader).highWatermark));
      await cluster.done(appendToReplica(replicaOn(leader), "7:y 7:abort 7:d 7:commit"));
      const { highWatermark } = replicaOn(leader);
      nodes[old] = await cluster.serve(`n${old}`, NODES, disk);
      await cluster.until(() => replicaOn(old).lastStableOffset >= highWatermark, "the follower to catch up");
      assert.deepEqual(replicaOn(old).openTransactions(), []);
      assert.deepEqual(await cluster.read(nodes[old], "orders"), ["d"]);
    },
  );
}
