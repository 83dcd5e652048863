/** Consumer groups as one caller may use them. Refusals are values in the answers, as all faults of groups are. */
import type { ErrorCode, SentinelError } from "../base/errors.ts";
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
import {
  type GroupDescription,
  joinFailure,
  type JoinResult,
  type LeaveOutcome,
  type LeavingMember,
  type MemberIdentity,
  syncFailure,
  type SyncRequest,
  type SyncResult,
  type TopicPartition,
} from "../coordinator/group/types.ts";
import { deadLetterTopic } from "../coordinator/group/lease/dead_letters.ts";
import type { AcquiredLease, LeasesApi, QuotaOwner } from "../coordinator/group/lease/leases_api.ts";
import type { NodeId } from "../base/ids.ts";
import type { Operation } from "../base/acl_rule.ts";
import { recordBytes } from "../records/build_batch.ts";
import { type ClientQuota, metered, sum } from "../security/quotas.ts";
import { authorizationError, type Authorizer } from "../security/authorizer.ts";

/** The caller as a producer: moving dead letters produces records on its behalf. */
export interface ProducerAccess {
  readonly quotaOwner: QuotaOwner | null;
  mayCreate(topic: string): boolean;
  /** Returns why the caller may not produce to the topic, creating it if necessary, or null. */
  authorize(topic: string): SentinelError | null;
}

/** Each method has its rule here; see `AuthorizedBroker`. */
export class AuthorizedGroups implements GroupsApi {
  readonly #groups: GroupsApi;
  readonly #rights: Authorizer;
  readonly leases: LeasesApi;

