/** Implements `GroupsApi` for the protocol handlers, on top of the group coordinator and the topic registry. */
import { asSentinelError, type ErrorCode, type SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { TxnOutcome, TxnRef } from "../../base/transaction.ts";
import type { Settings } from "../../base/settings.ts";
import { utf8Bytes } from "../../bytes/utf8.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import type { Random } from "../../platform/random.ts";
import { LeaseService } from "./lease/lease_service.ts";
import { QueueHandle, type QueueOptions } from "./lease/queue_context.ts";
import { QueueService } from "./lease/queue_service.ts";
import type { LeaseAck } from "./lease/types.ts";
import type { LeasesApi } from "./lease/leases_api.ts";
import type { TopicRegistry } from "../../partitions/topic_registry.ts";
import type { LeaderLookup } from "../runtime/coordinator_runtime.ts";
import { CONSUMER_PROTOCOL_TYPE } from "./consumer_protocol.ts";
import { GroupCoordinator } from "./group_coordinator.ts";
import type { GroupStateMachine } from "./group_state_machine.ts";
import { GroupTransactions, type TransactionClient, type TxnClaim } from "./group_transactions.ts";
import { addedWeight } from "./group_offsets.ts";
import type { Group } from "./group.ts";
import {
  type CommittedOffset,
  type GroupDescription,
  groupError,
  joinFailure,
  type JoinResult,
  type LeaveOutcome,
  type LeavingMember,
  type MemberIdentity,
  type OffsetToCommit,
  type SettingsPolicy,
  syncFailure,
  type SyncRequest,
  type SyncResult,
  type TopicPartition,
} from "./types.ts";
import type {
  CommitOptions,
  CommitPartition,
  FetchedOffset,
  FetchedOffsets,
  FetchOffsetsOptions,
  GroupLag,
  GroupList,
  GroupsApi,
  GroupSummary,
  JoinGroupRequest,
  PartitionOutcome,
} from "./groups_api.ts";
import { TimeLag } from "./lag.ts";
import { validateHeartbeat } from "./consumer/heartbeats.ts";
import { TopicPatterns, type TopicPatternsOptions, type TopicViewer } from "./consumer/topic_patterns.ts";
import {
  type ConsumerHeartbeat,
  type ConsumerHeartbeatResult,
  heartbeatFailure,
  JOIN_EPOCH,
  type RegexMatches,
  type TopicCatalog,
} from "./consumer/types.ts";

export interface GroupServiceOptions
  extends
    Pick<QueueOptions, "partitionClient" | "counters" | "actAs" | "leaderLagsMs">,
    Pick<TopicPatternsOptions, "regex" | "aclVersion"> {
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly random: Random;
  readonly compression: Compression;
  readonly settings: Settings;
  readonly transactionClient: TransactionClient;
  readonly onError: (error: SentinelError) => void;
}

export class GroupService implements GroupsApi {
  readonly queues: QueueService;
  readonly #options: GroupServiceOptions;
  readonly #coordinator: GroupCoordinator;
  readonly #timeLag: TimeLag;
  readonly #queueOptions: QueueOptions;
  readonly #transactions: GroupTransactions;
  readonly #leaseService: LeaseService;
  readonly #patterns: TopicPatterns;
  readonly #catalog: TopicCatalog & { version: number };
  #topicCreation: Promise<ErrorCode | null> | null = null;
  #cancelExpiry: Cancel | null = null;

  constructor(options: GroupServiceOptions) {
    this.#options = options;
    const { topics, clock, settings } = options;
    this.#timeLag = new TimeLag(topics, clock);
    this.#patterns = new TopicPatterns(options);
    this.#catalog = { version: 0, get: (name) => topics.get(name)?.entry, nameOf: (topicId) => topics.nameOf(topicId) };
    this.#coordinator = new GroupCoordinator({
      ...options,
      catalog: this.#catalog,
      partitions: settings.offsetsTopicPartitions,
      isTopicDeleted: ({ topic, topicId }) =>
        topicId === null ? topics.isStandalone && topics.get(topic) === undefined : topics.nameOf(topicId) === null,
      confirmDeletedTopics: (topicIds) => topics.confirmDeleted(topicIds),
      onLoaded: (machine) => this.queues.onLoaded(machine),
    });
    const coordinator = this.#coordinator;
    this.#transactions = new GroupTransactions(coordinator, options.transactionClient);
    const queueOptions: QueueOptions = { ...options, coordinator, whenLoaded: (groupId) => this.whenLoaded(groupId) };
    this.#queueOptions = queueOptions;
    this.#leaseService = new LeaseService(queueOptions);
    this.queues = new QueueService(queueOptions, this.#leaseService);
  }

  get leases(): LeasesApi {
    return this.#leaseService;
  }

  /** Called at startup, after the topics are open. Loads the groups in the background if the offsets topic exists. */
  open(): void {
    const { topics } = this.#options;
    this.#coordinator.open();
    // Offsets of a deleted topic must not apply to a new topic with the same name.
    topics.onChange.add((name) => {
      this.#catalog.version += 1;
      this.#patterns.onTopicChanged(name);
      if (topics.get(name) === undefined) this.#coordinator.onTopicDeleted(name);
      this.#leaseService.onTopicChanged(name);
      this.queues.onTopicChanged(name);
    });
    this.#scheduleExpiry();
  }

  async prepare(groupId: string): Promise<ErrorCode | null> {
    if (!this.#coordinator.isOpen) {
      const error = await this.#ensureOffsetsTopic();
      if (error !== null) return error;
    }
    const machine = this.#coordinator.of(groupId);
    return typeof machine === "string" ? machine : null;
  }

  coordinatorOf(groupId: string, leaderOf?: LeaderLookup): NodeId | null {
    return this.#coordinator.coordinatorOf(groupId, leaderOf);
  }

  async whenLoaded(groupId: string): Promise<void> {
    if (await this.prepare(groupId) === "coordinator_loading") await this.#coordinator.whenLoaded();
  }

  async join(groupId: string, request: JoinGroupRequest): Promise<JoinResult> {
    const preparing = this.#prepareOnce(groupId);
    if (preparing !== null) await preparing;
    if (this.#isConsumerGroup(groupId)) await this.#coordinator.confirm(groupId);
    const machine = this.#coordinator.of(groupId);
    return typeof machine === "string" ? joinFailure(machine, request.memberId) : await machine.join(groupId, request);
  }

  async sync(groupId: string, request: SyncRequest): Promise<SyncResult> {
    const preparing = this.#prepareOnce(groupId);
    if (preparing !== null) await preparing;
    if (this.#isConsumerGroup(groupId)) await this.#coordinator.confirm(groupId);
    const machine = this.#coordinator.of(groupId);
    return typeof machine === "string" ? syncFailure(machine) : await machine.sync(groupId, request);
  }

  async heartbeat(groupId: string, identity: MemberIdentity): Promise<ErrorCode | null> {
    if (this.#isConsumerGroup(groupId)) await this.#coordinator.confirm(groupId);
    const machine = this.#coordinator.of(groupId);
    return typeof machine === "string" ? machine : machine.heartbeat(groupId, identity);
  }

  async leave(groupId: string, members: readonly LeavingMember[]): Promise<LeaveOutcome[]> {
    const machine = this.#coordinator.of(groupId);
    if (typeof machine !== "string") return machine.leave(groupId, members);
    return members.map((member) => ({ ...member, error: machine }));
  }

  async consumerHeartbeat(
    groupId: string,
    request: ConsumerHeartbeat,
    viewer?: TopicViewer,
  ): Promise<ConsumerHeartbeatResult> {
    const invalid = validateHeartbeat(request);
    if (invalid !== null) return invalid;
    const preparing = this.#prepareOnce(groupId);
    if (preparing !== null) await preparing;
    let matches: RegexMatches | null;
    try {
      matches = await this.#prepareHeartbeat(groupId, request, viewer ?? null);
    } catch (thrown) {
      const { code, message } = asSentinelError(thrown);
      if (code === "internal") throw thrown;
      return heartbeatFailure(code === "invalid_regular_expression" ? code : "coordinator_unavailable", message);
    }
    // Most heartbeats append nothing, so a deposed coordinator could otherwise return an outdated assignment.
    await this.#coordinator.confirm(groupId);
    const machine = this.#coordinator.of(groupId);
    if (typeof machine === "string") return heartbeatFailure(machine);
    return await machine.consumerHeartbeat(groupId, request, matches);
  }

  async commitOffsets(
    groupId: string,
    identity: MemberIdentity,
    partitions: readonly CommitPartition[],
    options: CommitOptions = {},
  ): Promise<PartitionOutcome[]> {
    const preparing = this.#prepareOnce(groupId);
    if (preparing !== null) await preparing;
    return await this.#commit(this.#coordinator.of(groupId), groupId, identity, partitions, options, null);
  }

  async commitTransactionalOffsets(
    groupId: string,
    identity: MemberIdentity,
    partitions: readonly CommitPartition[],
    transaction: TxnClaim,
    options: CommitOptions = {},
  ): Promise<PartitionOutcome[]> {
    if (partitions.length === 0) return [];
    await this.#prepareOnce(groupId);
    const machine = this.#coordinator.of(groupId);
    const commit = (ref: TxnRef) => this.#commit(machine, groupId, identity, partitions, options, ref);
    const result = typeof machine === "string"
      ? machine
      : await this.#transactions.whenVerified(groupId, transaction, commit);
    return typeof result === "string"
      ? partitions.map(({ topic, partition }) => ({ topic, partition, error: result }))
      : result;
  }

  /** Validates the offsets, and stores them as committed, or as pending in the transaction `ref`. */
  async #commit(
    machine: GroupStateMachine | ErrorCode,
    groupId: string,
    identity: MemberIdentity,
    partitions: readonly CommitPartition[],
    options: CommitOptions,
    ref: TxnRef | null,
  ): Promise<PartitionOutcome[]> {
    const group = this.#coordinator.get(groupId);
    const nowMs = this.#options.clock.nowMs();
    const { retentionMs = -1, owner = null } = options;
    let weight = 0;
    const outcomes: { topic: string; partition: number; error: ErrorCode | null }[] = [];
    const valid: OffsetToCommit[] = [];
    for (const requested of partitions) {
      const { topic, partition, offset, leaderEpoch, metadata } = requested;
      const added = addedWeight(ref === null ? group?.offsets : undefined, requested);
      const error = typeof machine === "string" ? machine : this.#validateCommit(requested) ??
        (added > 0 && machine.checkOffsetCapacity(groupId, owner, weight + added) !== null
          ? "coordinator_unavailable"
          : null);
      outcomes.push({ topic, partition, error });
      if (error !== null) continue;
      weight += added;
      valid.push({
        topic,
        partition,
        committed: {
          offset,
          leaderEpoch,
          metadata,
          commitTimestampMs: nowMs,
          // The record of a negative offset has no field for its own expiry.
          expireTimestampMs: retentionMs < 0 || offset < 0
            ? -1
            : Math.min(nowMs + retentionMs, Number.MAX_SAFE_INTEGER),
          topicId: this.#options.topics.get(topic)?.entry.topicId ?? null,
        },
      });
    }
    if (typeof machine === "string") return outcomes;
    const request = { ...identity, offsets: valid };
    // Only a commit without a generation may create the group. If a member commits, its group must already exist.
    const result = await machine.change(
      groupId,
      identity.generation < 0,
      (each, requestId, now) =>
        ref === null ? each.commit(request, requestId, now) : each.commitTransactional(ref, request, requestId, now),
      owner,
    );
    return outcomes.map((outcome) => outcome.error === null ? { ...outcome, error: result.error } : outcome);
  }

  /** Applies a transaction's outcome to the group. Idempotent. Resolves after fsync, or throws. */
  async completeTransaction(groupId: string, ref: TxnRef, outcome: TxnOutcome): Promise<void> {
    await this.whenLoaded(groupId);
    const machine = this.#coordinator.of(groupId);
    const completed = this.#transactions.complete(groupId, ref, outcome);
    // The next record of a partition or key may now be available, or the lease may expire.
    if (typeof machine !== "string" && machine.get(groupId)?.leases.isEmpty === false) {
      this.#leaseService.wake(groupId);
      this.#leaseService.timers.schedule(new QueueHandle(this.#queueOptions, machine, groupId));
    }
    await completed;
  }

  /**
   * Pins the acknowledged records until the transaction ends. Idempotent. Resolves after fsync, or throws `lease_fenced`
   * and pins nothing.
   */
  async pinLeases(groupId: string, transaction: TxnClaim, acks: readonly LeaseAck[]): Promise<void> {
    const queue = await QueueHandle.open(this.#queueOptions, groupId);
    const error = await this.#transactions.whenVerified(groupId, transaction, (ref) => queue.pin(ref, acks));
    if (error !== undefined) throw groupError(error, groupId);
  }

  async fetchOffsets(
    groupId: string,
    partitions: readonly TopicPartition[] | null,
    { includeNegative = false, requireStable = false, member }: FetchOffsetsOptions = {},
  ): Promise<FetchedOffsets> {
    await this.#coordinator.confirm(groupId);
    const machine = this.#stateMachineFor(groupId);
    if (typeof machine === "string") return { error: machine, offsets: [] };
    const group = machine?.get(groupId);
    if (group?.invalidRecords.isEmpty === false) return { error: "coordinator_unavailable", offsets: [] };
    const error = member && group?.consumerGroup?.validateOffsetFetch(member.memberId, member.epoch);
    if (error != null) return { error, offsets: [] };
    const isVisible = ({ offset }: CommittedOffset): boolean => includeNegative || offset >= 0;
    const checkStable = (fetched: FetchedOffset): FetchedOffset =>
      requireStable && group?.pending.isStable(fetched) === false
        ? { ...fetched, committed: null, error: "unstable_offset_commit" }
        : fetched;
    if (partitions !== null) {
      const offsets = partitions.map(({ topic, partition }) => {
        const committed = group?.offsets.get(topic, partition) ?? null;
        return { topic, partition, committed: committed !== null && isVisible(committed) ? committed : null };
      });
      return { error: null, offsets: offsets.map(checkStable) };
    }
    const all = [...group?.offsets.committed() ?? []];
    return {
      error: null,
      offsets: all.filter(({ committed }) => isVisible(committed)).sort(byPartition).map(checkStable),
    };
  }

  async deleteOffsets(
    groupId: string,
    partitions: readonly TopicPartition[],
  ): Promise<ErrorCode | PartitionOutcome[]> {
    const machine = this.#stateMachineFor(groupId);
    if (typeof machine === "string") return machine;
    const group = machine?.get(groupId);
    if (machine === null || group === undefined || group.state === "Dead") return "unknown_group";
    if (group.state !== "Empty" && group.membership.protocolType !== CONSUMER_PROTOCOL_TYPE) return "group_not_empty";
    const outcomes = partitions.map(({ topic, partition }): PartitionOutcome => {
      if (!this.#hasPartition(topic, partition)) return { topic, partition, error: "unknown_partition" };
      return {
        topic,
        partition,
        error: group.isSubscribedTo(topic, machine.now) ? "group_subscribed" : null,
      };
    });
    const deletable = outcomes.filter(({ error }) => error === null);
    const result = await machine.change(groupId, false, (each, requestId) => each.deleteOffsets(deletable, requestId));
    return outcomes.map((outcome) => outcome.error === null ? { ...outcome, error: result.error } : outcome);
  }

  async list(): Promise<GroupList> {
    if (this.#coordinator.isLoading) return { error: "coordinator_loading", groups: [] };
    const groups = [...this.#coordinator.machines()].flatMap((machine) =>
      [...machine.groups()].map((group) => group.listing(machine.now))
    );
    return { error: null, groups: groups.sort((left, right) => compareStrings(left.groupId, right.groupId)) };
  }

  async describe(groupId: string): Promise<ErrorCode | GroupDescription | null> {
    const machine = this.#stateMachineFor(groupId);
    if (machine === null || typeof machine === "string") return machine;
    const group = machine.get(groupId);
    return group === undefined || group.state === "Dead" ? null : group.describe(machine.now);
  }

  describeConsumerGroup(groupId: string): Promise<ErrorCode | GroupDescription | null> {
    return this.describe(groupId);
  }

  async delete(groupId: string, settingsPolicy?: SettingsPolicy): Promise<ErrorCode | null> {
    const machine = this.#stateMachineFor(groupId);
    if (typeof machine === "string") return machine;
    if (machine === null) return "unknown_group";
    const result = await machine.change(
      groupId,
      false,
      (group, requestId, now) => group.delete(requestId, now, settingsPolicy),
    );
    this.queues.onChanged(machine, groupId);
    return result.error;
  }

  async lags(groupId: string): Promise<readonly GroupLag[]> {
    const group = this.#coordinator.get(groupId);
    if (group === undefined) return [];
    return [...this.#lagsOf(group, [...group.offsets.committed()].sort(byPartition))];
  }

  *ownLags(): IterableIterator<GroupLag> {
    for (const group of this.#coordinator.groups()) yield* this.#lagsOf(group, group.offsets.committed());
  }

  *ownGroups(): IterableIterator<GroupSummary> {
    for (const { groupId, isQueue, membership: { type, memberCount, generation } } of this.#coordinator.groups()) {
      if (!isQueue) yield { groupId, type, members: memberCount, generation };
    }
  }

  get ownOffsetCount(): number {
    return this.#coordinator.totals.committedOffsets;
  }

  lagsMs(lags: readonly GroupLag[]): Promise<(number | null)[]> {
    return this.#timeLag.read(lags);
  }

  /** Completes all waiting requests. Called at the start of shutdown. */
  stop(): void {
    this.#cancelExpiry?.();
    this.#leaseService.stop();
    this.queues.stop();
    this.#coordinator.stop();
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  /** Does the asynchronous part of a heartbeat, and returns the matches of the member's pattern if it has one. */
  async #prepareHeartbeat(
    groupId: string,
    request: ConsumerHeartbeat,
    viewer: TopicViewer | null,
  ): Promise<RegexMatches | null> {
    const { memberId, memberEpoch, topicRegex, owner = null } = request;
    const machine = this.#coordinator.of(groupId);
    if (typeof machine === "string" || memberEpoch < JOIN_EPOCH) return null;
    const group = machine.get(groupId);
    const isJoin = memberEpoch === JOIN_EPOCH;
    // A conversion drops the assigned partitions that this node does not know, so its metadata must be current.
    if (isJoin && group?.membership.type === "classic" && group.membership.memberCount > 0) {
      await this.#options.topics.calls?.passBarrier();
    }
    const regex = topicRegex ?? (isJoin ? null : group?.consumerGroup?.regexOf(memberId));
    return regex ? { regex, topics: await this.#patterns.resolve(regex, viewer, owner) } : null;
  }

  #isConsumerGroup(groupId: string): boolean {
    return this.#coordinator.get(groupId)?.membership.type === "consumer";
  }

  *#lagsOf({ groupId, offsets, leases }: Group, commits: Iterable<OffsetToCommit>): IterableIterator<GroupLag> {
    for (const { topic, partition, committed } of commits) {
      const replica = this.#options.topics.get(topic)?.replicas[partition];
      const leased = leases.partitionOf({ topic, partition });
      if (replica === undefined || committed.offset < 0 || leased?.redrive !== undefined) continue;
      const end = replica.visibleHighWatermark;
      const { offset } = committed;
      const advancedMs = offsets.advancedMs(topic, partition);
      const finished = leased === undefined ? 0 : leased.next - leased.unfinished - offset;
      const lag = Math.max(0, end - offset - finished);
      yield { groupId, topic, partition, offset, end, lag, advancedMs, ...(finished > 0 ? { finished } : {}) };
    }
  }

  /**
   * Returns null once the offsets topic exists, so that callers skip the `await` and requests stay in arrival order.
   */
  #prepareOnce(groupId: string): Promise<ErrorCode | null> | null {
    return this.#coordinator.isOpen ? null : this.prepare(groupId);
  }

  #ensureOffsetsTopic(): Promise<ErrorCode | null> {
    this.#topicCreation ??= this.#createOffsetsTopic();
    return this.#topicCreation;
  }

  async #createOffsetsTopic(): Promise<ErrorCode | null> {
    try {
      await this.#coordinator.prepare();
      return null;
    } catch (thrown) {
      this.#options.onError(asSentinelError(thrown));
      this.#topicCreation = null;
      return "coordinator_unavailable";
    }
  }

  /** Returns the group's state machine, an error if this node cannot serve it, or null if no group ever existed. */
  #stateMachineFor(groupId: string): GroupStateMachine | ErrorCode | null {
    if (this.#coordinator.isOpen) return this.#coordinator.of(groupId);
    if (groupId === "") return "invalid_group_id";
    // After a crash, a cluster node may not have the offsets topic in its metadata yet.
    return this.#options.topics.isStandalone ? null : "not_coordinator";
  }

  #scheduleExpiry(): void {
    this.#cancelExpiry = this.#options.clock.after(this.#options.settings.offsetsExpiryCheckMs, () => {
      for (const machine of this.#coordinator.machines()) machine.expire();
      void this.queues.sweep();
      void this.#transactions.sweep();
      this.#scheduleExpiry();
    });
  }

  #validateCommit({ topic, partition, offset, metadata }: CommitPartition): ErrorCode | null {
    if (!this.#hasPartition(topic, partition)) return "unknown_partition";
    // UTF-8 cannot encode a lone surrogate, so the metadata would change at the next load.
    if (!metadata.isWellFormed()) return "invalid_parameter";
    if (utf8Bytes(metadata) > LIMITS.offsetMetadataBytesMax) return "offset_metadata_too_large";
    return Number.isSafeInteger(offset) ? null : "invalid_parameter";
  }

  #hasPartition(topic: string, partition: number): boolean {
    return this.#options.topics.get(topic)?.replicas[partition] !== undefined;
  }
}

function byPartition(left: TopicPartition, right: TopicPartition): number {
  return compareStrings(left.topic, right.topic) || left.partition - right.partition;
}

function compareStrings(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0;
}
