/** Verifies the HTTP client with what ordinary code passes to it, and in the environments where such code runs. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { runInNewContext } from "node:vm";
import { isBytes } from "../../../src/bytes/is_bytes.ts";
import type { RecordInput } from "../../../src/client/http/client_interface.ts";
import { CODECS, collect, startBroker, testClient } from "./client_fixture.ts";

// Starting a cluster for each test would be slow, so the tests share a broker and use different topics.
const broker = await startBroker();
after(() => broker.stop());

const NOWHERE = "http://broker.invalid";

test("produce resolves an empty list without a request, and rejects unknown record fields", async () => {
  const { log, requests } = testClient(NOWHERE);
  assert.deepEqual(await log.produce("orders", []), []);
  for (const record of [{ value: 1, keys: "u1" }, { value: 1, delayMs: 5 }, "text", null]) {
    await assert.rejects(log.produce("orders", record as RecordInput), { code: "invalid_record" });
  }
  assert.deepEqual(requests, []);
});

test("transport calls fetch without a receiver, and disables caching", async () => {
  const calls: unknown[] = [];
  function send(this: unknown, _url: string, init: RequestInit): Promise<Response> {
    calls.push([this, (init as { cache?: string }).cache]);
    return Promise.resolve(Response.json({ records: [], cursor: "c" }));
  }
  await testClient(NOWHERE, { fetch: send }).log.read("orders");
  assert.deepEqual(calls, [[undefined, "no-store"]]);
});

test("transport does not retry local errors, but retries the network errors of every runtime", async () => {
  const failingWith = (error: Error) => testClient(NOWHERE, { retryForMs: 0, fetch: () => Promise.reject(error) }).log;
  const local = [
    new TypeError("Illegal invocation"),
    new TypeError("env.BROKER.fetch is not a function"),
    new ReferenceError("agent is not defined"),
    new Error("Too many subrequests."),
    Object.assign(new Error("Dynamic server usage"), { digest: "DYNAMIC_SERVER_USAGE" }),
  ];
  for (const error of local) await assert.rejects(failingWith(error).read("t"), (thrown) => thrown === error);
  for (
    const error of [new TypeError("fetch failed"), new TypeError("Load failed"), new Error("Network connection lost.")]
  ) {
    await assert.rejects(failingWith(error).read("t"), { code: "unreachable", retryable: true });
  }
});

test("produce does not retry an idempotency key that cannot be sent", async () => {
  const { log } = testClient(broker.http, { onRetry: () => assert.fail("retried") });
  for (const idempotencyKey of ["注文-1", "two\nlines"]) {
    await assert.rejects(log.produce("orders", { value: 1 }, { idempotencyKey }), { code: "invalid_parameter" });
  }
});

test("HttpClient constructor rejects a URL that fetch cannot use", () => {
  for (const url of ["localhost:8080", "http://user:secret@broker"]) {
    assert.throws(() => testClient(url), { code: "invalid_parameter" });
  }
});

test("consume waits for a missing topic and misses none of its records", async () => {
  for (const stream of [false, true]) {
    const topic = `late-${stream}`;
    const missed = Promise.withResolvers<void>();
    const { log, assertNoTimers } = testClient(broker.http, {
      async fetch(url, init) {
        const response = await fetch(url, init);
        if (response.status === 404) missed.resolve();
        return response;
      },
    });
    const reading = collect(log.consume(topic, { from: "latest", stream }), 1);
    await missed.promise;
    await log.produce(topic, { value: "first" });
    assert.equal((await reading)[0]!.text(), "first");
    assertNoTimers();
  }
});

test("consume fails for a missing topic if it does not follow, or if the topic was deleted", async () => {
  const { log } = testClient(broker.http);
  await log.produce("deleted", { value: 1 });
  const { cursor } = await log.read("deleted", { waitSeconds: 59.5 });
  await log.topics.delete("deleted");
  await assert.rejects(collect(log.consume("deleted", { follow: false })), { code: "unknown_topic" });
  await assert.rejects(collect(log.consume("deleted", { cursor })), { code: "unknown_topic" });
});

for (const [name, codec] of Object.entries(CODECS)) {
  test(`${name}: topic round-trips every JSON value, including strings`, async () => {
    const { log } = testClient(broker.http, {}, codec);
    await log.topics.create(`values-${name}`, { config: { "cleanup.policy": "compact" } });
    const topic = log.topic(`values-${name}`);
    const values = ["text", "123", "", 123, false, { a: [1] }, null];
    await topic.produce(values.map((value, at) => ({ key: `k${at}`, value })));
    assert.deepEqual((await topic.read()).records.map((record) => record.json()), values);
    await topic.table().set("k0", "true");
    assert.equal((await topic.table().get("k0"))?.json(), "true");
    await assert.rejects(topic.produce({ key: "k", value: new Uint8Array(1) }), { code: "invalid_record" });
  });

  test(`${name}: produce stores the first record with a dedupId, and reports the others`, async () => {
    const { log } = testClient(broker.http, {}, codec);
    assert.deepEqual(await log.produce(`events-${name}`, { value: 1, dedupId: "注文 1" }), { partition: 0, offset: 0 });
    const repeat = await log.produce(`events-${name}`, { value: 2, dedupId: "注文 1" });
    assert.deepEqual(repeat, { partition: 0, offset: 0, duplicate: true });
    await assert.rejects(log.produce(`events-${name}`, { value: 3, dedupId: "" }), { code: "invalid_record" });
  });

  test(`${name}: produce sends a value above the body limit if its topic allows it`, async () => {
    const { log } = testClient(broker.http, {}, codec);
    await log.topics.create(`photos-${name}`, { config: { "max.message.bytes": "4300000" } });
    const value = new Uint8Array(4_250_000).fill(200);
    assert.deepEqual(await log.produce(`photos-${name}`, { key: "p1", value }), { partition: 0, offset: 0 });
  });

  test(`${name}: a record has headers.get, can be a response body, and can be produced again`, async () => {
    const { log } = testClient(broker.http, {}, codec);
    await log.produce(`orders-${name}`, [{ value: "a", headers: [["h", "1"], ["h", "2"], ["n", null]] }, {
      value: "b",
    }]);
    const [first, second] = (await log.read(`orders-${name}`)).records;
    assert.deepEqual(["h", "n", "H"].map((header) => first!.headers.get(header)), ["2", null, undefined]);
    assert.equal(second!.headers.get("h"), undefined);
    assert.equal(await new Response(first!.bytes()).text(), "a");
    assert.deepEqual(await log.produce(`copies-${name}`, first!), { partition: 0, offset: 0 });
  });
}

test("isBytes recognizes a Uint8Array of another realm, and no other view", () => {
  const values = [runInNewContext("new Uint8Array(1)"), new Uint8Array(1), new Int8Array(1), [1], null];
  assert.deepEqual(values.map(isBytes), [true, true, false, false, false]);
});
