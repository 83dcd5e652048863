/** The life of a partition: clients and faults, then a majority alone must go on, then all must become equal. */
import { afterPowerLoss } from "../../../adapters/simulation/power_loss.ts";
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { Volume } from "../../../adapters/simulation/volume.ts";
import { PlatformError, SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { TOOLS } from "../../storage/compaction/compaction_fixture.ts";
import { readAll } from "../../storage/log_fixture.ts";
import { CORRUPTION } from "../hosts/corruption.ts";
import { linksOf, strikeHosts } from "../hosts/host_faults.ts";
import { nameOf } from "./ledger.ts";
import { REPLICA_CORRUPTION, REPLICA_FAULTS } from "./replica_faults.ts";
import type { ReplicaHost, RunningReplica } from "./replica_host.ts";
import { ReplicaProducer } from "./replica_producer.ts";
import type { ReplicasWorld } from "./replicas_world.ts";

export async function playReplicas(world: ReplicasWorld): Promise<void> {
  const { configuration } = world;
  const producers = Array.from({ length: configuration.producers }, (_, at) => new ReplicaProducer(world, at));
  for (const host of world.hosts) host.start();
  world.begin(() => strikeHosts(world, { ...REPLICA_FAULTS, ...REPLICA_CORRUPTION }));
  world.begin(() => actAsClients(world, producers));
  if (world.ledger.isCompacted) world.begin(() => compact(world));
  const backup = world.hasFault(CORRUPTION) ? takeBackup(world) : null;
  await world.endActorsAfter(configuration.durationMs, () => world.heal());

  const random = world.random.stream("finale");
  world.revive();
  await produceAll(world, producers, random);
  await becomeEqual(world);
  for (const victim of world.victims) await exposeCorruption(world, victim);
  if (backup !== null) await restore(world, await backup);
  for (const node of world.members) await world.hostOf(node).audit(random, { isVerified: true });
  if (world.members.length >= 3 && random.chance(1, 2)) {
    breakForGood(world, world.hosts.find(({ isLeading }) => isLeading)!, random);
    for (let round = 0; round < 2; round += 1) await produceAll(world, producers, random);
    await world.within("a leader keeps a full disk", () => world.leaders.some(({ watched }) => !watched.log.isFull));
    world.probes.sometimes("a majority went on while the others stayed broken");
  }
  world.isDone = true;
}

function becomeEqual(world: ReplicasWorld): Promise<void> {
  return world.within(() => `the replicas on ${world.members} are not equal${world.describe()}`, () => world.isHealthy);
}

/** Does what the scrubber would: reads all of a log from the disk. The replica must then repair itself. */
async function exposeCorruption(world: ReplicasWorld, host: ReplicaHost): Promise<void> {
  if (!host.isCorrupt || !world.members.includes(host.node)) return;
  host.kill();
  host.start();
  await becomeEqual(world);
  await attempt(world, readAll(host.running!.watched.log).then(() => {}));
  await becomeEqual(world);
}

interface Backup {
  readonly host: ReplicaHost;
  readonly volume: Volume;
  /** The replica's name and voters when the copy was taken. */
  readonly membership: string;
}

const membershipOf = ({ latest }: ReplicaHost): string => `${latest?.name} ${latest?.voters.map(nameOf)}`;

/** Copies a host's disk at some time during the faults. */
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
  // A process that has just started learns from a heartbeat how much all replicas have.
  await world.sleep(2 * LIMITS.raftElectionMs);
  host.kill();
  await world.within("the others elect no leader", () => world.leaders.length > 0);
  world.tell((checker) => checker.rolledBack?.(host.latest!.id));
  world.ledger.mayHaveLost(host.node);
  world.probes.sometimes("a replica was restored from an old copy");
  host.volume = volume;
  host.setFree(Infinity);
  host.start();
  await becomeEqual(world);
}

