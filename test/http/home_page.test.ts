import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { LIMITS } from "../../src/base/limits.ts";
import { cborOf, expectProblem, testApp } from "./test_app.ts";

const BROWSER = {
  accept: "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
  "accept-encoding": "gzip",
};
const DASHBOARD_BYTES_MAX = 60_000;

const bytesOf = async (response: Response) => new Uint8Array(await response.arrayBuffer());

test("GET / serves browsers the dashboard as a single document under 60 kB", async () => {
  const { call } = testApp();
  const packed = await call("/", { headers: BROWSER });
  assert.equal(packed.status, 200);
  assert.equal(packed.headers.get("content-type"), "text/html; charset=utf-8");
  assert.equal(packed.headers.get("content-encoding"), "gzip");
  const bytes = await bytesOf(packed);
  assert.ok(bytes.length < DASHBOARD_BYTES_MAX, `${bytes.length} bytes`);
  const plain = await call("/", { headers: { ...BROWSER, "accept-encoding": "br" } });
  assert.equal(plain.headers.get("content-encoding"), null);
  const html = await bytesOf(plain);
  assert.deepEqual(html, new Uint8Array(gunzipSync(bytes)));
  assert.ok(html.length < LIMITS.dashboardBytesMax);
  assert.equal(plain.headers.get("content-length"), String(html.length));
});

test("GET / returns 304 if the browser's cached dashboard is current", async () => {
  const { call } = testApp();
  const first = await call("/", { headers: BROWSER });
  assert.equal(first.headers.get("cache-control"), "no-cache");
  const etag = first.headers.get("etag")!;
  const second = await call("/", { headers: { ...BROWSER, "if-none-match": etag } });
  assert.equal(second.status, 304);
  const plain = { ...BROWSER, "accept-encoding": "identity", "if-none-match": etag };
  assert.equal((await call("/", { headers: plain })).status, 200);
});

test("dashboard CSP allows only its own script and style, and connections to its own broker", async () => {
  const { call } = testApp();
  const response = await call("/", { headers: BROWSER });
  const html = gunzipSync(await bytesOf(response)).toString();
  const hashOf = (name: string): string => {
    const [match, ...others] = [...html.matchAll(new RegExp(`<${name}[^>]*>([^]*?)</${name}>`, "g"))];
    assert.equal(others.length, 0, `expected exactly one ${name} element`);
    return createHash("sha256").update(match![1]!).digest("base64");
  };
  assert.equal(
    response.headers.get("content-security-policy"),
    `default-src 'none'; script-src 'sha256-${hashOf("script")}'; style-src 'sha256-${hashOf("style")}'; ` +
      "connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
      "require-trusted-types-for 'script'; trusted-types 'none'",
  );
  assert.equal(response.headers.get("x-content-type-options"), "nosniff");
});

test("GET / returns a JSON or CBOR summary to non-browser clients", async () => {
  const { broker, call, post } = testApp();
  await broker.createTopic("orders", { partitions: 2 });
  await post("/v1/topics/orders/records", { value: "a" });
  const expected = {
    http: "http://localhost:8080",
    kafka: "127.0.0.1:9092",
    topics: [{ name: "orders", partitions: 2, records: 1, end: 1, unhealthy: 0, underReplicated: 0 }],
    topicCount: 1,
  };
  const any = await (await call("/", { headers: { accept: "*/*" } })).json();
  const json = await (await call("/", { headers: { accept: "application/json" } })).json();
  const cbor = await cborOf(await call("/", { headers: { accept: "application/cbor" } }));
  for (const home of [any, json, cbor]) {
    assert.ok(home.topics[0].bytes > 0);
    delete home.topics[0].bytes;
    delete home.topics[0].topicId;
    assert.deepEqual(home, expected);
  }
  await expectProblem(call("/", { method: "POST" }), 405, "method_not_allowed");
});

test("GET / lists at most httpHomeTopicsMax topics and reports the total count", async () => {
  const { broker, json } = testApp();
  for (let count = 0; count <= LIMITS.httpHomeTopicsMax; count++) await broker.createTopic(`topic-${count}`);
  const { topics, topicCount } = await json("/");
  assert.equal(topics.length, LIMITS.httpHomeTopicsMax);
  assert.equal(topicCount, LIMITS.httpHomeTopicsMax + 1);
});
