/**
 * I36, I44: corrupts bytes that were synced. After a clean shutdown every byte of a log is known to be durable, so
 * corruption cannot be a torn write: it must be reported, and never served or truncated. Corrupt indexes, producer
 * snapshots and recovery points must be repaired silently.
 */
import { flipBit, truncateOnVolume } from "../../adapters/simulation/disk_corruption.ts";
import { afterPowerLoss } from "../../adapters/simulation/power_loss.ts";
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import type { Volume } from "../../adapters/simulation/volume.ts";
import { checkObserved } from "./checkers/check_observed.ts";
import type { CrashPoint } from "./crash_point.ts";
import { drive } from "./crash_process.ts";
import { expectationOf } from "./expectation.ts";
import type { Expectation } from "./expectation.ts";
import { Recoveries } from "./recoveries.ts";
import type { Scenario } from "./scenario.ts";

/** Files that recovery can rebuild or do without. */
const REPLACEABLE_REGEXP = /\.index$|\.timeindex$|\.snapshot$|recovery-point$|cleaner-checkpoint(\.twin)?$/;
const PARTITION_FILE_REGEXP = /^\/data\/(?!__cluster)[^/]+-\d+\/[^/]+$/;
const TEXTS_KEPT = 10;

export interface CorruptionReport {
  readonly scenario: string;
  /** The number of corrupted images. */
  trials: number;
  /** The number of images in which a partition reported corruption. */
  reported: number;
  violations: number;
  readonly texts: string[];
}

/** Runs a scenario and corrupts the disk images of some of its crash points, `trials` times each. */
export async function runCorruption(
  scenario: Scenario,
  options: { readonly seed: number; readonly points: number; readonly trials: number },
): Promise<CorruptionReport> {
  const report: CorruptionReport = { scenario: scenario.name, trials: 0, reported: 0, violations: 0, texts: [] };
  const random = new SimulatedRandom(options.seed).stream(`damage ${scenario.name}`);
  const { script, run } = scenario.prepare(options.seed);
  await drive(script.scheduler, run());
  script.recorder.endPoint();
  const recoveries = new Recoveries(script.opens);
  const trial = { random, recoveries, report };
  // At every crash point, either recovery point slot alone must suffice. Neither may refer to deleted files.
  for (const point of script.recorder.points) {
    const volume = afterPowerLoss(point.volume, { kind: "all-kept" });
    const path = random.pick(
      volume.filePaths().filter((each) => /^\/data\/(?!__cluster).*\/recovery-point$/.test(each)),
    );
    const expectation = expectationOf(script.ledger.slice(0, point.ledgerLength));
    await corruptOnce(volume, path, { ...trial, expectation, canTruncate: false });
  }
  for (const point of chosenPoints(script.recorder.points, options.points)) {
    const volume = await recoveries.cleanlyStopped(afterPowerLoss(point.volume, { kind: "all-kept" }));
    const expectation = expectationOf(script.ledger.slice(0, point.ledgerLength));
    const paths = volume.filePaths().filter((path) => PARTITION_FILE_REGEXP.test(path));
    for (let times = 0; times < options.trials; times++) {
      await corruptOnce(volume.copy(), random.pick(paths), { ...trial, expectation, canTruncate: true });
    }
  }
  return report;
}

/** Selects the last crash point and evenly spaced earlier ones. */
export function chosenPoints(points: readonly CrashPoint[], count: number): CrashPoint[] {
  const step = Math.max(1, Math.floor(points.length / count));
  return points.filter((_, index) => (points.length - 1 - index) % step === 0).slice(-count);
}

async function corruptOnce(
  volume: Volume,
  path: string,
  trial: {
    readonly random: SimulatedRandom;
    readonly recoveries: Recoveries;
    readonly expectation: Expectation;
    readonly report: CorruptionReport;
    /** Whether the file may be truncated, which can destroy a recovery point slot. */
    readonly canTruncate: boolean;
  },
): Promise<void> {
  const { random, recoveries, expectation, report, canTruncate } = trial;
  const what = corruptFile(volume, path, random, canTruncate);
  if (what === null) return;
  report.trials += 1;
  const recovery = await recoveries.of(volume);
  const violations = "failure" in recovery
    ? [`startup failed: ${recovery.failure}`]
    : checkObserved(recovery.observed, expectation, { mayBeOffline: !REPLACEABLE_REGEXP.test(path) });
  // A wrong producer snapshot shows only when producers retry.
  if (path.endsWith(".snapshot")) violations.push(...await recoveries.appendViolations(volume));
  if ("observed" in recovery) {
    const isReported = recovery.observed.topics.some(({ partitions }) =>
      partitions.some(({ error }) => error !== null)
    );
    if (isReported) report.reported += 1;
  }
  report.violations += violations.length;
  report.texts.push(
    ...violations.map((violation) => `${what}: ${violation}`).slice(0, TEXTS_KEPT - report.texts.length),
  );
}

/** Corrupts one file and describes the change. Returns null if the file is empty. */
function corruptFile(volume: Volume, path: string, random: SimulatedRandom, canTruncate: boolean): string | null {
  const node = volume.find(path);
  const sizeBytes = node?.kind === "file" ? node.visible.sizeBytes : 0;
  if (sizeBytes === 0) return null;
  if (canTruncate && random.chance(1, 8)) {
    const keptBytes = truncationPosition(path, sizeBytes, random);
    truncateOnVolume(volume, path, keptBytes);
    return `${path} truncated to ${keptBytes} of ${sizeBytes} bytes`;
  }
  const position = path.endsWith("recovery-point") ? slotPosition(random) : random.below(sizeBytes);
  const bit = random.below(8);
  flipBit(volume, path, position, bit);
  return `bit ${bit} of byte ${position} of ${path} flipped`;
}

/** Picks a byte in one of the two slots. The bytes between them are never read. */
function slotPosition(random: SimulatedRandom): number {
  return random.below(2) * 4_096 + random.below(64);
}

/**
 * Picks a truncation position. A recovery point keeps its first slot. A time index is torn inside an entry, because
 * truncating it between entries leaves a valid shorter index.
 */
function truncationPosition(path: string, sizeBytes: number, random: SimulatedRandom): number {
  if (path.endsWith("recovery-point")) return random.between(64, sizeBytes - 1);
  const keptBytes = random.below(sizeBytes);
  return path.endsWith(".timeindex") && keptBytes % 12 === 0 ? keptBytes + 1 : keptBytes;
}
