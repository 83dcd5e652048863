/** While one principal exhausts its share of each table, another one must be able to use the broker normally. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { ConnectionShares } from "../../src/base/connection_shares.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { UnauthenticatedPool } from "../../src/base/unauthenticated_pool.ts";
import type { BrokerApi } from "../../src/broker/broker_api.ts";
import { AdmissionControl } from "../../src/http/admission.ts";
import { httpLimits } from "../../src/http/http_options.ts";
import { PendingRecords } from "../../src/partitions/produce/pending_records.ts";
import { FetchSessions, isFetchPlanError } from "../../src/protocols/kafka/fetch_sessions.ts";
import type { FetchRequest } from "../../src/protocols/kafka/wire/messages/fetch.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { allowAll } from "../../src/security/authorizer.ts";
import { currentPlatform } from "../adapters/current.ts";
import { openBroker, type OpenedBroker } from "../broker/broker_fixture.ts";
import { ManualClock } from "../manual_clock.ts";
import { overrideLimits } from "../override_limits.ts";

const RECORD = { key: new Uint8Array(1), value: new Uint8Array(1), headers: [] };
const NO_MEMBER = { generation: -1, memberId: "", instanceId: null };
const SETTINGS = { offsetsTopicPartitions: 2, groupInitialRebalanceDelayMs: 0 };
const CAPACITY = 8;

const clientOf = ({ broker }: OpenedBroker, name: string): BrokerApi =>
  broker.routed.forCaller(allowAll({ kind: "user", name }));

function produceAs(client: BrokerApi, topic: string, producerId: number): Promise<unknown> {
  const batch = buildRecordBatch([RECORD], {
    nowMs: 1,
    producerId: BigInt(producerId),
    producerEpoch: 0,
    baseSequence: 0,
  });
  return client.produceBatch(topic, 0, batch, { acks: "all" });
}

function fetchAt(client: BrokerApi, topic: string, offset: number, waitMs: number) {
  const partitions = [{ topic, partition: 0, offset, maxBytes: 1_000 }];
  return client.fetch({ partitions, minBytes: 1, waitMs, maxBytes: 1_000 });
}

async function commit(client: BrokerApi, groupId: string, topic: string, metadata = ""): Promise<void> {
  await client.groups.whenLoaded(groupId);
  const offsets = [{ topic, partition: 0, offset: 0, leaderEpoch: -1, metadata }];
  const [outcome] = await client.groups.commitOffsets(groupId, NO_MEMBER, offsets);
  if (outcome!.error !== null) throw new Error(outcome!.error);
}

async function join(client: BrokerApi, groupId: string, assignmentBytes = 1): Promise<void> {
  await client.groups.whenLoaded(groupId);
  const joined = await client.groups.join(groupId, {
    ...NO_MEMBER,
    clientId: "",
    clientHost: "",
    sessionTimeoutMs: 60_000,
    rebalanceTimeoutMs: 60_000,
    protocolType: "test",
    protocols: [{ name: "a", metadata: new Uint8Array(0) }],
    requiresKnownMemberId: false,
    supportsSkippingAssignment: false,
  });
  const { memberId, generation } = joined;
  const assignments = new Map([[memberId, new Uint8Array(assignmentBytes)]]);
  const request = { memberId, generation, instanceId: null, protocolType: null, protocolName: null, assignments };
  const error = joined.error ?? (await client.groups.sync(groupId, request)).error;
  if (error !== null) throw new Error(error);
}

/** Adds one entry to each table, and reads the record that it produced. */
async function useNormally(client: BrokerApi, name: string): Promise<void> {
  await client.createTopic(name, { partitions: 1 });
  const waiting = fetchAt(client, name, 0, 60_000);
  await produceAs(client, name, 1_000);
  equal((await waiting.result)[0]!.batches.length, 1);
  await join(client, `${name} members`);
  await commit(client, name, name);
}

interface Table {
  readonly limits: Parameters<typeof overrideLimits>[0];
  /** Adds the attacker's entry number `at`. The administrator's topic `shared` exists. */
  readonly add: (client: BrokerApi, at: number) => Promise<unknown>;
  /** Whether the entries and their owner are stored. */
  readonly isDurable: boolean;
}

const MEMBER_BYTES = LIMITS.groupMemberOverheadBytes + 2;

