import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { MemoryBudget } from "../../src/server/memory_budget.ts";
import { turns } from "./fake_connection.ts";
import { ManualClock } from "../manual_clock.ts";

test("ResponseBudget grants half of the remaining memory, but at least the minimum", () => {
  const budget = new MemoryBudget(new ManualClock(), 3_000_000, 1_000_000);
  const { responses: answers } = budget;
  equal(answers.handleFrame(900_000), 500_000);
  equal(answers.handleFrame(100_000), 100_000);
  equal(answers.handleFrame(900_000), 200_000);
  answers.change(200_000);
  equal(answers.leftBytes, 0);
  equal(answers.handleFrame(900_000), 65_536);
  equal(budget.heldBytes, 1_065_536);
  equal(budget.isFull, false);
});

test("ResponseBudget grants nothing while requests use the entire shared budget", () => {
  const budget = new MemoryBudget(new ManualClock(), 1_000, 500);
  budget.change(1_000);
  const reservation = budget.responses.awaitRoom(100);
  ok(reservation !== null);
  equal(budget.responses.isWanted, true);
  budget.change(-99);
  equal(budget.responses.isWanted, true);
  budget.change(-1);
  equal(budget.responses.isWanted, false);
});

test("ResponseBudget admits waiting reads in FIFO order and accounts for each grant", async () => {
  const clock = new ManualClock();
  const { responses: answers } = new MemoryBudget(clock, 2_000, 1_000);
  equal(answers.awaitRoom(300), null);
  answers.change(1_000);
  const admitted: string[] = [];
  const wait = (name: string) => {
    const reservation = answers.awaitRoom(300)!;
    void reservation.result.then((bytes) => admitted.push(`${name} ${bytes}`));
    return reservation;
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
  // No waiter is admitted between returning a grant and accounting for its response.
  answers.giveBack(300);
  answers.change(200);
  await turns();
  equal(admitted.length, 2);
  answers.change(-200);
  await turns();
  deepEqual(admitted, ["second 0", "first 300", "third 300"]);
  equal(answers.isWanted, false);
});

test("ResponseBudget admits waiting reads one at a time with default-sized grants", () => {
  const clock = new ManualClock();
  const { responses: answers } = new MemoryBudget(clock, LIMITS.binaryBytesMax, LIMITS.responseBytesMax);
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
