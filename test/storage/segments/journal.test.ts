/** Verifies the journal's rules one at a time. `test/crash/scenarios/journal.ts` crashes it at every step. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { hasJournal } from "../../../src/storage/data_directory.ts";
import { NEW_LOG } from "../../../src/storage/log_snapshot.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { readRecoveryPoint } from "../../../src/storage/recovery_point.ts";
import type { LogLocation } from "../../../src/storage/segments/create_log.ts";
import { dumpJournal } from "../../../src/storage/segments/dump_journal.ts";
import type { Journal } from "../../../src/storage/segments/journal.ts";
import { BLOCK_BYTES, readJournal, sealGroup } from "../../../src/storage/segments/journal_format.ts";
import { openSegmentLog } from "../../../src/storage/segments/segment_storage.ts";
import { verifyDataDirectory } from "../../../src/storage/segments/verify_data_directory.ts";
import { TailCacheBudget } from "../../../src/storage/tail_cache.ts";
import { ManualClock } from "../../manual_clock.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import {
  createDurableLog,
  createJournalDirectory,
  JOURNAL_DIRECTORY,
  JOURNAL_PATH,
  openJournal,
} from "../journal_fixture.ts";
import { batchOf, own, readAll, segmentPath, SETTINGS, store, textOf } from "../log_fixture.ts";

const LARGE = { valueBytes: 3_000 };
const SEGMENT = segmentPath(0);

/** One process with a journal of 8 blocks, and the logs `orders-N`. */
class Node {
  readonly clock = new ManualClock();
  readonly disk: FaultyDisk;
  journal!: Journal;

  constructor(disk: FaultyDisk) {
    this.disk = disk;
  }

  static async start(disk: FaultyDisk, options: Parameters<typeof openJournal>[2] = {}): Promise<Node> {
    const node = new Node(disk);
    node.journal = await openJournal(disk, node.clock, options);
    return node;
  }

  /** A new node whose journal exists and is empty. */
  static async create(options: Parameters<typeof openJournal>[2] = {}): Promise<Node> {
    const disk = new FaultyDisk();
    await createJournalDirectory(disk);
    const node = await Node.start(disk, options);
    const log = await node.create(99);
    for (const seed of [1, 2]) await store(log, batchOf(seed));
    await immediateMacrotask();
    await log.close();
    return node;
  }

  location(partition: number, topicId = 1): LogLocation {
    const identity = new Uint8Array(20).fill(topicId, 0, 16).fill(partition, 19);
    const { disk, clock, journal } = this;
    return { disk, clock, journal, directory: `/data/orders-${partition}`, identity, run: { id: 1, previousId: null } };
  }

  async create(partition = 0, options: Parameters<Node["open"]>[1] = {}): Promise<PartitionLog> {
    await createDurableLog(this.location(partition, options.topicId));
    return await this.open(partition, options);
  }

  async open(partition = 0, { commits = true, topicId = 1, segmentBytes = 1_000_000 } = {}): Promise<PartitionLog> {
    const settings = { ...SETTINGS, segmentBytes };
    const { log } = await openSegmentLog(this.location(partition, topicId), settings, new TailCacheBudget(0));
    return own(log, commits);
  }

  async tick(times = 1): Promise<void> {
    for (let left = times; left > 0; left -= 1) {
      this.clock.advance(LIMITS.recoveryPointMsMax);
      await immediateMacrotask();
    }
  }

  async removeLog(partition = 0): Promise<void> {
    const { directory } = this.location(partition);
    for (const name of await this.disk.list(directory)) await this.disk.remove(`${directory}/${name}`);
    await this.disk.remove(directory);
    await this.disk.syncDirectory("/data");
  }
}

async function recovered(disk: FaultyDisk, partition = 0, topicId = 1): Promise<string[]> {
  return textOf(await readAll(await (await Node.start(disk)).open(partition, { topicId })));
}

