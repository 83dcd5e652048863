import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { requestFrame as nativeFrame } from "../../bench/frame_client.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { createRequestMemory, RequestCost } from "../../src/broker/request_cost.ts";
import type { TopicPartition } from "../../src/coordinator/group/types.ts";
import { createHttpApp } from "../../src/http/app.ts";
import { FetchSessions } from "../../src/protocols/kafka/fetch_sessions.ts";
import { HandlerRegistry } from "../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import { offsetFetchHandler } from "../../src/protocols/kafka/handlers/offset_fetch.ts";
import { KafkaSession } from "../../src/protocols/kafka/kafka_session.ts";
import { describeConfigsApi } from "../../src/protocols/kafka/wire/messages/describe_configs.ts";
import { fetchApi } from "../../src/protocols/kafka/wire/messages/fetch.ts";
import { metadataApi } from "../../src/protocols/kafka/wire/messages/metadata.ts";
import { offsetCommitApi } from "../../src/protocols/kafka/wire/messages/offset_commit.ts";
import { offsetFetchApi } from "../../src/protocols/kafka/wire/messages/offset_fetch.ts";
import { NativeSession } from "../../src/protocols/native/native_session.ts";
import { formatUuid } from "../../src/base/ids.ts";
import { messageBytes } from "../../src/protocols/grpc/protobuf/write_message.ts";
import { CONSUME_REQUEST } from "../../src/protocols/grpc/sentinel_proto.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { compressBatch } from "../../src/records/compressed_batch.ts";
import { aclAuthorizer } from "../../src/security/authorizer.ts";
import { BinaryConnection } from "../../src/server/binary_connection.ts";
import { currentPlatform } from "../adapters/current.ts";
import { requestContext } from "../http/request_context.ts";
import { openGrpc, SENTINEL, statusIn } from "../protocols/grpc/grpc_fixture.ts";
import { openKafka } from "../protocols/kafka/kafka_fixture.ts";
import { requestFrame } from "../protocols/kafka/request_frame.ts";
import { openOrders } from "../security/sample_requests.ts";
import { FakeConnection, turns } from "../server/fake_connection.ts";

const MIB = 1024 * 1024;
const platform = currentPlatform({ memory: true });

function list<Item>(length: number, item: (at: number) => Item): Item[] {
  return Array.from({ length }, (_, at) => item(at));
}

function fetchOf(topic: string, partitions: readonly number[]) {
  const requested = partitions.map((partition) => ({ partition, fetchOffset: 0, partitionMaxBytes: 1 }));
  return {
    maxWaitMs: 0,
    minBytes: 0,
    sessionEpoch: 0,
    topics: [{ topic, partitions: requested }],
    forgottenTopicsData: [],
  };
}

test("RequestCost limits a principal to its share, and always admits small requests", () => {
  const memory = createRequestMemory(64 * MIB);
  const first = new RequestCost(memory, "a");
  first.add(28 * MIB);
  throws(() => new RequestCost(memory, "a").add(3 * MIB), { code: "overloaded" });
  new RequestCost(memory, "a").add(2 * MIB);
  new RequestCost(memory, "a").add(2 * MIB);
  throws(() => new RequestCost(memory, "a").add(LIMITS.requestCostFreeBytes + 1), { code: "overloaded" });
  new RequestCost(memory, "a").add(LIMITS.requestCostFreeBytes);
  new RequestCost(memory, "b").add(10 * MIB);
  throws(() => new RequestCost().add(LIMITS.requestCostBytesMax + 1), { code: "too_large" });
  // A response that is smaller than its request is never rejected.
  first.respond(MIB);
  equal(memory.usedBy("a"), 5 * MIB);
  first.release();
  first.release();
  equal(memory.usedBy("a"), 4 * MIB);
});

test("Kafka requests for 10,000 partitions of topics with the longest names are served", async () => {
  await using kafka = await openKafka();
  const names = list(10_000, (at) => `${at}`.padEnd(LIMITS.topicNameCharsMax, "x"));
  const topics = names.flatMap((name) => fetchOf(name, [0]).topics);
  equal((await kafka.call(fetchApi, 12, { ...fetchOf("", []), topics })).responses.length, names.length);
});

