/**
 * A sample request for every operation of every protocol, on a topic and a group named `orders`. The result of each
 * send function shows whether the response, or any part of it, is an authorization failure.
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { setImmediate } from "node:timers";
import { SentinelError } from "../../src/base/errors.ts";
import type { BrokerApi } from "../../src/broker/broker_api.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { type CborInput, encodeCbor } from "../../src/cbor/encode_cbor.ts";
import { createHttpApp } from "../../src/http/app.ts";
import { messageBytes } from "../../src/protocols/grpc/protobuf/write_message.ts";
import { CONSUME_REQUEST, METADATA_REQUEST, PRODUCE_REQUEST } from "../../src/protocols/grpc/sentinel_proto.ts";
import { HandlerRegistry } from "../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import { KafkaSession } from "../../src/protocols/kafka/kafka_session.ts";
import type { KafkaApi } from "../../src/protocols/kafka/wire/api.ts";
import { KAFKA_ERRORS } from "../../src/protocols/kafka/wire/error_codes.ts";
import { NativeSession } from "../../src/protocols/native/native_session.ts";
import { encodeFrame } from "../../src/protocols/native/wire/frame.ts";
import { MESSAGE_TYPES, type MessageName } from "../../src/protocols/native/wire/message_types.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { ScalarType } from "../../src/schema/field.ts";
import { currentPlatform } from "../adapters/current.ts";
import { requestContext } from "../http/request_context.ts";
import { ManualClock } from "../manual_clock.ts";
import { openGrpc, statusIn } from "../protocols/grpc/grpc_fixture.ts";
import { batchOf, readResponse } from "../protocols/kafka/kafka_fixture.ts";
import { requestFrame } from "../protocols/kafka/request_frame.ts";
import { randomStruct } from "../schema/random_value.ts";
import type { SeededRandom } from "../seeded_random.ts";
import { openBroker } from "../broker/broker_fixture.ts";
import { joinRequest } from "../coordinator/group/consumer/heartbeat_requests.ts";

const platform = currentPlatform({ memory: true });
const clock = new ManualClock();
const TABLE = { config: { "cleanup.policy": "compact,delete" }, partitions: 2 };
const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };

const COMMITTED_OFFSET = { topic: "orders", partition: 0, offset: 0, leaderEpoch: -1, metadata: "" };
/** Opens a broker with a topic and a group named `orders`. */
export async function openOrders(overrides: Parameters<typeof openBroker>[0] = {}) {
  const opened = await openBroker({
    offsetsTopicPartitions: 1,
    transactionStateLogNumPartitions: 1,
    groupInitialRebalanceDelayMs: 0,
    groupConsumerAssignmentIntervalMs: 0,
    ...overrides,
  });
  await restoreOrders(opened.broker);
  await opened.broker.transactions.init("orders", { timeoutMs: 60_000, producer: null });
  return opened;
}

/** Restores the topic and the group after requests have changed them. A consumer group named `other` reads the topic. */
export async function restoreOrders(broker: BrokerApi): Promise<void> {
  if (broker.describeTopic("orders") === null) {
    await broker.createTopic("orders", TABLE);
    await broker.produceRecords("orders", [{
      record: { key: new Uint8Array(1), value: null, headers: [] },
      partition: 0,
    }], {
      acks: "all",
    });
  }
  for (const name of ["new", "other"]) if (broker.describeTopic(name) !== null) await broker.deleteTopic(name);
  const group = await broker.groups.describe("orders");
  const members = group === null || typeof group === "string" ? [] : group.members;
  await broker.groups.leave("orders", members);
  if (await broker.groups.describe("orders") === null) {
    await broker.groups.commitOffsets("orders", NO_MEMBER, [COMMITTED_OFFSET]);
  }
  await broker.groups.consumerHeartbeat("other", joinRequest("reader", { topicNames: ["orders"] }));
}

/**
 * Cancels long polls after one tick. A denial is returned immediately, even for a request that would otherwise wait.
 */
