/** Pauses, time-outs and signals, by a clock that a test moves. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { webPlatform } from "../../../adapters/web/platform.ts";
import { ClientError } from "../../../src/client/http/client_error.ts";
import type { ClientOptions } from "../../../src/client/http/client_interface.ts";
import { HttpClient } from "../../../src/client/http/http_client.ts";
import { jsonCodec } from "../../../src/client/http/json_codec.ts";
import { ManualClock } from "../../manual_clock.ts";

type Answer = (init: RequestInit) => Promise<Response>;

/** A client of a broker that answers as it is told; without an answer it stays silent. */
function scripted(answers: Answer[], options: ClientOptions = {}, nodes = "http://broker.example/base/?x#y") {
  const clock = new ManualClock();
  const delays: number[] = [];
  const log = new HttpClient(
    nodes,
    { onRetry: (_error, delayMs) => delays.push(delayMs), ...options },
    jsonCodec,
    {
      clock,
      random: webPlatform.random,
      fetch: (url, init) => {
        urls.push(url);
        return (answers.shift() ?? silent)(init);
      },
    },
  );
  const urls: string[] = [];
  return { log, clock, delays, urls };
}

const silent: Answer = ({ signal }) =>
  new Promise((_, reject) => signal!.addEventListener("abort", () => reject(signal!.reason), { once: true }));
const refusal = (status: number, headers: Record<string, string> = {}): Answer => async () =>
  new Response(JSON.stringify({ code: "overloaded", detail: "full", status, retryable: true }), { status, headers });
const stored: Answer = async () => Response.json({ acks: [], offsets: [[0, 7]], durability: "fsync" });

/** Lets promises run on until the client waits for time again. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 5; turn++) await new Promise((resolve) => setTimeout(resolve, 0));
}

test("Retry-After is kept to, in seconds and as a date", async () => {
  const date = new Date(new ManualClock().nowMs() + 12_000).toUTCString();
  const { log, clock, delays, urls } = scripted([
    refusal(429, { "retry-after": "7" }),
    refusal(503, { "retry-after": date }),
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
  assert.deepEqual(await producing, [{ partition: 0, offset: 7 }]);
  assert.equal(urls[0], "http://broker.example/base/v1/topics/orders/records");
  assert.equal(clock.pending, 0);
});

test("pauses grow, differ, and end with the time that a call has", async () => {
  const { log, clock, delays } = scripted(Array.from({ length: 100 }, () => refusal(429)), { retryForMs: 10_000 });
  const failed = assert.rejects(log.produce("orders", { value: 1 }), { code: "overloaded", retryable: true });
  for (let turn = 0; turn < 12; turn++) {
    await settle();
    clock.advance(2_000);
  }
  await failed;
  assert.ok(delays.every((delayMs, at) => delayMs <= Math.min(2_000, 100 * 2 ** at) && delayMs >= 50), delays.join());
  assert.ok(delays.length >= 5 && delays.length < 12, `${delays.length} attempts`);
  assert.equal(clock.pending, 0);
});

test("an attempt without an answer ends, and a caller's signal ends any wait", async () => {
  const timed = scripted([], { requestTimeoutMs: 500, retryForMs: 0 });
  const failed = assert.rejects(
    timed.log.topics.list(),
    (thrown) => thrown instanceof ClientError && thrown.code === "timed_out",
  );
  timed.clock.advance(500);
  await failed;
  for (const answers of [[], [refusal(429)]]) {
    const { log, clock } = scripted(answers);
    const stop = new AbortController();
    const ended = assert.rejects(log.read("orders", { signal: stop.signal }), (reason) => reason === "enough");
    await settle();
    stop.abort("enough");
    await ended;
    assert.equal(clock.pending, 0);
  }
  assert.equal(timed.clock.pending, 0);
});

test("a consumer that never had an answer gives up; one that had comes back", async () => {
  const first = scripted([refusal(503), refusal(503)], { retryForMs: 60 });
  const failed = assert.rejects(first.log.consume("orders").next(), { status: 503 });
  await settle();
  first.clock.advance(100);
  await failed;
  const page = (value: string | null): Answer => async () =>
    Response.json({
      records: value === null ? [] : [{ partition: 0, offset: 0, timestamp: 0, value, headers: [] }],
      cursor: "c",
    });
  const second = scripted([page(null), ...Array.from({ length: 9 }, () => refusal(503)), page("late")], {
    retryForMs: 0,
  });
  const reading = second.log.consume("orders").next();
  for (let turn = 0; turn < 10; turn++) {
    await settle();
    second.clock.advance(2_000);
  }
  assert.equal((await reading).value?.text(), "late");
  assert.match(second.urls.at(-1)!, /cursor=c&limit=1000&wait=25$/);
});

test("a bad address, token or header is told at once", () => {
  for (
    const make of [
      () => new HttpClient("localhost", {}, jsonCodec, null!),
      () => scripted([], { token: "a\nb" }),
    ]
  ) assert.throws(make, TypeError);
});

test("of several nodes the next is asked when one fails, and kept while it answers or only asks for a pause", async () => {
  const answers = [refusal(503), refusal(503), stored, refusal(429), stored];
  const { log, clock, urls } = scripted(answers, {}, "http://a, http://b/,http://c");
  const both = Promise.all([1, 2].map((value) => log.produce("orders", { value })));
  while (answers.length > 0) {
    await settle();
    clock.advance(1_000);
  }
  await both;
  assert.deepEqual(urls.map((url) => new URL(url).host), ["a", "a", "b", "b", "b"]);
});
