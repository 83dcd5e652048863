import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import {
  type AssignorMember,
  ASSIGNORS,
  selectAssignor,
} from "../../../../src/coordinator/group/consumer/assignors.ts";
import { partitionOf, topicIdOf } from "../../../../src/coordinator/group/consumer/partition_keys.ts";
import type { TopicMetadata } from "../../../../src/coordinator/group/consumer/types.ts";
import { SeededRandom } from "../../../seeded_random.ts";
import { imbalanceOf } from "../../../simulation/cluster/consumers/ownership_model.ts";

const topic = (name: string, partitions: number): TopicMetadata => ({ name, topicId: name, partitions });
const member = (memberId: string, topics: string[], instanceId: string | null = null): AssignorMember => (
  { memberId, instanceId, topics, target: new Set() }
);

function assign(name: string, members: readonly AssignorMember[], topics: readonly TopicMetadata[]): AssignorMember[] {
  return ASSIGNORS.get(name)!(members, topics).map((keys, at) => ({ ...members[at]!, target: new Set(keys) }));
}

for (const name of ASSIGNORS.keys()) {
  test(`${name} assignor is complete, balanced and stable while members and topics change`, () => {
    for (let seed = 1; seed <= 60; seed++) {
      const random = new SeededRandom(seed);
      let members: AssignorMember[] = [];
      let topics = ["a", "b", "c", "d"].map((each) => topic(each, 1 + random.below(12)));
      for (let step = 0; step < 10; step++) {
        const subscription = ["a", "b", "c", "d", "missing"].filter(() => seed % 3 === 0 || random.below(2) === 0);
        members = [...members.filter(() => random.below(8) > 0), member(`m${random.below(100)}.${step}`, subscription)];
        topics = topics.map((each) => topic(each.name, each.partitions + random.below(2)));
        members = assign(name, members, topics);
        const settled = members.map(({ memberId, target, topics }) => ({
          name: memberId,
          owned: target,
          topicIds: new Set(topics),
        }));
        const counts = new Map(topics.map(({ topicId, partitions }) => [topicId, partitions]));
        equal(imbalanceOf(settled, counts, name), null, `seed ${seed}`);
        deepEqual(assign(name, members.toReversed(), topics).toReversed(), members, `seed ${seed}`);
      }
    }
  });
}

test("uniform assignor moves only the partitions that a new member needs, and takes them from every topic", () => {
  const topics = [topic("a", 300), topic("b", 300)];
  const before = assign("uniform", Array.from({ length: 49 }, (_, at) => member(`m${at}`, ["a", "b"])), topics);
  const after = assign("uniform", [...before, member("new", ["a", "b"])], topics);
  equal(after.at(-1)!.target.size, 12);
  for (const [at, { target }] of before.entries()) ok([...after[at]!.target].every((key) => target.has(key)));
  const [, second] = assign("uniform", [
    ...assign("uniform", [member("1", ["a", "b"])], topics),
    member("2", ["a", "b"]),
  ], topics);
  equal([...second!.target].filter((key) => topicIdOf(key) === "a").length, 150);
});

test("range assignor co-partitions topics, and orders static members by instance id", () => {
  const members = [member("1", ["a", "b"], "z"), member("2", ["a", "b"], "y")];
  const assigned = assign("range", members, [topic("a", 3), topic("b", 3)]);
  deepEqual(assigned.map(({ target }) => [...target].map(partitionOf)), [[2, 2], [0, 1, 0, 1]]);
});

test("selectAssignor follows the majority, and defaults to uniform", () => {
  const votes = [[], [null, null, "range"], ["range", "uniform"], ["custom"]];
  deepEqual(votes.map(selectAssignor), ["uniform", "range", "uniform", "uniform"]);
});
