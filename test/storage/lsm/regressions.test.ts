/** Verifies that the LSM store avoids common defects of LSM implementations. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import { TableWriter } from "../../../src/storage/lsm/table_writer.ts";
import { WriteBatch } from "../../../src/storage/write_batch.ts";
import { ManualClock } from "../../manual_clock.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import {
  bytesOf,
  LSM_DIRECTORY,
  LSM_IDENTITY,
  lsmLocation,
  openLsmStore,
  pairsOf,
  putText,
  valueOf,
} from "../lsm_fixture.ts";
import { deepTest } from "../../test_size.ts";

const isStorageError = (pattern: RegExp) => (thrown: unknown): boolean =>
  thrown instanceof SentinelError && thrown.code === "storage_error" && pattern.test(thrown.message);

const key = (number: number): string => `key${String(number).padStart(6, "0")}`;
const filesOf = async (disk: FaultyDisk, suffix: string): Promise<string[]> =>
  (await disk.list(LSM_DIRECTORY)).filter((name) => name.endsWith(suffix));
/** Runs enough event-loop ticks for pending I/O on the in-memory disk to finish. */
const runTicks = async (): Promise<void> => {
  for (let tick = 0; tick < 50; tick++) await new Promise<void>((resolve) => void setImmediate(resolve));
};

test("LsmStore sync modes: batch syncs and none writes within the interval; written and always do so before the ack", async () => {
  for (
    const [syncMode, kept, synced] of [["none", 3, 0], ["batch", 3, 3], ["written", 3, 0], ["always", 3, 3]] as const
  ) {
    const disk = new FaultyDisk();
    const clock = new ManualClock();
    const store = await openLsmStore(disk, { syncMode, syncIntervalMs: 50 }, clock);
    for (let number = 0; number < 3; number++) await putText(store, key(number), "v");
    clock.advance(50);
    await runTicks();
    const afterKill = await openLsmStore(disk.crash("kill"));
    assert.equal((await pairsOf(afterKill)).length, kept, `${syncMode}, killed`);
    const afterLoss = await openLsmStore(disk.crash("lost"));
    assert.equal((await pairsOf(afterLoss)).length, synced, `${syncMode}, power lost`);
  }
});

test("LSM recovery truncates any torn WAL tail and keeps the valid records", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  for (let number = 0; number < 3; number++) await putText(store, key(number), "value");
  const path = `${LSM_DIRECTORY}/${(await filesOf(disk, ".log"))[0]!}`;
  const original = disk.bytesOf(path).slice();
  const recordBytes = 28 + 8 + 9 + 5;
  for (let lostBytes = 1; lostBytes <= recordBytes; lostBytes++) {
    const torn = disk.crash("kill");
    torn.put(path, original.slice(0, original.length - lostBytes));
    assert.equal((await pairsOf(await openLsmStore(torn))).length, 2, `truncated by ${lostBytes} bytes`);
  }
  for (
    const corrupted of [
      Uint8Array.from([...original, ...new Array<number>(200).fill(0)]),
      flipped(original, original.length - 3),
    ]
  ) {
    const torn = disk.crash("kill");
    torn.put(path, corrupted);
    const reopened = await openLsmStore(torn, { syncMode: "always" });
    assert.equal((await pairsOf(reopened)).length, corrupted.length === original.length ? 2 : 3);
    await putText(reopened, key(9), "after");
    assert.equal(await valueOf(await openLsmStore(torn.crash("kill")), key(9)), "after");
  }
});

test("LSM recovery reports corruption below the recovery point instead of truncating", async () => {
  const disk = new FaultyDisk();
  const clock = new ManualClock();
  const store = await openLsmStore(disk, { syncMode: "always" }, clock);
  await putText(store, key(1), "value");
  clock.advance(1_000);
  await putText(store, key(2), "value");
  await runTicks();
  const path = `${LSM_DIRECTORY}/${(await filesOf(disk, ".log"))[0]!}`;
  const corrupted = disk.crash("kill");
  corrupted.put(path, flipped(disk.bytesOf(path), 45));
  await assert.rejects(openLsmStore(corrupted), isStorageError(/wal_\d+\.log at position 40/));
});

