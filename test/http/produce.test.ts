import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { encodeCbor } from "../../src/cbor/encode_cbor.ts";
import { currentPlatform } from "../adapters/current.ts";
import { cborOf, expectProblem, type Json, settle, testApp } from "./test_app.ts";
import { requestContext } from "./request_context.ts";

const RECORDS = "/v1/topics/orders/records";
const FIRST = "/v1/topics/orders/partitions/0/records";

test("POST records returns acks, offsets and durability", async () => {
  const { post, json } = testApp();
  const response = await post(RECORDS, {
    records: [{ key: "u1", value: { total: 9 }, headers: [["trace", "abc"]] }, {
      keyB64: "AAE=",
      valueB64: "3q2+7w==",
    }],
  });
  assert.equal(response.status, 200);
  assert.equal(response.headers.get("content-type"), "application/json");
  assert.deepEqual(await response.json(), {
    acks: [{ partition: 0, first: 0, count: 2 }],
    offsets: [[0, 0], [0, 1]],
    durability: "memory",
  });
  const page = await json(FIRST);
  assert.equal(page.records[0].key, "u1");
  assert.equal(page.records[0].value, '{"total":9}');
  assert.deepEqual(page.records[0].headers, [["trace", "abc"]]);
  assert.equal(page.records[1].keyB64 ?? page.records[1].key, "\u0000\u0001");
  assert.equal(page.records[1].valueB64, "3q2+7w==");
  assert.equal("value" in page.records[1], false);
});

test("POST records accepts a bare array and a bare record", async () => {
  const { post } = testApp();
  assert.equal((await (await post(RECORDS, [{ value: "a" }, { value: "b" }])).json()).offsets.length, 2);
  assert.equal((await (await post(RECORDS, { value: "c" })).json()).offsets.length, 1);
});

test("POST records accepts CBOR and responds in CBOR if Accept requests it", async () => {
  const { call } = testApp();
  const body = encodeCbor({
    records: [{ key: new Uint8Array([1, 255]), value: new Uint8Array([0, 254]) }, { value: null }],
  });
  const response = await call(RECORDS, {
    method: "POST",
    body: body as Uint8Array<ArrayBuffer>,
    headers: { "content-type": "application/cbor", accept: "application/cbor" },
  });
  assert.equal(response.headers.get("content-type"), "application/cbor");
  assert.deepEqual((await cborOf(response)).offsets, [[0, 0], [0, 1]]);
  const page = await cborOf(await call(FIRST, { headers: { accept: "application/cbor" } }));
  assert.deepEqual(page.records[0].key, new Uint8Array([1, 255]));
  assert.deepEqual(page.records[0].value, new Uint8Array([0, 254]));
  assert.equal(page.records[1].value, null);
});

test("POST records passes acks to the broker and returns 202 for acks=none", async () => {
  const { post, broker } = testApp();
  const none = await post(`${RECORDS}?acks=none`, { value: "a" });
  assert.equal(none.status, 202);
  assert.deepEqual(await none.json(), {});
  await post(`${RECORDS}?acks=leader`, { value: "a" });
  await post(RECORDS, { value: "a" });
  assert.deepEqual(broker.produceCalls.map((call) => call.acks), ["none", "leader", "all"]);
  await expectProblem(post(`${RECORDS}?acks=1`, { value: "a" }), 422, "invalid_parameter");
});

test("POST records applies the partition parameter to records without a partition", async () => {
  const { post, broker } = testApp();
  await broker.createTopic("orders", { partitions: 3 });
  const result = await (await post(`${RECORDS}?partition=2`, [{ value: "a" }, { value: "b", partition: 1 }])).json();
  assert.deepEqual(result.offsets, [[2, 0], [1, 0]]);
  assert.deepEqual(result.acks, [{ partition: 1, first: 0, count: 1 }, { partition: 2, first: 0, count: 1 }]);
});

