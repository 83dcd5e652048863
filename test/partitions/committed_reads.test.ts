/** Verifies that every reader of a broker stops at the last stable offset and never sees an aborted record. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { webPlatform } from "../../adapters/web/platform.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { HttpClient } from "../../src/client/http/http_client.ts";
import { jsonCodec } from "../../src/client/http/json_codec.ts";
import type { ClientPlatform } from "../../src/client/http/transport.ts";
import type { Replica } from "../../src/cluster/replica.ts";
import { createHttpApp } from "../../src/http/app.ts";
import type { FetchRequest } from "../../src/partitions/types.ts";
import { SENTINEL_FILE } from "../../src/protocols/grpc/sentinel_proto.ts";
import { KAFKA_ERRORS } from "../../src/protocols/kafka/wire/error_codes.ts";
import { deleteRecordsApi } from "../../src/protocols/kafka/wire/messages/delete_records.ts";
import { fetchApi } from "../../src/protocols/kafka/wire/messages/fetch.ts";
import { listOffsetsApi } from "../../src/protocols/kafka/wire/messages/list_offsets.ts";
import { currentPlatform } from "../adapters/current.ts";
import { fetchOne, openBroker, type OpenedBroker, values, valuesOf } from "../broker/broker_fixture.ts";
import { openBroker as openCli } from "../cli/cli_run.ts";
import { DEAD, jobsOf, TestQueue, until } from "../coordinator/group/lease/queue_fixture.ts";
import { requestContext } from "../http/request_context.ts";
import type { Json } from "../http/test_app.ts";
import { openGrpc, SENTINEL } from "../protocols/grpc/grpc_fixture.ts";
import { openKafka } from "../protocols/kafka/kafka_fixture.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { appendToReplica, OrdersHook } from "../storage/transaction_fixture.ts";
import { SingleNodeFixture } from "../tiered_storage/single_node_fixture.ts";

/** The last stable offset is 5, and the high watermark 7. */
const HISTORY = "a 7:x 8:b 7:abort 8:commit 7:c d";

const hook = new OrdersHook();
const HOOKS = { commitPolicyOf: hook.commitPolicyOf };

async function ordersWith(broker: Broker, steps: string, config: Record<string, string> = {}): Promise<Replica> {
  await broker.createTopic("orders", { partitions: 1, config });
  const replica = hook.replica;
  await appendToReplica(replica, steps);
  return replica;
}

function startFetch(broker: Broker, offset: number, request: Partial<FetchRequest> = {}) {
  const partitions = [{ topic: "orders", partition: 0, offset, maxBytes: 10_000 }];
  return broker.fetch({ partitions, minBytes: 1, waitMs: 10_000, maxBytes: 10_000, ...request }).result;
}

/** An HTTP client of the broker. */
function httpOf({ broker, clock }: OpenedBroker) {
  const { random, compression } = currentPlatform({ memory: true });
  const app = createHttpApp({ broker: broker.routed, clock, random, compression, onInternalError: () => {} });
  const fetch = (url: string, init: RequestInit = {}): Promise<Response> => {
    const request = new Request(url, init);
    return app.handle(request, requestContext(request, () => {}));
  };
  return { fetch, get: (path: string, headers = {}) => fetch(`http://localhost/v1/topics/orders${path}`, { headers }) };
}

test("a committed fetch waits at the last stable offset until the marker is committed", async () => {
  await using opened = await openBroker(HOOKS);
  const { broker } = opened;
  const replica = await ordersWith(broker, HISTORY);
  assert.deepEqual(await values(broker, "orders"), ["a", "b"]);
  assert.deepEqual(valuesOf((await startFetch(broker, 0, { isolation: "uncommitted" }))[0]!), [..."axbcd"]);
  assert.equal((await fetchOne(broker, "orders", 0, "latest")).offset, 5);
  assert.deepEqual(valuesOf(await fetchOne(broker, "orders", 0, 6)), []);
  const waiting = [startFetch(broker, 5), startFetch(broker, 5, { isSmallOnly: true })];
  await appendToReplica(replica, "e 7:commit");
  for (const [fetched] of await Promise.all(waiting)) assert.deepEqual(valuesOf(fetched!), [..."cde"]);
});

