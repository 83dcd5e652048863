import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { decodeCbor } from "../../src/cbor/decode_cbor.ts";
import { encodeCbor } from "../../src/cbor/encode_cbor.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { expectProblem, type Json, settle, type TestApp, testApp } from "./test_app.ts";

const FIRST = "/v1/topics/orders/partitions/0/records";
const ALL = "/v1/topics/orders/records";
const EVENTS = { accept: "text/event-stream" };

const batchOf = (...values: string[]) =>
  buildRecordBatch(
    values.map((value) => ({ key: null, value: new TextEncoder().encode(value), headers: [] })),
    { nowMs: 1_000 },
  );

async function appWithRecords(
  values: readonly string[],
  options: Parameters<typeof testApp>[0] = {},
): Promise<TestApp> {
  const app = testApp(options);
  await app.broker.createTopic("orders", { partitions: 1 });
  for (const value of values) app.broker.append("orders", 0, batchOf(value));
  return app;
}

interface ServerEvent {
  readonly event: string;
  readonly id?: string;
  readonly data: Json;
}

/** Reads server-sent events one at a time. The app writes each event as one chunk. */
function eventsOf(response: Response): { next(): Promise<ServerEvent | null>; cancel(): Promise<void> } {
  const reader = response.body!.getReader();
  return {
    cancel: () => reader.cancel(),
    async next() {
      const { value, done } = await reader.read();
      if (done) return null;
      const text = new TextDecoder().decode(value);
      assert.ok(text.endsWith("\n\n"));
      const fields = new Map(
        text.trimEnd().split("\n").map((line) => [line.slice(0, line.indexOf(":")), line.slice(line.indexOf(":") + 2)]),
      );
      const event = { event: fields.get("event")!, data: JSON.parse(fields.get("data")!) };
      return fields.has("id") ? { ...event, id: fields.get("id")! } : event;
    },
  };
}

test("event stream sends existing records and then new ones, each event with a cursor", async () => {
  const { broker, call, keptOpen } = await appWithRecords(["a", "b"]);
  const response = await call(FIRST, { headers: EVENTS });
  assert.equal(response.headers.get("content-type"), "text/event-stream");
  assert.equal(keptOpen(), 1);
  const events = eventsOf(response);
  const first = (await events.next())!;
  assert.equal(first.event, "records");
  assert.deepEqual(first.data.records.map((stored: Json) => stored.value), ["a", "b"]);
  assert.equal(first.data.next, 2);
  assert.equal(first.data.tail, 2);
  assert.equal(first.id, first.data.cursor);
  const pending = events.next();
  await settle();
  assert.equal(broker.waits, 1);
  broker.append("orders", 0, batchOf("c\nd\r\u2028"));
  assert.equal((await pending)!.data.records[0].value, "c\nd\r\u2028");
  await events.cancel();
});

test("event stream resumes from Last-Event-ID, which overrides the cursor in the URL", async () => {
  const { call, json } = await appWithRecords(["a", "b", "c"]);
  const { cursor: old } = await json(`${FIRST}?limit=1`);
  const { cursor } = await json(`${FIRST}?limit=2`);
  const response = await call(`${FIRST}?cursor=${old}`, { headers: { ...EVENTS, "last-event-id": cursor } });
  const events = eventsOf(response);
  assert.equal((await events.next())!.data.records[0].value, "c");
  await events.cancel();
  await expectProblem(call(FIRST, { headers: { ...EVENTS, "last-event-id": "x" } }), 422, "invalid_parameter");
});

test("event stream sends a ping with the tail every 15 seconds while idle", async () => {
  const { clock, broker, call } = await appWithRecords(["a"]);
  const events = eventsOf(await call(`${FIRST}?from=latest`, { headers: EVENTS }));
  assert.equal((await events.next())!.event, "ping");
  for (let round = 0; round < 3; round++) {
    const ping = events.next();
    await settle();
    clock.advance(14_999);
    await settle();
    assert.equal(broker.waits, 1);
    clock.advance(1);
    const event = (await ping)!;
    assert.equal(event.event, "ping");
    assert.equal(event.data.tail, 1);
    assert.equal(event.id, event.data.cursor);
  }
  await events.cancel();
  assert.equal(clock.pendingCalls, 0);
});