function flip(disk: FaultyDisk, path: string, position: number): void {
  const bytes = disk.bytesOf(path).slice();
  bytes[position]! ^= 1;
  disk.put(path, bytes);
}

/** The disk after a power loss, with three acknowledged batches that are only in the journal, one per block. */
async function diskWithThreeGroups(): Promise<{ disk: FaultyDisk; stored: Uint8Array[] }> {
  const node = await Node.create();
  const log = await node.create();
  const stored = [await store(log, batchOf(1)), await store(log, batchOf(2)), await store(log, batchOf(3))];
  return { disk: node.disk.crash("lost"), stored };
}

test("Journal makes small writes to many logs durable with one sync", async () => {
  const node = await Node.create();
  const logs = await Promise.all(Array.from({ length: 20 }, (_, partition) => node.create(partition)));
  node.disk.effects.length = 0;
  const stored = await Promise.all(logs.map((log, at) => store(log, batchOf(at))));
  assert.deepEqual([node.disk.count("sync"), node.disk.count("sync", JOURNAL_PATH)], [1, 1]);
  const restarted = await Node.start(node.disk.crash("lost"));
  for (const [at, bytes] of stored.entries()) {
    assert.deepEqual(textOf(await readAll(await restarted.open(at))), textOf([bytes]));
  }
});

test("a small write after one that bypassed the journal syncs the segment", async () => {
  const node = await Node.create();
  const log = await node.create();
  // While the first sync is blocked, the other two batches are written. They share the next sync.
  const blocked = Promise.withResolvers<void>();
  node.disk.before = ({ operation }) => operation === "sync" ? blocked.promise : undefined;
  const storing: Promise<Uint8Array>[] = [];
  for (const batch of [batchOf(1), batchOf(2, LARGE), batchOf(3)]) {
    storing.push(store(log, batch));
    await immediateMacrotask();
  }
  blocked.resolve();
  const stored = await Promise.all(storing);
  assert.deepEqual(await recovered(node.disk.crash("lost")), textOf(stored));
});

test("Journal has no entry for a rejected write", async () => {
  const node = await Node.create();
  const log = await node.create();
  const first = await store(log, batchOf(1));
  node.disk.failNext("write", "no_space", { suffix: SEGMENT });
  await assert.rejects(store(log, batchOf(2)));
  await immediateMacrotask();
  assert.deepEqual(await recovered(node.disk.crash("lost")), textOf([first]));
});

test("Journal checkpoints idle logs over its interval", async () => {
  const node = await Node.create();
  const logs = await Promise.all(Array.from({ length: 60 }, (_, partition) => node.create(partition)));
  await Promise.all(logs.map((log, at) => store(log, batchOf(at))));
  const checkpointed = async (): Promise<number> => {
    const locations = logs.map((_, at) => node.location(at));
    const points = await Promise.all(locations.map((at) => readRecoveryPoint(node.disk, at.directory, at.identity)));
    return points.filter((point) => point!.endOffset === 1).length;
  };
  await node.tick();
  assert.equal(await checkpointed(), 6);
  await node.tick(LIMITS.journalCheckpointMs / LIMITS.recoveryPointMsMax - 1);
  assert.equal(await checkpointed(), 60);
  assert.deepEqual((await readJournal({ disk: node.disk, ...JOURNAL_DIRECTORY })).entries, []);
  assert.equal(node.clock.pending, 0);
});

test("Journal reuses its space although a log commits nothing", async () => {
  const node = await Node.create();
  const [idle, busy] = [await node.create(0, { commits: false }), await node.create(1)];
  const uncommitted = await store(idle, batchOf(1));
  node.disk.effects.length = 0;
  for (let seed = 0; seed < 40; seed += 1) {
    await store(busy, batchOf(seed));
    await immediateMacrotask();
  }
  // One sync per group, and one for each time that the file grows: to 4 blocks, and to 8.
  assert.equal(node.disk.count("sync", JOURNAL_PATH), 40 + 2);
  assert.equal(node.disk.bytesOf(JOURNAL_PATH).length, 8 * BLOCK_BYTES);
  assert.deepEqual(await recovered(node.disk.crash("lost")), textOf([uncommitted]));
});

