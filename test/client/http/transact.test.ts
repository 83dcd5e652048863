/** Verifies `transact` and `POST /v1/transactions` against a real broker. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Webhook } from "standardwebhooks";
import { receive } from "../../../adapters/web/client.ts";
import { encodeCbor } from "../../../src/cbor/encode_cbor.ts";
import type { Job } from "../../../src/client/http/client_interface.ts";
import { collect, startBroker, testClient } from "./client_fixture.ts";

const broker = await startBroker({ partitions: 1 });
after(() => broker.stop());

const UNKNOWN_LEASE = "jobs:0:1:0123456789abcdef";

const { log } = testClient(broker.http);
const valuesOf = async (topic: string) =>
  (await collect(log.consume(topic, { follow: false }))).map(({ value }) => value);
const write = (topic: string, ...values: unknown[]) => ({ topic, records: values.map((value) => ({ value })) });

async function post(path: string, body: string | object, headers: Record<string, string> = {}) {
  const response = await fetch(broker.http + path, {
    method: "POST",
    body: typeof body === "string" || body instanceof Uint8Array ? body as string : JSON.stringify(body),
    headers: { "content-type": "application/json", accept: "application/json", ...headers },
  });
  return {
    status: response.status,
    isReplay: response.headers.has("idempotency-replayed"),
    body: await response.json(),
  };
}

/** Drops the response to the first transaction, after the broker has handled it. */
function losingFirstResponse(): typeof fetch {
  let hasLost = false;
  return (async (url: string, init: RequestInit) => {
    const response = await fetch(url, init);
    if (hasLost || !url.endsWith("/transactions")) return response;
    hasLost = true;
    await response.arrayBuffer();
    throw new TypeError("fetch failed");
  }) as typeof fetch;
}

test("transact appends to several topics, and returns the position of each record in request order", async () => {
  await log.topics.create("two", { partitions: 2 });
  const records = [1, 0, 0, 1].map((partition) => ({ value: "x", partition }));
  const writes = [{ topic: "two", records }, write("new", "a"), write("none"), {
    topic: "two",
    records: [records[0]!],
  }];
  const positions = (await log.transact({ writes })).map((each) => each.map((at) => `${at.partition}:${at.offset}`));
  assert.deepEqual(positions, [["1:0", "0:0", "0:1", "1:1"], ["0:0"], [], ["1:2"]]);
  assert.deepEqual([(await valuesOf("two")).length, await valuesOf("new")], [5, ["a"]]);
});

test("POST /v1/transactions stores JSON values as they were sent, and accepts CBOR", async () => {
  const json =
    '{"writes":[{"topic":"raw","records":[{"value":"a"}]},{"records":[{"value":{"n": 1.0}}],"topic":"raw"}]}';
  assert.equal((await post("/v1/transactions", json)).status, 200);
  const cbor = encodeCbor({ writes: [{ topic: "raw", records: [{ value: new Uint8Array([0xff]) }] }] });
  assert.equal((await post("/v1/transactions", cbor, { "content-type": "application/cbor" })).status, 200);
  assert.deepEqual(await valuesOf("raw"), ["a", '{"n":1.0}', new Uint8Array([0xff])]);
});

test("POST /v1/transactions creates no topic and writes nothing if any part is invalid", async () => {
  await log.topics.create("table", { config: { "cleanup.policy": "compact" } });
  const invalid: [object, string, string | undefined][] = [
    [write("table", "no key"), "invalid_record", "/writes/1/records/0/key"],
    [{ topic: "table", records: [{ value: "a", dedupId: "1" }] }, "invalid_record", "/writes/1/records/0/dedupId"],
    [{ topic: "table", records: [{ value: "a", delayMs: 1 }] }, "invalid_record", "/writes/1/records/0"],
    [{ topic: "table", records: [{ value: "a", partition: 9 }] }, "unknown_partition", "/writes/1/records/0"],
    [write("__transactions", "a"), "invalid_topic", undefined],
  ];
  for (const [second, code, pointer] of invalid) {
    const { body } = await post("/v1/transactions", { writes: [write("never", "a"), second] });
    assert.deepEqual([body.code, body.errors?.[0].pointer], [code, pointer]);
  }
  assert.equal((await post("/v1/transactions", { acks: [{ lease: "x" }] })).body.code, "invalid_parameter");
  await assert.rejects(valuesOf("never"), { code: "unknown_topic" });
});

test("POST /v1/transactions rejects If-Match and query parameters instead of ignoring them", async () => {
  const body = { writes: [write("conditional", "a")] };
  for (const [query, headers] of [["", { "if-match": '"7"' }], ["?partition=1", {}], ["?acks=none", {}]] as const) {
    assert.equal((await post(`/v1/transactions${query}`, body, headers)).body.code, "invalid_parameter");
  }
  await assert.rejects(valuesOf("conditional"), { code: "unknown_topic" });
});

test("POST /v1/transactions does not report a malformed acknowledgment as a finished job", async () => {
  for (const [ack, field] of [[{ lease: "jobs:0:7" }, "lease"], [{ lease: UNKNOWN_LEASE, offsets: [] }, "offsets"]]) {
    const { body } = await post("/v1/transactions", { group: "g", acks: [ack] });
    assert.deepEqual([body.code, body.errors?.[0].pointer], ["invalid_parameter", `/acks/0/${field}`]);
  }
});

