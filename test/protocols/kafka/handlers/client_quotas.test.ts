/** Client quotas over the Kafka protocol: altering, describing and throttling. */
import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../../src/base/limits.ts";
import { Authenticator } from "../../../../src/broker/authenticator.ts";
import { HandlerRegistry } from "../../../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../../../src/protocols/kafka/handlers.ts";
import { KafkaSession } from "../../../../src/protocols/kafka/kafka_session.ts";
import { KAFKA_ERRORS } from "../../../../src/protocols/kafka/wire/error_codes.ts";
import { alterClientQuotasApi } from "../../../../src/protocols/kafka/wire/messages/alter_client_quotas.ts";
import { describeClientQuotasApi } from "../../../../src/protocols/kafka/wire/messages/describe_client_quotas.ts";
import { fetchApi } from "../../../../src/protocols/kafka/wire/messages/fetch.ts";
import { produceApi } from "../../../../src/protocols/kafka/wire/messages/produce.ts";
import { currentPlatform } from "../../../adapters/current.ts";
import { batchOf } from "../kafka_fixture.ts";
import { requestFrame } from "../request_frame.ts";
import { type AdminSession, openAdminSession, sessionOf } from "./admin_session.ts";

type Component = readonly [string, number, string | null];
type Entity = Readonly<Record<string, string | null>>;
type Operation = readonly [string, number | null];

async function describe(session: AdminSession, components: readonly Component[], strict = false, version = 1) {
  return await session.call(describeClientQuotasApi, version, {
    components: components.map(([entityType, matchType, match]) => ({ entityType, matchType, match })),
    strict,
  });
}

async function alter(session: AdminSession, entity: Entity, ops: readonly Operation[], validateOnly = false) {
  const { entries } = await session.call(alterClientQuotasApi, 1, {
    entries: [{
      entity: Object.entries(entity).map(([entityType, entityName]) => ({ entityType, entityName })),
      ops: ops.map(([key, value]) => ({ key, value: value ?? 0, remove: value === null })),
    }],
    validateOnly,
  });
  return [entries[0]!.errorCode, entries[0]!.errorMessage];
}

test("DescribeClientQuotas matches entities with strict and non-strict filters", async () => {
  await using session = await openAdminSession();
  const entities: readonly Entity[] = [
    { "user": "bob" },
    // The comparison is sensitive to this order, which is Kafka's.
    { "client-id": null, "user": "bob" },
    { "user": null },
    { "client-id": "a" },
  ];
  deepEqual(await describe(session, []), { throttleTimeMs: 0, errorCode: 0, errorMessage: "", entries: [] });
  for (const entity of entities) deepEqual(await alter(session, entity, [["producer_byte_rate", 1_000]]), [0, null]);
  /** Returns the indexes in `entities` of the matching quotas. */
  const find = async (components: readonly Component[], strict = false, version = 1) => {
    const found = (await describe(session, components, strict, version)).entries!;
    const textOf = (entity: Entity): string => JSON.stringify(Object.entries(entity));
    const texts = found.map(({ entity }) =>
      textOf(Object.fromEntries(entity.map(({ entityType, entityName }) => [entityType, entityName])))
    );
    return texts.map((text) => entities.findIndex((entity) => textOf(entity) === text));
  };
  for (const version of [0, 1]) deepEqual(await find([], false, version), [0, 1, 2, 3]);
  deepEqual(await find([], true), []);
  deepEqual(await find([["user", 0, "bob"]]), [0, 1]);
  deepEqual(await find([["user", 0, "bob"]], true), [0]);
  deepEqual(await find([["user", 1, null]]), [2]);
  deepEqual(await find([["user", 2, null]]), [0, 1, 2]);
  deepEqual(await find([["user", 2, null], ["client-id", 2, null]]), [1]);
  deepEqual(await find([["client-id", 2, null]]), [1, 3]);
  deepEqual(await find([["ip", 2, null]]), []);

  deepEqual(await alter(session, { user: "bob" }, [["producer_byte_rate", null], ["consumer_byte_rate", 5]]), [
    0,
    null,
  ]);
  deepEqual((await describe(session, [["user", 0, "bob"]], true)).entries, [{
    entity: [{ entityType: "user", entityName: "bob" }],
    values: [{ key: "consumer_byte_rate", value: 5 }],
  }]);
  deepEqual(await alter(session, { user: "bob" }, [["consumer_byte_rate", null]], true), [0, null]);
  deepEqual(await find([["user", 0, "bob"]], true), [0], "nothing was changed");
  deepEqual(await alter(session, { user: "bob" }, [["consumer_byte_rate", null], ["unknown", null]]), [0, null]);
  deepEqual(await find([["user", 0, "bob"]], true), []);
});

