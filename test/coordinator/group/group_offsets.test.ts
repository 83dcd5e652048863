import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyTotals } from "../../../src/coordinator/group/group.ts";
import { GroupOffsets } from "../../../src/coordinator/group/group_offsets.ts";
import type { CommittedOffset } from "../../../src/coordinator/group/types.ts";

const COMMITTED: CommittedOffset = {
  offset: 1,
  leaderEpoch: -1,
  metadata: "",
  commitTimestampMs: 0,
  expireTimestampMs: -1,
  topicId: null,
};

test("GroupOffsets indexes a group by topic while it has a committed offset or an in-flight commit", () => {
  const totals = emptyTotals();
  const groupsOf = (topic: string): string[] => [...totals.groupsByTopic.get(topic) ?? []];
  const [one, other] = [new GroupOffsets("one", totals), new GroupOffsets("other", totals)];
  one.apply("orders", 0, COMMITTED);
  one.apply("orders", 1, COMMITTED);
  one.apply("clicks", 0, COMMITTED);
  const commit = [{ topic: "orders", partition: 0, committed: COMMITTED }];
  other.beginCommit(commit);
  assert.deepEqual(groupsOf("orders"), ["one", "other"]);
  assert.deepEqual(groupsOf("clicks"), ["one"]);
  other.completeCommit(commit, false);
  one.apply("orders", 0, null);
  assert.deepEqual(groupsOf("orders"), ["one"]);
  one.apply("orders", 1, null);
  one.apply("clicks", 0, null);
  assert.deepEqual(totals, emptyTotals());
});
