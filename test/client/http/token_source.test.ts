/** Verifies how the HTTP client uses a `token` callback. */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { webPlatform } from "../../../adapters/web/platform.ts";
import type { ClientOptions } from "../../../src/client/http/client_interface.ts";
import { HttpClient } from "../../../src/client/http/http_client.ts";
import { jsonCodec } from "../../../src/client/http/json_codec.ts";
import { ManualClock } from "../../manual_clock.ts";

const EXPIRED = { code: "token_expired", detail: "expired", status: 401, retryable: false };
const expired = () => Response.json(EXPIRED, { status: 401 });
const stored = () => Response.json({ acks: [], offsets: [[0, 7]], durability: "fsync" });
const lines = (...items: object[]) => new Response(items.map((item) => `${JSON.stringify(item)}\n`).join(""));

/** The tokens last 100 seconds and were issued in 1970, as if the client's clock were wrong. */
function scripted(responses: Response[], options: ClientOptions = {}) {
  const clock = new ManualClock();
  const sent: { url: string; token: string; key: string | null }[] = [];
  let issued = 0;
  const token = async () => `h.${btoa('{"iat":100,"exp":200}')}.${++issued}`;
  const client = new HttpClient("http://broker.example", { token, ...options }, jsonCodec, {
    clock,
    random: webPlatform.random,
    logError: webPlatform.logError,
    fetch: async (url, init) => {
      const headers = new Headers(init.headers);
      sent.push({ url, token: headers.get("authorization")!.split(".")[2]!, key: headers.get("idempotency-key") });
      return responses.shift() ?? stored();
    },
  });
  return { client, clock, sent, tokens: () => sent.map(({ token }) => token) };
}

test("the client reuses a token for 80% of its lifetime", async () => {
  const { client, clock, tokens } = scripted([]);
  for (const elapsedMs of [0, 79_999, 1]) {
    clock.advance(elapsedMs);
    await client.produce("orders", { value: 1 });
  }
  deepEqual(tokens(), ["1", "1", "2"]);
});

test("the client repeats a request once after a 401, with a new token and the same idempotency key", async () => {
  const { client, sent, tokens } = scripted([expired(), stored(), expired(), expired()]);
  await client.produce("orders", { value: 1 });
  equal(sent[0]!.key, sent[1]!.key);
  await rejects(client.produce("orders", { value: 1 }), { code: "token_expired" });
  deepEqual(tokens(), ["1", "2", "2", "3"]);
});

test("the client resumes a stream at its cursor when the token expires", async () => {
  const record = (offset: number) => ({ partition: 0, offset, timestamp: 1, key: null, value: offset, headers: [] });
  const { client, sent, tokens } = scripted([
    lines(record(0), { cursor: "a" }, { problem: EXPIRED }),
    expired(),
    lines(record(1), { cursor: "b" }),
  ]);
  const offsets: number[] = [];
  for await (const { offset } of client.consume("orders", { stream: true })) if (offsets.push(offset) === 2) break;
  deepEqual([offsets, tokens()], [[0, 1], ["1", "1", "2"]]);
  equal(new URL(sent[2]!.url).searchParams.get("cursor"), "a");
});

test("the client reports a token callback that fails, hangs or returns no token", async () => {
  const failing = scripted([], { retryForMs: 0, token: () => Promise.reject(new Error("offline")) });
  await rejects(failing.client.read("orders"), { code: "unreachable", message: /token callback failed: offline/ });
  await rejects(scripted([], { token: () => "<html> 404" }).client.read("orders"), { code: "unauthenticated" });
  const called = Promise.withResolvers<void>();
  const hanging = scripted([], { retryForMs: 0, token: () => new Promise(() => called.resolve()) });
  const timedOut = rejects(hanging.client.read("orders"), { code: "timed_out" });
  await called.promise;
  hanging.clock.advance(30_000);
  await timedOut;
});
