/** A member with `group.protocol=classic`, with the eager or the cooperative (KIP-429) rebalance protocol. */
import type { ErrorCode } from "../../../../src/base/errors.ts";
import type { Dispatcher } from "../../../../src/broker/dispatcher.ts";
import { partitionOf, topicIdOf } from "../../../../src/coordinator/group/consumer/partition_keys.ts";
import {
  readAssignment,
  readOwnedPartitions,
  readSubscription,
  writeAssignment,
} from "../../../../src/coordinator/group/consumer_protocol.ts";
import type { JoinedMember, MemberIdentity, TopicPartition } from "../../../../src/coordinator/group/types.ts";
import { OFFSETS_TOPIC } from "../../../../src/metadata/internal_topics.ts";
import { consumerProtocolSubscription } from "../../../../src/schema/internal/consumer_protocol.ts";
import type { ClusterClient } from "../cluster_client.ts";
import type { NodeHost } from "../node_host.ts";
import { CONSUMER_SESSION_MS, CONSUMER_TOPICS, Member, REBALANCE_MS, type SimulatedGroup } from "./member.ts";

export class ClassicMember extends Member {
  readonly topics = CONSUMER_TOPICS.filter(() => this.random.chance(4, 5));
  readonly #isCooperative = this.random.chance(3, 4);
  /** A classic member knows topics by name. The model needs their ids. */
  readonly #names = new Map<string, string>();
  #identity: MemberIdentity;
  #mustJoin = true;

  constructor(client: ClusterClient, group: SimulatedGroup, instanceId: string | null) {
    super(client, group);
    this.#identity = { memberId: "", instanceId, generation: -1 };
  }

  protected async beat(): Promise<boolean> {
    if (!this.#mustJoin) {
      const sentMs = this.world.nowMs;
      const result = await this.#request(async ({ groups }) => ({
        error: await groups.heartbeat(this.group.groupId, this.#identity),
      }));
      if (result === null) return false;
      if (result.error === null || result.error === "rebalance_in_progress") this.renew(sentMs);
      if (result.error === null) return true;
      this.#onError(result.error);
    }
    // A cooperative member joins a second time after it has revoked partitions.
    return await this.#rejoin() && (!this.#mustJoin || await this.#rejoin());
  }

  /** A static member does not leave, so that its replacement keeps the partitions. */
  protected async leave(): Promise<void> {
    if (this.#identity.instanceId !== null) return;
    await this.request(async ({ groups }) => (await groups.leave(this.group.groupId, [this.#identity]))[0]!);
  }

  async #rejoin(): Promise<boolean> {
    const { world, group: { groupId } } = this;
    if (!this.#isCooperative) this.owned = new Set();
    const joined = await this.#request(({ groups }) =>
      groups.join(groupId, {
        ...this.#identity,
        clientId: this.name,
        clientHost: "/10.0.0.1",
        sessionTimeoutMs: CONSUMER_SESSION_MS,
        rebalanceTimeoutMs: REBALANCE_MS,
        protocolType: "consumer",
        protocols: [{ name: "sticky", metadata: this.#subscription() }],
        requiresKnownMemberId: true,
        supportsSkippingAssignment: true,
      })
    );
    if (joined?.error === "member_id_required") this.#identity = { ...this.#identity, memberId: joined.memberId };
    if (joined?.error !== null) return this.#onError(joined?.error);
    this.#identity = { ...this.#identity, memberId: joined.memberId, generation: joined.generation };
    world.probes.sometimes("a classic member joined a consumer group", joined.leader === "");

    const sentMs = world.nowMs;
    const synced = await this.#request(async (broker) => {
      const assignments = assignCooperatively(joined.skipAssignment ? [] : joined.members, broker);
      const request = { ...this.#identity, protocolType: null, protocolName: null, assignments };
      const { error, assignment } = await broker.groups.sync(groupId, request);
      return { error, keys: readAssignment(assignment)!.flatMap((partition) => this.#keyOf(partition, broker)) };
    });
    if (synced?.error !== null) return this.#onError(synced?.error);
    this.renew(sentMs, synced.keys);
    this.#mustJoin = this.owned.size > synced.keys.length;
    if (this.#mustJoin) await world.sleep(this.revocationMs());
    this.owned = new Set(synced.keys);
    return true;
  }

  #onError(error: ErrorCode | undefined): false {
    this.#mustJoin = true;
    if (error === "member_fenced") this.fatalError = error;
    if (error === "unknown_member") this.#identity = { ...this.#identity, memberId: "" };
    if (error === "unknown_member" || error === "illegal_generation") this.owned = new Set();
    return false;
  }

  #subscription(): Uint8Array {
    const ownedPartitions = [...this.owned].map((key) => (
      { topic: this.#names.get(topicIdOf(key))!, partitions: [partitionOf(key)] }
    ));
    return consumerProtocolSubscription.encodeVersioned({ topics: this.topics, ownedPartitions }, 1);
  }

  #keyOf({ topic, partition }: TopicPartition, broker: Dispatcher): string[] {
    const topicId = broker.describeTopic(topic)?.topicId;
    if (topicId === undefined) return [];
    this.#names.set(topicId, topic);
    return [`${topicId}:${partition}`];
  }

  /**
   * A deposed coordinator may respond for a classic group until it notices, as in Kafka: there, only commits are fenced.
   * Such a response proves nothing about the member's session, so it counts as lost. A consumer group has no such excuse.
   */
  #request<Result extends { readonly error: ErrorCode | null }>(
    work: (broker: Dispatcher) => Promise<Result>,
  ): Promise<Result | null> {
    const epochOf = ({ replicas }: NodeHost): number =>
      [...replicas.values()].find(({ place }) => place.topic === OFFSETS_TOPIC)?.policy.epoch ?? 0;
    return this.request(async (broker, host) => {
      const isDeposed = this.world.hosts.some((other) => epochOf(other) > epochOf(host));
      const group = await broker.groups.describe(this.group.groupId);
      const result = await work(broker);
      return isDeposed && (typeof group === "string" || group?.type !== "consumer") ? null : result;
    });
  }
}

/** The leader's assignor: round robin, except that a partition has no assignee while another member still owns it. */
function assignCooperatively(members: readonly JoinedMember[], broker: Dispatcher): Map<string, Uint8Array> {
  const assigned = new Map(members.map((member) => [member, [] as TopicPartition[]]));
  let turn = 0;
  for (const topic of CONSUMER_TOPICS) {
    const subscribers = members.filter(({ metadata }) => readSubscription(metadata)!.includes(topic));
    const count = subscribers.length === 0 ? 0 : broker.describeTopic(topic)?.partitions.length ?? 0;
    for (let partition = 0; partition < count; partition++) {
      const assignee = subscribers[turn++ % subscribers.length]!;
      const isHeld = members.some((member) =>
        member !== assignee &&
        readOwnedPartitions(member.metadata).some((owned) => owned.topic === topic && owned.partition === partition)
      );
      if (!isHeld) assigned.get(assignee)!.push({ topic, partition });
    }
  }
  return new Map([...assigned].map(([{ memberId }, partitions]) => [memberId, writeAssignment(partitions)]));
}