const TABLES: Readonly<Record<string, Table>> = {
  "topics": { limits: { topicsMax: CAPACITY + 2 }, add: (client, at) => client.createTopic(`t${at}`), isDurable: true },
  "topics created by a produce request": {
    limits: { topicsMax: CAPACITY + 2 },
    add: (client, at) => client.produceRecords(`t${at}`, [{ record: RECORD }], { acks: "all" }),
    isDurable: true,
  },
  "topics created by a delayed record": {
    limits: { topicsMax: CAPACITY + 3 },
    add: (client, at) =>
      client.scheduled.produce(`t${at}`, null, [{ record: RECORD, schedule: { delayMs: 60_000 } }], { acks: "all" }),
    isDurable: true,
  },
  "partitions": {
    limits: { brokerPartitionsMax: CAPACITY + 3 },
    add: (client, at) => client.getOrCreateTopic(`t${at}`),
    isDurable: true,
  },
  "producers of the node": {
    limits: { brokerProducersMax: CAPACITY },
    add: (client, at) => produceAs(client, "shared", at),
    isDurable: false,
  },
  "groups": {
    limits: { groupsMax: CAPACITY },
    add: (client, at) => commit(client, `g${at}`, "shared"),
    isDurable: true,
  },
  "committed offsets": {
    limits: { committedOffsetsMax: CAPACITY },
    add: (client, at) => commit(client, `g${at}`, "shared"),
    isDurable: true,
  },
  "offset metadata": {
    limits: { committedOffsetsMax: CAPACITY * 5 },
    add: (client, at) => commit(client, `g${at}`, "shared", "x".repeat(1_024)),
    isDurable: true,
  },
  "group members": {
    limits: { groupMembersBytesMax: CAPACITY * MEMBER_BYTES },
    add: (client, at) => join(client, `g${at}`),
    isDurable: true,
  },
  "assignments": {
    limits: { groupMembersBytesMax: CAPACITY * (MEMBER_BYTES + 100_000) },
    add: (client, at) => join(client, `g${at}`, 100_000),
    isDurable: true,
  },
};

const LIMIT_ERROR = /mallory has \d+ .* half of|coordinator_unavailable/;

for (const [name, { limits, add, isDurable }] of Object.entries(TABLES)) {
  test(`one principal gets half of the ${name}, and another one works normally`, async () => {
    using _ = overrideLimits(limits);
    const first = await openBroker(SETTINGS);
    await first.broker.createTopic("shared", { partitions: 1 });
    await first.broker.groups.whenLoaded("g");
    for (let at = 0; at < CAPACITY / 2; at += 1) await add(clientOf(first, "mallory"), at);
    await rejects(add(clientOf(first, "mallory"), CAPACITY), LIMIT_ERROR);
    if (isDurable) await first.broker.close();
    await using opened = isDurable ? await openBroker(SETTINGS, first.disk) : first;
    await rejects(add(clientOf(opened, "mallory"), CAPACITY), LIMIT_ERROR);
    await useNormally(clientOf(opened, "shop"), "orders");
  });
}

test("one subject gets half of its signing key's share, and another subject works normally", async () => {
  using _ = overrideLimits({ groupsMax: 2 * CAPACITY });
  const subjectOf = ({ broker }: OpenedBroker, subject: string): BrokerApi =>
    broker.routed.forCaller(allowAll({ kind: "minted", name: "web", subject }));
  const first = await openBroker(SETTINGS);
  await subjectOf(first, "mallory").createTopic("shared");
  for (let at = 0; at < CAPACITY / 2; at += 1) await commit(subjectOf(first, "mallory"), `g${at}`, "shared");
  await first.broker.close();
  await using opened = await openBroker(SETTINGS, first.disk);
  await rejects(commit(subjectOf(opened, "mallory"), "more", "shared"), LIMIT_ERROR);
  await useNormally(subjectOf(opened, "alice"), "orders");
});

test("one principal cannot take all producer states of a partition that it shares with another", async () => {
  using _ = overrideLimits({ partitionProducersMax: CAPACITY });
  await using opened = await openBroker(SETTINGS);
  for (let at = 0; at < CAPACITY / 2; at += 1) await produceAs(clientOf(opened, "mallory"), "shared", at);
  await rejects(produceAs(clientOf(opened, "mallory"), "shared", CAPACITY), LIMIT_ERROR);
  await produceAs(clientOf(opened, "shop"), "shared", CAPACITY);
});

test("deleting a group returns its share, and a principal at its limit can still commit to its groups", async () => {
  using _ = overrideLimits({ groupsMax: 2, committedOffsetsMax: 2 });
  const errors: string[] = [];
  await using opened = await openBroker({ ...SETTINGS, onError: ({ message }) => void errors.push(message) });
  const client = clientOf(opened, "mallory");
  await client.createTopic("a");
  await commit(client, "one", "a");
  for (const groupId of ["two", "three"]) await rejects(commit(client, groupId, "a"), LIMIT_ERROR);
  equal(errors.length, 1);
  match(errors[0]!, /^mallory has 1 committed offsets/);
  await commit(client, "one", "a");
  equal(await client.groups.delete("one"), null);
  await commit(client, "two", "a");
});

