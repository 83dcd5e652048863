import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestBroker } from "../server/any_node.ts";
import { currentPlatform } from "../adapters/current.ts";
import { testApp } from "./test_app.ts";

const OCTETS = { headers: { accept: "application/octet-stream" } };

test("GET records with Accept: application/octet-stream returns one record's raw value", async () => {
  const { call, post } = testApp();
  const photo = new Uint8Array(5_000).map((_, at) => at * 7);
  await call("/v1/topics/photos/raw", { method: "POST", body: photo, headers: { "content-type": "text/html" } });
  await post("/v1/topics/photos/records", { value: null });
  const path = "/v1/topics/photos/partitions/0/records";
  for (const start of [`${path}?from=0`, "/v1/topics/photos/records"]) {
    const response = await call(start, { headers: { ...OCTETS.headers, "accept-encoding": "gzip" } });
    assert.equal(response.headers.get("content-type"), "application/octet-stream");
    assert.equal(response.headers.get("content-encoding"), null);
    assert.deepEqual(["partition", "offset"].map((name) => response.headers.get(`log-${name}`)), ["0", "0"]);
    assert.deepEqual(new Uint8Array(await response.arrayBuffer()), photo);
    const tombstone = await call(`${start.split("?")[0]}?cursor=${response.headers.get("log-cursor")}`, OCTETS);
    assert.deepEqual([tombstone.status, tombstone.headers.get("log-offset")], [204, "1"]);
    const nothing = await call(`${start.split("?")[0]}?cursor=${tombstone.headers.get("log-cursor")}`, OCTETS);
    assert.deepEqual([nothing.status, nothing.headers.get("log-offset")], [204, null]);
  }
  assert.equal((await call(path, { method: "HEAD", ...OCTETS })).headers.get("content-length"), "5000");
  const missing = await call("/v1/topics/none/records", OCTETS);
  assert.deepEqual([missing.status, missing.headers.get("content-type")], [404, "application/problem+json"]);
});

test("key lookup returns the latest raw value with a distinct ETag", async () => {
  await using broker = await startTestBroker(currentPlatform({ memory: true }), {});
  const topic = `${broker.http}/v1/topics/users`;
  const headers = { "content-type": "application/json" };
  const config = JSON.stringify({ config: { "cleanup.policy": "compact" } });
  assert.equal((await fetch(topic, { method: "PUT", headers, body: config })).status, 201);
  const body = JSON.stringify({ key: "u1", value: { total: 9 } });
  assert.equal((await fetch(`${topic}/records`, { method: "POST", headers, body })).status, 200);
  const found = await fetch(`${topic}/keys/u1`, OCTETS);
  assert.equal(await found.text(), '{"total":9}');
  const etag = found.headers.get("etag")!;
  assert.notEqual(etag, (await fetch(`${topic}/keys/u1`)).headers.get("etag"));
  const again = await fetch(`${topic}/keys/u1`, { headers: { ...OCTETS.headers, "if-none-match": etag } });
  assert.equal(again.status, 304);
  assert.equal((await fetch(`${topic}/keys/u2`, OCTETS)).status, 404);
});
