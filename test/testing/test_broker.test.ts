import { deepEqual, equal, match, notEqual, ok, rejects, throws } from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ClientError, createClient } from "../../adapters/web/client.ts";
import { brand } from "../../src/client/http/brand.ts";
import { deepTest } from "../test_size.ts";
import { connectProducer, kafkaOf, post, startBroker, valuesOf } from "./start_broker.ts";

const DAY_MS = 86_400_000;
const produce = (http: string, topic: string, value: string) =>
  post<{ code?: string }>(`${http}/v1/topics/${topic}/records`, { records: [{ value }] });

test("faults fail, drop and delay the matching Kafka requests", async () => {
  await using broker = await startBroker({ topics: ["a", "b"] });
  await using once = await connectProducer(kafkaOf(broker), { retry: { retries: 0 } });
  const denied = broker.faults.fail("Produce", "TOPIC_AUTHORIZATION_FAILED", { times: 2, topic: "a" });
  const unused = broker.faults.fail("Produce", 19, { clientId: "another" });
  await once.send("b", "other topic");
  for (const _ of [1, 2]) await rejects(once.send("a", "failed"), /Not authorized to access topics/);
  deepEqual([denied.hits, unused.hits], [2, 0]);

  await using retrying = await connectProducer(kafkaOf(broker));
  broker.faults.dropRequest("Produce");
  await retrying.send("a", "once");
  broker.faults.dropResponse("Produce");
  await retrying.send("a", "twice");

  const delay = broker.faults.delay("Produce", DAY_MS);
  let isAcknowledged = false;
  const sending = retrying.send("a", "delayed").then(() => isAcknowledged = true);
  await delay.triggered;
  deepEqual([await valuesOf(broker, "a"), isAcknowledged], [["once", "twice", "twice", "delayed"], false]);
  await broker.clock.advance(DAY_MS);
  await sending;
});

test("faults fail, drop and delay the matching HTTP requests", async () => {
  await using broker = await startBroker({ topics: ["a", "b"] });
  const { faults, http } = broker;
  faults.fail("produceRecords", "overloaded", { topic: "a" });
  faults.fail("POST /v1/topics/a/records", 502);
  equal((await produce(http, "b", "other topic")).status, 200);
  const { status, body } = await produce(http, "a", "failed");
  deepEqual([status, body.code, (await produce(http, "a", "failed")).status], [429, "overloaded", 502]);
  faults.fail("appendToStream", 504);
  equal((await post(`${http}/v1/stream/chats/1`, {})).status, 504);

  {
    using _ = faults.dropRequest("POST /v1/topics/*/records", { times: Infinity });
    await rejects(produce(http, "a", "dropped"));
  }
  const lost = faults.dropResponse("produceRecords");
  await broker.client.produce("a", { value: "once" });
  equal(lost.hits, 1);

  const delay = faults.delay("produceRecords", Infinity);
  let isAcknowledged = false;
  const sending = produce(http, "a", "delayed").then(() => isAcknowledged = true);
  await delay.triggered;
  deepEqual([await valuesOf(broker, "a"), isAcknowledged], [["once", "delayed"], false]);
  faults.clear();
  await sending;
});

test("closeConnections() resets Kafka and HTTP connections, and the broker keeps serving", async () => {
  await using broker = await startBroker();
  const apiVersions = Uint8Array.of(0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255);
  const requests = [[`//${broker.kafka}`, apiVersions], [
    broker.http,
    "GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n",
  ]];
  const closed: Promise<unknown>[] = [];
  for (const [address, request] of requests as [string, string | Uint8Array][]) {
    const socket = connect(Number(new URL(address, "http://x").port), "127.0.0.1").on("error", () => {});
    socket.write(request);
    await once(socket, "data");
    closed.push(new Promise((resolve) => socket.once("close", resolve)));
  }
  broker.closeConnections();
  await Promise.all(closed);
  await broker.client.produce("a", { value: "after" });
});

test("startBroker() and faults reject misspelled names", async () => {
  await rejects(startBroker({ node: 3 } as object), /Unknown option node for startBroker/);
  await rejects(startBroker({ nodes: 0 }), /nodes must be an integer from 1 to 9, got 0/);
  await rejects(startBroker({ topics: { a: { config: { retention: 1 } } } }), /retention/);
  await using broker = await startBroker({ topics: ["a"], autoCreateTopics: false });
  const { faults } = broker;
  throws(() => faults.dropRequest("produce"), /Unknown fault target "produce".* Produce, .*produceRecords/);
  throws(() => faults.dropRequest("POST /v1/topic/a/records"), /Unknown fault target/);
  throws(() => faults.fail("Produce", "overloaded"), /Unknown Kafka error/);
  throws(() => faults.fail("produceRecords", "NOT_COORDINATOR"), /Unknown HTTP error/);
  throws(() => faults.delay("Fetch", 1, { node: 2 }), /node must be an integer from 1 to 1/);
  await rejects(broker.leader("missing"), /does not exist/);
  await rejects(broker.moveLeader("a"), /no other replica is running/);
  equal((await produce(broker.http, "missing", "")).status, 404);
});

