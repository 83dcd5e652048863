/**
 * The final phase of a single-broker run. All faults stop, and the broker must recover within a time limit. The checks
 * then read every record, stop the broker, verify its files, simulate a power loss, and read every record again.
 */
import { SimulatedDisk } from "../../adapters/simulation/disk.ts";
import { verifyDataDirectory } from "../../src/storage/segments/verify_data_directory.ts";
import type { ClientActor } from "./client_actor.ts";
import { GroupActor } from "./group_actor.ts";
import { GROUP_PARTITIONS } from "./group_model.ts";
import { LeaseActor } from "./lease_actor.ts";
import { DATA_PATH } from "./broker_node.ts";
import { lookUp } from "./lookup_actions.ts";
import { PartitionModel, TABLE_KEYS } from "./model.ts";
import type { World } from "./world.ts";

/** The time limit for a startup or a request after all faults are healed. */
const RECOVERY_MS_MAX = 60_000;
/** The index of the group member and the lease worker that the final checks use. */
const FINAL_ACTOR_INDEX = 99;

export async function runFinalChecks(world: World, actor: ClientActor): Promise<void> {
  heal(world);
  const { node } = world;
  if (node.process !== null && (node.needsRestart || node.running === null)) {
    node.kill();
    await world.sleep(100);
  }
  if (node.process === null) node.start();
  if (!await node.waitUntilUp(RECOVERY_MS_MAX)) {
    return world.violate("I52", "the broker did not start after all faults were healed");
  }
  await produceEverywhere(world, actor);
  await completeRetries(world, actor);
  // Let the scrubber finish first. Otherwise reads would detect the corruption before it does.
  if (node.running !== null) await world.scrub.waitForFullPass(node.running.broker);
  await readEverything(world, actor);
  const member = new GroupActor(world, FINAL_ACTOR_INDEX);
  await checkGroupLiveness(world, member);
  await drainLeases(world);
  await node.stop();
  if (node.process !== null) return world.violate("I52", "the broker did not shut down");
  await verifyFiles(world);
  // After a clean shutdown all records are durable, regardless of the topic's durability level.
  for (const partition of world.model.partitions()) {
    if (partition.known.size > 0) partition.durableEnd = Math.max(partition.durableEnd, partition.highWatermark);
  }
  node.losePower({ kind: "all-lost" });
  await world.sleep(100);
  node.start();
  if (!await node.waitUntilUp(RECOVERY_MS_MAX)) {
    return world.violate("I52", "the broker did not start after a clean shutdown");
  }
  await readEverything(world, actor);
  await lookUpEverything(world, actor);
  if (world.configuration.groupMembers > 0 && !await member.checkOffsets()) {
    return world.violate("I30", "committed offsets cannot be fetched after all faults were healed");
  }
  node.kill();
}

/**
 * Group liveness (I31): a member that joins after all faults are healed is assigned every partition within a time
 * limit, and can commit.
 */
async function checkGroupLiveness(world: World, member: GroupActor): Promise<void> {
  if (world.configuration.groupMembers === 0 || world.violation !== null) return;
  const startMs = world.scheduler.nowUs / 1_000;
  while (world.violation === null) {
    const partitions = await member.joinAlone();
    if (partitions === GROUP_PARTITIONS) return;
    if (partitions !== null || world.scheduler.nowUs / 1_000 - startMs > RECOVERY_MS_MAX) {
      return world.violate("I31", `the only member was assigned ${partitions} of ${GROUP_PARTITIONS} partitions`);
    }
    await world.sleep(500);
  }
}

/** After all faults are healed, a single worker must be able to process all remaining records within a time limit. */
async function drainLeases(world: World): Promise<void> {
  if (world.configuration.leaseWorkers === 0) return;
  const worker = new LeaseActor(world, FINAL_ACTOR_INDEX);
  const startMs = world.scheduler.nowUs / 1_000;
  while (world.violation === null) {
    const remaining = await worker.finish();
    if (remaining === 0) return;
    if (world.scheduler.nowUs / 1_000 - startMs > RECOVERY_MS_MAX) {
      return world.violate("lease", `${remaining} records remain unprocessed after all faults were healed`);
    }
    await world.sleep(500);
  }
}

/** Stops all active faults. */
export function heal(world: World): void {
  const { networks, node, configuration } = world;
  networks.unblockAll();
  world.volume.capacityBytes = 2 ** 40;
  node.setExhausted(false);
  node.process?.disk.faults.clear();
  node.latency.timing = { ...configuration.diskTiming, stallUs: 0 };
}

