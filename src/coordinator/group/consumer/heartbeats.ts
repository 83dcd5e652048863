/** Validates and handles ConsumerGroupHeartbeat (GroupMetadataManager.java: consumerGroupHeartbeat). */
import { CONSUMER_LIMITS } from "../../../base/consumer_group_limits.ts";
import { LIMITS } from "../../../base/limits.ts";
import { utf8Bytes } from "../../../bytes/utf8.ts";
import type { GroupSettings, Now } from "../types.ts";
import { ASSIGNORS } from "./assignors.ts";
import { type ConsumerMember, type Subscription, subscriptionOf } from "./consumer_members.ts";
import { byTopicId, keysOf } from "./partition_keys.ts";
import { isSameList, isSameMetadata, type Reconciler, type Rejection } from "./reconciler.ts";
import {
  type ConsumerHeartbeat,
  type ConsumerHeartbeatResult,
  heartbeatFailure,
  JOIN_EPOCH,
  LEAVE_EPOCH,
  type MemberMetadata,
  type PartitionKey,
  type RegexMatches,
  STATIC_LEAVE_EPOCH,
} from "./types.ts";

/** Returns the failure for a request that is invalid whatever the state of its group, or null. */
export function validateHeartbeat(request: ConsumerHeartbeat): ConsumerHeartbeatResult | null {
  const problem = invalidField(request);
  if (problem !== null) return heartbeatFailure("invalid_request", problem);
  if (request.assignor === null || ASSIGNORS.has(request.assignor)) return null;
  return heartbeatFailure(
    "unsupported_assignor",
    `ServerAssignor ${quote(request.assignor)} is not supported. Use one of: ${[...ASSIGNORS.keys()].join(", ")}`,
  );
}

function invalidField(request: ConsumerHeartbeat): string | null {
  const { memberId, memberEpoch, instanceId, rackId, clientId, rebalanceTimeoutMs, topicNames, owned } = request;
  if (memberEpoch < STATIC_LEAVE_EPOCH) return `MemberEpoch ${memberEpoch} is invalid`;
  if (memberId === "" && memberEpoch !== JOIN_EPOCH) return "MemberId must not be empty";
  if (instanceId === "" || rackId === "") return "InstanceId and RackId must not be empty. Omit them instead";
  if (memberEpoch === STATIC_LEAVE_EPOCH && instanceId === null) return "MemberEpoch -2 requires an InstanceId";
  if (rebalanceTimeoutMs !== null && rebalanceTimeoutMs < 0) {
    return `RebalanceTimeoutMs ${rebalanceTimeoutMs} is invalid`;
  }
  if (memberEpoch === JOIN_EPOCH) {
    if (rebalanceTimeoutMs === null) return "RebalanceTimeoutMs is required when joining";
    if (owned?.length !== 0) return "TopicPartitions must be an empty list when joining";
    if (topicNames === null && request.topicRegex === null) {
      return "SubscribedTopicNames or SubscribedTopicRegex is required when joining";
    }
  }
  if (![memberId, instanceId ?? "", rackId ?? "", clientId].every(isStorableName)) {
    return `A member id, instance id, rack id or client id may have at most ${LIMITS.groupNameBytesMax} bytes`;
  }
  if (topicNames === null || isStorableSubscription(topicNames)) return null;
  return `SubscribedTopicNames may have at most ${LIMITS.groupMemberBytesMax} bytes, and ` +
    `${LIMITS.groupNameBytesMax} per name. Use SubscribedTopicRegex instead`;
}

function isStorableName(name: string): boolean {
  return utf8Bytes(name) <= LIMITS.groupNameBytesMax && name.isWellFormed();
}

export function isStorableSubscription(topicNames: readonly string[]): boolean {
  return topicNames.every(isStorableName) &&
    topicNames.reduce((sum, name) => sum + 1 + utf8Bytes(name), 0) <= LIMITS.groupMemberBytesMax;
}

export class ConsumerHeartbeats {
  readonly #settings: GroupSettings;
  readonly #reconciler: Reconciler;

  constructor(settings: GroupSettings, reconciler: Reconciler) {
    this.#settings = settings;
    this.#reconciler = reconciler;
  }

  /**
   * Applies a valid request that has a member id. A join must have passed `checkJoin`. The result may be sent only after
   * `Reconciler.flush`.
   */
  handle(request: ConsumerHeartbeat, matches: RegexMatches | null, now: Now): ConsumerHeartbeatResult {
    if (request.memberEpoch < 0) return this.#leave(request, now);
    const owned = request.owned === null ? null : keysOf(request.owned);
    const member = request.memberEpoch === JOIN_EPOCH
      ? this.#join(request, matches)
      : this.#update(request, owned, matches);
    if ("error" in member) return heartbeatFailure(member.error, member.message);

    const reconciler = this.#reconciler;
    const before = member.assignment;
    reconciler.renewSession(member, now);
    reconciler.updateTarget(now);
    reconciler.reconcile(member, owned, now);

    const { epoch, assigned } = member.assignment;
    // A client sends all fields after an error or a timeout, when it may have missed a response.
    const isFull = request.rebalanceTimeoutMs !== null && owned !== null &&
      (request.topicNames !== null || request.topicRegex !== null);
    const hasChanged = assigned !== before.assigned &&
      (assigned.size !== before.assigned.size || [...assigned.keys()].some((key) => !before.assigned.has(key)));
    const isNeeded = isFull || hasChanged || request.memberEpoch !== before.epoch;
    const intervalMs = this.#settings.groupConsumerHeartbeatIntervalMs;
    const isSettled = reconciler.isReconciled(member) && !reconciler.isTargetStale;
    return {
      ...success(member.memberId, epoch),
      heartbeatIntervalMs: isSettled ? intervalMs : Math.min(intervalMs, CONSUMER_LIMITS.waitingHeartbeatMs),
      assignment: isNeeded ? byTopicId(assigned.keys()) : null,
    };
  }

