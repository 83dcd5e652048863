/**
 * Tests what the scrubber reports for sealed segments, which races it must not report, and what readers see afterwards.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PlatformError, SentinelError } from "../../../src/base/errors.ts";
import type { Disk, DiskFile, OpenMode } from "../../../src/platform/disk.ts";
import type { LogSettings, PartitionLog } from "../../../src/storage/partition_log.ts";
import type { CorruptRange, ScrubThrottle } from "../../../src/storage/scrub.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { batchOf, newLog, readAll, segmentPath, SETTINGS, store, textOf } from "../log_fixture.ts";
import { bySize, deepTest } from "../../test_size.ts";
import { boundsOf, COMPACTION, keyedBatch, TOOLS, YieldingClock } from "../compaction/compaction_fixture.ts";

/** The race test starts a scrub after every Nth disk operation of a compaction pass. */
const EFFECTS_BETWEEN = bySize(10, 1);

const SMALL: Partial<LogSettings> = { segmentBytes: 1_000, indexIntervalBytes: 200 };
const UNTHROTTLED: ScrubThrottle = { acquire: () => Promise.resolve() };

/** A throttle that runs `work` before read number `at` and then lets the scrub continue. */
function interrupted(work: () => Promise<void>, at = 0): ScrubThrottle & { readonly isDone: boolean } {
  let takes = 0;
  let isDone = false;
  return {
    get isDone() {
      return isDone;
    },
    acquire: async () => {
      if (takes++ !== at) return;
      await work();
      isDone = true;
    },
  };
}

async function filled(disk: Disk, settings = SMALL, batches = 40, commits = true): Promise<PartitionLog> {
  const log = await newLog(disk, settings, new YieldingClock(), commits);
  for (let seed = 0; seed < batches; seed++) await store(log, batchOf(seed, { valueBytes: 60 }));
  return log;
}

async function scrubAll(log: PartitionLog, throttle: ScrubThrottle = UNTHROTTLED): Promise<CorruptRange[]> {
  const found: CorruptRange[] = [];
  for (const unit of log.scrubbing!.units()) found.push(...await unit.scrub(throttle) ?? []);
  return found;
}

function flip(disk: FaultyDisk, path: string, at: number, bit = 1): void {
  const bytes = disk.bytesOf(path).slice();
  bytes[at]! ^= bit;
  disk.put(path, bytes);
}

const sealedPaths = (log: PartitionLog): string[] => log.scrubbing!.units().map(({ path }) => path);
const isCorruption = (thrown: unknown): boolean =>
  thrown instanceof SentinelError && thrown.code === "storage_error" && /Corrupt file/.test(thrown.message);

test("LogScrubber: reads intact sealed segments completely and skips the active segment", async () => {
  const disk = new FaultyDisk();
  const log = await filled(disk);
  const units = log.scrubbing!.units();
  assert.ok(units.length >= 3);
  let taken = 0;
  const throttle = { acquire: (bytes: number) => Promise.resolve(void (taken += bytes)) };
  for (const unit of units) assert.deepEqual(await unit.scrub(throttle), []);
  assert.ok(taken >= log.scrubbing!.coldBytes, `${taken} of ${log.scrubbing!.coldBytes} bytes were read`);
  assert.ok(log.scrubbing!.coldBytes < log.sizeBytes);
  assert.ok(!sealedPaths(log).includes(segmentPath(log.endOffset - 1)));
  assert.deepEqual(log.scrubbing!.corruption, []);
  await log.close();
  assert.equal(disk.openFiles, 0);
});

