/** Group members that behave like real clients during coordinator failovers. A model checks every response. */
import {
  readAssignment,
  writeAssignment,
  writeSubscription,
} from "../../../src/coordinator/group/consumer_protocol.ts";
import type { JoinResult } from "../../../src/coordinator/group/types.ts";
import type { GroupsApi } from "../../../src/coordinator/group/groups_api.ts";
import type { SeededRandom } from "../../seeded_random.ts";
import { GROUP, GROUP_PARTITIONS, GROUP_TOPIC, GroupModel } from "../../simulation/group_model.ts";

export type MemberCalls = Pick<GroupsApi, "join" | "sync" | "heartbeat" | "leave" | "commitOffsets" | "fetchOffsets">;

/** The environment in which the members run. */
export interface MembersEnvironment<Groups = GroupsApi> {
  readonly random: Pick<SeededRandom, "below">;
  /** Set when the members must stop. */
  readonly isOver: boolean;
  /** Waits for up to `turnsMax` event-loop ticks, or until the run ends. */
  pause(turnsMax: number): Promise<void>;
  /** The node that a member currently believes is the coordinator. */
  coordinator(): { readonly groups: Groups };
}

const FENCING_ERRORS: ReadonlySet<string | null> = new Set(["unknown_member", "illegal_generation", "member_fenced"]);

export class FailoverMembers {
  readonly #env: MembersEnvironment<MemberCalls>;
  readonly #sessionMs: number;
  readonly #model = new GroupModel();
  readonly seen = { generations: 0, commits: 0, moved: 0 };

  constructor(env: MembersEnvironment<MemberCalls>, sessionMs: number) {
    this.#env = env;
    this.#sessionMs = sessionMs;
  }

  async run(name: string): Promise<void> {
    let memberId = "";
    while (!this.#env.isOver) {
      await this.#env.pause(10);
      const joined = await this.#join(memberId);
      if (joined.error === "not_coordinator") this.seen.moved += 1;
      if (FENCING_ERRORS.has(joined.error)) memberId = "";
      if (joined.error !== null) continue;
      memberId = joined.memberId;
      const partitions = await this.#sync(name, joined);
      if (partitions !== null) await this.#consume(joined, partitions);
      if (this.#env.random.below(4) > 0) continue;
      await this.#env.coordinator().groups.leave(GROUP, [{ memberId, instanceId: null }]);
      memberId = "";
    }
  }

  /** Fetches a committed offset and checks it against the model. */
  async fetchCommitted(partition: number): Promise<number | null> {
    const before = this.#model.snapshot;
    const { error, offsets } = await this.#env.coordinator().groups.fetchOffsets(GROUP, [{
      topic: GROUP_TOPIC,
      partition,
    }]);
    if (error !== null) return null;
    const offset = offsets[0]!.committed?.offset ?? null;
    this.#model.onOffsetFetched(partition, offset, before);
    return offset ?? 0;
  }

  #join(memberId: string): Promise<JoinResult> {
    return this.#env.coordinator().groups.join(GROUP, {
      memberId,
      instanceId: null,
      clientId: "client",
      clientHost: "/127.0.0.1",
      sessionTimeoutMs: this.#sessionMs,
      rebalanceTimeoutMs: this.#sessionMs,
      protocolType: "consumer",
      protocols: [{ name: "range", metadata: writeSubscription([GROUP_TOPIC]) }],
      requiresKnownMemberId: false,
      supportsSkippingAssignment: true,
    });
  }

  /** Returns the member's assigned partitions, or null if SyncGroup failed and the member must rejoin. */
  async #sync(name: string, { memberId, generation, members }: JoinResult): Promise<readonly number[] | null> {
    const before = this.#model.snapshot;
    const owned = new Map(members.map((member, at) => [member.memberId, partitionsOf(at, members.length)]));
    const assignments = new Map(
      [...owned].map(([id, own]) => [id, writeAssignment(own.map((partition) => ({ topic: GROUP_TOPIC, partition })))]),
    );
    const identity = { memberId, instanceId: null, generation, protocolType: null, protocolName: null };
    const synced = await this.#env.coordinator().groups.sync(GROUP, { ...identity, assignments });
    if (synced.error !== null) return null;
    const partitions = (readAssignment(synced.assignment) ?? []).map(({ partition }) => partition);
    this.#model.onAssigned(`${name} ${memberId}`, generation, partitions, before);
    this.seen.generations += 1;
    return partitions;
  }

  async #consume({ memberId, generation }: JoinResult, partitions: readonly number[]): Promise<void> {
    const { random } = this.#env;
    const identity = { memberId, instanceId: null, generation };
    for (let steps = random.below(20); steps > 0 && !this.#env.isOver; steps--) {
      await this.#env.pause(6);
      const error = await this.#env.coordinator().groups.heartbeat(GROUP, identity);
      // The new coordinator may still be loading, so retry.
      if (error === "coordinator_loading" || error === "not_coordinator") continue;
      if (error !== null) return;
      const partition = partitions[random.below(partitions.length)];
      if (partition === undefined) continue;
      const committed = await this.fetchCommitted(partition);
      if (committed === null) continue;
      const before = this.#model.snapshot;
      this.#model.onCommitSent(partition, committed + 1);
      const commit = { topic: GROUP_TOPIC, partition, offset: committed + 1, leaderEpoch: -1, metadata: "" };
      const [outcome] = await this.#env.coordinator().groups.commitOffsets(GROUP, identity, [commit]);
      if (outcome!.error !== null) continue;
      this.#model.onCommitAcknowledged(partition, committed + 1, generation, before);
      this.seen.commits += 1;
    }
  }
}

function partitionsOf(member: number, members: number): number[] {
  return Array.from({ length: GROUP_PARTITIONS }, (_, at) => at).filter((at) => at % members === member);
}
