/** Drives one `Group` with ConsumerGroupHeartbeat and classic requests. Its log holds encoded records. */
import { ok } from "node:assert/strict";
import type { ErrorCode } from "../../../../src/base/errors.ts";
import { formatUuid } from "../../../../src/base/ids.ts";
import { settingsWith } from "../../../../src/base/settings.ts";
import { byTopicName, keysOf } from "../../../../src/coordinator/group/consumer/partition_keys.ts";
import type {
  ConsumerHeartbeat,
  TopicIdPartitions,
  TopicMetadata,
} from "../../../../src/coordinator/group/consumer/types.ts";
import { readAssignment, writeAssignment } from "../../../../src/coordinator/group/consumer_protocol.ts";
import { emptyTotals, Group } from "../../../../src/coordinator/group/group.ts";
import {
  decodeGroupRecord,
  type EncodedGroupRecord,
  encodeGroupRecord,
} from "../../../../src/coordinator/group/group_records.ts";
import type {
  CommitRequest,
  GroupRecord,
  GroupResult,
  GroupSettings,
  JoinRequest,
  Now,
  TopicPartition,
} from "../../../../src/coordinator/group/types.ts";
import { consumerProtocolSubscription } from "../../../../src/schema/internal/consumer_protocol.ts";
import { heartbeatRequest, joinRequest } from "./heartbeat_requests.ts";

type LoggedRecord = EncodedGroupRecord & { readonly timestampMs?: number };

export const partitionsOf = (...partitions: number[]): TopicPartition[] =>
  partitions.map((partition) => ({ topic: "t", partition }));

/** A commit of one partition of `t`, at time 0. */
export function commitRequest(memberId: string, generation: number, partition: number): CommitRequest {
  const committed = {
    offset: 0,
    leaderEpoch: -1,
    metadata: "",
    commitTimestampMs: 0,
    expireTimestampMs: -1,
    topicId: null,
  };
  return { memberId, instanceId: null, generation, offsets: [{ topic: "t", partition, committed }] };
}