  constructor(groups: GroupsApi, rights: Authorizer, allowance: ClientQuota, producer: ProducerAccess) {
    this.#groups = groups;
    this.#rights = rights;
    const { quotaOwner } = producer;
    const authorizeDeadLetters = (groupId: string, topics: readonly string[]): SentinelError | null =>
      topics.map((topic) => producer.authorize(deadLetterTopic(topic, groupId))).find((each) => each !== null) ?? null;
    this.leases = {
      take: (groupId, request) => {
        const { topics, mode, attemptsMax } = request;
        // In ordered mode, a record that cannot be moved would block its partition, so reject the request up front.
        // In share mode it only waits for a worker that may move it.
        const refused = this.#leasesRefusal(groupId, "read", topics) ??
          authorizeDeadLetters(groupId, mode === "ordered" && attemptsMax !== null ? topics : []);
        if (refused !== null) return { result: Promise.reject(refused), cancel: () => {} };
        const writable = topics.map((topic) => deadLetterTopic(topic, groupId))
          .filter((topic) => this.#mayUse("write", topic));
        const caller = { writable, creatable: writable.filter(producer.mayCreate), quotaOwner };
        const bytesOf = (leases: readonly AcquiredLease[]): number =>
          sum(leases.flatMap(({ records }) => records.map((record) => recordBytes(record, 0, 0))));
        return metered(allowance, () => groups.leases.take(groupId, { ...request, caller }), bytesOf);
      },
      change: async (groupId, changes) => {
        const dead = changes.flatMap((change) =>
          change.kind === "nack" && change.isDead ? change.claim?.topic ?? [] : []
        );
        const refused = this.#leasesRefusal(groupId, "read", []) ?? authorizeDeadLetters(groupId, dead);
        if (refused !== null) throw refused;
        return await groups.leases.change(groupId, changes);
      },
      retryDeadLetters: async (groupId, topic) => {
        // A retry fetches the dead letters, produces them to their topic, and then deletes them.
        const source = [deadLetterTopic(topic, groupId)];
        const refused = this.#leasesRefusal(groupId, "write", [topic]) ??
          this.#leasesRefusal(groupId, "read", source) ?? this.#leasesRefusal(groupId, "delete", source);
        if (refused !== null) throw refused;
        return await groups.leases.retryDeadLetters(groupId, topic, quotaOwner);
      },
    };
  }

  async prepare(groupId: string): Promise<ErrorCode | null> {
    return this.#fault("describe", groupId) ?? await this.#groups.prepare(groupId);
  }

  coordinatorOf(groupId: string): NodeId | null {
    if (this.#fault("describe", groupId) !== null) throw authorizationError(this.#rights, "describe", "group", groupId);
    return this.#groups.coordinatorOf(groupId);
  }

  async whenLoaded(groupId: string): Promise<void> {
    if (this.#fault("describe", groupId) !== null) throw authorizationError(this.#rights, "describe", "group", groupId);
    await this.#groups.whenLoaded(groupId);
  }

  join(groupId: string, request: JoinGroupRequest): Promise<JoinResult> {
    const fault = this.#fault("read", groupId);
    return fault === null ? this.#groups.join(groupId, request) : Promise.resolve(joinFailure(fault, request.memberId));
  }

  sync(groupId: string, request: SyncRequest): Promise<SyncResult> {
    const fault = this.#fault("read", groupId);
    return fault === null ? this.#groups.sync(groupId, request) : Promise.resolve(syncFailure(fault));
  }

  async heartbeat(groupId: string, claim: MemberIdentity): Promise<ErrorCode | null> {
    return this.#fault("read", groupId) ?? await this.#groups.heartbeat(groupId, claim);
  }

  async leave(groupId: string, members: readonly LeavingMember[]): Promise<LeaveOutcome[]> {
    const error = this.#fault("read", groupId);
    return error === null ? await this.#groups.leave(groupId, members) : members.map((each) => ({ ...each, error }));
  }

  async commitOffsets(
    groupId: string,
    claim: MemberIdentity,
    partitions: readonly CommitPartition[],
    options?: CommitOptions,
  ): Promise<PartitionOutcome[]> {
    const fault = this.#fault("read", groupId);
    if (fault !== null) return partitions.map(({ topic, partition }) => ({ topic, partition, error: fault }));
    const allowed = partitions.filter(({ topic }) => this.#mayUse("read", topic));
    const outcomes = await this.#groups.commitOffsets(groupId, claim, allowed, options);
    return allowed.length === partitions.length ? outcomes : withRefused(partitions, allowed, outcomes);
  }

  async fetchOffsets(
    groupId: string,
    partitions: readonly TopicPartition[] | null,
    options?: FetchOffsetsOptions,
  ): Promise<FetchedOffsets> {
    const error = this.#fault("describe", groupId);
    if (error !== null) return { error, offsets: [] };
    const fetched = await this.#groups.fetchOffsets(groupId, partitions, options);
    const offsets = partitions === null
      ? fetched.offsets.filter(({ topic }) => this.#mayUse("describe", topic))
      : fetched.offsets.map((each) =>
        this.#mayUse("describe", each.topic) ? each : { ...each, committed: null, error: "forbidden_topic" as const }
      );
    return { ...fetched, offsets };
  }

  async deleteOffsets(
    groupId: string,
    partitions: readonly TopicPartition[],
  ): Promise<ErrorCode | PartitionOutcome[]> {
    const fault = this.#fault("delete", groupId);
    if (fault !== null) return fault;
    const allowed = partitions.filter(({ topic }) => this.#mayUse("read", topic));
    const outcomes = await this.#groups.deleteOffsets(groupId, allowed);
    if (typeof outcomes === "string" || allowed.length === partitions.length) return outcomes;
    return withRefused(partitions, allowed, outcomes);
  }

  async list(): Promise<GroupList> {
    const { error, groups } = await this.#groups.list();
    return { error, groups: groups.filter(({ groupId }) => this.#rights.allows("describe", "group", groupId)) };
  }

  async describe(groupId: string): Promise<ErrorCode | GroupDescription | null> {
    return this.#fault("describe", groupId) ?? await this.#groups.describe(groupId);
  }

  async delete(groupId: string): Promise<ErrorCode | null> {
    return this.#fault("delete", groupId) ?? await this.#groups.delete(groupId);
  }

  async lags(groupId: string): Promise<readonly GroupLag[]> {
    return (await this.#groups.lags(groupId)).filter((lag) => this.#mayKnow(lag));
  }

  *ownLags(): IterableIterator<GroupLag> {
    for (const lag of this.#groups.ownLags()) if (this.#mayKnow(lag)) yield lag;
  }

  /** A number that says nothing of who reads what. */
  get ownPositions(): number {
    return this.#groups.ownPositions;
  }

  async lagsMs(lags: readonly GroupLag[]): Promise<(number | null)[]> {
    const mayKnow = lags.map((lag) => this.#mayKnow(lag));
    if (!mayKnow.includes(true)) return lags.map(() => null);
    const found = (await this.#groups.lagsMs(lags.filter((_, at) => mayKnow[at]))).values();
    return mayKnow.map((isKnown) => (isKnown ? found.next().value! : null));
  }

  #mayKnow({ groupId, topic }: GroupLag): boolean {
    return this.#rights.allows("describe", "group", groupId) && this.#mayUse("describe", topic);
  }

  /** Workers need what members need: to read the group, and to use its topics. */
  #leasesRefusal(groupId: string, operation: Operation, topics: readonly string[]): SentinelError | null {
    if (!this.#rights.allows("read", "group", groupId)) {
      return authorizationError(this.#rights, "read", "group", groupId);
    }
    const refused = topics.find((topic) => !this.#mayUse(operation, topic));
    return refused === undefined ? null : authorizationError(this.#rights, operation, "topic", refused);
  }

  #fault(operation: Operation, groupId: string): ErrorCode | null {
    if (this.#rights.allows(operation, "group", groupId)) return null;
    return this.#rights.end()?.code ?? "forbidden_group";
  }

  #mayUse(operation: Operation, topic: string): boolean {
    return this.#rights.allows(operation, "topic", topic);
  }
}

/** The outcomes of all partitions in their order, of which the coordinator saw only those that are `allowed`. */
function withRefused(
  partitions: readonly TopicPartition[],
  allowed: readonly TopicPartition[],
  outcomes: readonly PartitionOutcome[],
): PartitionOutcome[] {
  const seen = new Map(allowed.map((partition, at) => [partition, outcomes[at]!]));
  return partitions.map((each) =>
    seen.get(each) ?? { topic: each.topic, partition: each.partition, error: "forbidden_topic" }
  );
}
