/**
 * The last phase of a run: a minority of every Raft group fails and never recovers, and the cluster must keep working.
 * Faults that heal would hide a group that is stuck until they do.
 */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { linksOf } from "../hosts/host_faults.ts";
import { ClusterClient } from "./cluster_client.ts";
import { readEverything } from "./cluster_final_checks.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { GroupCommitter } from "./group_committer.ts";
import type { NodeHost } from "./node_host.ts";
import { SequencedProducer } from "./sequenced_producer.ts";
import { StatusPoller } from "./status_poller.ts";
import type { TopicAdmin } from "./topic_admin.ts";

const FAILURES: Readonly<Record<string, (world: ClusterWorld, host: NodeHost) => void>> = {
  "has no power": (_, host) => host.losePower({ kind: "all-lost" }),
  "is paused": (_, host) => host.process!.events.stop(),
  "cannot send": (world, host) => linksOf({ world, host }).forEach(([out]) => world.networks.block(...out!)),
  "cannot receive": (world, host) => linksOf({ world, host }).forEach(([, into]) => world.networks.block(...into!)),
  "cannot connect": (world, host) => linksOf({ world, host }).forEach(([out]) => world.networks.firewall(...out!)),
  "has a stalled disk": (_, host) => host.latency.stall("all"),
  "has a frozen file system": (_, host) => host.latency.stall("changes"),
  "has a full disk": (_, host) => host.setFreeSpace(0),
  "cannot sync": (_, host) =>
    host.process!.disk.faults.add({ operation: "sync", effect: "lost", pathPart: "", code: "io", times: Infinity }),
};

export async function survivePermanentFailure(
  world: ClusterWorld,
  admin: TopicAdmin,
  committers: readonly GroupCommitter[],
): Promise<void> {
  const client = new ClusterClient(world, "survivor");
  const poller = new StatusPoller(world);
  const isRedundant = () => world.truth.groups().every(({ voters }) => voters.length >= 3);
  // A reassignment that was requested much earlier may start only now.
  await world.eventually("a reassignment does not complete", () => {
    return world.hosts.every(({ broker }) => broker!.placement.moves().length === 0);
  });
  await world.eventually(() => `the status is not safe: ${poller.lastReasons.join("; ")}`, async () => {
    return !isRedundant() || await poller.poll(client.random.pick(world.hosts));
  });
  if (!isRedundant() || !failMinority(world, client.random)) return;
  await produceEverywhere(world, client);
  await readEverything(world, client, 3);
  for (const committer of committers) {
    await world.eventually(() => `offsets cannot be fetched: ${committer.lastFailure}`, () => committer.fetchOffset());
  }
  // With two failed nodes, a new partition may be placed on both of them.
  if (world.abandoned.size === 1) await admin.addTopic();
  await produceEverywhere(world, client);
  await Promise.all(world.hosts.map((host) => poller.poll(host)));
  world.probes.sometimes("a majority made progress despite a permanent failure");
  world.probes.sometimes("two nodes failed permanently", world.abandoned.size > 1);
}

/** Fails as many hosts as every group tolerates. Returns whether any has failed. */
function failMinority(world: ClusterWorld, random: SimulatedRandom): boolean {
  const groups = world.truth.groups();
  const failed = new Map<NodeHost, string>();
  for (
    const host of [random.pick(world.hosts.filter(({ isLeading }) => isLeading)) ?? world.hosts[0]!, ...world.hosts]
  ) {
    const nodes = [host, ...failed.keys()].map(({ nodeId }) => nodeId);
    const isMinority = groups.every(({ voters }) =>
      2 * voters.filter(({ node }) => nodes.includes(node)).length < voters.length
    );
    const [description, fail] = random.pick(Object.entries(FAILURES));
    if (!isMinority || failed.has(host) || !world.decides(`permanent ${host.name}`, description)) continue;
    failed.set(host, `${host.name} ${description}`);
    world.abandoned.add(host);
    fail(world, host);
  }
  world.situation = `only ${[...failed.values()].join(" and ")}`;
  return failed.size > 0;
}

async function produceEverywhere(world: ClusterWorld, { random }: ClusterClient): Promise<void> {
  const client = new ClusterClient(world, `survivor ${random.uint32()}`);
  await Promise.all(
    world.topics.flatMap(({ partitions }) => partitions).map(async (partition) => {
      const producer = new SequencedProducer(client, partition);
      producer.createBatches();
      await world.eventually(() => `${partition.name} does not accept records: ${producer.lastFailure}`, async () => {
        await producer.send();
        return producer.isDone;
      });
      // Followers can commit without the leader's disk, but only until the leader's write queue is full.
      const isStuck = ({ replicas, latency }: NodeHost): boolean =>
        latency.isStalled && replicas.get(`${partition.topicId}-${partition.partition}`)?.policy.isLeader === true;
      await world.eventually(`${partition.name} keeps a leader with a stalled disk`, () => !world.hosts.some(isStuck));
    }),
  );
}
