/** A member with `group.protocol=consumer`. Like the Java client, it sends only the fields that have changed. */
import type { Dispatcher } from "../../../../src/broker/dispatcher.ts";
import { byTopicId, keysOf } from "../../../../src/coordinator/group/consumer/partition_keys.ts";
import {
  type ConsumerHeartbeat,
  type ConsumerHeartbeatResult,
  JOIN_EPOCH,
  LEAVE_EPOCH,
  STATIC_LEAVE_EPOCH,
} from "../../../../src/coordinator/group/consumer/types.ts";
import { allowAll, type Authorizer } from "../../../../src/security/authorizer.ts";
import { heartbeatRequest } from "../../../coordinator/group/consumer/heartbeat_requests.ts";
import { losePower } from "../../hosts/host_faults.ts";
import { Violation } from "../../observation.ts";
import type { ClusterClient } from "../cluster_client.ts";
import { CONSUMER_TOPICS, GROWING_TOPIC, Member, REBALANCE_MS, SECRET_TOPIC, type SimulatedGroup } from "./member.ts";
import { EpochHistory } from "./ownership_model.ts";

export const POWER_AFTER_RESPONSE = "power loss after a response";
const PATTERN = "events\\..+";

export class ConsumerMember extends Member {
  topics: readonly string[] = [];
  epoch = JOIN_EPOCH;
  readonly #instanceId: string | null;
  readonly #authorizer: Authorizer;
  readonly #isRestricted: boolean;
  #usesPattern = false;
  #assigned: ReadonlySet<string> = new Set();
  #history: EpochHistory;
  /** When the application will have stopped consuming the partitions that are no longer assigned. */
  #revokedMs = Infinity;
  #sendsAll = true;
  #sendsOwned = false;

  constructor(client: ClusterClient, group: SimulatedGroup, instanceId: string | null) {
    super(client, group);
    this.#instanceId = instanceId;
    this.#history = new EpochHistory(this.name);
    this.#isRestricted = this.random.chance(1, 2);
    const allows: Authorizer["allows"] = (_operation, _resource, name) => !this.#isRestricted || name !== SECRET_TOPIC;
    this.#authorizer = { ...allowAll({ kind: "user", name: "consumer" }), allows };
    this.#subscribe();
  }

