/** The life of a cluster: it is founded, clients write and read while things go wrong, then everything must be well. */
import { strikeHosts } from "../hosts/host_faults.ts";
import { BarredUsers } from "./revoked_users.ts";
import { ClusterActor } from "./cluster_actor.ts";
import { finishCluster } from "./cluster_final_checks.ts";
import { CLUSTER_CORRUPTION, CLUSTER_FAULTS } from "./cluster_faults.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { GroupCommitter } from "./group_committer.ts";
import { GroupMembers } from "./group_members.ts";
import { callWithKeys } from "./idempotency_key_caller.ts";
import { TopicAdmin } from "./topic_admin.ts";

export async function playCluster(world: ClusterWorld): Promise<void> {
  const { clients, durationMs, groups, groupMembers, deleteOneIn, hasEarlyFaults } = world.configuration;
  const admin = new TopicAdmin(world);
  const actors = Array.from({ length: clients }, (_, at) => new ClusterActor(world, `client${at}`));
  const committers = Array.from({ length: groups }, (_, at) => new GroupCommitter(world, `group${at}`));
  const nemesis = (): Promise<void> => strikeHosts(world, { ...CLUSTER_FAULTS, ...CLUSTER_CORRUPTION });
  for (const host of world.hosts) host.start();
  if (hasEarlyFaults) world.begin(nemesis);
  await admin.begin();
  if (!hasEarlyFaults) world.begin(nemesis);
  for (const actor of [...actors, ...committers, admin]) world.begin(() => actor.run());
  const members = new GroupMembers(world);
  for (let at = 0; at < groupMembers; at += 1) world.begin(() => members.run(`member${at}`));
  if (deleteOneIn === 0) world.begin(() => callWithKeys(world, world.topics[0]!.partitions[0]!));
  if (world.configuration.hasUsers) {
    const users = new BarredUsers(world, world.topics[0]!.partitions[0]!);
    world.begin(() => users.administer());
    for (const host of world.hosts) world.begin(() => users.writeThrough(host));
  }
  await world.endActorsAfter(durationMs, () => world.heal());
  await finishCluster(world, actors, committers);
}
