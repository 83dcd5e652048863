/** Verifies that a node never loses a stored vote without detecting the loss. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { NodeState, type ReplicaRow } from "../../src/storage/node_state.ts";
import { migrateV1Votes } from "../../src/storage/migrate_v1_votes.ts";
import { replaceFile } from "../../src/storage/file_io.ts";
import { currentPlatform } from "../adapters/current.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { FaultyDisk } from "./faulty_disk.ts";

const PATH = "/node-state";
const { random: rng } = currentPlatform({ memory: true });

const open = (disk: FaultyDisk, isNew = false, directoryId = "one"): Promise<NodeState> =>
  NodeState.open(disk, rng, { path: "", directoryId, isNew });

/** Builds a row of maximum size: one voter more than the limit, as during a replica replacement. */
function row(partition: number, epoch = 0): ReplicaRow {
  const voters = Array.from(
    { length: LIMITS.votersMax + 1 },
    (_, node) => ({ node, incarnation: 2 ** 52 + node }),
  );
  const group = `AAAAAAAAAAAAAAAAAAAAFQ-${partition}`;
  return { group, since: partition, isRemoved: false, incarnation: 2 ** 52, epoch, votedFor: voters[1]!, voters };
}

async function withRows(count: number): Promise<{ disk: FaultyDisk; state: NodeState }> {
  const disk = new FaultyDisk();
  const state = await open(disk, true);
  await state.putRows(Array.from({ length: count }, (_, at) => row(at)));
  return { disk, state };
}

test("NodeState: a power loss at any point keeps every stored vote, also during file growth and I/O errors", async () => {
  for (let seed = 1; seed <= bySize(1, 10, 200); seed++) {
    const random = new SeededRandom(seed);
    const { disk, state } = await withRows(12);
    const stored = new Map<number, number>();
    const crashes: [FaultyDisk, Map<number, number>][] = [];
    disk.after = () => void crashes.push([disk.crash("some", random), new Map(stored)]);
    for (let epoch = 1; epoch <= 12; epoch++) {
      const skip = random.below(2);
      if (epoch % 4 === 0) disk.failNext(random.below(2) === 0 ? "write" : "sync", "io", { skip });
      const voted = [random.below(12), 12 + epoch, 40 + epoch];
      await Promise.all(voted.map((at) => state.putRows([row(at, epoch)]).then(() => stored.set(at, epoch), () => {})));
    }
    assert.ok(stored.size > 16);
    for (const [found, votes] of crashes) {
      const again = await open(found);
      assert.equal(again.wasLost, false);
      for (const [at, epoch] of votes) assert.ok(again.get(row(at).group)!.epoch >= epoch, `seed ${seed}`);
    }
  }
});

test("NodeState: repairs one corrupt or stale copy; reports two corrupt copies, a truncated file or a foreign file as lost", async () => {
  const { disk, state } = await withRows(20);
  const old = disk.bytesOf(PATH).slice();
  await state.putRows([row(19, 7)]);
  const half = old.length / 2;
  const flip = (...positions: number[]): void =>
    disk.put(PATH, disk.bytesOf(PATH).map((byte, at) => positions.includes(at) ? byte ^ 1 : byte));
  const stale = (): void => disk.put(PATH, disk.bytesOf(PATH).map((byte, at) => at < half ? old[at]! : byte));
  const at = 20 * 256 + 50;
  for (const corrupt of [stale, () => flip(half + at), () => flip(at), () => flip(half + at)]) {
    corrupt();
    assert.deepEqual((await open(disk)).get(row(19).group), row(19, 7));
  }
  assert.equal((await open(disk, false, "another")).wasLost, true);
  flip(at, half + at);
  assert.equal((await open(disk)).wasLost, true);
  disk.put(PATH, old.subarray(0, half));
  assert.equal((await open(disk)).wasLost, true);
});

test("NodeState: after a loss, stores nothing until every replica has a row", async () => {
  const disk = new FaultyDisk();
  const state = await open(disk);
  const vote = state.putRows([row(0, 1)]);
  await new Promise(setImmediate);
  assert.deepEqual(disk.effects, []);
  state.adopt(row(1));
  await Promise.all([state.finishRebuild(), vote]);
  assert.equal((await open(disk.crash("lost"))).rows().length, 2);
});

test("NodeState: a full disk rejects new replicas but not votes, and concurrent votes share two syncs", async () => {
  const { disk, state } = await withRows(15);
  disk.failNext("write", "no_space", { suffix: ".tmp" });
  await assert.rejects(state.putRows([row(15)]), { code: "no_space" });
  disk.effects.length = 0;
  await Promise.all([0, 7, 14].map((at) => state.put(row(at).group, row(at, 3))));
  assert.deepEqual(disk.effects.map(({ operation }) => operation), ["write", "sync", "write", "sync"]);
  assert.deepEqual((await open(disk.crash("lost"))).get(row(7).group), row(7, 3));
});

/** A `votes` file written by a format 1 node. */
const OLD_VOTES = `2
1317985979
4
AAAAAAAAAAAAAAAAAAAAAQ-0 3 1.0 0 1.0,2.0,3.0
V44X7L-mQz2hzeAJAvdUmQ-0 1 1.0 0 1.0,2.0,3.0
hd3sB3H-SdOIQBZAvPmKXw-0 3 2.0 0 2.0,3.0,1.0
4buuAephTCWgFHiCRep2Cw-0 1 1.0 0 1.0,2.0,3.0
`;

test("migrateV1Votes(): migrates the votes despite a crash at any point, and rejects a corrupt file", async () => {
  const migrate = (disk: FaultyDisk) => migrateV1Votes(disk, rng, { path: "", directoryId: "one" });
  const disk = new FaultyDisk();
  await replaceFile(disk, "", "votes", new TextEncoder().encode(OLD_VOTES.replace(" 3 ", " 2 ")));
  await assert.rejects(migrate(disk), /votes is corrupt/);
  await replaceFile(disk, "", "votes", new TextEncoder().encode(OLD_VOTES));
  const crashes: FaultyDisk[] = [];
  disk.after = () => void crashes.push(disk.crash("lost"), disk.crash("kill"));
  await migrate(disk);
  const group = "hd3sB3H-SdOIQBZAvPmKXw-0";
  const voters = [2, 3, 1].map((node) => ({ node, incarnation: 0 }));
  for (const found of crashes) {
    await migrate(found);
    assert.equal(await found.crash("lost").status("/votes"), null);
    const wanted = { group, since: 4, isRemoved: false, incarnation: 0, epoch: 3, votedFor: voters[0], voters };
    assert.deepEqual((await open(found)).get(group), wanted);
  }
});

test("NodeState: a freed row still contributes to metadataOffset", async () => {
  const { disk, state } = await withRows(1);
  await state.putRows([{ ...row(0), since: 99, isRemoved: true }]);
  assert.equal(state.get(row(0).group), null);
  await state.remove([row(0).group]);
  const again = await open(disk.crash("lost"));
  assert.deepEqual([again.rows(), again.metadataOffset], [[], 99]);
});

test("NodeState: a vote survives a power loss after the previous process was killed while replacing the file", async () => {
  const { disk, state } = await withRows(1);
  await new Promise<void>((resolve) => {
    disk.after = ({ operation }) => {
      if (operation === "rename") disk.before = () => new Promise(() => resolve());
    };
    void state.putRows(Array.from({ length: 20 }, (_, at) => row(at)));
  });
  disk.before = () => {};
  await (await open(disk)).putRows([row(0, 5)]);
  assert.equal((await open(disk.crash("lost"))).get(row(0).group)!.epoch, 5);
});