deepTest("LogScrubber: detects a flipped bit in every byte of a sealed segment that was already verified", async () => {
  const disk = new FaultyDisk();
  const log = await filled(disk);
  const expected = textOf(await readAll(log));
  const [path] = sealedPaths(log) as [string];
  const { length } = disk.bytesOf(path);
  for (let at = 0; at < length; at++) {
    flip(disk, path, at, 1 << (at % 8));
    const found = await scrubAll(log);
    assert.ok(found.length > 0, `the flip in byte ${at} of ${length} was not detected`);
    assert.equal(found[0]!.path, path);
    assert.ok(found[0]!.position <= at && !found[0]!.isRepaired);
    assert.deepEqual(log.scrubbing!.corruption, found);
    flip(disk, path, at, 1 << (at % 8));
  }
  assert.deepEqual(await scrubAll(log), []);
  assert.deepEqual(log.scrubbing!.corruption, []);
  assert.deepEqual(textOf(await readAll(log)), expected);
  await log.close();
});

test("LogScrubber: after a finding, only reads of the corrupt records fail", async () => {
  const disk = new FaultyDisk();
  const log = await filled(disk);
  const expected = textOf(await readAll(log));
  const [first, second] = log.scrubbing!.units().map(({ path }) => Number(/(\d{20})\.log$/.exec(path)![1])) as [
    number,
    number,
  ];
  flip(disk, segmentPath(first), 90);
  assert.equal((await scrubAll(log)).length, 1);
  assert.equal(log.failure, null);
  assert.deepEqual(textOf(await readAll(log, second)), expected.slice(second));
  await store(log, batchOf(99));
  await assert.rejects(async () => await readAll(log, first), isCorruption);
  await log.close();
});

test("LogScrubber: reports two corrupt locations in one segment separately", async () => {
  const disk = new FaultyDisk();
  const log = await filled(disk, { segmentBytes: 4_000, indexIntervalBytes: 200 });
  const [path] = sealedPaths(log) as [string];
  flip(disk, path, 500);
  flip(disk, path, 3_500);
  const found = await scrubAll(log);
  assert.equal(found.length, 2);
  assert.ok(found[0]!.position <= 500 && found[1]!.position > 2_000 && found[1]!.position <= 3_500);
  await log.close();
});

/** A disk on which reads of one file fail with an I/O error. */
class UnreadableDisk extends FaultyDisk {
  unreadable = "";

  override async open(path: string, mode: OpenMode): Promise<DiskFile> {
    const file = await super.open(path, mode);
    if (path !== this.unreadable || mode !== "read") return file;
    return { ...file, readAt: () => Promise.reject(new PlatformError("io", "read", path)) };
  }
}

test("LogScrubber: reports a truncated, missing or unreadable file as corrupt", async () => {
  const disk = new UnreadableDisk();
  const log = await filled(disk);
  const [first, second, third] = sealedPaths(log) as [string, string, string];
  disk.put(first, disk.bytesOf(first).subarray(0, 700));
  await disk.remove(second);
  disk.unreadable = third;
  const found = await scrubAll(log);
  assert.deepEqual(found.map(({ path }) => path), [first, second, third]);
  assert.match(found[1]!.detail, /missing/);
  assert.match(found[2]!.detail, /read failed/);
  await log.close();
});

test("LogScrubber: detects a batch with a valid CRC but the wrong offset or epoch", async () => {
  const disk = new FaultyDisk();
  const log = await filled(disk);
  const [first, second] = sealedPaths(log) as [string, string];
  const intact = disk.bytesOf(first).slice();
  // Simulate a misdirected write: the first batch of the second segment overwrites that of the first.
  const { length } = batchOf(1, { valueBytes: 60 }).bytes;
  const moved = intact.slice();
  moved.set(disk.bytesOf(second).subarray(0, length), 0);
  disk.put(first, moved);
  assert.match((await scrubAll(log))[0]!.detail, /offset \d+, expected 0/);
  const older = intact.slice();
  new DataView(older.buffer).setInt32(12, 7);
  disk.put(first, older);
  assert.match((await scrubAll(log))[0]!.detail, /epoch 7, but the leader epoch checkpoint expects 0/);
  await log.close();
});