test("event stream keeps pinging while reads are throttled, and does not end as idle", async () => {
  const { broker, call, clock } = await appWithRecords(["a"]);
  const events = eventsOf(await call(`${FIRST}?wait=5`, { headers: EVENTS }));
  await events.next();
  broker.append("orders", 0, batchOf("b"));
  const fetch = broker.fetch.bind(broker);
  broker.fetch = () => ({
    result: Promise.reject(new SentinelError("overloaded", "quota exceeded")),
    cancel: () => {},
  });
  const ping = events.next();
  for (let second = 0; second < 15; second += 1) {
    await settle();
    clock.advance(1_000);
  }
  const { event, data } = (await ping)!;
  assert.deepEqual([event, data.next, data.tail], ["ping", 1, 1]);
  broker.fetch = fetch;
  const { data: { records } } = (await events.next())!;
  assert.deepEqual(records.map((stored: Json) => stored.value), ["b"]);
  await events.cancel();
});

test("stop() closes streams with an `end` event that carries the resume cursor", async () => {
  const { app, broker, call } = await appWithRecords(["a"]);
  const events = eventsOf(await call(FIRST, { headers: EVENTS }));
  const { id } = (await events.next())!;
  const last = events.next();
  await settle();
  app.stop();
  assert.deepEqual(await last, { event: "end", id, data: { reason: "stopping", cursor: id } });
  assert.equal(await events.next(), null);
  assert.equal(broker.waits, 0);
});

test("event stream releases its httpWaitsMax slot when the client disconnects", async () => {
  const { broker, call, app } = await appWithRecords([], { limits: { httpWaitsMax: 1 } });
  const events = eventsOf(await call(FIRST, { headers: EVENTS }));
  assert.equal((await events.next())!.event, "ping");
  const never = events.next();
  await settle();
  await expectProblem(call(FIRST, { headers: EVENTS }), 429, "overloaded");
  await events.cancel();
  assert.equal(await never, null);
  assert.equal(broker.waits, 0);
  const again = await call(FIRST, { headers: EVENTS });
  assert.equal(again.status, 200);
  app.stop();
  assert.match(await again.text(), /\n\nevent: end\n/);
});

test("event stream applies backpressure: it fetches only when the client reads", async () => {
  const { broker, call } = await appWithRecords(Array.from({ length: 2_500 }, (_, at) => String(at)));
  const response = await call(FIRST, { headers: EVENTS });
  await settle();
  const fetches = broker.fetches.length;
  await settle();
  assert.equal(broker.fetches.length, fetches);
  assert.equal(fetches, 1);
  const events = eventsOf(response);
  for (const count of [1_000, 1_000, 500]) assert.equal((await events.next())!.data.records.length, count);
  await events.cancel();
});

test("event stream ends after `limit` records, at `to`, or after `wait` idle seconds", async () => {
  const { clock, call } = await appWithRecords(["a", "b", "c", "d"]);
  const namesOf = async (query: string) =>
    (await (await call(FIRST + query, { headers: EVENTS })).text()).match(/^(event|data).*$/gm)!;
  const limited = await namesOf("?limit=2");
  assert.equal(limited.length, 4);
  assert.equal(JSON.parse(limited[1]!.slice(6)).records.length, 2);
  assert.equal(JSON.parse(limited[3]!.slice(6)).reason, "complete");
  assert.equal(JSON.parse((await namesOf("?to=3"))[1]!.slice(6)).next, 3);
  assert.equal(JSON.parse((await namesOf("?wait=0"))[3]!.slice(6)).reason, "idle");
  const idle = eventsOf(await call(`${FIRST}?from=latest&wait=5`, { headers: EVENTS }));
  assert.equal((await idle.next())!.event, "ping");
  const end = idle.next();
  await settle();
  clock.advance(5_000);
  assert.equal((await end)!.data.reason, "idle");
});

