/** Verifies that on-disk corruption takes only the affected partition offline and is never served. */
import assert from "node:assert/strict";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { deepTest } from "../test_size.ts";
import { startBroker } from "./broker_process.ts";
import { sentinel } from "./sentinel_command.ts";

const SEGMENT = "00000000000000000000.log";

deepTest("broker takes only a corrupt partition offline, and log verify reports the position", async () => {
  await using directory = await createTemporaryDirectory();
  const dataPath = join(directory.path, "data");
  {
    await using broker = await startBroker({ dataPath });
    for (const topic of ["bad", "good"]) {
      for (let index = 0; index < 5; index++) {
        const made = await sentinel(["produce", "-topic", topic, "-message", `m${index}`, "-broker", broker.binary]);
        assert.equal(made.code, 0, made.errors);
      }
    }
    assert.equal((await broker.stop()).code, 0);
  }
  const intact = await sentinel(["log", "verify", dataPath]);
  assert.equal(intact.code, 0, intact.out);
  const segment = join(dataPath, "bad-0", SEGMENT);
  const bytes = await readFile(segment);
  // Inside the third of five equally sized batches.
  const place = Math.floor(bytes.length / 5 * 2.5);
  bytes[place] = bytes[place]! ^ 0x10;
  await writeFile(segment, bytes);

  const corrupt = await sentinel(["log", "verify", dataPath]);
  assert.equal(corrupt.code, 1);
  assert.match(corrupt.out, new RegExp(`bad-0/${SEGMENT} at ${bytes.length / 5 * 2}:`));
  assert.match(corrupt.out, /1 corrupt$/m);
  const dump = await sentinel(["log", "dump", segment]);
  assert.equal(dump.code, 1);
  assert.match(dump.out, /offsets: 1-1 [^]*bytes are not a valid batch/);

  await using broker = await startBroker({ dataPath });
  assert.match(broker.errors, new RegExp(`offline.*bad-0/${SEGMENT}`));
  const good = await sentinel(["consume", "-topic", "good", "-raw", "-broker", broker.binary]);
  assert.deepEqual([good.code, good.out], [0, "m0\nm1\nm2\nm3\nm4\n"]);
  const bad = await sentinel(["consume", "-topic", "bad", "-raw", "-broker", broker.binary]);
  assert.deepEqual([bad.code, bad.out], [1, ""]);
  assert.match(bad.errors, /storage_error: /);
  const rejected = await sentinel(["produce", "-topic", "bad", "-message", "x", "-broker", broker.binary]);
  assert.equal(rejected.code, 1);
  assert.match(rejected.errors, /storage_error: /);
  const overHttp = await fetch(`${broker.http}/v1/topics/bad/partitions/0/records`);
  assert.equal(overHttp.status, 503);
  assert.equal((await overHttp.json()).code, "storage_error");
  const described = await sentinel(["topics", "describe", "bad", "-broker", broker.binary]);
  assert.match(described.out, /offline="/);
  assert.deepEqual(await broker.stop(), { code: 0, signal: null });
  // The broker did not truncate or modify the corrupt segment.
  assert.deepEqual(await readFile(segment), bytes);
});

deepTest("log verify reports a corrupt LSM table by name", async () => {
  await using directory = await createTemporaryDirectory();
  const dataPath = join(directory.path, "data");
  {
    await using broker = await startBroker({ dataPath });
    const config = ["--config", "storage.engine=lsm"];
    await sentinel(["topics", "create", "t", ...config, "-broker", broker.binary]);
    await sentinel(["produce", "-topic", "t", "-message", "m", "-count", "20", "-broker", broker.binary]);
    assert.equal((await broker.stop()).code, 0);
  }
  const intact = await sentinel(["log", "verify", dataPath]);
  assert.equal(intact.code, 0, intact.out);
  assert.match(intact.out, /1 LSM table, 0 WAL files, .*no corruption found$/m);
  const name = (await readdir(join(dataPath, "tree"))).find((each) => each.endsWith(".sst"))!;
  const table = join(dataPath, "tree", name);
  const bytes = await readFile(table);
  bytes[40] = bytes[40]! ^ 0x10;
  await writeFile(table, bytes);
  const corrupt = await sentinel(["log", "verify", dataPath]);
  assert.equal(corrupt.code, 1);
  assert.match(corrupt.out, new RegExp(`^corruption: .*tree/${name} at 0: block checksum mismatch$`, "m"));
  assert.match(corrupt.out, /1 corrupt$/m);
});

test("log verify rejects a directory that is not a data directory and leaves it unchanged", async () => {
  await using directory = await createTemporaryDirectory();
  const { code, errors } = await sentinel(["log", "verify", directory.path]);
  assert.equal(code, 1);
  assert.match(
    errors,
    /^Failed to verify: storage_error: [^\n]+ is not a broker data directory: __cluster_metadata-0 is missing\n$/,
  );
  assert.deepEqual(await readdir(directory.path), []);
});

deepTest("broker truncates a torn tail after a kill and serves the valid prefix", async () => {
  await using directory = await createTemporaryDirectory();
  {
    await using broker = await startBroker({ dataPath: directory.path });
    await sentinel(["produce", "-topic", "t", "-message", "kept", "-count", "3", "-broker", broker.binary]);
    await broker.kill();
  }
  const segment = join(directory.path, "t-0", SEGMENT);
  const intact = await readFile(segment);
  // Simulate a torn write: the start of a batch followed by zeros.
  await writeFile(segment, new Uint8Array([...intact, ...intact.subarray(0, 40), ...new Uint8Array(100)]));
  await using broker = await startBroker({ dataPath: directory.path });
  assert.match(broker.errors, /Truncated 140 bytes/);
  const read = await sentinel(["consume", "-topic", "t", "-raw", "-broker", broker.binary]);
  assert.equal(read.out, "kept-0\nkept-1\nkept-2\n");
  const next = await sentinel(["produce", "-topic", "t", "-message", "next", "-broker", broker.binary]);
  assert.equal(next.out, "✓ Produced 1 record(s) to t (offset: 3)\n");
});
