/** Requests that Kafka accepts and that real clients or tools depend on. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../../src/base/limits.ts";
import { OFFSETS_TOPIC } from "../../../../src/metadata/internal_topics.ts";
import {
  readAssignment,
  readSubscription,
  writeAssignment,
  writeSubscription,
} from "../../../../src/coordinator/group/consumer_protocol.ts";
import { encodeGroupRecord } from "../../../../src/coordinator/group/group_records.ts";
import { topicSettings } from "../../../../src/metadata/topic_config.ts";
import { alterConfigsApi } from "../../../../src/protocols/kafka/wire/messages/alter_configs.ts";
import { describeConfigsApi } from "../../../../src/protocols/kafka/wire/messages/describe_configs.ts";
import { incrementalAlterConfigsApi } from "../../../../src/protocols/kafka/wire/messages/incremental_alter_configs.ts";
import { offsetCommitApi } from "../../../../src/protocols/kafka/wire/messages/offset_commit.ts";
import { offsetFetchApi } from "../../../../src/protocols/kafka/wire/messages/offset_fetch.ts";
import { offsetCommitValue } from "../../../../src/schema/internal/offset_commit.ts";
import { isSchemaError } from "../../../../src/schema/message_schema.ts";
import { produce } from "../../../broker/broker_fixture.ts";
import { type AdminSession, openAdminSession } from "./admin_session.ts";

const [TOPIC, BROKER] = [2, 4];
const [FROM_TOPIC, FROM_NODE, FROM_CLUSTER, FROM_DEFAULT] = [1, 2, 3, 5];
const DEFAULTS = { durability: "fsync", engine: "log", segmentBytesMin: 1 } as const;

/** Sets broker configs; a null value deletes one. */
async function alterBroker(
  { call }: AdminSession,
  resourceName: string,
  config: Record<string, string | null>,
  validateOnly = false,
) {
  const configs = Object.entries(config).map(([name, value]) => ({
    name,
    value,
    configOperation: value === null ? 1 : 0,
  }));
  const resources = [{ resourceType: BROKER, resourceName, configs }];
  const { errorCode, errorMessage } = (await call(incrementalAlterConfigsApi, 1, { resources, validateOnly }))
    .responses[0]!;
  return errorCode === 0 ? "ok" : `${errorCode} ${errorMessage}`;
}

async function valueAndSource({ call }: AdminSession, resourceType: number, resourceName: string, name: string) {
  const resources = [{ resourceType, resourceName, configurationKeys: [name] }];
  const { results } = await call(describeConfigsApi, 4, { resources });
  return results[0]!.configs.flatMap(({ value, configSource }) => [value, configSource]);
}

async function commit({ call }: AdminSession, offsets: readonly number[]): Promise<number[]> {
  const partitions = offsets.map((committedOffset, partitionIndex) => ({
    partitionIndex,
    committedOffset,
    committedMetadata: "note",
  }));
  const { topics } = await call(offsetCommitApi, 5, {
    groupId: "g",
    generationIdOrMemberEpoch: -1,
    memberId: "",
    topics: [{ name: "orders", partitions }],
  });
  return topics[0]!.partitions.map(({ errorCode }) => errorCode);
}

async function committed({ call, broker }: AdminSession): Promise<string[]> {
  await broker.groups.whenLoaded("g");
  const { topics } = await call(offsetFetchApi, 5, { groupId: "g", topics: null, groups: [] });
  return topics[0]!.partitions.map(({ committedOffset, metadata }) => `${committedOffset} ${metadata}`);
}

test("OffsetCommit stores negative offsets, and OffsetFetch returns them after a restart", async () => {
  const first = await openAdminSession();
  await first.broker.createTopic("orders", { partitions: 3 });
  await first.broker.groups.whenLoaded("g");
  deepEqual(await commit(first, [5, 5, 5]), [0, 0, 0]);
  deepEqual(await commit(first, [-2, -1, 2]), [0, 0, 0]);
  deepEqual(await committed(first), ["-2 note", "-1 note", "2 note"]);
  await first[Symbol.asyncDispose]();

  await using second = await openAdminSession({}, first.disk);
  deepEqual(await committed(second), ["-2 note", "-1 note", "2 note"]);
});

test("a negative committed offset counts as no offset for lag, leases and other protocols", async () => {
  await using session = await openAdminSession();
  const { groups } = session.broker;
  await produce(session.broker, "orders", "one");
  await groups.whenLoaded("g");
  deepEqual(await commit(session, [-2]), [0]);
  deepEqual(await groups.lags("g"), []);
  deepEqual((await groups.fetchOffsets("g", null)).offsets, []);
  equal((await groups.fetchOffsets("g", [{ topic: "orders", partition: 0 }])).offsets[0]!.committed, null);
  const terms = {
    mode: "ordered",
    leaseMs: 1_000,
    attemptsMax: null,
    recordsMax: 1,
    bytesMax: 100,
    waitMs: 0,
  } as const;
  const [lease] = await groups.leases.acquire("g", { ...terms, topics: ["orders"] }).result;
  equal(lease!.records[0]!.offset, 0);
});