  /** Returns why a join would be rejected, or null. Changes nothing. */
  checkJoin(request: ConsumerHeartbeat, matches: RegexMatches | null): Rejection | null {
    const reconciler = this.#reconciler;
    const { memberId, instanceId } = request;
    const known = reconciler.members.get(memberId);
    if (known !== undefined && known.subscription.metadata.instanceId !== instanceId) {
      return { error: "invalid_request", message: `Member ${quote(memberId)} has joined with another InstanceId` };
    }
    const previous = known ?? reconciler.members.ofInstance(instanceId);
    // A classic static member does not leave when it stops, so it can be replaced at any time (KIP-345).
    const isReleased = previous?.assignment.epoch === STATIC_LEAVE_EPOCH ||
      previous?.subscription.metadata.classic !== null;
    if (previous !== known && !isReleased) {
      const message = `Instance ${quote(instanceId!)} is in use by member ${quote(previous!.memberId)}. Stop that ` +
        "member or wait for its session to expire, and give each consumer its own group.instance.id";
      return { error: "unreleased_instance_id", message };
    }
    return reconciler.checkLimits(previous, subscriptionAfter(null, request, matches));
  }

  /** Applies a join that has passed `checkJoin`. A known member that joins again keeps its assignment. */
  #join(request: ConsumerHeartbeat, matches: RegexMatches | null): ConsumerMember {
    const reconciler = this.#reconciler;
    const { memberId, instanceId } = request;
    const known = reconciler.members.get(memberId);
    const previous = known ?? reconciler.members.ofInstance(instanceId);
    const subscription = subscriptionAfter(null, request, matches);
    if (previous === undefined) return reconciler.add(memberId, subscription);
    const member = known ?? reconciler.replace(previous, memberId);
    member.rejoinDeadlineMs = Infinity;
    reconciler.subscribe(member, subscription);
    return member;
  }

  #update(
    request: ConsumerHeartbeat,
    owned: ReadonlySet<PartitionKey> | null,
    matches: RegexMatches | null,
  ): ConsumerMember | Rejection {
    const member = this.#find(request);
    if ("error" in member) return member;
    const { epoch, previousEpoch, assigned } = member.assignment;
    const hasMissedResponse = request.memberEpoch === previousEpoch && epoch > previousEpoch && owned !== null &&
      [...owned].every((key) => assigned.has(key));
    if (request.memberEpoch !== epoch && !hasMissedResponse) {
      const message = `The member's epoch is ${epoch}, not ${request.memberEpoch}. Give up all partitions and rejoin`;
      return { error: "fenced_member_epoch", message };
    }
    const subscription = subscriptionAfter(member.subscription, request, matches);
    const rejection = this.#reconciler.checkLimits(member, subscription);
    if (rejection !== null) return rejection;
    this.#reconciler.subscribe(member, subscription);
    return member;
  }

  #leave(request: ConsumerHeartbeat, now: Now): ConsumerHeartbeatResult {
    const member = this.#find(request);
    if ("error" in member) return heartbeatFailure(member.error, member.message);
    if (request.memberEpoch === LEAVE_EPOCH) this.#reconciler.remove(member, now);
    else this.#reconciler.suspend(member, now);
    return success(member.memberId, request.memberEpoch);
  }

  #find({ memberId, instanceId }: ConsumerHeartbeat): ConsumerMember | Rejection {
    const { members } = this.#reconciler;
    const member = instanceId === null ? members.get(memberId) : members.ofInstance(instanceId);
    if (member !== undefined && member.memberId !== memberId) {
      const message = `Instance ${quote(instanceId!)} now belongs to member ${quote(member.memberId)}`;
      return { error: "member_fenced", message };
    }
    if (member?.subscription.metadata.classic === null) return member;
    return { error: "unknown_member", message: `Member ${quote(memberId)} is not in the group. Rejoin with epoch 0` };
  }
}

/** Applies the fields of a heartbeat to a subscription, which is null in a join. Returns `before` if nothing changes. */
function subscriptionAfter(
  before: Subscription | null,
  request: ConsumerHeartbeat,
  matches: RegexMatches | null,
): Subscription {
  const old = before?.metadata;
  const metadata: MemberMetadata = {
    instanceId: old === undefined ? request.instanceId : old.instanceId,
    rackId: request.rackId ?? old?.rackId ?? null,
    clientId: request.clientId,
    clientHost: request.clientHost,
    topicNames: request.topicNames === null ? old?.topicNames ?? [] : [...new Set(request.topicNames)].sort(),
    topicRegex: (request.topicRegex ?? old?.topicRegex) || null,
    rebalanceTimeoutMs: request.rebalanceTimeoutMs ?? old!.rebalanceTimeoutMs,
    assignor: request.assignor ?? old?.assignor ?? null,
    classic: null,
  };
  // Another heartbeat may have changed the pattern while `matches` was computed.
  const kept = metadata.topicRegex === old?.topicRegex ? before!.regexTopics : [];
  const regexTopics = matches?.regex === metadata.topicRegex ? matches.topics : kept;
  const isSame = before !== null && isSameMetadata(before.metadata, metadata) &&
    isSameList(before.regexTopics, regexTopics);
  return isSame ? before : subscriptionOf(metadata, regexTopics);
}

function success(memberId: string, memberEpoch: number): ConsumerHeartbeatResult {
  const rest = { heartbeatIntervalMs: 0, assignment: null };
  return { kind: "consumerHeartbeat", error: null, errorMessage: null, memberId, memberEpoch, ...rest };
}

function quote(name: string): string {
  return JSON.stringify(name.slice(0, 100));
}
