/** Generates the disk images that a crash at one point can leave. */
import { afterPowerLoss, pendingSequences } from "../../adapters/simulation/power_loss.ts";
import type { PowerLoss } from "../../adapters/simulation/power_loss.ts";
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import type { Volume } from "../../adapters/simulation/volume.ts";

/**
 * Half of the random losses drop a suffix of the directory changes, as a journaling file system does. The others drop
 * any subset.
 */
const RANDOM_LOSSES = 20;

export interface CrashImage {
  readonly name: string;
  /** Only the process died, so the page cache survives. */
  readonly isKill: boolean;
  readonly build: () => Volume;
}

/**
 * Returns a kill, power losses that lose or keep all pending changes, one that loses each single change, and random
 * ones.
 */
export function crashImages(volume: Volume, random: SimulatedRandom, randomLosses = RANDOM_LOSSES): CrashImage[] {
  const losses: [string, PowerLoss][] = [
    ["all lost", { kind: "all-lost" }],
    ["all kept", { kind: "all-kept" }],
    ...pendingSequences(volume).map((sequence, index): [string, PowerLoss] => [
      `change ${sequence} lost`,
      { kind: "one-lost", index },
    ]),
    ...Array.from({ length: randomLosses }, (_, number): [string, PowerLoss] => [
      `random loss ${number}`,
      { kind: "random", random: random.stream(String(number)), names: number % 2 === 0 ? "prefix" : "subset" },
    ]),
  ];
  return [
    { name: "kill", isKill: true, build: () => volume.copy() },
    ...losses.map(([name, loss]) => ({ name, isKill: false, build: () => afterPowerLoss(volume, loss) })),
  ];
}
