import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { MemoryBudget } from "../../src/server/memory_budget.ts";
import { turns } from "./fake_connection.ts";
import { ManualClock } from "../manual_clock.ts";

test("ResponseBudget grants half of the remaining memory, but at least the minimum", () => {
  const budget = new MemoryBudget(new ManualClock(), 3_000_000, 1_000_000);
  const { responses } = budget;
  equal(responses.reserve(900_000), 500_000);
  equal(responses.reserve(100_000), 100_000);
  equal(responses.reserve(900_000), 200_000);
  responses.change(200_000);
  equal(responses.leftBytes, 0);
  equal(responses.reserve(900_000), 65_536);
  equal(budget.heldBytes, 1_065_536);
  equal(budget.isFull, false);
});

test("ResponseBudget grants nothing while requests use the entire shared budget", () => {
  const budget = new MemoryBudget(new ManualClock(), 1_000, 500);
  budget.change(1_000);
  const reservation = budget.responses.waitForCapacity(100);
  ok(reservation !== null);
  equal(budget.responses.isContended, true);
  budget.change(-99);
  equal(budget.responses.isContended, true);
  budget.change(-1);
  equal(budget.responses.isContended, false);
});

test("ResponseBudget admits waiting reads in FIFO order and accounts for each grant", async () => {
  const clock = new ManualClock();
  const { responses } = new MemoryBudget(clock, 2_000, 1_000);
  equal(responses.waitForCapacity(300), null);
  responses.change(1_000);
  const admitted: string[] = [];
  const wait = (name: string) => {
    const reservation = responses.waitForCapacity(300)!;
    void reservation.result.then((bytes) => admitted.push(`${name} ${bytes}`));
    return reservation;
  };
  wait("first");
  wait("second").cancel();
  wait("third");
  await turns();
  deepEqual(admitted, ["second 0"]);
  responses.change(-300);
  await turns();
  deepEqual(admitted, ["second 0", "first 300"]);
  equal(responses.heldBytes, 1_000);
  clock.advance(LIMITS.waitingReadMsMax);
  // No waiter is admitted between returning a grant and accounting for its response.
  responses.release(300);
  responses.change(200);
  await turns();
  equal(admitted.length, 2);
  responses.change(-200);
  await turns();
  deepEqual(admitted, ["second 0", "first 300", "third 300"]);
  equal(responses.isContended, false);
});

test("ResponseBudget admits waiting reads one at a time with default-sized grants", () => {
  const clock = new ManualClock();
  const { responses } = new MemoryBudget(clock, LIMITS.binaryBytesMax, LIMITS.responseBytesMax);
  responses.change(responses.bytesMax);
  for (let read = 0; read < 3; read++) responses.waitForCapacity(LIMITS.fetchBytesMax);
  responses.change(-responses.bytesMax);
  for (const admitted of [1, 2, 3]) {
    clock.advance(LIMITS.waitingReadMsMax - 1);
    equal(responses.heldBytes, admitted * LIMITS.fetchBytesDefault);
    clock.advance(1);
  }
  equal(responses.waitForCapacity(LIMITS.fetchBytesMax), null);
});
