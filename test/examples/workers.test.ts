/**
 * Verifies the functions in `deploy/workers/` by calling their fetch handlers. `npm run test:interop -- workerd` runs
 * them in workerd.
 */
import assert from "node:assert/strict";
import { env } from "node:process";
import { after, test } from "node:test";
import { collect, startBroker, testClient } from "../client/http/client_fixture.ts";

const broker = await startBroker();
after(() => broker.stop());
env["SENTINEL_URL"] = broker.http;
const { log } = testClient(broker.http);

interface Worker {
  fetch(request: Request): Promise<Response>;
}

/** Imports a worker lazily, after SENTINEL_URL is set. */
async function worker(name: string): Promise<Worker> {
  return (await import(`../../deploy/workers/${name}.ts`)).default;
}

const at = (path: string, init?: RequestInit): Request => new Request(`https://edge.example${path}`, init);
const texts = async (topic: string): Promise<string[]> =>
  (await collect(log.consume(topic, { follow: false }))).map((record) => record.text());

test("webhook worker stores an event once with its signature", async () => {
  const webhook = await worker("webhook");
  const deliver = (id: string, body: string, signature = "v1,abc"): Promise<Response> =>
    webhook.fetch(
      at("/", {
        method: "POST",
        body,
        headers: { "content-type": "text/plain", "webhook-id": id, "webhook-signature": signature, cookie: "x" },
      }),
    );
  assert.deepEqual(await (await deliver("evt_1", "paid")).json(), { partition: 0, offset: 0 });
  const retry = await deliver("evt_1", "paid", "v1,signed-again");
  assert.deepEqual(await retry.json(), { partition: 0, offset: 0, duplicate: true });
  assert.equal((await deliver("evt_2", "sent")).status, 202);
  assert.equal((await webhook.fetch(at("/"))).status, 405);
  const [event] = await collect(log.consume("events"), 1);
  const names = event!.headers.map(([name]) => name).toSorted();
  assert.deepEqual(names, ["content-type", "webhook-id", "webhook-signature"]);
});

test("schedule worker starts on a fresh broker, and processes each job once", async () => {
  const schedule = await worker("schedule");
  const run = async () => (await (await schedule.fetch(at("/"))).json()).mails;
  assert.equal(await run(), 0);
  await log.produce("signups", ["Ada", "Grace"].map((name) => ({ value: { name } })));
  assert.deepEqual([await run(), await run()], [2, 0]);
  await log.produce("signups", { value: { name: "Hedy" } });
  // Only one of two concurrent runs acquires the job.
  assert.deepEqual((await Promise.all([run(), run()])).toSorted(), [0, 1]);
  assert.deepEqual((await texts("mails")).toSorted(), ["Ada", "Grace", "Hedy"].map((name) => `Welcome, ${name}`));
});

test("relay worker delivers the first record to a browser that connected before the topic existed", async () => {
  const relay = await worker("relay");
  const accept = "text/event-stream";
  const waiting = await relay.fetch(at("/", { headers: { accept } }));
  assert.equal(waiting.status, 200);
  const id = /^id: (.*)\nretry: /.exec(await waiting.text())![1]!;
  await log.produce("prices", { value: "7.40" });
  const reader = (await relay.fetch(at("/", { headers: { accept, "last-event-id": id } }))).body!.getReader();
  for (let text = ""; !text.includes('"value":"7.40"');) text += new TextDecoder().decode((await reader.read()).value);
  await reader.cancel();
});

test("relay worker serves its page, streams records, and closes the stream when the browser disconnects", async () => {
  const relay = await worker("relay");
  await log.topics.create("prices");
  assert.match(await (await relay.fetch(at("/", { headers: { accept: "text/html" } }))).text(), /new EventSource/);
  const { body, headers } = await relay.fetch(at("/", { headers: { accept: "text/event-stream" } }));
  assert.equal(headers.get("content-type"), "text/event-stream");
  const reader = body!.getReader();
  const next = async (): Promise<string> => new TextDecoder().decode((await reader.read()).value);
  const id = /^id: (.*)$/m.exec(await next())![1]!;
  await log.produce("prices", { value: "7.50" });
  assert.match(await next(), /"value":"7.50"/);
  await reader.cancel();
  const again = await relay.fetch(at("/", { headers: { accept: "text/event-stream", "last-event-id": id } }));
  const resumed = again.body!.getReader();
  assert.match(new TextDecoder().decode((await resumed.read()).value), /"value":"7.50"/);
  await resumed.cancel();
  while (!/^sentinel_http_long_polls 0$/m.test(await (await fetch(`${broker.http}/metrics`)).text())) {
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
});

test("relay worker tells the browser to retry while no node is reachable", async () => {
  const relay = await worker("relay");
  env["SENTINEL_URL"] = "http://127.0.0.1:1";
  try {
    const response = await relay.fetch(at("/", { headers: { accept: "text/event-stream" } }));
    assert.deepEqual([response.status, await response.text()], [200, "retry: 1000\n\n"]);
  } finally {
    env["SENTINEL_URL"] = broker.http;
  }
});

test("table worker returns the latest value of a key", async () => {
  const table = await worker("table");
  const get = async (path: string): Promise<[number, string]> => {
    const response = await table.fetch(at(path));
    return [response.status, await response.text()];
  };
  assert.deepEqual(await get("/a%2Fb"), [404, "not found\n"]);
  await log.topics.create("users", { config: { "cleanup.policy": "compact" } });
  assert.deepEqual(await get("/a%2Fb"), [404, "not found\n"]);
  for (const name of ["Ada", "Grace"]) {
    await log.table("users").set("a/b", { name });
    assert.deepEqual(await get("/a%2Fb"), [200, `{"name":"${name}"}`]);
  }
  await log.table("users").delete("a/b");
  assert.deepEqual(await get("/a%2Fb"), [404, "not found\n"]);
});