test("LsmStore deletes a WAL after its flush, so recovery does not replay it", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "batch" });
  for (let number = 0; number < 500; number++) await putText(store, key(number), "value");
  await store.flush();
  assert.equal((await filesOf(disk, ".log")).length, 1);
  const reopened = await openLsmStore(disk.crash("kill"));
  assert.equal(reopened.report.records, 0);
  assert.equal((await pairsOf(reopened)).length, 500);
  assert.ok(reopened.stats().memtableBytes <= 8_192);
});

test("LsmStore never reuses a file number after a restart", async () => {
  const disk = new FaultyDisk();
  const names = new Set<string>();
  for (const [name, value] of [["a", "1"], ["b", "2"], ["c", "3"]] as const) {
    const store = await openLsmStore(disk);
    await putText(store, name, value);
    await store.close();
    const tables = await filesOf(disk, ".sst");
    for (const table of tables) names.add(table);
    assert.equal(tables.length, names.size);
  }
  assert.deepEqual(await pairsOf(await openLsmStore(disk)), ["a=1", "b=2", "c=3"]);
});

test("LsmStore tombstones hide older values in the memtable, in a table and after compaction", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  await putText(store, "a", "old");
  await store.flush();
  await store.delete(bytesOf("a"));
  assert.equal(await valueOf(store, "a"), null);
  await store.flush();
  assert.equal(await valueOf(store, "a"), null);
  await store.compact();
  assert.equal(await valueOf(store, "a"), null);
  assert.equal(store.stats().tables, 0);
  await store.close();
  assert.equal(await valueOf(await openLsmStore(disk), "a"), null);
});

test("LsmStore reads back values near and far above the block size, and the keys after them", async () => {
  const store = await openLsmStore(new FaultyDisk());
  const sizes = [8_100, 8_170, 8_192, 100_000];
  for (const size of sizes) {
    await store.put(bytesOf(`k${size}`), new Uint8Array(size).fill(size & 255));
    await putText(store, `k${size}x`, "next");
  }
  await store.flush();
  for (const size of sizes) {
    assert.deepEqual(await store.get(bytesOf(`k${size}`)), new Uint8Array(size).fill(size & 255));
    assert.equal(await valueOf(store, `k${size}x`), "next");
  }
});

deepTest("LsmStore reports a flipped bit in a table with the file name and never returns wrong data", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  const expected = new Map<string, string>();
  for (let number = 0; number < 60; number++) expected.set(key(number), `value ${number}`);
  for (const [name, value] of expected) await putText(store, name, value);
  await store.close();
  const [name] = await filesOf(disk, ".sst");
  const path = `${LSM_DIRECTORY}/${name!}`;
  const original = disk.bytesOf(path).slice();
  for (let at = 0; at < original.length; at += 29) {
    const corrupted = disk.crash("kill");
    corrupted.put(path, flipped(original, at));
    const opened = await openLsmStore(corrupted);
    let errors = 0;
    for (const [wanted, value] of expected) {
      try {
        assert.equal(await valueOf(opened, wanted), value);
      } catch (thrown) {
        assert.ok(isStorageError(new RegExp(name!))(thrown), `byte ${at}: ${thrown}`);
        errors += 1;
      }
    }
    assert.ok(errors > 0, `flipping byte ${at} of ${original.length} was not detected`);
    // A scan does not read the filter block, so it either returns everything or fails.
    await pairsOf(opened).then(
      (pairs) => assert.equal(pairs.length, expected.size),
      (thrown) => assert.ok(isStorageError(new RegExp(name!))(thrown)),
    );
    await opened.close();
  }
});

