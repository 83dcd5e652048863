/**
 * `lsm-fill-large`: fills an LSM store on the real disk to far beyond its memory budget. Measures resident memory, the
 * longest write stall, write amplification and read latency immediately afterwards. `SENTINEL_BENCH_BYTES` sets the
 * amount of data.
 */
import process from "node:process";
import { randomBytes } from "node:crypto";
import { openLsmStore, removeLsmStore } from "../bench_lsm.ts";
import { countingDisk } from "../counting_disk.ts";
import { KEY_BYTES, PairFormat, shuffledNumbers } from "../pairs.ts";
import { type BenchContext, withoutBaseline, type Workload } from "../workload.ts";
import type { LsmStore } from "../../src/storage/lsm/lsm_store.ts";

const MEBIBYTE = 1_024 * 1_024;
const FULL_BYTES = 5e9;
const SMOKE_BYTES = 3e6;
/** A typical record size. The values are incompressible, like most record payloads. */
const VALUE_BYTES = 1_000;
const SAMPLES = 20_000;
/**
 * Yield to the event loop after this many puts, as a server does between requests. Otherwise no other task would run.
 */
const PUTS_PER_YIELD = 64;

export const lsmFillLarge: Workload = {
  name: "lsm-fill-large",
  summary:
    "5 GB of random-order puts with a 64 MiB memtable and cache: memory, write stalls, write amplification, reads",
  async run(context) {
    const bytes = context.isSmoke ? SMOKE_BYTES : Number(process.env["SENTINEL_BENCH_BYTES"] ?? FULL_BYTES);
    const memoryBytes = context.isSmoke ? MEBIBYTE : 64 * MEBIBYTE;
    const path = `${context.directory}/lsm`;
    const { disk, counts } = countingDisk(context.platform.disk);
    const store = await openLsmStore({ ...context, platform: { ...context.platform, disk } }, path, {
      memtableBytes: memoryBytes,
      blockCacheBytes: memoryBytes,
      levelBytesBase: 4 * memoryBytes,
    });
    const numbers = shuffledNumbers(Math.ceil(bytes / (KEY_BYTES + VALUE_BYTES)));
    const filled = await fill(context, store, numbers);
    const writtenBytes = counts.writtenBytes;
    const read = await readSamples(context, store, numbers);
    const tables = store.stats().levels.reduce((sum, level) => sum + level.bytes, 0);
    await removeLsmStore(store, path);
    const measurement = (figure: string, unit: string, value: number, atMost?: number) =>
      withoutBaseline(
        {
          workload: "lsm-fill-large",
          figure,
          unit,
          ...(atMost === undefined ? {} : { target: { of: "value", atMost } }),
        },
        value,
      );
    const putBytes = numbers.length * (KEY_BYTES + VALUE_BYTES);
    return [
      measurement("put_mb_per_s", "MB/s", putBytes / filled.ms / 1_000),
      measurement("longest_wait_ms", "ms", filled.longestMs, 1_000),
      measurement("resident_max_of_half_mb", "MB", filled.residentHalfBytes / 1e6),
      measurement("resident_max_mb", "MB", filled.residentBytes / 1e6, 1_000),
      measurement("write_amplification", "x", writtenBytes / putBytes),
      measurement("tables_mb", "MB", tables / 1e6),
      measurement("get_after_fill_us", "us", read.us),
    ];
  },
};

/**
 * Each value is a slice of this random block at a position derived from its number, so it is verifiable and
 * incompressible.
 */
const RANDOM = randomBytes(MEBIBYTE);
const locationOf = (number: number): number => Math.imul(number, 2_654_435_761) >>> 12;
const valueOf = (number: number): Uint8Array => {
  const at = locationOf(number) % (RANDOM.length - VALUE_BYTES);
  return RANDOM.subarray(at, at + VALUE_BYTES);
};

interface Filled {
  readonly ms: number;
  readonly longestMs: number;
  readonly residentBytes: number;
  /**
   * The peak during the first half of the puts. Comparing it with the overall peak shows whether memory grows with the
   * store.
   */
  readonly residentHalfBytes: number;
}

async function fill(
  { platform, progress }: BenchContext,
  store: LsmStore,
  numbers: Int32Array,
): Promise<Filled> {
  const { clock } = platform;
  const pairs = new PairFormat();
  const startMs = clock.monotonicMs();
  let longestMs = 0;
  let residentBytes = 0;
  let residentHalfBytes = 0;
  for (const [at, number] of numbers.entries()) {
    const beforeMs = clock.monotonicMs();
    const pending = store.put(pairs.formatKey(number), valueOf(number));
    if (pending !== undefined) await pending;
    longestMs = Math.max(longestMs, clock.monotonicMs() - beforeMs);
    if (at % PUTS_PER_YIELD === 0) await new Promise((resolve) => setImmediate(resolve));
    if (at % 4_096 === 0) {
      residentBytes = Math.max(residentBytes, process.memoryUsage().rss);
      if (at < numbers.length / 2) residentHalfBytes = residentBytes;
      progress(`${Math.round(at / numbers.length * 100)} %, ${Math.round(residentBytes / 1e6)} MB resident`);
    }
  }
  return { ms: clock.monotonicMs() - startMs, longestMs, residentBytes, residentHalfBytes };
}

async function readSamples(
  { platform, isSmoke }: BenchContext,
  store: LsmStore,
  numbers: Int32Array,
): Promise<{ readonly us: number }> {
  const { clock } = platform;
  const pairs = new PairFormat();
  const step = Math.max(1, Math.floor(numbers.length / (isSmoke ? 500 : SAMPLES)));
  let count = 0;
  const startMs = clock.monotonicMs();
  for (let at = 0; at < numbers.length; at += step) {
    const number = numbers[at]!;
    const found = await store.get(pairs.formatKey(number));
    const expected = valueOf(number);
    if (found === null || found.length !== VALUE_BYTES || !found.every((byte, index) => byte === expected[index])) {
      throw new Error(`Pair ${number} is missing or has the wrong value`);
    }
    count += 1;
  }
  return { us: (clock.monotonicMs() - startMs) * 1_000 / count };
}
