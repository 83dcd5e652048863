import assert from "node:assert/strict";
import { test } from "node:test";
import { SharedLsmStore } from "../../src/cluster/shared_lsm_store.ts";
import { formatUuid } from "../../src/base/ids.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { TailCacheBudget } from "../../src/storage/tail_cache.ts";
import { ProducerBudget } from "../../src/storage/producer_states.ts";
import { openLsmLog } from "../../src/storage/lsm_log/lsm_log_storage.ts";
import { ManualClock } from "../manual_clock.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { batchOf, SETTINGS } from "../storage/log_fixture.ts";
import { bytesOf, pairsOf, putText } from "../storage/lsm_fixture.ts";

const clock = new ManualClock();
const drainEventLoop = async (): Promise<void> => {
  for (let tick = 0; tick < 50; tick++) await new Promise<void>((resolve) => void setImmediate(resolve));
};
const directoryId = formatUuid(Uint8Array.from({ length: 16 }, (_, at) => at + 1));
const lsmOn = (disk: FaultyDisk, id = directoryId): SharedLsmStore =>
  new SharedLsmStore({ disk, clock, path: "/data", directoryId: id });

async function newDisk(): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  await disk.createDirectory("/data");
  await disk.syncDirectory("/");
  return disk;
}

test("SharedLsmStore is created once on first use and reopened later", async () => {
  const disk = await newDisk();
  const unused = lsmOn(disk);
  await unused.openExisting();
  assert.equal(unused.existing, null);
  await unused.close();
  assert.deepEqual(await disk.list("/data"), []);
  assert.deepEqual(disk.openFiles, 0);

  const lsm = lsmOn(disk);
  const [first, second] = await Promise.all([lsm.store(), lsm.store()]);
  assert.equal(first, second);
  assert.equal(lsm.existing, first);
  await putText(first, "a", "1");
  await lsm.close();
  await assert.rejects(lsm.store(), /closed/);
  assert.equal(disk.openFiles, 0);

  const reopened = lsmOn(disk);
  await reopened.openExisting();
  assert.deepEqual(await pairsOf(reopened.existing!), ["a=1"]);
  await reopened.close();
});

test("SharedLsmStore reports a corrupt or foreign store and does not replace it", async () => {
  const disk = await newDisk();
  const created = lsmOn(disk);
  await putText(await created.store(), "a", "1");
  await created.close();

  const foreign = lsmOn(disk.crash("kill"), formatUuid(new Uint8Array(16).fill(9)));
  await foreign.openExisting();
  assert.equal(foreign.existing, null);
  assert.match(foreign.failure!.message, /MANIFEST/);

  const corruptDisk = disk.crash("kill");
  await corruptDisk.remove("/data/tree/MANIFEST");
  const lsm = lsmOn(corruptDisk);
  await lsm.openExisting();
  assert.match(lsm.failure!.message, /the manifest is missing/);
  await assert.rejects(lsm.store(), lsm.failure!);
  await lsm.close();
  assert.equal(corruptDisk.openFiles, 0);
});

test("SharedLsmStore retries its creation after a full disk", async () => {
  const disk = await newDisk();
  const lsm = lsmOn(disk);
  disk.failNext("write", "no_space");
  await assert.rejects(lsm.store(), /cannot be opened: .*no.space/);
  assert.equal(lsm.failure, null);
  await putText(await lsm.store(), "a", "1");
  await lsm.close();
  assert.equal(disk.openFiles, 0);
});

test("SharedLsmStore shares one sync among partitions that flush concurrently", async () => {
  const disk = await newDisk();
  const lsm = lsmOn(disk);
  const store = await lsm.store();
  const topicId = bytesOf("0123456789abcdef");
  const budgets = { tail: new TailCacheBudget(0), producers: new ProducerBudget() };
  const logs = await Promise.all(
    Array.from(
      { length: 500 },
      (_, partition) => openLsmLog({ store, clock, name: `p-${partition}`, topicId, partition }, SETTINGS, budgets),
    ),
  );
  const before = disk.count("sync", ".log");
  for (const log of logs) log.appendAsLeader(batchOf(1), 0);
  await Promise.all(logs.map((log) => log.flush()));
  assert.ok(disk.count("sync", ".log") - before <= 3, `${disk.count("sync", ".log") - before} syncs`);
  const durable = lsmOn(disk.crash("lost"));
  await durable.openExisting();
  assert.equal((await pairsOf(durable.existing!)).length, 2 * 500);
});

test("SharedLsmStore reports a failing flush once across retries, and again for a later failure", async () => {
  const disk = await newDisk();
  const errors: string[] = [];
  const time = new ManualClock();
  const lsm = new SharedLsmStore({
    disk,
    clock: time,
    path: "/data",
    directoryId,
    memtableBytes: LIMITS.lsmMemtableBytesMin,
    onError: (error) => errors.push(error.message),
  });
  const store = await lsm.store();
  let number = 0;
  const fillMemtable = async (): Promise<void> => {
    const { immutableMemtables: before, tables } = store.stats();
    while (store.stats().immutableMemtables === before && store.stats().tables === tables) {
      await putText(store, `key${number++}`, "value".repeat(100));
    }
  };
  disk.failNext("write", "no_space", { suffix: ".sst.tmp" });
  disk.failNext("write", "no_space", { suffix: ".sst.tmp" });
  await fillMemtable();
  await drainEventLoop();
  assert.equal(errors.length, 1);
  assert.match(errors[0]!, /no space/);
  time.advance(1_000);
  await drainEventLoop();
  assert.deepEqual([errors.length, store.stats().tables], [1, 0]);
  time.advance(1_000);
  await drainEventLoop();
  assert.deepEqual([errors.length, store.stats().tables], [1, 1]);
  disk.failNext("write", "no_space", { suffix: ".sst.tmp" });
  await fillMemtable();
  await drainEventLoop();
  assert.equal(errors.length, 2);
  await lsm.close();
});
