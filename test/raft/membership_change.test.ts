/** Verifies that a membership change reaches its target and never loses its quorum on the way. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReplicaId } from "../../src/base/ids.ts";
import { nextVoterSet } from "../../src/raft/membership_change.ts";
import { isMajority } from "../../src/raft/quorum.ts";
import type { VoterSet } from "../../src/raft/raft_log.ts";
import { SeededRandom } from "../seeded_random.ts";
import { formatReplica, isIn } from "./memory_log.ts";

const parseVoters = (text: string): VoterSet =>
  text.split(" ").map((name) => {
    const [node, incarnation = 0] = name.split(".").map(Number);
    return { node: node!, incarnation };
  });

/** Returns each voter set on the way to the target, assuming that all live replicas have caught up. */
function stepsBetween(from: string, to: string, down = "", me = from.split(" ")[0]!): string[] {
  const sets: string[] = [];
  const isDown = (replica: ReplicaId): boolean => down !== "" && isIn(parseVoters(down), replica);
  let voters: VoterSet | null = parseVoters(from);
  while (true) {
    const hasCaughtUp = (replica: ReplicaId): boolean => !isDown(replica);
    voters = nextVoterSet({ me: parseVoters(me)[0]!, voters, wanted: parseVoters(to), hasCaughtUp, isDown });
    if (voters === null) return sets;
    sets.push(voters.map(formatReplica).join(" "));
  }
}

test("nextVoterSet removes a live voter after adding its successor, and removes the leader last", () => {
  assert.deepEqual(stepsBetween("1 2 3", "4 2 3"), ["4 2 3 1", "4 2 3"]);
  assert.deepEqual(stepsBetween("1 2 3", "4 5 6"), ["4 1 2 3", "4 1 3", "4 5 1 3", "4 5 1", "4 5 6 1", "4 5 6"]);
  assert.deepEqual(stepsBetween("1 2 3", "4"), ["4 1 2 3", "4 1 3", "4 1", "4"]);
  assert.deepEqual(stepsBetween("1 2 3", "1 2 3"), []);
});

test("nextVoterSet removes a dead voter before adding its successor, once the successor is ready", () => {
  assert.deepEqual(stepsBetween("1 2 3", "1 2 3.7", "3"), ["1 2", "1 2 3.7"]);
  assert.deepEqual(stepsBetween("1 2 3", "1 2 4", "3 4"), [], "removing the dead voter earlier gains nothing");
  assert.deepEqual(stepsBetween("1 2 3", "1 2", "3"), ["1 2"]);
});

test("nextVoterSet adds all new voters to a single voter in one step", () => {
  assert.deepEqual(stepsBetween("1", "1 2 3"), ["1 2 3"]);
  assert.deepEqual(stepsBetween("1", "1 2 3", "3"), []);
  assert.deepEqual(stepsBetween("1", "2"), ["2 1", "2"], "if only node 1 had the set {2}, it could not be elected");
});

test("nextVoterSet keeps a live majority at every step between random voter sets", () => {
  const random = new SeededRandom(1);
  const any = (): VoterSet => parseVoters([1, 2, 3, 4, 5, 6].filter(() => random.below(2) === 0).join(" ") || "1");
  for (let count = 0; count < 2_000; count += 1) {
    const wanted = any();
    let voters = any();
    const me = random.pick(voters);
    const down = random.below(2) === 0 ? parseVoters(String(1 + random.below(6))) : [];
    const isDown = (replica: ReplicaId): boolean => isIn(down, replica) && !isIn([me], replica);
    const hasMajority = (set: VoterSet): boolean =>
      isMajority(set.filter((replica) => !isDown(replica)).length, set.length);
    if (!hasMajority(voters)) continue;
    for (let steps = 0;; steps += 1) {
      assert.ok(steps < 20, "the target was not reached");
      const next = nextVoterSet({ me, voters, wanted, isDown, hasCaughtUp: (replica) => !isDown(replica) });
      if (next === null) break;
      const changes = [...next.filter((one) => !isIn(voters, one)), ...voters.filter((one) => !isIn(next, one))];
      assert.ok(changes.length === 1 || voters.length === 1);
      assert.ok(hasMajority(next), `${voters.map(formatReplica)} becomes ${next.map(formatReplica)}`);
      voters = next;
    }
    if (!wanted.some(isDown)) assert.deepEqual(new Set(voters.map(formatReplica)), new Set(wanted.map(formatReplica)));
  }
});