test("DescribeClientQuotas rejects invalid filters with Kafka's messages", async () => {
  await using session = await openAdminSession();
  const invalid: readonly (readonly [readonly Component[], number, string])[] = [
    [[["x", 0, "bob"]], KAFKA_ERRORS.UNSUPPORTED_VERSION, "Unsupported entity type x"],
    [[["", 0, "bob"]], KAFKA_ERRORS.INVALID_REQUEST, "Invalid empty entity type."],
    [[["user", KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, "bob"]], KAFKA_ERRORS.INVALID_REQUEST, "Unknown match type 3"],
    [[["user", -1, "bob"]], KAFKA_ERRORS.INVALID_REQUEST, "Unknown match type -1"],
    [
      [["user", 0, null]],
      KAFKA_ERRORS.INVALID_REQUEST,
      "Request specified MATCH_TYPE_EXACT, but set match string to null.",
    ],
    [
      [["user", 1, "bob"]],
      KAFKA_ERRORS.INVALID_REQUEST,
      "Request specified MATCH_TYPE_DEFAULT, but also specified a match string.",
    ],
    [
      [["user", 2, "bob"]],
      KAFKA_ERRORS.INVALID_REQUEST,
      "Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.",
    ],
    [
      [["user", 0, "bob"], ["user", 1, null]],
      KAFKA_ERRORS.INVALID_REQUEST,
      "Entity type user cannot appear more than once in the filter.",
    ],
    [
      [["ip", 0, "1.2.3.4"], ["user", 1, null]],
      KAFKA_ERRORS.INVALID_REQUEST,
      "Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component.",
    ],
  ];
  for (const [components, errorCode, errorMessage] of invalid) {
    const response = await describe(session, components);
    deepEqual(response, { throttleTimeMs: 0, errorCode, errorMessage, entries: null });
  }
});

test("AlterClientQuotas rejects invalid and unsupported quotas", async () => {
  await using session = await openAdminSession();
  const invalid: readonly (readonly [Entity, Operation, string])[] = [
    [{}, ["producer_byte_rate", 1], "Invalid empty client quota entity"],
    [{ x: "a" }, ["producer_byte_rate", 1], "Unhandled client quota entity type: x"],
    [{ user: "" }, ["producer_byte_rate", 1], "Empty user not supported"],
    [{ user: "a", ip: "1.2.3.4" }, ["producer_byte_rate", 1], "Invalid empty client quota entity"],
    [{ ip: "1.2.3.4" }, ["connection_creation_rate", 1], "This broker does not support IP quotas"],
    [{ user: "a" }, ["x", 1], "Invalid configuration key x"],
    [{ user: "a" }, ["controller_mutation_rate", 1], "This broker does not support the controller_mutation_rate quota"],
    [{ user: "a" }, ["request_percentage", 0], "Quota request_percentage must be greater than 0"],
    [{ user: "a" }, ["producer_byte_rate", 0], "Quota producer_byte_rate must be greater than 0"],
    [{ user: "a" }, ["producer_byte_rate", 1.5], "producer_byte_rate cannot be a fractional value."],
    [{ user: "a" }, ["producer_byte_rate", Infinity], "producer_byte_rate cannot be a fractional value."],
  ];
  for (const [entity, operation, text] of invalid) {
    deepEqual(await alter(session, entity, [operation]), [KAFKA_ERRORS.INVALID_REQUEST, text]);
  }
  const [code] = await alter(session, { user: "a".repeat(LIMITS.userNameCharsMax + 1) }, [["producer_byte_rate", 1]]);
  equal(code, 42);
  deepEqual(session.broker.security.quotas(), []);
});

