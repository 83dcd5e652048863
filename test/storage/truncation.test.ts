/** Truncation, as a follower needs it when its leader changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import { batchOf, NOW_MS } from "./log_fixture.ts";
import { ENGINES, LogLife } from "./log_lifecycle.ts";

for (const engine of ENGINES) {
  const { name } = engine;

  test(`${name}: a power loss inside a truncation leaves a log that opens`, async () => {
    const life = await LogLife.begin(engine);
    life.append(batchOf(1), 1);
    await life.sync();
    life.append(batchOf(2), 1);
    life.append(batchOf(3), 1);
    await life.write();
    const faults: string[] = [];
    const images: [string, ReturnType<typeof life.crash>][] = [];
    life.disk.after = ({ operation, path }) => void images.push([`${operation} ${path}`, life.crash("lost")]);
    await life.truncateFrom(2);
    life.disk.after = () => {};
    for (const [effect, image] of images) {
      await life.openAgain(image).then((next) => next.close(), (thrown) => void faults.push(`${effect}: ${thrown}`));
    }
    assert.deepEqual(faults, []);
  });

  test(
    `${name}: the last epoch survives a trim to the end and a truncation`,
    async () => {
      const life = await LogLife.begin(engine);
      life.append(batchOf(1, { records: 10 }), 5);
      await life.sync();
      life.commitTo(10);
      await life.trimBefore(10);
      life.append(batchOf(2), 5);
      await life.sync();
      await life.truncateFrom(10);
      assert.equal(life.log.epochAt(10), 5);
    },
  );

  test(`${name}: retention beside a truncation breaks nothing`, async () => {
    const life = await LogLife.begin(engine, { segmentBytes: 300, retentionBytes: 0 });
    for (let seed = 0; seed < 12; seed += 1) {
      life.append(batchOf(seed), 1);
      await life.sync();
    }
    life.commitTo(11);
    const ended = await Promise.allSettled([life.truncateFrom(11), life.log.applyRetention(NOW_MS)]);
    assert.deepEqual(ended.map(({ status }) => status), ["fulfilled", "fulfilled"]);
  });
}

const [segments] = ENGINES;

test("the last epoch survives a trim to the end and a write that fails", async () => {
  const life = await LogLife.begin(segments!);
  life.append(batchOf(1, { records: 10 }), 5);
  await life.sync();
  life.commitTo(10);
  await life.trimBefore(10);
  life.disk.failNext("write", "no_space", { suffix: ".log" });
  life.append(batchOf(2), 5);
  await assert.rejects(life.sync());
  assert.equal(life.log.epochAt(10), 5);
});

test("a disk that is full for the indexes does not end a log that is truncated", async () => {
  const life = await LogLife.begin(segments!, { indexIntervalBytes: 50 });
  for (let seed = 0; seed < 12; seed += 1) {
    life.append(batchOf(seed), 1);
    await life.sync();
  }
  life.disk.before = ({ operation, path }) => {
    if (operation !== "sync" && /index(\.tmp)?$/.test(path)) throw new PlatformError("no_space", operation, path);
  };
  await life.truncateFrom(6);
  assert.equal(life.log.failure, null);
});
