/** `log-append`: compares log append throughput with plain file appends, without fsync. */
import { rm } from "node:fs/promises";
import { createBatchOfSize } from "../payloads.ts";
import { RecordBatch } from "../../src/records/record_batch.ts";
import { compareInRounds } from "../rounds.ts";
import { createBenchLog } from "../bench_log.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

const BATCH_BYTES = 1_000_000;
/**
 * A log owns the buffers that it is given, so there must be more than the write queue and the tail cache hold together.
 */
const BUFFERS = 32;
/** The number of batches appended while the previous group is still being written. */
const GROUP_BATCHES = 4;

export const logAppend: Workload = {
  name: "log-append",
  summary: "1 MB batches appended to a segment log without fsync, compared with plain file appends",
  async run(context) {
    const batchCount = context.isSmoke ? 8 : 256;
    const template = createBatchOfSize(BATCH_BYTES);
    const buffers = Array.from({ length: BUFFERS }, () => template.bytes.slice());
    const comparison = await compareInRounds(
      context.isSmoke ? 1 : 7,
      () => appendToFile(context, buffers, batchCount),
      () => appendToLog(context, buffers, batchCount),
    );
    const named = { workload: "log-append", figure: "appended_mb_per_s", unit: "MB/s", beside: "plain file appends" };
    return [withBaseline({ ...named, target: { of: "ratio", atLeast: 0.7 } }, comparison)];
  },
};

async function appendToFile(
  { platform, directory }: BenchContext,
  buffers: Uint8Array[],
  batchCount: number,
): Promise<number> {
  const path = `${directory}/plain`;
  const file = await platform.disk.open(path, "create");
  const startMs = platform.clock.monotonicMs();
  for (let index = 0; index < batchCount; index++) {
    await file.writeAt(index * BATCH_BYTES, [buffers[index % BUFFERS]!]);
  }
  const elapsedMs = platform.clock.monotonicMs() - startMs;
  await file.close();
  await platform.disk.remove(path);
  return (batchCount * BATCH_BYTES) / elapsedMs / 1_000;
}

async function appendToLog(
  { platform, directory }: BenchContext,
  buffers: Uint8Array[],
  batchCount: number,
): Promise<number> {
  const path = `${directory}/log`;
  const log = await createBenchLog(platform, path);
  // Exclude the one-time cost of the first append, which clears the clean shutdown marker and records the leader epoch.
  log.appendAsLeader(new RecordBatch(buffers[BUFFERS - 1]!), 0);
  await log.flushToSystem();
  const startMs = platform.clock.monotonicMs();
  let before: Promise<void> = Promise.resolve();
  for (let index = 0; index < batchCount; index++) {
    log.appendAsLeader(new RecordBatch(buffers[index % BUFFERS]!), 0);
    if (index % GROUP_BATCHES !== GROUP_BATCHES - 1) continue;
    await before;
    before = log.flushToSystem();
  }
  await before;
  await log.flushToSystem();
  const elapsedMs = platform.clock.monotonicMs() - startMs;
  await log.close();
  await rm(path, { recursive: true });
  return (batchCount * BATCH_BYTES) / elapsedMs / 1_000;
}
