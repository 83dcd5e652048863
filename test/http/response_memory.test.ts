import assert from "node:assert/strict";
import { test } from "node:test";
import { ResponseMemory } from "../../src/http/response_memory.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { startTestBroker } from "../server/any_node.ts";
import { currentPlatform } from "../adapters/current.ts";
import { RawClient } from "../conformance/raw_client.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { expectProblem, ManualClock, settle, testApp } from "./test_app.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
const FIRST = "/v1/topics/orders/partitions/0/records";

function memory(bytesMax: number, shared = { leftBytes: Infinity, changes: 0 }) {
  return new ResponseMemory({
    clock: new ManualClock(),
    bytesMax,
    stallMsMax: 5_000,
    shared: {
      get leftBytes() {
        return shared.leftBytes;
      },
      change: (bytes) => void (shared.changes += bytes),
    },
  });
}

test("ResponseMemory halves successive large grants, gives normal reads the rest, and always grants a minimum", () => {
  const budget = memory(16 * MIB);
  assert.deepEqual([budget.reserve(50 * MIB), budget.reserve(50 * MIB), budget.reserve(50 * MIB)], [
    4 * MIB,
    2 * MIB,
    MIB,
  ]);
  let ordinary = 0;
  while (budget.reserve(50 * MIB) === MIB) ordinary += 1;
  assert.equal(ordinary, 9);
  assert.equal(budget.reserve(50 * MIB), 32 * KIB);
  assert.equal(budget.reserve(10), 10);
  budget.release(budget.heldBytes);
  assert.equal(budget.reserve(50 * MIB), 4 * MIB);
});

test("ResponseMemory charges the budget shared by all listeners, and grants less when that is low", () => {
  const shared = { leftBytes: 100 * KIB, changes: 0 };
  const budget = memory(16 * MIB, shared);
  assert.equal(budget.reserve(MIB), 100 * KIB);
  budget.hold(5);
  assert.equal(shared.changes, 100 * KIB + 5);
  budget.release(100 * KIB);
  assert.equal(shared.changes, 5);
});

test("ResponseMemory limits an oversized record to half of the budget and never gives it the last bytes", () => {
  const budget = memory(16 * MIB);
  budget.ensureCapacityFor(8 * MIB);
  assert.throws(
    () => budget.ensureCapacityFor(8 * MIB + 1),
    /unread responses hold 0 bytes \(limit 16777216\)/,
  );
  budget.hold(15 * MIB);
  budget.ensureCapacityFor(MIB);
  assert.throws(() => budget.ensureCapacityFor(MIB + 1), { code: "overloaded" });
  budget.hold(MIB);
  budget.ensureCapacityFor(32 * KIB);
  assert.throws(() => budget.ensureCapacityFor(32 * KIB + 1), { code: "overloaded" });
});

test("ResponseMemory queues a large read while 16 MiB are being read, then grants it the normal size", async () => {
  const budget = memory(128 * MIB);
  budget.reserve(16 * MIB - 1);
  assert.equal(budget.waitForCapacity(50 * MIB), null);
  budget.reserve(1);
  assert.equal(budget.waitForCapacity(50 * MIB, () => true), null);
  assert.equal(await budget.waitForCapacity(50 * MIB)!.result, MIB);
});

const RECORD_BYTES = 2 * MIB;
const largeRecord = () =>
  buildRecordBatch([{ key: null, value: new Uint8Array(RECORD_BYTES).fill(0x61), headers: [] }], { nowMs: 1 });

/** Creates an app whose response memory fits only one response with a large record. */
async function lowMemoryApp() {
  const app = testApp({ limits: { httpResponsesBytesMax: 8 * MIB, httpResponseStallMsMax: 5_000 } });
  await app.broker.createTopic("orders", { partitions: 1 });
  app.broker.append("orders", 0, largeRecord());
  const heldBytes = async () => {
    const metrics = await (await app.call("/metrics")).text();
    return Number(/^sentinel_http_response_buffer_bytes (.*)$/m.exec(metrics)![1]);
  };
  return { ...app, heldBytes };
}

test("response memory is held until the client reads the response or disconnects", async () => {
  const { call, heldBytes } = await lowMemoryApp();
  const slow = await call(FIRST);
  const reader = slow.body!.getReader();
  assert.ok((await reader.read()).value!.length <= 256 * KIB);
  assert.equal(await heldBytes(), Number(slow.headers.get("content-length")));
  await expectProblem(call(FIRST), 429, "overloaded");
  await reader.cancel();
  assert.equal(await heldBytes(), 0);
  assert.equal((await (await call(FIRST)).json()).records[0].value.length, RECORD_BYTES);
  assert.equal((await call(FIRST, { method: "HEAD" })).status, 200);
  assert.equal(await heldBytes(), 0);
});

