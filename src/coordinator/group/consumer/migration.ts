/**
 * Online migration from the classic protocol (KIP-848, Kafka's `upgrade` policy). `convertMembers` converts a classic
 * group, and `ClassicTranslator` serves the classic members of a consumer group.
 */
import type { ErrorCode } from "../../../base/errors.ts";
import { CONSUMER_LIMITS } from "../../../base/consumer_group_limits.ts";
import { LIMITS } from "../../../base/limits.ts";
import { utf8Bytes } from "../../../bytes/utf8.ts";
import { isWithinLimits } from "../classic_requests.ts";
import {
  CONSUMER_PROTOCOL_TYPE,
  hasUserData,
  readAssignment,
  readOwnedPartitions,
  readSubscription,
  writeAssignment,
} from "../consumer_protocol.ts";
import {
  type GroupSettings,
  joinFailure,
  type JoinRequest,
  type JoinResult,
  type LeavingMember,
  type MemberIdentity,
  type Now,
  type StoredGroup,
  syncFailure,
  type SyncRequest,
  type SyncResult,
} from "../types.ts";
import {
  type ConsumerMember,
  newMember,
  NO_ASSIGNMENT,
  type Subscription,
  subscriptionOf,
} from "./consumer_members.ts";
import { isStorableSubscription } from "./heartbeats.ts";
import { byTopicName, keysByName, topicPartitionsOf } from "./partition_keys.ts";
import type { Reconciler } from "./reconciler.ts";
import type { ConsumerEnvironment, PartitionKey, TopicCatalog } from "./types.ts";

type ClassicMember = Pick<
  JoinRequest,
  "instanceId" | "clientId" | "clientHost" | "sessionTimeoutMs" | "rebalanceTimeoutMs" | "protocols"
>;

/** Returns the members of a Stable or Empty classic group as consumer group members, or why that is impossible. */
export function convertMembers(
  groupId: string,
  group: StoredGroup,
  environment: ConsumerEnvironment,
): ConsumerMember[] | string {
  const catalog = environment.topics;
  if (group.members.length > 0 && group.protocolType !== CONSUMER_PROTOCOL_TYPE) {
    return `its members use protocol type ${JSON.stringify(group.protocolType.slice(0, 100))}`;
  }
  const epoch = group.generation;
  const taken = new Set<PartitionKey>();
  const take = (keys: readonly PartitionKey[]): Map<PartitionKey, number> => {
    for (const key of keys) taken.add(key);
    return new Map(keys.map((key) => [key, epoch]));
  };
  const members: ConsumerMember[] = [];
  for (const stored of group.members) {
    const protocols = [{ name: group.protocol ?? "", metadata: stored.subscription }];
    const subscription = classicSubscription({ ...stored, protocols });
    const partitions = readAssignment(stored.assignment);
    if (subscription === null || partitions === null) return "a member's subscription or assignment is malformed";
    if (hasUserData(stored.assignment)) return "its assignor sends user data, which the members would no longer get";
    const keys = [...keysByName(partitions, catalog)];
    if (keys.some((key) => taken.has(key))) return "its assignor gives a partition to several members";
    const assignment = { ...NO_ASSIGNMENT, epoch, previousEpoch: epoch, assigned: take(keys) };
    members.push(newMember(stored.memberId, subscription, assignment));
  }
  // In a cooperative rebalance (KIP-429), a partition has no assignee while its previous owner is revoking it.
  for (const [at, member] of members.entries()) {
    const owned = keysByName(readOwnedPartitions(group.members[at]!.subscription), catalog);
    member.assignment = { ...member.assignment, revoking: take([...owned].filter((key) => !taken.has(key))) };
  }
  const bytes = members.reduce(
    (sum, { subscription }) => sum + subscription.bytes - LIMITS.groupMemberOverheadBytes,
    0,
  );
  // All members are stored in one batch, and a batch that is too large would reload every group of the shard.
  const storedBytes = group.members.reduce(
    (sum, { memberId, instanceId, clientId }) =>
      sum + 2 * utf8Bytes(groupId + memberId) + utf8Bytes(clientId + (instanceId ?? "")),
    bytes,
  );
  if (storedBytes > LIMITS.groupAssignmentsBytesMax) {
    return `its members' ids and subscriptions have ${storedBytes} bytes, and the limit is ${LIMITS.groupAssignmentsBytesMax}`;
  }
  const hasCapacity = environment.hasCapacity(bytes + taken.size * CONSUMER_LIMITS.partitionBytes);
  return hasCapacity ? members : "the coordinator has no memory left for its members";
}

/** Returns null if the metadata of the member's preferred protocol is not a valid subscription. */
export function classicSubscription(member: ClassicMember): Subscription | null {
  const { instanceId, clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs, protocols } = member;
  const topics = protocols.length === 0 ? null : readSubscription(protocols[0]!.metadata);
  if (topics === null || !isStorableSubscription(topics)) return null;
  return subscriptionOf({
    instanceId,
    rackId: null,
    clientId,
    clientHost,
    topicNames: [...new Set(topics)].sort(),
    topicRegex: null,
    rebalanceTimeoutMs,
    assignor: null,
    classic: { sessionTimeoutMs, protocols },
  });
}

/**
 * Translates classic requests. The member epoch serves as the generation, and there is no leader. JoinGroup reconciles
 * the member, SyncGroup returns its assignment, and Heartbeat signals when to join again. Results may be sent only
 * after `Reconciler.flush`.
 */