test("LsmStore keeps every acknowledged key readable throughout a flush", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  let reads = 0;
  disk.after = () => {
    for (let number = 0; number < written; number += 7) {
      reads += 1;
      const found = store.get(bytesOf(key(number)));
      if (found instanceof Promise) void found.then((value) => assert.ok(value !== null, `key ${number} is missing`));
      else assert.ok(found !== null, `key ${number} is missing`);
    }
  };
  let written = 0;
  for (let number = 0; number < 300; number++) {
    await putText(store, key(number), "value");
    written = number + 1;
  }
  await store.flush();
  await runTicks();
  assert.ok(reads > 1_000 && store.stats().tables > 0);
});

test("LsmStore scans do not block writers, and put() copies the caller's buffers", async () => {
  const store = await openLsmStore(new FaultyDisk());
  await putText(store, "b", "1");
  const scan = store.scan();
  const buffer = bytesOf("a");
  await store.put(buffer, buffer);
  buffer[0] = 0x7a;
  assert.deepEqual(await pairsOf(store), ["a=a", "b=1"]);
  assert.equal(new TextDecoder().decode((await scan.next())!.key), "b");
  assert.equal(await scan.next(), null);
});

test("LsmStore limits immutable memtables by stalling writers, and close() flushes them all", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  let mostImmutables = 0;
  for (let number = 0; number < 1_500; number++) {
    await putText(store, key(number), "value");
    mostImmutables = Math.max(mostImmutables, store.stats().immutableMemtables);
  }
  assert.ok(mostImmutables <= 2, `${mostImmutables} immutable memtables`);
  await store.close();
  const reopened = await openLsmStore(disk);
  assert.deepEqual([reopened.report.records, reopened.stats().immutableMemtables], [0, 0]);
  assert.equal((await pairsOf(reopened)).length, 1_500);
});

test("LsmStore keeps the memtable, reports the error and retries when a flush hits a full disk", async () => {
  const disk = new FaultyDisk();
  const clock = new ManualClock();
  const store = await openLsmStore(disk, {}, clock);
  for (let number = 0; number < 20; number++) await putText(store, key(number), "value");
  disk.failNext("write", "no_space", { suffix: ".sst.tmp" });
  await assert.rejects(store.flush(), isStorageError(/no space/));
  assert.ok(store.backgroundError !== null);
  assert.equal((await pairsOf(store)).length, 20);
  assert.deepEqual(await filesOf(disk, ".tmp"), []);
  clock.advance(1_000);
  await runTicks();
  assert.equal(store.backgroundError, null);
  assert.equal(store.stats().tables, 1);
  assert.equal((await pairsOf(store)).length, 20);
});

test("LsmStore returns the newest value after twelve flushes and a restart", async () => {
  const disk = new FaultyDisk();
  for (let version = 1; version <= 12; version++) {
    const store = await openLsmStore(disk, { level0Trigger: 12 });
    await putText(store, "k", `v${version}`);
    await store.close();
  }
  const store = await openLsmStore(disk, { level0Trigger: 12 });
  assert.equal(store.stats().tables, 12);
  assert.equal(await valueOf(store, "k"), "v12");
});

test("LSM recovery preserves entry timestamps", async () => {
  const disk = new FaultyDisk();
  const clock = new ManualClock(1_000);
  const store = await openLsmStore(disk, { syncMode: "always" }, clock);
  await putText(store, "k", "v");
  const reopened = await openLsmStore(disk.crash("kill"), {}, new ManualClock(9_999_999));
  await reopened.close();
  const path = `${LSM_DIRECTORY}/${(await filesOf(disk, ".log"))[0]!}`;
  const view = new DataView(disk.bytesOf(path).buffer);
  assert.equal(view.getBigUint64(40 + 16, true), 1_000n);
  const kept = disk.crash("kill");
  const second = await openLsmStore(kept, {}, new ManualClock(9_999_999));
  await second.flush();
  const [table] = (await kept.list(LSM_DIRECTORY)).filter((name) => name.endsWith(".sst"));
  const entry = new DataView(kept.bytesOf(`${LSM_DIRECTORY}/${table!}`).buffer);
  assert.equal(entry.getBigUint64(8 + 8, true), 1_000n);
});

