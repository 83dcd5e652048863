/** `log-append-fsync`: sequential appends of several sizes, each of which is synced before the next one starts. */
import { rm } from "node:fs/promises";
import { createBatchOfSize } from "../payloads.ts";
import { RecordBatch } from "../../src/records/record_batch.ts";
import { compareInRounds } from "../rounds.ts";
import { createBenchLog } from "../bench_log.ts";
import type { Measurement } from "../measurement.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

/** The batch sizes and the appends per round, chosen so that rounds of all sizes take about the same time. */
const SIZES: readonly { readonly name: string; readonly batchBytes: number; readonly count: number }[] = [
  { name: "4kb", batchBytes: 4_000, count: 300 },
  { name: "64kb", batchBytes: 64_000, count: 200 },
  { name: "1mb", batchBytes: 1_000_000, count: 60 },
];
/** Exceeds the number of batches of the largest size that fit in the tail cache. */
const BUFFERS = 8;

export const logAppendFsync: Workload = {
  name: "log-append-fsync",
  summary: "sequential append and flush of 4 kB, 64 kB and 1 MB batches, compared with write and fdatasync",
  async run(context) {
    const measurements: Measurement[] = [];
    for (const { name, batchBytes, count } of SIZES) {
      const flushes = context.isSmoke ? 3 : count;
      const template = createBatchOfSize(batchBytes);
      const buffers = Array.from({ length: BUFFERS }, () => template.bytes.slice());
      const comparison = await compareInRounds(
        context.isSmoke ? 1 : 7,
        () => syncFile(context, buffers, flushes),
        () => flushLog(context, buffers, flushes),
      );
      const named = { workload: "log-append-fsync", figure: `flushes_${name}_per_s`, unit: "1/s" };
      const beside = "write and fdatasync";
      measurements.push(withBaseline({ ...named, beside, target: { of: "ratio", atLeast: 0.8 } }, comparison));
    }
    return measurements;
  },
};

async function syncFile(
  { platform, directory }: BenchContext,
  buffers: Uint8Array[],
  flushes: number,
): Promise<number> {
  const path = `${directory}/plain`;
  const file = await platform.disk.open(path, "create");
  let position = 0;
  const startMs = platform.clock.monotonicMs();
  for (let index = 0; index < flushes; index++) {
    const bytes = buffers[index % BUFFERS]!;
    await file.writeAt(position, [bytes]);
    await file.sync();
    position += bytes.length;
  }
  const elapsedMs = platform.clock.monotonicMs() - startMs;
  await file.close();
  await platform.disk.remove(path);
  return flushes / elapsedMs * 1_000;
}

async function flushLog(
  { platform, directory }: BenchContext,
  buffers: Uint8Array[],
  flushes: number,
): Promise<number> {
  const path = `${directory}/log`;
  const log = await createBenchLog(platform, path);
  // Exclude the one-time cost of the first append, which clears the clean shutdown marker and records the leader epoch.
  log.appendAsLeader(new RecordBatch(buffers[0]!.slice()), 0);
  await log.flush();
  const startMs = platform.clock.monotonicMs();
  for (let index = 0; index < flushes; index++) {
    log.appendAsLeader(new RecordBatch(buffers[index % BUFFERS]!), 0);
    await log.flush();
  }
  const elapsedMs = platform.clock.monotonicMs() - startMs;
  await log.close();
  await rm(path, { recursive: true });
  return flushes / elapsedMs * 1_000;
}
