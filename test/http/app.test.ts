import assert from "node:assert/strict";
import { test } from "node:test";
import { currentPlatform } from "../adapters/current.ts";
import { type ErrorCode, ERRORS, SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { cborOf, expectProblem, type Json, testApp } from "./test_app.ts";

test("HTTP app maps every error code to a problem response with its status, in JSON and CBOR", async () => {
  const { broker, post, call } = testApp();
  for (const code of Object.keys(ERRORS) as ErrorCode[]) {
    broker.produceError = new SentinelError(code, "because \ud800 of it");
    const response = await post("/v1/topics/orders/records", { value: "a" });
    const retries = [429, 503].includes(ERRORS[code].httpStatus) || code === "request_in_flight";
    assert.equal(response.headers.get("retry-after"), retries ? "1" : null);
    const problem = await expectProblem(response, ERRORS[code].httpStatus, code);
    assert.equal(problem["kafkaError"] ?? null, ERRORS[code].kafkaError);
    assert.equal(problem["retryable"], ERRORS[code].retryable);
    const cbor = await call("/v1/topics/orders/raw", { method: "POST", headers: { accept: "application/cbor" } });
    assert.equal(cbor.headers.get("content-type"), "application/problem+cbor");
    assert.equal((await cborOf(cbor)).code, code);
  }
});

test("HTTP app returns 404 for an unknown path, and 405 with Allow for an unsupported method", async () => {
  const { call } = testApp();
  for (
    const path of ["/v1", "/v1/", "/v2/topics", "/v1/topics//", "/v1/topics/a/b", "/v1/topics/a/records//", "/LIVEZ"]
  ) {
    await expectProblem(call(path), 404, "unknown_route");
  }
  const cases = [
    ["POST", "/v1/topics", "GET, HEAD, OPTIONS"],
    ["DELETE", "/v1/topics/a/records", "GET, POST, HEAD, OPTIONS"],
    ["GET", "/v1/topics/a/raw", "POST, OPTIONS"],
    ["HEAD", "/v1/topics/a/raw", "POST, OPTIONS"],
    ["POST", "/v1/topics/a", "GET, PUT, PATCH, DELETE, HEAD, OPTIONS"],
    ["PROPFIND", "/metrics", "GET, HEAD, OPTIONS"],
    ["POST", "/openapi.json", "GET, HEAD, OPTIONS"],
  ] as const;
  for (const [method, path, allow] of cases) {
    const response = await call(path, { method });
    assert.equal(response.status, 405);
    assert.equal(response.headers.get("allow"), allow);
    if (method !== "HEAD") await expectProblem(response, 405, "method_not_allowed");
  }
  const options = await call("/v1/topics/a", { method: "OPTIONS" });
  assert.equal(options.status, 204);
  assert.equal(options.headers.get("allow"), "GET, PUT, PATCH, DELETE, HEAD, OPTIONS");
  await expectProblem(call("/nope", { method: "OPTIONS" }), 404, "unknown_route");
});

test("HTTP app sets a unique request id, nosniff and no-store on every response", async () => {
  const { call, post } = testApp();
  const responses = [
    await call("/livez"),
    await call("/nope"),
    await call("/metrics"),
    await call("/openapi.json"),
    await call("/v1/topics/a"),
    await post("/v1/topics/a/records", { value: "x" }),
    await call("/v1/topics/a", { method: "DELETE" }),
    await call("/v1/topics", { method: "OPTIONS" }),
  ];
  const ids = new Set(responses.map((response) => response.headers.get("x-request-id")));
  assert.equal(ids.size, responses.length);
  assert.equal(ids.has(null), false);
  for (const response of responses) {
    assert.equal(response.headers.get("x-content-type-options"), "nosniff");
    assert.equal(response.headers.get("cache-control"), "no-store");
  }
});

test("GET /v1/limits reports the configured limits", async () => {
  const { json } = testApp({ limits: { httpRecordsMax: 7 } });
  const limits = await json("/v1/limits");
  assert.equal(limits.recordsMax, 7);
  assert.equal(limits.bodyBytesMax, LIMITS.httpBodyBytesMax);
  assert.equal(limits.waitSecondsMax, 25);
});

test("GET /v1/cluster returns the nodes, the controller and the partition leaders", async () => {
  const { broker, json, call } = testApp();
  for (const name of ["a", "b"]) await broker.createTopic(name, { partitions: 2 });
  const cluster = await json("/v1/cluster");
  assert.equal(cluster.controller, 1);
  assert.deepEqual(cluster.nodes, [{ id: 1, host: "127.0.0.1", port: 9092, http: "http://127.0.0.1:8080" }]);
  assert.deepEqual(cluster.leaders, [{ topic: "a", leaders: [1, 1] }, { topic: "b", leaders: [1, 1] }]);
  assert.equal((await json("/v1/cluster?limit=1")).leaders.length, 1);
  await expectProblem(call("/v1/cluster?x=1"), 422, "invalid_parameter");
});

test("/livez always returns 200, and /readyz only while the broker is ready", async () => {
  const { broker, call } = testApp();
  assert.equal((await call("/readyz")).status, 200);
  broker.notReadyReasons = ["The cluster has no controller", "Replicas are catching up"];
  assert.equal(
    (await (await call("/readyz")).json()).detail,
    "The cluster has no controller. Replicas are catching up",
  );
  const response = await call("/readyz");
  assert.equal(response.headers.get("retry-after"), "1");
  await expectProblem(response, 503, "not_ready");
  assert.equal((await call("/livez")).status, 200);
});

test("/metrics returns the Prometheus text format", async () => {
  const { call } = testApp({ activeConnections: () => 3 });
  const response = await call("/metrics");
  assert.equal(response.headers.get("content-type"), "text/plain; charset=utf-8");
  assert.match(await response.text(), /^sentinel_active_connections 3$/m);
  await expectProblem(call("/metrics", { method: "POST" }), 405, "method_not_allowed");
});

test("/openapi.json describes exactly the registered routes", async () => {
  const { app, json } = testApp();
  const document = await json("/openapi.json");
  assert.equal(document.openapi, "3.1.0");
  const described = Object.entries(document.paths as Json).flatMap(([path, operations]) =>
    Object.keys(operations as Json).map((method) => `${method.toUpperCase()} ${path.replace(/\{([a-z]+)\}/g, ":$1")}`)
  );
  const routes = app.routes.filter((route) => route.path !== "/openapi.json").map((route) =>
    `${route.method} ${route.path}`
  );
  assert.deepEqual(described.sort(), routes.sort());
  const read = document.paths["/v1/topics/{topic}/partitions/{partition}/records"].get;
  const limit = read.parameters.find((parameter: Json) => parameter.name === "limit");
  assert.equal(limit.schema.type, "integer");
  assert.equal(limit.schema.maximum, 1_000);
  const ids = new Set(
    Object.values(document.paths as Json).flatMap((path) =>
      Object.values(path as Json).map((operation: Json) => operation.operationId)
    ),
  );
  assert.equal(ids.size, routes.length);
  for (const reference of JSON.stringify(document).matchAll(/"\$ref":"([^"]+)"/g)) {
    assert.ok(pointsTo(document, reference[1]!), reference[1]!);
  }
});

