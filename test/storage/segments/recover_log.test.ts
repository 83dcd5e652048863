import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { openSegmentLog } from "../../../src/storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../../../src/storage/tail_cache.ts";
import { overrideLimits } from "../../override_limits.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import {
  batchOf,
  DIRECTORY,
  locationOf,
  newLog,
  openLog,
  readAll,
  segmentPath,
  sequencedBatch,
  SETTINGS,
  settled,
  store,
  textOf,
} from "../log_fixture.ts";

const SMALL = { segmentBytes: 600, indexIntervalBytes: 100 };
const RECOVERY_POINT = `${DIRECTORY}/recovery-point`;
const EPOCHS = `${DIRECTORY}/leader-epoch-checkpoint`;

/**
 * Writes 20 one-record batches in several segments, then shuts down cleanly or kills. Returns the disk and its
 * contents.
 */
async function diskWithLog(stop: "clean" | "kill", settings = SMALL, epochOf = (_: number) => 0) {
  const disk = new FaultyDisk();
  const log = await newLog(disk, settings);
  const stored = [];
  for (let seed = 0; seed < 20; seed++) stored.push(await store(log, batchOf(seed), epochOf(seed)));
  using _limits = overrideLimits({ cleanStartupScanBytesMax: 0 });
  if (stop === "clean") await log.close();
  const bases = (await disk.list(DIRECTORY)).filter((name) => name.endsWith(".log")).map((name) =>
    Number(name.slice(0, 20))
  );
  return { disk: disk.crash("kill"), stored: textOf(stored), bases };
}

test("a clean shutdown of a small log needs one sync, and stores indexes and a snapshot once the log has grown", async () => {
  const disk = new FaultyDisk();
  const caches = async () => (await disk.list(DIRECTORY)).filter((name) => /index$|snapshot$/.test(name)).length;
  const small = await newLog(disk);
  await store(small, sequencedBatch(1, { id: 7, sequence: 0 }));
  await settled(small);
  await store(small, sequencedBatch(2, { id: 7, sequence: 1 }));
  const before = await caches();
  disk.effects.length = 0;
  await small.close();
  assert.deepEqual([disk.count("sync"), disk.count("sync directory"), await caches()], [1, 0, before]);
  const { log } = await openLog(disk);
  assert.equal(log.producers.get(7n, 0)?.batches.at(-1)?.lastOffset, 1);
  await store(log, batchOf(3, { valueBytes: LIMITS.cleanStartupScanBytesMax }));
  await log.close();
  assert.equal(await caches(), before + 3);
});

async function reopened(disk: FaultyDisk, settings = SMALL): Promise<string[]> {
  const { log } = await openLog(disk, settings);
  return textOf(await readAll(log));
}

/** Asserts that opening or reading the log fails with an error that names the file, and that no segment is modified. */
async function assertCorrupt(disk: FaultyDisk, file: string, settings = SMALL): Promise<SentinelError> {
  const logs = (await disk.list(DIRECTORY)).filter((name) => name.endsWith(".log")).map((name) =>
    `${DIRECTORY}/${name}`
  );
  const before = logs.map((path) => disk.bytesOf(path).join());
  let error: unknown = null;
  try {
    await reopened(disk, settings);
  } catch (thrown) {
    error = thrown;
  }
  assert.ok(error instanceof SentinelError && error.code === "storage_error", `expected corruption, got ${error}`);
  assert.ok(error.message.includes(file), error.message);
  assert.ok(typeof error.details["position"] === "number");
  assert.deepEqual(logs.map((path) => disk.bytesOf(path).join()), before);
  return error;
}

function flip(disk: FaultyDisk, path: string, at: number): void {
  const bytes = disk.bytesOf(path).slice();
  bytes[at < 0 ? bytes.length + at : at]! ^= 0x10;
  disk.put(path, bytes);
}

test("recovery: a bit flip above the recovery point truncates the log there, even if valid batches follow", async () => {
  const { disk, stored } = await diskWithLog("kill", { ...SMALL, segmentBytes: 1_000_000 });
  const batchBytes = disk.bytesOf(segmentPath(0)).length / 20;
  flip(disk, segmentPath(0), 12 * batchBytes + 70);
  const { log, report } = await openLog(disk);
  assert.deepEqual(textOf(await readAll(log)), stored.slice(0, 12));
  assert.equal(report.truncatedBytes, 8 * batchBytes);
  assert.equal(disk.bytesOf(segmentPath(0)).length, 12 * batchBytes);
});