test("LsmStore serves many concurrent reads correctly without a block cache", async () => {
  const store = await openLsmStore(new FaultyDisk(), { blockCacheBytes: 0 });
  for (let number = 0; number < 400; number++) await putText(store, key(number), `value ${number}`);
  await store.flush();
  const found = await Promise.all(Array.from({ length: 1_200 }, (_, at) => valueOf(store, key(at % 400))));
  assert.deepEqual(found, Array.from({ length: 1_200 }, (_, at) => `value ${at % 400}`));
});

test("LsmStore scans seek through the index and read each block once", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, {
    blockCacheBytes: 1_000_000,
    memtableBytes: 1_000_000,
    tableBytes: 1_000_000,
  });
  for (let number = 0; number < 3_000; number++) await putText(store, key(number), "value");
  await store.flush();
  const missesBefore = store.stats().blockCacheMisses;
  const some = await pairsOf(store, { from: bytesOf(key(1_500)), to: bytesOf(key(1_510)) });
  assert.equal(some.length, 10);
  assert.ok(store.stats().blockCacheMisses - missesBefore <= 4, "the scan read blocks outside its range");
});

test("LsmStore counts tombstones toward the memtable size", async () => {
  const store = await openLsmStore(new FaultyDisk());
  for (let number = 0; number < 2_000; number++) await store.delete(bytesOf(key(number)));
  await runTicks();
  assert.ok(store.stats().memtableEntries < 400, `${store.stats().memtableEntries} entries in a memtable of 4 KiB`);
});

test("LsmStore.open() rejects a store that is already open", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  await assert.rejects(openLsmStore(disk), isStorageError(/in use/));
  await store.close();
  await (await openLsmStore(disk)).close();
});

test("LsmStore flush order: sync the table, rename it, sync the directory, update the manifest, delete the WAL", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  await putText(store, "k", "v");
  const from = disk.effects.length;
  await store.flush();
  const effects = disk.effects.slice(from).map(({ operation, path }) => `${operation} ${path.split("/").at(-1)}`);
  const table = effects.findIndex((effect) => /^create L0_\d+\.sst\.tmp$/.test(effect));
  const order = [/^sync L0_\d+\.sst\.tmp$/, /^rename /, /^sync directory tree$/, /^write MANIFEST/, /^sync MANIFEST/];
  let at = table;
  for (const pattern of order) {
    const next = effects.findIndex((effect, location) => location > at && pattern.test(effect));
    assert.ok(next > at, `${pattern} does not follow ${effects[at]}`);
    at = next;
  }
  assert.ok(effects.findIndex((effect) => /^remove wal_/.test(effect)) > at);
  // Recovery deletes the partial and unreferenced tables that a crash leaves behind.
  const crashed = disk.crash("kill");
  crashed.put(`${LSM_DIRECTORY}/L0_0000000099.sst.tmp`, bytesOf("half"));
  crashed.put(`${LSM_DIRECTORY}/L0_0000000098.sst`, bytesOf("orphan"));
  const reopened = await openLsmStore(crashed);
  assert.equal(reopened.report.orphans, 2);
  await putText(reopened, "l", "w");
  await reopened.flush();
  assert.ok((await crashed.list(LSM_DIRECTORY)).every((name) => !/009[89]/.test(name)), "a file number was reused");
});

test("LsmStore finds every key in deeper levels, including the first and last of each table", async () => {
  const store = await openLsmStore(new FaultyDisk());
  for (let number = 0; number < 1_000; number++) await putText(store, key((number * 77) % 1_000), `value ${number}`);
  await store.flush();
  await store.compact();
  assert.ok(store.stats().levels.slice(1).some(({ tables }) => tables > 3));
  for (let number = 0; number < 1_000; number++) {
    assert.equal(await valueOf(store, key((number * 77) % 1_000)), `value ${number}`);
  }
  assert.equal(await valueOf(store, "key000500x"), null);
});

