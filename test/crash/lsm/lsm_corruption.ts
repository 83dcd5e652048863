/**
 * I36, I44: corrupts synced bytes of an LSM store by flipping bits, truncating files and swapping files. The corruption
 * must either be harmless or be reported with the file name. It must never be served or truncated.
 */
import { flipBit, overwrite, truncateOnVolume } from "../../../adapters/simulation/disk_corruption.ts";
import { afterPowerLoss } from "../../../adapters/simulation/power_loss.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { Volume } from "../../../adapters/simulation/volume.ts";
import { drive } from "../crash_process.ts";
import { chosenPoints, type CorruptionReport } from "../corruption_run.ts";
import { shortened, statesAfter } from "./lsm_expectation.ts";
import { LsmRecoveries } from "./lsm_recoveries.ts";
import type { LsmScenario } from "./lsm_run.ts";
import { LSM_PATH } from "./lsm_script.ts";

const TEXTS_KEPT = 10;

export async function runLsmCorruption(
  scenario: LsmScenario,
  options: { readonly seed: number; readonly points: number; readonly trials: number },
): Promise<CorruptionReport> {
  const report: CorruptionReport = { scenario: scenario.name, trials: 0, reported: 0, violations: 0, texts: [] };
  const random = new SimulatedRandom(options.seed).stream(`damage ${scenario.name}`);
  const { script, run } = scenario.prepare(options.seed);
  await drive(script.scheduler, run());
  script.recorder.endPoint();
  const recoveries = new LsmRecoveries(script.settings);
  for (const point of chosenPoints(script.recorder.points, options.points)) {
    const states = statesAfter(script.ledger.slice(0, point.ledgerLength));
    const crashed = afterPowerLoss(point.volume, { kind: "all-kept" });
    const stopped = await recoveries.cleanlyStopped(crashed);
    for (let times = 0; times < options.trials; times++) {
      const isStopped = random.chance(1, 2);
      const volume = (isStopped ? stopped : crashed).copy();
      const corrupted = corruptFiles(volume, corruptibleFiles(volume, isStopped), random);
      if (corrupted === null) continue;
      report.trials += 1;
      const found = await recoveries.of(volume);
      const violations = [...found.violations];
      if ("failure" in found || found.scrubbed.length > 0) report.reported += 1;
      const texts = found.scrubbed.map(({ path }) => path);
      if ("failure" in found) texts.push(found.failure);
      else if (!states.has(found.text)) violations.push(`recovered unexpected state ${shortened(found.text)}`);
      for (const text of texts) {
        if (!corrupted.names.some((name) => text.includes(name))) {
          violations.push(`the error does not name the file: ${text}`);
        }
      }
      report.violations += violations.length;
      const place = `${corrupted.what}${isStopped ? " after a clean shutdown" : ""}`;
      report.texts.push(
        ...violations.map((violation) => `${place}: ${violation}`).slice(0, TEXTS_KEPT - report.texts.length),
      );
    }
  }
  return report;
}

/**
 * Returns the files that are known to be fully synced. After a crash this excludes the latest WAL, whose tail may be
 * truncated.
 */
function corruptibleFiles(volume: Volume, isStopped: boolean): string[] {
  const paths = volume.filePaths().filter((path) => path.startsWith(`${LSM_PATH}/`) && !path.endsWith("LOCK"));
  const logs = paths.filter((path) => path.endsWith(".log"));
  return paths.filter((path) => {
    if (path.endsWith(".sst")) return true;
    if (isStopped) return true;
    return path.endsWith(".log") && path !== logs.at(-1);
  });
}

/** Corrupts one file or swaps two. Returns null if the file is empty. An error must mention one of `names`. */
function corruptFiles(
  volume: Volume,
  paths: readonly string[],
  random: SimulatedRandom,
): { readonly what: string; readonly names: readonly string[] } | null {
  if (paths.length === 0) return null;
  const path = random.pick(paths);
  const sizeBytes = bytesAt(volume, path).length;
  if (sizeBytes === 0) return null;
  const kind = random.below(8);
  const other = random.pick(paths);
  if (kind === 0 && other !== path && !path.endsWith("recovery-point") && !other.endsWith("recovery-point")) {
    swap(volume, path, other);
    return { what: `${path} and ${other} swapped`, names: [nameOf(path), nameOf(other)] };
  }
  // Do not truncate the recovery point, which could destroy both of its slots.
  if (kind === 1 && !path.endsWith("recovery-point")) {
    const keptBytes = random.below(sizeBytes);
    truncateOnVolume(volume, path, keptBytes);
    return { what: `${path} truncated to ${keptBytes} of ${sizeBytes} bytes`, names: [nameOf(path)] };
  }
  const position = path.endsWith("recovery-point")
    ? random.below(2) * 4_096 + random.below(64)
    : random.below(sizeBytes);
  const bit = random.below(8);
  flipBit(volume, path, position, bit);
  return { what: `bit ${bit} of byte ${position} of ${path} flipped`, names: [nameOf(path)] };
}

function swap(volume: Volume, one: string, other: string): void {
  const [first, second] = [bytesAt(volume, one).slice(), bytesAt(volume, other).slice()];
  for (const [path, bytes] of [[one, second], [other, first]] as const) {
    const node = volume.find(path);
    if (node?.kind !== "file") continue;
    for (const content of [node.visible, node.durable]) content.resize(bytes.length);
    overwrite(volume, path, 0, bytes);
  }
}

function bytesAt(volume: Volume, path: string): Uint8Array {
  const node = volume.find(path);
  return node?.kind === "file" ? node.visible.view() : new Uint8Array(0);
}

function nameOf(path: string): string {
  return path.slice(path.lastIndexOf("/") + 1);
}