/** Produces once more to each partition that was not corrupted. */
async function produceEverywhere(world: World, actor: ClientActor): Promise<void> {
  const random = world.random.stream("finale");
  for (const slot of [...world.model.slots]) {
    for (const partition of slot.topic?.partitions ?? []) {
      if (partition.isCorrupt) continue;
      const startMs = actor.clock.monotonicMs();
      while (!await tryProduce(world, actor, slot, partition, random)) {
        if (world.violation !== null) return;
        if (actor.clock.monotonicMs() - startMs > RECOVERY_MS_MAX) {
          return world.violate(
            "I52",
            `cannot append to ${partition.name} after all faults were healed: ${actor.lastFailure}`,
          );
        }
        await world.sleep(500);
      }
    }
  }
}

/** Every request that is still being retried must now succeed. */
async function completeRetries(world: World, actor: ClientActor): Promise<void> {
  // The stream name seeds the RNG, so changing it would change every seed's run.
  const random = world.random.stream("last answers");
  for (const sender of world.retryingSenders) {
    const startMs = actor.clock.monotonicMs();
    const { slot, topic } = sender;
    const isServed = (): boolean =>
      world.model.slots.includes(slot) && slot.topic === topic &&
      topic.partitions.every(({ isCorrupt }) => !isCorrupt);
    while (!sender.isDone && isServed() && world.violation === null) {
      await sender.step(actor, random);
      if (actor.clock.monotonicMs() - startMs > RECOVERY_MS_MAX) {
        return world.violate(
          "I52",
          `a retry to ${topic.name} still fails after all faults were healed: ${sender.lastFailure}`,
        );
      }
      if (!sender.isDone) await world.sleep(500);
    }
  }
}

async function tryProduce(
  world: World,
  actor: ClientActor,
  slot: Parameters<ClientActor["produce"]>[1],
  partition: PartitionModel,
  random: Parameters<ClientActor["produce"]>[3],
): Promise<boolean> {
  const client = await actor.connected();
  return client !== null && await actor.produce(client, slot, partition, random) && world.violation === null;
}

async function readEverything(world: World, actor: ClientActor): Promise<void> {
  for (const partition of [...world.model.partitions()]) await readPartition(world, actor, partition);
}

/** Looks up every key in each intact compacted partition. Each lookup must succeed within a time limit. */
async function lookUpEverything(world: World, actor: ClientActor): Promise<void> {
  for (const partition of [...world.model.partitions()]) {
    if (!partition.topic.isCompacted || partition.isCorrupt) continue;
    for (const key of TABLE_KEYS) {
      const startMs = actor.clock.monotonicMs();
      while (world.violation === null) {
        const client = await actor.connected();
        if (client !== null && await lookUp(actor, client, partition, { key, waitMs: 3_000 })) break;
        if (actor.clock.monotonicMs() - startMs > RECOVERY_MS_MAX) {
          return world.violate(
            "I52",
            `a key lookup in ${partition.name} still fails after all faults were healed: ${actor.lastFailure}`,
          );
        }
        await world.sleep(500);
      }
    }
  }
}

async function readPartition(world: World, actor: ClientActor, partition: PartitionModel): Promise<void> {
  const { topic } = partition;
  let from: number | "earliest" = "earliest";
  let failures = 0;
  while (world.violation === null) {
    const client = await actor.connected();
    const next: number | null = client === null
      ? null
      : await actor.read(client, partition, { offset: from, maxBytes: 1_000_000, waitMs: 0, maxRecords: 1_000 });
    if (next === null) {
      failures += 1;
      // A corrupt log may reject reads, but must not return wrong data.
      if (partition.isCorrupt && failures > 2) return world.probes.sometimes("a corrupt log was reported");
      if (failures > 20) {
        return world.violate(
          "I18",
          `cannot read ${partition.name} at offset ${from} after all faults were healed: ${actor.lastFailure}`,
        );
      }
      await world.sleep(200);
      continue;
    }
    if (next === from || (from === "earliest" && next === partition.highWatermark)) break;
    from = next;
  }
  const broker = world.node.running?.broker;
  const described = broker?.describeTopic(topic.name);
  if (described?.topicId !== topic.topicId) {
    return world.violate(
      "I18",
      `topic ${topic.name} had id ${topic.topicId} and is now ${described?.topicId ?? "missing"}`,
    );
  }
  const { start, end } = broker!.ownPartitions(topic.name)[partition.partition]!;
  world.observe({ kind: "final", partition, logStart: start, end });
}

/** Runs `log verify` after a clean shutdown. It may report only the corruption that was injected. */
async function verifyFiles(world: World): Promise<void> {
  const corrupt = [...world.model.corruptDirectories].map((directory) => `${DATA_PATH}/${directory}/`);
  const summary = await verifyDataDirectory(new SimulatedDisk(world.volume.copy()), DATA_PATH, {
    onFinding: ({ severity, path, position, detail }) => {
      if (severity === "corruption") world.scrub.compare(path, detail);
      if (severity === "corruption" && !corrupt.some((directory) => path.startsWith(directory))) {
        world.violate("I42", `${path} is corrupt at ${position} after a clean shutdown: ${detail}`);
      }
    },
  });
  world.probes.sometimes("a segment was rolled", summary.segments > summary.partitions);
}
