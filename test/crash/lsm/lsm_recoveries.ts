/** Recovers an LSM store from crash images, once per distinct image. */
import { afterPowerLoss } from "../../../adapters/simulation/power_loss.ts";
import type { Volume } from "../../../adapters/simulation/volume.ts";
import type { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import type { LsmOptions } from "../../../src/storage/lsm/options.ts";
import type { CorruptRange, ScrubThrottle } from "../../../src/storage/scrub.ts";
import { settled, startCrashProcess } from "../crash_process.ts";
import { textOfPairs } from "./lsm_expectation.ts";
import { LSM_PATH, openLsmStore } from "./lsm_script.ts";

const UNTHROTTLED: ScrubThrottle = { acquire: () => Promise.resolve() };
const AMPLE_CAPACITY_BYTES = 2 ** 40;
const decoder = new TextDecoder();

/** The recovered state or the failure, and the findings of a scrub that runs before any read. */
export type LsmRecovery =
  & { readonly scrubbed: readonly CorruptRange[]; readonly violations: readonly string[] }
  & ({ readonly text: string } | { readonly failure: string });

export class LsmRecoveries {
  readonly #settings: Partial<LsmOptions>;
  readonly #byHash = new Map<string, LsmRecovery>();
  readonly #followed = new Set<string>();
  starts = 0;

  constructor(settings: Partial<LsmOptions>) {
    this.#settings = settings;
  }

  get distinct(): number {
    return this.#byHash.size;
  }

  /** Recovers a copy of the image and returns the result. */
  async of(image: Volume): Promise<LsmRecovery> {
    const hash = image.hash();
    const known = this.#byHash.get(hash);
    if (known !== undefined) return known;
    const recovery = await this.#start(image.copy());
    this.#byHash.set(hash, recovery);
    return recovery;
  }

  /** Returns the disk after each effect of recovering this image. */
  async stepsOf(image: Volume): Promise<Volume[]> {
    const volume = image.copy();
    const steps: Volume[] = [];
    await this.#start(volume, () => void steps.push(volume.copy()));
    return steps;
  }

  /** Returns the disk after a recovery of this image and a clean shutdown. */
  async cleanlyStopped(image: Volume): Promise<Volume> {
    const volume = image.copy();
    const recovery = await this.#start(volume, undefined, (store) => store.close());
    if ("failure" in recovery) throw new Error(`Startup failed: ${recovery.failure}`);
    return volume;
  }

  /**
   * Checks that the recovered state survives a power loss, that writes succeed, and that a clean restart changes
   * nothing.
   */
  async followUp(image: Volume): Promise<string[]> {
    const hash = image.hash();
    if (this.#followed.has(hash)) return [];
    this.#followed.add(hash);
    const first = image.copy();
    const before = await this.#start(first);
    if ("failure" in before) return [];
    const second = afterPowerLoss(first, { kind: "all-lost" });
    second.capacityBytes = AMPLE_CAPACITY_BYTES;
    const key = new TextEncoder().encode("~ appended");
    const next = await this.#start(second, undefined, async (store) => {
      await store.put(key, key);
      await store.sync();
    });
    if ("failure" in next) return [`I45: startup failed after a post-recovery power loss: ${next.failure}`];
    if (next.text !== before.text) return [`I45: served ${before.text}, but found ${next.text} after a power loss`];
    const third = afterPowerLoss(second, { kind: "all-lost" });
    const stopped = await this.#start(third, undefined, (store) => store.close());
    if ("failure" in stopped) return [`I45: startup failed after an append: ${stopped.failure}`];
    const expected = [next.text, "~ appended=~ appended"].filter((text) => text !== "").join("\n");
    if (stopped.text !== expected) return [`the write after recovery is missing: ${stopped.text}`];
    const last = await this.#start(afterPowerLoss(third, { kind: "all-lost" }));
    if ("failure" in last) return [`I45: startup failed after a clean shutdown: ${last.failure}`];
    return last.text === expected ? [] : [`I45: found ${last.text} after a clean shutdown, expected ${expected}`];
  }

  async #start(
    volume: Volume,
    onEffect?: () => void,
    then: (store: LsmStore) => Promise<void> = async () => {},
  ): Promise<LsmRecovery> {
    this.starts += 1;
    const before = volume.filePaths();
    const process = startCrashProcess(volume, onEffect === undefined ? {} : { onEffect });
    const scrubbed: CorruptRange[] = [];
    let isScrubbed = false;
    try {
      return await settled((async () => {
        const store = await openLsmStore(process.platform, this.#settings);
        const violations = orphanViolations(before, volume, store);
        for (const unit of store.scrubbing.units()) scrubbed.push(...await unit.scrub(UNTHROTTLED) ?? []);
        isScrubbed = true;
        const found = await observe(store);
        await then(store);
        return { text: found.text, scrubbed, violations: [...violations, ...found.violations] };
      })());
    } catch (thrown) {
      const failure = thrown instanceof Error ? thrown.message : String(thrown);
      const isReported = !isScrubbed || !/Corrupt file \S+\.sst/.test(failure) ||
        scrubbed.some(({ path }) => failure.includes(path));
      return {
        failure,
        scrubbed,
        violations: isReported ? [] : [`I44: the scrub missed corruption that a read found: ${failure}`],
      };
    } finally {
      process.halt();
    }
  }
}

/** Reads all entries with a forward scan, and checks that a reverse scan and point lookups agree. */
async function observe(store: LsmStore): Promise<{ readonly text: string; readonly violations: readonly string[] }> {
  const pairs: Record<string, string> = {};
  const up = await keysOf(store, false, pairs);
  const down = await keysOf(store, true, {});
  const violations: string[] = [];
  if (up.join() !== down.reverse().join()) {
    violations.push(`I37: reverse scan ${down.join()} differs from forward scan ${up.join()}`);
  }
  for (const key of up) {
    const found = await store.get(new TextEncoder().encode(key));
    if (found === null || decoder.decode(found) !== pairs[key]) {
      violations.push(`I37: get(${key}) contradicts the scan`);
    }
  }
  return { text: textOfPairs(pairs), violations };
}

async function keysOf(store: LsmStore, reverse: boolean, pairs: Record<string, string>): Promise<string[]> {
  const scan = store.scan({ reverse });
  const keys: string[] = [];
  for (let pair = await scan.next(); pair !== null; pair = await scan.next()) {
    const key = decoder.decode(pair.key);
    keys.push(key);
    pairs[key] = decoder.decode(pair.value);
  }
  scan.close();
  return keys;
}

/** I39: recovery deletes all obsolete files. Files that background work creates afterwards are ignored. */
function orphanViolations(before: readonly string[], volume: Volume, store: LsmStore): string[] {
  const left = volume.filePaths().filter((path) => before.includes(path) && path.startsWith(`${LSM_PATH}/`));
  const tables = left.filter((path) => path.endsWith(".sst")).length;
  const violations = left.filter((path) => path.endsWith(".tmp")).map((path) => `I39: ${path} remains after recovery`);
  if (tables > store.report.tables) violations.push(`I39: ${tables} table files, ${store.report.tables} tables`);
  return violations;
}
