/** Builds the reports that a node gives about its replicas, for the cluster status and DescribeQuorum. */
import { type NodeId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { assertLeads } from "../cluster/offline_replica.ts";
import { METADATA_TOPIC } from "../cluster/partition_store.ts";
import type { Replica } from "../cluster/replica.ts";
import type { QuorumDescription, QuorumReplica, ReplicaProblem } from "../metadata/cluster_status.ts";
import { REPLICAS_DEFAULT } from "../metadata/replication_factor.ts";
import { describeProblems, describeReplicaProblem } from "../partitions/describe_topic.ts";
import type { LeaderReport, NodeReport, RequiredGroup } from "../partitions/stop_safety.ts";
import type { PartitionState } from "../partitions/types.ts";
import type { BrokerNode } from "./broker_node.ts";

/** Lists the metadata log and every partition, including those of internal topics. */
export function requiredGroups({ id, topics, metadata, member }: BrokerNode): RequiredGroup[] {
  // A cluster with enough nodes is still adding voters if its metadata log has fewer than three.
  const votersMin = (member?.nodes.length ?? 1) >= REPLICAS_DEFAULT ? REPLICAS_DEFAULT : 1;
  const replicationFactor = Math.max(votersMin, metadata.members?.voters.length ?? 1);
  const partitions = [...topics.values()].flatMap(({ entry: { name, topicId, assignment }, replicas }) =>
    replicas.map(({ partition }): RequiredGroup => {
      const assigned = assignment?.[partition] ?? [id];
      const group = partitionName(topicId, partition);
      return { group, name: partitionName(name, partition), replicationFactor: assigned.length, assigned };
    })
  );
  return [{ group: METADATA_TOPIC, name: "the metadata log", replicationFactor, assigned: null }, ...partitions];
}

function replicasByGroup({ topics, metadata }: BrokerNode): [string, Replica][] {
  const partitions = [...topics.values()].flatMap(({ entry, replicas }) =>
    replicas.map((replica): [string, Replica] => [partitionName(entry.topicId, replica.partition), replica])
  );
  return [[METADATA_TOPIC, metadata.replica], ...partitions];
}

/**
 * The ISR is not enough to decide whether a node can be stopped, because a follower stays in it for a while after its
 * disk has stalled. So each leader waits up to `statusCatchUpMsMax` for its followers to prove that they are current.
 */
export async function reportNode(node: BrokerNode): Promise<NodeReport> {
  const { id, platform: { clock } } = node;
  const startMs = clock.monotonicMs();
  const leaders = replicasByGroup(node).filter(([, { isLeader }]) => isLeader)
    .map(([group, replica]) => ({ group, replica, epoch: replica.epoch, committed: replica.highWatermark }));
  // This starts a round of heartbeats. The replies are checked below.
  for (const { replica } of leaders) replica.confirmLeadership?.()?.catch(() => {});
  const reportLeaders = (): LeaderReport[] =>
    leaders.flatMap(({ group, replica, epoch, committed }) => {
      if (!replica.isLeader || replica.epoch !== epoch) return [];
      const { followers = [], members, highWatermark } = replica;
      const elapsedMs = clock.monotonicMs() - startMs;
      const current = followers.filter(({ isInSync, lag, replyAgeMs = Infinity }) =>
        isInSync && highWatermark - lag >= committed && replyAgeMs < elapsedMs
      );
      const voters = members?.voters.map((voter) => voter.node) ?? [id];
      const caughtUp = current.map((follower) => follower.node);
      // The followers can commit records that the leader has not synced.
      if (voters.length === 1 || (replica.durableOffset ?? 0) >= committed) caughtUp.push(id);
      return [{ group, epoch, voters, isVoterSetCommitted: members?.isCommitted ?? true, caughtUp }];
    });
  const isUp = (other: NodeId): boolean => node.member?.view.isUp(other) ?? true;
  const isWaiting = ({ voters, caughtUp }: LeaderReport): boolean =>
    voters.some((voter) => isUp(voter) && !caughtUp.includes(voter));
  let led = reportLeaders();
  while (led.some(isWaiting) && !node.isClosing && clock.monotonicMs() - startMs < LIMITS.statusCatchUpMsMax) {
    await new Promise<void>((resolve) => void clock.after(LIMITS.raftTickMs, resolve));
    led = reportLeaders();
  }
  const impaired = replicasByGroup(node).filter(([, replica]) => describeReplicaProblem(replica, id, []).length > 0);
  const isStopping = node.member?.view.isEligibleLeader(id) === false;
  return {
    notReadyReasons: isStopping && node.isReady ? ["The broker is giving up its leaderships"] : node.notReadyReasons,
    down: node.member?.view.down.map((other) => other.id) ?? [],
    problems: replicaProblems(node),
    impaired: impaired.map(([group]) => group),
    led,
  };
}

/** Lists the problems of this node's replicas, including its replica of the metadata log. */
export function replicaProblems({ id, topics, metadata, member }: BrokerNode): readonly ReplicaProblem[] {
  const down = member?.view.down.map((node) => node.id) ?? [];
  const { replica, members } = metadata;
  const downVoters = down.filter((node) => members?.voters.some((voter) => voter.node === node) ?? true);
  // An observer of the metadata log has no vote by design.
  const isObserver = replica.quorumProblem === "no_voter" && replica.failure === null;
  return [
    ...isObserver ? [] : describeReplicaProblem(replica, id, downVoters),
    ...[...topics.values()].flatMap((topic) => describeProblems(topic, id, down)),
  ];
}

/** Fails with `not_leader` unless this node is the controller. */
export async function describeQuorum({ id, metadata: { replica }, platform }: BrokerNode): Promise<QuorumDescription> {
  await replica.confirmLeadership?.();
  assertLeads(replica);
  const { epoch, highWatermark, endOffset, followers = [], members } = replica;
  const nowMs = platform.clock.nowMs();
  const timeOf = (ageMs: number | undefined): number => ageMs === undefined ? -1 : Math.round(nowMs - ageMs);
  const replicas: QuorumReplica[] = [
    { node: id, endOffset, lastReplyMs: nowMs, caughtUpMs: nowMs },
    ...followers.map(({ node, lag, replyAgeMs, caughtUpAgeMs }) => ({
      node,
      endOffset: replyAgeMs === undefined ? -1 : highWatermark - lag,
      lastReplyMs: timeOf(replyAgeMs),
      caughtUpMs: timeOf(caughtUpAgeMs),
    })),
  ];
  const isVoter = ({ node }: QuorumReplica): boolean => members?.voters.some((voter) => voter.node === node) ?? true;
  const observers = replicas.filter((each) => !isVoter(each));
  return { leader: id, epoch, highWatermark, voters: replicas.filter(isVoter), observers };
}

/** The requests that every version serves. Both fail unless the node has caught up with the caller's metadata. */
export interface LegacyRequests {
  problems(): Promise<readonly ReplicaProblem[]>;
  partitions(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]>;
}

/**
 * Builds the report of node `id`, which runs a version without `reportNode`. Such a leader does not report its voters,
 * so a partition that it is reassigning is left out, and counts as having no leader.
 */
export async function reportLegacyNode(node: BrokerNode, id: NodeId, requests: LegacyRequests): Promise<NodeReport> {
  const topics = [...node.topics.values()];
  const names = topics.map(({ entry }) => entry.name);
  const before = await requests.partitions(names);
  await new Promise<void>((resolve) => void node.platform.clock.after(LIMITS.statusCatchUpMsMax, resolve));
  const [after, problems] = await Promise.all([requests.partitions(names), requests.problems()]);
  const led = topics.flatMap(({ entry: { name, topicId, assignment, moves }, replicas }, at) =>
    replicas.flatMap(({ partition, epoch }): LeaderReport[] => {
      const [first, last, voters] = [before[at]?.[partition], after[at]?.[partition], assignment![partition]!];
      const isLeader = voters.length === 1 ? node.leaderOf(name, partition) === id : last?.followers !== undefined;
      if (!isLeader || first === undefined || last === undefined || (moves.get(partition) ?? null) !== null) return [];
      const current = (last.followers ?? []).filter(({ lag }) => last.highWatermark - lag >= first.highWatermark);
      const caughtUp = [id, ...current.map((follower) => follower.node)];
      return [{ group: partitionName(topicId, partition), epoch, voters, isVoterSetCommitted: true, caughtUp }];
    })
  );
  const { controller, controllerEpoch: epoch, members } = node.metadata;
  if (controller === id && members !== null) {
    const voters = members.voters.map((voter) => voter.node);
    led.push({ group: METADATA_TOPIC, epoch, voters, isVoterSetCommitted: members.isCommitted, caughtUp: voters });
  }
  const impaired = problems.map(({ topic, partition }) =>
    topic === METADATA_TOPIC ? topic : partitionName(node.topics.get(topic)?.entry.topicId ?? topic, partition)
  );
  return { notReadyReasons: [], down: [], problems, impaired, led };
}