export class ConsumerHarness {
  group: Group;
  readonly log: LoggedRecord[] = [];
  readonly topics = new Map<string, TopicMetadata>();
  /** The responses by request id. */
  readonly results = new Map<number, GroupResult>();
  /** While set, appends stay in flight. */
  isStalled = false;
  hasCapacity = true;
  nowMs = 0;
  readonly #settings: GroupSettings;
  readonly #inFlight: { write: number; records: readonly GroupRecord[] }[] = [];
  readonly #catalog = {
    version: 0,
    get: (name: string) => this.topics.get(name),
    nameOf: (id: string) => [...this.topics.values()].find(({ topicId }) => topicId === id)?.name ?? null,
  };
  #nextId = 1;

  /** Starts with a topic `t` of four partitions. */
  constructor(settings: Partial<GroupSettings> = {}) {
    this.#settings = settingsWith({
      groupConsumerAssignmentIntervalMs: 0,
      groupInitialRebalanceDelayMs: 0,
      ...settings,
    });
    this.group = this.#newGroup();
    this.setTopic("t", 4);
  }

  get now(): Now {
    return { monotonicMs: this.nowMs, wallMs: this.nowMs };
  }

  /** Creates a topic or changes its partition count. */
  setTopic(name: string, partitions: number): void {
    const topicId = this.topics.get(name)?.topicId ?? formatUuid(new Uint8Array(16).fill(this.#nextId++));
    this.topics.set(name, { name, topicId, partitions });
    this.#catalog.version += 1;
  }

  owned(...partitions: number[]): { owned: TopicIdPartitions[] } {
    return { owned: [{ topicId: this.topics.get("t")!.topicId, partitions }] };
  }

  join(memberId: string, fields: Partial<ConsumerHeartbeat> = {}): string {
    return this.format(this.send(joinRequest(memberId, fields)));
  }

  beat(memberId: string, epoch: number, fields: Partial<ConsumerHeartbeat> = {}): string {
    return this.format(this.send(heartbeatRequest(memberId, epoch, fields)));
  }

  /** Returns the request id. */
  send(request: ConsumerHeartbeat): number {
    return this.submit((requestId) => this.group.consumerHeartbeat(request, null, requestId, this.now));
  }

  /** Sends JoinGroup. With `isNew`, the member has no id yet and is given `memberId`. Returns the request id. */
  classicJoin(memberId: string, isNew: boolean, owned: number[] = [], fields: Partial<JoinRequest> = {}): number {
    const subscription = { topics: ["t"], ownedPartitions: [{ topic: "t", partitions: owned }] };
    const request: JoinRequest = {
      memberId: isNew ? "" : memberId,
      newMemberId: memberId,
      instanceId: null,
      clientId: "client",
      clientHost: "/127.0.0.1",
      sessionTimeoutMs: 45_000,
      rebalanceTimeoutMs: 30_000,
      protocolType: "consumer",
      protocols: [{ name: "sticky", metadata: consumerProtocolSubscription.encodeVersioned(subscription, 1) }],
      requiresKnownMemberId: false,
      supportsSkippingAssignment: true,
      ...fields,
    };
    return this.submit((requestId) => this.group.join(request, requestId, this.now));
  }

  classicSync(memberId: string, generation: number, assigned: Record<string, number[] | Uint8Array> = {}): string {
    const assignments = new Map(
      Object.entries(assigned).map((
        [id, each],
      ) => [id, Array.isArray(each) ? writeAssignment(partitionsOf(...each)) : each]),
    );
    const request = { memberId, instanceId: null, generation, protocolType: null, protocolName: null, assignments };
    return this.format(this.submit((requestId) => this.group.membership.sync(request, requestId, this.now)));
  }

  classicBeat(memberId: string, generation: number): ErrorCode | null {
    const error = this.group.membership.heartbeat({ memberId, instanceId: null, generation }, this.now);
    this.settle();
    return error;
  }

  /** Validates a commit of one partition of `t`. */
  commit(memberId: string, generation: number, partition: number, isTransactional = false): ErrorCode | null {
    return this.group.validateOffsetCommit(commitRequest(memberId, generation, partition), isTransactional, this.now);
  }

  submit(operation: (requestId: number) => void): number {
    const requestId = this.#nextId++;
    operation(requestId);
    this.settle();
    return requestId;
  }

  advance(ms: number): void {
    this.nowMs += ms;
    this.settle();
  }

  /** Fires the due timers and executes the effects. */
  settle(): void {
    const { group } = this;
    while (group.deadlineMs <= this.nowMs) group.tick(this.now);
    for (const effect of group.drainEffects()) {
      if (effect.kind === "reply") this.results.set(effect.requestId, effect.result);
      else this.#inFlight.push(effect);
    }
    group.assertInvariants();
    if (this.isStalled || this.#inFlight.length === 0) return;
    const { write, records } = this.#inFlight.shift()!;
    this.log.push(...records.map((record) => ({ ...encodeGroupRecord(record), timestampMs: this.nowMs })));
    group.appended(write, null, this.now);
    this.settle();
  }

  /** The latest record of each key, without tombstones, in log order. */
  compacted(): LoggedRecord[] {
    const isLatest = ({ key }: EncodedGroupRecord, at: number): boolean =>
      this.log.findLastIndex((later) => later.key.join() === key.join()) === at;
    return this.log.filter(isLatest).filter(({ value }) => value !== null);
  }

  /** Replaces the group with one that is loaded from `records`. */
  reload(records: readonly LoggedRecord[] = this.compacted()): void {
    this.group = this.#newGroup();
    for (const { key, value, timestampMs } of records) {
      const record = decodeGroupRecord(key, value, timestampMs);
      ok(record !== null);
      if ("invalidReason" in record) this.group.restoreInvalid(decodeGroupRecord(key, null) as GroupRecord, this.now);
      else this.group.restore(record, this.now);
    }
    this.group.onLoaded(this.now);
    this.settle();
  }

  /** Formats a response as its error, or as its epoch and its assignment if it has them: `3 t:0,1`. */
  format(requestId: number): string {
    const result = this.results.get(requestId);
    if (result === undefined) return "pending";
    if (result.error !== null || result.kind === "done") return result.error ?? "done";
    if (result.kind === "join") return String(result.generation);
    if (result.kind === "sync") return `t:${readAssignment(result.assignment)!.map(({ partition }) => partition)}`;
    if (result.assignment === null) return String(result.memberEpoch);
    const topics = byTopicName(keysOf(result.assignment), this.#catalog);
    return `${result.memberEpoch} ${
      topics.map(({ topic, partitions }) => `${topic}:${partitions}`).join(" ") || "none"
    }`;
  }

  #newGroup(): Group {
    const hasCapacity = (bytes: number): boolean => this.hasCapacity || bytes <= 0;
    return new Group("g", this.#settings, emptyTotals(), { topics: this.#catalog, hasCapacity });
  }
}
