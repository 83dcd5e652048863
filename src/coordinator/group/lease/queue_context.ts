/** What the queue services share: access to a group's state machine, to its owner and to the logs that it reads. */
import { SentinelError } from "../../../base/errors.ts";
import type { Owner } from "../../../base/fair_share.ts";
import { type Offset, partitionName } from "../../../base/ids.ts";
import type { TxnRef } from "../../../base/transaction.ts";
import type { Replica } from "../../../cluster/replica.ts";
import type { TopicRegistry } from "../../../partitions/topic_registry.ts";
import type {
  BrokerCounters,
  CreateTopicOptions,
  ProduceOptions,
  ProduceOutcome,
  ProducerRecord,
  TopicChange,
} from "../../../partitions/types.ts";
import type { Clock } from "../../../platform/clock.ts";
import type { Compression } from "../../../platform/compression.ts";
import type { Random } from "../../../platform/random.ts";
import type { Authorizer } from "../../../security/authorizer.ts";
import type { Identity } from "../../../security/identity.ts";
import { leaderLogs, type PartitionClient, type ReadableLog } from "../../runtime/partition_client.ts";
import type { Group } from "../group.ts";
import type { GroupCoordinator } from "../group_coordinator.ts";
import type { GroupStateMachine } from "../group_state_machine.ts";
import type { GroupLag } from "../groups_api.ts";
import { groupError, type Now, type TopicPartition } from "../types.ts";
import type { GroupLeases } from "./group_leases.ts";
import type { LeaseAck } from "./types.ts";

/** The broker's operations that background work calls with the owner's ACLs and quotas. */
export interface OwnerApi {
  readonly authorizer: Authorizer;
  produceRecords(topic: string, records: readonly ProducerRecord[], options: ProduceOptions): Promise<ProduceOutcome[]>;
  createTopic(name: string, options: CreateTopicOptions): Promise<unknown>;
  alterTopic(name: string, change: TopicChange): Promise<unknown>;
}

export interface QueueOptions {
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly random: Random;
  readonly compression: Compression;
  readonly coordinator: GroupCoordinator;
  readonly counters: BrokerCounters;
  readonly partitionClient: () => PartitionClient;
  readonly actAs: (owner: Identity) => OwnerApi;
  /** See `GroupsApi.lagsMs`. Asks the partition leaders. */
  readonly leaderLagsMs: (lags: readonly GroupLag[]) => Promise<(number | null)[]>;
  /** Resolves when the group's coordinator is no longer loading. */
  readonly whenLoaded: (groupId: string) => Promise<void>;
  readonly onError: (error: SentinelError) => void;
}

/** A partition with its leader's log. The offsets of a log on another node are a snapshot. */
export interface Target extends TopicPartition {
  readonly topicId: string;
  readonly isReplicated: boolean;
  readonly log: ReadableLog;
}

/** One group in one instance of its state machine. A successor has different state, so work must not span both. */
export class QueueHandle {
  readonly options: QueueOptions;
  readonly machine: GroupStateMachine;
  readonly groupId: string;

  constructor(options: QueueOptions, machine: GroupStateMachine, groupId: string) {
    this.options = options;
    this.machine = machine;
    this.groupId = groupId;
  }

  /** Waits for the group's coordinator to load. */
  static async open(options: QueueOptions, groupId: string): Promise<QueueHandle> {
    await options.whenLoaded(groupId);
    const machine = options.coordinator.of(groupId);
    if (typeof machine === "string") throw groupError(machine, groupId);
    return new QueueHandle(options, machine, groupId);
  }

  get group(): Group | undefined {
    return this.machine.get(this.groupId);
  }

  get leases(): GroupLeases | undefined {
    return this.group?.leases;
  }

  get now(): Now {
    return this.machine.now;
  }

  /** The quoted group id, for messages. */
  get name(): string {
    return JSON.stringify(this.groupId.slice(0, 100));
  }

  /** Throws `unknown_group` unless workers have polled the group or it has settings. */
  mustBeQueue(): GroupLeases {
    if (this.machine.isUnloaded) throw groupError("not_coordinator", this.groupId);
    const { leases } = this;
    if (leases !== undefined && !leases.isEmpty) return leases;
    if (leases === undefined) throw groupError("unknown_group", this.groupId);
    throw new SentinelError("inconsistent_group_protocol", `Group ${this.name} is a consumer group, not a queue`);
  }