test("recovery: a bit flip above the recovery point deletes the following segments", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, SMALL);
  const batches = Array.from({ length: 20 }, (_, seed) => batchOf(seed));
  for (const batch of batches) log.appendAsLeader(batch, 0);
  // No sync is requested, so the recovery point does not advance.
  await log.flushToSystem();
  const killed = disk.crash("kill");
  const names = (await killed.list(DIRECTORY)).filter((name) => name.endsWith(".log"));
  assert.ok(names.length > 2);
  const second = Number(names[1]!.slice(0, 20));
  flip(killed, segmentPath(second), 70);
  assert.deepEqual(await reopened(killed), textOf(batches.slice(0, second)));
});

test("recovery: a bit flip below the recovery point takes the log offline and truncates nothing", async () => {
  for (const stop of ["clean", "kill"] as const) {
    const { disk, bases } = await diskWithLog(stop);
    const sealed = bases[1]!;
    for (let at = 0; at < disk.bytesOf(segmentPath(sealed)).length; at += 7) {
      const image = disk.crash("kill");
      flip(image, segmentPath(sealed), at);
      await assertCorrupt(image, `${String(sealed).padStart(20, "0")}.log`);
    }
  }
});

test("recovery: after a clean shutdown, any change is corruption, even in the last batch", async () => {
  const { disk, bases } = await diskWithLog("clean");
  const active = segmentPath(bases.at(-1)!);
  const flipped = disk.crash("kill");
  flip(flipped, active, -3);
  await assertCorrupt(flipped, active);
  const longer = disk.crash("kill");
  longer.put(active, Uint8Array.from([...disk.bytesOf(active), 0]));
  await assertCorrupt(longer, active);
  const shorter = disk.crash("kill");
  shorter.put(active, disk.bytesOf(active).slice(0, -1));
  await assertCorrupt(shorter, active);
});

test("recovery: rebuilds an offset index that is missing, short, garbage, or plausible but wrong", async () => {
  const plausible = (bytes: Uint8Array): Uint8Array => {
    // Shift each position by one byte: still strictly increasing and inside the file, but wrong.
    const view = new DataView(bytes.slice().buffer);
    for (let at = 4; at < view.byteLength; at += 8) view.setUint32(at, view.getUint32(at) + 1);
    return new Uint8Array(view.buffer);
  };
  // Loading checks only the last entry, so only a read that uses the first entry detects this.
  const plausibleAtFirst = (bytes: Uint8Array): Uint8Array => {
    const view = new DataView(bytes.slice().buffer);
    if (view.byteLength > 8) view.setUint32(4, view.getUint32(4) + 1);
    return new Uint8Array(view.buffer);
  };
  const corruptions: Readonly<Record<string, (bytes: Uint8Array) => Uint8Array | null>> = {
    missing: () => null,
    empty: () => new Uint8Array(0),
    "a byte short": (bytes) => bytes.slice(0, -1),
    "an entry short": (bytes) => bytes.slice(0, bytes.length > 12 ? -8 : 0),
    zeros: (bytes) => new Uint8Array(bytes.length),
    garbage: (bytes) => bytes.map((byte, at) => byte ^ (at * 37)),
    plausible,
    plausibleAtFirst,
  };
  for (const stop of ["clean", "kill"] as const) {
    const { disk, stored, bases } = await diskWithLog(stop);
    for (const [name, corrupt] of Object.entries(corruptions)) {
      const image = disk.crash("kill");
      for (const base of bases) {
        if (await image.status(segmentPath(base, "index")) === null) continue;
        const bytes = corrupt(image.bytesOf(segmentPath(base, "index")));
        if (bytes === null) await image.remove(segmentPath(base, "index"));
        else image.put(segmentPath(base, "index"), bytes);
      }
      assert.deepEqual(await reopened(image), stored, `${stop}, index ${name}`);
      const { log } = await openLog(image, SMALL);
      // Read backwards, because sequential reads bypass the index.
      for (let offset = 19; offset >= 0; offset--) {
        assert.deepEqual(textOf(await log.read(offset, { maxBytes: 1, upTo: 20 })), [stored[offset]]);
      }
    }
  }
});

