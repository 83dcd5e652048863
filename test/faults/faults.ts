import { bitFlips } from "./bit_flips.ts";
import { clusterFaults } from "./cluster/cluster_faults.ts";
import { descriptorLimit } from "./descriptor_limit.ts";
import type { Fault } from "./fault.ts";
import { fullExt4, fullTmpfs } from "./full_disk.ts";
import { fullStart } from "./full_start.ts";
import { syncErrors, writeErrors } from "./io_errors.ts";
import { idempotentKills } from "./idempotent_kills.ts";
import { killCycles, powerCycles } from "./kill_cycles.ts";

/** All faults that `npm run faults` can inject. */
export const FAULTS: readonly Fault[] = [
  killCycles,
  powerCycles,
  idempotentKills,
  fullTmpfs,
  fullExt4,
  fullStart,
  writeErrors,
  syncErrors,
  descriptorLimit,
  bitFlips,
  ...clusterFaults,
];
