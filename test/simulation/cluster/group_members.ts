/** Members of one group join, get partitions, commit and leave while things go wrong. `GroupModel` checks I29 and I30. */
import type { ErrorCode } from "../../../src/base/errors.ts";
import type { GroupsApi } from "../../../src/coordinator/group/groups_api.ts";
import { type MemberCalls, type MembersWorld, MovingMembers } from "../../coordinator/group/failover_members.ts";
import { ClusterClient, LeaderSearch } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { failureOf } from "./sequenced_producer.ts";

export const SESSION_MS = 2_000;
const TURN_MS = 50;

export class GroupMembers implements MembersWorld<MemberCalls> {
  readonly random: MembersWorld["random"];
  readonly #client: ClusterClient;
  readonly #coordinator: LeaderSearch;
  readonly #members: MovingMembers = new MovingMembers(this, SESSION_MS);

  constructor(world: ClusterWorld) {
    this.#client = new ClusterClient(world, "members", false);
    this.#coordinator = new LeaderSearch(world.hosts, 0);
    this.random = this.#client.random;
  }

  get isOver(): boolean {
    return this.#client.world.isEnding;
  }

  /** One member. After a request without an answer it begins again, as a new one. */
  async run(name: string): Promise<void> {
    while (!this.isOver) await this.#members.run(name).catch(failureOf);
    this.#client.world.probes.sometimes("a member of a group committed", this.#members.seen.commits > 0);
  }

  pause(turnsMax: number): Promise<void> {
    return this.#client.world.sleep(1 + this.random.below(turnsMax * TURN_MS));
  }

  coordinator(): { readonly groups: MemberCalls } {
    return {
      groups: {
        join: (...args) => this.#ask((groups) => groups.join(...args), ({ error }) => error),
        sync: (...args) => this.#ask((groups) => groups.sync(...args)),
        heartbeat: (...args) => this.#ask((groups) => groups.heartbeat(...args), (error) => error),
        leave: (...args) => this.#ask((groups) => groups.leave(...args)),
        commitOffsets: (...args) => this.#ask((groups) => groups.commitOffsets(...args)),
        fetchOffsets: (...args) => this.#ask((groups) => groups.fetchOffsets(...args)),
      },
    };
  }

  /** The next request goes to another node when this one does not answer, or says that it is not the coordinator. */
  async #ask<Answer>(
    question: (groups: GroupsApi) => Promise<Answer>,
    errorOf?: (answer: Answer) => ErrorCode | null,
  ): Promise<Answer> {
    const { host } = this.#coordinator;
    let isCoordinator = false;
    try {
      const answer = await this.#client.call(host, ({ groups }) => question(groups));
      isCoordinator = errorOf?.(answer) !== "not_coordinator";
      return answer;
    } finally {
      if (!isCoordinator && this.#coordinator.host === host) this.#coordinator.next();
    }
  }
}
