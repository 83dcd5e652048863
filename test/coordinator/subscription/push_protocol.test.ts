import { deepEqual, equal, notEqual, ok, throws } from "node:assert/strict";
import { test } from "node:test";
import { Webhook } from "standardwebhooks";
import { aesGcm } from "../../../adapters/node/cipher.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { encodeBase64 } from "../../../src/bytes/base64.ts";
import { outcomeOf } from "../../../src/coordinator/subscription/push_outcome.ts";
import { type Delivery, pushRequestOf } from "../../../src/coordinator/subscription/push_request.ts";
import { SecretBox } from "../../../src/coordinator/subscription/secret_box.ts";

const utf8 = (text: string) => new TextEncoder().encode(text);
const [OLD, NEW, OTHER] = [1, 2, 3].map((byte) => new Uint8Array(32).fill(byte)) as [
  Uint8Array,
  Uint8Array,
  Uint8Array,
];

const DELIVERY: Delivery = {
  group: "mailer",
  lease: "token",
  topic: "mails",
  partition: 3,
  ordering: "none",
  attempt: 1,
  jobs: [{ id: "a", record: { offset: 7, timestamp: 5, key: Uint8Array.of(255), value: utf8('"é"'), headers: [] } }],
};

test("pushRequestOf: the standardwebhooks package verifies the request with either secret", () => {
  const { headers, body } = pushRequestOf(DELIVERY, [OLD, NEW], Date.now());
  const verify = (key: Uint8Array) => new Webhook(`whsec_${encodeBase64(key)}`).verify(body, headers);
  const record = {
    id: "a",
    attempt: 1,
    partition: 3,
    offset: 7,
    timestamp: 5,
    keyB64: "/w==",
    value: '"é"',
    headers: [],
  };
  for (const key of [OLD, NEW]) {
    deepEqual(verify(key), { group: "mailer", topic: "mails", ordering: "none", lease: "token", records: [record] });
  }
  throws(() => verify(OTHER), /No matching signature/);
});

test("pushRequestOf: webhook-id is the same for a retry, and differs between groups", () => {
  const idOf = (changes: Partial<Delivery>) =>
    pushRequestOf({ ...DELIVERY, ...changes }, [OLD], 0).headers["webhook-id"];
  equal(idOf({ attempt: 2 }), idOf({}));
  notEqual(idOf({ group: "other" }), idOf({}));
});

function respond(
  status: number,
  body: string | null = "",
  headers: Record<string, string> = {},
  ids = ["a", "b", "c"],
) {
  const head = { status, headers: new Map(Object.entries(headers)), isPersistent: true };
  const outcome = outcomeOf({ kind: "response", head, body: body === null ? null : utf8(body) }, ids, 0);
  return { ...outcome, kinds: outcome.jobs.map(({ kind }) => kind).join(" ") };
}

test("outcomeOf: statuses map to acks, nacks and releases", () => {
  for (const status of [200, 202, 204, 299]) equal(respond(status, null).kinds, "ack ack ack");
  for (const status of [301, 307, 401, 404, 429, 500, 503]) equal(respond(status).kinds, "nack nack nack");
  deepEqual([respond(410).kinds, respond(410).isGone], ["release release release", true]);
  equal(outcomeOf({ kind: "unreachable", reason: "" }, ["a"], 0).jobs[0]!.kind, "release");
  equal(outcomeOf({ kind: "failed", reason: "" }, ["a"], 0).jobs[0]!.kind, "nack");
  ok(!JSON.stringify(respond(500, "internal data")).includes("internal data"));
});

test("outcomeOf: Retry-After suspends delivery for 1 s to 1 h", () => {
  const texts = ["0", "7", "9".repeat(400), "Thu, 01 Jan 1970 00:01:00 GMT", "-1", "soon"];
  const delays = texts.map((text) => respond(429, "", { "retry-after": text }).suspendMs);
  deepEqual(delays, [1_000, 7_000, 3_600_000, 60_000, undefined, undefined]);
  equal(respond(503, "", { "retry-after": "7" }).kinds, "release release release");
  equal(respond(500, "", { "retry-after": "7" }).kinds, "nack nack nack");
});

test("outcomeOf: a 207 response nacks the failed jobs, releases the skipped ones and acks the rest", () => {
  const { jobs } = respond(207, '{"failed":[{"id":"b","delayMs":5,"reason":"busy"}],"skipped":["c"]}');
  deepEqual(jobs, [{ kind: "ack" }, { kind: "nack", reason: "busy", isDead: false, delayMs: 5 }, { kind: "release" }]);
  equal(respond(207, '{"skipped":["a","b","c"]}').health, "down");
});

test("outcomeOf: a failure applies to every job with its id", () => {
  for (const list of ['{"id":"a"}', '{"id":"a"},{"id":"a"}']) {
    equal(respond(207, `{"failed":[${list}]}`, {}, ["a", "b", "a"]).kinds, "nack ack nack");
  }
});

test("outcomeOf: a malformed 207 response acknowledges nothing", () => {
  const failures = [
    '"a"',
    "null",
    '{"id":"x"}',
    '{"id":"a"},{"id":"a"}',
    '{"id":"a","delayMs":-1}',
    '{"id":"a","dead":1}',
  ];
  const bodies = [null, "", "null", "[]", "{}", "7", '{"failures":[]}', '{"failed":{}}', '{"failed":null}'];
  const both = '{"failed":[{"id":"a"}],"skipped":["a"]}';
  for (const body of [...bodies, both, ...failures.map((list) => `{"failed":[${list}]}`)]) {
    equal(respond(207, body).kinds, "nack nack nack", String(body));
  }
});

test("SecretBox: a secret opens only for its subscription, and under a key that is still listed", () => {
  const box = (...keys: Uint8Array[]) => new SecretBox({ cipher: aesGcm, random: new SimulatedRandom(1) }, keys);
  const [secret, context] = [utf8("s".repeat(24)), { group: "mailer", url: "https://app.example/" }];
  const stored = box(OLD).seal(secret, context);
  ok(!stored.includes("c3Nz"));
  deepEqual(box(OLD, NEW).open(stored, context), { secret, isOutdated: false });
  deepEqual(box(NEW, OLD).open(stored, context), { secret, isOutdated: true });
  deepEqual(box(NEW).open(box().seal(secret, context), context), { secret, isOutdated: true });
  equal(box(NEW).open(stored, context), null);
  equal(box(OLD).open(stored, { ...context, url: "https://evil.example/" }), null);
  equal(box(OLD).open(stored, { ...context, group: "other" }), null);
  equal(box(OLD).open(stored.slice(0, 32), context), null);
});
