/** `lsm-get`, `lsm-scan`: reads of pairs that have been flushed to tables. */
import { fillLsmStore, openLsmStore, removeLsmStore } from "../bench_lsm.ts";
import { fillLevel, LEVEL_BATCH, type LevelDatabase, openLevel, removeLevel } from "../level_database.ts";
import { PairFormat, shuffledNumbers } from "../pairs.ts";
import { compareInRounds } from "../rounds.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";
import type { LsmStore } from "../../src/storage/lsm/lsm_store.ts";

const PAIRS = 200_000;
const SMOKE_PAIRS = 2_000;
/** Large enough to hold all pairs, so that the workloads measure lookups and not disk reads. */
const CACHE_BYTES = 64 * 1_024 * 1_024;

/** Measures both stores with the same pairs, in nanoseconds per operation. */
async function compareReads(
  context: BenchContext,
  level: (database: LevelDatabase, count: number) => Promise<number>,
  lsm: (store: LsmStore, count: number) => Promise<number>,
): Promise<Awaited<ReturnType<typeof compareInRounds>>> {
  const count = context.isSmoke ? SMOKE_PAIRS : PAIRS;
  const lsmPath = `${context.directory}/lsm`;
  const levelPath = `${context.directory}/level`;
  const store = await openLsmStore(context, lsmPath, { blockCacheBytes: CACHE_BYTES });
  await fillLsmStore(store, count, (at) => at);
  await store.flush();
  await store.compact();
  const database = await openLevel(levelPath);
  await fillLevel(database, count, (at) => at);
  await database.compactRange(new Uint8Array([0]), new Uint8Array([255]));
  const { clock } = context.platform;
  const timed = async (work: () => Promise<number>): Promise<number> => {
    const startMs = clock.monotonicMs();
    const found = await work();
    if (found !== count) throw new Error(`Found only ${found} of ${count} pairs`);
    return (clock.monotonicMs() - startMs) * 1e6 / count;
  };
  const comparison = await compareInRounds(
    context.isSmoke ? 1 : 7,
    () => timed(() => level(database, count)),
    () => timed(() => lsm(store, count)),
  );
  await removeLsmStore(store, lsmPath);
  await removeLevel(database, levelPath);
  return comparison;
}

export const lsmGet: Workload = {
  name: "lsm-get",
  summary: "random lookups of 200,000 pairs in tables, compared with classic-level's getSync",
  async run(context) {
    const numbers = shuffledNumbers(context.isSmoke ? SMOKE_PAIRS : PAIRS);
    const pairs = new PairFormat();
    const comparison = await compareReads(context, async (database) => {
      let found = 0;
      for (const number of numbers) if (database.getSync(pairs.formatKey(number)) !== undefined) found += 1;
      return found;
    }, async (store) => {
      let found = 0;
      for (const number of numbers) {
        const result = store.get(pairs.formatKey(number));
        if ((result instanceof Promise ? await result : result) !== null) found += 1;
      }
      return found;
    });
    const named = { workload: "lsm-get", figure: "get_ns", unit: "ns", beside: "classic-level" };
    return [withBaseline({ ...named, target: { of: "ratio", atMost: 3 } }, comparison)];
  },
};

export const lsmScan: Workload = {
  name: "lsm-scan",
  summary: "a scan of 200,000 pairs in tables, compared with classic-level's nextv(1000)",
  async run(context) {
    const comparison = await compareReads(context, async (database) => {
      let found = 0;
      const iterator = database.iterator();
      for (let some = await iterator.nextv(LEVEL_BATCH); some.length > 0; some = await iterator.nextv(LEVEL_BATCH)) {
        found += some.length;
      }
      await iterator.close();
      return found;
    }, async (store) => {
      let found = 0;
      const scan = store.scan();
      while (true) {
        const result = scan.next();
        if ((result instanceof Promise ? await result : result) === null) break;
        found += 1;
      }
      scan.close();
      return found;
    });
    const named = { workload: "lsm-scan", figure: "pair_ns", unit: "ns", beside: "classic-level" };
    return [withBaseline({ ...named, target: { of: "ratio", atMost: 3 } }, comparison)];
  },
};
