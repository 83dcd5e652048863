/** Runs a cluster scenario: bootstraps the cluster, runs clients and faults, then performs the final checks. */
import { runNemesis } from "../hosts/host_faults.ts";
import { RevokedUsers } from "./revoked_users.ts";
import { ClusterActor } from "./cluster_actor.ts";
import { finishCluster } from "./cluster_final_checks.ts";
import { CLUSTER_CORRUPTION, CLUSTER_FAULTS, GRAY_FAULTS } from "./cluster_faults.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { ConsumerScenario } from "./consumers/consumer_scenario.ts";
import { DedupCallers } from "./dedup_callers.ts";
import { GroupCommitter } from "./group_committer.ts";
import { GroupMembers } from "./group_members.ts";
import { produceWithIdempotencyKeys } from "./idempotency_key_caller.ts";
import { Operator } from "./operator.ts";
import { survivePermanentFailure } from "./permanent_failure.ts";
import { QueueScenario } from "./queue/queue_scenario.ts";
import { SchedulingClient } from "./scheduling_client.ts";
import { StatusPoller } from "./status_poller.ts";
import { StreamSessions } from "./stream_sessions.ts";
import { TopicAdmin } from "./topic_admin.ts";

export async function runCluster(world: ClusterWorld): Promise<void> {
  const { clients, durationMs, groups, groupMembers, deleteOneIn, hasEarlyFaults } = world.configuration;
  const admin = new TopicAdmin(world);
  const actors = Array.from({ length: clients }, (_, at) => new ClusterActor(world, `client${at}`));
  const committers = Array.from({ length: groups }, (_, at) => new GroupCommitter(world, `group${at}`));
  const nemesis = (): Promise<void> => runNemesis(world, { ...CLUSTER_FAULTS, ...GRAY_FAULTS, ...CLUSTER_CORRUPTION });
  const [operator, poller] = [new Operator(world), new StatusPoller(world)];
  operator.startNodes();
  if (hasEarlyFaults) world.spawn(nemesis);
  await admin.createInitialTopics();
  if (!hasEarlyFaults) world.spawn(nemesis);
  for (const actor of [...actors, ...committers, admin, operator, poller]) world.spawn(() => actor.run());
  const members = new GroupMembers(world);
  for (let at = 0; at < groupMembers; at += 1) world.spawn(() => members.run(`member${at}`));
  if (deleteOneIn === 0 && world.topics.length > 0) {
    world.spawn(() => produceWithIdempotencyKeys(world, world.topics[0]!.partitions[0]!));
  }
  if (world.configuration.hasUsers) {
    const users = new RevokedUsers(world, world.topics[0]!.partitions[0]!);
    world.spawn(() => users.administer());
    for (const host of world.hosts) world.spawn(() => users.writeThrough(host));
  }
  const dedup = world.configuration.hasDedupCallers ? new DedupCallers(world) : null;
  if (dedup !== null) {
    for (const name of ["caller0", "caller1", "caller2"]) world.spawn(() => dedup.call(name));
    world.spawn(() => dedup.addPartitions());
  }
  const scheduling = world.configuration.hasDelayedRecords ? new SchedulingClient(world) : null;
  if (scheduling !== null) {
    world.spawn(() => scheduling.schedule());
    world.spawn(() => scheduling.follow());
    world.spawn(() => scheduling.watchClocks());
  }
  const streams = world.configuration.hasStreams ? new StreamSessions(world) : null;
  if (streams !== null) { for (const lane of ["lane0", "lane1", "lane2"]) world.spawn(() => streams.run(lane)); }
  const queues = world.configuration.hasQueues ? new QueueScenario(world) : null;
  if (queues !== null) world.spawn(() => queues.run());
  const consumers = world.configuration.hasConsumers ? new ConsumerScenario(world) : null;
  if (consumers !== null) world.spawn(() => consumers.run());
  await world.endActorsAfter(durationMs, () => world.heal());
  // That scenario has no records to read back, and its replicas compact the offsets topic independently.
  if (consumers !== null) return await consumers.finish();
  await finishCluster(world, actors, committers);
  await dedup?.finish();
  await scheduling?.finish();
  await streams?.finish();
  await queues?.finish();
  if (world.configuration.hasPermanentFailure) await survivePermanentFailure(world, admin, committers);
}
