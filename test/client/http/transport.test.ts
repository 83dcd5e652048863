/** Verifies the HTTP transport's backoff, timeouts and cancellation with a manual clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { webPlatform } from "../../../adapters/web/platform.ts";
import { ClientError } from "../../../src/client/http/client_error.ts";
import type { ClientOptions } from "../../../src/client/http/client_interface.ts";
import { HttpClient } from "../../../src/client/http/http_client.ts";
import { jsonCodec } from "../../../src/client/http/json_codec.ts";
import { ManualClock } from "../../manual_clock.ts";

type Responder = (init: RequestInit) => Promise<Response>;

/** Creates a client whose requests get the scripted responses in order. Further requests never get a response. */
function scripted(responses: Responder[], options: ClientOptions = {}, nodes = "http://broker.example/base/?x#y") {
  const clock = new ManualClock();
  const delays: number[] = [];
  const log = new HttpClient(
    nodes,
    { onRetry: (_error, delayMs) => delays.push(delayMs), ...options },
    jsonCodec,
    {
      ...webPlatform,
      clock,
      fetch: (url, init) => {
        urls.push(url);
        return (responses.shift() ?? noResponse)(init);
      },
    },
  );
  const urls: string[] = [];
  return { log, clock, delays, urls };
}

const noResponse: Responder = ({ signal }) =>
  new Promise((_, reject) => signal!.addEventListener("abort", () => reject(signal!.reason), { once: true }));
const rejection = (status: number, headers: Record<string, string> = {}): Responder => async () =>
  new Response(JSON.stringify({ code: "overloaded", detail: "full", status, retryable: true }), { status, headers });
const stored: Responder = async () => Response.json({ acks: [], offsets: [[0, 7]], durability: "fsync" });

/** Lets pending promises run until the client is waiting for a timer again. */
async function settle(): Promise<void> {
  for (let step = 0; step < 5; step++) await new Promise((resolve) => setTimeout(resolve, 0));
}

test("transport honors Retry-After in seconds and as a date", async () => {
  const date = new Date(new ManualClock().nowMs() + 12_000).toUTCString();
  const { log, clock, delays, urls } = scripted([
    rejection(429, { "retry-after": "7" }),
    rejection(503, { "retry-after": date }),
    stored,
  ]);
  const producing = log.produce("orders", { value: 1 });
  await settle();
  clock.advance(6_999);
  await settle();
  assert.equal(urls.length, 1);
  clock.advance(1);
  await settle();
  assert.deepEqual([urls.length, delays], [2, [7_000, 5_000]]);
  clock.advance(5_000);
  assert.deepEqual(await producing, { partition: 0, offset: 7 });
  assert.equal(urls[0], "http://broker.example/base/v1/topics/orders/records");
  assert.equal(clock.pending, 0);
});

test("transport retries with exponential backoff and jitter until retryForMs elapses", async () => {
  const { log, clock, delays } = scripted(Array.from({ length: 100 }, () => rejection(429)), { retryForMs: 10_000 });
  const failed = assert.rejects(log.produce("orders", { value: 1 }), { code: "overloaded", retryable: true });
  for (let step = 0; step < 12; step++) {
    await settle();
    clock.advance(2_000);
  }
  await failed;
  assert.ok(delays.every((delayMs, at) => delayMs <= Math.min(2_000, 100 * 2 ** at) && delayMs >= 50), delays.join());
  assert.ok(delays.length >= 5 && delays.length < 12, `${delays.length} attempts`);
  assert.equal(clock.pending, 0);
});

test("transport times out a request without a response, and an abort signal cancels requests and backoff", async () => {
  const timed = scripted([], { requestTimeoutMs: 500, retryForMs: 0 });
  const failed = assert.rejects(
    timed.log.topics.list(),
    (thrown) => thrown instanceof ClientError && thrown.code === "timed_out",
  );
  timed.clock.advance(500);
  await failed;
  for (const responses of [[], [rejection(429)]]) {
    const { log, clock } = scripted(responses);
    const stop = new AbortController();
    const ended = assert.rejects(log.read("orders", { signal: stop.signal }), (reason) => reason === "enough");
    await settle();
    stop.abort("enough");
    await ended;
    assert.equal(clock.pending, 0);
  }
  assert.equal(timed.clock.pending, 0);
});

test("consume gives up if it never reached the broker, but retries indefinitely after a first response", async () => {
  const first = scripted([rejection(503), rejection(503)], { retryForMs: 60 });
  const failed = assert.rejects(first.log.consume("orders").next(), { status: 503 });
  await settle();
  first.clock.advance(100);
  await failed;
  const page = (value: string | null): Responder => async () =>
    Response.json({
      records: value === null ? [] : [{ partition: 0, offset: 0, timestamp: 0, value, headers: [] }],
      cursor: "c",
    });
  const second = scripted([page(null), ...Array.from({ length: 9 }, () => rejection(503)), page("late")], {
    retryForMs: 0,
  });
  const reading = second.log.consume("orders").next();
  for (let step = 0; step < 10; step++) {
    await settle();
    second.clock.advance(2_000);
  }
  assert.equal((await reading).value?.text(), "late");
  assert.match(second.urls.at(-1)!, /cursor=c&limit=1000&wait=25$/);
});

test("HttpClient constructor throws for an invalid URL or token", () => {
  for (
    const create of [
      () => new HttpClient("localhost", {}, jsonCodec, null!),
      () => scripted([], { token: "a\nb" }),
    ]
  ) assert.throws(create, TypeError);
  for (const url of [undefined!, ""]) {
    assert.throws(() => new HttpClient(url, {}, jsonCodec, null!), { code: "invalid_parameter" });
  }
});

test("transport fails over to the next node on an error, but not on success or 429", async () => {
  const responses = [rejection(503), rejection(503), stored, rejection(429), stored];
  const { log, clock, urls } = scripted(responses, {}, "http://a, http://b/,http://c");
  const both = Promise.all([1, 2].map((value) => log.produce("orders", { value })));
  while (responses.length > 0) {
    await settle();
    clock.advance(1_000);
  }
  await both;
  assert.deepEqual(urls.map((url) => new URL(url).host), ["a", "a", "b", "b", "b"]);
});
