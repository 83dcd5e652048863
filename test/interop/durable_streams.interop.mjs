/**
 * Runs the conformance suite of the Durable Streams protocol, and its official JavaScript and Python clients. The short
 * form uses one node on Bun. The long form uses Bun and Deno, with one node and with three.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { startBroker, startCluster } from "../clients/broker_process.mjs";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { cacheDirectory, npmPackageFile } from "./suite.mjs";

const SUITE = "@durable-streams/server-conformance-tests@0.3.6";
const DEFAULT_TESTS = 332;
const PROGRAMS = join(import.meta.dirname, "programs");
const FLAGS = ["--cors-origin", "*", "--stream-long-poll-ms", "500"];
const run = promisify(execFile);

async function checkConformance(folder, url) {
  const vitest = npmPackageFile(SUITE, "vitest/vitest.mjs");
  symlinkSync(join(vitest, "../.."), join(folder, "node_modules"));
  copyFileSync(join(PROGRAMS, "durable_streams.conformance.mjs"), join(folder, "streams.test.mjs"));
  const args = [vitest, "run", "--testTimeout=120000", "--no-cache", "--reporter=json", "--outputFile=report.json"];
  // A failed test sets the exit code, and the report says which.
  await run(process.execPath, args, { cwd: folder, env: { ...process.env, STREAMS_URL: url } }).catch(() => {});
  const { numPassedTests, testResults } = JSON.parse(readFileSync(join(folder, "report.json"), "utf8"));
  const failed = testResults[0].assertionResults.filter(({ status }) => status === "failed");
  assert.deepEqual(
    failed.map(({ fullName, failureMessages }) => `${fullName}: ${failureMessages[0].slice(0, 300)}`),
    [],
  );
  assert.equal(numPassedTests, DEFAULT_TESTS);
}

async function checkJavaScript(url) {
  const file = npmPackageFile(SUITE, "@durable-streams/client/dist/index.js");
  const { DurableStream, IdempotentProducer, stream } = await import(file);
  const handle = await DurableStream.create({ url, contentType: "application/json" });
  const readers = ["long-poll", "sse"].map(async (live) => {
    const received = [];
    for await (const message of (await stream({ url, live })).jsonStream()) received.push(message);
    return received;
  });
  const sent = Array.from({ length: 300 }, (_, n) => ({ n }));
  // Small batches keep several requests in flight.
  const producer = new IdempotentProducer(handle, "writer", { maxBatchBytes: 100 });
  for (const message of sent) producer.append(JSON.stringify(message));
  await producer.close();
  assert.deepEqual(await Promise.all(readers), [sent, sent]);
  await handle.delete();
}

async function checkPython(url) {
  const env = pythonEnvironment(cacheDirectory(), "durable-streams==0.1.0");
  const { stdout } = await run("python3", [join(PROGRAMS, "durable_streams_checks.py"), url], { env, timeout: 60_000 });
  assert.equal(stdout, "ok\n");
}

await runChecks(async () => {
  for (const [runtime, nodes] of IS_NAMED ? [["bun", 1], ["deno", 1], ["bun", 3], ["deno", 3]] : [["bun", 1]]) {
    const where = `${runtime}, ${nodes === 1 ? "one node" : "three nodes"}`;
    const folder = mkdtempSync(join(tmpdir(), "sentinel-streams-"));
    const broker = await (nodes === 1 ? startBroker : startCluster)(runtime, {
      dataPath: join(folder, "data"),
      args: FLAGS,
    });
    try {
      await check(`${where}: the JavaScript client`, () => checkJavaScript(`${broker.http}/v1/stream/clients/js`));
      await check(`${where}: the Python client`, () => checkPython(`${broker.http}/v1/stream/clients/python`));
      await check(`${where}: ${DEFAULT_TESTS} conformance tests`, () => checkConformance(folder, broker.http));
    } finally {
      await broker.stop();
      rmSync(folder, { recursive: true, force: true });
    }
  }
});
