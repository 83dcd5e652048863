import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultyDisk } from "../faulty_disk.ts";
import { openLsmStore, pairsOf, putText } from "../lsm_fixture.ts";

test("LsmStore in mode written: an acknowledged write survives a kill, and a power loss after sync()", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "written" });
  const kept = async (mode: "kill" | "lost"): Promise<string[]> => await pairsOf(await openLsmStore(disk.crash(mode)));
  const syncs = disk.count("sync", ".log");
  await putText(store, "a", "1");
  assert.deepEqual(await kept("kill"), ["a=1"]);
  assert.deepEqual(await kept("lost"), []);
  assert.equal(disk.count("sync", ".log"), syncs, "a write must not wait for a sync");
  await Promise.all(Array.from({ length: 100 }, () => store.sync()));
  assert.equal(disk.count("sync", ".log"), syncs + 1, "concurrent callers must share one sync");
  assert.deepEqual(await kept("lost"), ["a=1"]);
});

test("LsmStore in mode written: a failed write is invisible and does not fail a concurrent sync()", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "written" });
  await putText(store, "a", "1");
  disk.failNext("write", "no_space", { suffix: ".log" });
  const rejected = assert.rejects(async () => await putText(store, "b", "2"), /Cannot write to LSM store/);
  await store.sync();
  await rejected;
  assert.equal(store.failure, null);
  await putText(store, "c", "3");
  assert.deepEqual(await pairsOf(store), ["a=1", "c=3"]);
  assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("kill"))), ["a=1", "c=3"]);
});