async function endWaits(session: { endWaits(): void }): Promise<void> {
  await new Promise((resolve) => void setImmediate(resolve));
  session.endWaits();
}

// -- Kafka ------------------------------------------------------------------------------------------------------------

const FORBIDDEN: ReadonlySet<unknown> = new Set([
  KAFKA_ERRORS.TOPIC_AUTHORIZATION_FAILED,
  KAFKA_ERRORS.GROUP_AUTHORIZATION_FAILED,
  KAFKA_ERRORS.CLUSTER_AUTHORIZATION_FAILED,
  KAFKA_ERRORS.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
]);

/** Sends a random but plausible request, mostly for resources that exist. Returns whether it was denied. */
export async function sendKafka(
  view: BrokerApi,
  api: KafkaApi,
  version: number,
  random: SeededRandom,
  topicId: string,
) {
  const isTransactional = !["Produce", "InitProducerId", "FindCoordinator"].includes(api.name) || random.below(2) === 0;
  const suggest = (type: ScalarType, name: string): unknown => {
    if (name === "transactionalId") return isTransactional ? "orders" : null;
    if (name === "keyType") return isTransactional ? 1 : 0;
    if (name === "transactionResult") return false;
    if (/^(?:state|producerId)Filters$|^durationFilter$/.test(name)) return type === "string" ? "Empty" : -1;
    if (name === "maxWaitMs" || name === "sessionId") return 0;
    if (/^(?:acks|sessionEpoch|replicaId|producerId|producerEpoch)$/.test(name)) return -1;
    if (name === "electionType") return 0;
    if (name === "replicas") return type === "int32" ? 1 : undefined;
    if (name === "count") return 3 + random.below(3);
    if (name === "mechanism" && type === "int8") return 1;
    // 3 is a valid value for each of the ACL enums.
    if (type === "int8" && /(?:TypeFilter|PatternType|operation|permissionType)$/.test(name)) return 3;
    if (name === "resourceType") return random.pick([2, 4]);
    // AlterConfigs rejects null values and repeated config names before it checks any permission.
    if (api.name === "AlterConfigs" && (name === "name" || name === "value")) return String(random.below(1_000));
    if (name === "value" && type === "string") return null;
    if (name === "records") return isTransactional ? transactionalBatch() : batchOf(["a"]);
    if (type === "uuid") return topicId;
    if (type === "int32" && /^(?:index|partition|partitions|partitionIndex(?:es)?)$/.test(name)) return 0;
    if (name === "resourceName") return random.pick(["orders", "1"]);
    return type === "string" ? random.pick(["orders", "orders", "other"]) : undefined;
  };
  const services = {
    broker: view,
    clock,
    nodeId: 1,
    onInternalError: (error: Error) => ok(false, `${api.name}: ${error.cause}`),
  };
  const session = new KafkaSession(services, new HandlerRegistry(KAFKA_HANDLERS), "10.0.0.1:1");
  const request = randomStruct(random, api.request.fields, { version, suggest });
  // A nullable field is sometimes null. As in Kafka, a transactional batch without an id is denied whatever the ACLs.
  if (api.name === "Produce" && isTransactional) Object.assign(request, { transactionalId: "orders" });
  const reply = session.handle(requestFrame(api, version, request as never).subarray(4));
  await endWaits(session);
  try {
    const slices = await reply;
    return slices !== null && hasDenial(readResponse(api, version, concatBytes([...slices])));
  } catch (thrown) {
    ok(thrown instanceof SentinelError && thrown.code === "invalid_request", String(thrown));
    return false;
  }
}

function transactionalBatch(): Uint8Array {
  const producer = { producerId: 1n, producerEpoch: 0, baseSequence: 0, isTransactional: true };
  return buildRecordBatch([{ key: new Uint8Array(1), value: null, headers: [] }], { nowMs: 0, ...producer }).bytes;
}

function hasDenial(response: unknown): boolean {
  if (typeof response !== "object" || response === null || response instanceof Uint8Array) return false;
  return Object.entries(response).some(([name, value]) =>
    name === "errorCode" || name === "partitionErrorCode" ? FORBIDDEN.has(value) : hasDenial(value)
  );
}

