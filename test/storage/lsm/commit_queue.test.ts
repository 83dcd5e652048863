import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultyDisk } from "../faulty_disk.ts";
import { bytesOf, openLsmStore, putText } from "../lsm_fixture.ts";

test("deleteRange() gets its turn beside writers that never rest", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "written", memtableBytes: 1_000_000 });
  await putText(store, "a1", "x");
  let deleted: Promise<unknown> | null = null;
  let isDone = false;
  let writes = 0;
  // Asked for while a write is under way, and others wait behind it.
  disk.before = ({ operation }) => {
    if (operation !== "write" || writes < 10) return;
    deleted ??= store.deleteRange({ from: bytesOf("a"), to: bytesOf("b") }).then(() => void (isDone = true));
  };
  const write = async (writer: number): Promise<void> => {
    while (!isDone && writes < 1_000) {
      // Without a turn between its end and the next one.
      await store.put(bytesOf(`w${writer}`), bytesOf(String(writes)));
      writes += 1;
    }
  };
  await Promise.all([0, 1, 2].map(write));
  assert.ok(isDone, `${writes} writes went before it`);
  await deleted;
  await store.close();
});
