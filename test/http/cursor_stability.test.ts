/** What streams and cursors do while their topic changes, over sockets: a reader never loses its place. */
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

/** A caller of a real broker. */
class Caller implements AsyncDisposable {
  readonly #broker: Awaited<ReturnType<typeof startTestBroker>>;

  constructor(broker: Awaited<ReturnType<typeof startTestBroker>>) {
    this.#broker = broker;
  }

  static async open(): Promise<Caller> {
    const platform = currentPlatform({ memory: true });
    return new Caller(await startTestBroker(platform, { storageEngine: TEST_ENGINE }));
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

  async listen(path: string, accept: string, lastEventId?: string): Promise<Listening> {
    const stop = new AbortController();
    const headers = { accept, ...(lastEventId === undefined ? {} : { "last-event-id": lastEventId }) };
    return new Listening(await fetch(this.#broker.http + path, { headers, signal: stop.signal }), stop);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#broker.stop();
  }
}

/** An open stream, and all of its text so far. */
class Listening {
  text = "";
  readonly #stop: AbortController;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;

  constructor(response: Response, stop: AbortController) {
    assert.equal(response.status, 200);
    this.#stop = stop;
    this.#reader = response.body!.getReader();
  }

  /** What stands in the pattern's group, as soon as it has come. */
  async until(pattern: RegExp): Promise<string> {
    for (let found = pattern.exec(this.text);; found = pattern.exec(this.text)) {
      if (found !== null) return found[1] ?? "";
      const { value, done } = await this.#reader.read();
      assert.ok(!done, `the stream ended without ${pattern}: ${this.text}`);
      this.text += new TextDecoder().decode(value);
    }
  }

  leave(): void {
    this.#stop.abort();
  }
}

test("an EventSource from latest that is cut before its first record gets what came meanwhile", async () => {
  await using caller = await Caller.open();
  await caller.produce(0, "old");
  const first = await caller.listen(`${ALL}?from=latest`, EVENTS);
  const id = await first.until(/^id: (.+)$/m);
  first.leave();
  await caller.produce(0, "meanwhile");
  const second = await caller.listen(`${ALL}?from=latest`, EVENTS, id);
  assert.equal(await second.until(/"value":"([^"]*)"/), "meanwhile");
  second.leave();
});

for (const accept of [EVENTS, NDJSON, "application/cbor-seq"]) {
  test(`a stream of ${accept} answers at once on a quiet topic`, async () => {
    await using caller = await Caller.open();
    await caller.send("PUT", TOPIC, { partitions: 1 });
    const listening = await caller.listen(ALL, accept);
    await listening.until(/^[^]/);
    listening.leave();
  });
}

for (const accept of [EVENTS, NDJSON]) {
  test(`an open stream of ${accept} reads a partition that is added, from its first record`, async () => {
    await using caller = await Caller.open();
    await caller.send("PUT", TOPIC, { partitions: 1 });
    const listening = await caller.listen(`${ALL}?from=latest`, accept);
    await listening.until(/^[^]/);
    await caller.send("PATCH", TOPIC, { partitions: 2 });
    await caller.produce(1, "first of 1");
    await listening.until(/first of 1/);
    await caller.produce(0, "first of 0");
    await listening.until(/first of 0/);
    listening.leave();
  });
}

test("a cursor from before a partition was added reads it from its first record, whatever from says", async () => {
  await using caller = await Caller.open();
  await caller.send("PUT", TOPIC, { partitions: 1 });
  const { cursor } = await caller.send("GET", `${ALL}?from=latest`);
  const poll = caller.values(`${ALL}?cursor=${cursor}&wait=25`);
  await caller.send("PATCH", TOPIC, { partitions: 2 });
  await caller.produce(1, "first of 1");
  assert.deepEqual(await caller.values(`${ALL}?cursor=${cursor}&from=latest`), ["first of 1"]);
  assert.deepEqual(await poll, ["first of 1"]);
  const events = await caller.listen(`${ALL}?from=latest`, EVENTS, cursor);
  await events.until(/first of 1/);
  events.leave();
});

for (const path of [ALL, FIRST]) {
  test(`a slow stream of ${path} ends with a problem when its topic is made again, and reads nothing of the new one`, async () => {
    await using opened = await openBroker();
    const { broker } = opened;
    for (const value of ["old 0", "old 1", "old 2"]) await produce(broker, "orders", value);
    const { call } = testApp({ broker });
    // A record a page; the reader takes the next when the topic is another.
    const reader = (await call(`${path}?maxBytes=1`, { headers: { accept: EVENTS } })).body!.getReader();
    const next = async () => new TextDecoder().decode((await reader.read()).value);
    assert.match(await next(), /old 0/);
    await broker.deleteTopic("orders");
    for (const value of ["new 0", "new 1", "new 2"]) await produce(broker, "orders", value);
    assert.match(await next(), /^event: problem\n.*\n.*"code":"topic_id_mismatch"/);
    assert.equal(await next(), "");
  });
}
