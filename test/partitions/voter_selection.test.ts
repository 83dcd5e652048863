import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseVoters, type VoterCandidate } from "../../src/partitions/controller/voter_selection.ts";

/** `nodes` has a word per node, starting at ID 1: its state, and optionally its rack after a colon. */
function choose(nodes: string, voters: readonly number[], controller = voters[0]!): string {
  const candidates = nodes.split(" ").map((word, at) => {
    const [state, rack] = word.split(":");
    return { id: at + 1, state, rack } as VoterCandidate;
  });
  return chooseVoters({ candidates, voters, controller }).join();
}

test("chooseVoters: the quorum has one, three or five voters, and includes the controller", () => {
  assert.equal(choose("up up", [2]), "2");
  assert.equal(choose("up up up", [1]), "1,2,3");
  assert.equal(choose("up up up up", [1, 2, 3, 4], 4), "1,2,4");
  assert.equal(choose("up up up up up up up", [5, 6, 7]), "1,2,5,6,7");
});

test("chooseVoters: nodes that are down do not enlarge the quorum, and their failure does not shrink it", () => {
  assert.equal(choose("up down up", [1]), "1");
  assert.equal(choose("up up down down up", [1, 2, 3]), "1,2,3");
  assert.equal(choose("up up up dead dead", [1, 2, 3, 4, 5]), "1,2,3,4,5");
  assert.equal(choose("up up dead", [1, 2]), "1,2,3");
});

test("chooseVoters: only a dead voter is replaced, and only by a node that is up", () => {
  assert.equal(choose("up up down up", [1, 2, 3]), "1,2,3");
  assert.equal(choose("up up dead up", [1, 2, 3]), "1,2,4");
  assert.equal(choose("up up dead down", [1, 2, 3]), "1,2,3");
  assert.equal(choose("up down up up", [1, 2, 3, 4]), "1,3,4");
});

test("chooseVoters: voters are spread over racks, and a good spread is left alone", () => {
  assert.equal(choose("up:a up:a up:b up:c", [1, 2, 3]), "1,3,4");
  assert.equal(choose("up:a up:a up:a up:b up:b up:b up:c up:c", [1, 2, 3, 4, 5]), "1,2,4,5,7");
  assert.equal(choose("up:a up:a up:a up:b up:b up:b up:c up:c", [3, 5, 6, 7, 8]), "3,5,6,7,8");
  assert.equal(choose("up:a up:a up:b down:c", [1, 2, 3]), "1,2,3");
});