test("POST /v1/transactions commits an idempotency key once, and an abort frees the key", async () => {
  const key = { "idempotency-key": '"order-1"' };
  const body = { writes: [write("keyed", "a")] };
  const fenced = await post(
    "/v1/transactions",
    { writes: [write("keyed", "b")], group: "g", acks: [{ lease: UNKNOWN_LEASE }] },
    key,
  );
  assert.deepEqual([fenced.status, fenced.body.code], [409, "lease_fenced"]);
  const racing = await Promise.all([1, 2, 3].map(() => post("/v1/transactions", body, key)));
  const [first, ...others] = racing.filter(({ status, isReplay }) => status === 200 && !isReplay);
  assert.deepEqual(others, []);
  assert.ok(racing.every(({ status, body }) => status === 200 || body.code === "request_in_flight"));
  assert.deepEqual(await post("/v1/transactions", body, key), { ...first, isReplay: true });
  assert.equal(
    (await post("/v1/transactions", { writes: [write("keyed", "c")] }, key)).body.code,
    "idempotency_mismatch",
  );
  assert.deepEqual(await valuesOf("keyed"), ["a"]);
});

test("transact commits once if its response is lost", async () => {
  const flaky = testClient(broker.http, { fetch: losingFirstResponse() }).log;
  assert.deepEqual(await flaky.transact({ writes: [write("lost", "a")] }), [[{ partition: 0, offset: 0 }]]);

  await log.queue("lost-jobs").enqueue("b");
  const errors: unknown[] = [];
  const again = testClient(broker.http, { fetch: losingFirstResponse() }).log;
  await log.queue("lost-jobs").work((job) => again.transact({ writes: [write("lost", job.data)], acks: [job] }), {
    drain: true,
    onError: (error) => errors.push(Object(error).code),
  }).done;
  assert.deepEqual([await valuesOf("lost"), errors[0]], [["a", "b"], "lease_fenced"]);
  assert.equal((await log.queue("lost-jobs").depth()).delayed, 0);
});

test("a worker neither acknowledges nor retries a job that a transaction has acknowledged", async () => {
  for (const ordering of ["none", "partition", "key"] as const) {
    const { log, requests, assertNoTimers } = testClient(broker.http);
    const queue = log.queue<number>(`jobs-${ordering}`);
    await Promise.all([0, 1, 2].map((data) => queue.enqueue(data, { key: "k" })));
    await queue.configure({ ordering });
    const errors: unknown[] = [];
    const handler = async (job: Job<number>): Promise<void> => {
      const committed = log.transact({ writes: [write(`out-${ordering}`, job.data)], acks: [job] });
      if (job.data !== 0) await committed;
      if (job.data === 1) throw new Error("After the commit");
    };
    await queue.work(handler, { concurrency: 3, drain: true, onError: (error) => errors.push(String(error)) }).done;
    assert.deepEqual(errors, ["Error: After the commit"]);
    assert.deepEqual(requests.filter((request) => request.endsWith("/ack")), []);
    const output = await valuesOf(`out-${ordering}`);
    assert.deepEqual(ordering === "none" ? output.sort() : output, ["0", "1", "2"]);
    const { ready, inFlight, delayed } = await queue.depth();
    assert.deepEqual([ready, inFlight, delayed], [0, 0, 0]);
    assertNoTimers();
  }
});

test("transact writes nothing for a job that was redelivered, and the worker retries a job whose transaction fails", async () => {
  const queue = log.queue("zombie");
  await queue.enqueue("a");
  await queue.configure({ backoff: { initialMs: 1, maxMs: 1 } });
  const deliveries: Job[] = [];
  const worker = queue.work(async (job) => {
    deliveries.push(job);
    if (job.attempt === 1) await log.transact({ writes: [write("not a topic", "x")], acks: [job] });
    const stale = log.transact({ writes: [write("zombie-out", "stale")], acks: [job, deliveries[0]!] });
    await assert.rejects(stale, { code: "lease_fenced" });
    await log.transact({ writes: [write("zombie-out", job.attempt)], acks: [job] });
    void worker.stop();
  }, { onError: () => {} });
  await worker.done;
  assert.deepEqual(await valuesOf("zombie-out"), ["2"]);
});

test("receive does not report a job as failed once a transaction has acknowledged it", async () => {
  await Promise.all(["a", "b"].map((data) => log.queue("pushed").enqueue(data)));
  const { lease, records } = (await post("/v1/groups/pushed/leases", { topics: ["pushed"] })).body.leases[0];
  const jobs = records.map((record: { offset: number }) => ({ ...record, id: `job-${record.offset}`, attempt: 1 }));
  const body = JSON.stringify({ group: "pushed", topic: "pushed", ordering: "none", lease, records: jobs });
  const [secret, time] = [`whsec_${btoa("s".repeat(32))}`, new Date()];
  const headers = {
    "webhook-id": "msg_1",
    "webhook-timestamp": String(Math.floor(time.getTime() / 1_000)),
    "webhook-signature": new Webhook(secret).sign("msg_1", time, body),
  };
  const handler = receive(async (job) => {
    if (job.data === "a") await log.transact({ writes: [write("pushed-out", job.data)], acks: [job] });
    throw new Error("Failed");
  }, { secret, onError: () => {} });
  const response = await handler(new Request("http://app.example/", { method: "POST", body, headers }));
  assert.deepEqual(await response.json(), { failed: [{ id: "job-1", reason: "Failed" }], skipped: [] });
  assert.deepEqual(await valuesOf("pushed-out"), ["a"]);
});