test("POST records accepts an omitted partition and returns an error for an invalid one", async () => {
  const { post, broker, json } = testApp();
  await broker.createTopic("orders", { partitions: 1 });
  assert.equal((await post(RECORDS, { value: "a" })).status, 200);
  await expectProblem(post(RECORDS, { value: "a", partition: -1 }), 422, "invalid_record");
  await expectProblem(post(RECORDS, { value: "a", partition: 7 }), 404, "unknown_partition");
  await expectProblem(post(`${RECORDS}?partition=-1`, { value: "a" }), 422, "invalid_parameter");
  assert.equal((await json(FIRST)).tail, 1);
});

test("POST records validates the topic name first", async () => {
  const { post, broker } = testApp();
  const names = [
    ".",
    "%2e%2e%2f",
    "..%2fetc",
    "a%2fb",
    "a%00b",
    "a%5cb",
    "a b",
    "a%20b",
    "%C3%A9",
    "a%ZZ",
    "x".repeat(250),
    "a%252fb",
  ];
  for (const name of names.slice(1)) {
    await expectProblem(post(`/v1/topics/${name}/records`, { value: "a" }), 422, "invalid_topic");
  }
  await expectProblem(post("/v1/topics//records", { value: "a" }), 404, "unknown_route");
  assert.equal(broker.topics.size, 0);
  for (const name of ["x".repeat(249), "a.b_c-D9", "...", "%61bc", "__proto__", "constructor"]) {
    assert.equal((await post(`/v1/topics/${name}/records`, { value: "a" })).status, 200);
  }
  assert.ok(broker.topics.has("abc"));
});

test("POST records stores nothing if any record is invalid, and points to each invalid record", async () => {
  const { post, broker } = testApp();
  const problem = await expectProblem(
    post(RECORDS, { records: [{ value: "a" }, { value: "b", valueB64: "Yg==" }, { key: 5, value: "c" }, {}] }),
    422,
    "invalid_record",
  );
  assert.deepEqual(problem["errors"].map((error: Json) => error.pointer), [
    "/records/1",
    "/records/2/key",
    "/records/3",
  ]);
  assert.equal(broker.produceCalls.length, 0);
  assert.equal(broker.topics.size, 0);
  const list = await expectProblem(post(RECORDS, [{ value: "a" }, 5]), 422, "invalid_record");
  assert.equal(list["errors"][0].pointer, "/1");
});

/** Invalid request bodies with the expected status and error code. */
const BAD_BODIES: readonly (readonly [body: string, status: number, code: string])[] = [
  ["", 400, "invalid_request"],
  ["{", 400, "invalid_request"],
  ["[1,]", 400, "invalid_request"],
  ["NaN", 400, "invalid_request"],
  ["null", 422, "invalid_record"],
  ["5", 422, "invalid_record"],
  ['"text"', 422, "invalid_record"],
  ["{}", 422, "invalid_record"],
  ["[]", 422, "invalid_record"],
  ['{"records":[]}', 422, "invalid_record"],
  ['{"records":{}}', 422, "invalid_record"],
  ['{"records":[{"value":"a"}],"partition":1}', 422, "invalid_record"],
  ['{"value":"a","valueB64":"YQ=="}', 422, "invalid_record"],
  ['{"valueB64":"*"}', 422, "invalid_record"],
  ['{"valueB64":5}', 422, "invalid_record"],
  ['{"key":{},"value":"a"}', 422, "invalid_record"],
  ['{"value":"a","timestamp":-1}', 422, "invalid_record"],
  ['{"value":"a","timestamp":1.5}', 422, "invalid_record"],
  ['{"value":"a","timestamp":9007199254740992}', 422, "invalid_record"],
  ['{"value":"a","timestamp":"1"}', 422, "invalid_record"],
  ['{"value":"a","partition":1.5}', 422, "invalid_record"],
  ['{"value":"a","headers":{}}', 422, "invalid_record"],
  ['{"value":"a","headers":[["x"]]}', 422, "invalid_record"],
  ['{"value":"a","headers":[[1,"x"]]}', 422, "invalid_record"],
  ['{"value":{"a":["\\ud800"]}}', 422, "invalid_record"],
  ['{"value":"\\ud800"}', 422, "invalid_record"],
  ['{"key":"\\udc00","value":"a"}', 422, "invalid_record"],
];

