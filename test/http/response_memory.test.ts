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

test("large answers get half of what is left of one half, ordinary ones all that is left, everybody a little", () => {
  const answers = memory(16 * MIB);
  assert.deepEqual([answers.handleFrame(50 * MIB), answers.handleFrame(50 * MIB), answers.handleFrame(50 * MIB)], [
    4 * MIB,
    2 * MIB,
    MIB,
  ]);
  let ordinary = 0;
  while (answers.handleFrame(50 * MIB) === MIB) ordinary += 1;
  assert.equal(ordinary, 9);
  assert.equal(answers.handleFrame(50 * MIB), 32 * KIB);
  assert.equal(answers.handleFrame(10), 10);
  answers.giveBack(answers.heldBytes);
  assert.equal(answers.handleFrame(50 * MIB), 4 * MIB);
});

test("answers count in the memory that listeners share, and shrink when others fill it", () => {
  const shared = { leftBytes: 100 * KIB, changes: 0 };
  const answers = memory(16 * MIB, shared);
  assert.equal(answers.handleFrame(MIB), 100 * KIB);
  answers.hold(5);
  assert.equal(shared.changes, 100 * KIB + 5);
  answers.giveBack(100 * KIB);
  assert.equal(shared.changes, 5);
});

test("a record above the ordinary size has half of the room, and never the last of it", () => {
  const answers = memory(16 * MIB);
  answers.ensureCapacityFor(8 * MIB);
  assert.throws(
    () => answers.ensureCapacityFor(8 * MIB + 1),
    /other callers have not taken 0 bytes .* limit is 16777216/,
  );
  answers.hold(15 * MIB);
  answers.ensureCapacityFor(MIB);
  assert.throws(() => answers.ensureCapacityFor(MIB + 1), { code: "overloaded" });
  answers.hold(MIB);
  answers.ensureCapacityFor(32 * KIB);
  assert.throws(() => answers.ensureCapacityFor(32 * KIB + 1), { code: "overloaded" });
});

test("while 16 MiB are being read, the next large read waits its turn and gets an ordinary size", async () => {
  const answers = memory(128 * MIB);
  answers.handleFrame(16 * MIB - 1);
  assert.equal(answers.awaitRoom(50 * MIB), null);
  answers.handleFrame(1);
  assert.equal(answers.awaitRoom(50 * MIB, () => true), null);
  assert.equal(await answers.awaitRoom(50 * MIB)!.result, MIB);
});

const RECORD_BYTES = 2 * MIB;
const largeRecord = () =>
  buildRecordBatch([{ key: null, value: new Uint8Array(RECORD_BYTES).fill(0x61), headers: [] }], { nowMs: 1 });

/** Its memory has room for one answer with a large record. */
async function narrowApp() {
  const app = testApp({ limits: { httpResponsesBytesMax: 8 * MIB, httpResponseStallMsMax: 5_000 } });
  await app.broker.createTopic("orders", { partitions: 1 });
  app.broker.append("orders", 0, largeRecord());
  const heldBytes = async () => {
    const metrics = await (await app.call("/metrics")).text();
    return Number(/^sentinel_http_response_buffer_bytes (.*)$/m.exec(metrics)![1]);
  };
  return { ...app, heldBytes };
}

test("an answer counts until it is taken, or its caller leaves", async () => {
  const { call, heldBytes } = await narrowApp();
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

test("a caller who takes nothing for long is cut when others need the room, not before", async () => {
  const { call, clock, heldBytes } = await narrowApp();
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
  await assert.rejects(slow.read(), /others needed its memory/);
});

test("a record that is looked up by its key needs room, too", async () => {
  const { broker, call } = await narrowApp();
  const record = { offset: 0, timestamp: 1, key: null, value: new Uint8Array(RECORD_BYTES), headers: [] };
  broker.lookUp = () => ({ topicId: "id", partition: 0, highWatermark: 1, record });
  const slow = (await call("/v1/topics/users/keys/u1")).body!.getReader();
  await slow.read();
  await expectProblem(call("/v1/topics/users/keys/u1"), 429, "overloaded");
  await slow.cancel();
  assert.equal((await call("/v1/topics/users/keys/u1")).status, 200);
});

test("a stream waits for the room that its next record needs, and loses nothing", async () => {
  const { broker, call, clock, heldBytes } = await narrowApp();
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
  assert.equal(reads, 0, "the record is not read again while there is no room for it");
  await slow.cancel();
  assert.equal(await heldBytes(), 0);
  clock.advance(1_000);
  assert.match(new TextDecoder().decode((await next).value), /^event: records\nid: .*\ndata: .*"offset":1,/);
  assert.ok(await heldBytes() > RECORD_BYTES);
  await events.cancel();
  assert.equal(await heldBytes(), 0);
});

test(
  "over sockets, what callers do not take is held, and goes with them",
  { timeout: HANG_MS_MAX },
  async () => {
    await using broker = await startTestBroker(currentPlatform({ memory: true }));
    const body = JSON.stringify({ value: "x".repeat(900_000) });
    const headers = { "content-type": "application/json" };
    for (let count = 0; count < 10; count++) {
      const answer = await fetch(`${broker.http}/v1/topics/orders/records`, { method: "POST", headers, body });
      assert.equal(answer.status, 200, await answer.text());
    }
    const heldBytes = async () => {
      const metrics = await (await fetch(`${broker.http}/metrics`)).text();
      return Number(/^sentinel_http_response_buffer_bytes (.*)$/m.exec(metrics)![1]);
    };
    const callers = Array.from({ length: 3 }, () => new RawClient(Number(new URL(broker.http).port)));
    for (const [at, caller] of callers.entries()) {
      const accept = ["application/json", "application/x-ndjson", "application/cbor"][at % 3];
      caller.pause();
      caller.send(`GET ${FIRST}?maxBytes=52428800&limit=1000 HTTP/1.1\r\nHost: localhost\r\nAccept: ${accept}\r\n\r\n`);
      // 9 MB each: more than the sockets' buffers take. One after another, since reads at the same time get less.
      while (Math.floor(await heldBytes() / 1e6) !== 9 * (at + 1)) {
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    }
    const page = await (await fetch(broker.http + FIRST)).json();
    assert.equal(page.records[0].value.length, 900_000);
    for (const caller of callers) caller.end();
    while (await heldBytes() > 0) await new Promise((resolve) => setTimeout(resolve, 20));
  },
);
