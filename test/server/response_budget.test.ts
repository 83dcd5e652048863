import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { MemoryBudget } from "../../src/server/memory_budget.ts";
import { turns } from "./fake_connection.ts";
import { ManualClock } from "../manual_clock.ts";

test("a read is granted half of what answers may still take, and never less than a small part", () => {
  const budget = new MemoryBudget(new ManualClock(), 3_000_000, 1_000_000);
  const { answers } = budget;
  equal(answers.take(900_000), 500_000);
  equal(answers.take(100_000), 100_000);
  equal(answers.take(900_000), 200_000);
  answers.change(200_000);
  equal(answers.leftBytes, 0);
  equal(answers.take(900_000), 65_536);
  equal(budget.heldBytes, 1_065_536);
  equal(budget.isFull, false);
});

test("answers get no room while requests have taken all of it", () => {
  const budget = new MemoryBudget(new ManualClock(), 1_000, 500);
  budget.change(1_000);
  const room = budget.answers.awaitRoom(100);
  ok(room !== null);
  equal(budget.answers.isWanted, true);
  budget.change(-99);
  equal(budget.answers.isWanted, true);
  budget.change(-1);
  equal(budget.answers.isWanted, false);
});

test("reads wait for room in their order, and each grant counts before the next", async () => {
  const clock = new ManualClock();
  const { answers } = new MemoryBudget(clock, 2_000, 1_000);
  equal(answers.awaitRoom(300), null);
  answers.change(1_000);
  const admitted: string[] = [];
  const wait = (name: string) => {
    const room = answers.awaitRoom(300)!;
    void room.result.then((bytes) => admitted.push(`${name} ${bytes}`));
    return room;
  };
  wait("first");
  wait("second").cancel();
  wait("third");
  await turns();
  deepEqual(admitted, ["second 0"]);
  answers.change(-300);
  await turns();
  deepEqual(admitted, ["second 0", "first 300"]);
  equal(answers.heldBytes, 1_000);
  clock.advance(LIMITS.waitingReadMsMax);
  // The answer that was read is about to count: nobody comes in between.
  answers.giveBack(300);
  answers.change(200);
  await turns();
  equal(admitted.length, 2);
  answers.change(-200);
  await turns();
  deepEqual(admitted, ["second 0", "first 300", "third 300"]);
  equal(answers.isWanted, false);
});

test("when much room comes at once, waiting reads go on one by one, with answers of ordinary size", () => {
  const clock = new ManualClock();
  const { answers } = new MemoryBudget(clock, LIMITS.binaryBytesMax, LIMITS.responseBytesMax);
  answers.change(answers.bytesMax);
  for (let read = 0; read < 3; read++) answers.awaitRoom(LIMITS.fetchBytesMax);
  answers.change(-answers.bytesMax);
  for (const admitted of [1, 2, 3]) {
    clock.advance(LIMITS.waitingReadMsMax - 1);
    equal(answers.heldBytes, admitted * LIMITS.fetchBytesDefault);
    clock.advance(1);
  }
  equal(answers.awaitRoom(LIMITS.fetchBytesMax), null);
});
