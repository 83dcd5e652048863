/**
 * Members of one consumer group that join, receive assignments, commit and leave during faults. `GroupModel` checks
 * assignments (I29) and committed offsets (I30).
 */
import type { ErrorCode } from "../../../src/base/errors.ts";
import type { GroupsApi } from "../../../src/coordinator/group/groups_api.ts";
import {
  FailoverMembers,
  type MemberCalls,
  type MembersEnvironment,
} from "../../coordinator/group/failover_members.ts";
import { ClusterClient, LeaderSearch } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { failureOf } from "./sequenced_producer.ts";

export const SESSION_MS = 2_000;
const TICK_MS = 50;

export class GroupMembers implements MembersEnvironment<MemberCalls> {
  readonly random: MembersEnvironment["random"];
  readonly #client: ClusterClient;
  readonly #coordinator: LeaderSearch;
  readonly #members: FailoverMembers = new FailoverMembers(this, SESSION_MS);

  constructor(world: ClusterWorld) {
    this.#client = new ClusterClient(world, "members", false);
    this.#coordinator = new LeaderSearch(world.hosts, 0);
    this.random = this.#client.random;
  }

  get isOver(): boolean {
    return this.#client.world.isEnding;
  }

  /** Runs one member. After a request gets no response, it rejoins as a new member. */
  async run(name: string): Promise<void> {
    while (!this.isOver) await this.#members.run(name).catch(failureOf);
    this.#client.world.probes.sometimes("a group member committed", this.#members.seen.commits > 0);
  }

  pause(ticksMax: number): Promise<void> {
    return this.#client.world.sleep(1 + this.random.below(ticksMax * TICK_MS));
  }

  coordinator(): { readonly groups: MemberCalls } {
    return {
      groups: {
        join: (...args) => this.#request((groups) => groups.join(...args), ({ error }) => error),
        sync: (...args) => this.#request((groups) => groups.sync(...args)),
        heartbeat: (...args) => this.#request((groups) => groups.heartbeat(...args), (error) => error),
        leave: (...args) => this.#request((groups) => groups.leave(...args)),
        commitOffsets: (...args) => this.#request((groups) => groups.commitOffsets(...args)),
        fetchOffsets: (...args) => this.#request((groups) => groups.fetchOffsets(...args)),
      },
    };
  }

  /**
   * Sends a request to the presumed coordinator. If that node does not respond or returns `not_coordinator`, the next
   * request goes to another node.
   */
  async #request<Result>(
    request: (groups: GroupsApi) => Promise<Result>,
    errorOf?: (result: Result) => ErrorCode | null,
  ): Promise<Result> {
    const { host } = this.#coordinator;
    let isCoordinator = false;
    try {
      const result = await this.#client.call(host, ({ groups }) => request(groups));
      isCoordinator = errorOf?.(result) !== "not_coordinator";
      return result;
    } finally {
      if (!isCoordinator && this.#coordinator.host === host) this.#coordinator.next();
    }
  }
}
