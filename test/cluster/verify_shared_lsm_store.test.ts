/**
 * Verifies that `log verify` accepts every LSM store that a shutdown or crash can leave, and names each corrupt file.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { randomUuid } from "../../src/base/ids.ts";
import { SharedLsmStore, verifySharedLsmStore } from "../../src/cluster/shared_lsm_store.ts";
import { storeIdentity } from "../../src/storage/data_directory.ts";
import type { Finding } from "../../src/storage/scrub.ts";
import { WriteBatch } from "../../src/storage/write_batch.ts";
import { ManualClock } from "../manual_clock.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { bytesOf } from "../storage/lsm_fixture.ts";

const DIRECTORY_ID = randomUuid((into) => into.fill(7));
const LSM_PATH = "/data/tree";

async function withLsmStore(): Promise<{ readonly disk: FaultyDisk; readonly lsm: SharedLsmStore }> {
  const disk = new FaultyDisk();
  await disk.createDirectory("/data");
  await disk.syncDirectory("/");
  await storeIdentity(disk, "/data", { clusterId: DIRECTORY_ID, nodeId: 1, directoryId: DIRECTORY_ID });
  const lsm = new SharedLsmStore({ disk, clock: new ManualClock(), path: "/data", directoryId: DIRECTORY_ID });
  const store = await lsm.store();
  for (let number = 0; number < 30; number++) {
    await store.write(new WriteBatch().put(bytesOf(`key ${number}`), bytesOf("value".repeat(20))));
    if (number === 15) await store.sync();
  }
  await store.sync();
  return { disk, lsm };
}

async function verify(disk: FaultyDisk): Promise<{ readonly corruptions: number; readonly found: Finding[] }> {
  const found: Finding[] = [];
  const effects = disk.effects.length;
  const summary = await verifySharedLsmStore(disk, "/data", { onFinding: (finding) => found.push(finding) });
  assert.equal(disk.effects.length, effects, "verification must not write");
  assert.equal(summary!.corruptions, found.filter(({ severity }) => severity === "corruption").length);
  return { corruptions: summary!.corruptions, found };
}

test("verifySharedLsmStore returns null without a store and rejects a store in use", async () => {
  const disk = new FaultyDisk();
  await disk.createDirectory("/data");
  assert.equal(await verifySharedLsmStore(disk, "/data", { onFinding: () => {} }), null);
  const opened = await withLsmStore();
  await assert.rejects(
    verifySharedLsmStore(opened.disk, "/data", { onFinding: () => {} }),
    (thrown) => thrown instanceof SentinelError && /in use/.test(thrown.message),
  );
});

test("verifySharedLsmStore finds no corruption after a clean shutdown or any crash", async () => {
  const { disk, lsm } = await withLsmStore();
  const images: FaultyDisk[] = [];
  disk.after = () => void images.push(disk.crash("kill"), disk.crash("lost"));
  const store = await lsm.store();
  for (let number = 0; number < 10; number++) {
    await store.write(new WriteBatch().put(bytesOf(`more ${number}`), bytesOf("value")));
    await store.sync();
  }
  await lsm.close();
  disk.after = () => {};
  assert.deepEqual(await verify(disk), { corruptions: 0, found: [] });
  assert.ok(images.length > 20);
  for (const image of images) assert.equal((await verify(image)).corruptions, 0);
});

test("verifySharedLsmStore reports a torn WAL tail as a note, and an earlier bad record as corruption", async () => {
  const { disk } = await withLsmStore();
  const image = disk.crash("kill");
  const path = `${LSM_PATH}/${(await image.list(LSM_PATH)).find((name) => name.endsWith(".log"))!}`;
  const intact = image.bytesOf(path).slice();
  image.put(path, Uint8Array.from([...intact, 1, 2, 3]));
  const torn = await verify(image);
  assert.equal(torn.corruptions, 0);
  assert.match(torn.found.at(-1)!.detail, /the next startup truncates this unsynced tail/);
  const broken = intact.slice();
  broken[10]! ^= 1;
  image.put(path, broken);
  assert.deepEqual(
    (await verify(image)).found.filter(({ severity }) => severity === "corruption").map(({ path }) => path),
    [
      path,
    ],
  );
});

test("verifySharedLsmStore names each corrupt file after a clean shutdown", async () => {
  const { disk, lsm } = await withLsmStore();
  await lsm.close();
  const names = (await disk.list(LSM_PATH)).filter((name) => name.endsWith(".sst") || name === "MANIFEST");
  assert.equal(names.length, 2);
  for (const name of names) {
    const path = `${LSM_PATH}/${name}`;
    const intact = disk.bytesOf(path).slice();
    for (let at = 0; at < intact.length; at += 7) {
      const bytes = intact.slice();
      bytes[at]! ^= 1 << (at % 8);
      disk.put(path, bytes);
      const { found } = await verify(disk);
      assert.deepEqual([...new Set(found.map((finding) => `${finding.severity} ${finding.path}`))], [
        `corruption ${path}`,
      ]);
    }
    disk.put(path, intact.subarray(0, intact.length - 5));
    assert.deepEqual((await verify(disk)).found.map((finding) => finding.path), [path]);
    disk.put(path, intact);
  }
  await disk.remove(`${LSM_PATH}/${names.find((name) => name !== "MANIFEST")!}`);
  assert.match((await verify(disk)).found[0]!.detail, /missing/);
});
