/** The client must store what it was given or report an error. It must never drop or alter data silently. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { ClientError } from "../../../src/client/http/client_error.ts";
import type { RecordInput } from "../../../src/client/http/client_interface.ts";
import { CODECS, collect, startBroker, testClient } from "./client_fixture.ts";

const hasCode = (code: string) => (thrown: unknown): boolean => thrown instanceof ClientError && thrown.code === code;
const hi = (): Uint8Array<ArrayBuffer> => new TextEncoder().encode("hi");

class PrivateState {
  readonly #total = 9;
  get total(): number {
    return this.#total;
  }
}

/** Values that `JSON.stringify` drops or replaces with `{}` or `null`, or that it cannot serialize. */
function lossyValues(): Record<string, unknown> {
  const circular: Record<string, unknown> = {};
  circular["self"] = circular;
  return {
    blob: new Blob(["hi"]),
    stream: new Response("hi").body,
    promise: Promise.resolve("hi"),
    thenable: { id: 1, then() {} },
    map: new Map([["a", 1]]),
    set: new Set([1]),
    error: new Error("hi"),
    regExp: /hi/,
    searchParams: new URLSearchParams("a=1"),
    iterable: { id: 1, *[Symbol.iterator]() {} },
    privateState: new PrivateState(),
    nan: NaN,
    infinity: Infinity,
    invalidDate: new Date(NaN),
    bigint: 1n,
    function: () => 1,
    symbol: Symbol("hi"),
    undefinedElement: [undefined],
    circular,
  };
}

for (const [name, codec] of Object.entries(CODECS)) {
  test(`${name}: produce stores every binary type as bytes in keys, values and headers`, async () => {
    await using broker = await startBroker();
    const { log } = testClient(broker.http, {}, codec);
    const padded = new TextEncoder().encode("<hi>");
    const inputs = [hi().buffer, new DataView(padded.buffer, 1, 2), runInNewContext("new Uint8Array([104, 105])")];
    await log.produce("bytes", inputs.map((bytes) => ({ key: bytes, value: bytes, headers: { bytes } })));
    const records = await collect(log.consume("bytes", { follow: false }));
    assert.deepEqual(
      records.map((record) => [record.key, record.text(), record.headers]),
      inputs.map(() => ["hi", "hi", [["bytes", "hi"]]]),
    );
  });

  test(`${name}: table.get returns a record that the caller may modify`, async () => {
    await using broker = await startBroker();
    const { log } = testClient(broker.http, {}, codec);
    await log.topics.create("users", { config: { "cleanup.policy": "compact" } });
    const table = log.table("users");
    await table.set("k", Uint8Array.of(255, 1));
    for (let count = 0; count < 3; count++) {
      const bytes = (await table.get("k"))!.bytes();
      assert.deepEqual([...bytes], [255, 1]);
      bytes.fill(9);
    }
  });

  test(`${name}: producer stores the other records of a batch when some name an unknown partition`, async () => {
    await using broker = await startBroker();
    const { log, requests } = testClient(broker.http, {}, codec);
    const producer = log.producer("orders");
    const sent = [0, 9, undefined, 8].map((partition) => producer.send({ value: "hi", partition }));
    const outcomes = await Promise.all(sent.map((each) => each.then(({ offset }) => offset, ({ code }) => code)));
    assert.deepEqual(outcomes, [0, "unknown_partition", 1, "unknown_partition"]);
    assert.equal(requests.length, 2);
  });

  test(`${name}: produce stores headers given as a Map or a Headers object`, async () => {
    await using broker = await startBroker();
    const { log } = testClient(broker.http, {}, codec);
    const inputs = [new Map([["trace", "abc"]]), new Headers({ trace: "abc" })];
    await log.produce("headers", inputs.map((headers) => ({ value: "hi", headers })));
    const records = await collect(log.consume("headers", { follow: false }));
    assert.deepEqual(records.map(({ headers }) => headers), [[["trace", "abc"]], [["trace", "abc"]]]);
  });

  test(`${name}: produce stores class instances, toJSON results and optional properties as JSON`, async () => {
    await using broker = await startBroker();
    const { log } = testClient(broker.http, {}, codec);
    class Order {
      total = 9;
    }
    class Options {
      declare note?: string;
    }
    const foreign = runInNewContext("({ list: [{}] })");
    const value = {
      order: new Order(),
      options: new Options(),
      url: new URL("http://a/"),
      absent: undefined,
      empty: {},
      none: null,
      foreign,
    };
    await log.produce("json", { value });
    assert.equal((await log.read("json")).records[0]!.text(), JSON.stringify(value));
  });

  test(`${name}: produce rejects a record that it cannot store faithfully, and sends nothing`, async () => {
    await using broker = await startBroker();
    const { log, requests } = testClient(broker.http, {}, codec);
    const detached = hi();
    structuredClone(detached.buffer, { transfer: [detached.buffer] });
    const records: Record<string, unknown> = {
      "nested bytes": { value: { photo: hi() } },
      "nested Buffer": { value: { photo: Buffer.from("hi") } },
      "nested ArrayBuffer": { value: { photo: hi().buffer } },
      "toJSON that returns null": { value: { toJSON: () => null } },
      "detached bytes": { value: detached },
      "lone surrogate in the value": { value: "\ud800" },
      "lone surrogate in the key": { key: "\ud800", value: "hi" },
      "lone surrogate in a header": { value: "hi", headers: { a: "\ud800" } },
      "NaN key": { key: NaN, value: "hi" },
      "function key": { key: () => "a", value: "hi" },
      "undefined header": { value: "hi", headers: { a: undefined } },
      "headers as a string": { value: "hi", headers: "abc" },
      "headers as a promise": { value: "hi", headers: Promise.resolve({ a: "1" }) },
      "header with two values": { value: "hi", headers: [["a", "1", "2"]] },
      "empty timestamp": { value: "hi", timestamp: "" },
    };
    for (const [kind, value] of Object.entries(lossyValues())) {
      records[kind] = { value };
      records[`nested ${kind}`] = { value: { list: [{ value }] } };
    }
    const accepted: string[] = [];
    for (const [kind, record] of Object.entries(records)) {
      const isRejected = await log.produce("lossy", record as RecordInput).then(() => false, hasCode("invalid_record"));
      if (!isRejected) accepted.push(kind);
    }
    assert.deepEqual(accepted, []);
    assert.deepEqual(requests, []);
  });

  test(`${name}: table keeps a row when set is given an invalid value, and finds binary keys`, async () => {
    await using broker = await startBroker();
    const { log } = testClient(broker.http, {}, codec);
    await log.topics.create("scores", { config: { "cleanup.policy": "compact" } });
    const scores = log.table("scores");
    await scores.set("hi", 5);
    for (const value of [NaN, new Date(NaN), undefined]) {
      await assert.rejects(scores.set("hi", value), hasCode("invalid_record"));
    }
    assert.equal((await scores.get(hi().buffer))?.json(), 5);
    await assert.rejects(scores.get(7 as never), hasCode("invalid_record"));
    await assert.rejects(log.table("plain").set(undefined as never, 1), hasCode("invalid_record"));
  });
}

