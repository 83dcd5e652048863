/** Recovers the system under test from crash images, once per distinct image. */
import { afterPowerLoss } from "../../adapters/simulation/power_loss.ts";
import type { Volume } from "../../adapters/simulation/volume.ts";
import { overrideLimits } from "../override_limits.ts";
import { settled, startCrashProcess } from "./crash_process.ts";
import { indexViolations } from "./index_files.ts";
import { textOfObserved } from "./observed.ts";
import type { Observed } from "./observed.ts";
import { messageOf } from "./system_under_test.ts";
import type { SutFactory, SystemUnderTest } from "./system_under_test.ts";

const AMPLE_CAPACITY_BYTES = 2 ** 40;

/** The state after recovering an image, or the reason why startup failed. */
export type Recovery = { readonly observed: Observed; readonly text: string } | { readonly failure: string };

export class Recoveries {
  readonly #opens: SutFactory;
  readonly #byHash = new Map<string, Recovery>();
  readonly #followed = new Set<string>();
  /** The number of startups so far. */
  starts = 0;

  constructor(opens: SutFactory) {
    this.#opens = opens;
  }

  /** Distinct images so far. */
  get distinct(): number {
    return this.#byHash.size;
  }

  /** Recovers a copy of the image and returns the result. */
  async of(image: Volume): Promise<Recovery> {
    const hash = image.hash();
    const known = this.#byHash.get(hash);
    if (known !== undefined) return known;
    const { recovery } = await this.#start(image.copy());
    this.#byHash.set(hash, recovery);
    return recovery;
  }

  /** Returns the disk after a recovery of this image and a clean shutdown. */
  async cleanlyStopped(image: Volume): Promise<Volume> {
    const volume = image.copy();
    // Store every index and snapshot, so that they can be corrupted.
    using _limits = overrideLimits({ cleanStartupScanBytesMax: 0 });
    const { recovery } = await this.#start(volume, undefined, (sut) => sut.close());
    if ("failure" in recovery) throw new Error(`Startup failed: ${recovery.failure}`);
    return volume;
  }

  /** Recovers the image, resumes the clients, and returns the violations in their responses. */
  async appendViolations(image: Volume): Promise<string[]> {
    const violations: string[] = [];
    await this.#start(image.copy(), undefined, async (sut) => {
      violations.push(...await sut.append());
    });
    return violations;
  }

  /** Returns the disk after each effect of recovering this image. */
  async stepsOf(image: Volume): Promise<Volume[]> {
    const volume = image.copy();
    const steps: Volume[] = [];
    await this.#start(volume, () => void steps.push(volume.copy()));
    return steps;
  }

  /**
   * Continues after recovering this image, and checks that the served state survives a power loss, that appends
   * succeed, that a clean shutdown leaves valid indexes, and that the next startup finds the same state. Returns the
   * violations, once per distinct image.
   */
  async followUp(image: Volume): Promise<string[]> {
    const hash = image.hash();
    if (this.#followed.has(hash)) return [];
    this.#followed.add(hash);
    const first = image.copy();
    const { recovery } = await this.#start(first);
    // The caller has already reported the failed startup.
    if ("failure" in recovery) return [];
    const second = afterPowerLoss(first, { kind: "all-lost" });
    // Appends and indexes need free space. Startup on a full disk was checked above.
    second.capacityBytes = AMPLE_CAPACITY_BYTES;
    const violations: string[] = [];
    const { recovery: next } = await this.#start(second, undefined, async (sut) => {
      violations.push(...await sut.append());
    });
    if ("failure" in next) return [`I45: startup failed after a post-recovery power loss: ${next.failure}`];
    if (next.text !== recovery.text) {
      violations.push(`I45: served ${recovery.text}, but found ${next.text} after a power loss`);
    }
    violations.push(...await this.#checkCleanShutdown(second));
    return violations;
  }

  /** Starts a process on this disk, shuts it down cleanly, and checks the next startup. */
  async #checkCleanShutdown(volume: Volume): Promise<string[]> {
    // Every other shutdown stores the indexes and snapshots, as it does for large logs.
    using _limits = overrideLimits(this.#followed.size % 2 === 0 ? { cleanStartupScanBytesMax: 0 } : {});
    const { recovery: before } = await this.#start(volume, undefined, (sut) => sut.close());
    if ("failure" in before) return [`I45: startup failed after an append: ${before.failure}`];
    const { recovery: after } = await this.#start(afterPowerLoss(volume, { kind: "all-lost" }));
    if ("failure" in after) return [`I45: startup failed after a clean shutdown: ${after.failure}`];
    const violations = before.text === after.text
      ? []
      : [`I45: found ${after.text} after a clean shutdown, expected ${before.text}`];
    return [...violations, ...indexViolations(volume)];
  }

  /** Starts a process, observes its state, runs `then`, and kills it. */
  async #start(
    volume: Volume,
    onEffect?: () => void,
    then: (sut: SystemUnderTest) => Promise<void> = async () => {},
  ): Promise<{ recovery: Recovery }> {
    this.starts += 1;
    const process = startCrashProcess(volume, onEffect === undefined ? {} : { onEffect });
    try {
      return await settled((async () => {
        const sut = await this.#opens(process.platform);
        const observed = await sut.observe();
        await then(sut);
        return { recovery: { observed, text: textOfObserved(observed) } };
      })());
    } catch (thrown) {
      return { recovery: { failure: messageOf(thrown) } };
    } finally {
      process.halt();
    }
  }
}
