/** Fear: on the way to other voters a group has less of a majority than before, or never arrives. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReplicaId } from "../../src/base/ids.ts";
import { nextVoterSet } from "../../src/raft/membership_change.ts";
import { isMajority } from "../../src/raft/quorum.ts";
import type { VoterSet } from "../../src/raft/raft_log.ts";
import { SeededRandom } from "../seeded_random.ts";
import { formatReplica, isIn } from "./memory_log.ts";

const named = (text: string): VoterSet =>
  text.split(" ").map((name) => {
    const [node, incarnation = 0] = name.split(".").map(Number);
    return { node: node!, incarnation };
  });

/** All sets on the way, when who is not gone has caught up. */
function way(from: string, to: string, gone = "", me = from.split(" ")[0]!): string[] {
  const sets: string[] = [];
  const isGone = (replica: ReplicaId): boolean => gone !== "" && isIn(named(gone), replica);
  let voters: VoterSet | null = named(from);
  while (true) {
    const hasCaughtUp = (replica: ReplicaId): boolean => !isGone(replica);
    voters = nextVoterSet({ me: named(me)[0]!, voters, wanted: named(to), hasCaughtUp, isGone });
    if (voters === null) return sets;
    sets.push(voters.map(formatReplica).join(" "));
  }
}

test("a living voter goes after its successor has come, the leader last", () => {
  assert.deepEqual(way("1 2 3", "4 2 3"), ["4 2 3 1", "4 2 3"]);
  assert.deepEqual(way("1 2 3", "4 5 6"), ["4 1 2 3", "4 1 3", "4 5 1 3", "4 5 1", "4 5 6 1", "4 5 6"]);
  assert.deepEqual(way("1 2 3", "4"), ["4 1 2 3", "4 1 3", "4 1", "4"]);
  assert.deepEqual(way("1 2 3", "1 2 3"), []);
});

test("a voter that is gone goes before its successor comes, when that is ready", () => {
  assert.deepEqual(way("1 2 3", "1 2 3.7", "3"), ["1 2", "1 2 3.7"]);
  assert.deepEqual(way("1 2 3", "1 2 4", "3 4"), [], "nothing is won before");
  assert.deepEqual(way("1 2 3", "1 2", "3"), ["1 2"]);
});

test("a single voter is joined by all others at once", () => {
  assert.deepEqual(way("1", "1 2 3"), ["1 2 3"]);
  assert.deepEqual(way("1", "1 2 3", "3"), []);
  assert.deepEqual(way("1", "2"), ["2 1", "2"], "alone with the set 2, node 1 could not be elected");
});

test("from any voters to any others, one step after another, a majority lives that lived before", () => {
  const random = new SeededRandom(1);
  const any = (): VoterSet => named([1, 2, 3, 4, 5, 6].filter(() => random.below(2) === 0).join(" ") || "1");
  for (let count = 0; count < 2_000; count += 1) {
    const wanted = any();
    let voters = any();
    const me = random.pick(voters);
    const gone = random.below(2) === 0 ? named(String(1 + random.below(6))) : [];
    const isGone = (replica: ReplicaId): boolean => isIn(gone, replica) && !isIn([me], replica);
    const hasMajority = (set: VoterSet): boolean =>
      isMajority(set.filter((replica) => !isGone(replica)).length, set.length);
    if (!hasMajority(voters)) continue;
    for (let steps = 0;; steps += 1) {
      assert.ok(steps < 20, "it does not arrive");
      const next = nextVoterSet({ me, voters, wanted, isGone, hasCaughtUp: (replica) => !isGone(replica) });
      if (next === null) break;
      const changes = [...next.filter((one) => !isIn(voters, one)), ...voters.filter((one) => !isIn(next, one))];
      assert.ok(changes.length === 1 || voters.length === 1);
      assert.ok(hasMajority(next), `${voters.map(formatReplica)} becomes ${next.map(formatReplica)}`);
      voters = next;
    }
    if (!wanted.some(isGone)) assert.deepEqual(new Set(voters.map(formatReplica)), new Set(wanted.map(formatReplica)));
  }
});
