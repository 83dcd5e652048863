/** `lsm-put-fsync`: synced puts from one writer and from many. Concurrent writers share an fsync (group commit). */
import { openLsmStore, removeLsmStore } from "../bench_lsm.ts";
import type { Measurement } from "../measurement.ts";
import { openLevel, removeLevel } from "../level_database.ts";
import { PairFormat } from "../pairs.ts";
import { compareInRounds } from "../rounds.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

const WRITERS = [1, 64] as const;

export const lsmPutFsync: Workload = {
  name: "lsm-put-fsync",
  summary: "synced puts from 1 and from 64 writers, compared with classic-level with sync",
  async run(context) {
    const measurements: Measurement[] = [];
    for (const writers of WRITERS) {
      const count = context.isSmoke ? 128 : writers * 64;
      const comparison = await compareInRounds(
        context.isSmoke ? 1 : 5,
        () => measureLevel(context, count, writers),
        () => measureLsm(context, count, writers),
      );
      const named = { workload: "lsm-put-fsync", figure: `puts_${writers}_writers_per_s`, unit: "1/s" };
      measurements.push(
        withBaseline({ ...named, beside: "classic-level", target: { of: "ratio", atLeast: 0.33 } }, comparison),
      );
    }
    return measurements;
  },
};

async function measureLsm(context: BenchContext, count: number, writers: number): Promise<number> {
  const path = `${context.directory}/lsm`;
  const store = await openLsmStore(context, path, { syncMode: "always" });
  const perSecond = await putAll(context, count, writers, async (key, value) => await store.put(key, value));
  await removeLsmStore(store, path);
  return perSecond;
}

async function measureLevel(context: BenchContext, count: number, writers: number): Promise<number> {
  const path = `${context.directory}/level`;
  const database = await openLevel(path);
  const perSecond = await putAll(context, count, writers, (key, value) => database.put(key, value, { sync: true }));
  await removeLevel(database, path);
  return perSecond;
}

async function putAll(
  { platform }: BenchContext,
  count: number,
  writers: number,
  put: (key: Uint8Array, value: Uint8Array) => Promise<void>,
): Promise<number> {
  let next = 0;
  const run = async (): Promise<void> => {
    const pairs = new PairFormat();
    while (next < count) {
      const number = next++;
      await put(pairs.formatKey(number).slice(), pairs.formatValue(number).slice());
    }
  };
  const startMs = platform.clock.monotonicMs();
  await Promise.all(Array.from({ length: writers }, run));
  return count / (platform.clock.monotonicMs() - startMs) * 1_000;
}
