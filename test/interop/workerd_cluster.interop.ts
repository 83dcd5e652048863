/**
 * Verifies client failover from workerd. A Worker produces to three nodes, which are killed and restarted one at a
 * time. Two Worker invocations consume the records through leases, and a page in Chromium reads them through
 * `deploy/workers/relay.ts`. Each Worker knows all three addresses and connects directly, without a proxy.
 */
import { setTimeout as pause } from "node:timers/promises";
import { createClient } from "../../adapters/web/client.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { ensure, equal, until } from "../clients/checks.mjs";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { ClusterProcesses, type NodeProcess } from "../processes/cluster_processes.ts";
import { findChromium, openPage } from "./chromium.mjs";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import type { ProcessedJob } from "./programs/price_worker.ts";
import { startWorkerd } from "./workerd.ts";

const [RECORDS, KILLS, KILL_EVERY_MS] = IS_NAMED ? [100_000, 10, 10_000] : [6_000, 3, 2_000];
const CALL_RECORDS = 100;
const CALLS_PER_KILL = RECORDS / CALL_RECORDS / KILLS;
const CONSUME_EVERY_MS = 100;
const PARTITIONS = 6;
const FUNCTIONS = ["test/interop/programs/price_worker.ts", "deploy/workers/relay.ts"];
/**
 * The script that collects records in the page. It hides the relay's own list, because laying it out would take longer
 * than the run.
 */
const READER = `
  prices.hidden = true;
  globalThis.numbers = Array.from({ length: ${PARTITIONS} }, () => []);
  new Promise((resolve) => {
    const source = new EventSource("/");
    source.addEventListener("ping", () => resolve());
    source.addEventListener("records", ({ data }) => {
      for (const { partition, value } of JSON.parse(data).records) numbers[partition].push(Number(value));
    });
  })`;

const emptyPartitions = (): number[][] => Array.from({ length: PARTITIONS }, () => []);

async function call<Result>(url: string, body: unknown = null): Promise<Result> {
  const response = await fetch(url, { method: "POST", body: JSON.stringify(body) });
  equal(response.status, 200, `the status of ${url}`);
  return await response.json();
}

async function killAndStart(node: NodeProcess): Promise<void> {
  await pause(KILL_EVERY_MS / 4);
  await node.process.kill();
  await pause(KILL_EVERY_MS / 4);
  await node.start(["--http-port", new URL(node.process.http).port]);
}

/** Returns the acknowledged numbers of each partition, in the order in which they were sent. */
async function produceUnderKills(url: string, { nodes }: ClusterProcesses): Promise<number[][]> {
  const stored = emptyPartitions();
  let next = 0;
  const produce = async (): Promise<void> => {
    const startMs = performance.now();
    for (let count = 1; count <= CALLS_PER_KILL; count++) {
      const numbers = Array.from({ length: CALL_RECORDS }, () => next++);
      for (const [at, partition] of (await call<number[]>(url, numbers)).entries()) {
        stored[partition]!.push(numbers[at]!);
      }
      await pause(Math.max(0, startMs + KILL_EVERY_MS * count / CALLS_PER_KILL - performance.now()));
    }
  };
  for (let kill = 0; kill < KILLS; kill++) {
    await Promise.all([produce(), killAndStart(nodes[kill % nodes.length]!)]);
    console.log(`        ${next} records after ${kill + 1} kills and ${(performance.now() / 1_000).toFixed(0)} s`);
  }
  return stored;
}

/** Runs two concurrent consumers until all records are processed. Returns the handler's calls in order. */
async function consumeAll(url: string): Promise<ProcessedJob[]> {
  const done: ProcessedJob[] = [];
  const seen = new Set<number>();
  const counts = [0, 0];
  await Promise.all(counts.map((_, consumer) =>
    until(
      async () => {
        await pause(CONSUME_EVERY_MS);
        for (const job of await call<ProcessedJob[]>(url)) {
          done.push(job);
          seen.add(job.number);
          counts[consumer]! += 1;
        }
        return seen.size >= RECORDS;
      },
      () => `all records are processed; the consumers have ${counts.join(" and ")}`,
      2 * (KILLS * KILL_EVERY_MS + HANG_MS_MAX),
    )
  ));
  console.log(`        the consumers have processed ${counts.join(" and ")} records`);
  ensure(counts.every((count) => count > 0), "one consumer received all the records");
  return done.toSorted((left, right) => left.sequence - right.sequence);
}

await runChecks(async () => {
  const chromium = findChromium();
  await using folder = await createTemporaryDirectory();
  await using cluster = await ClusterProcesses.start({ kinds: ["bun", "deno", "bun"], dataPath: folder.path });
  const urls = cluster.nodes.map(({ process }) => process.http).join();
  const log = createClient(urls);
  await log.topics.create("prices", { partitions: PARTITIONS });
  // If a node is killed after granting a lease but before responding, the records are redelivered after the timeout.
  await log.queue("prices", { group: "pricer" })
    .configure({ ordering: "partition", visibilityTimeoutMs: 3_000, maxAttempts: null });
  using workerd = await startWorkerd(folder.path, FUNCTIONS, urls);
  const page = await openPage(chromium, workerd.url("relay"));
  try {
    await page.until("globalThis.prices");
    await page.run(READER);
    const url = workerd.url("price_worker");
    const [stored, jobs] = await Promise.all([
      produceUnderKills(`${url}produce`, cluster),
      consumeAll(`${url}consume`),
    ]);
    await check(`${RECORDS} records are stored exactly once and in order across ${KILLS} kills`, async () => {
      const found = emptyPartitions();
      for await (const record of log.consume("prices", { follow: false })) {
        found[record.partition]!.push(Number(record.text()));
      }
      equal([found.flat().length, found], [RECORDS, stored]);
    });
    await check("two workers process the records in partition order, and repeat one only as a new attempt", () => {
      const found = emptyPartitions();
      const attempts = new Map<number, number>();
      for (const { partition, number, attempt } of jobs) {
        if (!attempts.has(number)) found[partition]!.push(number);
        ensure(attempt > (attempts.get(number) ?? 0), `attempt ${attempt} of record ${number} ran twice`);
        attempts.set(number, attempt);
      }
      equal(found, stored);
    });
    await check("EventSource receives each record once, in partition order", async () => {
      await page.until(`numbers.flat().length >= ${RECORDS}`);
      equal(await page.run("numbers"), stored);
    });
  } finally {
    await page.close();
  }
});