  /** Throws if the group cannot serve leases, for example because it has members or its offsets are being reset. */
  assertLeasable(): void {
    if (this.machine.isUnloaded) throw groupError("not_coordinator", this.groupId);
    const { group } = this;
    const rejection = group?.validateLeaseRequest() ?? null;
    if (group === undefined || rejection === null) return;
    if (rejection !== "inconsistent_group_protocol") throw groupError(rejection, this.groupId);
    const { state, members } = group.describe(this.now);
    const holders = `${members.length} Kafka protocol member${members.length === 1 ? "" : "s"} (${state})`;
    const detail = `Group ${this.name} is in use by ${holders}: stop them, or use another group for leases`;
    throw new SentinelError(rejection, detail);
  }

  /**
   * Runs `operation` on the group immediately, creating the group if needed. Resolves after it has responded to
   * `requestId`, normally through `GroupLeases.commit`. `operation` must not throw.
   */
  async submit(
    operation: (leases: GroupLeases, requestId: number, now: Now) => void,
    chargedTo: Owner = null,
  ): Promise<void> {
    this.assertLeasable();
    const { error } = await this.machine.change(
      this.groupId,
      true,
      (group, requestId, now) => operation(group.leases, requestId, now),
      chargedTo,
    );
    if (error !== null) throw groupError(error, this.groupId);
  }

  /** Runs `mutate` immediately, and resolves with its result once all changes so far are durable. */
  async commit<Result>(mutate: (leases: GroupLeases, now: Now) => Result, chargedTo: Owner = null): Promise<Result> {
    let result: Result;
    await this.submit((leases, requestId, now) => {
      result = mutate(leases, now);
      leases.commit(requestId, now);
    }, chargedTo);
    return result!;
  }

  /** See `GroupLeases.pin`. Throws `lease_fenced` with the index of the first acknowledgment that cannot be pinned. */
  async pin(ref: TxnRef, acks: readonly LeaseAck[]): Promise<void> {
    let fenced: number | null = 0;
    await this.submit((leases, requestId, now) => fenced = leases.pin(ref, acks, requestId, now));
    if (fenced === null) return;
    const { claim } = acks[fenced]!;
    if (claim !== null && this.leases?.partitionOf(claim)?.hasPinsOf(claim) === true) {
      const detail = `Another transaction is acknowledging records of the lease of acks[${fenced}]. Retry`;
      throw new SentinelError("request_in_flight", detail);
    }
    const detail = `The lease of acks[${fenced}] no longer holds its records, which are finished or were given to ` +
      "another worker. This request wrote nothing";
    throw new SentinelError("lease_fenced", detail, { details: { ack: fenced } });
  }

  /** Returns the broker as the group's owner sees it. */
  asOwner(): OwnerApi {
    const owner = this.leases?.queue?.owner ?? null;
    if (owner !== null) return this.options.actAs(owner);
    const detail = "The group has no owner: store its settings, or poll it with a token that is not minted";
    throw new SentinelError("forbidden_group", detail);
  }

  /** The partitions of the topics that exist. */
  replicas(names: readonly string[]): Replica[] {
    return [...new Set(names)].flatMap((name) => this.options.topics.get(name)?.replicas ?? []);
  }

  async targets(replicas: readonly Replica[]): Promise<Target[]> {
    const { topics } = this.options;
    const topicIds = replicas.map(({ topic }) => topics.get(topic)?.entry.topicId);
    const logs = await leaderLogs(this.options.partitionClient(), replicas);
    return logs.flatMap((log, at): Target[] => {
      const { topic, partition } = log;
      const entry = topics.get(topic)?.entry;
      if (entry === undefined || entry.topicId !== topicIds[at]) return [];
      const isReplicated = (entry.assignment?.[partition]?.length ?? 1) > 1;
      return [{ topic, partition, topicId: entry.topicId, isReplicated, log }];
    });
  }

  /** Whether the target's topic has not been deleted since it was looked up. */
  isCurrent({ topic, topicId }: Target): boolean {
    return this.options.topics.get(topic)?.entry.topicId === topicId;
  }

  /** Counts and logs the unfinished records that the log no longer has. The caller commits the change. */
  expireBelowStart(leases: GroupLeases, target: Target, now: Now): void {
    const { topic, partition, log } = target;
    if (log.failure !== null) return;
    const count = leases.expireBelow(target, log.startOffset, now);
    if (count === 0) return;
    const detail =
      `Group ${this.name} lost ${count} unfinished offsets of ${partitionName(topic, partition)}, because ` +
      `the log now starts at offset ${log.startOffset}. Raise the topic's retention, or set retainUnfinished`;
    this.options.onError(new SentinelError("offset_out_of_range", detail));
  }
}

/** Whether a replicated log's high watermark has yet to reach `end`. Such a log never loses committed records. */
export function isBehind({ isReplicated, log }: Target, end: Offset): boolean {
  return isReplicated && log.visibleHighWatermark < end;
}
