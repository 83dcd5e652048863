/** Verifies that the checkers of consumer groups detect violations. */
import { equal, match, throws } from "node:assert/strict";
import { test } from "node:test";
import { assertExclusive, EpochHistory, imbalanceOf } from "./ownership_model.ts";

const member = (name: string, owned: string[], liveUntilMs = 10) => (
  { name, owned: new Set(owned), liveUntilMs, topicIds: new Set(["t"]) }
);

test("assertExclusive rejects two live owners of a partition, and allows a zombie (I64)", () => {
  throws(() => assertExclusive(member("a", ["t:0"]), [member("b", ["t:0"])], 5), { invariant: "I64" });
  assertExclusive(member("a", ["t:0"]), [member("b", ["t:0"], 5), member("c", ["t:1"])], 5);
});

test("EpochHistory rejects a decreasing epoch (I65), and a commit across a gap in ownership (I66)", () => {
  const history = new EpochHistory("a");
  for (const [epoch, owned] of [[2, ["t:0", "t:1"]], [3, ["t:0"]], [4, ["t:0", "t:1"]]] as const) {
    history.onResponse(epoch, new Set(owned));
  }
  throws(() => history.onResponse(3, new Set()), { invariant: "I65" });
  history.onCommitAccepted(2, "t:0");
  throws(() => history.onCommitAccepted(2, "t:1"), { invariant: "I66" });
});

test("imbalanceOf reports a partition without an owner, an extra partition and an uneven load (I67)", () => {
  const check = (a: string[], b: string[]) =>
    imbalanceOf([member("a", a), member("b", b)], new Map([["t", 2]]), "uniform");
  equal(check(["t:0"], ["t:1"]), null);
  match(check(["t:0"], [])!, /no subscriber owns t:1/);
  match(check(["t:0", "u:0"], ["t:1"])!, /own 3 partitions/);
  match(check(["t:0", "t:1"], [])!, /a has 2 partitions and b 0/);
});
