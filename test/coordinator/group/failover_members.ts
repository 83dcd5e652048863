/** Members of a group that do what clients do while its coordinator moves, and a model of what they may be told. */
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

/** Where the members are. */
export interface MembersWorld<Groups = GroupsApi> {
  readonly random: Pick<SeededRandom, "below">;
  /** Members end what they do. */
  readonly isOver: boolean;
  /** For a few turns of the event loop, or until the end. */
  pause(turnsMax: number): Promise<void>;
  /** Whom a member holds for the coordinator. */
  coordinator(): { readonly groups: Groups };
}

const GONE: ReadonlySet<string | null> = new Set(["unknown_member", "illegal_generation", "member_fenced"]);

export class MovingMembers {
  readonly #world: MembersWorld<MemberCalls>;
  readonly #sessionMs: number;
  readonly #model = new GroupModel();
  readonly seen = { generations: 0, commits: 0, moved: 0 };

  constructor(world: MembersWorld<MemberCalls>, sessionMs: number) {
    this.#world = world;
    this.#sessionMs = sessionMs;
  }

  async run(name: string): Promise<void> {
    let memberId = "";
    while (!this.#world.isOver) {
      await this.#world.pause(10);
      const joined = await this.#join(memberId);
      if (joined.error === "not_coordinator") this.seen.moved += 1;
      if (GONE.has(joined.error)) memberId = "";
      if (joined.error !== null) continue;
      memberId = joined.memberId;
      const partitions = await this.#sync(name, joined);
      if (partitions !== null) await this.#read(joined, partitions);
      if (this.#world.random.below(4) > 0) continue;
      await this.#world.coordinator().groups.leave(GROUP, [{ memberId, instanceId: null }]);
      memberId = "";
    }
  }

  /** What is committed is what a reader may see. */
  async show(partition: number): Promise<number | null> {
    const before = this.#model.moment;
    const { error, offsets } = await this.#world.coordinator().groups.fetchOffsets(GROUP, [{
      topic: GROUP_TOPIC,
      partition,
    }]);
    if (error !== null) return null;
    const offset = offsets[0]!.committed?.offset ?? null;
    this.#model.show(partition, offset, before);
    return offset ?? 0;
  }

  #join(memberId: string): Promise<JoinResult> {
    return this.#world.coordinator().groups.join(GROUP, {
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

  /** The member's partitions, or null without any: then it joins again. */
  async #sync(name: string, { memberId, generation, members }: JoinResult): Promise<readonly number[] | null> {
    const before = this.#model.moment;
    const owned = new Map(members.map((member, at) => [member.memberId, partitionsOf(at, members.length)]));
    const assignments = new Map(
      [...owned].map(([id, own]) => [id, writeAssignment(own.map((partition) => ({ topic: GROUP_TOPIC, partition })))]),
    );
    const claim = { memberId, instanceId: null, generation, protocolType: null, protocolName: null };
    const synced = await this.#world.coordinator().groups.sync(GROUP, { ...claim, assignments });
    if (synced.error !== null) return null;
    const partitions = (readAssignment(synced.assignment) ?? []).map(({ partition }) => partition);
    this.#model.own(`${name} ${memberId}`, generation, partitions, before);
    this.seen.generations += 1;
    return partitions;
  }

  async #read({ memberId, generation }: JoinResult, partitions: readonly number[]): Promise<void> {
    const { random } = this.#world;
    const claim = { memberId, instanceId: null, generation };
    for (let steps = random.below(20); steps > 0 && !this.#world.isOver; steps--) {
      await this.#world.pause(6);
      const error = await this.#world.coordinator().groups.heartbeat(GROUP, claim);
      // A new coordinator may still read: the member goes on.
      if (error === "coordinator_loading" || error === "not_coordinator") continue;
      if (error !== null) return;
      const partition = partitions[random.below(partitions.length)];
      if (partition === undefined) continue;
      const shown = await this.show(partition);
      if (shown === null) continue;
      const before = this.#model.moment;
      this.#model.ask(partition, shown + 1);
      const position = { topic: GROUP_TOPIC, partition, offset: shown + 1, leaderEpoch: -1, metadata: "" };
      const [outcome] = await this.#world.coordinator().groups.commitOffsets(GROUP, claim, [position]);
      if (outcome!.error !== null) continue;
      this.#model.acknowledge(partition, shown + 1, generation, before);
      this.seen.commits += 1;
    }
  }
}

function partitionsOf(member: number, members: number): number[] {
  return Array.from({ length: GROUP_PARTITIONS }, (_, at) => at).filter((at) => at % members === member);
}