test("encodeGroupRecord stores a negative offset so that version 0.2.0 loads and discards it", () => {
  const value = {
    offset: -2,
    leaderEpoch: -1,
    metadata: "",
    commitTimestampMs: 1,
    expireTimestampMs: 9,
    topicId: null,
  };
  const encoded = encodeGroupRecord({ type: "offset", group: "g", topic: "orders", partition: 0, value });
  const stored = offsetCommitValue.decodeVersioned(encoded.value!);
  ok(!isSchemaError(stored));
  deepEqual([stored.offset, stored.topicId], [2, "_____________________w"]);
});

test("consumer protocol accepts a subscription or assignment that declares a later version than its fields", () => {
  const partitions = [{ topic: "orders", partition: 0 }];
  for (const version of [1, 2, 3, 99]) {
    const [subscription, assignment] = [writeSubscription(["orders"]), writeAssignment(partitions)];
    subscription[1] = assignment[1] = version;
    deepEqual(readSubscription(subscription), ["orders"]);
    deepEqual(readAssignment(assignment), partitions);
  }
});

test("DescribeConfigs reports a topic config that is explicitly set to its default as an override", async () => {
  await using session = await openAdminSession({ durability: "os" });
  const config = { "retention.ms": "604800000", "flush.ms": "9223372036854775807", "remote.storage.enable": "false" };
  await session.broker.createTopic("orders", { config });
  for (const [name, value] of Object.entries(config)) {
    deepEqual(await valueAndSource(session, TOPIC, "orders", name), [value, FROM_TOPIC]);
  }
  deepEqual((await session.broker.alterTopic("orders", { config: {}, replacesConfig: true })).config, {});
});

test("topics accept an empty cleanup.policy, a negative retention.bytes and a large max.message.bytes", async () => {
  await using session = await openAdminSession();
  const config = { "cleanup.policy": "", "retention.bytes": "-2", "max.message.bytes": "2147483647" };
  deepEqual((await session.broker.createTopic("orders", { config })).config, config);
  const { isCompacted, batchBytesMax, replica: { log } } = topicSettings(config, DEFAULTS);
  deepEqual([isCompacted, log.retentionMs, batchBytesMax], [false, -1, LIMITS.batchBytesMax]);
});

test("dynamic broker configs apply in the order topic, node, cluster, default, and survive a restart", async () => {
  const first = await openAdminSession();
  await first.broker.createTopic("orders");
  await first.broker.createTopic("pinned", { config: { "retention.ms": "604800000" } });
  equal(await alterBroker(first, "", { "log.retention.ms": "1000" }), "ok");
  deepEqual(await valueAndSource(first, TOPIC, "orders", "retention.ms"), ["1000", FROM_CLUSTER]);
  equal(await alterBroker(first, "1", { "log.retention.ms": "2000" }), "ok");
  equal(await alterBroker(first, "1", { "log.retention.ms": "3000" }, true), "ok");
  await first[Symbol.asyncDispose]();

  await using session = await openAdminSession({}, first.disk);
  deepEqual(await valueAndSource(session, TOPIC, "pinned", "retention.ms"), ["604800000", FROM_TOPIC]);
  deepEqual(await valueAndSource(session, TOPIC, "orders", "retention.ms"), ["2000", FROM_NODE]);
  deepEqual(await valueAndSource(session, BROKER, "1", "log.retention.ms"), ["2000", FROM_NODE]);
  deepEqual(await valueAndSource(session, BROKER, "", "log.retention.ms"), ["1000", FROM_CLUSTER]);

  equal(await alterBroker(session, "1", { "log.retention.ms": null }), "ok");
  deepEqual(await valueAndSource(session, TOPIC, "orders", "retention.ms"), ["1000", FROM_CLUSTER]);
  await session.call(alterConfigsApi, 2, {
    resources: [{ resourceType: BROKER, resourceName: "", configs: [] }],
    validateOnly: false,
  });
  deepEqual(await valueAndSource(session, TOPIC, "orders", "retention.ms"), ["604800000", FROM_DEFAULT]);
});

test("a dynamic broker config takes effect on existing and new topics, but not on internal ones", async () => {
  await using session = await openAdminSession();
  const { broker } = session;
  await produce(broker, "orders", "x".repeat(500));
  await broker.groups.whenLoaded("g");
  equal(await alterBroker(session, "", { "message.max.bytes": "200", "log.retention.ms": "5" }), "ok");
  for (const topic of ["orders", "new"]) await rejects(produce(broker, topic, "x".repeat(500)), { code: "too_large" });
  deepEqual(await valueAndSource(session, TOPIC, OFFSETS_TOPIC, "retention.ms"), ["604800000", FROM_DEFAULT]);
});

test("IncrementalAlterConfigs rejects a broker change atomically if a config is invalid or read-only", async () => {
  await using session = await openAdminSession();
  equal(
    await alterBroker(session, "", { "log.retention.bytes": "1", "log.retention.ms": "x" }),
    "42 Invalid value x for configuration log.retention.ms: Not a number of type LONG",
  );
  equal(
    await alterBroker(session, "", { "log.retention.bytes": "1", "log.retention.hours": "1" }),
    "42 Cannot update these configs dynamically: [log.retention.hours]",
  );
  deepEqual(await valueAndSource(session, BROKER, "", "log.retention.bytes"), []);
});
