/** Verifies that the compiled `dist/sentinel` behaves like the source and is self-contained. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { copyFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import packageJson from "../../package.json" with { type: "json" };
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { startBroker } from "../processes/broker_process.ts";
import { runScript } from "../processes/script_run.ts";
import { binaryPath, ended, gather, sentinel } from "../processes/sentinel_command.ts";
import { deepTest } from "../test_size.ts";

const kind = "binary";

deepTest("compiled binary runs the quick start", () => runScript("quick_start", kind));
deepTest("compiled binary keeps data across restarts", () => runScript("restart", kind));
deepTest("compiled binary rejects invalid input", () => runScript("errors", kind));

test("compiled binary prints its version and help", async () => {
  const version = await sentinel(["--version"], { kind });
  assert.equal(version.code, 0);
  assert.match(version.out, new RegExp(`^sentinel ${packageJson.version.replaceAll(".", "\\.")} \\(bun [\\d.]+\\)\n$`));
  const help = await sentinel(["--help"], { kind });
  assert.equal(help.code, 0);
  assert.match(help.out, /^Sentinel is a Kafka-compatible .*\n\nUsage:\n {2}sentinel <command> \[flags\]\n/);
});

test("compiled binary serves HTTP and shuts down", async () => {
  await using directory = await createTemporaryDirectory();
  await using broker = await startBroker({ kind, dataPath: directory.path });
  const produced = await fetch(`${broker.http}/v1/topics/orders/records`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ records: [{ key: "u1", value: { total: 9 } }] }),
  });
  assert.equal(produced.status, 200);
  assert.deepEqual((await produced.json()).acks, [{ partition: 0, first: 0, count: 1 }]);
  const page = await fetch(`${broker.http}/v1/topics/orders/records`).then((response) => response.json());
  assert.equal(page.records[0].value, '{"total":9}');
  assert.deepEqual(await broker.stop(), { code: 0, signal: null });
});

test("compiled binary is self-contained and ignores files in the working directory", async () => {
  await using directory = await createTemporaryDirectory();
  const alone = join(directory.path, "sentinel");
  await copyFile(binaryPath(), alone);
  // Each of these files would break the program or change its behavior if it were read.
  await writeFile(join(directory.path, "bunfig.toml"), 'preload = ["./gone.ts"]\n');
  await writeFile(join(directory.path, ".env"), "SENTINEL_TOPIC=from-the-file\n");
  await writeFile(join(directory.path, "package.json"), "{");
  await writeFile(join(directory.path, "tsconfig.json"), "{");
  const child = spawn(alone, ["produce", "-message", "x"], { cwd: directory.path, env: {} });
  const errors = gather(child.stderr);
  assert.deepEqual(await ended(child, "produce"), { code: 2, signal: null });
  assert.equal(errors(), "Error: a topic is required, as the first argument or with --topic\n");
});
