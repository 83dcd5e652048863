/** Tests truncation, which a follower needs after a leader change. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import { FaultyDisk } from "./faulty_disk.ts";
import { batchOf, newLog, NOW_MS, readAll, store } from "./log_fixture.ts";
import { ENGINES, LogLifecycle } from "./log_lifecycle.ts";

for (const engine of ENGINES) {
  const { name } = engine;

  test(`truncateFrom() (${name}): the log recovers from a power loss at any point`, async () => {
    const lifecycle = await LogLifecycle.create(engine);
    lifecycle.append(batchOf(1), 1);
    await lifecycle.sync();
    lifecycle.append(batchOf(2), 1);
    lifecycle.append(batchOf(3), 1);
    await lifecycle.write();
    const failures: string[] = [];
    const images: [string, ReturnType<typeof lifecycle.crash>][] = [];
    lifecycle.disk.after = ({ operation, path }) => void images.push([`${operation} ${path}`, lifecycle.crash("lost")]);
    await lifecycle.truncateFrom(2);
    lifecycle.disk.after = () => {};
    for (const [effect, image] of images) {
      await lifecycle.reopen(image).then(
        (next) => next.close(),
        (thrown) => void failures.push(`${effect}: ${thrown}`),
      );
    }
    assert.deepEqual(failures, []);
  });

  test(
    `truncateFrom() (${name}): the last epoch survives a trim to the end followed by a truncation`,
    async () => {
      const lifecycle = await LogLifecycle.create(engine);
      lifecycle.append(batchOf(1, { records: 10 }), 5);
      await lifecycle.sync();
      lifecycle.commitTo(10);
      await lifecycle.trimBefore(10);
      lifecycle.append(batchOf(2), 5);
      await lifecycle.sync();
      await lifecycle.truncateFrom(10);
      assert.equal(lifecycle.log.epochAt(10), 5);
    },
  );

  test(`truncateFrom() (${name}): succeeds concurrently with retention`, async () => {
    const lifecycle = await LogLifecycle.create(engine, { segmentBytes: 300, retentionBytes: 0 });
    for (let seed = 0; seed < 12; seed += 1) {
      lifecycle.append(batchOf(seed), 1);
      await lifecycle.sync();
    }
    lifecycle.commitTo(11);
    const ended = await Promise.allSettled([lifecycle.truncateFrom(11), lifecycle.log.applyRetention(NOW_MS)]);
    assert.deepEqual(ended.map(({ status }) => status), ["fulfilled", "fulfilled"]);
  });
}

const [segments] = ENGINES;

test("PartitionLog: the last epoch survives a trim to the end followed by a failed write", async () => {
  const lifecycle = await LogLifecycle.create(segments!);
  lifecycle.append(batchOf(1, { records: 10 }), 5);
  await lifecycle.sync();
  lifecycle.commitTo(10);
  await lifecycle.trimBefore(10);
  lifecycle.disk.failNext("write", "no_space", { suffix: ".log" });
  lifecycle.append(batchOf(2), 5);
  await assert.rejects(lifecycle.sync());
  assert.equal(lifecycle.log.epochAt(10), 5);
});

test("truncateFrom(): a full disk while writing the indexes does not fail the log", async () => {
  const lifecycle = await LogLifecycle.create(segments!, { indexIntervalBytes: 50 });
  for (let seed = 0; seed < 12; seed += 1) {
    lifecycle.append(batchOf(seed), 1);
    await lifecycle.sync();
  }
  lifecycle.disk.before = ({ operation, path }) => {
    if (operation !== "sync" && /index(\.tmp)?$/.test(path)) throw new PlatformError("no_space", operation, path);
  };
  await lifecycle.truncateFrom(6);
  assert.equal(lifecycle.log.failure, null);
});

test("truncateFrom(): reads of other segments do not close the sealed segment that becomes active", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, { segmentBytes: 100 }, undefined, false);
  for (let seed = 0; seed < 9; seed += 1) await store(log, batchOf(seed));
  const read = (from: number) => log.read(from, { maxBytes: 1, upTo: log.endOffset });
  await read(7);
  disk.before = async ({ operation }) => {
    if (operation !== "remove") return;
    disk.before = () => {};
    for (let from = 0; from < 7; from += 1) await read(from);
  };
  log.truncateFrom(7);
  await store(log, batchOf(9));
  assert.equal((await readAll(log)).length, 8);
});