test("response memory aborts a stalled client only after the stall timeout and when the memory is needed", async () => {
  const { call, clock, heldBytes } = await lowMemoryApp();
  const slow = (await call(FIRST)).body!.getReader();
  await slow.read();
  clock.advance(4_999);
  await expectProblem(call(FIRST), 429, "overloaded");
  await slow.read();
  clock.advance(4_999);
  await expectProblem(call(FIRST), 429, "overloaded");
  clock.advance(1);
  assert.ok(await heldBytes() > RECORD_BYTES);
  assert.equal((await (await call(FIRST)).json()).records[0].value.length, RECORD_BYTES);
  assert.equal(await heldBytes(), 0);
  await assert.rejects(slow.read(), /the client stopped reading and the response memory limit was reached/);
});

test("response memory also limits key lookups", async () => {
  const { broker, call } = await lowMemoryApp();
  const record = { offset: 0, timestamp: 1, key: null, value: new Uint8Array(RECORD_BYTES), headers: [] };
  broker.lookUp = () => ({ topicId: "id", partition: 0, highWatermark: 1, record });
  const slow = (await call("/v1/topics/users/keys/u1")).body!.getReader();
  await slow.read();
  await expectProblem(call("/v1/topics/users/keys/u1"), 429, "overloaded");
  await slow.cancel();
  assert.equal((await call("/v1/topics/users/keys/u1")).status, 200);
});

test("stream waits until response memory is available for its next record, and skips nothing", async () => {
  const { broker, call, clock, heldBytes } = await lowMemoryApp();
  const events = (await call(`${FIRST}?from=latest`, { headers: { accept: "text/event-stream" } })).body!.getReader();
  assert.match(new TextDecoder().decode((await events.read()).value), /^event: ping/);
  const slow = (await call(FIRST)).body!.getReader();
  await slow.read();
  broker.append("orders", 0, largeRecord());
  const next = events.read();
  await settle();
  const fetch = broker.fetch.bind(broker);
  let reads = 0;
  broker.fetch = (request) => {
    reads += 1;
    return fetch(request);
  };
  clock.advance(1_000);
  await settle();
  assert.equal(reads, 0, "the record must not be re-read until memory is available");
  await slow.cancel();
  assert.equal(await heldBytes(), 0);
  clock.advance(1_000);
  assert.match(new TextDecoder().decode((await next).value), /^event: records\nid: .*\ndata: .*"offset":1,/);
  assert.ok(await heldBytes() > RECORD_BYTES);
  await events.cancel();
  assert.equal(await heldBytes(), 0);
});

test(
  "response memory is held for unread responses on real sockets, and released on disconnect",
  { timeout: HANG_MS_MAX },
  async () => {
    await using broker = await startTestBroker(currentPlatform({ memory: true }));
    const body = JSON.stringify({ value: "x".repeat(900_000) });
    const headers = { "content-type": "application/json" };
    for (let count = 0; count < 10; count++) {
      const response = await fetch(`${broker.http}/v1/topics/orders/records`, { method: "POST", headers, body });
      assert.equal(response.status, 200, await response.text());
    }
    const heldBytes = async () => {
      const metrics = await (await fetch(`${broker.http}/metrics`)).text();
      return Number(/^sentinel_http_response_buffer_bytes (.*)$/m.exec(metrics)![1]);
    };
    const clients = Array.from({ length: 3 }, () => new RawClient(Number(new URL(broker.http).port)));
    for (const [at, client] of clients.entries()) {
      const accept = ["application/json", "application/x-ndjson", "application/cbor"][at % 3];
      client.pause();
      client.send(`GET ${FIRST}?maxBytes=52428800&limit=1000 HTTP/1.1\r\nHost: localhost\r\nAccept: ${accept}\r\n\r\n`);
      // Each 9 MB response exceeds the socket buffers. Send the requests sequentially, because concurrent reads get
      // smaller grants.
      while (Math.floor(await heldBytes() / 1e6) !== 9 * (at + 1)) {
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    }
    const page = await (await fetch(broker.http + FIRST)).json();
    assert.equal(page.records[0].value.length, 900_000);
    for (const client of clients) client.end();
    while (await heldBytes() > 0) await new Promise((resolve) => setTimeout(resolve, 20));
  },
);
