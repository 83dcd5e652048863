/**
 * `lsm-fill`: random-order puts with 4 MiB memtables (LevelDB's default), so flushes and compactions run concurrently.
 */
import { rm } from "node:fs/promises";
import { fillLsmStore, openLsmStore } from "../bench_lsm.ts";
import { fillLevel, openLevel } from "../level_database.ts";
import { KEY_BYTES, shuffledNumbers, VALUE_BYTES } from "../pairs.ts";
import { compareInRounds } from "../rounds.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

const MEMTABLE_BYTES = 4 * 1_024 * 1_024;

export const lsmFill: Workload = {
  name: "lsm-fill",
  summary: "1,000,000 random-order puts including flushes, compactions and close, compared with classic-level",
  async run(context) {
    const numbers = shuffledNumbers(context.isSmoke ? 5_000 : 1_000_000);
    const megabytes = numbers.length * (KEY_BYTES + VALUE_BYTES) / 1e6;
    const rate = async (work: () => Promise<void>): Promise<number> => {
      const startMs = context.platform.clock.monotonicMs();
      await work();
      return megabytes / (context.platform.clock.monotonicMs() - startMs) * 1_000;
    };
    const comparison = await compareInRounds(
      context.isSmoke ? 1 : 3,
      () => rate(() => measureLevel(context, numbers)),
      () => rate(() => measureLsm(context, numbers)),
    );
    const named = { workload: "lsm-fill", figure: "filled_mb_per_s", unit: "MB/s", beside: "classic-level" };
    return [withBaseline({ ...named, target: { of: "ratio", atLeast: 0.33 } }, comparison)];
  },
};

async function measureLsm(context: BenchContext, numbers: Int32Array): Promise<void> {
  const path = `${context.directory}/lsm`;
  const store = await openLsmStore(context, path, {
    memtableBytes: MEMTABLE_BYTES,
    levelBytesBase: 4 * MEMTABLE_BYTES,
  });
  await fillLsmStore(store, numbers.length, (at) => numbers[at]!);
  await store.close();
  await rm(path, { recursive: true });
}

async function measureLevel({ directory }: BenchContext, numbers: Int32Array): Promise<void> {
  const path = `${directory}/level`;
  const database = await openLevel(path, { writeBufferSize: MEMTABLE_BYTES });
  await fillLevel(database, numbers.length, (at) => numbers[at]!);
  await database.close();
  await rm(path, { recursive: true });
}