  protected async beat(): Promise<boolean> {
    const { world, random } = this;
    if (!world.isEnding && random.chance(1, 40)) this.#subscribe();
    if (this.#revokedMs <= world.nowMs) {
      this.owned = this.#assigned;
      this.#revokedMs = Infinity;
      this.#sendsOwned = true;
    }
    const sentMs = world.nowMs;
    const result = await this.request((broker) => this.#send(broker));
    this.#sendsAll = result?.error !== null;
    if (result === null) return false;
    if (result.error !== null) {
      this.#onError(result);
      return false;
    }
    this.#onSuccess(result, sentMs);
    if (!world.isEnding && random.chance(1, 4)) await this.#commit();
    return true;
  }

  protected async leave(): Promise<void> {
    const instanceId = this.#instanceId;
    const epoch = instanceId === null ? LEAVE_EPOCH : STATIC_LEAVE_EPOCH;
    const request = heartbeatRequest(this.name, epoch, { instanceId });
    await this.request((broker) => broker.groups.consumerHeartbeat(this.group.groupId, request));
  }

  #subscribe(): void {
    const allowed = CONSUMER_TOPICS.filter((topic) => this.#authorizer.allows("describe", "topic", topic));
    this.#usesPattern = this.random.chance(1, 3);
    this.topics = allowed.filter(() => this.#usesPattern || this.random.chance(3, 4));
    this.#sendsAll = true;
  }

  #heartbeat(sendsAll: boolean): ConsumerHeartbeat {
    const owned = byTopicId(this.owned);
    if (!sendsAll) return heartbeatRequest(this.name, this.epoch, this.#sendsOwned ? { owned } : {});
    return heartbeatRequest(this.name, this.epoch, {
      instanceId: this.#instanceId,
      rebalanceTimeoutMs: REBALANCE_MS,
      topicNames: this.#usesPattern ? [] : this.topics,
      topicRegex: this.#usesPattern ? PATTERN : "",
      assignor: this.group.assignor,
      owned,
    });
  }

  /** Sometimes the connection breaks at once, and the retry arrives while the first request's append is in flight. */
  async #send(broker: Dispatcher): Promise<CheckedResult> {
    const { world, random, group: { groupId } } = this;
    const { groups } = broker.forCaller(this.#authorizer);
    const isRetried = !world.isEnding && random.chance(1, 4);
    const first = groups.consumerHeartbeat(groupId, this.#heartbeat(this.#sendsAll));
    const result = await (isRetried ? groups.consumerHeartbeat(groupId, this.#heartbeat(true)) : first);
    const secretId = broker.describeTopic(SECRET_TOPIC)?.topicId;
    if (this.#isRestricted && result.assignment?.some(({ topicId }) => topicId === secretId)) {
      world.violate("authorization", `${this.name} was assigned ${SECRET_TOPIC}, which it may not describe`);
    }
    if (result.error === null && result.memberEpoch !== this.epoch && random.chance(1, 20)) this.#cutPower();
    if (result.error !== "fenced_member_epoch") return result;
    const group = await broker.groups.describe(groupId);
    const member = typeof group === "string"
      ? undefined
      : group?.members.find(({ memberId }) => memberId === this.name);
    return { ...result, coordinatorEpoch: member?.consumer?.epoch };
  }

  /** Cuts the power of all nodes while a response is on its way. */
  #cutPower(): void {
    const { world, random } = this;
    if (world.isEnding || !world.hasFault("cluster power loss")) return;
    if (!world.decides(`${this.name} at epoch ${this.epoch}`, POWER_AFTER_RESPONSE)) return;
    world.probes.sometimes(POWER_AFTER_RESPONSE);
    world.spawn(async () => {
      await world.sleep(0.001);
      await losePower({ world, host: world.hosts[0]!, random }, world.hosts);
    });
  }

  #onSuccess({ memberEpoch, assignment }: ConsumerHeartbeatResult, sentMs: number): void {
    this.#sendsOwned = assignment !== null;
    if (assignment !== null) this.#assigned = keysOf(assignment);
    this.#history.onResponse(memberEpoch, this.#assigned);
    this.epoch = memberEpoch;
    this.renew(sentMs, this.#assigned);
    if (this.owned.size === this.#assigned.size) return;
    this.world.probes.sometimes("a consumer revoked partitions");
    this.#sendsOwned = false;
    this.#revokedMs = Math.min(this.#revokedMs, this.world.nowMs + this.revocationMs());
  }

  /** After two lost responses the coordinator may be ahead of a member and fence it. It may never be behind (I65). */
  #onError({ error, errorMessage, coordinatorEpoch = Infinity }: CheckedResult): void {
    const { world } = this;
    world.probes.sometimes("an instance id was in use", error === "unreleased_instance_id");
    world.probes.sometimes("a consumer was removed", error === "unknown_member");
    const isLive = world.nowMs < this.liveUntilMs;
    if (isLive && (error !== "fenced_member_epoch" || coordinatorEpoch < this.epoch)) {
      throw new Violation("I65", `${this.name} is live at epoch ${this.epoch}, but got ${error}: ${errorMessage}`);
    }
    // A new cluster raises its feature level only once all of its nodes have been up at the same time.
    if (error === "unreleased_instance_id" || error === "member_fenced" || error === "unsupported_version") {
      this.fatalError = error;
    } else if (error !== "unknown_member" && error !== "fenced_member_epoch") {
      throw new Violation("I31", `${this.name} cannot join: ${error}: ${errorMessage}`);
    }
    this.epoch = JOIN_EPOCH;
    this.owned = this.#assigned = new Set();
    this.liveUntilMs = 0;
    this.#revokedMs = Infinity;
    this.#history = new EpochHistory(this.name);
  }

  /** Commits a random partition with a random one of the member's epochs, as a delayed commit would. */
  async #commit(): Promise<void> {
    const { world, random } = this;
    const generation = random.pick(this.#history.epochs.slice(-3));
    const partition = random.below(3);
    const outcome = await this.request(async (broker) => {
      const topicId = broker.describeTopic(GROWING_TOPIC)?.topicId;
      const identity = { memberId: this.name, instanceId: this.#instanceId, generation };
      const offset = { topic: GROWING_TOPIC, partition, offset: 0, leaderEpoch: -1, metadata: "" };
      const [committed] = await broker.groups.commitOffsets(this.group.groupId, identity, [offset]);
      return topicId === undefined ? null : { error: committed!.error, topicId };
    });
    if (outcome === null) return;
    if (outcome.error === null) {
      world.probes.sometimes("a commit with an old epoch was accepted", generation < this.epoch);
      this.#history.onCommitAccepted(generation, `${outcome.topicId}:${partition}`);
    } else if (outcome.error === "stale_member_epoch" && generation === this.epoch) {
      throw new Violation("I65", `${this.name} has just received epoch ${generation}, but cannot commit with it`);
    }
  }
}

/** `coordinatorEpoch` is the member's epoch according to the coordinator that fenced it. */
type CheckedResult = ConsumerHeartbeatResult & { readonly coordinatorEpoch?: number | undefined };
