/** Host and network faults for multi-host simulations. Each fault heals by itself. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { powerLoss } from "../nemesis.ts";
import type { Host } from "./host.ts";
import type { HostsRun } from "./hosts_run.ts";

/** The context of one fault injection, including its target host. */
export interface Injection<World extends HostsRun = HostsRun> {
  readonly world: World;
  readonly host: World["hosts"][number];
  readonly random: SimulatedRandom;
}

export type Faults<World extends HostsRun> = Readonly<
  Record<string, (injection: Injection<World>) => void | Promise<void>>
>;

export const HOST_FAULTS: Faults<HostsRun> = {
  "kill": (injection) => restartAfter(injection, [injection.host], (host) => host.kill()),
  "stop": (injection) => restartAfter(injection, [injection.host], (host) => host.stop()),
  "power": (injection) => losePower(injection, [injection.host]),
  "cluster power loss": (injection) => losePower(injection, injection.world.hosts),
  "crash after disk effect": async (injection) => {
    const { world, host, random } = injection;
    // A second crash hits the recovery from the first.
    for (let left = random.between(1, 2); left > 0 && await afterEffects(injection, random.between(1, 30)); left -= 1) {
      if (random.chance(1, 4)) await restartAfter(injection, [host], () => host.kill());
      else await losePower(injection, random.chance(1, 4) ? world.hosts : [host]);
    }
  },
  "isolation": (injection) => blockLinks(injection, linksOf(injection).flat()),
  "one-way partition": (injection) => {
    const direction = injection.random.below(2);
    return blockLinks(
      injection,
      linksOf(injection).filter(() => injection.random.chance(2, 3)).map((both) => both[direction]!),
    );
  },
  "bridge": (injection) => blockLinks(injection, injection.random.pick(linksOf(injection)) ?? []),
  "pause": async ({ world, host: { process }, random }) => {
    process?.events.stop();
    await world.sleep(random.pick([200, 1_500, 4_000]));
    process?.events.resume();
  },
  "failed sync": ({ host, random }) => {
    const operation = random.chance(3, 4) ? "sync" : "write";
    const effect = random.pick(["lost", "none", "all"] as const);
    host.process?.disk.faults.add({ operation, effect, pathPart: "", code: "io", times: 1 });
  },
  "disk full": async ({ world, host, random }) => {
    const hosts = world.hosts.filter((each) => each === host || random.chance(1, 3));
    for (const each of hosts) each.setFreeSpace(random.pick([0, random.below(20_000)]));
    await world.sleep(random.between(100, 5_000));
    for (const each of hosts) each.setFreeSpace(Infinity);
  },
  "slow disk": async ({ world, host, random }) => {
    const stallUs = random.chance(1, 8) ? 30_000_000 : 2_000_000;
    host.latency.timing = { cachedUs: 500, syncUs: 50_000, stallOneIn: random.pick([5, 20]), stallUs };
    await world.sleep(random.between(100, 5_000));
    host.latency.timing = world.configuration.diskTiming;
  },
  "clock jump": ({ host, random }) => host.moveClock(random.between(-600_000, 600_000)),
};

/** Probes that must fire in a batch of multi-host runs, including one per fault. See `probes.ts`. */
export const HOST_PROBES = [
  ...Object.keys(HOST_FAULTS),
  "a partition leader exited",
  "a power loss occurred with pending disk changes",
  "a sync failed",
];

/**
 * Injects random faults, with quiet periods between them, until the run ends. Leaders are targeted more often than
 * other hosts.
 */
export async function runNemesis<World extends HostsRun>(world: World, ownFaults: Faults<World>): Promise<void> {
  const { faultEveryMs, faults } = world.configuration;
  const injected: Promise<void>[] = [];
  for (let step = 0; !world.isEnding && faults.length > 0; step++) {
    const random = world.random.stream(`nemesis ${step}`);
    await world.sleep(random.between(1, 2 * faultEveryMs));
    const fault = random.pick(faults);
    const host = random.pick([...world.hosts, ...world.hosts.filter(({ isLeading }) => isLeading)]);
    const isQuiet = random.chance(1, 8) || !world.hasFault(fault) || world.isEnding;
    if (isQuiet || !world.decides(`nemesis ${step}`, `${fault}, ${host.name}`)) continue;
    world.scheduler.trace.record(world.scheduler.nowUs, `fault ${fault}`, 0);
    world.probes.sometimes(fault);
    injected.push(world.guard(async () => await (ownFaults[fault] ?? HOST_FAULTS[fault]!)({ world, host, random })));
    // Half of the time, the next fault may overlap this one.
    if (random.chance(1, 2)) await injected.at(-1);
  }
  await Promise.all(injected);
}

/**
 * Resolves right after `count` changes to the host's disk, before its process sees the last one complete. Returns false
 * on timeout.
 */
export async function afterEffects({ world, host }: Injection, count: number): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  host.onEffect = () => {
    if (--count === 0) resolve(true);
  };
  void world.sleep(2_000).then(() => resolve(false));
  return await promise;
}

export function losePower(injection: Injection, hosts: readonly Host<unknown>[]): Promise<void> {
  return restartAfter(injection, hosts, (host) => host.losePower(powerLoss(injection.random)));
}

async function restartAfter(
  { world, random }: Injection,
  hosts: readonly Host<unknown>[],
  end: (host: Host<unknown>) => void | Promise<void>,
): Promise<void> {
  world.probes.sometimes("a partition leader exited", hosts.some(({ isLeading }) => isLeading));
  await Promise.all(hosts.map(end));
  await world.sleep(random.between(1, random.pick([100, 4_000])));
  for (const host of hosts) host.start();
}

type Link = readonly [from: string, to: string];

/** Returns the outbound and the inbound link to each other host. */
export function linksOf({ world, host }: Pick<Injection, "world" | "host">): Link[][] {
  return world.hosts.filter((other) => other !== host).map(({ name }) => [[host.name, name], [name, host.name]]);
}

export async function blockLinks(
  { world, random }: Injection,
  links: readonly Link[],
  how: "block" | "congest" | "firewall" = "block",
): Promise<void> {
  for (const link of links) world.networks[how](...link);
  await holdFault(world, random.skewed(1_500, 20_000));
  for (const link of links) world.networks.unblock(...link);
}

/** Waits for `durationMs`, or until faults end. */
export async function holdFault(world: HostsRun, durationMs: number): Promise<void> {
  const endMs = world.nowMs + durationMs;
  while (!world.isEnding && world.nowMs < endMs) await world.sleep(100);
}
