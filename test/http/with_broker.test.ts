/** Verifies the HTTP API end to end, with a real broker and the runtime's own HTTP server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { metricOf, startTestBroker } from "../server/any_node.ts";
import { TEST_ENGINE } from "../broker/broker_fixture.ts";
import { currentPlatform } from "../adapters/current.ts";
import type { Json } from "./test_app.ts";

interface LiveBroker extends AsyncDisposable {
  readonly url: string;
  post(path: string, body: unknown, headers?: Record<string, string>): Promise<Response>;
  json(path: string): Promise<Json>;
  metric(name: string): Promise<number>;
}

async function startLiveBroker(): Promise<LiveBroker> {
  const broker = await startTestBroker(currentPlatform({ memory: true }), {
    partitions: 1,
    storageEngine: TEST_ENGINE,
  });
  const url = broker.http;
  return {
    url,
    post: (path, body, headers = {}) =>
      fetch(url + path, {
        method: "POST",
        body: JSON.stringify(body),
        headers: { "content-type": "application/json", ...headers },
      }),
    json: async (path) => await (await fetch(url + path)).json(),
    metric: (name) => metricOf(url, name),
    [Symbol.asyncDispose]: () => broker.stop(),
  };
}

/** Polls until the condition is true. The test's timeout limits the wait. */
async function until(isTrue: () => Promise<boolean>): Promise<void> {
  while (!(await isTrue())) await new Promise((resolve) => setTimeout(resolve, 5));
}

const RECORDS = "/v1/topics/orders/records";
const FIRST = "/v1/topics/orders/partitions/0/records";

test("HTTP API round-trips every field of a record", async () => {
  await using broker = await startLiveBroker();
  const sent = {
    key: "u1",
    value: { total: 9 },
    headers: [["trace", "abc"], ["trace", { b64: "/w==" }]],
    timestamp: 5,
  };
  const response = await broker.post(RECORDS, { records: [sent, { value: null }] });
  assert.equal(response.status, 200);
  assert.deepEqual((await response.json()).offsets, [[0, 0], [0, 1]]);
  const { records } = await broker.json(FIRST);
  const { value, ...rest } = sent;
  assert.deepEqual(records[0], { partition: 0, offset: 0, ...rest, value: JSON.stringify(value) });
  assert.equal(records[1].value, null);
});

test("Idempotency-Key stores a request once, even with other requests in between", async () => {
  await using broker = await startLiveBroker();
  const key = { "idempotency-key": '"order-1"' };
  const first = await broker.post(RECORDS, { value: "a" }, key);
  await broker.post(RECORDS, { value: "b" });
  const second = await broker.post(RECORDS, { value: "a" }, key);
  assert.deepEqual([first.headers.get("idempotency-replayed"), second.headers.get("idempotency-replayed")], [
    null,
    "true",
  ]);
  assert.deepEqual(await second.json(), await first.json());
  const other = await broker.post(RECORDS, { value: "c" }, key);
  assert.deepEqual([other.status, (await other.json()).code], [422, "idempotency_mismatch"]);
  assert.deepEqual((await broker.json(FIRST)).records.map((record: Json) => record.value), ["a", "b"]);
  assert.deepEqual((await broker.json("/v1/topics")).topics.map((topic: Json) => topic.name ?? topic), ["orders"]);
});

test("dedupId keeps the first write on both routes, and reports later ones as duplicates", async () => {
  await using broker = await startLiveBroker();
  const results = async (response: Promise<Response>) => (await (await response).json()).results;
  const [first, duplicate] = [{ partition: 0, offset: 0 }, { partition: 0, offset: 0, duplicate: true }];
  assert.deepEqual(await results(broker.post(RECORDS, { value: "a", dedupId: "é 1" })), [first]);
  const again = broker.post(RECORDS, [{ value: "b", dedupId: "é 1" }, { value: "c" }], {
    "idempotency-key": '"k";retry',
  });
  assert.deepEqual(await results(again), [duplicate, { partition: 0, offset: 1 }]);
  assert.deepEqual(await results(broker.post("/v1/topics/orders/raw?dedupId=%C3%A9%201", "d")), [duplicate]);
  for (const dedupId of ["", 7, null, "é".repeat(513), "\ud800"]) {
    assert.equal((await broker.post(RECORDS, { value: "e", dedupId })).status, 422);
  }
  assert.equal((await broker.post("/v1/topics/orders/raw?dedupId=", "e")).status, 422);
  assert.equal((await broker.post(`${RECORDS}?acks=none`, { value: "e", dedupId: "2" })).status, 422);
  assert.equal((await broker.post(RECORDS, { value: "e", dedupID: "2" })).status, 422);
  assert.deepEqual((await broker.json(FIRST)).records.map((record: Json) => record.value), ["a", "c"]);
});

