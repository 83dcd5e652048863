/** Verifies over real sockets that streams and cursors keep their position while the topic changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestBroker } from "../server/any_node.ts";
import { currentPlatform } from "../adapters/current.ts";
import { openBroker, produce, TEST_ENGINE } from "../broker/broker_fixture.ts";
import { type Json, testApp } from "./test_app.ts";

const TOPIC = "/v1/topics/orders";
const ALL = `${TOPIC}/records`;
const FIRST = `${TOPIC}/partitions/0/records`;
const EVENTS = "text/event-stream";
const NDJSON = "application/x-ndjson";

/** An HTTP client of a real broker. */
class TestClient implements AsyncDisposable {
  readonly #broker: Awaited<ReturnType<typeof startTestBroker>>;

  constructor(broker: Awaited<ReturnType<typeof startTestBroker>>) {
    this.#broker = broker;
  }

  static async open(): Promise<TestClient> {
    const platform = currentPlatform({ memory: true });
    return new TestClient(await startTestBroker(platform, { storageEngine: TEST_ENGINE }));
  }

  async send(method: string, path: string, body?: unknown): Promise<Json> {
    const response = await fetch(this.#broker.http + path, {
      method,
      ...(body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } }),
    });
    const text = await response.text();
    assert.ok(response.ok, text);
    return text === "" ? null : JSON.parse(text);
  }

  async produce(partition: number, ...values: string[]): Promise<void> {
    await this.send("POST", `${ALL}?partition=${partition}`, values.map((value) => ({ value })));
  }

  async values(path: string): Promise<string[]> {
    return (await this.send("GET", path)).records.map((record: Json) => record.value);
  }

  async listen(path: string, accept: string, lastEventId?: string): Promise<OpenStream> {
    const stop = new AbortController();
    const headers = { accept, ...(lastEventId === undefined ? {} : { "last-event-id": lastEventId }) };
    return new OpenStream(await fetch(this.#broker.http + path, { headers, signal: stop.signal }), stop);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#broker.stop();
  }
}

/** An open response stream that accumulates the text received so far. */
class OpenStream {
  text = "";
  readonly #stop: AbortController;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;

  constructor(response: Response, stop: AbortController) {
    assert.equal(response.status, 200);
    this.#stop = stop;
    this.#reader = response.body!.getReader();
  }

  /** Reads until `pattern` matches, and returns its first capture group. */
  async until(pattern: RegExp): Promise<string> {
    for (let found = pattern.exec(this.text);; found = pattern.exec(this.text)) {
      if (found !== null) return found[1] ?? "";
      const { value, done } = await this.#reader.read();
      assert.ok(!done, `the stream ended without ${pattern}: ${this.text}`);
      this.text += new TextDecoder().decode(value);
    }
  }

  disconnect(): void {
    this.#stop.abort();
  }
}

test("event stream from latest misses no records when it reconnects before its first record", async () => {
  await using client = await TestClient.open();
  await client.produce(0, "old");
  const first = await client.listen(`${ALL}?from=latest`, EVENTS);
  const id = await first.until(/^id: (.+)$/m);
  first.disconnect();
  await client.produce(0, "meanwhile");
  const second = await client.listen(`${ALL}?from=latest`, EVENTS, id);
  assert.equal(await second.until(/"value":"([^"]*)"/), "meanwhile");
  second.disconnect();
});

for (const accept of [EVENTS, NDJSON, "application/cbor-seq"]) {
  test(`${accept} stream sends its first bytes immediately on an idle topic`, async () => {
    await using client = await TestClient.open();
    await client.send("PUT", TOPIC, { partitions: 1 });
    const stream = await client.listen(ALL, accept);
    await stream.until(/^[^]/);
    stream.disconnect();
  });
}

for (const accept of [EVENTS, NDJSON]) {
  test(`${accept} stream reads a newly added partition from its first record`, async () => {
    await using client = await TestClient.open();
    await client.send("PUT", TOPIC, { partitions: 1 });
    const stream = await client.listen(`${ALL}?from=latest`, accept);
    await stream.until(/^[^]/);
    await client.send("PATCH", TOPIC, { partitions: 2 });
    await client.produce(1, "first of 1");
    await stream.until(/first of 1/);
    await client.produce(0, "first of 0");
    await stream.until(/first of 0/);
    stream.disconnect();
  });
}

test("cursor reads a partition added after it was issued from the first record, even with from=latest", async () => {
  await using client = await TestClient.open();
  await client.send("PUT", TOPIC, { partitions: 1 });
  const { cursor } = await client.send("GET", `${ALL}?from=latest`);
  const poll = client.values(`${ALL}?cursor=${cursor}&wait=25`);
  await client.send("PATCH", TOPIC, { partitions: 2 });
  await client.produce(1, "first of 1");
  assert.deepEqual(await client.values(`${ALL}?cursor=${cursor}&from=latest`), ["first of 1"]);
  assert.deepEqual(await poll, ["first of 1"]);
  const events = await client.listen(`${ALL}?from=latest`, EVENTS, cursor);
  await events.until(/first of 1/);
  events.disconnect();
});

for (const path of [ALL, FIRST]) {
  test(`slow stream of ${path} ends with topic_id_mismatch when the topic is recreated`, async () => {
    await using opened = await openBroker();
    const { broker } = opened;
    for (const value of ["old 0", "old 1", "old 2"]) await produce(broker, "orders", value);
    const { call } = testApp({ broker });
    // One record per page, so the reader requests the second page after the topic is recreated.
    const reader = (await call(`${path}?maxBytes=1`, { headers: { accept: EVENTS } })).body!.getReader();
    const next = async () => new TextDecoder().decode((await reader.read()).value);
    assert.match(await next(), /old 0/);
    await broker.deleteTopic("orders");
    for (const value of ["new 0", "new 1", "new 2"]) await produce(broker, "orders", value);
    assert.match(await next(), /^event: problem\n.*\n.*"code":"topic_id_mismatch"/);
    assert.equal(await next(), "");
  });
}
