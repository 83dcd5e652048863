/** Uses a simulated disk, on which moving a dead letter takes longer than a worker's next poll. */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { OperatorFixture } from "../../../cluster/operator_fixture.ts";
import { jobsOf, TestQueue } from "./queue_fixture.ts";

for (const ordering of ["partition", "key"] as const) {
  test(`a poll that does not wait gets the job after a dead letter with ${ordering} ordering`, async () => {
    const world = new OperatorFixture(1);
    const queue = new TestQueue((await world.serve("a", null)).broker.routed);
    await world.done(queue.enqueue("k:1", "k:2"));
    await world.done(queue.configure({ ordering }));
    const next = queue.take(1).then((lease) => queue.nack(lease, { isDead: true })).then(() => queue.acquire());
    deepEqual(jobsOf(...await world.done(next)), ["k:2"]);
  });
}
