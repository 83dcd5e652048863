/** The platform of a process in a crash scenario: a simulated disk, clock and RNG, and no network. */
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import { simulatedCompression } from "../../adapters/simulation/compression.ts";
import { type DiskEffect, SimulatedDisk } from "../../adapters/simulation/disk.ts";
import { nodeSha256 } from "../../adapters/node/sha256.ts";
import { simulatedPbkdf2 } from "../../adapters/simulation/pbkdf2.ts";
import type { DiskLatency } from "../../adapters/simulation/disk_latency.ts";
import { immediateMacrotask } from "../../adapters/simulation/macrotask.ts";
import { noHttpServer, noTls } from "../../adapters/simulation/platform.ts";
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import type { Volume } from "../../adapters/simulation/volume.ts";
import { PlatformError } from "../../src/base/errors.ts";
import type { Network } from "../../src/platform/network.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { simulatedRegex } from "../../adapters/simulation/regex.ts";

/** How many macrotasks `settled` waits. The work awaits only microtasks, so waiting longer would not help. */
const MACROTASKS_MAX = 50;
/** The virtual time after which work is considered stuck. */
const STUCK_US = 600_000_000;

const unavailable = (): Promise<never> =>
  Promise.reject(new PlatformError("address_not_available", "connect", "nowhere", { detail: "there is no network" }));
const noNetwork: Network = {
  listen: unavailable,
  connect: unavailable,
  resolve: unavailable,
  localAddresses: () => [],
};

export interface CrashProcess {
  readonly platform: Platform;
  readonly disk: SimulatedDisk;
  halt(): void;
}

export interface CrashProcessOptions {
  readonly scheduler?: Scheduler;
  readonly random?: SimulatedRandom;
  readonly latency?: DiskLatency;
  readonly onEffect?: (effect: DiskEffect) => void;
}

/** Without a latency model, disk operations complete immediately and no time passes. */
export function startCrashProcess(volume: Volume, options: CrashProcessOptions = {}): CrashProcess {
  const { latency, onEffect } = options;
  const disk = new SimulatedDisk(volume, {
    ...(latency === undefined ? {} : { latency }),
    ...(onEffect === undefined ? {} : { onEffect }),
  });
  const clock = new SimulatedClock(options.scheduler ?? new Scheduler());
  const platform: Platform = {
    runtime: "crash harness",
    clock,
    compression: simulatedCompression,
    disk,
    files: disk,
    httpServer: noHttpServer,
    network: noNetwork,
    pbkdf2: simulatedPbkdf2,
    sha256: nodeSha256,
    random: options.random ?? new SimulatedRandom(1),
    regex: simulatedRegex,
    tls: noTls,
  };
  return {
    platform,
    disk,
    halt() {
      disk.halt();
      clock.halt();
    },
  };
}

interface Watched<Result> {
  outcome: { readonly value: Result } | { readonly thrown: unknown } | null;
}

function watch<Result>(work: Promise<Result>): Watched<Result> {
  const watched: Watched<Result> = { outcome: null };
  work.then((value) => watched.outcome = { value }, (thrown: unknown) => watched.outcome = { thrown });
  return watched;
}

function resultOf<Result>({ outcome }: Watched<Result>): Result {
  if (outcome === null) throw new Error("The operation is stuck and will never complete");
  if ("thrown" in outcome) throw outcome.thrown;
  return outcome.value;
}

/** Returns the result of work on a zero-latency disk. Throws if the work is stuck. */
export async function settled<Result>(work: Promise<Result>): Promise<Result> {
  const watched = watch(work);
  for (let tick = 0; tick < MACROTASKS_MAX && watched.outcome === null; tick++) await immediateMacrotask();
  return resultOf(watched);
}

/** Runs a scheduler's events until the work is done. */
export async function drive<Result>(scheduler: Scheduler, work: Promise<Result>): Promise<Result> {
  const watched = watch(work);
  const endUs = scheduler.nowUs + STUCK_US;
  await immediateMacrotask();
  await scheduler.run(immediateMacrotask, () => watched.outcome !== null || scheduler.nowUs > endUs);
  return resultOf(watched);
}
