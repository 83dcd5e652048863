/** Consumer group operations for crash scenarios. Each is recorded in the ledger. */
import { writeAssignment, writeSubscription } from "../../src/coordinator/group/consumer_protocol.ts";
import type { MemberIdentity } from "../../src/coordinator/group/types.ts";
import { BrokerScript } from "./broker_script.ts";
import type { CommitRequested } from "./ledger.ts";

const NO_MEMBER: MemberIdentity = { memberId: "", instanceId: null, generation: -1 };

export class GroupScript extends BrokerScript {
  /**
   * Joins as the only member and takes every partition of `topic`. The response is sent once the assignment is stored.
   */
  async join(
    group: string,
    topic: string,
    partitions: number,
    instanceId: string | null = null,
  ): Promise<MemberIdentity> {
    const joined = await this.broker.groups.join(group, {
      memberId: "",
      instanceId,
      clientId: "crash",
      clientHost: "/127.0.0.1",
      sessionTimeoutMs: 1_800_000,
      rebalanceTimeoutMs: 60_000,
      protocolType: "consumer",
      protocols: [{ name: "range", metadata: writeSubscription([topic]) }],
      requiresKnownMemberId: false,
      supportsSkippingAssignment: true,
    });
    if (joined.error !== null) throw new Error(`JoinGroup failed for ${group}: ${joined.error}`);
    const { memberId, generation } = joined;
    const assigned = Array.from({ length: partitions }, (_, partition) => ({ topic, partition }));
    const synced = await this.broker.groups.sync(group, {
      memberId,
      instanceId,
      generation,
      protocolType: "consumer",
      protocolName: "range",
      assignments: new Map(joined.skipAssignment ? [] : [[memberId, writeAssignment(assigned)]]),
    });
    if (synced.error !== null) throw new Error(`SyncGroup failed for ${group}: ${synced.error}`);
    this.ledger.push({ kind: "generation reported", group, generation });
    return { memberId, instanceId, generation };
  }

  async leave(group: string, { memberId, instanceId }: MemberIdentity): Promise<void> {
    const [outcome] = await this.broker.groups.leave(group, [{ memberId, instanceId }]);
    if (outcome!.error !== null) throw new Error(`LeaveGroup failed for ${group}: ${outcome!.error}`);
  }

  /**
   * Commits one offset per partition of a topic, and fetches the offsets while the commit is in flight and afterwards.
   */
  async commit(
    group: string,
    topic: string,
    offsets: readonly number[],
    member: MemberIdentity = NO_MEMBER,
  ): Promise<void> {
    const request = offsets.map((offset, partition): CommitRequested => ({
      kind: "commit requested",
      group,
      place: `${topic}-${partition}`,
      offset,
    }));
    this.ledger.push(...request);
    const committing = this.broker.groups.commitOffsets(
      group,
      member,
      offsets.map((offset, partition) => ({ topic, partition, offset, leaderEpoch: -1, metadata: "" })),
    );
    await this.fetchOffsets(group, topic, offsets.length);
    const outcomes = await committing;
    const failed = outcomes.find(({ error }) => error !== null);
    if (failed !== undefined) throw new Error(`OffsetCommit failed for ${group}: ${failed.error}`);
    this.ledger.push(...request.map((each) => ({ kind: "commit done", request: each }) as const));
    await this.fetchOffsets(group, topic, offsets.length);
  }

  /**
   * Fetches the committed offsets and records them in the ledger, because a fetched offset must never be rolled back.
   */
  async fetchOffsets(group: string, topic: string, partitions: number): Promise<void> {
    const wanted = Array.from({ length: partitions }, (_, partition) => ({ topic, partition }));
    const { offsets } = await this.broker.groups.fetchOffsets(group, wanted);
    for (const { partition, committed } of offsets) {
      const place = `${topic}-${partition}`;
      this.ledger.push({ kind: "commit reported", group, place, offset: committed?.offset ?? null });
    }
  }

  async deleteGroup(group: string, topic: string, partitions: number): Promise<void> {
    const request = Array.from({ length: partitions }, (_, partition): CommitRequested => ({
      kind: "commit requested",
      group,
      place: `${topic}-${partition}`,
      offset: null,
    }));
    this.ledger.push(...request);
    const error = await this.broker.groups.delete(group);
    if (error !== null) throw new Error(`DeleteGroups failed for ${group}: ${error}`);
    this.ledger.push(...request.map((each) => ({ kind: "commit done", request: each }) as const));
  }
}
