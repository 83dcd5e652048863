/** Verifies that the offsets which leader elections take in a dead-letter topic do not count as dead letters. */
import { equal } from "node:assert/strict";
import { test } from "node:test";
import { PUSH_ALLOWED, PushFixture } from "../../subscription/push_fixture.ts";
import { httpResponse } from "../../subscription/scripted_endpoint.ts";

const LIST = "a:9092,b:9092,c:9092";

test("depth, redrive and purge count dead letters, not the offsets of leader elections", async () => {
  const world = await PushFixture.create();
  const nodes = Object.values(await world.bootstrap(LIST, PUSH_ALLOWED)).slice(1);
  world.node = nodes[0]!;
  const electAfterDraining = async (): Promise<void> => {
    await world.drained();
    await world.pass(1_000);
    const at = world.node.broker.describeTopic("jobs.dead.workers")!.partitions[0]!.leader! - 1;
    world.node = nodes[at] = await world.serve(nodes[at]!.name, LIST, await world.stop(nodes[at]!), PUSH_ALLOWED);
    await world.pass(3_000);
  };
  world.endpoint.respond = () => httpResponse(500);
  await world.configure({}, { maxAttempts: 1 });
  await world.enqueue("a", "b");
  await electAfterDraining();
  equal((await world.status()).dead, 2);
  equal(await world.done(world.api.groups.queues.redrive("workers", { topic: "jobs" })), 2);
  await electAfterDraining();
  equal(await world.done(world.api.groups.queues.purge("workers", { topic: "jobs" })), 2);
  equal((await world.status()).dead, 0);
});
