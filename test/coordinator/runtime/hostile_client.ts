/**
 * A client that sends extreme values to every coordinator and to the controller, and remembers what was acknowledged.
 * It calls `BrokerApi`, which all protocols share, so it also sends values that only some of them can encode.
 */
import { deepEqual, equal } from "node:assert/strict";
import { setImmediate as nextTick } from "node:timers/promises";
import type { Acl, AclRule } from "../../../src/base/acl_rule.ts";
import { ERRORS, SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import type { JoinResult } from "../../../src/coordinator/group/types.ts";
import { type LeaseChange, parseLeaseToken } from "../../../src/coordinator/group/lease/types.ts";
import type { ProduceOutcome, ProducerRecord } from "../../../src/partitions/types.ts";
import type { SeededRandom } from "../../seeded_random.ts";

export const TOPIC = "orders";
export const PARTITIONS = 2;

const INT32_MAX = 2 ** 31 - 1;
const TEXTS = [
  ...["", " ", "\0", "\ud800", "a\udc00", "\ufffd", "\ufeffa", '"\\\n', "__proto__", "invalidReason", "*", "😀"],
  ...["x".repeat(255), "\x01".repeat(1_024), "é".repeat(512), "x".repeat(1_025), "x".repeat(4_096), "x".repeat(40_000)],
];
const NUMBERS = [0, 1, -1, -2, 0.5, NaN, Infinity, -Infinity, INT32_MAX, 2 ** 31, 2 ** 53 - 1, 2 ** 53, 2 ** 63, 1e300];
/** Long enough that no session, rebalance or lease times out during a test. */
const LONG_MS = LIMITS.groupSessionTimeoutMsMax;

interface IdempotentRequest {
  readonly records: readonly ProducerRecord[];
  readonly offsets: unknown;
}

export class HostileClient {
  /** The kinds of write that were acknowledged at least once. */
  readonly acknowledged = new Set<string>();
  readonly #random: SeededRandom;
  readonly #texts: readonly string[];
  readonly #groups = new Set<string>();
  /** By group and partition. An entry is removed when a request may have changed it in an unknown way. */
  readonly #offsets = new Map<string, Map<number, unknown>>();
  readonly #keys = new Map<string, IdempotentRequest>();
  #count = 0;

  /** Calls between nodes cannot carry lone surrogates, so a client of a cluster leaves them out. */
  constructor(random: SeededRandom, { hasLoneSurrogates = true } = {}) {
    this.#random = random;
    this.#texts = TEXTS.filter((text) => hasLoneSurrogates || text.isWellFormed());
  }

  /** Runs one random scenario. A rejection is a valid outcome; an internal error is not. */
  async step(broker: BrokerApi): Promise<void> {
    const scenario = this.#random.pick(
      [this.#commit, this.#rebalance, this.#lease, this.#produceIdempotent, this.#changeTopic, this.#changeAccess],
    );
    await tolerateRejection(scenario.call(this, broker));
  }

  /** Checks the acknowledged offsets and idempotency keys, and returns all coordinator state that must be durable. */
  async verify(broker: BrokerApi): Promise<unknown> {
    for (const [key, { records, offsets }] of this.#keys) {
      const { replayed, outcomes } = await broker.produceIdempotent(TOPIC, key, records, { acks: "all" });
      deepEqual([replayed, offsetsOf(outcomes)], [true, offsets], `idempotency key ${key}`);
    }
    const state = [];
    for (const group of this.#groups) {
      await broker.groups.whenLoaded(group);
      const { error, offsets } = await broker.groups.fetchOffsets(group, null, { includeNegative: true });
      if (error === "invalid_group_id") continue;
      equal(error, null);
      const stored = new Map(offsets.map(({ topic, partition, committed }) => {
        const { offset, leaderEpoch, metadata } = committed!;
        return [`${topic} ${partition}`, { offset, leaderEpoch, metadata }];
      }));
      for (const [partition, expected] of this.#offsets.get(group) ?? []) {
        deepEqual(stored.get(`${TOPIC} ${partition}`), expected);
      }
      const description = await broker.groups.describe(group);
      const { members = [], leases = [], generation = 0 } = typeof description === "string" ? {} : description ?? {};
      state.push({
        group,
        stored,
        expiry: offsets.map(({ committed }) => committed!.expireTimestampMs),
        // A group with leases has one synthetic member, which is derived from them and not stored.
        members: leases.length > 0 ? [] : members.toSorted((left, right) => left.memberId < right.memberId ? -1 : 1),
        generation: members.length === 0 ? 0 : generation,
        leases: leases.map(({ untilMs: _, ...lease }) => lease),
      });
    }
    return state;
  }

  #text(usual: string): string {
    return this.#random.below(5) === 0 ? this.#random.pick(this.#texts) : usual;
  }

  #number(usual: number): number {
    return this.#random.below(5) === 0 ? this.#random.pick(NUMBERS) : usual;
  }

  #list<Item>(lengthMax: number, item: () => Item): Item[] {
    return Array.from({ length: 1 + this.#random.below(lengthMax) }, item);
  }

  /** Each scenario has its own groups, so that it knows what they must contain. */
  #group(prefix: string): string {
    return prefix + this.#text("").slice(0, this.#random.pick([1_000, 2_000]));
  }

  async #commit({ groups }: BrokerApi): Promise<void> {
    const random = this.#random;
    const group = this.#group(`commit${random.below(3)}`);
    const before = this.#offsets.get(group) ?? new Map<number, unknown>();
    this.#offsets.delete(group);
    this.#groups.add(group);
    if (random.below(8) === 0) return void await groups.delete(group);
    const offsets = this.#list(4, () => ({
      topic: this.#text(TOPIC),
      partition: this.#number(random.below(PARTITIONS)),
      offset: this.#number(random.below(100)),
      leaderEpoch: -1,
      metadata: this.#text("metadata"),
    }));
    // Only the Kafka versions without a leader epoch have a retention time, which is an int64.
    const retentionMs = random.pick([-1, -1, -1, 2 ** 40, 2 ** 53, 2 ** 63]);
    if (retentionMs < 0) { for (const each of offsets) each.leaderEpoch = random.pick([-1, 0, INT32_MAX, -INT32_MAX]); }
    const claim = { memberId: "", instanceId: null, generation: -1 };
    const outcomes = await groups.commitOffsets(group, claim, offsets, { retentionMs });
    for (const [at, { topic, partition, offset, leaderEpoch, metadata }] of offsets.entries()) {
      const { error } = outcomes[at]!;
      if (error === null) {
        // Other topics can be deleted with their offsets.
        if (topic === TOPIC) before.set(partition, { offset, leaderEpoch, metadata });
        this.acknowledged.add("offset");
      } else if (ERRORS[error].httpStatus >= 500) return;
    }
    this.#offsets.set(group, before);
  }

  /** Members join in any order, with each other's ids. Then all rejoin, and the leader stores the group. */
  async #rebalance({ groups }: BrokerApi): Promise<void> {
    const random = this.#random;
    const group = this.#group(`members${this.#count++}`);
    const protocolType = this.#text("consumer");
    const protocols = [{ name: this.#text("range"), metadata: random.bytes(random.below(9)) }];
    const ids: string[] = [];
    let inFlight = 0;
    const join = async (memberId: string, instanceId: string | null): Promise<JoinResult> => {
      inFlight += 1;
      const result = await groups.join(group, {
        memberId,
        instanceId,
        protocolType,
        protocols,
        clientId: this.#text("client"),
        clientHost: "/host",
        sessionTimeoutMs: LONG_MS,
        rebalanceTimeoutMs: LONG_MS,
        requiresKnownMemberId: random.below(4) > 0,
        supportsSkippingAssignment: random.below(2) === 0,
      });
      inFlight -= 1;
      if (result.memberId !== "") ids.push(result.memberId);
      return result;
    };
    for (let left = 2 + random.below(6); left > 0; left--) {
      const memberId = ids.length > 0 && random.below(2) === 0 ? ids.at(-1)! : "";
      // A join may wait for other members for as long as the broker runs.
      void tolerateRejection(join(memberId, random.pick([null, this.#text("instance")])));
      await groups.describe(group);
      await nextTick();
    }
    const joined = await groups.describe(group);
    if (joined === null || typeof joined === "string") return;
    const unused = ids.filter((id) => !joined.members.some(({ memberId }) => memberId === id));
    await groups.leave(group, unused.map((memberId) => ({ memberId, instanceId: null })));
    for (const { memberId } of joined.members) void tolerateRejection(join(memberId, null));
    const ready = await groups.describe(group);
    if (ready === null || typeof ready === "string" || ready.state !== "CompletingRebalance") return;
    const { error } = await groups.sync(group, {
      memberId: ready.leader!,
      instanceId: null,
      generation: ready.generation,
      protocolType: null,
      protocolName: null,
      assignments: new Map(ready.members.map(({ memberId }) => [this.#text(memberId), random.bytes(random.below(9))])),
    });
    // A join that is still being retried after a failover could change the group later.
    if (error !== null || inFlight > 0) return;
    this.#groups.add(group);
    this.acknowledged.add("group");
  }

  async #lease({ groups: { leases, queues } }: BrokerApi): Promise<void> {
    const random = this.#random;
    const group = this.#group(`leases${random.below(2)}`);
    this.#groups.add(group);
    const acquired = await leases.acquire(group, {
      topics: this.#list(2, () => TOPIC),
      mode: random.pick(["share", "share", "ordered"]),
      leaseMs: random.pick([LONG_MS, LIMITS.leaseMsMax]),
      attemptsMax: random.pick([null, 1, 2, LIMITS.leaseAttemptsMax]),
      recordsMax: random.pick([1, 3, LIMITS.leaseRecordsMax]),
      bytesMax: random.pick([1, 1_000_000]),
      waitMs: 0,
    }).result;
    for (const { token, records } of acquired) {
      this.acknowledged.add("lease");
      const claim = parseLeaseToken(token);
      const offset = () => this.#number(random.pick(records).offset);
      const changes = this.#list(3, () =>
        random.pick<LeaseChange>([
          { kind: "ack", claim, upTo: offset() },
          { kind: "ack", claim, offsets: this.#list(3, offset) },
          { kind: "nack", claim, offsets: this.#list(3, offset), delayMs: 0, isDead: random.below(2) === 0 },
          { kind: "nack", claim, delayMs: LIMITS.leaseMsMax, isDead: false },
          { kind: "release", claim, offsets: this.#list(3, offset) },
          { kind: "extend", claim, ms: LIMITS.leaseMsMax },
        ]));
      await leases.change(group, changes);
    }
    if (random.below(4) === 0) await queues.redrive(group, { topic: random.pick([TOPIC, "__consumer_offsets"]) });
  }

  async #produceIdempotent(broker: BrokerApi): Promise<void> {
    const key = `${this.#count++}${this.#text("key")}`;
    const records = this.#list(6, () => ({
      record: { key: null, value: this.#random.bytes(3), headers: [] },
      partition: this.#random.below(20) === 0 ? this.#random.pick([-1, INT32_MAX]) : this.#random.below(PARTITIONS),
    }));
    const { outcomes } = await broker.produceIdempotent(TOPIC, key, records, { acks: "all" });
    if (!outcomes.every(({ ok }) => ok)) return;
    this.#keys.set(key, { records, offsets: offsetsOf(outcomes) });
    this.acknowledged.add("idempotency key");
  }

  async #changeTopic(broker: BrokerApi): Promise<void> {
    const random = this.#random;
    const name = this.#text(random.pick(["a.b", "a_b", "c", "__consumer.offsets"]));
    const setting = this.#text(random.pick(["retention.ms", "segment.ms", "min.cleanable.dirty.ratio"]));
    const config = { [setting]: this.#text(String(this.#number(1))) };
    const nodes = broker.describeCluster().nodes.map(({ id }) => id);
    const assignment = this.#list(2, () => random.below(6) === 0 ? random.pick([[], [-1], [NaN]]) : nodes);
    const partitions = this.#number((broker.partitionCount(name) ?? 0) + 1 + random.below(2));
    await random.pick<() => Promise<unknown>>([
      () => broker.createTopic(name, { partitions, config }),
      () => broker.createTopic(name, { assignment }),
      () => broker.alterTopic(name, { config }),
      () => broker.alterTopic(name, { partitions, added: assignment }),
      () => broker.deleteTopic(name),
    ])();
    this.acknowledged.add("topic");
  }

  async #changeAccess({ security }: BrokerApi): Promise<void> {
    const random = this.#random;
    const rule = (): AclRule => ({
      permission: random.pick(["allow", "deny"]),
      operation: random.pick(["read", "all"]),
      resource: random.pick(["topic", "topic", "group", "cluster"]),
      pattern: random.pick(["literal", "prefixed"]),
      name: this.#text("name"),
    });
    const acl = (): Acl => ({ ...rule(), principal: `User:${this.#text("app")}`, host: this.#text("::1") });
    const name = this.#text("app");
    const password = { iterations: this.#number(4_096), salt: random.bytes(8), saltedPassword: random.bytes(32) };
    const limits = { producer_byte_rate: this.#number(1_000), request_percentage: this.#number(0.5) };
    await random.pick<() => Promise<unknown>>([
      () => security.createAcls(this.#list(3, acl)),
      () => security.deleteAcls([{ name: this.#text("name") }]),
      () => security.createToken({ name, rules: this.#list(2, rule), expiresMs: this.#number(2 ** 50) }),
      () => security.setPasswords(name, [{ mechanism: "SCRAM-SHA-256", ...password }]),
      () => security.removePasswords(name),
      () => security.alterQuotas([{ user: name, clientId: random.pick([null, this.#text("client")]), limits }]),
    ])();
    this.acknowledged.add("access");
  }
}

/** What one node has loaded from the metadata log. */
export function metadataOf(broker: BrokerApi): unknown {
  const { security } = broker;
  const topics = broker.topicNames().map((name) => [
    name,
    broker.describeTopic(name)!.topicId,
    broker.partitionCount(name),
    broker.describeTopicConfig(name),
  ]);
  return {
    topics,
    acls: security.acls({}),
    tokens: security.tokens(),
    users: security.users(),
    quotas: security.quotas(),
  };
}

function offsetsOf(outcomes: readonly ProduceOutcome[]): unknown {
  return outcomes.map((outcome) => outcome.ok && [outcome.ack.partition, outcome.ack.first, outcome.ack.count]);
}

async function tolerateRejection(request: Promise<unknown>): Promise<void> {
  try {
    await request;
  } catch (thrown) {
    const isRejection = thrown instanceof SentinelError && !["internal", "storage_error"].includes(thrown.code);
    if (!isRejection) throw thrown;
  }
}