test("a committed fetch counts aborted batches toward its byte limits", async () => {
  await using opened = await openBroker(HOOKS);
  await ordersWith(opened.broker, `${`7:${"x".repeat(400)} `.repeat(30)}7:abort`);
  const [fetched] = await startFetch(opened.broker, 0, { minBytes: 1_000, maxBytes: 2_000 });
  assert.deepEqual(valuesOf(fetched!), []);
  assert.ok(fetched!.batches.at(-1)!.endOffset <= 5);
});

test("a marker is acknowledged only after fsync, whatever the topic's durability", async () => {
  await using opened = await openBroker(HOOKS);
  await ordersWith(opened.broker, "7:a 7:commit", { durability: "os" });
  await using recovered = await openBroker({}, opened.disk.crash("lost"));
  assert.deepEqual(await values(recovered.broker, "orders"), ["a"]);
});

test("Fetch and ListOffsets follow the isolation level, and Fetch lists no aborted transactions", async () => {
  await using kafka = await openKafka(HOOKS);
  await ordersWith(kafka.broker, HISTORY);
  const found = [];
  for (const isolationLevel of [0, 1]) {
    const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, timestamp: -1 }] }];
    const listed = await kafka.call(listOffsetsApi, 7, { replicaId: -1, isolationLevel, topics });
    const partitions = [{ partition: 0, fetchOffset: 5, partitionMaxBytes: 10_000 }];
    const request = {
      isolationLevel,
      maxWaitMs: 0,
      minBytes: 0,
      forgottenTopicsData: [],
      topics: [{ topic: "orders", partitions }],
    };
    const fetched = (await kafka.call(fetchApi, 12, request)).responses[0]!.partitions[0]!;
    const { highWatermark, lastStableOffset, abortedTransactions, records } = fetched;
    const { offset } = listed.topics[0]!.partitions[0]!;
    found.push([offset, highWatermark, lastStableOffset, abortedTransactions, records!.length > 0]);
  }
  assert.deepEqual(found, [[7, 7, 5, null, true], [5, 7, 5, [], false]]);
});

test("DeleteRecords waits for an open transaction, and fails with REQUEST_TIMED_OUT", async () => {
  await using kafka = await openKafka(HOOKS);
  const replica = await ordersWith(kafka.broker, HISTORY);
  await assert.rejects(replica.trimBefore(6), { code: "offset_out_of_range" });
  const deleteAll = async (whileWaiting: () => Promise<void> | void) => {
    const listeners = replica.onRole.size;
    const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, offset: -1 }] }];
    const response = kafka.call(deleteRecordsApi, 2, { topics, timeoutMs: 1_000 });
    await until(() => replica.onRole.size > listeners);
    await whileWaiting();
    const { errorCode, lowWatermark } = (await response).topics[0]!.partitions[0]!;
    return [errorCode, lowWatermark, replica.startOffset];
  };
  assert.deepEqual(await deleteAll(() => kafka.clock.advance(1_000)), [KAFKA_ERRORS.REQUEST_TIMED_OUT, -1, 0]);
  assert.deepEqual(await deleteAll(() => appendToReplica(replica, "7:commit")), [KAFKA_ERRORS.NONE, 7, 7]);
});

test("HTTP reads, searches and topic descriptions use the last stable offset", async () => {
  await using opened = await openBroker(HOOKS);
  const replica = await ordersWith(opened.broker, HISTORY);
  const { get } = httpOf(opened);
  const json = async (path: string): Promise<Json> => await (await get(path)).json();
  const textOf = ({ records }: Json): string => records.map(({ value }: Json) => value).join("");
  const page = await json("/partitions/0/records");
  assert.deepEqual([textOf(page), page.next, page.tail], ["ab", 5, 5]);
  assert.doesNotMatch((await get("/partitions/0/records?from=0&to=7")).headers.get("cache-control") ?? "", /immutable/);
  assert.equal((await json("")).partitions[0].lastStable, 5);
  const found = await json("/search");
  assert.equal(textOf(found), "ba");
  await appendToReplica(replica, "7:commit");
  assert.equal(textOf(await json(`/search?after=${found.after}`)), "dc");
  assert.equal(textOf(await json("/partitions/0/records?from=5")), "cd");
});

