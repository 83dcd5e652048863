/**
 * The final phase of a cluster run. All faults stop, and the cluster must recover within a time limit. Every pending
 * batch must be acknowledged. All records are then read from the leaders, and read again while each node in turn is
 * stopped.
 */
import { SentinelError } from "../../../src/base/errors.ts";
import { LSM_DIRECTORY } from "../../../src/cluster/shared_lsm_store.ts";
import { METADATA_TOPIC } from "../../../src/cluster/partition_store.ts";
import { isCorruption } from "../../../src/storage/corruption.ts";
import { readAll } from "../../storage/log_fixture.ts";
import { DATA_PATH } from "../hosts/host.ts";
import { assertEqualLogs } from "./checkers/equal_logs.ts";
import type { ClusterActor } from "./cluster_actor.ts";
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { GroupCommitter } from "./group_committer.ts";
import type { NodeHost } from "./node_host.ts";
import { PartitionReader } from "./partition_reader.ts";

export async function finishCluster(
  world: ClusterWorld,
  actors: readonly ClusterActor[],
  committers: readonly GroupCommitter[],
): Promise<void> {
  world.revive();
  await world.eventually("not all nodes are up", () => world.hosts.every(({ broker }) => broker?.isReady === true));
  if (world.victim !== null) await exposeCorruption(world, world.victim);
  for (const actor of actors) {
    for (const producer of actor.producers.values()) {
      if (!world.topics.some(({ topicId }) => topicId === producer.partition.topicId)) continue;
      producer.createBatches();
      await world.eventually(
        () => `${producer.partition.name} does not accept records: ${producer.lastFailure}`,
        async () => {
          await producer.send();
          return producer.isDone;
        },
      );
    }
  }
  for (const { partitions } of world.topics) {
    for (const { leaders } of partitions) {
      world.probes.sometimes("a partition had more than two leaders", leaders.size > 2);
    }
  }
  for (const committer of committers) {
    await world.eventually(
      () => `a group's committed offset cannot be fetched: ${committer.lastFailure}`,
      () => committer.fetchOffset(),
    );
  }
  await world.eventually(
    "a reassignment does not complete",
    () => world.hosts.every(({ broker }) => broker!.placement.moves().length === 0),
  );
  // A node that was partitioned from the others stays ready while it catches up.
  await world.eventually(
    "the nodes' metadata does not converge",
    () => new Set(world.hosts.map(({ broker }) => broker!.metadataOffset)).size === 1,
  );
  await agreeOnLeaders(world);
  await compareLogs(world);
  const client = new ClusterClient(world, "finale");
  await readEverything(world, client, 1);
  for (const host of world.hosts) {
    if (world.violation !== null) return;
    await awaitRepairs(world);
    await host.stop();
    await readEverything(world, client, 3);
    host.start();
    await world.eventually(`${host.name} does not become ready after a restart`, () => host.broker?.isReady === true);
  }
}

/**
 * Makes the host read all of its files until it finds no more corruption. The cluster must repair everything that it
 * finds.
 */
async function exposeCorruption(world: ClusterWorld, host: NodeHost): Promise<void> {
  // Restart to clear all caches.
  host.kill();
  host.start();
  let problems: unknown = null;
  await world.eventually(() => `${host.name} is not repaired: ${JSON.stringify(problems)}`, async () => {
    const { broker } = host;
    if (broker?.isReady !== true) return false;
    const { logs } = host;
    for (const log of logs) await readAll(log).catch(() => {});
    const { scrubPasses } = broker.counters;
    await world.eventually("the scrubber does not run", () => broker.counters.scrubPasses >= scrubPasses + 2);
    const { troubles } = await broker.placement.status();
    problems = troubles;
    return troubles.length === 0 && logs.every((log) => host.logs.includes(log));
  });
  const quarantined = host.volume.filePaths().filter((path) => path.includes("-stray/"));
  const has = (name: string): boolean => quarantined.some((path) => path.startsWith(`${DATA_PATH}/${name}`));
  world.probes.sometimes("a corrupt replica was rebuilt", quarantined.length > 0);
  world.probes.sometimes("a corrupt metadata log was rebuilt", has(METADATA_TOPIC));
  world.probes.sometimes("a corrupt LSM store was replaced", has(`${LSM_DIRECTORY}.`));
}

/**
 * A replica with a torn write has no vote until it is repaired (`raft/repair.ts`), so stopping another one of three would
 * be a second failure.
 */
function awaitRepairs(world: ClusterWorld): Promise<void> {
  const suspects = () =>
    world.hosts.flatMap(({ name, replicas }) =>
      [...replicas.values()]
        .filter(({ isClosed, policy }) => !isClosed && policy.isSuspect && policy.members!.voters.length >= 3)
        .map(({ place }) => `${place.topic}-${place.partition} on ${name}`)
    );
  return world.eventually(() => `${suspects()[0]} is not repaired`, () => suspects().length === 0);
}

/** A leader announcement that was lost must be repeated, or a node sends its clients to the wrong leader forever. */
async function agreeOnLeaders(world: ClusterWorld): Promise<void> {
  for (const { name } of world.topics) {
    const views = () =>
      world.hosts.map(({ broker }) => broker!.describeTopic(name)!.partitions.map(({ leader }) => leader).join());
    await world.eventually(
      () => `the nodes disagree about the leaders of ${name}: ${views().join(" or ")}`,
      () => new Set(views()).size === 1,
    );
  }
}

async function compareLogs({ hosts }: ClusterWorld): Promise<void> {
  for (const group of new Set(hosts.flatMap(({ replicas }) => [...replicas.keys()]))) {
    const open = hosts.filter(({ replicas }) => replicas.get(group)?.log.failure === null);
    try {
      await assertEqualLogs(group, new Map(open.map(({ name, replicas }) => [name, replicas.get(group)!.log])));
    } catch (thrown) {
      // A replica may be removed or trimmed while it is read.
      if (!(thrown instanceof SentinelError) || isCorruption(thrown)) throw thrown;
    }
  }
}

/**
 * Reads every partition that has at least `replicasMin` replicas. Fewer than three replicas promise nothing while a node
 * is down, so those partitions are read only while all nodes are up.
 */
export async function readEverything(world: ClusterWorld, client: ClusterClient, replicasMin: number): Promise<void> {
  const broker = world.hosts.find((host) => host.broker !== null && !world.abandoned.has(host))!.broker!;
  for (const { partitions } of world.topics) {
    for (const partition of partitions) {
      // A reassignment that was requested much earlier may start only now.
      const { topic, partition: at } = partition;
      const hasTooFew = () =>
        (broker.placement.moves().find((move) => move.topic === topic && move.partition === at)?.nodes ??
          broker.describeTopic(topic)!.partitions[at]!.replicas).length < replicasMin;
      const reader = new PartitionReader(client, partition);
      await world.eventually(() => `${partition.name} cannot be read: ${reader.lastFailure}`, async () => {
        if (hasTooFew()) return true;
        const response = await reader.read(0, 1_000_000);
        return response !== null && reader.next >= response.highWatermark;
      });
      const last = Math.max(-1, ...partition.acknowledged);
      if (reader.next <= last && !hasTooFew()) {
        world.violate("I18", `${partition.name} ends at ${reader.next}, but offset ${last} was acknowledged`);
      }
    }
  }
}
