/** Consumer group and cluster administration requests of the native protocol. */
import type { z } from "zod";
import type { NodeId, Offset, PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import {
  type BackupStatusReply,
  backupStatusReply,
  type BalanceReply,
  balanceReply,
  type ClusterStatusReply,
  clusterStatusReply,
} from "../../protocols/native/wire/cluster_messages.ts";
import {
  type CommitOffsetsReply,
  commitOffsetsReply,
  type CommittedOffsetsReply,
  committedOffsetsReply,
  deadLettersReply,
  type DescribeGroupReply,
  describeGroupReply,
  type DescribeQueueReply,
  describeQueueReply,
  type JoinGroupReply,
  joinGroupReply,
  type ListGroupsReply,
  listGroupsReply,
  syncGroupReply,
} from "../../protocols/native/wire/group_messages.ts";
import type { MessageName } from "../../protocols/native/wire/message_types.ts";
import type { Payload } from "../../protocols/native/wire/payload.ts";
import { emptyReply } from "../../protocols/native/wire/replies.ts";
/** How long a rebalance may wait for the slowest member: the default of Kafka's `max.poll.interval.ms`. */
const JOIN_WAIT_MS_MAX = 300_000;

/** Sends one request. `waitMs` is how long the broker may delay its reply, and is added to the request timeout. */
export type SendRequest = <Schema extends z.ZodType>(
  name: MessageName,
  request: Payload,
  schema: Schema,
  waitMs?: number,
) => Promise<z.output<Schema>>;

export interface PartitionName {
  readonly topic: string;
  readonly partition: PartitionId;
}

export interface JoinParameters {
  readonly group: string;
  /** The member id from a previous join. Omit it for a new member. */
  readonly memberId?: string;
  readonly topics: readonly string[];
  readonly sessionTimeoutMs: number;
  /** How long a rebalance waits for this member. */
  readonly rebalanceTimeoutMs: number;
}

/** A member id with its generation. */
export interface Membership {
  readonly group: string;
  readonly memberId: string;
  readonly generation: number;
}

export interface OffsetAndMetadata extends PartitionName {
  readonly offset: Offset;
  readonly metadata?: string;
}

export class GroupClient {
  readonly #request: SendRequest;

  constructor(request: SendRequest) {
    this.#request = request;
  }

  /** Joins the group. Resolves when all members have joined, which can take up to the longest rebalance timeout. */
  join(parameters: JoinParameters): Promise<JoinGroupReply> {
    const { topics, ...rest } = parameters;
    return this.#request("joinGroup", { ...rest, topics: [...topics] }, joinGroupReply, JOIN_WAIT_MS_MAX);
  }

  /** Returns this member's assignment. The group leader passes the assignments of all members. */
  async sync(
    { group, memberId, generation }: Membership,
    assignments: ReadonlyMap<string, readonly PartitionName[]> = new Map(),
  ): Promise<readonly PartitionName[]> {
    const list = [...assignments].map(([member, partitions]) => ({
      memberId: member,
      partitions: partitions.map(({ topic, partition }) => ({ topic, partition })),
    }));
    const request = { group, memberId, generation, assignments: list };
    return (await this.#request("syncGroup", request, syncGroupReply, JOIN_WAIT_MS_MAX)).partitions;
  }

  /** Rejects with `rebalance_in_progress` if the member must rejoin. */
  async heartbeat({ group, memberId, generation }: Membership): Promise<void> {
    await this.#request("groupHeartbeat", { group, memberId, generation }, emptyReply);
  }

  async leave(group: string, memberId: string): Promise<void> {
    await this.#request("leaveGroup", { group, memberId }, emptyReply);
  }

  /**
   * Commits offsets as `member`, or as an administrator without it. Each partition has its own result, and successful
   * commits are durable.
   */
  commit(
    group: string,
    offsets: readonly OffsetAndMetadata[],
    member?: Pick<Membership, "memberId" | "generation">,
  ): Promise<CommitOffsetsReply> {
    const list = offsets.map(({ topic, partition, offset, metadata }) => ({
      topic,
      partition,
      offset,
      ...(metadata === undefined ? {} : { metadata }),
    }));
    const identity = member === undefined ? {} : { memberId: member.memberId, generation: member.generation };
    return this.#request("commitOffsets", { group, ...identity, offsets: list }, commitOffsetsReply);
  }

  /** Returns the group's committed offsets. */
  async committed(group: string): Promise<CommittedOffsetsReply["offsets"]> {
    return (await this.#request("committedOffsets", { group }, committedOffsetsReply)).offsets;
  }

  async list(): Promise<ListGroupsReply["groups"]> {
    return (await this.#request("listGroups", {}, listGroupsReply)).groups;
  }

  describe(group: string): Promise<DescribeGroupReply> {
    return this.#request("describeGroup", { group }, describeGroupReply);
  }

  /** Returns null if the group does not exist or is not a queue. */
  async describeQueue(group: string): Promise<DescribeQueueReply["queue"]> {
    return (await this.#request("describeQueue", { group }, describeQueueReply)).queue;
  }

  async setPaused(group: string, paused: boolean): Promise<void> {
    await this.#request("pauseQueue", { group, paused }, emptyReply);
  }

  /** Delivers the dead letters of a topic to the group again, and returns their count. */
  async redriveDeadLetters(group: string, topic: string): Promise<number> {
    return (await this.#request("redriveDeadLetters", { group, topic }, deadLettersReply)).records;
  }

  /** Discards the group's dead letters of a topic, and returns their count. */
  async purgeDeadLetters(group: string, topic: string): Promise<number> {
    return (await this.#request("purgeDeadLetters", { group, topic }, deadLettersReply)).records;
  }

  async delete(group: string): Promise<void> {
    await this.#request("deleteGroup", { group }, emptyReply);
  }
}

/** Inspects the cluster and changes its membership and replica placement. */
export class ClusterAdmin {
  readonly #request: SendRequest;

  constructor(request: SendRequest) {
    this.#request = request;
  }

  status(): Promise<ClusterStatusReply> {
    return this.#request("clusterStatus", {}, clusterStatusReply);
  }

  /** Returns how far the object store is behind. With `upload`, the nodes also start uploading everything. */
  backupStatus(upload: boolean): Promise<BackupStatusReply> {
    return this.#request("backupStatus", { upload }, backupStatusReply);
  }

  /**
   * Starts removing a node. The removal is complete when `status` no longer lists it. Rejects with `invalid_parameter`
   * if the node cannot be removed. `throttle` limits all reassignments, in bytes per second and node; 0 removes the limit.
   */
  async removeNode(node: NodeId, throttle?: number): Promise<void> {
    await this.#request("removeNode", { node, throttle }, emptyReply, LIMITS.forwardTimeoutMs);
  }

  /** Cancels the removal of a node. Rejects with `invalid_parameter` if it has been removed or is being replaced. */
  async cancelRemoval(node: NodeId): Promise<void> {
    await this.#request("cancelRemoval", { node }, emptyReply, LIMITS.forwardTimeoutMs);
  }

  /** Declares a node lost, so that it can never rejoin. Rejects with `invalid_parameter` if it is up. */
  async fenceNode(node: NodeId): Promise<void> {
    await this.#request("fenceNode", { node }, emptyReply, LIMITS.forwardTimeoutMs);
  }

  /** Returns the reassignments that balance the partitions, and starts them unless `dryRun` is true. */
  async balance(dryRun: boolean, throttle?: number): Promise<BalanceReply["moves"]> {
    return (await this.#request("balance", { dryRun, throttle }, balanceReply, LIMITS.forwardTimeoutMs)).moves;
  }
}
