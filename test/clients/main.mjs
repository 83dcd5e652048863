/**
 * Verifies that the JavaScript Kafka clients (kafkajs and @platformatic/kafka) work with the broker on both of its
 * runtimes. The clients run on Node.js and on Bun, and once more against the LSM storage engine. Part of `npm run
 * test:deep`. The last line of output is `N passed, N failed`.
 *
 * `SENTINEL_KAFKA_PEER=HOST:PORT node test/clients/main.mjs` runs the same checks against an external broker.
 */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { BUN, ROOT } from "../../tools/paths.mjs";
import { peerAddress, startNodes } from "./broker_process.mjs";
import { ClientRun } from "./client_run.mjs";

const CLIENTS = { kafkajs: "kafkajs", platformatic: "@platformatic/kafka" };

function versionOf(packageName) {
  return JSON.parse(readFileSync(join(ROOT, "node_modules", packageName, "package.json"), "utf8")).version;
}

/** Runs both clients concurrently against one broker. Each uses its own topics and groups. */
async function runClients(address, command, runtime, usesLsm = false) {
  const runs = Object.entries(CLIENTS).map(async ([file, packageName]) => {
    const where = `${runtime.split(" ")[0]}${usesLsm ? ", LSM engine" : ""}`;
    const run = new ClientRun(`${packageName} on ${where}`, `${versionOf(packageName)}, ${runtime}`);
    await run.program(command, [join(ROOT, `test/clients/${file}.mjs`), address]);
    if (!usesLsm) run.save();
    return run;
  });
  return await Promise.all(runs);
}

async function runAgainstOwn(brokerRuntime, command, runtime, usesLsm = false) {
  const broker = await startNodes(brokerRuntime, { args: usesLsm ? ["--storage-engine", "lsm"] : [] });
  const runs = await runClients(broker.address, command, runtime, usesLsm);
  try {
    await broker.stop();
  } catch (error) {
    runs[0].add("failed", "the broker", error.message);
  }
  return runs;
}

const node = `Node.js ${process.versions.node}`;
const bun = `Bun ${spawnSync(BUN, ["--version"], { encoding: "utf8" }).stdout.trim()}`;
const peer = peerAddress();
const runs = peer === null
  ? [
    ...await runAgainstOwn("bun", process.execPath, node),
    ...await runAgainstOwn("deno", BUN, bun),
    ...await runAgainstOwn("bun", process.execPath, node, true),
  ]
  : [...await runClients(peer, process.execPath, node), ...await runClients(peer, BUN, bun)];
const sum = (result) => runs.reduce((total, run) => total + run.count(result), 0);
console.log(`${sum("ok")} passed, ${sum("failed")} failed`);
process.exit(sum("failed") === 0 ? 0 : 1);