test("replay skips the entries of a log that was reset, or removed and created again", async () => {
  for (const how of ["reset", "same topic id", "other topic id"]) {
    const node = await Node.create();
    let log = await node.create(0, { commits: false });
    await store(log, batchOf(1));
    const topicId = how === "other topic id" ? 2 : 1;
    if (how === "reset") log.resetTo(NEW_LOG);
    else {
      await log.close();
      await node.removeLog();
      log = await node.create(0, { topicId });
    }
    const bypassed = await store(log, batchOf(2, LARGE));
    assert.deepEqual(await recovered(node.disk.crash("lost"), 0, topicId), textOf([bypassed]), how);
  }
});

test("replay writes neither to a sealed segment nor below the recovery point", async () => {
  const node = await Node.create();
  const [rolled, checkpointed] = [await node.create(0, { segmentBytes: 500 }), await node.create(1)];
  await store(await node.create(2), batchOf(1));
  for (const log of [rolled, checkpointed]) await store(log, batchOf(1));
  await store(rolled, batchOf(2, LARGE));
  await checkpointed.checkpointAt(1);
  const disk = node.disk.crash("lost");
  await Node.start(disk);
  assert.deepEqual([0, 1, 2].map((at) => disk.count("write", SEGMENT.replace("-0/", `-${at}/`))), [0, 0, 1]);
});

test("a log that cannot be replayed stays offline, and the kept journal does not harm the others", async () => {
  const before = await Node.create();
  const [holed, blocked] = [await before.create(0), await before.create(1)];
  const kept = await store(blocked, batchOf(1));
  // The large batch is lost, and the entry of the small one lies behind it.
  before.disk.before = ({ operation, path }) =>
    operation === "sync" && path === SEGMENT ? new Promise(() => {}) : undefined;
  for (const batch of [batchOf(2, LARGE), batchOf(3)]) {
    void store(holed, batch);
    await immediateMacrotask();
  }
  const disk = before.disk.crash("lost");
  disk.failNext("write", "io", { suffix: SEGMENT.replace("-0/", "-1/") });
  const node = await Node.start(disk);
  await assert.rejects(node.open(1), { code: "io" });
  const replacement = await store(await node.open(0, { commits: false }), batchOf(4, { valueBytes: 4_000 }));
  await node.tick(2);
  assert.deepEqual(await recovered(disk.crash("lost"), 0), textOf([replacement]));
  assert.deepEqual(await recovered(disk.crash("lost"), 1), textOf([kept]));
});

test("replay is retried when the log is opened after the disk was full", async () => {
  const { disk, stored } = await diskWithThreeGroups();
  disk.failNext("write", "no_space", { suffix: SEGMENT });
  const node = await Node.start(disk);
  assert.deepEqual(textOf(await readAll(await node.open())), textOf(stored));
  await node.tick();
  assert.equal(await hasJournal(disk, "/data"), false);
});

test("Journal keeps the entries of a replica whose directory is missing, until the replica is deleted", async () => {
  const { disk } = await diskWithThreeGroups();
  await new Node(disk).removeLog();
  let isAssigned = true;
  const node = await Node.start(disk, { hasReplica: () => isAssigned });
  await node.tick();
  assert.equal(await hasJournal(disk, "/data"), true);
  isAssigned = false;
  await node.tick();
  assert.equal(await hasJournal(disk, "/data"), false);
});