for (const kind of ["index", "timeindex"] as const) {
  test(`LogScrubber: detects and repairs a flipped bit in every byte of a .${kind} file`, async () => {
    const disk = new FaultyDisk();
    const log = await filled(disk);
    const path = segmentPath(0, kind);
    const intact = disk.bytesOf(path).slice();
    assert.ok(intact.length > 0);
    for (let at = 0; at < intact.length; at++) {
      flip(disk, path, at, 1 << (at % 8));
      const found = await scrubAll(log);
      assert.deepEqual(found.map((range) => [range.path, range.isRepaired]), [[path, true]], `byte ${at}`);
      assert.deepEqual(disk.bytesOf(path), intact);
      assert.deepEqual(await scrubAll(log), []);
    }
    assert.deepEqual(log.scrubbing!.corruption, []);
    await log.close();
  });
}

test("LogScrubber: does not report an index that a reader rebuilt during the scrub", async () => {
  const disk = new FaultyDisk();
  const log = await filled(disk);
  const path = segmentPath(0, "index");
  const intact = disk.bytesOf(path).slice();
  flip(disk, path, 3);
  // Both indexes are read first.
  const throttle = interrupted(() => Promise.resolve(disk.put(path, intact)), 2);
  assert.deepEqual(await log.scrubbing!.units()[0]!.scrub(throttle), []);
  assert.ok(throttle.isDone);
  await log.close();
});

test("LogScrubber: detects a replaced last batch of the same size by its end offset", async () => {
  const disk = new FaultyDisk();
  const two = batchOf(1, { records: 2, valueBytes: 20 });
  const segmentBytes = batchOf(3).sizeBytes + two.sizeBytes;
  const log = await newLog(disk, { segmentBytes }, new YieldingClock());
  let valueBytes = 20;
  while (batchOf(2, { valueBytes }).sizeBytes < two.sizeBytes) valueBytes += 1;
  const one = batchOf(2, { valueBytes });
  assert.equal(one.sizeBytes, two.sizeBytes);
  await store(log, batchOf(3));
  await store(log, two);
  for (let seed = 4; seed < 9; seed++) await store(log, batchOf(seed));
  const [path] = sealedPaths(log) as [string];
  const bytes = disk.bytesOf(path).slice();
  one.stamp(1, 0);
  const at = batchOf(3).sizeBytes;
  disk.put(path, Uint8Array.from([...bytes.subarray(0, at), ...one.bytes, ...bytes.subarray(at + one.sizeBytes)]));
  assert.match((await scrubAll(log))[0]!.detail, /ends at offset 2, but the next segment starts at 3/);
  await log.close();
});

test("LogScrubber: does not report a missing index", async () => {
  const disk = new FaultyDisk();
  const log = await filled(disk);
  await disk.remove(segmentPath(0, "index"));
  await disk.remove(segmentPath(0, "timeindex"));
  assert.deepEqual(await scrubAll(log), []);
  await log.close();
});

async function compacted(disk: FaultyDisk): Promise<PartitionLog> {
  const settings = { ...SMALL, compaction: COMPACTION };
  const log = await newLog(disk, settings, new YieldingClock());
  for (let seed = 0; seed < 60; seed++) {
    // Some keys occur only once, so that compaction leaves gaps between the retained records.
    const key = seed % 4 === 0 ? `once ${seed}` : `k${seed % 7}`;
    await store(log, await keyedBatch([{ key, value: `${seed}`.padEnd(40, "v") }]));
  }
  return log;
}

const compact = (log: PartitionLog) => log.compaction.compact(boundsOf(log.endOffset), TOOLS);