// -- Native frames ----------------------------------------------------------------------------------------------------

const MEMBER = { group: "orders", memberId: "m", generation: 1 };

export const NATIVE_REQUESTS: Readonly<Record<MessageName, CborInput>> = {
  hello: { versions: [1], client: "test" },
  ping: {},
  produce: { topic: "orders", records: [{ key: "a", value: "a" }] },
  fetch: { topic: "orders", partition: 0, offset: 0 },
  metadata: { topics: ["orders"] },
  offsets: { topic: "orders", partition: 0, at: "latest" },
  createTopic: { topic: "new" },
  deleteTopic: { topic: "orders" },
  alterTopic: { topic: "orders", partitions: 3, config: {} },
  describeTopic: { topic: "orders" },
  allocateProducerId: {},
  joinGroup: { group: "orders", memberId: "", instanceId: null, topics: ["orders"], sessionTimeoutMs: 10_000 },
  syncGroup: { ...MEMBER, assignments: [] },
  groupHeartbeat: MEMBER,
  leaveGroup: { group: "orders", memberId: "m" },
  commitOffsets: { ...MEMBER, offsets: [COMMITTED_OFFSET] },
  committedOffsets: { group: "orders" },
  listGroups: {},
  describeGroup: { group: "orders" },
  deleteGroup: { group: "orders" },
  redriveDeadLetters: { group: "orders", topic: "orders" },
  purgeDeadLetters: { group: "orders", topic: "orders" },
  describeQueue: { group: "orders" },
  pauseQueue: { group: "orders", paused: false },
  getByKey: { topic: "orders", key: new Uint8Array(1), waitMs: 0 },
  listTransactions: { all: true },
  describeTransaction: { transactionalId: "orders" },
  abortTransaction: { transactionalId: "orders" },
  authenticate: { mechanism: "PLAIN", message: new Uint8Array(1) },
  createToken: { name: "a", rules: [{ operation: "read", resource: "topic", name: "a" }], expiresMs: null },
  listTokens: {},
  createSigningKey: { name: "a", rules: [{ operation: "read", resource: "topic", name: "a" }], maxTtlSeconds: 60 },
  listSigningKeys: {},
  revokeSigningKey: { id: "a" },
  revokeToken: { id: "a" },
  setPasswords: { user: "a", passwords: [] },
  listUsers: {},
  removeUser: { user: "a" },
  createAcls: { acls: [{ principal: "User:a", operation: "read", resource: "topic", name: "a" }] },
  listAcls: {},
  deleteAcls: { filters: [{ principal: "User:a" }] },
  alterQuotas: { changes: [{ user: "a", limits: { request_percentage: 1 } }] },
  listQuotas: {},
  clusterStatus: {},
  backupStatus: { upload: true },
  removeNode: { node: 2 },
  cancelRemoval: { node: 2 },
  fenceNode: { node: 2 },
  balance: {},
};

/** Sends the sample message and returns whether the reply matches `denial`. */
export async function sendNative(view: BrokerApi, name: MessageName, denial = /forbidden_/): Promise<boolean> {
  const session = new NativeSession({
    broker: view,
    clock,
    compression: platform.compression,
    nodeId: 1,
    brokerName: "test",
    onInternalError: (error) => ok(false, `${name}: ${error.cause}`),
    onUnread: () => ok(false, `${name} could not be decoded`),
  });
  const [first, ...rest] = encodeFrame(MESSAGE_TYPES[name], 1, encodeCbor(NATIVE_REQUESTS[name]));
  equal(rest.length, 0);
  const reply = session.handle(first!.subarray(4));
  await endWaits(session);
  return denial.test(new TextDecoder("latin1").decode(concatBytes([...await reply])));
}

// -- gRPC -------------------------------------------------------------------------------------------------------------