test("POST records does not auto-create the topic if the request fails", async () => {
  await using broker = await startLiveBroker();
  assert.equal((await broker.post(`${RECORDS}?partition=7`, { value: "a" })).status, 404);
  assert.equal((await broker.post(RECORDS, [{ value: "a" }, { value: "a".repeat(1_100_000) }])).status, 413);
  assert.equal((await broker.post(RECORDS, [{ value: "a" }, {}])).status, 422);
  assert.deepEqual((await broker.json("/v1/topics")).topics, []);
});

test("If-Match is an atomic compare-and-append: exactly one of many concurrent requests succeeds", async () => {
  await using broker = await startLiveBroker();
  await broker.post(RECORDS, { value: "first" });
  const attempts = Array.from(
    { length: 20 },
    (_, at) => broker.post(`${RECORDS}?partition=0`, { value: String(at) }, { "if-match": '"1"' }),
  );
  const responses = await Promise.all(attempts);
  assert.equal(responses.filter((response) => response.status === 200).length, 1);
  for (const response of responses) {
    const body = await response.json();
    if (response.status !== 200) assert.deepEqual([response.status, body.code, body.tail], [412, "offset_mismatch", 2]);
  }
  assert.equal((await broker.json(FIRST)).tail, 2);
});

test("topic routes create, compare, update and delete a topic", async () => {
  await using broker = await startLiveBroker();
  const send = (method: string, body?: unknown) =>
    fetch(`${broker.url}/v1/topics/t`, {
      method,
      ...(body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } }),
    });
  assert.equal((await send("PUT", { partitions: 2, config: { "retention.ms": "1000" } })).status, 201);
  assert.equal((await send("PUT", { partitions: 2, config: { "retention.ms": "1000" } })).status, 200);
  assert.equal((await send("PUT", { partitions: 3 })).status, 409);
  assert.equal((await send("PATCH", { partitions: 3, config: { "retention.ms": null } })).status, 200);
  const topic = await broker.json("/v1/topics/t");
  assert.equal(topic.partitions.length, 3);
  assert.deepEqual(topic.config, {});
  assert.equal((await send("DELETE")).status, 204);
  assert.equal((await send("GET")).status, 404);
});

test("long poll over the network returns when a record arrives", async () => {
  await using broker = await startLiveBroker();
  await broker.post(RECORDS, { value: "before" });
  const response = broker.json(`${FIRST}?from=latest&wait=25`);
  await until(async () => await broker.metric("sentinel_http_long_polls") === 1);
  await broker.post(RECORDS, { value: "after" });
  assert.deepEqual((await response).records.map((record: Json) => record.value), ["after"]);
  await until(async () => await broker.metric("sentinel_http_long_polls") === 0);
});

test("long poll releases its slot when the client disconnects", async () => {
  await using broker = await startLiveBroker();
  await broker.post(RECORDS, { value: "before" });
  const stop = new AbortController();
  const response = fetch(`${broker.url}${FIRST}?from=latest&wait=25`, { signal: stop.signal });
  await until(async () => await broker.metric("sentinel_http_long_polls") === 1);
  stop.abort();
  await assert.rejects(response);
  await until(async () => await broker.metric("sentinel_http_long_polls") === 0);
});

test("event stream pings immediately and is released when the client disconnects", async () => {
  await using broker = await startLiveBroker();
  await broker.post(RECORDS, { value: "before" });
  const stop = new AbortController();
  const response = await fetch(`${broker.url}${RECORDS}?from=latest`, {
    headers: { accept: "text/event-stream" },
    signal: stop.signal,
  });
  const reader = response.body!.getReader();
  assert.match(new TextDecoder().decode((await reader.read()).value), /^event: ping\n/);
  await broker.post(RECORDS, { value: "after" });
  assert.match(new TextDecoder().decode((await reader.read()).value), /"value":"after"/);
  stop.abort();
  await until(async () => await broker.metric("sentinel_http_long_polls") === 0);
});

