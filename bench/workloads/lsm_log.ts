/**
 * `lsm-log`: compares partition logs in the LSM engine with segment logs. Appends and reads on one partition show the
 * LSM engine's cost, since its compactions rewrite the data. A synced batch to each of many partitions shows its
 * benefit, since all partitions share one fsync.
 */
import { rm } from "node:fs/promises";
import { RecordBatch } from "../../src/records/record_batch.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { TailCacheBudget } from "../../src/storage/tail_cache.ts";
import type { LsmStore } from "../../src/storage/lsm/lsm_store.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { ProducerBudget } from "../../src/storage/producer_states.ts";
import { openLsmLog } from "../../src/storage/lsm_log/lsm_log_storage.ts";
import { own } from "../../test/storage/log_fixture.ts";
import { createBenchLog, LOG_SETTINGS, openLog } from "../bench_log.ts";
import { openLsmStore } from "../bench_lsm.ts";
import type { Measurement } from "../measurement.ts";
import { createBatch } from "../payloads.ts";
import { compareInRounds } from "../rounds.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

const GROUP_BATCHES = 16;
const PARTITIONS = 100;
const WORKLOAD = "lsm-log";

/** The open logs of one engine, and a function that closes them and their store. */
interface Logs {
  readonly logs: readonly PartitionLog[];
  close(): Promise<void>;
}

type OpenLogs = (context: BenchContext, path: string, count: number) => Promise<Logs>;

export const lsmLog: Workload = {
  name: WORKLOAD,
  summary: "appends, reads and synced writes to 100 partitions in the LSM engine, compared with segments",
  async run(context) {
    return [await appends(context), await reads(context), await syncedBatches(context)];
  },
};

async function appends(context: BenchContext): Promise<Measurement> {
  const bytes = context.isSmoke ? 2_000_000 : 256_000_000;
  const measure = (open: OpenLogs) => async (): Promise<number> => {
    const path = `${context.directory}/appends`;
    const { logs, close } = await open(context, path, 1);
    const startMs = context.platform.clock.monotonicMs();
    await fill(logs[0]!, bytes);
    const elapsedMs = context.platform.clock.monotonicMs() - startMs;
    await close();
    await rm(path, { recursive: true });
    return bytes / elapsedMs / 1_000;
  };
  const comparison = await compareInRounds(context.isSmoke ? 1 : 5, measure(segments), measure(lsm));
  return withBaseline(
    { workload: WORKLOAD, figure: "appended_mb_per_s", unit: "MB/s", beside: "segments" },
    comparison,
  );
}

/** Each round reopens the log, so that reads come from the files. */
async function reads(context: BenchContext): Promise<Measurement> {
  const bytes = context.isSmoke ? 2_000_000 : 128_000_000;
  for (const [name, open] of [["segments", segments], ["lsm", lsm]] as const) {
    const { logs, close } = await open(context, `${context.directory}/${name}`, 1);
    await fill(logs[0]!, bytes);
    await close();
  }
  const measure = (name: string, open: OpenLogs) => async (): Promise<number> => {
    const { logs, close } = await open(context, `${context.directory}/${name}`, 1);
    const startMs = context.platform.clock.monotonicMs();
    const found = await readAll(logs[0]!);
    const elapsedMs = context.platform.clock.monotonicMs() - startMs;
    await close();
    return found / elapsedMs / 1_000;
  };
  const comparison = await compareInRounds(
    context.isSmoke ? 1 : 5,
    measure("segments", segments),
    measure("lsm", lsm),
  );
  return withBaseline(
    { workload: WORKLOAD, figure: "read_mb_per_s", unit: "MB/s", beside: "segments" },
    comparison,
  );
}

async function syncedBatches(context: BenchContext): Promise<Measurement> {
  const times = context.isSmoke ? 2 : 30;
  const template = createBatch(1, 1_000);
  const measure = (open: OpenLogs) => async (): Promise<number> => {
    const path = `${context.directory}/synced`;
    const { logs, close } = await open(context, path, context.isSmoke ? 5 : PARTITIONS);
    const startMs = context.platform.clock.monotonicMs();
    for (let time = 0; time < times; time++) {
      for (const log of logs) log.appendAsLeader(new RecordBatch(template.bytes.slice()), 0);
      await Promise.all(logs.map((log) => log.flush()));
    }
    const elapsedMs = context.platform.clock.monotonicMs() - startMs;
    await close();
    await rm(path, { recursive: true });
    return logs.length * times / elapsedMs * 1_000;
  };
  const comparison = await compareInRounds(context.isSmoke ? 1 : 5, measure(segments), measure(lsm));
  const named = { workload: WORKLOAD, figure: "synced_batches_per_s", unit: "1/s", beside: "segments" };
  return withBaseline({ ...named, target: { of: "ratio", atLeast: 1 } }, comparison);
}

// -- Both engines -----------------------------------------------------------------------------------------------------

async function segments({ platform }: BenchContext, path: string, count: number): Promise<Logs> {
  const logs: PartitionLog[] = [];
  for (let partition = 0; partition < count; partition++) {
    const directory = `${path}/log-${partition}`;
    const exists = await platform.disk.status(directory) !== null;
    logs.push(exists ? (await openLog(platform, directory)).log : await createBenchLog(platform, directory));
  }
  return { logs, close: () => closeAll(logs) };
}

/** Opens the logs as a node does: in one shared LSM store with sync mode `written`. */
async function lsm(context: BenchContext, path: string, count: number): Promise<Logs> {
  await context.platform.disk.createDirectory(path);
  const store: LsmStore = await openLsmStore(context, `${path}/lsm`, { syncMode: "written" });
  const budgets = { tail: new TailCacheBudget(), producers: new ProducerBudget() };
  const logs: PartitionLog[] = [];
  for (let partition = 0; partition < count; partition++) {
    const { clock } = context.platform;
    const location = { store, clock, name: `log-${partition}`, topicId: new Uint8Array(16), partition };
    logs.push(own(await openLsmLog(location, LOG_SETTINGS, budgets)));
  }
  const close = async (): Promise<void> => {
    await closeAll(logs);
    await store.close();
  };
  return { logs, close };
}

async function closeAll(logs: readonly PartitionLog[]): Promise<void> {
  for (const log of logs) await log.close();
}

async function fill(log: PartitionLog, bytes: number): Promise<void> {
  const template = createBatch(640, 100);
  while (log.sizeBytes < bytes) {
    for (let at = 0; at < GROUP_BATCHES; at++) log.appendAsLeader(new RecordBatch(template.bytes.slice()), 0);
    await log.flushToSystem();
  }
}

async function readAll(log: PartitionLog): Promise<number> {
  let bytes = 0;
  for (let offset = log.startOffset; offset < log.endOffset;) {
    const batches = await log.read(offset, { maxBytes: LIMITS.fetchBytesDefault, upTo: log.endOffset });
    for (const batch of batches) bytes += batch.sizeBytes;
    offset = batches.at(-1)!.endOffset;
  }
  return bytes;
}