test("a log without a recovery point opens only if its segment has everything in the journal", async () => {
  const node = await Node.create();
  const stored = await store(await node.create(), batchOf(1));
  const [killed, lost] = [node.disk.crash("kill"), node.disk.crash("lost")];
  for (const disk of [killed, lost]) disk.put("/data/orders-0/recovery-point", new Uint8Array(0));
  assert.deepEqual(await recovered(killed), textOf([stored]));
  await assert.rejects(recovered(lost), /recovery-point.*cannot be restored from the journal/);
});

test("an invalid last group is reported as a possible loss, and an intact journal is not", async () => {
  for (const position of [null, 2 * BLOCK_BYTES + 5, 2 * BLOCK_BYTES + 100]) {
    const { disk, stored } = await diskWithThreeGroups();
    if (position !== null) flip(disk, JOURNAL_PATH, position);
    let losses = 0;
    await Node.start(disk.crash("kill"), { guard: { onSuspectedLoss: async () => void (losses += 1) } });
    assert.equal(losses, position === null ? 0 : 1);
    assert.deepEqual(await recovered(disk), textOf(stored.slice(0, position === null ? 3 : 2)));
  }
});

test("an invalid group before a valid one, or a missing file, is corruption", async () => {
  const { disk } = await diskWithThreeGroups();
  for (const name of ["journal", "journal-checkpoint"]) {
    const without = disk.crash("kill");
    await without.remove(`/data/${name}`);
    await assert.rejects(Node.start(without), new RegExp(`/data/${name} at position 0: the file is missing`));
  }
  flip(disk, JOURNAL_PATH, BLOCK_BYTES + 100);
  for (const _ of ["first startup", "second startup"]) {
    await assert.rejects(Node.start(disk), /journal at position 4096: invalid group before the valid one at 8192/);
  }
});

test("a truncated journal is corruption, not a torn write", async () => {
  const { disk } = await diskWithThreeGroups();
  for (const sizeBytes of [0, BLOCK_BYTES, BLOCK_BYTES + 100]) {
    const truncated = disk.crash("kill");
    truncated.put(JOURNAL_PATH, disk.bytesOf(JOURNAL_PATH).slice(0, sizeBytes));
    await assert.rejects(Node.start(truncated), new RegExp(`journal at position ${sizeBytes}: the file is truncated`));
  }
});

test("a journal that is truncated inside a large group is corruption, but a power loss while it grows is not", async () => {
  const node = await Node.create();
  const logs = await Promise.all(Array.from({ length: 8 }, (_, partition) => node.create(partition)));
  const images: FaultyDisk[] = [];
  const random = new SeededRandom(1);
  node.disk.after = ({ operation, path }) => {
    if (operation !== "write" || path !== JOURNAL_PATH) return;
    for (let times = 0; times < 12; times += 1) images.push(node.disk.crash("some", random));
  };
  await Promise.all(logs.map((log, at) => store(log, batchOf(at, { valueBytes: 1_500 }))));
  for (const disk of images) assert.equal((await readJournal({ disk, ...JOURNAL_DIRECTORY })).corruption, null);
  const disk = node.disk.crash("lost");
  disk.put(JOURNAL_PATH, disk.bytesOf(JOURNAL_PATH).slice(0, 2 * BLOCK_BYTES));
  await assert.rejects(Node.start(disk), /the file is truncated/);
});

test("Journal logs a warning when it ignores an invalid last group", async () => {
  const { disk } = await diskWithThreeGroups();
  flip(disk, JOURNAL_PATH, 2 * BLOCK_BYTES + 100);
  const lines: string[] = [];
  await Node.start(disk, { log: (_, line) => lines.push(line) });
  assert.match(lines.join(), /last write to \/data\/journal, at position 8192/);
});

test("Journal keeps the entries of a replica whose directory is empty, until its files are back", async () => {
  const { disk, stored } = await diskWithThreeGroups();
  await disk.rename("/data/orders-0", "/data/moved");
  await disk.createDirectory("/data/orders-0");
  await (await Node.start(disk, { hasReplica: () => true })).journal.close();
  await disk.remove("/data/orders-0");
  await disk.rename("/data/moved", "/data/orders-0");
  assert.deepEqual(await recovered(disk), textOf(stored));
});