test("Kafka rejects a request with too many items, or with a long name for many partitions", async () => {
  await using kafka = await openKafka();
  const tooMuch = /needs at least \d+ bytes of memory/;
  await rejects(kafka.send(fetchApi, 7, fetchOf("x".repeat(32_000), list(10_000, (at) => at))), tooMuch);
  kafka.reconnect();
  await rejects(kafka.send(metadataApi, 1, { topics: Array(200_000).fill({ name: "" }) } as never), tooMuch);
  kafka.reconnect();
  await rejects(kafka.send(metadataApi, 9, { topics: [{ name: "x".repeat(32_768) }] } as never), /limit of 32767/);
});

test("repeating an item does not multiply a Kafka response", async () => {
  await using kafka = await openKafka({ offsetsTopicPartitions: 1 });
  await kafka.broker.createTopic("orders");
  equal((await kafka.call(fetchApi, 12, fetchOf("orders", [0, 0]))).responses[0]!.partitions.length, 1);
  const topics = list(2, (at) => ({ name: "orders", topicId: formatUuid(new Uint8Array(16).fill(at)) }));
  equal((await kafka.call(metadataApi, 12, { topics } as never)).topics.length, 1);
  const resources = list(2, () => ({ resourceType: 2, resourceName: "orders", configurationKeys: null }));
  equal((await kafka.call(describeConfigsApi, 4, { resources })).results.length, 1);
  const groups = list(2, () => ({ groupId: "g", topics: null }));
  equal((await kafka.call(offsetFetchApi, 8, { groups } as never)).groups.length, 1);
  const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: "m".repeat(4_096) }];
  await kafka.call(offsetCommitApi, 2, { groupId: "g", topics: [{ name: "orders", partitions }] } as never);
  const repeated = { groupId: "g", topics: [{ name: "orders", partitionIndexes: Array(20_000).fill(0) }] };
  equal((await kafka.call(offsetFetchApi, 2, repeated as never)).errorCode, 10);
});

/** Serves connections of a user without ACLs, who may use 2 MiB of request memory. */
async function openUnprivileged() {
  const opened = await openOrders();
  const broker = opened.broker.forCaller(aclAuthorizer(() => [], { kind: "user", name: "unprivileged" }, () => null));
  const { clock } = opened;
  const requestMemory = createRequestMemory(4 * MIB);
  const fetchSessions = new FetchSessions({ clock, random: platform.random });
  const services = { ...platform, broker, clock, nodeId: 1, fetchSessions, brokerName: "", onInternalError: () => {} };
  const lines: string[] = [];
  const send = async (frame: Uint8Array, isStalled = false): Promise<FakeConnection> => {
    const connection = Object.assign(new FakeConnection(), { isStalled });
    void new BinaryConnection(connection, {
      clock,
      requestMemory,
      openKafkaSession: () => new KafkaSession(services, new HandlerRegistry(KAFKA_HANDLERS), connection.peer),
      openNativeSession: () => new NativeSession(services),
      log: (_level, line) => lines.push(line),
    }).run();
    connection.send(frame.slice());
    await turns();
    return connection;
  };
  return { ...opened, services, requestMemory, fetchSessions, lines, send };
}

test("a Fetch for a topic that the caller may not read creates no session", async () => {
  await using unprivileged = await openUnprivileged();
  ok((await unprivileged.send(requestFrame(fetchApi, 12, fetchOf("orders", [0])))).written.length > 0);
  equal(unprivileged.fetchSessions.sessionCount, 0);
});

test("an unread response is charged to its principal until the connection closes", async () => {
  await using unprivileged = await openUnprivileged();
  const { send, requestMemory, lines } = unprivileged;
  const request = requestFrame(
    metadataApi,
    1,
    { topics: list(14, (at) => ({ name: `${at}`.padEnd(32_000) })) } as never,
  );
  const stalled = await send(request, true);
  ok(requestMemory.usedBy("unprivileged") > 14 * 32_000);
  equal((await send(request)).closed, "closed");
  match(lines.join(), /Metadata request rejected: unprivileged has \d+ bytes of request memory/);
  const native = await send(nativeFrame("metadata", { topics: Array(5_000).fill("a") }));
  match(new TextDecoder().decode(Uint8Array.from(native.written)), /overloaded/);
  stalled.close();
  await turns();
  equal(requestMemory.used, 0);
  deepEqual([(await send(request)).closed, requestMemory.used], ["no", 0]);
});