test("byte rate quota throttles the client, and Fetch returns no records while it is throttled", async () => {
  await using opened = await openAdminSession();
  const { broker, clock } = opened;
  await broker.createTopic("orders", { partitions: 1 });
  const platform = { ...currentPlatform({ memory: true }), clock };
  const { anonymous } = await Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform,
    adminPasswords: [],
  });
  const connect = () => sessionOf(anonymous, 1, clock, opened.internal);
  const [call, callOnOtherConnection] = [connect(), connect()];
  const produce = async () => {
    const partitionData = [{ index: 0, records: batchOf(["a".repeat(10_000)]) }];
    const request = { acks: -1, timeoutMs: 1_000, topicData: [{ name: "orders", partitionData }] };
    const { responses, throttleTimeMs } = await call(produceApi, 9, request);
    return [responses[0]!.partitionResponses[0]!.errorCode, throttleTimeMs];
  };
  deepEqual(await produce(), [0, 0]);
  await broker.security.alterQuotas([{
    user: "ANONYMOUS",
    limits: { producer_byte_rate: 900, consumer_byte_rate: 900 },
  }]);
  const [code, throttleTimeMs] = await produce();
  equal(code, 0, "the throttled request is still stored");
  ok(throttleTimeMs! > 1_000 && throttleTimeMs! < 1_500, `${throttleTimeMs}`);

  const fetch = async (from: typeof call) => {
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }];
    const request = {
      maxWaitMs: 0,
      minBytes: 1,
      maxBytes: 1,
      topics: [{ topic: "orders", partitions }],
      forgottenTopicsData: [],
    };
    const { errorCode, responses, throttleTimeMs } = await from(fetchApi, 11, request);
    equal(errorCode, 0);
    return [responses.length, throttleTimeMs > 0];
  };
  deepEqual(await fetch(call), [1, true]);
  deepEqual(await fetch(callOnOtherConnection), [0, true], "the quota applies across connections");
  clock.advance(2_000);
  deepEqual(await fetch(callOnOtherConnection), [1, true]);
  deepEqual(opened.internal, []);
});

test("request_percentage quota throttles requests to any API", async () => {
  await using opened = await openAdminSession();
  const { broker, clock } = opened;
  const platform = { ...currentPlatform({ memory: true }), clock };
  const { anonymous } = await Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform,
    adminPasswords: [],
  });
  const call = sessionOf(anonymous, 1, clock, opened.internal);
  const throttleTimeMs = async () =>
    (await call(describeClientQuotasApi, 1, { components: [], strict: false })).throttleTimeMs;
  await broker.security.alterQuotas([{ clientId: null, limits: { request_percentage: 50 } }]);
  equal(await throttleTimeMs(), 0);
  anonymous.withClientId("test").security.quota.work(() => clock.advance(6_000));
  equal(await throttleTimeMs(), 2_000);
});

test("producer quota pauses a pipelining client before its first response is ready", async () => {
  await using opened = await openAdminSession();
  const { broker, clock } = opened;
  await broker.createTopic("orders", { partitions: 1 });
  const platform = { ...currentPlatform({ memory: true }), clock };
  const { anonymous } = await Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform,
    adminPasswords: [],
  });
  await broker.security.alterQuotas([{ user: "ANONYMOUS", limits: { producer_byte_rate: 900 } }]);
  const services = { broker: anonymous, clock, nodeId: 1, onInternalError: (error: Error) => ok(false, error.message) };
  const session = new KafkaSession(services, new HandlerRegistry(KAFKA_HANDLERS), "10.0.0.1:1");
  const partitionData = [{ index: 0, records: batchOf(["a".repeat(10_000)]) }];
  const request = { acks: -1, timeoutMs: 1_000, topicData: [{ name: "orders", partitionData }] };
  const response = session.handle(requestFrame(produceApi, 9, request).subarray(4));
  ok(session.pausedUntilMs > clock.monotonicMs() + 1_000, `${session.pausedUntilMs}`);
  await response;
});