test("a queue leases committed jobs only, and does not skip those of an open transaction", async () => {
  await using opened = await openBroker(HOOKS);
  const replica = await ordersWith(opened.broker, HISTORY);
  const queue = new TestQueue(opened.broker.routed);
  await queue.configure();
  const lease = await queue.take();
  assert.deepEqual(jobsOf(lease), ["a", "b"]);
  await queue.ack(lease);
  assert.deepEqual([await queue.acquire(), await queue.depth()], [[], {}]);
  const waiting = queue.acquire({ waitMs: 10_000 });
  await appendToReplica(replica, "7:commit");
  assert.deepEqual(jobsOf(...await waiting), ["c", "d"]);
});

test("a key lookup ignores open and aborted transactions, and never misses a non-transactional write", async () => {
  await using opened = await openBroker(HOOKS);
  const { broker, clock } = opened;
  const replica = await ordersWith(broker, "k=1 7:k=2 7:abort 7:k=3", { "cleanup.policy": "compact" });
  const lookUp = async (key: string): Promise<string> => {
    const { record } = await broker.keys.lookUp({ topic: "orders", key: new TextEncoder().encode(key), waitMs: 1_000 });
    return new TextDecoder().decode(record!.value!);
  };
  assert.equal(await lookUp("k"), "k=1");
  await appendToReplica(replica, "j=1");
  let isRejected = false;
  const behind = assert.rejects(lookUp("j"), /waiting for an open transaction/).finally(() => isRejected = true);
  await until(() => (clock.advance(1_000), isRejected));
  await behind;
  await appendToReplica(replica, "7:commit");
  assert.deepEqual([await lookUp("k"), await lookUp("j")], ["k=3", "j=1"]);
});

test("tiered storage: an open transaction delays uploads, and aborted records stay hidden after a restore", async () => {
  const fixture = await SingleNodeFixture.with("a");
  const append = async (steps: string): Promise<void> => {
    await fixture.done(appendToReplica(fixture.replica, steps, Date.UTC(2100, 0)));
    await fixture.pass(4_000);
  };
  // The markers of the last two transactions are in a later segment.
  await append("9:y 9:abort 7:x 8:b");
  assert.deepEqual([await fixture.offset("earliest-pending"), fixture.keys(".log").length], [1, 1]);
  await append("7:abort 8:commit 7:c 7:commit");
  assert.deepEqual([await fixture.offset("earliest-local"), await fixture.values()], [9, "abc"]);
  await fixture.restart({ restore: true }, new FaultyDisk());
  assert.equal(await fixture.values(), "abc");

  const [key, ...others] = fixture.keys(".aborted");
  assert.deepEqual(others, []);
  fixture.store.objects.delete(key!);
  await fixture.restart();
  await assert.rejects(fixture.values(), { code: "storage_error", message: /aborted is missing/ });
  const [uncommitted] = await fixture.done(startFetch(fixture.broker, 1, { isolation: "uncommitted" }));
  assert.equal(valuesOf(uncommitted!)[0], "y");
});

test("an HTTP read continues past aborted records, because an empty page looks like the end of the topic", async () => {
  await using opened = await openBroker(HOOKS);
  await ordersWith(opened.broker, "7:x 7:y 7:abort a");
  const { get } = httpOf(opened);
  for (const path of ["/records", "/partitions/0/records"]) {
    const { records } = await (await get(`${path}?maxBytes=1`)).json();
    assert.deepEqual(records.map(({ value }: Json) => value), ["a"]);
  }
  const events = await (await get("/records?maxBytes=1&wait=0", { accept: "text/event-stream" })).text();
  assert.deepEqual(events.match(/"value":"\w"/g), ['"value":"a"']);
});

