/** Push subscriptions through the HTTP API, with a real server and `receive` as the endpoint. */
import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { Webhook } from "standardwebhooks";
import { createClient, receive } from "../../adapters/web/client.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { pushRulesOf } from "../../src/server/listener_validation.ts";
import { HTTP_LIMITS } from "../../src/server/listeners.ts";
import { currentPlatform } from "../adapters/current.ts";
import { startBroker } from "../client/http/client_fixture.ts";
import { until } from "../clients/checks.mjs";
import { HANG_MS_MAX } from "../test_timeout.ts";

const SECRET = `whsec_${btoa("a secret that signs push requests")}`;

async function put(broker: string, push: object): Promise<{ status: number; text: string }> {
  const body = JSON.stringify({ topics: ["mails"], backoff: { initialMs: 0 }, push: { secrets: [SECRET], ...push } });
  const init = { method: "PUT", headers: { "content-type": "application/json" }, body };
  const response = await fetch(`${broker}/v1/groups/mailer`, init);
  return { status: response.status, text: await response.text() };
}

test("PUT /v1/groups/{group} with push delivers signed jobs to receive, and retries a failed one", async () => {
  const done = Promise.withResolvers<unknown>();
  const handler = receive(({ id, data, attempt }) => {
    if (attempt === 1) throw new Error("Not yet");
    done.resolve({ id, data, attempt });
  }, { secret: SECRET, onError() {} });
  const endpoint = await currentPlatform().httpServer.listen(
    { host: "127.0.0.1", port: 0 },
    async (request, context) => {
      const body = new TextDecoder().decode(await context.readBody());
      const headers = Object.fromEntries(request.headers);
      await Promise.try(() => new Webhook(SECRET).verify(body, headers)).catch(done.reject);
      return await handler(new Request(request.url, { method: request.method, headers, body }));
    },
    HTTP_LIMITS,
  );
  try {
    await using broker = await startBroker();
    const { port } = endpoint.address;
    const { text } = await put(broker.http, { url: `HTTP://0x7f.1:${port}/a b#c` });
    const defaults = { batchSize: 1, concurrency: 10, ratePerSecond: null, timeoutMs: 30_000 };
    deepEqual(JSON.parse(text).settings.push, { url: `http://127.0.0.1:${port}/a%20b`, ...defaults });
    await createClient(broker.http).produce("mails", { value: { to: "ada" } });
    deepEqual(await done.promise, { id: "mails:0:0", data: { to: "ada" }, attempt: 2 });
  } finally {
    await endpoint.stop(0);
  }
});

test("PUT /v1/groups/{group} rejects unusable push settings without quoting the secret", async () => {
  await using broker = await startBroker();
  const cases = [
    [{ url: "http://user:hunter2@localhost/" }, /user name or password/],
    [{ url: "file:///etc/passwd" }, /HTTP or HTTPS/],
    [{ url: "http://2852039166/" }, /169\.254\.169\.254.*never allowed/],
    [{ url: "https://10.0.0.1/" }, /--push-allow/],
    [{ url: "http://localhost/", secrets: ["hunter2"] }, /whsec_/],
    [{ url: "http://localhost/", secrets: undefined }, /secrets/],
    [{ url: "http://localhost/", headers: {} }, /headers/],
  ] as const;
  for (const [push, expected] of cases) {
    const { status, text } = await put(broker.http, push);
    match(text, expected);
    deepEqual([Math.floor(status / 100), text.includes("hunter2")], [4, false]);
  }
});

test("push does not connect to the broker's own HTTP port", async () => {
  await using broker = await startBroker();
  await createClient(broker.http).produce("mails", { value: 1 });
  equal(
    (await put(broker.http, { url: `http://127.0.0.2:${new URL(broker.http).port}/v1/topics/x/records` })).status,
    200,
  );
  const describe = async () => await (await fetch(`${broker.http}/v1/groups/mailer`)).text();
  await until(async () => (await describe()).includes("listener of this cluster"), "the problem", HANG_MS_MAX);
});

test("pushRulesOf allows loopback by default only if all clients are local and trusted", () => {
  const listeners = new Map([["outside", { host: "0.0.0.0", port: 1 }]]);
  const cases = [{}, { secretFile: "secret" }, { host: "0.0.0.0" }, { listeners }, { pushAllow: ["public"] }];
  deepEqual(cases.map((given) => pushRulesOf(settingsWith(given)).join()), ["127.0.0.0/8,::1", "", "", "", "public"]);
});
