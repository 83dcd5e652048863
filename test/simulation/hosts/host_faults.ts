/** What goes wrong on hosts and between them. Each fault ends by itself. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { powerLoss } from "../nemesis.ts";
import type { Host } from "./host.ts";
import type { HostsRun } from "./hosts_run.ts";

/** One fault, and whom it hits. */
export interface Strike<World extends HostsRun = HostsRun> {
  readonly world: World;
  readonly host: World["hosts"][number];
  readonly random: SimulatedRandom;
}

export type Faults<World extends HostsRun> = Readonly<Record<string, (strike: Strike<World>) => void | Promise<void>>>;

export const HOST_FAULTS: Faults<HostsRun> = {
  "kill": (strike) => restartAfter(strike, [strike.host], (host) => host.kill()),
  "stop": (strike) => restartAfter(strike, [strike.host], (host) => host.stop()),
  "power": (strike) => losePower(strike, [strike.host]),
  "power of all": (strike) => losePower(strike, strike.world.hosts),
  "crash at an effect": async (strike) => {
    const { world, host, random } = strike;
    // The second one falls into the recovery from the first.
    for (let left = random.between(1, 2); left > 0 && await afterEffects(strike, random.between(1, 30)); left -= 1) {
      if (random.chance(1, 4)) await restartAfter(strike, [host], () => host.kill());
      else await losePower(strike, random.chance(1, 4) ? world.hosts : [host]);
    }
  },
  "cut off": (strike) => cut(strike, linksOf(strike).flat()),
  "cut one way": (strike) => {
    const way = strike.random.below(2);
    return cut(strike, linksOf(strike).filter(() => strike.random.chance(2, 3)).map((both) => both[way]!));
  },
  "bridge": (strike) => cut(strike, strike.random.pick(linksOf(strike)) ?? []),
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
    for (const each of hosts) each.setFree(random.pick([0, random.below(20_000)]));
    await world.sleep(random.between(100, 5_000));
    for (const each of hosts) each.setFree(Infinity);
  },
  "slow disk": async ({ world, host, random }) => {
    const stallUs = random.chance(1, 8) ? 30_000_000 : 2_000_000;
    host.pace.timing = { cachedUs: 500, syncUs: 50_000, stallOneIn: random.pick([5, 20]), stallUs };
    await world.sleep(random.between(100, 5_000));
    host.pace.timing = world.configuration.diskTiming;
  },
  "clock jump": ({ host, random }) => host.moveClock(random.between(-600_000, 600_000)),
};

/** What must happen in some run with hosts, beside each fault; see `probes.ts`. */
export const HOST_PROBES = [
  ...Object.keys(HOST_FAULTS),
  "a node that led a partition ended",
  "a power loss took pending changes",
  "a failed sync was met",
];

/** One fault after another until the run ends, with quiet times between. Leaders are hit more often than others. */
export async function strikeHosts<World extends HostsRun>(world: World, ownFaults: Faults<World>): Promise<void> {
  const { faultEveryMs, faults } = world.configuration;
  const struck: Promise<void>[] = [];
  for (let turn = 0; !world.isEnding && faults.length > 0; turn++) {
    const random = world.random.stream(`nemesis ${turn}`);
    await world.sleep(random.between(1, 2 * faultEveryMs));
    const fault = random.pick(faults);
    const host = random.pick([...world.hosts, ...world.hosts.filter(({ isLeading }) => isLeading)]);
    const isQuiet = random.chance(1, 8) || !world.hasFault(fault) || world.isEnding;
    if (isQuiet || !world.decides(`nemesis ${turn}`, `${fault}, ${host.name}`)) continue;
    world.scheduler.trace.record(world.scheduler.nowUs, `fault ${fault}`, 0);
    world.probes.sometimes(fault);
    struck.push(world.guard(async () => await (ownFaults[fault] ?? HOST_FAULTS[fault]!)({ world, host, random })));
    // The next fault may come before this one is over.
    if (random.chance(1, 2)) await struck.at(-1);
  }
  await Promise.all(struck);
}

/** Resolves right after so many changes of the host's disk, before its process hears of the last. False: they did not come. */
export async function afterEffects({ world, host }: Strike, count: number): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  host.onEffect = () => {
    if (--count === 0) resolve(true);
  };
  void world.sleep(2_000).then(() => resolve(false));
  return await promise;
}

export function losePower(strike: Strike, hosts: readonly Host<unknown>[]): Promise<void> {
  return restartAfter(strike, hosts, (host) => host.losePower(powerLoss(strike.random)));
}

async function restartAfter(
  { world, random }: Strike,
  hosts: readonly Host<unknown>[],
  end: (host: Host<unknown>) => void | Promise<void>,
): Promise<void> {
  world.probes.sometimes("a node that led a partition ended", hosts.some(({ isLeading }) => isLeading));
  await Promise.all(hosts.map(end));
  await world.sleep(random.between(1, random.pick([100, 4_000])));
  for (const host of hosts) host.start();
}

type Link = readonly [from: string, to: string];

/** For each other host the way there and the way back. */
export function linksOf({ world, host }: Pick<Strike, "world" | "host">): Link[][] {
  return world.hosts.filter((other) => other !== host).map(({ name }) => [[host.name, name], [name, host.name]]);
}

async function cut({ world, random }: Strike, links: readonly Link[]): Promise<void> {
  for (const link of links) world.networks.block(...link);
  const endMs = world.nowMs + random.skewed(1_500, 20_000);
  while (!world.isEnding && world.nowMs < endMs) await world.sleep(100);
  for (const link of links) world.networks.unblock(...link);
}
