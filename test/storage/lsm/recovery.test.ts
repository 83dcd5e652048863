import assert from "node:assert/strict";
import { test } from "node:test";
import { PlatformError, SentinelError } from "../../../src/base/errors.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { bytesOf, LSM_DIRECTORY, openLsmStore, pairsOf, putText } from "../lsm_fixture.ts";

const key = (number: number): string => `key${String(number).padStart(4, "0")}`;

/** Whether the error is the retriable one that a write receives on a full disk. */
function isFullDisk(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "storage_error" &&
    /no_space|no space/i.test(thrown.message);
}

/** Returns the image of a crash between creating the next WAL and writing its header. */
async function withPartialWal(): Promise<{ readonly image: FaultyDisk; readonly count: number }> {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  const crashes: { image: FaultyDisk; count: number }[] = [];
  let count = 0;
  disk.after = ({ operation, path }) => {
    if (operation === "create" && /wal_\d+\.log$/.test(path)) crashes.push({ image: disk.crash("kill"), count });
  };
  while (crashes.length === 0) {
    await putText(store, key(count), "value");
    count += 1;
  }
  return crashes[0]!;
}

test("LSM recovery permanently deletes a partially created WAL, even if more crashes follow", async () => {
  const { image, count } = await withPartialWal();
  const store = await openLsmStore(image, { syncMode: "always" });
  assert.equal((await pairsOf(store)).length, count);
  const images: FaultyDisk[] = [];
  image.after = () => void images.push(image.crash("kill"), image.crash("lost"));
  for (let number = 0; number < 120; number++) await putText(store, `l${key(number)}`, "value");
  assert.ok(images.length > 400);
  for (const later of images.filter((_, at) => at % 5 === 0)) {
    assert.ok((await pairsOf(await openLsmStore(later))).length >= count);
  }
});

test("LSM recovery on a full disk serves reads, and accepts writes once space is available", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  await putText(store, "a", "1");
  const image = disk.crash("kill");
  image.failNext("write", "no_space", { suffix: "MANIFEST.tmp" });
  const reopened = await openLsmStore(image, { syncMode: "always" });
  assert.deepEqual(await pairsOf(reopened), ["a=1"]);
  await putText(reopened, "b", "2");
  await reopened.flush();
  assert.deepEqual(await pairsOf(await openLsmStore(image.crash("lost"))), ["a=1", "b=2"]);
});

/**
 * Simulates a full disk. `partly` still allows overwriting existing bytes, as on tmpfs and ext4. `wholly` rejects all
 * writes, as on a copy-on-write file system.
 */
function fill(disk: FaultyDisk, how: "partly" | "wholly"): void {
  disk.before = ({ operation, path }) => {
    const isRejected = operation === "create" ||
      (operation === "write" && (how === "wholly" || /wal_|tmp$/.test(path)));
    if (isRejected) throw new PlatformError("no_space", operation, path);
  };
}

for (const how of ["partly", "wholly"] as const) {
  for (const syncMode of ["batch", "always"] as const) {
    test(`LsmStore opens on a ${how} full disk and rejects ${syncMode} writes until space is available`, async () => {
      const disk = new FaultyDisk();
      const store = await openLsmStore(disk, { syncMode });
      await putText(store, "a", "1");
      await store.close();
      fill(disk, how);
      const full = await openLsmStore(disk, { syncMode });
      for (let time = 0; time < 3; time++) {
        assert.deepEqual(await pairsOf(full), ["a=1"]);
        await assert.rejects(async () => await putText(full, "b", "2"), isFullDisk);
        await assert.rejects(full.deleteRange({}), isFullDisk);
      }
      await full.sync();
      await full.flush();
      await assert.rejects(full.compact(), isFullDisk);
      assert.equal(full.failure, null);
      // A crash on the full disk loses no data.
      for (const mode of ["kill", "lost"] as const) {
        const crashed = disk.crash(mode);
        assert.deepEqual(await pairsOf(await openLsmStore(crashed)), ["a=1"]);
        fill(crashed, how);
        assert.deepEqual(await pairsOf(await openLsmStore(crashed.crash("kill"))), ["a=1"]);
      }
      disk.before = () => {};
      await putText(full, "b", "2");
      await full.sync();
      assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("lost"))), ["a=1", "b=2"]);
      await full.close();
      assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("lost"))), ["a=1", "b=2"]);
    });

    test(`LsmStore survives repeated restarts on a ${how} full disk, ${syncMode}`, async () => {
      const disk = new FaultyDisk();
      const store = await openLsmStore(disk, { syncMode });
      for (let number = 0; number < 60; number++) await putText(store, key(number), "value");
      await store.close();
      const before = await pairsOf(await openLsmStore(disk.crash("kill")));
      fill(disk, how);
      for (let time = 0; time < 3; time++) {
        const full = await openLsmStore(disk, { syncMode });
        assert.deepEqual(await pairsOf(full), before);
        await assert.rejects(async () => await putText(full, "b", "2"), isFullDisk);
        await full.close();
        assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("lost"))), before);
      }
      assert.equal(disk.openFiles, 0);
      // Corruption is still detected, which shows that the clean-shutdown marker was preserved.
      const manifest = disk.bytesOf(`${LSM_DIRECTORY}/MANIFEST`).slice();
      disk.put(`${LSM_DIRECTORY}/MANIFEST`, manifest.subarray(0, manifest.length - 1));
      await assert.rejects(openLsmStore(disk), /Corrupt file .*MANIFEST/);
    });
  }
}

test("LsmStore that could not flush at close reopens on the full disk and loses no data", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  await putText(store, "a", "1");
  fill(disk, "partly");
  await store.close();
  const full = await openLsmStore(disk, { syncMode: "always" });
  assert.deepEqual(await pairsOf(full), ["a=1"]);
  await assert.rejects(async () => await putText(full, "b", "2"), isFullDisk);
  disk.before = () => {};
  await putText(full, "b", "2");
  assert.deepEqual(await pairsOf(await openLsmStore(disk.crash("lost"))), ["a=1", "b=2"]);
});

test("LSM recovery reports a directory with store files but no manifest as corrupt", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  await putText(store, "a", "1");
  await store.close();
  await disk.remove(`${LSM_DIRECTORY}/MANIFEST`);
  await assert.rejects(openLsmStore(disk), (thrown) => {
    return thrown instanceof SentinelError && /MANIFEST.*the manifest is missing/.test(thrown.message);
  });
});

test("LsmStore.configure() applies options immediately and rejects invalid ones", async () => {
  const store = await openLsmStore(new FaultyDisk(), { memtableBytes: 1_000_000, blockCacheBytes: 1_000_000 });
  for (let number = 0; number < 200; number++) await putText(store, key(number), "value");
  await store.flush();
  await pairsOf(store);
  assert.ok(store.stats().blockCacheBytes > 0);
  store.configure({ blockCacheBytes: 0, memtableBytes: 4_096, syncMode: "always" });
  for (let number = 0; number < 200; number++) await store.put(bytesOf(key(number)), bytesOf("newer"));
  await store.flush();
  await pairsOf(store);
  assert.equal(store.stats().blockCacheBytes, 0);
  assert.throws(() => store.configure({ levelsMax: 1 }), /levelsMax is 1/);
  assert.throws(() => store.configure({ memtableBytes: 1.5 }), /memtableBytes is 1.5/);
});