test("POST records rejects invalid bodies without storing anything", async () => {
  const { post, broker } = testApp();
  for (const [body, status, code] of BAD_BODIES) await expectProblem(post(RECORDS, body), status, code);
  assert.equal(broker.topics.size, 0);
});

test("POST records rejects a body that is not UTF-8", async () => {
  const { call } = testApp();
  const body = new Uint8Array([0x22, 0xff, 0x22]);
  const headers = { "content-type": "application/json" };
  await expectProblem(call(RECORDS, { method: "POST", body, headers }), 400, "invalid_request");
});

test("POST records preserves large numbers and a byte order mark in a string, and uses the last duplicate key", async () => {
  const { post, json } = testApp();
  await post(
    RECORDS,
    '[{"value":90071992547409930},{"value":"\ufeffa"},{"value":"x","value":"y"},{"value":true},{"value":[1,"a"]}]',
  );
  const values = (await json(FIRST)).records.map((record: Json) => record.value);
  assert.deepEqual(values, ["90071992547409930", "\ufeffa", "y", "true", '[1,"a"]']);
});

test("__proto__ in a request body causes no prototype pollution", async () => {
  const { post, json, call } = testApp();
  await post(RECORDS, '[{"value":{"__proto__":{"polluted":1}}}]');
  await expectProblem(post(RECORDS, '[{"value":"a","__proto__":{"key":"no"}}]'), 422, "invalid_record");
  const page = await json(FIRST);
  assert.equal(page.records[0].value, '{"__proto__":{"polluted":1}}');
  assert.equal(page.records.length, 1);
  assert.equal(({} as Json).polluted, undefined);
  await expectProblem(post(RECORDS, '{"__proto__":{"value":"a"}}'), 422, "invalid_record");
  await expectProblem(
    call("/v1/topics/other", {
      method: "PUT",
      body: '{"config":{"__proto__":"x"}}',
      headers: { "content-type": "application/json" },
    }),
    422,
    "invalid_config",
  );
});

test("bodyDepthMax allows 64 nesting levels and rejects 65", async () => {
  const { post, call } = testApp();
  // The record object itself counts as one level.
  const nested = (depth: number) => `{"value":${"[".repeat(depth - 1)}${"]".repeat(depth - 1)}}`;
  for (const depth of [63, 64]) assert.equal((await post(RECORDS, nested(depth))).status, 200);
  const problem = await expectProblem(post(RECORDS, nested(65)), 400, "invalid_request");
  assert.equal(problem["limit"], 64);
  await expectProblem(post(RECORDS, "[".repeat(200_000)), 400, "invalid_request");
  assert.equal(
    (await post(RECORDS, JSON.stringify({ value: `${"[{".repeat(100)}\\"${"[".repeat(100)}` }))).status,
    200,
  );
  const deepCbor = new Uint8Array(100).fill(0x81);
  const headers = { "content-type": "application/cbor" };
  await expectProblem(call(RECORDS, { method: "POST", body: deepCbor, headers }), 400, "invalid_request");
});

test("httpRecordsMax allows requests up to the limit and returns 413 with the limit above it", async () => {
  const { post } = testApp({ limits: { httpRecordsMax: 3 } });
  const records = (count: number) => Array.from({ length: count }, () => ({ value: "a" }));
  for (const count of [2, 3]) assert.equal((await post(RECORDS, records(count))).status, 200);
  const problem = await expectProblem(post(RECORDS, { records: records(4) }), 413, "too_large");
  assert.equal(problem["limit"], 3);
});

test("httpBodyBytesMax allows bodies up to the limit and returns 413 above it, with or without Content-Length", async () => {
  const { post, app } = testApp({ limits: { httpBodyBytesMax: 100 } });
  const body = (bytes: number) => `{"value":"${"a".repeat(bytes - 12)}"}`;
  for (const bytes of [99, 100]) assert.equal((await post(RECORDS, body(bytes))).status, 200);
  const problem = await expectProblem(post(RECORDS, body(101)), 413, "too_large");
  assert.equal(problem["limit"], 100);
  for (const [bytes, status] of [[99, 200], [100, 200], [101, 413]] as const) {
    const request = new Request(`http://localhost${RECORDS}`, {
      method: "POST",
      body: body(bytes),
      headers: { "content-type": "application/json", "content-length": String(bytes) },
    });
    assert.equal((await app.handle(request, requestContext(request))).status, status);
  }
});