test("gRPC and native reads are charged for the decompressed size of a batch", async () => {
  await using unprivileged = await openUnprivileged();
  const { broker, requestMemory, clock } = unprivileged;
  const zeros = buildRecordBatch([{ key: null, value: new Uint8Array(5 * MIB), headers: [] }], {
    nowMs: clock.nowMs(),
  });
  await broker.produceBatch("bomb", 0, await compressBatch(zeros, "gzip", platform.compression), { acks: "all" });
  const grpc = openGrpc({ view: broker, requestMemory });
  await grpc.startCall(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "bomb" }));
  while (statusIn(grpc.frames.lines, 1) === "no status" && !grpc.frames.data.has(1)) await grpc.drain();
  match(statusIn(grpc.frames.lines, 1), /^14 .*request memory/);
  const fetch = nativeFrame("fetch", { topic: "bomb", partition: 0, offset: 0 }).subarray(4);
  const [reply] = await new NativeSession({ ...unprivileged.services, broker }).handle(
    fetch,
    null,
    new RequestCost(requestMemory),
  );
  match(new TextDecoder().decode(reply), /overloaded/);
  equal(requestMemory.used, 0);
});

test("HTTP charges documents before parsing them, and error lists until they are read", async () => {
  await using unprivileged = await openUnprivileged();
  const { requestMemory } = unprivileged;
  const app = createHttpApp({ ...unprivileged.services, requestMemory });
  const post = (path: string, body: unknown): Promise<Response> => {
    const headers = { "content-type": "application/json" };
    const request = new Request(`http://localhost${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    return app.handle(request, requestContext(request));
  };
  equal((await post("/v1/acls", { acls: Array(10_000).fill({}) })).status, 429);
  equal((await post("/v1/acls", { acls: Array(300_000).fill({}) })).status, 413);
  equal(requestMemory.used, 0);
  const invalid = await post("/v1/topics/orders/records", Array(5_000).fill(1));
  ok(requestMemory.used > 100_000);
  equal((await invalid.json() as { errors: unknown[] }).errors.length, 5_000);
  equal(requestMemory.used, 0);
});

test("an HTTP body that continues after its request has failed is not charged", async () => {
  await using unprivileged = await openUnprivileged();
  const { requestMemory } = unprivileged;
  const app = createHttpApp({ ...unprivileged.services, requestMemory });
  const headers = { "content-type": "application/json" };
  const request = new Request("http://localhost/v1/acls", { method: "POST", headers });
  let onChunk = (_count: number): void => {};
  const readBody = (onBytes = onChunk): Promise<Uint8Array> => {
    onChunk = onBytes;
    return Promise.reject(new SentinelError("timed_out", "The body is too slow"));
  };
  await app.handle(request, { ...requestContext(request), readBody });
  throws(() => onChunk(100_000));
  equal(requestMemory.used, 0);
});

test("an OffsetFetch that has failed is not charged for the groups that respond later", async () => {
  await using kafka = await openKafka({ offsetsTopicPartitions: 1 });
  await kafka.broker.createTopic("orders");
  const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: "m".repeat(4_096) }];
  await kafka.call(offsetCommitApi, 2, { groupId: "g", topics: [{ name: "orders", partitions }] } as never);
  const slow = Promise.withResolvers<void>();
  const fetchOffsets = async (groupId: string, wanted: readonly TopicPartition[]) => {
    if (groupId === "slow") await slow.promise;
    return await kafka.broker.groups.fetchOffsets("g", wanted);
  };
  const groups = Object.entries({ large: 1_000, slow: 10 }).map(([groupId, count]) => (
    { groupId, topics: [{ name: "orders", partitionIndexes: Array(count).fill(0) }] }
  ));
  const memory = createRequestMemory(4 * MIB);
  const context = { apiVersion: 8, broker: { groups: { fetchOffsets } }, cost: new RequestCost(memory) };
  await rejects(async () => await offsetFetchHandler.handle({ groups } as never, context as never), /request memory/);
  context.cost.release();
  slow.resolve();
  await turns();
  equal(memory.used, 0);
});
