/**
 * Runs a job queue on three nodes, which are killed and restarted in turn. Two groups with `key` ordering each process
 * every job: one through `work`, the other through a push endpoint in workerd. Selected by name, the drill runs 100,000
 * jobs with a kill every 10 s, or after every 5,000 finished jobs if the machine is slower than that.
 */
import { setTimeout as pause } from "node:timers/promises";
import { type Client, createClient } from "../../adapters/web/client.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { ensure, equal, until } from "../clients/checks.mjs";
import { ClusterProcesses } from "../processes/cluster_processes.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import type { EndpointReport } from "./programs/drill_endpoint.ts";
import { DRILL_SECRET, type DrillEvent, type DrillJob, runDrillJob } from "./programs/drill_jobs.ts";
import { startWorkerd } from "./workerd.ts";

const [JOBS, KILLS, KILL_EVERY_MS] = IS_NAMED ? [100_000, 12, 10_000] : [1_500, 3, 1_500];
/** A restart costs seconds of CPU. On a busy machine, kills by the clock alone would leave none for the jobs. */
const KILL_AFTER_JOBS = 5_000;
const KEYS = JOBS / 25;
const CALL_JOBS = IS_NAMED ? 250 : 50;
const DELAY_MS = 2_000;
const PROGRESS_EVERY_MS = 2_500;
const TOPIC = "jobs";
const GROUPS = ["polled", "pushed"];
const SETTINGS = { ordering: "key", maxAttempts: 5, backoff: { initialMs: 20, maxMs: 100 } } as const;
const SPECIAL_KINDS = ["delayed", "delayed", "delayed", "slow", "flaky", "poisoned"] as const;

interface Progress {
  enqueued: number;
  /** An estimate of the jobs that both groups have finished. */
  finished: number;
  isDone: boolean;
}

/** The modulus is prime, so that every key gets jobs of several kinds. */
const kindOf = (number: number): DrillJob["kind"] => SPECIAL_KINDS[number % 101] ?? "plain";
const numbersTo = (count: number): number[] => Array.from({ length: count }, (_, number) => number);

async function enqueueAll(client: Client, progress: Progress): Promise<void> {
  // Calls on one queue object share requests. A request per job would dominate the drill's CPU time.
  const queue = client.queue(TOPIC);
  const startMs = performance.now();
  for (let first = 0; first < JOBS; first += CALL_JOBS) {
    await pause(Math.max(0, startMs + KILLS * KILL_EVERY_MS * first / JOBS - performance.now()));
    // The keys of one round are distinct, so the jobs of each key are enqueued in order.
    await Promise.all(
      numbersTo(CALL_JOBS).map((at) => {
        const [number, kind] = [first + at, kindOf(first + at)];
        const delay = kind === "delayed" ? { delayMs: DELAY_MS } : {};
        const job: DrillJob = { number, kind, dueMs: kind === "delayed" ? Date.now() + DELAY_MS : 0 };
        return queue.enqueue(job, { key: `key-${number % KEYS}`, ...delay });
      }),
    );
    progress.enqueued += CALL_JOBS;
  }
}

/** Kills the nodes in turn, at least `KILLS` times and until the drill is done. Returns the number of kills. */
async function killInTurn({ nodes }: ClusterProcesses, progress: Progress): Promise<number> {
  let kills = 0;
  for (; kills < KILLS || IS_NAMED && !progress.isDone; kills++) {
    const { finished } = progress;
    const period = pause(KILL_EVERY_MS);
    const node = nodes[kills % nodes.length]!;
    await pause(KILL_EVERY_MS / 4);
    await node.process.kill();
    await pause(KILL_EVERY_MS / 4);
    await node.start(["--http-port", new URL(node.process.http).port]);
    await period;
    while (IS_NAMED && !progress.isDone && progress.finished < finished + KILL_AFTER_JOBS) await pause(100);
  }
  return kills;
}

async function readJobs(client: Client, topic: string): Promise<number[]> {
  const numbers: number[] = [];
  for await (const record of client.consume(topic, { follow: false })) numbers.push(record.json<DrillJob>().number);
  return numbers;
}

/** Updates and prints the progress until the drill is done. */
async function watchProgress(client: Client, progress: Progress): Promise<void> {
  while (await pause(PROGRESS_EVERY_MS), !progress.isDone) {
    const { enqueued } = progress;
    const depths = await Promise.all(GROUPS.map((group) => client.queue(TOPIC, { group }).depth()));
    // The depth omits the partitions that have no leader.
    if (depths.every(({ problem }) => problem === null)) {
      progress.finished = enqueued - Math.max(...depths.map((each) => each.ready + each.inFlight + each.delayed));
    }
    const states = depths.map(({ ready, inFlight, delayed, dead, problem }, at) =>
      `${GROUPS[at]}: ${ready} ready, ${inFlight} in flight, ${delayed} delayed, ${dead} dead` +
      (problem === null ? "" : ` (${problem})`)
    );
    console.log(`        ${(performance.now() / 1_000).toFixed(0)} s: ${enqueued} enqueued; ${states.join("; ")}`);
  }
}