test("POST records decompresses gzip and zstd bodies, up to the body size limit", async () => {
  const { call } = testApp({ limits: { httpBodyBytesMax: 1_000 } });
  const { compression } = currentPlatform({ memory: true });
  for (const codec of ["gzip", "zstd"] as const) {
    const send = async (bytes: number) =>
      call(RECORDS, {
        method: "POST",
        body: await compression.compress(
          codec,
          new TextEncoder().encode(`{"value":"${"a".repeat(bytes - 12)}"}`),
        ) as Uint8Array<
          ArrayBuffer
        >,
        headers: { "content-type": "application/json", "content-encoding": codec },
      });
    for (const bytes of [999, 1_000]) assert.equal((await send(bytes)).status, 200);
    await expectProblem(send(1_001), 413, "too_large");
    const headers = { "content-type": "application/json", "content-encoding": codec };
    await expectProblem(call(RECORDS, { method: "POST", body: "no such thing", headers }), 400, "invalid_request");
  }
  const headers = { "content-type": "application/json", "content-encoding": "br" };
  await expectProblem(call(RECORDS, { method: "POST", body: "x", headers }), 415, "unsupported_media_type");
});

test("POST records returns 415 for unsupported content types", async () => {
  const { call, broker } = testApp();
  const types = [
    "text/plain",
    "application/x-www-form-urlencoded",
    "application/json; charset=latin1",
    "multipart/form-data",
  ];
  for (const type of types) {
    const headers = { "content-type": type };
    await expectProblem(call(RECORDS, { method: "POST", body: "{}", headers }), 415, "unsupported_media_type");
  }
  const bytes = new Uint8Array([0x7b, 0x7d]);
  await expectProblem(call(RECORDS, { method: "POST", body: bytes }), 415, "unsupported_media_type");
  assert.equal(broker.topics.size, 0);
  const headers = { "content-type": "Application/JSON; Charset=UTF-8" };
  assert.equal((await call(RECORDS, { method: "POST", body: '{"value":"a"}', headers })).status, 200);
});

test("Idempotency-Key replays the first response with Idempotency-Replayed, with or without quotes", async () => {
  const { post, call, broker } = testApp();
  const send = (key: string) => post(RECORDS, { value: "a" }, { headers: { "idempotency-key": key } });
  const first = await send('"k1"');
  assert.equal(first.headers.get("idempotency-replayed"), null);
  const document = await first.json();
  for (const key of ['"k1"', "k1"]) {
    const again = await send(key);
    assert.equal(again.status, 200);
    assert.equal(again.headers.get("idempotency-replayed"), "true");
    assert.deepEqual(await again.json(), document);
  }
  const raw = { method: "POST", body: "x", headers: { "idempotency-key": '"k2"' } };
  assert.equal((await call("/v1/topics/orders/raw", raw)).headers.get("idempotency-replayed"), null);
  assert.equal((await call("/v1/topics/orders/raw", raw)).headers.get("idempotency-replayed"), "true");
  assert.equal(broker.topics.get("orders")!.partitions[0]!.highWatermark, 2);
});

test("Idempotency-Key is rejected if malformed, and ignored on GET", async () => {
  const { post, call, broker } = testApp();
  for (const key of ['"a"b"', 'a"', '"a\\"b"', '"a", "b"']) {
    await expectProblem(
      post(RECORDS, { value: "a" }, { headers: { "idempotency-key": key } }),
      422,
      "invalid_parameter",
    );
  }
  assert.equal(broker.topics.size, 0);
  // The header is harmless on a method that is already idempotent.
  assert.equal((await call("/v1/topics", { headers: { "idempotency-key": "k" } })).status, 200);
});