test("event stream reports an initial error as an HTTP status and a later error as a `problem` event", async () => {
  const { broker, call } = await appWithRecords(["a"]);
  await expectProblem(call("/v1/topics/nope/records", { headers: EVENTS }), 404, "unknown_topic");
  await expectProblem(call(`${FIRST}?from=7`, { headers: EVENTS }), 416, "offset_out_of_range");
  const events = eventsOf(await call(FIRST, { headers: EVENTS }));
  await events.next();
  broker.faults.set(0, new SentinelError("storage_error", "orders-0 is offline"));
  broker.append("orders", 0, batchOf("b"));
  const problem = (await events.next())!;
  assert.equal(problem.event, "problem");
  assert.equal(problem.data.code, "storage_error");
  assert.equal(await events.next(), null);
});

test("NDJSON stream has one record per line", async () => {
  const { call, broker } = await appWithRecords(["a", "b\n"]);
  const response = await call(`${FIRST}?wait=0`, { headers: { accept: "application/x-ndjson" } });
  assert.equal(response.headers.get("content-type"), "application/x-ndjson");
  const lines = (await response.text()).split("\n");
  assert.equal(lines.pop(), "");
  assert.deepEqual(lines.map((line) => JSON.parse(line).value), ["a", "b\n"]);
  const stream = await call(FIRST, { headers: { accept: "application/x-ndjson" } });
  broker.faults.set(0, new SentinelError("storage_error", "orders-0 is offline"));
  const last = (await stream.text()).trimEnd().split("\n").at(-1)!;
  assert.equal(JSON.parse(last).problem.code, "storage_error");
});

for (
  const [accept, ping] of [["application/x-ndjson", [0x0a]], ["application/cbor-seq", [0xf6]]] as const
) {
  test(`${accept} stream sends a keep-alive byte immediately and every 15 seconds while idle`, async () => {
    const { clock, broker, call } = await appWithRecords([]);
    const reader = (await call(FIRST, { headers: { accept } })).body!.getReader();
    assert.deepEqual([...(await reader.read()).value!], ping);
    for (let round = 0; round < 3; round++) {
      const chunk = reader.read();
      await settle();
      clock.advance(14_999);
      await settle();
      assert.equal(broker.waits, 1);
      clock.advance(1);
      assert.deepEqual([...(await chunk).value!], ping);
    }
    assert.ok(broker.fetches.length <= 7, String(broker.fetches.length));
    await reader.cancel();
  });
}

test("NDJSON and CBOR streams with cursors=true send a cursor after each page, on each ping and at the end", async () => {
  const { call, json } = await appWithRecords(["a", "b", "c"]);
  const ndjson = { headers: { accept: "application/x-ndjson" } };
  const linesOf = async (query: string) =>
    (await (await call(ALL + query, ndjson)).text()).trimEnd().split("\n").map((line) => JSON.parse(line));
  const lines = await linesOf("?cursors=true&limit=2");
  assert.deepEqual(lines.map((line) => line.value ?? line.tails ?? line.reason), ["a", "b", { 0: 3 }, "complete"]);
  assert.equal(lines[2].cursor, lines[3].cursor);
  assert.deepEqual((await json(`${ALL}?cursor=${lines[2].cursor}`)).records.map((stored: Json) => stored.value), ["c"]);
  const [end] = await linesOf("?cursors=true&wait=0&from=latest");
  assert.deepEqual([end.reason, end.cursor], ["idle", (await json(`${ALL}?from=latest`)).cursor]);
  const reader = (await call(`${ALL}?cursors=true&from=latest`, { headers: { accept: "application/cbor-seq" } })).body!
    .getReader();
  const ping = decodeCbor((await reader.read()).value!, { depthMax: 64 });
  assert.ok("value" in ping);
  assert.equal((ping.value as Json).cursor, end.cursor);
  await reader.cancel();
});

