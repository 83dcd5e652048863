/**
 * Crashes a scenario after each disk effect, with each kind of crash, and again during each recovery. The system under
 * test defines the checks. A recovery's `text` is the state that must be identical after a second crash.
 */
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import type { Scheduler } from "../../adapters/simulation/scheduler.ts";
import type { Volume } from "../../adapters/simulation/volume.ts";
import { crashImages } from "./crash_images.ts";
import type { CrashImage } from "./crash_images.ts";
import type { CrashPoint, CrashPointRecorder } from "./crash_point.ts";
import { drive } from "./crash_process.ts";

/** The number of violations whose descriptions are kept. The others are only counted. */
const VIOLATIONS_KEPT = 10;
const TEXT_CHARS_MAX = 2_000;
/** The number of random losses for a second crash, in addition to the kill, all-lost and all-kept images. */
const SECOND_RANDOM_LOSSES = 2;

export interface CrashRunOptions {
  readonly seed: number;
  /** The number of images per crash point, or `Infinity` for all. The kill is always included. */
  readonly imagesMax: number;
  /**
   * One in this many images is crashed again after each effect of its recovery. If `imagesMax` is Infinity, the kill,
   * all-lost and all-kept images always are.
   */
  readonly secondCrashOneIn: number;
  /** Crashes every kill image again, because only recovery after a kill sees written but unsynced data. */
  readonly crashesKillsAgain?: boolean;
  readonly stopAtFirst?: boolean;
}

export interface CrashReport {
  readonly scenario: string;
  points: number;
  /** The number of images checked, including those of second crashes. */
  images: number;
  distinct: number;
  starts: number;
  violations: number;
  readonly texts: string[];
}

/** The serialized state after recovering an image, or the reason why recovery failed. */
type Outcome = { readonly text: string } | { readonly failure: string };

/** A scenario that is ready to run, and the checks for the recoveries of its images. */
export interface CrashTarget<Recovery extends Outcome, Expectation> {
  readonly scheduler: Scheduler;
  readonly recorder: CrashPointRecorder;
  readonly run: () => Promise<void>;
  readonly recoveries: {
    readonly distinct: number;
    readonly starts: number;
    of(image: Volume): Promise<Recovery>;
    stepsOf(image: Volume): Promise<Volume[]>;
    followUp(image: Volume): Promise<string[]>;
  };
  /** Returns the expected state after the first `ledgerLength` ledger events. */
  expectationOf(ledgerLength: number): Expectation;
  /** Returns the violations of a recovery, which may have failed. */
  violationsOf(recovery: Recovery, expectation: Expectation): readonly string[];
}

export async function crashEverywhere<Recovery extends Outcome, Expectation>(
  scenario: string,
  target: CrashTarget<Recovery, Expectation>,
  options: CrashRunOptions,
): Promise<CrashReport> {
  return await new CrashMatrix(scenario, target, options).run();
}

class CrashMatrix<Recovery extends Outcome, Expectation> {
  readonly #target: CrashTarget<Recovery, Expectation>;
  readonly #options: CrashRunOptions;
  readonly #report: CrashReport;
  readonly #random: SimulatedRandom;

  constructor(scenario: string, target: CrashTarget<Recovery, Expectation>, options: CrashRunOptions) {
    this.#target = target;
    this.#options = options;
    this.#random = new SimulatedRandom(options.seed).stream(scenario);
    this.#report = { scenario, points: 0, images: 0, distinct: 0, starts: 0, violations: 0, texts: [] };
  }

  async run(): Promise<CrashReport> {
    const { scheduler, recorder, recoveries, run } = this.#target;
    try {
      await drive(scheduler, run());
    } catch (thrown) {
      this.#violated("the script", thrown instanceof Error ? thrown.stack ?? thrown.message : String(thrown));
    }
    recorder.endPoint();
    for (const point of recorder.points) {
      if (this.#isOver) break;
      this.#report.points += 1;
      await this.#crashAt(point);
    }
    this.#report.distinct = recoveries.distinct;
    this.#report.starts = recoveries.starts;
    return this.#report;
  }

  get #isOver(): boolean {
    return this.#options.stopAtFirst === true && this.#report.violations > 0;
  }

  async #crashAt({ effect, volume, ledgerLength }: CrashPoint): Promise<void> {
    const expectation = this.#target.expectationOf(ledgerLength);
    const images = crashImages(volume, this.#random.stream(`point ${effect.number} ${effect.path}`));
    for (const image of this.#sampled(images)) {
      if (this.#isOver) return;
      const where = `after effect ${this.#report.points}, ${effect.operation} ${effect.path}, ${image.name}`;
      const crashed = image.build();
      const recovery = await this.#check(where, crashed, expectation);
      for (const violation of await this.#target.recoveries.followUp(crashed)) this.#violated(where, violation);
      if (this.#isCrashedAgain(image)) await this.#crashAgain(where, crashed, recovery, expectation);
    }
  }

  #sampled(images: readonly CrashImage[]): readonly CrashImage[] {
    const { imagesMax } = this.#options;
    if (images.length <= imagesMax) return images;
    const [kill, ...others] = images;
    const chosen = [kill!];
    while (chosen.length < imagesMax) chosen.push(...others.splice(this.#random.below(others.length), 1));
    return chosen;
  }

  #isCrashedAgain(image: CrashImage): boolean {
    const { imagesMax, secondCrashOneIn } = this.#options;
    const isPlain = image.isKill || image.name.startsWith("all");
    const isAlways = imagesMax === Infinity ? isPlain : image.isKill && this.#options.crashesKillsAgain === true;
    return isAlways || this.#random.chance(1, secondCrashOneIn);
  }

  async #check(where: string, image: Volume, expectation: Expectation): Promise<Recovery> {
    this.#report.images += 1;
    const recovery = await this.#target.recoveries.of(image);
    if ("failure" in recovery) this.#violated(where, `startup failed: ${recovery.failure}`);
    for (const violation of this.#target.violationsOf(recovery, expectation)) this.#violated(where, violation);
    return recovery;
  }

  /** I45: crashes after each effect of the recovery. After a kill, the next recovery must produce the same state. */
  async #crashAgain(where: string, image: Volume, first: Recovery, expectation: Expectation): Promise<void> {
    const steps = await this.#target.recoveries.stepsOf(image);
    for (const [index, step] of steps.entries()) {
      const random = this.#random.stream(`${where} step ${index}`);
      const images = crashImages(step, random, SECOND_RANDOM_LOSSES).filter(({ name }) => !name.startsWith("change"));
      for (const second of images) {
        if (this.#isOver) return;
        const place = `${where}, then after effect ${index + 1} of ${steps.length} of the recovery, ${second.name}`;
        const found = await this.#check(place, second.build(), expectation);
        if (!second.isKill || "failure" in found || "failure" in first || found.text === first.text) continue;
        this.#violated(
          place,
          `I45: the second recovery found ${found.text}, but the first found ${first.text}`.slice(0, TEXT_CHARS_MAX),
        );
      }
    }
  }

  #violated(where: string, text: string): void {
    this.#report.violations += 1;
    if (this.#report.texts.length < VIOLATIONS_KEPT) this.#report.texts.push(`${where}: ${text}`);
  }
}