test("Idempotency-Key returns 503 during an upgrade, and 422 for a different body", async () => {
  for (
    const [code, status, retryAfter] of [
      ["not_ready", 503, "1"],
      ["idempotency_mismatch", 422, null],
      ["overloaded", 429, "1"],
    ] as const
  ) {
    const { post, broker } = testApp();
    broker.produceIdempotent = () => Promise.reject(new SentinelError(code, "injected error"));
    const result = await post(RECORDS, { value: "a" }, { headers: { "idempotency-key": "k" } });
    assert.deepEqual([result.status, result.headers.get("retry-after")], [status, retryAfter]);
  }
});

test("If-Match appends only at the expected offset, and 412 reports the tail", async () => {
  const { post, broker } = testApp();
  const send = (match: string, query = "?partition=0", body: unknown = { value: "a" }) =>
    post(RECORDS + query, body, { headers: { "if-match": match } });
  assert.equal((await send('"0"')).status, 200);
  assert.equal((await send('"1"')).status, 200);
  const problem = await expectProblem(send('"1"'), 412, "offset_mismatch");
  assert.equal(problem["tail"], 2);
  assert.equal(broker.topics.get("orders")!.partitions[0]!.highWatermark, 2);
  for (const bad of ["2", "*", 'W/"2"', '"2","3"', '"-1"', '"1e3"', '"9007199254740992"', '""']) {
    await expectProblem(send(bad), 422, "invalid_parameter");
  }
  await expectProblem(send('"2"', ""), 422, "invalid_parameter");
  const other = await expectProblem(
    send('"2"', "?partition=0", [{ value: "a" }, { value: "b", partition: 1 }]),
    422,
    "invalid_record",
  );
  assert.equal(other["errors"][0].pointer, "/1/partition");
});

test("POST raw stores the body, the content type, the key and Log-Header-* headers", async () => {
  const { call, broker } = testApp();
  await broker.createTopic("orders", { partitions: 2 });
  const body = new Uint8Array([0, 1, 254, 255]);
  const response = await call("/v1/topics/orders/raw?key=k%20%C3%A9&partition=1", {
    method: "POST",
    body,
    headers: { "content-type": "image/png", "log-header-trace": "abc", "x-other": "no" },
  });
  assert.deepEqual((await response.json()).offsets, [[1, 0]]);
  const [record] = (await cborOf(
    await call("/v1/topics/orders/partitions/1/records", { headers: { accept: "application/cbor" } }),
  )).records;
  assert.deepEqual(record.value, body);
  assert.equal(new TextDecoder().decode(record.key), "k é");
  const headers = record.headers.map(([name, value]: [string, Uint8Array]) => [name, new TextDecoder().decode(value)]);
  assert.deepEqual(headers, [["content-type", "image/png"], ["trace", "abc"]]);
});

test("POST raw stores an empty body as an empty value", async () => {
  const { call, json } = testApp();
  assert.equal((await call("/v1/topics/orders/raw", { method: "POST" })).status, 200);
  assert.equal((await json(FIRST)).records[0].value, "");
});

test("POST records returns 207 with per-record results if only some partitions fail", async () => {
  const { post, broker } = testApp();
  await broker.createTopic("orders", { partitions: 2 });
  broker.faults.set(1, new SentinelError("storage_error", "orders-1 is offline"));
  const body = [{ value: "a", partition: 0 }, { value: "b", partition: 1 }, { value: "c", partition: 0 }];
  const response = await post(RECORDS, body);
  assert.equal(response.status, 207);
  const { results } = await response.json();
  assert.deepEqual(results[0], { partition: 0, offset: 0 });
  assert.equal(results[1].problem.code, "storage_error");
  assert.deepEqual(results[2], { partition: 0, offset: 1 });
  const all = await expectProblem(post(RECORDS, [{ value: "b", partition: 1 }]), 503, "storage_error");
  assert.equal(all["retryable"], true);
});

test("POST records maps the broker's error pointers to the shape of the request body", async () => {
  const { post, broker } = testApp();
  broker.produceError = new SentinelError("too_large", "a record is too large", {
    errors: [{ pointer: "/records/1/value", detail: "large" }],
  });
  const pointers = async (body: unknown) =>
    (await expectProblem(post(RECORDS, body), 413, "too_large"))["errors"].map((error: Json) => error.pointer);
  assert.deepEqual(await pointers({ records: [{ value: "a" }, { value: "b" }] }), ["/records/1/value"]);
  assert.deepEqual(await pointers([{ value: "a" }, { value: "b" }]), ["/1/value"]);
  assert.deepEqual(await pointers({ value: "a" }), ["/value"]);
});

