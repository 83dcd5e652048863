/** Verifies that `GroupModel` detects violations. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GroupModel } from "./group_model.ts";

test("GroupModel rejects a partition with two owners in one generation, and a decreasing generation (I29)", () => {
  const model = new GroupModel();
  const before = model.snapshot;
  model.onAssigned("a", 2, [0, 1], before);
  model.onAssigned("a", 2, [0, 1], before);
  model.onAssigned("b", 2, [2], before);
  assert.throws(
    () => model.onAssigned("b", 2, [1], before),
    /I29: partition 1 in generation 2 is assigned to both a and b/,
  );
  assert.throws(() => model.onAssigned("b", 1, [], model.snapshot), /I29: b got generation 1 after 2/);
  model.onAssigned("b", 1, [], before);
});

test("GroupModel rejects an offset that decreased or was never sent, and a commit from an old generation (I30)", () => {
  const model = new GroupModel();
  const before = model.snapshot;
  model.onCommitSent(0, 5);
  model.onCommitAcknowledged(0, 5, 1, before);
  model.onOffsetFetched(0, 5, model.snapshot);
  model.onOffsetFetched(0, null, before);
  assert.throws(() => model.onOffsetFetched(0, 4, model.snapshot), /I30: partition 0 is at 4, expected 5 to 5/);
  assert.throws(() => model.onOffsetFetched(0, 6, model.snapshot), /I30: partition 0 is at 6/);
  assert.throws(() => model.onOffsetFetched(1, 1, model.snapshot), /I30: partition 1 is at 1/);
  model.onAssigned("a", 3, [0], model.snapshot);
  assert.throws(
    () => model.onCommitAcknowledged(0, 6, 2, model.snapshot),
    /I30: a commit of generation 2 was accepted after generation 3/,
  );
});

test("GroupModel ignores earlier observations after a restart that may have lost data", () => {
  const model = new GroupModel();
  model.onCommitSent(0, 5);
  const before = model.snapshot;
  model.onAssigned("a", 3, [0], before);
  model.onCommitAcknowledged(0, 5, 3, before);
  model.forget();
  model.onAssigned("b", 1, [0], model.snapshot);
  model.onOffsetFetched(0, null, model.snapshot);
  model.onCommitAcknowledged(0, 5, 1, before);
  model.onOffsetFetched(0, null, model.snapshot);
});