test("one principal gets half of the waiting fetches, and another one works normally", async () => {
  using _ = overrideLimits({ fetchWaitsMax: CAPACITY });
  await using opened = await openBroker(SETTINGS);
  const mallory = clientOf(opened, "mallory");
  await mallory.createTopic("idle");
  const waits = Array.from({ length: CAPACITY / 2 }, () => fetchAt(mallory, "idle", 0, 60_000));
  await rejects(fetchAt(mallory, "idle", 0, 60_000).result, LIMIT_ERROR);
  await useNormally(clientOf(opened, "shop"), "orders");
  for (const wait of waits) wait.cancel();
  await Promise.all(waits.map(({ result }) => result));
});

for (const limit of ["brokerPendingBytesMax", "brokerPendingObjectsMax", "keyLookupWaitsMax"] as const) {
  test(`a burst from one principal leaves part of ${limit} to another`, async () => {
    using _ = overrideLimits({ [limit]: limit === "brokerPendingBytesMax" ? 2_000 : CAPACITY });
    await using opened = await openBroker(SETTINGS);
    await opened.broker.createTopic("a", { partitions: 1, config: { "cleanup.policy": "compact" } });
    const pendingRecords = new PendingRecords();
    const send = async (name: string): Promise<void> => {
      const client = opened.broker.forCaller(allowAll({ kind: "user", name }), undefined, pendingRecords);
      if (limit === "keyLookupWaitsMax") {
        return void await client.keys.lookUp({ topic: "a", key: RECORD.key, waitMs: 60_000 });
      }
      const [outcome] = await client.produceRecords("a", [{ record: RECORD }], { acks: "all" });
      if (!outcome!.ok) throw outcome!.error;
    };
    const burst = Promise.allSettled(Array.from({ length: 50 }, () => send("mallory")));
    await send("shop");
    ok((await burst).some((each) => each.status === "rejected" && LIMIT_ERROR.test(each.reason.message)));
  });
}

test("AdmissionControl gives one principal half of the HTTP requests, waits and searches", () => {
  const limits = { httpRequestsInFlightMax: CAPACITY, httpWaitsMax: CAPACITY, httpSearchesMax: 2 };
  for (const [begin, share] of [[null, 4], ["beginWait", 4], ["beginSearch", 1]] as const) {
    const admission = new AdmissionControl(httpLimits(limits));
    const admit = (owner: string): boolean => {
      const reservation = admission.enter();
      try {
        admission.assign(reservation, owner);
        if (begin !== null) admission[begin](reservation, () => {});
        return true;
      } catch {
        admission.leave(reservation);
        return false;
      }
    };
    const admitted = Array.from({ length: 20 }, () => admit("mallory")).filter(Boolean).length;
    deepEqual([admitted, admit("shop"), admission.requestsInFlight + admission.waits], [share, true, share + 1]);
  }
});

test("FetchSessions gives one principal half of the sessions and partitions, and hides them from others", () => {
  for (const limits of [{ sessionsMax: CAPACITY }, { partitionsMax: CAPACITY }]) {
    const sessions = new FetchSessions({
      clock: new ManualClock(),
      random: currentPlatform({ memory: true }).random,
      ...limits,
    });
    const plan = (owner: string, sessionId = 0, sessionEpoch = 0) => {
      const topics = [{ topic: "a", topicId: "", partitions: [{ partition: 0 }] }];
      const request = { sessionId, sessionEpoch, topics, forgottenTopicsData: [] } as unknown as FetchRequest;
      const planned = sessions.plan(request, false, true, owner);
      return isFetchPlanError(planned) ? null : planned.session;
    };
    equal(Array.from({ length: 20 }, () => plan("mallory")).filter(Boolean).length, CAPACITY / 2);
    const session = plan("shop")!;
    for (const epoch of [1, -1]) equal(plan("mallory", session.id, epoch), null);
    equal(plan("shop", session.id, 1), session);
  }
});

test("ConnectionShares keeps the connections above a principal's share evictable", () => {
  const shares = new ConnectionShares(CAPACITY, new UnauthenticatedPool(2));
  const open = new Set<string>();
  const connect = (owner: string, at: number): void => {
    const slot = shares.add(`10.0.0.1:${at}`, () => {
      open.delete(`${owner} ${at}`);
      slot.onClosed();
    });
    open.add(`${owner} ${at}`);
    slot.onAuthenticated(owner);
  };
  for (let at = 0; at < 100; at += 1) connect(at === 50 ? "shop" : "mallory", at);
  deepEqual([open.size, open.has("shop 50")], [CAPACITY / 2 + 1 + 2, true]);
});
