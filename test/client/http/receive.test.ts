import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { Webhook } from "standardwebhooks";
import { type Job, NonRetryable, receive, RetryAfter } from "../../../adapters/web/client.ts";
import { PUSH_LIMITS } from "../../../src/base/push_limits.ts";

const [SECRET, OTHER] = ["a", "b"].map((letter) => `whsec_${btoa(letter.repeat(32))}`) as [string, string];
const QUIET = { secret: SECRET, onError: () => {} };

function bodyOf(values: readonly string[], ordering = "none"): string {
  const common = { attempt: 2, partition: 0, timestamp: 1, headers: [] };
  const records = values.map((value, offset) => ({ id: `job-${offset}`, offset, value, ...common }));
  return JSON.stringify({ group: "mailer", topic: "mails", ordering, records });
}

/** A request that the `standardwebhooks` package has signed. */
function signed(body: string, { secrets = [SECRET], ageMs = 0, sent = body, headers = {} } = {}): Request {
  const time = new Date(Date.now() - ageMs);
  return new Request("http://app.example/jobs", {
    method: "POST",
    body: sent,
    headers: {
      "webhook-id": "msg_1",
      "webhook-timestamp": String(Math.floor(time.getTime() / 1_000)),
      "webhook-signature": secrets.map((secret) => new Webhook(secret).sign("msg_1", time, body)).join(" "),
      ...headers,
    },
  });
}

test("receive passes the job and the environment to the handler, and responds with 204", async () => {
  const seen: unknown[] = [];
  const handler = receive(({ id, data, attempt }, env: { SECRET: string }) => seen.push(id, data, attempt, env), {
    secret: (env) => env.SECRET,
  });
  equal((await handler(signed(bodyOf(['{"to":"äda"}'])), { SECRET })).status, 204);
  deepEqual(seen, ["job-0", { to: "äda" }, 2, { SECRET }]);
});

test("receive accepts either secret during a rotation", async () => {
  const body = bodyOf(["1"]);
  equal((await receive(() => {}, QUIET)(signed(body, { secrets: [OTHER, SECRET] }))).status, 204);
  equal((await receive(() => {}, { secret: [OTHER, SECRET] })(signed(body))).status, 204);
});

test("receive rejects forged, altered and replayed requests without running the handler", async () => {
  let calls = 0;
  const handler = receive(() => calls++, QUIET);
  const body = bodyOf(["1"]);
  const requests = [
    signed(body, { secrets: [OTHER] }),
    signed(body, { sent: `${body} ` }),
    signed(body, { ageMs: 3_600_000 }),
    signed(body, { ageMs: -3_600_000 }),
    signed(body, { headers: { "webhook-id": "msg_2" } }),
    signed(body, { headers: { "webhook-timestamp": "NaN" } }),
    ...["", "v1,", "v1,!", "v2,AAAA"].map((text) => signed(body, { headers: { "webhook-signature": text } })),
  ];
  for (const request of requests) equal((await handler(request)).status, 401);
  equal((await handler(new Request("http://app.example/jobs"))).status, 405);
  equal((await handler(signed("null"))).status, 400);
  equal(calls, 0);
});

test("receive throws if the secret is missing or malformed", async () => {
  for (const secret of [undefined, "", [], "password", "whsec_AAAA", [SECRET, ""]]) {
    throws(() => receive(() => {}, { secret }), /secret of receive is (?:missing|invalid)/);
  }
  await rejects(receive(() => {}, { secret: () => undefined })(signed(bodyOf(["1"]))), /missing/);
});

function failByData({ data }: Job): void {
  if (data === 1) throw new Error("SMTP 451");
  if (data === 2) throw new RetryAfter(5_000, "Later");
  if (data === 3) throw new NonRetryable("No such user");
}

test("receive reports each failed job in a 207 response", async () => {
  const logged: string[] = [];
  const handler = receive(failByData, { secret: SECRET, onError: (_, id) => logged.push(id) });
  const response = await handler(signed(bodyOf(["0", "1", "2", "3", "not JSON"])));
  equal(response.status, 207);
  const { failed, skipped } = await response.json();
  deepEqual(failed.slice(0, 3), [
    { id: "job-1", reason: "SMTP 451" },
    { id: "job-2", reason: "Later", delayMs: 5_000 },
    { id: "job-3", reason: "No such user", deadLetter: true },
  ]);
  deepEqual([failed[3].deadLetter, skipped, logged.length], [true, [], 4]);
});

test("receive runs jobs with partition ordering in turn, and skips those after a failure", async () => {
  const events: string[] = [];
  const handler = receive(async (job) => {
    events.push(`start ${job.id}`);
    await Promise.resolve();
    failByData(job);
    events.push(`end ${job.id}`);
  }, QUIET);
  const response = await handler(signed(bodyOf(["0", "1", "0"], "partition")));
  deepEqual(await response.json(), { failed: [{ id: "job-1", reason: "SMTP 451" }], skipped: ["job-2"] });
  deepEqual(events, ["start job-0", "end job-0", "start job-1"]);
});

test("receive shortens reasons so that the broker can read the response to a full batch", async () => {
  const handler = receive(() => Promise.reject(new Error("\u0001".repeat(1_000))), QUIET);
  const response = await handler(signed(bodyOf(Array(PUSH_LIMITS.batchRecordsMax).fill("0"))));
  ok((await response.text()).length < PUSH_LIMITS.responseBytesMax / 2);
});

test("receive starts no further job of an ordered batch once the broker has aborted the request", async () => {
  const aborter = new AbortController();
  const seen: unknown[] = [];
  const handler = receive(({ data }) => {
    seen.push(data);
    aborter.abort();
  }, QUIET);
  const response = await handler(new Request(signed(bodyOf(["1", "2"], "partition")), { signal: aborter.signal }));
  deepEqual([seen, response.status], [[1], 207]);
  deepEqual(await response.json(), { failed: [], skipped: ["job-1"] });
});