test("recovery: timestamp lookups stay correct if the time index is empty, truncated or wrong", async () => {
  const { disk, bases } = await diskWithLog("clean");
  const corruptions: Readonly<Record<string, (bytes: Uint8Array) => Uint8Array>> = {
    empty: () => new Uint8Array(0),
    "an entry short": (bytes) => bytes.slice(0, -12),
    "two entries short": (bytes) => bytes.slice(0, -24),
    "torn": (bytes) => bytes.slice(0, -5),
    "an older time at first": (bytes) => {
      const view = new DataView(bytes.slice().buffer);
      view.setBigInt64(0, view.getBigInt64(0) - 1n);
      return new Uint8Array(view.buffer);
    },
    "an older time": (bytes) => {
      const view = new DataView(bytes.slice().buffer);
      view.setBigInt64(view.byteLength - 12, view.getBigInt64(view.byteLength - 12) - 1n);
      return new Uint8Array(view.buffer);
    },
  };
  for (const [name, corrupt] of Object.entries(corruptions)) {
    const image = disk.crash("kill");
    for (const base of bases) {
      image.put(segmentPath(base, "timeindex"), corrupt(image.bytesOf(segmentPath(base, "timeindex"))));
    }
    const { log } = await openLog(image, SMALL);
    for (let offset = 0; offset < 20; offset++) {
      assert.equal((await log.batchForTimestamp(1_700_000_000_000 + offset, 20))?.baseOffset, offset, name);
    }
    assert.equal(await log.batchForTimestamp(1_700_000_000_020, 20), null);
  }
});

/** Stores batches of equal size with these timestamps. */
async function storeWithTimestamps(log: PartitionLog, timestamps: readonly number[]): Promise<void> {
  for (const timestamp of timestamps) await store(log, batchOf(0, { timestamp }));
}

/** Advances the recovery point to the log end, cuts the power, and looks up a timestamp. */
async function lookUpAfterPowerLoss(disk: FaultyDisk, log: PartitionLog, timestamp: number) {
  log.commitTo(log.endOffset);
  await settled(log);
  const { storage } = await openSegmentLog(locationOf(disk.crash("lost")), SETTINGS, new TailCacheBudget(0));
  return (await storage.batchForTimestamp(timestamp, 0, log.endOffset))?.baseOffset;
}

test("recovery: dropped offset index entries do not return when the recovery point passes them", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, {}, undefined, false);
  await storeWithTimestamps(log, [10, 90, 20, 30, 40]);
  await log.close();
  // A power loss interrupted a truncation, of which only the change to the time index was durable.
  const image = disk.crash("kill");
  image.put(segmentPath(0, "timeindex"), new Uint8Array(0));
  assert.equal(await lookUpAfterPowerLoss(image, (await openLog(image)).log, 90), 1);
});

test("recovery: offset index entries that a truncation dropped do not return after a power loss", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, { segmentBytes: 8 * batchOf(0).sizeBytes }, undefined, false);
  // The ninth batch rolls the segment, which syncs its indexes.
  await storeWithTimestamps(log, Array(9).fill(10));
  log.truncateFrom(4);
  await storeWithTimestamps(log, [90, 20, 30, 40]);
  assert.equal(await lookUpAfterPowerLoss(disk, log, 90), 4);
});

test("recovery: rebuilds a missing or invalid leader epoch checkpoint from the batches", async () => {
  for (const stop of ["clean", "kill"] as const) {
    for (const bytes of [null, "", "0\n9\n", "1\n0\n", "0\n2\n5 0\n4 1\n"]) {
      const { disk, stored } = await diskWithLog(stop, SMALL, (seed) => seed >> 2);
      const intact = disk.bytesOf(EPOCHS).slice();
      if (bytes === null) await disk.remove(EPOCHS);
      else disk.put(EPOCHS, new TextEncoder().encode(bytes));
      assert.deepEqual(await reopened(disk), stored, `${stop} ${bytes}`);
      assert.deepEqual(disk.bytesOf(EPOCHS), intact);
    }
  }
});

test("recovery: uses the other slot if one recovery point slot is corrupt, and replays the active segment if both are", async () => {
  for (const stop of ["clean", "kill"] as const) {
    for (const slots of [[0], [4096], [0, 4096]]) {
      const { disk, stored } = await diskWithLog(stop);
      for (const at of slots) flip(disk, RECOVERY_POINT, at + 20);
      assert.deepEqual(await reopened(disk), stored, `${stop} ${slots}`);
      assert.deepEqual(await reopened(disk), stored);
    }
  }
  const { disk, stored, bases } = await diskWithLog("clean");
  for (const at of [0, 4096]) flip(disk, RECOVERY_POINT, at + 20);
  flip(disk, segmentPath(bases.at(-1)!), -1);
  assert.deepEqual(await reopened(disk), stored.slice(0, -1));
});