/** Waits until the broker has stored every job, and both groups have finished them. */
async function untilDrained(client: Client): Promise<void> {
  let state = "";
  const isDrained = async (): Promise<boolean> => {
    await pause(500);
    for (const group of GROUPS) {
      const depth = await client.queue(TOPIC, { group }).depth();
      state = `${group} has ${JSON.stringify(depth)}`;
      if (depth.ready + depth.inFlight + depth.delayed > 0) return false;
    }
    return true;
  };
  const waitMs = 4 * KILLS * KILL_EVERY_MS + HANG_MS_MAX;
  await until(async () => await isDrained() && (await readJobs(client, TOPIC)).length >= JOBS, () => state, waitMs);
  await until(isDrained, () => state, waitMs);
}

/**
 * Verifies that no job started before its predecessor in the log with the same key had finished. A job that is done may
 * run again, because delivery is at least once. The handler cannot see when a job is dead-lettered, so for such a job
 * the last attempt but one must have started.
 */
function checkKeyOrder(stored: readonly number[], events: readonly DrillEvent[]): void {
  const predecessors = new Map<number, number | undefined>();
  const latest = new Map<number, number>();
  for (const number of stored) {
    predecessors.set(number, latest.get(number % KEYS));
    latest.set(number % KEYS, number);
  }
  const lastAttempts = new Map<number, number>();
  for (const { number, attempt } of events) {
    if (attempt < SETTINGS.maxAttempts) lastAttempts.set(number, Math.max(attempt, lastAttempts.get(number) ?? 0));
  }
  const finished = new Set<number | undefined>([undefined]);
  for (const { type, number, attempt } of events) {
    const predecessor = predecessors.get(number);
    ensure(finished.has(predecessor), `job ${number} started before job ${predecessor} had finished`);
    if (type === "done" || kindOf(number) === "poisoned" && attempt >= (lastAttempts.get(number) ?? 0)) {
      finished.add(number);
    }
  }
}

async function checkGroup(client: Client, group: string, stored: number[], events: DrillEvent[]): Promise<void> {
  await check(`${group}: poisoned jobs are dead-lettered, and all others are done`, async () => {
    const dead = new Set(await readJobs(client, `${TOPIC}.dead.${group}`));
    const runs = events.filter(({ type }) => type === "done");
    const done = new Set(runs.map(({ number }) => number));
    console.log(`        ${done.size} done, ${dead.size} dead-lettered, ${runs.length - done.size} repeated`);
    const isWrong = (number: number) => kindOf(number) === "poisoned" ? !dead.has(number) : !done.has(number);
    equal(numbersTo(JOBS).filter(isWrong).slice(0, 10), []);
  });
  await check(`${group}: no delayed job runs early`, () => equal(events.filter(({ isEarly }) => isEarly), []));
  await check(`${group}: the jobs of each key run in order`, () => checkKeyOrder(stored, events));
}

await runChecks(async () => {
  await using folder = await createTemporaryDirectory();
  await using cluster = await ClusterProcesses.start({ kinds: ["bun", "deno", "bun"], dataPath: folder.path });
  const urls = cluster.nodes.map(({ process }) => process.http).join();
  const client = createClient(urls, { retryForMs: HANG_MS_MAX });
  await client.topics.create(TOPIC, { partitions: 6 });
  using workerd = await startWorkerd(folder.path, ["test/interop/programs/drill_endpoint.ts"], urls);
  const url = workerd.url("drill_endpoint");
  const push = { url, secrets: [DRILL_SECRET], concurrency: 100, timeoutMs: 2_000 };
  await client.queue(TOPIC, { group: "pushed" }).configure({ ...SETTINGS, push });
  const polled = client.queue<DrillJob>(TOPIC, { group: "polled" });
  await polled.configure({ ...SETTINGS, visibilityTimeoutMs: 5_000 });
  const events: DrillEvent[] = [];
  const worker = polled.work((job) => runDrillJob(job, events), { concurrency: 100, onError() {} });

  const progress: Progress = { enqueued: 0, finished: 0, isDone: false };
  const work = enqueueAll(client, progress).then(() => untilDrained(client)).finally(() => progress.isDone = true);
  if (IS_NAMED) void watchProgress(client, progress);
  const [kills] = await Promise.all([killInTurn(cluster, progress), work]);
  await worker.stop();
  console.log(`        ${JOBS} jobs and ${kills} kills in ${(performance.now() / 1_000).toFixed(0)} s`);

  const stored = await readJobs(client, TOPIC);
  await check("every job is stored once, and in order within its key unless it was delayed", () => {
    equal(stored.toSorted((left, right) => left - right), numbersTo(JOBS));
    const byKey = Map.groupBy(stored.filter((number) => kindOf(number) !== "delayed"), (number) => number % KEYS);
    for (const numbers of byKey.values()) equal(numbers, numbers.toSorted((left, right) => left - right));
  });
  const report: EndpointReport = await (await fetch(url)).json();
  await checkGroup(client, "polled", stored, events);
  await checkGroup(client, "pushed", stored, [...report.events]);
  await check("the standardwebhooks package verifies every request", () => {
    equal([report.verified >= JOBS, report.rejected], [true, 0]);
  });
});