test("httpRequestsInFlightMax returns 429 with Retry-After until in-flight requests complete", async () => {
  const { post, broker, call } = testApp({ limits: { httpRequestsInFlightMax: 2 } });
  let open: () => void = () => {};
  broker.produceGate = new Promise<void>((resolve) => (open = resolve));
  const held = [post(RECORDS, { value: "a" }), post(RECORDS, { value: "b" })];
  await settle();
  const rejected = await call("/livez");
  assert.equal(rejected.headers.get("retry-after"), "1");
  await expectProblem(rejected, 429, "overloaded");
  open();
  for (const response of await Promise.all(held)) assert.equal(response.status, 200);
  assert.equal((await call("/livez")).status, 200);
});

test("httpBodiesBytesMax returns 429 until buffered bodies are released", async () => {
  const { post, broker } = testApp({ limits: { httpBodiesBytesMax: 200, httpBodyBytesMax: 150 } });
  let open: () => void = () => {};
  broker.produceGate = new Promise<void>((resolve) => (open = resolve));
  const held = post(RECORDS, `{"value":"${"a".repeat(88)}"}`);
  await settle();
  const second = post(RECORDS, `{"value":"${"a".repeat(88)}"}`);
  await settle();
  await expectProblem(post(RECORDS, '{"value":"a"}'), 429, "overloaded");
  open();
  assert.equal((await held).status, 200);
  assert.equal((await second).status, 200);
  assert.equal((await post(RECORDS, '{"value":"a"}')).status, 200);
});

test("HTTP app logs an internal error and returns 500 without its message", async () => {
  const { post, broker, internalErrors } = testApp();
  broker.produceRecords = () => Promise.reject(new TypeError("secret detail"));
  const problem = await expectProblem(post(RECORDS, { value: "a" }), 500, "internal");
  assert.equal(JSON.stringify(problem).includes("secret"), false);
  assert.equal(internalErrors.length, 1);
});

test("POST records returns 400 if the body stream fails", async () => {
  const { app } = testApp();
  const body = new ReadableStream<Uint8Array>({
    pull(controller) {
      controller.error(new TypeError("the peer disconnected"));
    },
  });
  const init = { method: "POST", body, headers: { "content-type": "application/json" }, duplex: "half" };
  const request = new Request(`http://localhost${RECORDS}`, init as RequestInit);
  await expectProblem(app.handle(request, requestContext(request)), 400, "invalid_request");
});