test("LogScrubber: accepts compaction gaps but detects a flipped bit in a compacted segment", async () => {
  const disk = new FaultyDisk();
  const log = await compacted(disk);
  assert.equal((await compact(log)).outcome, "compacted");
  await readAll(log);
  assert.deepEqual(await scrubAll(log), []);
  const [path] = sealedPaths(log) as [string];
  for (const at of [0, 7, 8, 20, 40, 61, 62, disk.bytesOf(path).length - 1]) {
    flip(disk, path, at);
    assert.ok((await scrubAll(log)).some((range) => range.path === path), `byte ${at}`);
    flip(disk, path, at);
  }
  // Move a base offset into a gap, which no CRC detects. Reads must then fail although the segment was verified before.
  await readAll(log);
  const intact = disk.bytesOf(path);
  const bytes = intact.slice();
  const view = new DataView(bytes.buffer);
  let moved = 0;
  for (let at = 0, expected = 0; at < bytes.length && moved === 0; at += 12 + view.getInt32(at + 8)) {
    const baseOffset = Number(view.getBigInt64(at));
    if (at > 0 && baseOffset > expected) view.setBigInt64(at, BigInt(moved = baseOffset - 1));
    expected = baseOffset + view.getInt32(at + 23) + 1;
  }
  assert.ok(moved > 0, "the segment has a gap");
  disk.put(path, bytes);
  assert.match((await scrubAll(log))[0]!.detail, /do not match the compaction checkpoint/);
  await assert.rejects(async () => await readAll(log), isCorruption);
  await log.close();
});

const RACES: Readonly<Record<string, (log: PartitionLog) => Promise<unknown>>> = {
  "deleted by retention": (log) => {
    log.commitTo(log.endOffset);
    log.configure({ ...SETTINGS, ...SMALL, retentionBytes: 0 });
    return log.applyRetention(0);
  },
  "trimmed": (log) => {
    log.commitTo(log.endOffset);
    return log.trimBefore(log.endOffset);
  },
  "truncated": (log) => {
    log.truncateFrom(0);
    return log.flushToSystem();
  },
  "partly truncated and rewritten": async (log) => {
    log.truncateFrom(3);
    for (let seed = 0; seed < 40; seed++) await store(log, batchOf(1_000 + seed, { valueBytes: 90 }));
  },
  "closed": (log) => log.close(),
};

for (const [what, race] of Object.entries(RACES)) {
  test(`LogScrubber: reports nothing if segments are ${what} during the scrub`, async () => {
    for (let at = 0; at < 9; at++) {
      const disk = new FaultyDisk();
      const log = await filled(disk, SMALL, 40, false);
      const throttle = interrupted(async () => void await race(log), at);
      assert.deepEqual(await scrubAll(log, throttle), [], `at read ${at}`);
      assert.ok(throttle.isDone);
      assert.deepEqual(await scrubAll(log), []);
      assert.deepEqual(log.scrubbing!.corruption, []);
      await log.close();
      assert.equal(disk.openFiles, 0);
    }
  });
}

test("LogScrubber: reports nothing if segments are compacted during the scrub", async () => {
  for (let at = 0; at < 12; at++) {
    const disk = new FaultyDisk();
    const log = await compacted(disk);
    const throttle = interrupted(async () => void await compact(log), at);
    assert.deepEqual(await scrubAll(log, throttle), [], `at read ${at}`);
    assert.ok(throttle.isDone);
    assert.deepEqual(await scrubAll(log), []);
    await log.close();
    assert.equal(disk.openFiles, 0);
  }
});

test("LogScrubber: reports nothing if it starts at any point of a compaction pass", async () => {
  const probe = new FaultyDisk();
  const probed = await compacted(probe);
  const before = probe.effects.length;
  await compact(probed);
  const effects = probe.effects.length - before;
  for (let skip = 0; skip < effects; skip += EFFECTS_BETWEEN) {
    const disk = new FaultyDisk();
    const log = await compacted(disk);
    let left = skip;
    let scrub: Promise<CorruptRange[]> | null = null;
    disk.after = () => {
      if (left-- === 0) scrub = scrubAll(log);
    };
    await compact(log);
    assert.notEqual(scrub, null);
    assert.deepEqual(await scrub, [], `after effect ${skip} of ${effects}`);
    await log.close();
  }
});

test("LogScrubber: drops a finding when its segment is deleted", async () => {
  const disk = new FaultyDisk();
  const log = await filled(disk);
  const [first] = sealedPaths(log) as [string];
  flip(disk, first, 90);
  await scrubAll(log);
  assert.equal(log.scrubbing!.corruption.length, 1);
  await log.trimBefore(log.endOffset);
  assert.deepEqual(log.scrubbing!.corruption, []);
  await log.close();
});