test("topics.alter rejects a config value that JSON would turn into a reset to the default", async () => {
  await using broker = await startBroker();
  const { log } = testClient(broker.http);
  await log.topics.create("orders", { config: { "retention.ms": "-1" } });
  const config = { "retention.ms": Infinity as never };
  await assert.rejects(log.topics.alter("orders", { config }), hasCode("invalid_request"));
  assert.equal((await log.topics.get("orders"))!.config["retention.ms"], "-1");
});

test("producer.close reports a record that was rejected before it was queued", async () => {
  await using broker = await startBroker();
  const { log } = testClient(broker.http);

  const full = log.producer("orders", { bufferBytes: 1 });
  for (const value of ["queued", "dropped"]) full.send({ value });
  await assert.rejects(full.close(), hasCode("buffer_full"));

  const invalid = log.producer("orders");
  invalid.send({ value: undefined });
  await assert.rejects(invalid.close(), hasCode("invalid_record"));

  const aborted = log.producer("orders", { signal: AbortSignal.abort(new Error("cancelled")) });
  aborted.send({ value: "dropped" });
  await assert.rejects(aborted.close(), /cancelled/);
});

test("producer.close reports a failure even when a concurrent flush reports it too", async () => {
  await using broker = await startBroker();
  const producer = testClient(broker.http).log.producer("orders");
  producer.send({ value: "hi", partition: 99 });
  const results = await Promise.allSettled([producer.flush(), producer.close()]);
  assert.deepEqual(results.map(({ status }) => status), ["rejected", "rejected"]);
});

test("producer.send after close leaves its rejection unhandled, because no flush will report it", async () => {
  const producer = testClient("http://localhost:1").log.producer("orders");
  await producer.close();
  const original = Promise.prototype.catch;
  const handled = new Set<unknown>();
  Promise.prototype.catch = function (this: Promise<unknown>, handler) {
    handled.add(this);
    return original.call(this, handler);
  } as typeof original;
  const sent = producer.send({ value: "late" });
  Promise.prototype.catch = original;
  await assert.rejects(sent, hasCode("closed"));
  assert.equal(handled.has(sent), false);
});

test("producer.ready prevents buffer_full for concurrent senders", async () => {
  await using broker = await startBroker();
  const { log } = testClient(broker.http);
  const producer = log.producer("orders", { bufferBytes: 1 });
  await Promise.all(Array.from({ length: 5 }, async () => {
    for (let count = 0; count < 2; count++) {
      await producer.ready;
      producer.send({ value: "hi" });
    }
  }));
  await assert.rejects(producer.send({ value: "without ready" }), hasCode("buffer_full"));
  await assert.rejects(producer.close(), hasCode("buffer_full"));
  assert.equal((await log.read("orders")).records.length, 10);
});