test("POST records stores JSON values verbatim, except for whitespace between tokens", async () => {
  const { post, json } = testApp();
  const values = [
    "19.999999999999999999",
    "1.0",
    "6.02e23",
    "12345678901234567890",
    '{"b":1,"a":2,"a":3}',
    '["é","\\u00e9"]',
  ];
  const spaced = values.map((value) => value.replaceAll(/([:,[])/g, "$1 \n"));
  await post(RECORDS, `{"records" : [${spaced.map((value) => `{ "value": ${value} }`).join(" , ")} ] }`);
  await post(RECORDS, `[${values.map((value) => `{"value":${value}}`)}]`);
  await post(RECORDS, '{"value":1.0}');
  const stored = (await json(FIRST)).records.map((record: Json) => record.value);
  assert.deepEqual(stored, [...values, ...values, "1.0"]);
});

test("POST records accepts a byte order mark before the body", async () => {
  const { post, json } = testApp();
  assert.equal((await post(RECORDS, '\ufeff[{"value":[1.0]}]')).status, 200);
  const headers = { "content-type": "application/x-ndjson" };
  assert.equal((await post(RECORDS, '\ufeff{"value":[2.0]}', { headers })).status, 200);
  assert.deepEqual((await json(FIRST)).records.map((record: Json) => record.value), ["[1.0]", "[2.0]"]);
});

test("POST records accepts NDJSON and reports the location of each error", async () => {
  const { post, json, broker } = testApp({ limits: { httpRecordsMax: 3 } });
  const headers = { "content-type": "application/x-ndjson; charset=utf-8" };
  const send = (body: string) => post(RECORDS, body, { headers });
  assert.equal((await send('{"key":"a","value":{"n": 1.0}}\r\n\n{"value":"b"}\n{"value":null}')).status, 200);
  const { records } = await json(FIRST);
  assert.deepEqual(records.map((record: Json) => [record.key, record.value]), [["a", '{"n":1.0}'], [undefined, "b"], [
    undefined,
    null,
  ]]);
  const notJson = await expectProblem(send('{"value":1}\n\n{"value":'), 400, "invalid_request");
  assert.equal(notJson["detail"], "Line 3 is not valid JSON");
  const wrong = await expectProblem(send('{"value":1}\n{"key":1,"value":1}'), 422, "invalid_record");
  assert.equal(wrong["errors"][0].pointer, "/1/key");
  await expectProblem(send('{"value":1}\n'.repeat(4)), 413, "too_large");
  await expectProblem(send("\n \n"), 422, "invalid_record");
  assert.equal(broker.produceCalls.length, 1);
});

test("POST records?values=true accepts bare values, as log shippers send them", async () => {
  const { post, call, json } = testApp();
  const lines = { headers: { "content-type": "application/x-ndjson" } };
  const values = `${RECORDS}?values=true`;
  assert.equal((await (await post(values, '[{"log":"a","n": 1.0},"text",2.50,null]')).json()).offsets.length, 4);
  assert.equal((await post(values, '{"records":[1]}')).status, 200);
  assert.equal((await post(values, '{"log":"b"}\n{"value":"c"}\n[1]\n', lines)).status, 200);
  const cbor = encodeCbor([new Uint8Array([0xff]), "é"]) as Uint8Array<ArrayBuffer>;
  const result = await call(values, { method: "POST", body: cbor, headers: { "content-type": "application/cbor" } });
  assert.equal(result.status, 200);
  const stored = (await json(FIRST)).records.map((record: Json) => record.value ?? record.valueB64 ?? null);
  assert.deepEqual(stored, [
    '{"log":"a","n":1.0}',
    "text",
    "2.50",
    null,
    '{"records":[1]}',
    '{"log":"b"}',
    '{"value":"c"}',
    "[1]",
    "/w==",
    "é",
  ]);
  const wrong = await expectProblem(post(values, '["a",["\\ud800"]]'), 422, "invalid_record");
  assert.equal(wrong["errors"][0].pointer, "/1/0");
});

test("POST raw stores the listed request headers, so that a signature can be verified later", async () => {
  const { call, json } = testApp();
  const headers = { "content-type": "application/json", "x-hub-signature-256": "sha256=ab", "x-other": "1" };
  const path = "/v1/topics/orders/raw?headers=X-Hub-Signature-256,%20x-github-event,content-type";
  assert.equal((await call(path, { method: "POST", body: '{"a": 1}', headers })).status, 200);
  const { records: [record] } = await json(FIRST);
  assert.equal(record.value, '{"a": 1}');
  assert.deepEqual(record.headers, [["content-type", "application/json"], ["x-hub-signature-256", "sha256=ab"]]);
  for (const names of ["", "a,,b", "a%20b", "a:b"]) {
    const rejected = call(`/v1/topics/orders/raw?headers=${names}`, { method: "POST", body: "x" });
    await expectProblem(rejected, 422, "invalid_parameter");
  }
});

test("POST raw limits the body to the topic's max.message.bytes", async () => {
  const { call, broker } = testApp({ limits: { httpBodyBytesMax: 10 } });
  await broker.createTopic("photos", { config: { "max.message.bytes": "2000000" } });
  const send = (topic: string, bytes: number) =>
    call(`/v1/topics/${topic}/raw`, { method: "POST", body: new Uint8Array(bytes) });
  assert.equal((await send("photos", 2_000_000)).status, 200);
  const problem = await expectProblem(send("photos", 2_000_001), 413, "too_large");
  assert.match(problem["detail"], /limit of 2000000 \(max\.message\.bytes of topic photos\)$/);
  await expectProblem(send("orders", 2_000_000), 413, "too_large");
});
