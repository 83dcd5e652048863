import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultyDisk } from "../faulty_disk.ts";
import { bytesOf, openLsmStore, putText } from "../lsm_fixture.ts";

test("LsmStore.deleteRange() is not starved by continuous writers", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "written", memtableBytes: 1_000_000 });
  await putText(store, "a1", "x");
  let deleted: Promise<unknown> | null = null;
  let isDone = false;
  let writes = 0;
  // Call deleteRange() while one write is in flight and others are queued.
  disk.before = ({ operation }) => {
    if (operation !== "write" || writes < 10) return;
    deleted ??= store.deleteRange({ from: bytesOf("a"), to: bytesOf("b") }).then(() => void (isDone = true));
  };
  const write = async (writer: number): Promise<void> => {
    while (!isDone && writes < 1_000) {
      // Issue the next write without yielding in between.
      await store.put(bytesOf(`w${writer}`), bytesOf(String(writes)));
      writes += 1;
    }
  };
  await Promise.all([0, 1, 2].map(write));
  assert.ok(isDone, `deleteRange() was still waiting after ${writes} writes`);
  await deleted;
  await store.close();
});