export class ClassicTranslator {
  readonly #settings: GroupSettings;
  readonly #reconciler: Reconciler;
  readonly #catalog: TopicCatalog;

  constructor(settings: GroupSettings, reconciler: Reconciler, catalog: TopicCatalog) {
    this.#settings = settings;
    this.#reconciler = reconciler;
    this.#catalog = catalog;
  }

  join(request: JoinRequest, now: Now): JoinResult {
    const member = this.#admit(request);
    if (typeof member === "string") return joinFailure(member, request.memberId);
    const reconciler = this.#reconciler;
    const { name, metadata } = request.protocols[0]!;
    reconciler.renewSession(member, now);
    reconciler.updateTarget(now);
    // A member that has just received its id owns nothing, whatever it remembers from an earlier session.
    const owned = request.memberId === "" ? [] : readOwnedPartitions(metadata);
    reconciler.reconcile(member, keysByName(owned, this.#catalog), now);
    member.rejoinDeadlineMs = reconciler.rebalanceDeadline(member, now);
    return {
      kind: "join",
      error: null,
      memberId: member.memberId,
      generation: member.assignment.epoch,
      protocolType: CONSUMER_PROTOCOL_TYPE,
      protocolName: name,
      leader: "",
      members: [],
      skipAssignment: false,
    };
  }

  sync(request: SyncRequest, now: Now): SyncResult {
    const member = this.validate(request);
    if (typeof member === "string") return syncFailure(member);
    const protocolType = CONSUMER_PROTOCOL_TYPE;
    const protocolName = member.subscription.metadata.classic!.protocols[0]!.name;
    if (
      (request.protocolType ?? protocolType) !== protocolType || (request.protocolName ?? protocolName) !== protocolName
    ) {
      return syncFailure("inconsistent_group_protocol");
    }
    this.#reconciler.renewSession(member, now);
    member.rejoinDeadlineMs = Infinity;
    const partitions = topicPartitionsOf(byTopicName(member.assignment.assigned.keys(), this.#catalog));
    return { kind: "sync", error: null, protocolType, protocolName, assignment: writeAssignment(partitions) };
  }

  heartbeat(identity: MemberIdentity, now: Now): ErrorCode | null {
    const member = this.validate(identity);
    if (typeof member === "string") return member;
    const reconciler = this.#reconciler;
    reconciler.renewSession(member, now);
    reconciler.updateTarget(now);
    if (!reconciler.canProgress(member)) return null;
    member.rejoinDeadlineMs = Math.min(member.rejoinDeadlineMs, reconciler.rebalanceDeadline(member, now));
    return "rebalance_in_progress";
  }

  /** An administrator can remove a member of either protocol, and a static member by its instance id alone. */
  leave({ memberId, instanceId }: LeavingMember, now: Now): ErrorCode | null {
    const member = memberId === ""
      ? this.#reconciler.members.ofInstance(instanceId) ?? "unknown_member"
      : this.#find(memberId, instanceId);
    if (typeof member === "string") return member;
    this.#reconciler.remove(member, now);
    return null;
  }

  /** Returns the classic member with this identity and generation, or the error. */
  validate({ memberId, instanceId, generation }: MemberIdentity): ConsumerMember | ErrorCode {
    const member = this.#findClassic(memberId, instanceId);
    return typeof member === "string" || member.assignment.epoch === generation ? member : "illegal_generation";
  }

  /** A new member gets its id in the first response, without MEMBER_ID_REQUIRED, because the response is immediate. */
  #admit(request: JoinRequest): ConsumerMember | ErrorCode {
    const { memberId, newMemberId, instanceId, sessionTimeoutMs } = request;
    const { groupMinSessionTimeoutMs, groupMaxSessionTimeoutMs } = this.#settings;
    if (sessionTimeoutMs < groupMinSessionTimeoutMs || sessionTimeoutMs > groupMaxSessionTimeoutMs) {
      return "invalid_session_timeout";
    }
    if (!isWithinLimits(request)) return "invalid_request";
    const reconciler = this.#reconciler;
    const previous = memberId === ""
      ? reconciler.members.ofInstance(instanceId)
      : this.#findClassic(memberId, instanceId);
    if (typeof previous === "string") return previous;
    const subscription = classicSubscription({
      ...request,
      instanceId: previous?.subscription.metadata.instanceId ?? instanceId,
    });
    if (request.protocolType !== CONSUMER_PROTOCOL_TYPE || subscription === null) return "inconsistent_group_protocol";
    const rejection = reconciler.checkLimits(previous, subscription);
    if (rejection !== null) return rejection.error;
    if (previous === undefined) return reconciler.add(newMemberId, subscription);
    const member = memberId === "" ? reconciler.replace(previous, newMemberId) : previous;
    reconciler.subscribe(member, subscription);
    return member;
  }

  #find(memberId: string, instanceId: string | null): ConsumerMember | ErrorCode {
    const { members } = this.#reconciler;
    const member = instanceId === null ? members.get(memberId) : members.ofInstance(instanceId);
    if (member === undefined) return "unknown_member";
    return member.memberId === memberId ? member : "member_fenced";
  }

  #findClassic(memberId: string, instanceId: string | null): ConsumerMember | ErrorCode {
    const member = this.#find(memberId, instanceId);
    return typeof member === "string" || member.subscription.metadata.classic !== null ? member : "unknown_member";
  }
}