test("clock.advance() publishes delayed records, expires leases and applies retention", async () => {
  await using broker = await startBroker({ topics: { jobs: {}, short: { config: { "retention.ms": 200_000 } } } });
  const { client, clock } = broker;
  await client.produce("short", { value: "old" });
  await clock.advance(200_001);
  deepEqual(await valuesOf(broker, "short"), []);

  await client.queue("jobs").enqueue("later", { delayMs: DAY_MS });
  await clock.advance(DAY_MS - 600_000);
  deepEqual(await valuesOf(broker, "jobs"), []);
  await clock.advance(600_000);
  equal((await valuesOf(broker, "jobs")).length, 1);

  const queue = client.queue("jobs");
  await queue.configure({ visibilityTimeoutMs: 600_000 });
  await post(`${broker.http}/v1/groups/jobs/leases`, { topics: ["jobs"] });
  equal((await queue.depth()).inFlight, 1);
  await clock.advance(600_001);
  equal((await queue.depth()).inFlight, 0);
});

test("clock.advance() aborts an open transaction and expires a group session", async () => {
  await using broker = await startBroker({ topics: ["a"] });
  const kafka = kafkaOf(broker);
  await using writer = await connectProducer(kafka, { transactionalId: "t", transactionTimeout: 600_000 });
  await (await writer.producer.transaction()).send({ topic: "a", messages: [{ value: "aborted" }] });
  await broker.client.produce("a", { value: "behind the transaction" });
  const consumer = kafka.consumer({ groupId: "g", sessionTimeout: 600_000, heartbeatInterval: 5, maxWaitTimeInMs: 5 });
  const joined = () =>
    new Promise((resolve) => consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => resolve(payload.memberId)));
  try {
    const first = joined();
    await consumer.subscribe({ topics: ["a"] });
    await consumer.run({ eachMessage: async () => {} });
    deepEqual(await valuesOf(broker, "a"), []);
    const second = joined();
    await broker.clock.advance(600_001);
    deepEqual(await valuesOf(broker, "a"), ["behind the transaction"]);
    notEqual(await second, await first);
  } finally {
    await consumer.disconnect();
  }
});

test("users and tokens have their permissions, and tokens expire by the broker's clock", async () => {
  await using broker = await startBroker({
    topics: ["a", "b"],
    users: { limited: { password: "one", write: ["a"] }, unlimited: { password: "two" } },
    tokens: { web: { write: ["a*"], ttlMs: DAY_MS } },
  });
  const as = (username: string, password: string) =>
    connectProducer(kafkaOf(broker, { sasl: { mechanism: "plain", username, password } }));
  await using limited = await as("limited", "one");
  await using unlimited = await as("unlimited", "two");
  await limited.send("a", "allowed");
  await rejects(limited.send("b", "denied"), /Not authorized/);
  await unlimited.send("b", "allowed");
  equal((await produce(broker.http, "a", "anonymous")).status, 401);
  const web = createClient(broker.http, { token: broker.tokens.web });
  await web.produce("a", { value: "by token" });
  await rejects(web.produce("b", { value: "denied" }), { code: "forbidden_topic" });
  await broker.clock.advance(DAY_MS);
  await rejects(web.produce("a", { value: "expired" }), { status: 401 });
  deepEqual(await valuesOf(broker, "a"), ["allowed", "by token"]);
  ok(broker.logs.some(({ message, node }) => node === 1 && /ACLs are now enforced/.test(message)));
});

test("a killed node restarts with its ports and acknowledged records, in memory and on disk", async () => {
  const dataPath = await mkdtemp(join(tmpdir(), "sentinel-testing-"));
  try {
    for (const options of [{}, { dataPath }]) {
      await using broker = await startBroker(options);
      const [node, addresses] = [broker.node(1), [broker.kafka, broker.http]];
      await broker.client.produce("a", { value: "kept" });
      await node.kill();
      await rejects(produce(broker.http, "a", "down"));
      await node.restart();
      deepEqual([await valuesOf(broker, "a"), broker.kafka, broker.http], [["kept"], ...addresses]);
      await broker.stop();
      await rejects(node.restart(), /the broker has been stopped/);
    }
  } finally {
    await rm(dataPath, { recursive: true });
  }
});

deepTest("a cluster moves leaders, ignores clock jumps, and survives the loss of one node and of all", async () => {
  await using broker = await startBroker({ nodes: 3, topics: ["a"] });
  await using writer = await connectProducer(kafkaOf(broker), { retry: { retries: 20, initialRetryTime: 1 } });
  await writer.send("a", "first");
  const first = await broker.leader("a");
  const moved = await broker.moveLeader("a");
  notEqual(moved, first);
  await writer.send("a", "moved");

  const logged = broker.logs.length;
  await broker.clock.advance(DAY_MS);
  equal(await broker.leader("a"), moved);
  deepEqual(broker.logs.slice(logged).filter(({ message }) => /clock|reached|controller/.test(message)), []);

  await moved.kill();
  notEqual(await broker.leader("a"), moved);
  await rejects(broker.moveLeader("a", 0, moved), /the running replicas are on \d, \d$/);
  await broker.client.produce("a", { value: "killed" });
  await moved.restart();
  equal(await broker.moveLeader("a", 0, moved.id), moved);

  await first.stop();
  for (const node of broker.nodes) await node.kill();
  for (const node of broker.nodes) await node.restart();
  deepEqual(await valuesOf(broker, "a"), ["first", "moved", "killed"]);
  match(broker.logs.findLast(({ message }) => message.startsWith("This is node"))!.message, /node 3 of cluster/);
});

test("instanceof ClientError recognizes the errors of another bundle", () => {
  class Copy extends Error {}
  class Subclass extends ClientError {}
  brand(Copy, "ClientError");
  const error = new ClientError("unknown_topic", "");
  deepEqual([new Copy(), error, new Error(), null].map((each) => each instanceof ClientError), [
    true,
    true,
    false,
    false,
  ]);
  deepEqual([error, new Subclass("unknown_topic", "")].map((each) => each instanceof Subclass), [false, true]);
});
