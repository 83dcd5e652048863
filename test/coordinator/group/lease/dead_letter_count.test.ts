/** Verifies that the offsets which leader elections take in a dead-letter topic do not count as dead letters. */
import { equal } from "node:assert/strict";
import { test } from "node:test";
import { httpResponse } from "../../subscription/scripted_endpoint.ts";
import { PUSH_ALLOWED, PushFixture } from "../../subscription/push_fixture.ts";

test("depth, redrive and purge count dead letters, not offsets, in a cluster", async () => {
  const world = await PushFixture.create();
  world.node = Object.values(await world.bootstrap("a:9092,b:9092,c:9092", PUSH_ALLOWED))[1]!;
  const { queues } = world.api.groups;
  world.endpoint.respond = () => httpResponse(500);
  await world.configure({}, { maxAttempts: 1 });
  await world.enqueue("a", "b");
  await world.drained();
  await world.pass(2_000);
  equal((await world.status()).dead, 2);
  equal(await world.done(queues.redrive("workers", { topic: "jobs" })), 2);
  await world.drained();
  await world.pass(2_000);
  equal(await world.done(queues.purge("workers", { topic: "jobs" })), 2);
  equal((await world.status()).dead, 0);
});
