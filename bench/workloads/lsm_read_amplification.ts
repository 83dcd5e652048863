/**
 * `lsm-read-amplification`: measures the cost of a lookup in a multi-level LSM store after 10,000,000 random-order
 * puts: tables probed, blocks read and the false positive rate of the filters.
 */
import { fillLsmStore, openLsmStore, removeLsmStore } from "../bench_lsm.ts";
import { PairFormat, shuffledNumbers } from "../pairs.ts";
import { type Measurement } from "../measurement.ts";
import { type BenchContext, withoutBaseline, type Workload } from "../workload.ts";
import type { LsmStore } from "../../src/storage/lsm/lsm_store.ts";

const PAIRS = 10_000_000;
const SMOKE_PAIRS = 10_000;
const GETS = 200_000;
/** A compaction takes several seconds and changes the level statistics only when it finishes. */
const IDLE_POLL_MS = 500;
const IDLE_POLLS = 20;
const MEBIBYTE = 1_024 * 1_024;

export const lsmReadAmplification: Workload = {
  name: "lsm-read-amplification",
  summary: "tables probed and blocks read per lookup of present and absent keys, after 10,000,000 puts",
  async run(context) {
    const { isSmoke } = context;
    const path = `${context.directory}/lsm`;
    const memtableBytes = (isSmoke ? 1 / 16 : 8) * MEBIBYTE;
    // The cache is small enough that most block lookups miss. It also holds the filters and indexes.
    const store = await openLsmStore(context, path, {
      memtableBytes,
      levelBytesBase: 4 * memtableBytes,
      blockCacheBytes: isSmoke ? MEBIBYTE : 64 * MEBIBYTE,
    });
    const numbers = shuffledNumbers(isSmoke ? SMOKE_PAIRS : PAIRS);
    // Store only even numbers, so that the absent (odd) keys fall between present keys.
    await fillLsmStore(store, numbers.length, (at) => 2 * numbers[at]!);
    await store.flush();
    if (!isSmoke) await waitForCompactions(store);
    const gets = Math.min(GETS, numbers.length);
    const present = await measureLookups(context, store, gets, (at) => 2 * numbers[at]!);
    const absent = await measureLookups(context, store, gets, (at) => 2 * numbers[at]! + 1);
    const levels = store.stats().levels.filter(({ tables }) => tables > 0).length;
    await removeLsmStore(store, path);
    const of = (figure: string, unit: string, value: number): Measurement =>
      withoutBaseline({ workload: "lsm-read-amplification", figure, unit }, value);
    return [
      of("levels", "", levels),
      ...[["present", present] as const, ["absent", absent] as const].flatMap(([name, cost]) => [
        of(`${name}_tables_probed`, "", cost.tablesProbed),
        of(`${name}_blocks_read`, "", cost.blocksRead),
        of(`${name}_get_us`, "us", cost.us),
      ]),
      withoutBaseline({
        workload: "lsm-read-amplification",
        figure: "filter_false_positives",
        unit: "%",
        target: { of: "value", atMost: 1.5 },
      }, 100 * absent.falsePositives),
    ];
  },
};

/** Waits until compaction has stopped changing the levels. */
async function waitForCompactions(store: LsmStore): Promise<void> {
  let before = "";
  for (let same = 0; same < IDLE_POLLS;) {
    await new Promise((resolve) => setTimeout(resolve, IDLE_POLL_MS));
    const levels = JSON.stringify(store.stats().levels);
    same = levels === before ? same + 1 : 0;
    before = levels;
  }
}

interface Cost {
  /** The average per lookup. */
  readonly tablesProbed: number;
  readonly blocksRead: number;
  readonly us: number;
  /** The fraction of filter checks for absent keys that returned a match. */
  readonly falsePositives: number;
}

async function measureLookups(
  { platform }: BenchContext,
  store: LsmStore,
  gets: number,
  numberAt: (at: number) => number,
): Promise<Cost> {
  const pairs = new PairFormat();
  const before = store.stats();
  const startMs = platform.clock.monotonicMs();
  let found = 0;
  for (let at = 0; at < gets; at++) {
    const result = store.get(pairs.formatKey(numberAt(at)));
    if ((result instanceof Promise ? await result : result) !== null) found += 1;
  }
  const us = (platform.clock.monotonicMs() - startMs) * 1_000 / gets;
  if (found !== 0 && found !== gets) throw new Error(`Found ${found} of ${gets} pairs; expected all or none`);
  const after = store.stats();
  const rejections = after.filterRejections - before.filterRejections;
  const falsePositives = after.filterFalsePositives - before.filterFalsePositives;
  return {
    tablesProbed: (after.tablesProbed - before.tablesProbed) / gets,
    blocksRead: (after.blocksRead - before.blocksRead) / gets,
    us,
    falsePositives: falsePositives / Math.max(1, rejections + falsePositives),
  };
}