test("consume without follow continues after an empty page that has advanced its cursor", async (t) => {
  const { httpEmptyFetchesMax } = LIMITS;
  Object.assign(LIMITS, { httpEmptyFetchesMax: 2 });
  t.after(() => void Object.assign(LIMITS, { httpEmptyFetchesMax }));
  await using opened = await openBroker(HOOKS);
  await ordersWith(opened.broker, "7:x 7:x 7:x 7:x 7:abort a");
  const { fetch, get } = httpOf(opened);
  assert.deepEqual((await (await get("/records?maxBytes=1")).json()).records, []);
  const platform: ClientPlatform = { ...webPlatform, fetch: (url, init) => fetch(`${url}&maxBytes=1`, init as never) };
  const client = new HttpClient("http://localhost", {}, jsonCodec, platform);
  const records = await Array.fromAsync(client.consume("orders", { follow: false }));
  assert.deepEqual(records.map((record) => record.text()), ["a"]);
});

test("gRPC Consume returns committed records, and ends at the last stable offset", async () => {
  await using opened = await openBroker(HOOKS);
  await ordersWith(opened.broker, HISTORY);
  const { Consume } = SENTINEL_FILE.service.methods;
  const grpc = openGrpc({ view: opened.broker.routed });
  const { replies, status } = await grpc.call(`${SENTINEL}Consume`, Consume, { topic: "orders" });
  assert.deepEqual(replies.map(({ value }) => new TextDecoder().decode(value)), ["a", "b"]);
  assert.match(status, /^(0|OK)/);
});

test("consume --group prints committed records, and commits past markers and aborted records", async () => {
  await using opened = await openBroker({ ...HOOKS, groupInitialRebalanceDelayMs: 0 });
  const { broker } = opened;
  const replica = await ordersWith(broker, HISTORY);
  const { run, close } = await openCli(broker.routed as never);
  const consume = async () => {
    const { out, errors, code } = await run(["consume", "orders", "--group", "g", "--from-beginning", "--raw"]);
    assert.equal(code, 0, errors);
    return [out, (await broker.groups.fetchOffsets("g", null)).offsets[0]?.committed?.offset];
  };
  try {
    assert.deepEqual(await consume(), ["a\nb\n", 5]);
    await appendToReplica(replica, "7:commit");
    assert.deepEqual(await consume(), ["c\nd\n", 8]);
    await appendToReplica(replica, "7:x 7:abort");
    assert.deepEqual(await consume(), ["", 10]);
  } finally {
    await close();
  }
});

test("the time lag is 0 for a group that has only markers and aborted records left", async () => {
  await using opened = await openBroker(HOOKS);
  const { broker, clock } = opened;
  await broker.createTopic("orders", { partitions: 1 });
  const append = async (steps: string): Promise<void> => {
    await appendToReplica(hook.replica, steps, clock.nowMs());
    clock.advance(1_000);
  };
  // Most Kafka clients commit the offset after their last record, which is that of the marker.
  const lag = { groupId: "g", topic: "orders", partition: 0, offset: 1, end: 2, lag: 1, advancedMs: 0 };
  const lagMs = async () => (await broker.groups.lagsMs([lag]))[0];
  await append("7:a 7:commit");
  assert.deepEqual([await lagMs(), await lagMs()], [0, 0]);
  await append("7:x");
  assert.equal(await lagMs(), 1_000);
  await append("7:abort");
  assert.equal(await lagMs(), 0);
  await append("7:b 7:commit");
  assert.equal(await lagMs(), 1_000);
});

for (const ordering of ["none", "key", "partition"] as const) {
  test(`a drained queue with ordering ${ordering} has no depth or lag, and dead-letters no aborted job`, async () => {
    await using opened = await openBroker(HOOKS);
    const { broker } = opened;
    const replica = await ordersWith(broker, "7:a 8:x 8:abort 7:b 7:commit");
    const queue = new TestQueue(broker.routed);
    await queue.configure({ ordering });
    for (const lease of await queue.acquire()) await queue.nack(lease, { isDead: true });
    await queue.whenDeadLettered(2);
    assert.deepEqual(await values(broker, DEAD), ["a", "b"]);
    await appendToReplica(replica, "8:y 8:abort");
    assert.deepEqual([await queue.acquire(), await queue.depth()], [[], { dead: 2 }]);
    assert.deepEqual([...broker.groups.ownLags()].map(({ offset, lag }) => [offset, lag]), [[7, 0]]);
  });
}