test("bytes that imitate a group without knowing the salt are ignored", async () => {
  const { disk, stored } = await diskWithThreeGroups();
  const ring = new Uint8Array(8 * BLOCK_BYTES);
  ring.set(disk.bytesOf(JOURNAL_PATH));
  const length = new DataView(ring.buffer).getUint32(4);
  ring.copyWithin(5 * BLOCK_BYTES, 0, length);
  sealGroup(ring.subarray(5 * BLOCK_BYTES, 5 * BLOCK_BYTES + length), 5 * BLOCK_BYTES, 0);
  disk.put(JOURNAL_PATH, ring);
  assert.deepEqual(await recovered(disk), textOf(stored));
});

test("after a full disk or an I/O error in the journal, logs sync their segments until it is created again", async () => {
  for (const [operation, code] of [["write", "no_space"], ["sync", "io"]] as const) {
    const node = await Node.create();
    const log = await node.create();
    node.disk.failNext(operation, code, { suffix: JOURNAL_PATH });
    const stored = [await store(log, batchOf(1))];
    assert.deepEqual(await recovered(node.disk.crash("lost")), textOf(stored));
    node.disk.effects.length = 0;
    stored.push(await store(log, batchOf(2)));
    assert.equal(node.disk.count("sync", JOURNAL_PATH), 0);
    await node.tick(1 + LIMITS.journalRetryMs / LIMITS.recoveryPointMsMax);
    stored.push(await store(log, batchOf(3)));
    await immediateMacrotask();
    node.disk.effects.length = 0;
    stored.push(await store(log, batchOf(4)));
    assert.deepEqual([node.disk.count("sync"), node.disk.count("sync", JOURNAL_PATH)], [1, 1]);
    assert.deepEqual(await recovered(node.disk.crash("lost")), textOf(stored));
  }
});

test("the data directory has format 3 only while it has a journal", async () => {
  const formatOf = ({ disk }: Node) =>
    /format=(\d)/.exec(new TextDecoder().decode(disk.bytesOf("/data/meta.properties")))![1];
  assert.equal(formatOf(await Node.create({ isEnabled: () => false })), "2");
  const node = await Node.create();
  assert.equal(formatOf(node), "3");
  assert.equal(formatOf(await Node.start(node.disk.crash("lost"))), "2");
  await node.journal.close();
  assert.deepEqual([formatOf(node), await node.disk.list("/data")], ["2", ["meta.properties", "orders-99"]]);
  assert.equal(node.disk.openFiles, 0);
});

test("log verify and log dump report the journal's entries and its corruption", async () => {
  const { disk } = await diskWithThreeGroups();
  const inspect = async () => {
    const lines: string[] = [];
    const { corruptions } = await verifyDataDirectory(disk, "/data", {
      onFinding: ({ severity, path, detail }) => lines.push(`${severity} ${path} ${detail}`),
    });
    const isIntact = await dumpJournal(disk, JOURNAL_PATH, (line) => lines.push(line));
    return { corruptions, isIntact, text: lines.join("\n") };
  };
  const intact = await inspect();
  assert.deepEqual([intact.corruptions, intact.isIntact], [0, true]);
  assert.match(intact.text, /^note \/data\/orders-0\/0+\.log the next startup restores 264 bytes from the journal/);
  assert.match(
    intact.text,
    /position: 8192 log: orders-0 .* segment: 0 segmentPosition: 176 firstOffset: 2 bytes: 88$/,
  );
  flip(disk, JOURNAL_PATH, 100);
  const corrupt = await inspect();
  assert.deepEqual([corrupt.corruptions, corrupt.isIntact], [1, false]);
  assert.match(corrupt.text, /^corruption \/data\/journal invalid group before/);
});