test("recovery: one corrupt recovery point slot after a trim does not require deleted segments", async () => {
  for (const at of [0, 4096]) {
    const disk = new FaultyDisk();
    const log = await newLog(disk, SMALL);
    for (let seed = 0; seed < 20; seed++) await store(log, batchOf(seed));
    await log.trimBefore(15);
    const crashed = disk.crash("lost");
    flip(crashed, RECOVERY_POINT, at + 20);
    const { log: opened } = await openLog(crashed, SMALL);
    assert.deepEqual([opened.startOffset, opened.endOffset], [15, 20]);
  }
});

test("recovery: a trim inside the first segment survives a clean shutdown and a kill", async () => {
  for (const stop of ["clean", "kill"] as const) {
    const disk = new FaultyDisk();
    const log = await newLog(disk, { indexIntervalBytes: 4_096 });
    for (let seed = 0; seed < 3; seed++) await store(log, batchOf(seed, { records: 10 }));
    await log.trimBefore(15);
    if (stop === "clean") await log.close();
    const { log: opened } = await openLog(disk.crash("kill"));
    assert.deepEqual([opened.startOffset, opened.endOffset], [15, 30]);
    assert.equal((await readAll(opened)).length, 2);
  }
});

test("recovery: a log that ends below its recovery point is corrupt", async () => {
  const { disk, bases } = await diskWithLog("clean");
  disk.put(segmentPath(bases.at(-1)!), new Uint8Array(0));
  await assertCorrupt(disk, segmentPath(bases.at(-1)!));
});

test("recovery: a missing or truncated sealed segment is corruption", async () => {
  for (const at of [0, 1, 2]) {
    const missing = await diskWithLog("kill");
    for (const kind of ["log", "index", "timeindex"] as const) {
      await missing.disk.remove(segmentPath(missing.bases[at]!, kind));
    }
    await assertCorrupt(missing.disk, DIRECTORY);
    const truncated = await diskWithLog("kill");
    const path = segmentPath(truncated.bases[at]!);
    truncated.disk.put(path, truncated.disk.bytesOf(path).slice(0, -89));
    await assertCorrupt(truncated.disk, path);
  }
});

test("recovery: rewrites and syncs the tail above the recovery point before serving it", async () => {
  const { disk } = await diskWithLog("kill", { ...SMALL, segmentBytes: 1_000_000 });
  const sizeBytes = disk.bytesOf(segmentPath(0)).length;
  disk.effects.length = 0;
  const { log, report } = await openLog(disk);
  await settled(log);
  assert.equal(report.rewrittenBytes, sizeBytes);
  const writes = disk.effects.findIndex(({ operation, path }) => operation === "write" && path === segmentPath(0));
  const sync = disk.effects.findIndex(({ operation, path }) => operation === "sync" && path === segmentPath(0));
  assert.ok(writes >= 0 && sync > writes);
  // The recovery point advances only after the sync.
  const point = disk.effects.findIndex(({ operation, path }) => operation === "write" && path === RECOVERY_POINT);
  assert.ok(point > sync);
});

test("recovery: after a failed sync, serves only durable data", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk);
  const first = await store(log, batchOf(1));
  disk.failNext("sync", "io", { suffix: ".log" });
  log.appendAsLeader(batchOf(2), 0);
  await assert.rejects(log.flush());
  // The second batch is in the page cache but not on disk. Either end offset is correct if it is durable.
  const { log: opened } = await openLog(disk.crash("kill"));
  assert.equal(opened.durableOffset, opened.endOffset);
  assert.deepEqual(textOf(await readAll(opened)).slice(0, 1), textOf([first]));
});

test("recovery: deletes leftover .tmp files and indexes without a .log file", async () => {
  const { disk, stored } = await diskWithLog("kill");
  disk.put(`${EPOCHS}.tmp`, new Uint8Array(3));
  disk.put(segmentPath(99, "index"), new Uint8Array(8));
  disk.put(`${DIRECTORY}/notes.txt`, new Uint8Array(1));
  assert.deepEqual(await reopened(disk), stored);
  const names = await disk.list(DIRECTORY);
  assert.ok(!names.some((name) => name.endsWith(".tmp") || name.startsWith("00000000000000000099")));
  assert.ok(names.includes("notes.txt"));
});

test("recovery: leaves no file open if it fails", async () => {
  const { disk, bases } = await diskWithLog("clean");
  flip(disk, segmentPath(bases[1]!), -1);
  await assert.rejects(openLog(disk, SMALL));
  assert.equal(disk.openFiles, 0);
});
