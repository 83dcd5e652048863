/**
 * Runs a replicas scenario. After a phase with clients and faults, all replicas must converge. Finally, a majority must
 * make progress while one replica stays faulty.
 */
import { afterPowerLoss } from "../../../adapters/simulation/power_loss.ts";
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { Volume } from "../../../adapters/simulation/volume.ts";
import { PlatformError, SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { TOOLS } from "../../storage/compaction/compaction_fixture.ts";
import { readAll } from "../../storage/log_fixture.ts";
import { CORRUPTION } from "../hosts/corruption.ts";
import { linksOf, runNemesis } from "../hosts/host_faults.ts";
import { nameOf } from "./ledger.ts";
import { REPLICA_CORRUPTION, REPLICA_FAULTS } from "./replica_faults.ts";
import type { ReplicaHost, RunningReplica } from "./replica_host.ts";
import { ReplicaProducer } from "./replica_producer.ts";
import type { ReplicasWorld } from "./replicas_world.ts";

export async function runReplicas(world: ReplicasWorld): Promise<void> {
  const { configuration } = world;
  const producers = Array.from({ length: configuration.producers }, (_, at) => new ReplicaProducer(world, at));
  for (const host of world.hosts) host.start();
  world.spawn(() => runNemesis(world, { ...REPLICA_FAULTS, ...REPLICA_CORRUPTION }));
  world.spawn(() => runClients(world, producers));
  if (world.ledger.isCompacted) world.spawn(() => compact(world));
  const backup = world.hasFault(CORRUPTION) ? takeBackup(world) : null;
  await world.endActorsAfter(configuration.durationMs, () => world.heal());

  const random = world.random.stream("finale");
  world.revive();
  await produceAll(world, producers, random);
  await waitForConvergence(world);
  for (const victim of world.victims) await exposeCorruption(world, victim);
  if (backup !== null) await restore(world, await backup);
  for (const node of world.members) await world.hostOf(node).audit(random, { isVerified: true });
  if (world.members.length >= 3 && random.chance(1, 2)) {
    injectPermanentFault(world, world.hosts.find(({ isLeading }) => isLeading)!, random);
    for (let round = 0; round < 2; round += 1) await produceAll(world, producers, random);
    await world.eventually(
      "a replica with a full disk remains the leader",
      () => world.leaders.some(({ watched }) => !watched.log.isFull),
    );
    world.probes.sometimes("a majority made progress despite a permanent fault");
  }
  world.isDone = true;
}

function waitForConvergence(world: ReplicasWorld): Promise<void> {
  return world.eventually(
    () => `the replicas on ${world.members} do not converge${world.describe()}`,
    () => world.isHealthy,
  );
}

/** Reads the entire log from disk, as the scrubber would. The replica must then repair itself. */
async function exposeCorruption(world: ReplicasWorld, host: ReplicaHost): Promise<void> {
  if (!host.isCorrupt || !world.members.includes(host.node)) return;
  host.kill();
  host.start();
  await waitForConvergence(world);
  await attempt(world, readAll(host.running!.watched.log).then(() => {}));
  await waitForConvergence(world);
}

interface Backup {
  readonly host: ReplicaHost;
  readonly volume: Volume;
  /** The replica's name and voters when the copy was taken. */
  readonly membership: string;
}

const membershipOf = ({ latest }: ReplicaHost): string => `${latest?.name} ${latest?.voters.map(nameOf)}`;

/** Copies a host's disk at a random time during the fault phase. */
async function takeBackup(world: ReplicasWorld): Promise<Backup | null> {
  const random = world.random.stream("backup");
  await world.sleep(random.below(world.configuration.durationMs));
  const host = world.hostOf(random.pick(world.members));
  if (!world.hasStableVoters || host.isCorrupt) return null;
  return { host, volume: afterPowerLoss(host.volume, { kind: "all-lost" }), membership: membershipOf(host) };
}

/**
 * A replica cannot detect that it was restored from an intact old copy, so it still votes. That is survivable only
 * while the other replicas stay up until it is repaired, which is why it is injected after the other faults have ended.
 */
async function restore(world: ReplicasWorld, backup: Backup | null): Promise<void> {
  if (backup === null || world.members.length < 3 || !world.members.includes(backup.host.node)) return;
  const { host, volume, membership } = backup;
  if (membership !== membershipOf(host) || !world.decides("restore", `${host.name} gets an old copy`)) return;
  // Wait for a heartbeat, which tells a newly started process the offset that all replicas have reached.
  await world.sleep(2 * LIMITS.raftElectionMs);
  host.kill();
  await world.eventually("the remaining replicas elect no leader", () => world.leaders.length > 0);
  world.notifyCheckers((checker) => checker.rolledBack?.(host.latest!.id));
  world.ledger.mayHaveLost(host.node);
  world.probes.sometimes("a replica was restored from an old copy");
  host.volume = volume;
  host.setFreeSpace(Infinity);
  host.start();
  await waitForConvergence(world);
}

async function runClients(world: ReplicasWorld, producers: readonly ReplicaProducer[]): Promise<void> {
  const { thinkMs, trims } = world.configuration;
  const actions = [read, confirm, confirm, ...(trims ? [trim] : [])];
  for (let step = 0; !world.isEnding; step++) {
    const random = world.random.stream(`client ${step}`);
    await world.sleep(random.below(random.chance(1, 2) ? 3 : 4 * thinkMs));
    if (random.chance(1, 30)) await random.pick(world.hosts).audit(random);
    const { leaders } = world;
    if (leaders.length === 0) continue;
    world.probes.sometimes("two replicas claimed leadership", leaders.length > 1);
    const leader = random.pick(leaders);
    const action = random.chance(2, 3) ? null : random.pick(actions);
    if (!world.decides(`client ${step}`, `${action?.name ?? "produce"} at ${leader.watched.name}`)) continue;
    if (action !== null) void attempt(world, action(world, leader, random));
    else {
      const producer = random.pick(producers);
      producer.createBatch(random);
      producer.send(leader);
    }
  }
}

async function read(
  world: ReplicasWorld,
  { replica, watched }: RunningReplica,
  random: SimulatedRandom,
): Promise<void> {
  const batches = await replica.read(
    Math.max(replica.startOffset, replica.highWatermark - random.skewed(3, 100)),
    1_000,
  );
  world.notifyCheckers((checker) => checker.read?.(watched, batches));
}

async function confirm(world: ReplicasWorld, { replica, watched }: RunningReplica): Promise<void> {
  const committedBefore = world.ledger.committed.length;
  await replica.confirmLeadership();
  world.notifyCheckers((checker) => checker.confirmed?.(watched, committedBefore));
  world.probes.sometimes("a leader was confirmed");
}

async function trim(world: ReplicasWorld, { replica }: RunningReplica, random: SimulatedRandom): Promise<void> {
  const offset = Math.max(0, replica.highWatermark - random.below(12));
  world.ledger.trimRequested = Math.max(world.ledger.trimRequested, offset);
  await replica.trimBefore(offset);
  world.probes.sometimes("a trim succeeded");
}

/** Compacts the log of random replicas. Each replica runs one pass at a time. */
async function compact(world: ReplicasWorld): Promise<void> {
  const busy = new Set<RunningReplica>();
  for (let step = 0; !world.isEnding; step++) {
    const random = world.random.stream(`compaction ${step}`);
    await world.sleep(random.below(800));
    const { name, running, process } = random.pick(world.hosts);
    if (running === null || busy.has(running) || !world.decides(`compaction ${step}`, name)) continue;
    busy.add(running);
    const pass = running.replica.compaction!.compact(process!.clock.nowMs(), TOOLS)
      .then(({ removedRecords }) => world.probes.sometimes("compaction removed records", removedRecords > 0));
    void attempt(world, pass).then(() => busy.delete(running));
  }
}

/** Awaits an operation that is allowed to be rejected or to fail with a disk error. */
async function attempt(world: ReplicasWorld, work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (thrown) {
    if (!(thrown instanceof SentinelError || thrown instanceof PlatformError)) world.fail(thrown);
  }
}

/**
 * Each producer creates one more batch. Waits until all batches are acknowledged, while repeatedly requesting
 * leadership confirmation.
 */
async function produceAll(
  world: ReplicasWorld,
  producers: readonly ReplicaProducer[],
  random: SimulatedRandom,
): Promise<void> {
  for (const producer of producers) producer.createBatch(random);
  await world.eventually(() => `records are not accepted: ${producers[0]!.lastFailure}${world.describe()}`, () => {
    for (const leader of world.leaders) {
      for (const producer of producers) producer.send(leader);
      void attempt(world, confirm(world, leader));
    }
    return producers.every(({ isDone }) => isDone);
  });
}

/**
 * Injects a permanent fault. Faults that heal would hide a Raft group that is stuck until they do (TigerBeetle's
 * liveness mode).
 */
function injectPermanentFault(world: ReplicasWorld, host: ReplicaHost, random: SimulatedRandom): void {
  const links = linksOf({ world, host });
  const faults: Record<string, () => void> = {
    "cannot send": () => links.forEach(([outbound]) => world.networks.block(...outbound!)),
    "cannot receive": () => links.forEach(([, inbound]) => world.networks.block(...inbound!)),
    "has a full disk": () => host.setFreeSpace(0),
    "cannot sync": () =>
      host.process!.disk.faults.add({ operation: "sync", effect: "lost", pathPart: "", code: "io", times: Infinity }),
    "is paused": () => host.process!.events.stop(),
  };
  const [description, inject] = random.pick(Object.entries(faults));
  if (world.decides("permanent fault", `${host.name} ${description}`)) inject();
}