const GRPC_REQUESTS: Readonly<Record<string, Uint8Array>> = {
  "/sentinel.Sentinel/Produce": messageBytes(PRODUCE_REQUEST, {
    topic: "orders",
    records: [{ key: new Uint8Array(1) }],
    acks: 2,
  }),
  "/sentinel.Sentinel/Consume": messageBytes(CONSUME_REQUEST, { topic: "orders" }),
  "/sentinel.Sentinel/FetchMetadata": messageBytes(METADATA_REQUEST, { topics: ["orders"] }),
};

/** Calls the method and returns the gRPC status code and message. */
export async function sendGrpc(view: BrokerApi, path: string): Promise<string> {
  const grpc = openGrpc({ view });
  await grpc.startCall(path, GRPC_REQUESTS[path] ?? new Uint8Array(0));
  // A Watch call ends only when its connection closes.
  while (!path.endsWith("Watch") && grpc.session.callCount > 0) await grpc.drain();
  grpc.session.close();
  deepEqual(grpc.bugs, [], path);
  return statusIn(grpc.frames.lines, 1);
}

// -- HTTP -------------------------------------------------------------------------------------------------------------

export const HTTP_BODIES: Readonly<Record<string, unknown>> = {
  "POST /v1/topics/:topic/records": { key: "a", value: "a" },
  "POST /v1/topics/:topic/raw": "a",
  "PUT /v1/topics/:topic": {},
  "PUT /v1/stream/:stream": {},
  "POST /v1/stream/:stream": {},
  "PATCH /v1/topics/:topic": { partitions: 3, config: {} },
  "POST /v1/acls": { acls: [{ principal: "User:a", operation: "read", resource: "topic", name: "a" }] },
  "POST /v1/signing-keys": {
    name: "a",
    rules: [{ operation: "read", resource: "topic", name: "a" }],
    maxTtlSeconds: 60,
  },
  "POST /v1/tokens": { name: "a", rules: [{ operation: "read", resource: "topic", name: "a" }] },
  "PUT /v1/groups/:group/offsets": { offsets: [{ topic: "orders", partition: 0, offset: 0 }] },
  "POST /v1/groups/:group/leases": { topics: ["orders"], mode: "ordered", attempts: 3 },
  "PUT /v1/groups/:group": { topics: ["orders"], retainUnfinished: true },
  "POST /v1/groups/:group/redrive": { topic: "orders" },
  "POST /v1/groups/:group/purge": { topic: "orders" },
  "POST /v1/groups/:group/ack": { acks: [{ lease: "orders:0:1:0123456789abcdef" }] },
  "POST /v1/transactions": {
    writes: [{ topic: "orders", records: [{ key: "a", value: "a" }] }],
    group: "orders",
    acks: [{ lease: "orders:0:1:0123456789abcdef" }],
  },
};

const QUERIES: Readonly<Record<string, string>> = {
  "POST /v1/topics/:topic/raw": "?key=a",
  "GET /v1/groups/:group/dead-letters": "?topic=orders",
  "GET /v1/transactions": "?state=all",
  "DELETE /v1/acls": "?principal=User:a",
};

export const openHttp = (broker: BrokerApi) => createHttpApp({ ...platform, broker, clock });

/** Sends the sample request and returns the status, or 403 if any part of the response is a denial. */
export async function sendHttp(view: BrokerApi, route: string): Promise<number> {
  const [method, path] = route.split(" ") as [string, string];
  // Use a separate group, because active leases and queue settings would block the other requests to `orders`.
  const isQueue = /^(PUT|DELETE) .*:group$|\/(pause|resume|dead-letters|redrive|purge)$/.test(route);
  const group = path.endsWith("/leases") ? "workers" : isQueue ? "queue" : "orders";
  const named = path.replace(":partition", "0").replace(":group", group).replace("scheduled/:id", "scheduled/0")
    .replace(/:\w+/g, "orders");
  const url = `http://localhost${named}${QUERIES[route] ?? ""}`;
  const body = HTTP_BODIES[route];
  const request = new Request(url, {
    method,
    ...(body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } }),
  });
  const response = await openHttp(view).handle(request, requestContext(request));
  return (await response.text()).includes('"forbidden_') ? 403 : response.status;
}
