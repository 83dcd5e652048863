/** `lsm-put`: ascending puts into a new LSM store with default options, timed with and without the final close. */
import { rm } from "node:fs/promises";
import { fillLsmStore, openLsmStore } from "../bench_lsm.ts";
import { fillLevel, openLevel } from "../level_database.ts";
import { comparisonOf } from "../rounds.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

interface PutTimes {
  readonly putNs: number;
  readonly withCloseNs: number;
}

export const lsmPut: Workload = {
  name: "lsm-put",
  summary: "ascending puts of 13 + 15 bytes into a new LSM store, compared with classic-level in batches of 1,000",
  async run(context) {
    const count = context.isSmoke ? 5_000 : 1_000_000;
    const rounds = context.isSmoke ? 1 : 5;
    const ours: PutTimes[] = [];
    const theirs: PutTimes[] = [];
    for (let round = 0; round < rounds; round++) {
      theirs.push(await putIntoLevel(context, count));
      ours.push(await putIntoLsm(context, count));
    }
    const named = { workload: "lsm-put", unit: "ns", beside: "classic-level" };
    return (["putNs", "withCloseNs"] as const).map((of) =>
      withBaseline(
        { ...named, figure: of === "putNs" ? "put_ns" : "put_with_close_ns", target: { of: "ratio", atMost: 3 } },
        comparisonOf(theirs.map((times) => times[of]), ours.map((times) => times[of])),
      )
    );
  },
};

async function putIntoLsm(context: BenchContext, count: number): Promise<PutTimes> {
  const { clock } = context.platform;
  const path = `${context.directory}/lsm`;
  const store = await openLsmStore(context, path);
  const startMs = clock.monotonicMs();
  await fillLsmStore(store, count, (at) => at);
  const putMs = clock.monotonicMs() - startMs;
  await store.close();
  const closedMs = clock.monotonicMs() - startMs;
  await rm(path, { recursive: true });
  return { putNs: putMs * 1e6 / count, withCloseNs: closedMs * 1e6 / count };
}

async function putIntoLevel({ directory, platform }: BenchContext, count: number): Promise<PutTimes> {
  const { clock } = platform;
  const path = `${directory}/level`;
  const database = await openLevel(path);
  const startMs = clock.monotonicMs();
  await fillLevel(database, count, (at) => at);
  const putMs = clock.monotonicMs() - startMs;
  await database.close();
  const closedMs = clock.monotonicMs() - startMs;
  await rm(path, { recursive: true });
  return { putNs: putMs * 1e6 / count, withCloseNs: closedMs * 1e6 / count };
}
