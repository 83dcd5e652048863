/** Drives one `Group` with named members for scripts and randomized tests, and formats its results as text. */
import assert from "node:assert/strict";
import type { ErrorCode } from "../../../src/base/errors.ts";
import { settingsWith } from "../../../src/base/settings.ts";
import {
  readAssignment,
  readSubscription,
  writeAssignment,
  writeSubscription,
} from "../../../src/coordinator/group/consumer_protocol.ts";
import { Group } from "../../../src/coordinator/group/group.ts";
import type {
  GroupEffect,
  GroupRecord,
  GroupResult,
  GroupSettings,
  JoinRequest,
  Now,
  RequestId,
  TopicPartition,
} from "../../../src/coordinator/group/types.ts";

export const GROUP_SETTINGS: GroupSettings = {
  ...settingsWith({}),
  groupInitialRebalanceDelayMs: 3_000,
  groupMinSessionTimeoutMs: 6_000,
  groupMaxSessionTimeoutMs: 1_800_000,
  groupMaxSize: 4,
  offsetsRetentionMinutes: 1_440,
};

export interface JoinOptions {
  readonly memberId: string;
  readonly instanceId?: string | null;
  readonly protocols?: readonly string[];
  readonly topics?: readonly string[];
  readonly sessionMs?: number;
  readonly rebalanceMs?: number;
  readonly protocolType?: string;
  readonly requiresKnownMemberId?: boolean;
  readonly supportsSkippingAssignment?: boolean;
}

const WALL_MS = 1_700_000_000_000;

export class GroupHarness {
  group: Group;
  readonly settings: GroupSettings;
  readonly records: GroupRecord[] = [];
  /** The in-flight appends. */
  readonly pending = new Map<number, readonly GroupRecord[]>();
  /** Called for each response. */
  onResponse: (requestId: RequestId, result: GroupResult) => void = () => {};
  nowMs = 0;
  /** The wall-clock adjustment, to simulate clock changes. */
  clockOffsetMs = 0;
  #nextRequestId = 1;
  #nextId = 1;

  constructor(settings: GroupSettings = GROUP_SETTINGS) {
    this.settings = settings;
    this.group = new Group("g", settings);
  }

  get now(): Now {
    return { monotonicMs: this.nowMs, wallMs: WALL_MS + this.nowMs + this.clockOffsetMs };
  }

  join(name: string, options: JoinOptions): RequestId {
    const metadata = writeSubscription(options.topics ?? ["t"]);
    const sessionMs = options.sessionMs ?? 10_000;
    const request: JoinRequest = {
      memberId: options.memberId,
      newMemberId: `${name}-${this.#nextId++}`,
      instanceId: options.instanceId ?? null,
      clientId: name,
      clientHost: "/127.0.0.1",
      sessionTimeoutMs: sessionMs,
      rebalanceTimeoutMs: options.rebalanceMs ?? 20_000,
      protocolType: options.protocolType ?? "consumer",
      protocols: (options.protocols ?? ["range"]).map((protocol) => ({ name: protocol, metadata })),
      requiresKnownMemberId: options.requiresKnownMemberId ?? true,
      supportsSkippingAssignment: options.supportsSkippingAssignment ?? true,
    };
    return this.submit((requestId) => this.group.join(request, requestId, this.now));
  }

  sync(
    identity: { memberId: string; generation: number; instanceId?: string | null },
    assignments: ReadonlyMap<string, readonly TopicPartition[]>,
  ): RequestId {
    const encoded = new Map([...assignments].map(([memberId, partitions]) => [memberId, writeAssignment(partitions)]));
    const request = { instanceId: null, ...identity, protocolType: null, protocolName: null, assignments: encoded };
    return this.submit((requestId) => this.group.membership.sync(request, requestId, this.now));
  }

  commit(identity: { memberId: string; generation: number }, partition: TopicPartition, offset: number): RequestId {
    const committed = {
      offset,
      leaderEpoch: -1,
      metadata: "",
      commitTimestampMs: this.now.wallMs,
      expireTimestampMs: -1,
      topicId: null,
    };
    return this.submit((requestId) =>
      this.group.commit({ instanceId: null, ...identity, offsets: [{ ...partition, committed }] }, requestId, this.now)
    );
  }