async function actAsClients(world: ReplicasWorld, producers: readonly ReplicaProducer[]): Promise<void> {
  const { thinkMs, trims } = world.configuration;
  const actions = [read, confirm, confirm, ...(trims ? [trim] : [])];
  for (let turn = 0; !world.isEnding; turn++) {
    const random = world.random.stream(`client ${turn}`);
    await world.sleep(random.below(random.chance(1, 2) ? 3 : 4 * thinkMs));
    if (random.chance(1, 30)) await random.pick(world.hosts).audit(random);
    const { leaders } = world;
    if (leaders.length === 0) continue;
    world.probes.sometimes("two replicas took themselves for the leader", leaders.length > 1);
    const leader = random.pick(leaders);
    const action = random.chance(2, 3) ? null : random.pick(actions);
    if (!world.decides(`client ${turn}`, `${action?.name ?? "produce"} at ${leader.watched.name}`)) continue;
    if (action !== null) void attempt(world, action(world, leader, random));
    else {
      const producer = random.pick(producers);
      producer.make(random);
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
  world.tell((checker) => checker.read?.(watched, batches));
}

async function confirm(world: ReplicasWorld, { replica, watched }: RunningReplica): Promise<void> {
  const committedBefore = world.ledger.committed.length;
  await replica.confirmLeadership();
  world.tell((checker) => checker.confirmed?.(watched, committedBefore));
  world.probes.sometimes("a leader was confirmed");
}

async function trim(world: ReplicasWorld, { replica }: RunningReplica, random: SimulatedRandom): Promise<void> {
  const offset = Math.max(0, replica.highWatermark - random.below(12));
  world.ledger.trimAsked = Math.max(world.ledger.trimAsked, offset);
  await replica.trimBefore(offset);
  world.probes.sometimes("a trim was answered");
}

/** Each replica compacts its own files, one pass at a time. */
async function compact(world: ReplicasWorld): Promise<void> {
  const busy = new Set<RunningReplica>();
  for (let turn = 0; !world.isEnding; turn++) {
    const random = world.random.stream(`compaction ${turn}`);
    await world.sleep(random.below(800));
    const { name, running, process } = random.pick(world.hosts);
    if (running === null || busy.has(running) || !world.decides(`compaction ${turn}`, name)) continue;
    busy.add(running);
    const pass = running.replica.compaction!.compact(process!.clock.nowMs(), TOOLS)
      .then(({ removedRecords }) => world.probes.sometimes("compaction removed records", removedRecords > 0));
    void attempt(world, pass).then(() => busy.delete(running));
  }
}

/** It may be refused, or meet a fault of the disk. */
async function attempt(world: ReplicasWorld, work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (thrown) {
    if (!(thrown instanceof SentinelError || thrown instanceof PlatformError)) world.fail(thrown);
  }
}

/** Each producer makes one more batch, and all are acknowledged, while a reader asks for the log's end again and again. */
async function produceAll(
  world: ReplicasWorld,
  producers: readonly ReplicaProducer[],
  random: SimulatedRandom,
): Promise<void> {
  for (const producer of producers) producer.make(random);
  await world.within(() => `records are not taken: ${producers[0]!.lastFailure}${world.describe()}`, () => {
    for (const leader of world.leaders) {
      for (const producer of producers) producer.send(leader);
      void attempt(world, confirm(world, leader));
    }
    return producers.every(({ isDone }) => isDone);
  });
}

/** A fault that never ends: faults that heal hide a group that waits for them (TigerBeetle's liveness mode). */
function breakForGood(world: ReplicasWorld, host: ReplicaHost, random: SimulatedRandom): void {
  const links = linksOf({ world, host });
  const faults: Record<string, () => void> = {
    "is not heard": () => links.forEach(([there]) => world.networks.block(...there!)),
    "hears nobody": () => links.forEach(([, back]) => world.networks.block(...back!)),
    "has a full disk": () => host.setFree(0),
    "cannot sync": () =>
      host.process!.disk.faults.add({ operation: "sync", effect: "lost", pathPart: "", code: "io", times: Infinity }),
    "is stopped": () => host.process!.events.stop(),
  };
  const [what, begin] = random.pick(Object.entries(faults));
  if (world.decides("for good", `${host.name} ${what}`)) begin();
}
