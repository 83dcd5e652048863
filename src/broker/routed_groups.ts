import type { ErrorCode } from "../base/errors.ts";
import { type NodeId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { BrokerApi } from "./broker_api.ts";
import type {
  GroupDescription,
  GroupListing,
  JoinResult,
  LeaveOutcome,
  LeavingMember,
  MemberIdentity,
  SyncRequest,
  SyncResult,
  TopicPartition,
} from "../coordinator/group/types.ts";
import type {
  CommitOptions,
  CommitPartition,
  FetchedOffsets,
  FetchOffsetsOptions,
  GroupLag,
  GroupList,
  GroupsApi,
  JoinGroupRequest,
  PartitionOutcome,
} from "../coordinator/group/groups_api.ts";
import { withLeaderEndOffsets } from "../coordinator/group/lag.ts";
import type { LeasesApi, PendingLeases, TakeRequest } from "../coordinator/group/lease/leases_api.ts";
import type { Answer, Arguments, AskOptions, Forwarder, MethodName, RouteTarget } from "./forwarding/forwarder.ts";
import type { GroupMethod } from "./node_service.ts";

export interface RoutedGroupsOptions {
  /** This node's own. */
  readonly groups: GroupsApi;
  readonly calls: Forwarder;
  readonly broker: Pick<BrokerApi, "partitionStates">;
  /** The nodes that coordinate groups now; null in place of one that is not known. */
  readonly coordinators: () => ReadonlySet<NodeId | null>;
  readonly leaderOf: (partition: TopicPartition) => NodeId | null;
}

const REPEATABLE = { idempotent: true };
const ONCE = { idempotent: false };
/** Members wait for each other. A node that is gone ends the wait sooner. */
const FOR_OTHERS = { ...REPEATABLE, waitMs: LIMITS.groupSessionTimeoutMsMax };

/**
 * Groups for callers that know only one node: each call goes to the group's coordinator. Where none could be asked, it
 * fails with `not_leader` or `timed_out`, as calls of records do.
 */
export class RoutedGroups implements GroupsApi {
  readonly leases: LeasesApi;
  readonly #options: RoutedGroupsOptions;

  constructor(options: RoutedGroupsOptions) {
    this.#options = options;
    this.leases = {
      take: (groupId, request) => this.#take(groupId, request),
      change: (groupId, changes) => this.#ask(groupId, "changeLeases", [groupId, changes], REPEATABLE),
      retryDeadLetters: (groupId, topic, quotaOwner) =>
        this.#ask(groupId, "retryDeadLetters", [groupId, topic, quotaOwner], ONCE),
    };
  }

  prepare(groupId: string): Promise<ErrorCode | null> {
    return this.#options.groups.prepare(groupId);
  }

  coordinatorOf(groupId: string): NodeId | null {
    return this.#options.groups.coordinatorOf(groupId);
  }

  /** Each call waits by itself. */
  async whenLoaded(): Promise<void> {}

  join(groupId: string, request: JoinGroupRequest): Promise<JoinResult> {
    return this.#askGroup("join", [groupId, request], FOR_OTHERS);
  }

  sync(groupId: string, request: SyncRequest): Promise<SyncResult> {
    return this.#askGroup("sync", [groupId, request], FOR_OTHERS);
  }

  heartbeat(groupId: string, claim: MemberIdentity): Promise<ErrorCode | null> {
    return this.#askGroup("heartbeat", [groupId, claim], REPEATABLE);
  }

  leave(groupId: string, members: readonly LeavingMember[]): Promise<LeaveOutcome[]> {
    return this.#askGroup("leave", [groupId, members], ONCE);
  }

  commitOffsets(
    groupId: string,
    claim: MemberIdentity,
    partitions: readonly CommitPartition[],
    options?: CommitOptions,
  ): Promise<PartitionOutcome[]> {
    return this.#askGroup("commitOffsets", [groupId, claim, partitions, options], REPEATABLE);
  }

  fetchOffsets(
    groupId: string,
    partitions: readonly TopicPartition[] | null,
    options?: FetchOffsetsOptions,
  ): Promise<FetchedOffsets> {
    return this.#askGroup("fetchOffsets", [groupId, partitions, options ?? {}], REPEATABLE);
  }

  deleteOffsets(groupId: string, partitions: readonly TopicPartition[]): Promise<ErrorCode | PartitionOutcome[]> {
    return this.#askGroup("deleteOffsets", [groupId, partitions], REPEATABLE);
  }

  describe(groupId: string): Promise<ErrorCode | GroupDescription | null> {
    return this.#askGroup("describe", [groupId], REPEATABLE);
  }

  delete(groupId: string): Promise<ErrorCode | null> {
    return this.#askGroup("delete", [groupId], ONCE);
  }

  /** Of all coordinators. Without one of them some groups would be missing. */
  async list(): Promise<GroupList> {
    const { calls, coordinators } = this.#options;
    const found = new Map<string, GroupListing>();
    const lists = await Promise.all([...coordinators()].map(async (node): Promise<GroupList> => {
      if (node === null) return NO_LIST;
      return await calls.call(node, "listGroups", [], LIMITS.peerUpMsMax).result.catch(() => NO_LIST);
    }));
    for (const group of lists.flatMap(({ groups }) => groups)) found.set(group.groupId, group);
    const groups = [...found.values()].sort((left, right) => left.groupId < right.groupId ? -1 : 1);
    return { error: lists.find(({ error }) => error !== null)?.error ?? null, groups };
  }

  async lags(groupId: string): Promise<readonly GroupLag[]> {
    return await withLeaderEndOffsets(this.#options.broker, await this.#askGroup("lags", [groupId], REPEATABLE));
  }

  ownLags(): IterableIterator<GroupLag> {
    return this.#options.groups.ownLags();
  }

  get ownPositions(): number {
    return this.#options.groups.ownPositions;
  }

  async lagsMs(lags: readonly GroupLag[]): Promise<(number | null)[]> {
    const { calls, leaderOf } = this.#options;
    const found = new Map<string, number | null>();
    const byLeader = Map.groupBy(lags, leaderOf);
    await Promise.all([...byLeader].map(async ([leader, its]) => {
      if (leader === null) return;
      const read = await calls.call(leader, "lagsMs", [its], LIMITS.peerUpMsMax).result.catch(() => []);
      for (const [at, lag] of its.entries()) found.set(keyOf(lag), read[at] ?? null);
    }));
    return lags.map((lag) => found.get(keyOf(lag)) ?? null);
  }

  // -- Inside ---------------------------------------------------------------------------------------------------------

  #take(groupId: string, request: TakeRequest): PendingLeases {
    const options = { ...REPEATABLE, waitMs: request.waitMs };
    return this.#options.calls.askWaiting(this.#coordinatorOf(groupId), "takeLeases", [groupId, request], options);
  }

  #askGroup<Method extends GroupMethod>(
    method: Method,
    args: Parameters<GroupsApi[Method]>,
    options: AskOptions,
  ): Promise<Awaited<ReturnType<GroupsApi[Method]>>> {
    return this.#ask(args[0], "ofGroup", [method, args], options) as Promise<Awaited<ReturnType<GroupsApi[Method]>>>;
  }

  #ask<Method extends MethodName>(
    groupId: string,
    method: Method,
    args: Arguments<Method>,
    options: AskOptions,
  ): Promise<Answer<Method>> {
    return this.#options.calls.forward(this.#coordinatorOf(groupId), method, args, options);
  }

  #coordinatorOf(groupId: string): RouteTarget {
    const { groups } = this.#options;
    return { of: `Group ${JSON.stringify(groupId.slice(0, 100))}`, node: () => groups.coordinatorOf(groupId) };
  }
}

const NO_LIST: GroupList = { error: "coordinator_unavailable", groups: [] };

function keyOf({ groupId, topic, partition }: GroupLag): string {
  return `${partitionName(topic, partition)} ${groupId}`;
}