  submit(request: (requestId: RequestId) => void): RequestId {
    const requestId = this.#nextRequestId++;
    request(requestId);
    return requestId;
  }

  /** Executes the group's effects: responses go to `onResponse`, and appends are queued in `pending`. */
  drainEffects(): readonly GroupEffect[] {
    const effects = this.group.drainEffects();
    for (const effect of effects) {
      if (effect.kind === "append") this.pending.set(effect.write, effect.records);
      else this.onResponse(effect.requestId, effect.result);
    }
    this.group.assertInvariants();
    return effects;
  }

  /** Completes the oldest append, because appends complete in order. */
  completeAppend(failure: ErrorCode | null): void {
    const [write] = this.pending.keys();
    assert.ok(write !== undefined, "no append is pending");
    if (failure === null) this.records.push(...this.pending.get(write)!);
    this.pending.delete(write);
    this.group.appended(write, failure, this.now);
  }

  /** Advances the clock and fires due timers. */
  advance(ms: number, onTick: () => void = () => {}): void {
    const untilMs = this.nowMs + ms;
    while (this.group.deadlineMs <= untilMs) {
      this.nowMs = Math.max(this.nowMs, this.group.deadlineMs);
      this.group.tick(this.now);
      onTick();
    }
    this.nowMs = untilMs;
  }

  /** Simulates a crash and restart: rebuilds the group from the stored records. */
  restart(): void {
    this.pending.clear();
    this.group = new Group("g", this.settings);
    for (const record of this.records) this.group.restore(record, this.now);
  }
}

export function formatRecord(record: GroupRecord): string {
  if (record.type === "offset") {
    return `${record.topic}-${record.partition} ${record.value === null ? "deleted" : `at ${record.value.offset}`}`;
  }
  if (record.type === "pending offsets") {
    const offsets = record.value?.offsets.map(({ topic, partition, committed }) =>
      `${topic}-${partition} at ${committed.offset}`
    );
    return `${record.transactionalId} pending ${offsets?.join(", ") ?? "deleted"}`;
  }
  if (record.type === "queue") return record.value === null ? "queue deleted" : "queue";
  if (record.type === "lease") {
    const { generation, value } = record;
    return `lease ${generation} ${
      value === null ? "deleted" : `${value.isLive ? "holds" : "released"} ${value.offsets}`
    }`;
  }
  if (record.type === "leased partition") {
    return `${record.topic}-${record.partition} ${
      record.value === null ? "not leased" : `leased to ${record.value.next}`
    }`;
  }
  if (record.type !== "group") return record.type;
  if (record.value === null) return "group deleted";
  const { generation, protocol, leader, members } = record.value;
  const listed = members.map(({ memberId, assignment }) => `${memberId} ${formatAssignment(assignment)}`);
  return `generation ${generation}, ${protocol}, leader ${leader}: ${listed.join(", ") || "no members"}`;
}

export function formatAssignment(assignment: Uint8Array): string {
  const partitions = readAssignment(assignment);
  assert.ok(partitions !== null);
  return `[${partitions.map(({ topic, partition }) => `${topic}-${partition}`).join(" ")}]`;
}

export function formatResult(result: GroupResult): string {
  if (result.error !== null) {
    return result.kind === "join" && result.error === "member_id_required"
      ? `${result.error} ${result.memberId}`
      : result.error;
  }
  if (result.kind === "done") return "done";
  if (result.kind === "consumerHeartbeat") return `epoch ${result.memberEpoch}`;
  if (result.kind === "sync") return formatAssignment(result.assignment);
  const { generation, protocolName, leader, memberId, members, skipAssignment } = result;
  const listed = members.map((member) =>
    `${member.memberId} subscribes ${readSubscription(member.metadata)?.join(" ")}`
  );
  return `generation ${generation}, ${protocolName}, leader ${leader}, member ${memberId}` +
    (listed.length === 0 ? "" : `, members ${listed.join(", ")}`) + (skipAssignment ? ", skip assignment" : "");
}
