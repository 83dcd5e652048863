/**
 * The end of a run: all faults stop, and everything must be well again within a bound. What was sent is acknowledged, and
 * everything is read, once from whoever leads, and then again while each node in turn is stopped.
 */
import type { ClusterActor } from "./cluster_actor.ts";
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { GroupCommitter } from "./group_committer.ts";
import { PartitionReader } from "./partition_reader.ts";

export async function finishCluster(
  world: ClusterWorld,
  actors: readonly ClusterActor[],
  committers: readonly GroupCommitter[],
): Promise<void> {
  world.revive();
  await world.within("not all nodes are up", () => world.hosts.every(({ broker }) => broker?.isReady === true));
  for (const actor of actors) {
    for (const producer of actor.producers.values()) {
      if (!world.topics.some(({ topicId }) => topicId === producer.partition.topicId)) continue;
      producer.make();
      await world.within(
        () => `${producer.partition.name} does not take records: ${producer.lastFailure}`,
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
    await world.within(() => `a group has no position: ${committer.lastFailure}`, () => committer.look());
  }
  await world.within(
    "a move does not end",
    () => world.hosts.every(({ broker }) => broker!.placement.moves().length === 0),
  );
  const client = new ClusterClient(world, "finale");
  await readEverything(world, client, 1);
  for (const host of world.hosts) {
    if (world.violation !== null) return;
    await host.stop();
    await readEverything(world, client, 3);
    host.start();
    await world.within(`${host.name} does not come back`, () => host.broker?.isReady === true);
  }
}

/** Of all partitions that have at least so many replicas. */
async function readEverything(world: ClusterWorld, client: ClusterClient, replicasMin: number): Promise<void> {
  const broker = world.hosts.find(({ broker }) => broker !== null)!.broker!;
  for (const { partitions } of world.topics) {
    for (const partition of partitions) {
      // A move that was asked for long ago may begin only now.
      const { topic, partition: at } = partition;
      const hasTooFew = () =>
        (broker.placement.moves().find((move) => move.topic === topic && move.partition === at)?.nodes ??
          broker.describeTopic(topic)!.partitions[at]!.replicas).length < replicasMin;
      const reader = new PartitionReader(client, partition);
      await world.within(() => `${partition.name} cannot be read: ${reader.lastFailure}`, async () => {
        if (hasTooFew()) return true;
        const answer = await reader.read(0, 1_000_000);
        return answer !== null && reader.next >= answer.highWatermark;
      });
      const last = Math.max(-1, ...partition.acknowledged);
      if (reader.next <= last && !hasTooFew()) {
        world.violate("I18", `${partition.name} ends at ${reader.next}, and offset ${last} was acknowledged`);
      }
    }
  }
}