test("event stream stops fetching while the client does not read", async () => {
  await using broker = await startLiveBroker();
  const value = "x".repeat(900_000);
  for (let count = 0; count < 60; count++) assert.equal((await broker.post(RECORDS, { value })).status, 200);
  const produced = await broker.metric("sentinel_bytes_produced_total");
  const stop = new AbortController();
  const response = await fetch(broker.url + RECORDS, { headers: { accept: "text/event-stream" }, signal: stop.signal });
  const reader = response.body!.getReader();
  await reader.read();
  let before = -1;
  await until(async () => {
    const consumed = await broker.metric("sentinel_bytes_consumed_total");
    const isStalled = consumed === before;
    before = consumed;
    await new Promise((resolve) => setTimeout(resolve, 50));
    return isStalled;
  });
  assert.ok(before < produced / 2, `${before} of ${produced} bytes were fetched for a stalled client`);
  stop.abort();
});

test("broker shutdown completes long polls and streams with a response", async () => {
  const broker = await startLiveBroker();
  await broker.post(RECORDS, { value: "before" });
  const poll = broker.json(`${FIRST}?from=latest&wait=25`);
  const stream = fetch(`${broker.url}${RECORDS}?from=latest`, { headers: { accept: "text/event-stream" } });
  await until(async () => await broker.metric("sentinel_http_long_polls") === 2);
  const text = stream.then((response) => response.text());
  await broker[Symbol.asyncDispose]();
  assert.deepEqual((await poll).records, []);
  assert.match(await text, /event: end\n/);
});

test("HTTP server delivers a readable 413 problem for an oversized body", async () => {
  await using broker = await startLiveBroker();
  const response = await fetch(broker.url + RECORDS, {
    method: "POST",
    body: `{"value":"${"x".repeat(5_000_000)}"}`,
    headers: { "content-type": "application/json" },
  });
  assert.equal(response.status, 413);
  const problem = await response.json();
  assert.equal(problem.code, "too_large");
  assert.equal(problem.limit, 4_194_304);
});

test("startTestBroker() accepts corsOrigins for browser tests", async () => {
  await using broker = await startTestBroker(currentPlatform({ memory: true }), {
    corsOrigins: ["http://localhost:5173"],
  });
  const response = await fetch(`${broker.http}/livez`, { headers: { origin: "http://localhost:5173" } });
  assert.equal(response.headers.get("access-control-allow-origin"), "http://localhost:5173");
});

test("delayed records can be produced, listed and canceled", async () => {
  await using broker = await startLiveBroker();
  const path = "/v1/topics/jobs";
  const deliverAt = Date.now() + 86_400_000;
  const later = { key: "k", value: "later", headers: [["h", "v"]] };
  const records = [{ value: "now" }, { ...later, deliverAt, dedupId: "a" }, { value: "too", deliverAt, partition: 0 }];
  const { results } = await (await broker.post(`${path}/records`, records)).json() as Json;
  assert.deepEqual(results, [{ partition: 0, offset: 0 }, { scheduledId: "0", deliverAt }, {
    scheduledId: "1",
    deliverAt,
  }]);
  const repeated = await broker.post(`${path}/records`, { value: "other", delayMs: 1, dedupId: "a" });
  assert.deepEqual(await repeated.json(), { results: [{ ...results[1], duplicate: true }] });
  assert.deepEqual(await broker.json(`${path}/scheduled?limit=1`), {
    total: 2,
    records: [{ ...results[1], ...later }],
    next: "0",
  });
  assert.deepEqual((await broker.json(`${path}/scheduled?after=0`)).records, [
    { ...results[2], partition: 0, value: "too", headers: [] },
  ]);
  const cancel = async (id: string): Promise<number> => {
    const response = await fetch(`${broker.url}${path}/scheduled/${id}`, { method: "DELETE" });
    await response.text();
    return response.status;
  };
  assert.deepEqual([await cancel("0"), await cancel("0"), await cancel("x")], [204, 404, 422]);
  assert.equal(await broker.metric("sentinel_scheduled_records"), 1);

  await (await broker.post(`${path}/records`, { value: "due", deliverAt: 0 })).text();
  const page = await broker.json(`${path}/partitions/0/records?from=1&wait=20`);
  assert.deepEqual(page.records.map(({ value }: Json) => value), ["due"]);
  for (const fields of [{ delayMs: -1 }, { delayMs: "5" }, { delayMs: 1, deliverAt }, { delayMs: 1, timestamp: 1 }]) {
    const response = await broker.post(`${path}/records`, { value: "a", ...fields });
    assert.deepEqual([response.status, (await response.json() as Json).code], [422, "invalid_record"]);
  }
});