function pointsTo(document: Json, reference: string): boolean {
  const parts = reference.replace(/^#\/?/, "").split("/").filter((part) => part !== "");
  return parts.reduce((value: Json, part) => value?.[part.replaceAll("~1", "/").replaceAll("~0", "~")], document) !==
    undefined;
}

test("Origin check returns 403 for a foreign origin and allows the broker's own and configured origins", async () => {
  const { call, broker } = testApp({ corsOrigins: ["https://app.example"] });
  const from = (origin: string, path = "/livez") => call(path, { headers: { origin } });
  for (
    const origin of [
      "http://evil.example",
      "null",
      "http://localhost:8081",
      "https://app.example.evil",
      "http://localhost",
    ]
  ) {
    await expectProblem(from(origin), 403, "forbidden_origin");
  }
  const write = call("/v1/topics/orders/raw", {
    method: "POST",
    body: "x",
    headers: { origin: "http://evil.example" },
  });
  await expectProblem(write, 403, "forbidden_origin");
  assert.equal(broker.topics.size, 0);
  assert.equal((await from("http://localhost:8080")).status, 200);
  const listed = await from("https://app.example");
  assert.equal(listed.status, 200);
  assert.equal(listed.headers.get("access-control-allow-origin"), "https://app.example");
  assert.equal(listed.headers.get("vary"), "origin");
  const problem = await from("https://app.example", "/nope");
  assert.equal(problem.headers.get("access-control-allow-origin"), "https://app.example");
});

test("CORS is disabled by default, and a preflight response lists the allowed methods and headers", async () => {
  const off = await testApp().call("/livez", { headers: { origin: "http://localhost:8080" } });
  assert.equal(off.headers.get("access-control-allow-origin"), null);
  const { call } = testApp({ corsOrigins: ["*"] });
  const preflight = await call("/v1/topics/orders/records", {
    method: "OPTIONS",
    headers: {
      origin: "https://any.example",
      "access-control-request-method": "POST",
      "access-control-request-headers": "content-type, if-match",
    },
  });
  assert.equal(preflight.status, 204);
  assert.equal(preflight.headers.get("access-control-allow-origin"), "https://any.example");
  assert.match(preflight.headers.get("access-control-allow-methods")!, /POST/);
  assert.equal(preflight.headers.get("access-control-allow-headers"), "content-type, if-match");
});

test("Host check returns 421 for a foreign host on a loopback listener", async () => {
  const { call } = testApp({ isLoopback: true, advertisedHosts: ["Broker.Example"] });
  for (
    const host of [
      "localhost",
      "localhost:8080",
      "127.0.0.1:8080",
      "127.9.9.9",
      "[::1]:8080",
      "a.localhost",
      "broker.example:99",
    ]
  ) {
    assert.equal((await call(`http://${host}/livez`)).status, 200, host);
  }
  for (const host of ["evil.example", "127.0.0.1.evil.example", "localhost.evil", "10.0.0.1:8080", "[::2]"]) {
    await expectProblem(call(`http://${host}/livez`), 421, "misdirected");
  }
  assert.equal((await testApp().call("http://any.example/livez")).status, 200);
});

test("Origin check rejects an origin that matches a foreign Host on a public listener (DNS rebinding)", async () => {
  const { call, broker } = testApp({ advertisedHosts: ["kafka.example"], httpName: "log.example" });
  const write = (host: string, origin: string) =>
    call(`http://${host}/v1/topics/orders/raw`, { method: "POST", body: "x", headers: { origin } });
  for (const host of ["evil.example:8080", "log.example.evil", "10.0.0.5.evil.example"]) {
    await expectProblem(write(host, `http://${host}`), 403, "forbidden_origin");
  }
  await expectProblem(write("10.0.0.5:8080", "http://evil.example:8080"), 403, "forbidden_origin");
  assert.equal(broker.topics.size, 0);
  for (const host of ["10.0.0.5:8080", "[fd00::5]:8080", "localhost:8080", "kafka.example:8080", "log.example"]) {
    assert.equal((await write(host, `http://${host}`)).status, 200, host);
  }
  // Cross-site writes from browsers always carry Origin. Without it, any host is allowed, such as an internal DNS name.
  assert.equal((await call("http://broker:8080/livez")).status, 200);
});

test("Origin check allows httpName even if a proxy rewrites the Host header", async () => {
  const { call } = testApp({ isLoopback: true, httpName: "Log.Example" });
  for (const host of ["log.example", "127.0.0.1:8080"]) {
    for (const origin of ["https://log.example", "http://log.example"]) {
      assert.equal((await call(`http://${host}/livez`, { headers: { origin } })).status, 200, `${host} ${origin}`);
    }
    const foreign = call(`http://${host}/livez`, { headers: { origin: "https://log.example:444" } });
    await expectProblem(foreign, 403, "forbidden_origin");
  }
  const withPort = testApp({ isLoopback: true, httpName: "log.example:8443" });
  const origin = "https://log.example:8443";
  assert.equal((await withPort.call("http://127.0.0.1:8080/livez", { headers: { origin } })).status, 200);
  await expectProblem(
    withPort.call("/livez", { headers: { origin: "https://log.example" } }),
    403,
    "forbidden_origin",
  );
});

test("createHttpApp() rejects a malformed CORS origin or httpName", () => {
  for (const origin of ["https://app.example/", "app.example", "https://a.example,https://b.example", ""]) {
    assert.throws(() => testApp({ corsOrigins: [origin] }), /is not a web origin: expected https:/, origin);
  }
  for (const httpName of ["https://log.example", "log.example/", "a b", ""]) {
    assert.throws(() => testApp({ httpName }), /is not HOST or HOST:PORT/, httpName);
  }
});

test("HEAD returns the Content-Length of the corresponding GET", async () => {
  const { call, broker } = testApp();
  await broker.createTopic("orders");
  for (const path of ["/v1/topics", "/v1/topics/orders", "/metrics", "/openapi.json", "/nope"]) {
    const [get, head] = [await call(path), await call(path, { method: "HEAD" })];
    const length = (await get.arrayBuffer()).byteLength;
    // A problem body includes the request id, whose length may differ between the two requests.
    if (path !== "/nope") assert.equal(head.headers.get("content-length"), String(length), path);
    assert.ok(Number(head.headers.get("content-length")) > 0);
    assert.equal(head.body, null);
    assert.equal(head.status, get.status);
  }
});

test("HTTP app ignores a trailing slash", async () => {
  const { call } = testApp();
  assert.equal((await call("/v1/topics/keys/", { method: "PUT" })).status, 201);
  for (const path of ["/v1/topics/", "/v1/topics/keys/", "/livez/", "/v1/topics/keys/partitions/0/records/?limit=1"]) {
    assert.equal((await call(path)).status, 200, path);
  }
  for (const path of ["/v1/topics//", "/nope/"]) await expectProblem(call(path), 404, "unknown_route");
  await expectProblem(call("/v1/limits/", { method: "DELETE" }), 405, "method_not_allowed");
});

test("HTTP app compresses a large response according to Accept-Encoding", async () => {
  const { call } = testApp();
  const { compression } = currentPlatform({ memory: true });
  const plain = new Uint8Array(await (await call("/openapi.json")).arrayBuffer());
  const get = (encoding: string, path = "/openapi.json") => call(path, { headers: { "accept-encoding": encoding } });
  for (
    const [acceptEncoding, codec] of [["gzip, deflate, br", "gzip"], ["gzip, br, zstd", "zstd"], [
      "zstd;q=0,GZIP",
      "gzip",
    ]] as const
  ) {
    const response = await get(acceptEncoding);
    assert.equal(response.headers.get("content-encoding"), codec);
    assert.equal(response.headers.get("vary"), "accept-encoding");
    const bytes = new Uint8Array(await response.arrayBuffer());
    assert.ok(bytes.length < plain.length / 3);
    assert.deepEqual(await compression.decompress(codec, bytes, plain.length), plain);
  }
  for (const acceptEncoding of ["", "identity", "br", "gzip;q=0"]) {
    const response = await get(acceptEncoding);
    assert.equal(response.headers.get("content-encoding"), null, acceptEncoding);
    assert.equal(response.headers.get("vary"), "accept-encoding");
  }
  assert.equal((await get("gzip", "/livez")).headers.get("content-encoding"), null);
});

test("responses are sent uncompressed, and queue no more work, while compression hangs", async () => {
  const { compression } = currentPlatform({ memory: true });
  const [started, hung] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let calls = 0;
  const compress: typeof compression.compress = async (...args) => {
    started.resolve();
    if (++calls === 1) await hung.promise;
    return await compression.compress(...args);
  };
  const { call, clock } = testApp({ compression: Object.assign(Object.create(compression), { compress }) });
  const encoding = async () =>
    (await call("/openapi.json", { headers: { "accept-encoding": "gzip" } })).headers.get("content-encoding");
  const first = encoding();
  await started.promise;
  clock.advance(LIMITS.httpOptionalWorkMsMax);
  assert.deepEqual([await first, await encoding(), calls], [null, null, 1]);
  hung.resolve();
  while (await encoding() === null) await compression.compress("gzip", new Uint8Array(1));
});

test("If-None-Match matches the weak ETag of a compressed response", async () => {
  const { call, post } = testApp();
  await post("/v1/topics/orders/records", [{ value: "a".repeat(5_000) }, { value: "b" }]);
  const path = "/v1/topics/orders/partitions/0/records?from=0&to=1";
  const response = await call(path, { headers: { "accept-encoding": "gzip" } });
  assert.equal(response.headers.get("content-encoding"), "gzip");
  const etag = response.headers.get("etag")!;
  assert.match(etag, /^W\/"/);
  assert.equal((await call(path, { headers: { "accept-encoding": "gzip", "if-none-match": etag } })).status, 304);
});