test("TableWriter rejects entries that are out of order", () => {
  const location = { ...lsmLocation(new FaultyDisk()), identity: LSM_IDENTITY };
  const add = (entries: readonly (readonly [string, number])[]): void => {
    const writer = new TableWriter(location, 1, 0);
    for (const [name, sequence] of entries) writer.add(bytesOf(name), bytesOf("v"), 1, sequence);
  };
  add([["a", 2], ["a", 1], ["b", 9]]);
  for (const unsorted of [[["b", 1], ["a", 2]], [["a", 1], ["a", 1]], [["a", 1], ["a", 2]]] as const) {
    assert.throws(() => add(unsorted), /must be sorted/);
  }
});

test("LsmStore rolls back a failed write completely and accepts the next one", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  await putText(store, "a", "1");
  disk.failNext("write", "no_space", { suffix: ".log" });
  const batch = new WriteBatch().put(bytesOf("a"), bytesOf("2")).put(bytesOf("b"), bytesOf("2"));
  await assert.rejects(async () => await store.write(batch), isStorageError(/no space/));
  assert.deepEqual(await pairsOf(store), ["a=1"]);
  assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("lost"))), ["a=1"]);
  assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("kill"))), ["a=1"]);
  await putText(store, "c", "3");
  assert.deepEqual(await pairsOf(store), ["a=1", "c=3"]);
  assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("lost"))), ["a=1", "c=3"]);
});

test("LsmStore in mode always hides a write from readers until it is synced", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  let seenAtSync: string | null = "none";
  disk.before = async ({ operation, path }) => {
    if (operation === "sync" && path.endsWith(".log")) seenAtSync = await valueOf(store, "k");
  };
  await putText(store, "k", "v");
  assert.equal(seenAtSync, null);
  assert.equal(await valueOf(store, "k"), "v");
});

test("LsmStore.deleteRange() keys stay deleted after compaction and a restart", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  for (let number = 0; number < 300; number++) await putText(store, key(number), "old");
  await store.flush();
  assert.equal(await store.deleteRange({ from: bytesOf("key"), to: bytesOf("kez") }), 300);
  await putText(store, key(7), "new incarnation");
  await store.flush();
  await store.compact();
  await store.close();
  assert.deepEqual(await pairsOf(await openLsmStore(disk)), [`${key(7)}=new incarnation`]);
});

test("LsmStore.close() is idempotent, and a write after close throws", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  await putText(store, "k", "v");
  await store.close();
  await store.close();
  assert.throws(() => store.put(bytesOf("k"), bytesOf("w")), isStorageError(/closed/));
  assert.equal(disk.openFiles, 0);
  assert.equal(await valueOf(await openLsmStore(disk), "k"), "v");
});

test("LsmStore rejects all writes after a failed sync, and durable data survives a restart", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  await putText(store, "a", "1");
  disk.failNext("sync", "io", { suffix: ".log" });
  await assert.rejects(putText(store, "b", "2"), isStorageError(/until a restart/));
  await assert.rejects(putText(store, "c", "3"), isStorageError(/until a restart/));
  assert.deepEqual(await pairsOf(store), ["a=1"]);
  await store.close();
  assert.equal(disk.openFiles, 0);
  assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("lost"))), ["a=1"]);
});

test("LsmStore.open() rejects a directory of format version 0 and names the file", async () => {
  const disk = new FaultyDisk();
  await disk.createDirectory(LSM_DIRECTORY);
  disk.put(`${LSM_DIRECTORY}/wal.log`, bytesOf("x"));
  await assert.rejects(
    LsmStore.open(lsmLocation(disk)),
    isStorageError(/wal\.log, a file of unsupported format version 0/),
  );
});

function flipped(bytes: Uint8Array, at: number): Uint8Array {
  const changed = bytes.slice();
  changed[at]! ^= 4;
  return changed;
}

test("LsmStore.get finds a key on disk although the caller reuses its buffer", async () => {
  const disk = new FaultyDisk();
  const first = await openLsmStore(disk);
  await putText(first, key(1), "value");
  await first.flush();
  await first.close();
  const store = await openLsmStore(disk);
  const buffer = bytesOf(key(1));
  const found = store.get(buffer);
  assert.ok(found instanceof Promise);
  buffer.fill(0);
  assert.deepEqual(await found, bytesOf("value"));
});
