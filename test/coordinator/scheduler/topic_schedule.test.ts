import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { TopicSchedule } from "../../../src/coordinator/scheduler/topic_schedule.ts";
import { SeededRandom } from "../../seeded_random.ts";

test("TopicSchedule matches a sorted list under random additions, removals and postponements", () => {
  const random = new SeededRandom(1);
  const schedule = new TopicSchedule();
  const model = new Map<number, number>();
  for (let round = 0, offset = 0; round < 40; round++) {
    for (let count = random.below(400); count > 0; count--) {
      model.set(offset += 1 + random.below(3), random.below(100));
      schedule.add(offset, model.get(offset)!, 1, {});
    }
    for (const [each, dueMs] of model) {
      const choice = random.below(20);
      if (choice < 8 && model.delete(each)) schedule.remove(each);
      else if (choice === 8 && model.set(each, dueMs + 10)) schedule.postpone(each, dueMs + 10);
    }
    const due = [...model].filter(([, dueMs]) => dueMs <= 50).sort((one, other) => one[1] - other[1]);
    deepEqual(schedule.due(50, 100, Infinity), due.slice(0, 100).map(([each]) => each));
    deepEqual([...schedule.offsetsFrom(offset - 50)], [...model.keys()].filter((each) => each >= offset - 50));
    equal(schedule.nextDueMs, Math.min(...model.values()));
    equal(schedule.size, model.size);
  }
});

test("TopicSchedule.due stops at the byte limit, but returns at least one record", () => {
  const schedule = new TopicSchedule();
  for (const offset of [1, 2, 3]) schedule.add(offset, 0, 10, {});
  deepEqual([schedule.due(0, 9, 25), schedule.due(0, 9, 5)], [[1, 2], [1]]);
});