test("event stream returns 204 on reconnect after its range is complete, which stops an EventSource", async () => {
  const { call } = await appWithRecords(["a", "b", "c"]);
  const get = (query: string, id?: string) =>
    call(FIRST + query, { headers: id === undefined ? EVENTS : { ...EVENTS, "last-event-id": id } });
  const ids = [...(await (await get("?to=2")).text()).matchAll(/^id: (.*)$/gm)].map(([, id]) => id!);
  assert.equal((await get("?to=2", ids.at(-1))).status, 204);
  const more = await get("?to=3", ids.at(-1));
  assert.equal(more.status, 200);
  assert.match(await more.text(), /"value":"c"/);
  // A first connection to an empty range receives an `end` event instead.
  assert.match(await (await get("?from=2&to=2")).text(), /^event: end$/m);
});

test("event stream gives a `problem` event the id of the preceding event", async () => {
  const { broker, call } = await appWithRecords(["a"]);
  const events = eventsOf(await call(FIRST, { headers: EVENTS }));
  const { id } = (await events.next())!;
  broker.faults.set(0, new SentinelError("storage_error", "orders-0 is offline"));
  broker.append("orders", 0, batchOf("b"));
  const problem = (await events.next())!;
  assert.deepEqual([problem.event, problem.id], ["problem", id]);
});

test("CBOR sequence stream has one item per record, including on the topic route", async () => {
  const { call } = await appWithRecords(["a", "b"]);
  const response = await call(`${ALL}?wait=0`, { headers: { accept: "application/cbor-seq" } });
  assert.equal(response.headers.get("content-type"), "application/cbor-seq");
  const bytes = new Uint8Array(await response.arrayBuffer());
  const expected = ["a", "b"].map((value, offset) =>
    encodeCbor({ partition: 0, offset, timestamp: 1_000, value: new TextEncoder().encode(value), headers: [] })
  );
  assert.deepEqual(bytes.length, expected[0]!.length + expected[1]!.length);
  const decoded = decodeCbor(bytes.subarray(0, expected[0]!.length), { depthMax: 64 });
  assert.ok("value" in decoded && (decoded.value as Json).offset === 0);
});

test("content negotiation honors quality values and encodes errors for cbor-seq as CBOR", async () => {
  const { call } = await appWithRecords(["a"]);
  const typeOf = async (accept: string, path = `${FIRST}?wait=0`) => {
    const response = await call(path, { headers: { accept } });
    await response.body?.cancel();
    return response.headers.get("content-type");
  };
  assert.equal(await typeOf("text/html, */*;q=0.1"), "application/json");
  assert.equal(await typeOf("application/json;q=0.5, application/cbor"), "application/cbor");
  assert.equal(await typeOf("application/cbor;q=0, application/json;q=0.1"), "application/json");
  assert.equal(await typeOf("text/event-stream;q=0.9, application/x-ndjson;q=1.0"), "application/x-ndjson");
  assert.equal(await typeOf("image/png"), "application/json");
  assert.equal(await typeOf("application/cbor;q=nonsense"), "application/json");
  assert.equal(await typeOf("application/cbor-seq", "/v1/topics/nope/records"), "application/problem+cbor");
  assert.equal(await typeOf("text/event-stream", "/v1/topics"), "application/json");
});

test("stream headers disable proxy buffering and compression", async () => {
  const { broker, call } = testApp();
  await broker.createTopic("orders");
  for (const accept of ["text/event-stream", "application/x-ndjson", "application/cbor-seq"]) {
    const { headers, body } = await call("/v1/topics/orders/records", { headers: { accept } });
    assert.equal(headers.get("x-accel-buffering"), "no");
    assert.equal(headers.get("cache-control"), "no-store, no-transform");
    assert.equal(headers.get("content-encoding"), "identity");
    await body!.cancel();
  }
});
