/** Verifies signing keys, the tokens that they mint, and tokens in URLs. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { SignJWT } from "jose";
import { mintToken } from "../../adapters/web/tokens.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import { createHttpApp } from "../../src/http/app.ts";
import { encodeBase64Url } from "../../src/bytes/base64.ts";
import { isAllowed, mintedAuthorizer } from "../../src/security/authorizer.ts";
import { FairQueue } from "../../src/security/fair_queue.ts";
import { currentPlatform } from "../adapters/current.ts";
import { requestContext } from "../http/request_context.ts";
import { openBroker, produce } from "../broker/broker_fixture.ts";
import { callGrpc, METHODS } from "../protocols/grpc/grpc_client.ts";
import { SeededRandom } from "../seeded_random.ts";
import { openTokenServer, outcomeOf, rule, type TokenServer, utf8 } from "./token_fixture.ts";

const records = (topic: string): string => `/v1/topics/${topic}/records`;
const CHAT = records("chat-1");
const POST = { method: "POST", body: '{"value":1}' };
const INVALID = "401 unauthenticated";

test("a signing key is created, used by mintToken, listed and revoked over HTTP, and no secret is stored or logged", async () => {
  await using server = await openTokenServer();
  const { token: admin } = await server.broker.security.createToken({
    name: "a",
    rules: [rule("all cluster *")],
    expiresMs: null,
  });
  const create = (rules: string[]) =>
    server.http("/v1/signing-keys", admin, {
      method: "POST",
      body: JSON.stringify({ name: "web", rules: rules.map(rule) }),
    });
  equal(await outcomeOf(await create(["alter cluster *"])), "422 invalid_parameter");
  const { key, ...description } = await (await create(["read topic chat-*"])).json();
  deepEqual(await (await server.http("/v1/signing-keys", admin)).json(), { keys: [description] });
  const token = await mintToken(key, {
    subject: "é",
    ttlSeconds: 600,
    url: true,
    allow: [{ operation: "read", topic: "chat-1" }],
  });
  equal(await server.outcome(CHAT, token), "200");
  equal(await server.outcome(`${records("chat-2")}?access_token=${token}`), "403 forbidden_topic");
  equal(await server.outcome("/v1/signing-keys", token), "403 forbidden_cluster");

  const revoke = () => server.http(`/v1/signing-keys/${description.id}`, admin, { method: "DELETE" });
  const stored = JSON.stringify(server.broker.securityStore.snapshot());
  deepEqual(await (await revoke()).json(), { unreachableNodes: [] });
  equal(await server.outcome(CHAT, token), INVALID, "the cached signature must not outlive the key");
  equal(await outcomeOf(await revoke()), "404 unknown_signing_key");
  const { d } = JSON.parse(atob(key.slice(13).replaceAll("-", "+").replaceAll("_", "/")));
  for (const secret of [key, d, token.split(".")[2]!]) ok(!(stored + server.lines.join()).includes(secret));
});

test("signing keys survive a restart and a snapshot", async () => {
  const first = await openBroker({ secretFile: "secret" });
  const create = () =>
    first.broker.security.createSigningKey({ name: "web", rules: [rule("read topic a")], maxTtlSeconds: 1 });
  const { description } = await create();
  await first.broker.security.revokeSigningKey((await create()).description.id);
  await first.broker.close();
  await using second = await openBroker({ secretFile: "secret" }, first.disk);
  const store = second.broker.securityStore;
  for (const record of [{ type: "snapshot" }, ...store.snapshot()]) store.apply(record);
  deepEqual(store.signingKeys(), [description]);
});

test("a minted token can run a transaction only on its own topics and groups, with its own idempotency keys", async () => {
  await using server = await openTokenServer();
  const { mint } = await server.createKey(["write topic chat-*"]);
  const rules = [rule("write topic chat-1")];
  const [ada, bob] = [await mint({ rules, sub: "ada" }), await mint({ rules, sub: "bob" })];
  const write = (topic: string) => ({ topic, records: [{ value: 1 }] });
  const send = (token: string, body: object) =>
    server.http("/v1/transactions", token, {
      method: "POST",
      body: JSON.stringify(body),
      headers: { "idempotency-key": "k" },
    });
  equal(await outcomeOf(await send(ada, { writes: [write("chat-1"), write("chat-2")] })), "403 forbidden_topic");
  equal(
    await outcomeOf(await send(ada, { group: "g", acks: [{ lease: "t:0:1:0123456789abcdef" }] })),
    "403 forbidden_group",
  );
  const replayed = async (token: string) => {
    const response = await send(token, { writes: [write("chat-1")] });
    equal(response.status, 200);
    return response.headers.has("idempotency-replayed");
  };
  deepEqual([await replayed(ada), await replayed(bob), await replayed(ada)], [false, false, true]);
});

test("a minted token can do only what both it and its key allow", async () => {
  await using server = await openTokenServer();
  const { mint } = await server.createKey(["read topic chat-*", "deny read topic chat-2"]);
  const token = await mint({ rules: ["all topic c*", "all topic other"].map(rule) });
  const outcomes = ["chat-1", "chat-2", "other"].map((topic) => server.outcome(records(topic), token));
  deepEqual(await Promise.all([...outcomes, server.outcome(CHAT, token, POST)]), [
    "200",
    ...Array(3).fill("403 forbidden_topic"),
  ]);
});

test("mintedAuthorizer allows an operation somewhere exactly if key and token allow it on a common name", () => {
  const random = new SeededRandom(1);
  const patterns = ["*", "a", "b", "ab", "a*", "b*", "ab*"];
  const rules = () =>
    Array.from(
      { length: 1 + random.below(3) },
      () =>
        rule(
          `${random.pick(["allow", "allow", "deny"])} ${random.pick(["all", "read", "write"])} topic ${
            random.pick(patterns)
          }`,
        ),
    );
  for (let round = 0; round < 1_000; round++) {
    const [key, token] = [rules(), rules()];
    const authorizer = mintedAuthorizer(key, token, { kind: "minted", name: "web", subject: "a" }, () => null);
    const expected = ["a", "b", "ab", "az", "bz", "abz", "z"].some((name) =>
      isAllowed(key, "write", "topic", name) && isAllowed(token, "write", "topic", name)
    );
    equal(authorizer.allows("write", "topic", null), expected, JSON.stringify({ key, token }));
  }
});

test("the verifier rejects forged, overlong and overbroad tokens", async () => {
  await using server = await openTokenServer();
  const [{ mint, id, jwk }, other] = [await server.createKey(), await server.createKey()];
  const { iat: now } = server.times();
  const [, claims, signature] = (await mint()).split(".");
  const withHeader = (fields: object) =>
    `${
      encodeBase64Url(utf8(JSON.stringify({ alg: "ES256", typ: "sentinel+jwt", kid: id, ...fields })))
    }.${claims}.${signature}`;
  const hmac = new SignJWT({ sub: "a" }).setProtectedHeader({ alg: "HS256", typ: "sentinel+jwt", kid: id });
  const rejected: [RegExp, string][] = [
    [/signature/, await other.mint({}, { kid: id, jwk: { ...other.jwk, d: undefined } })],
    [/signature/, withHeader({ extra: 1 })],
    [/algorithm ES256/, withHeader({ alg: "none" })],
    [/algorithm ES256/, await hmac.sign(utf8(jwk.x))],
    [/crit/, withHeader({ crit: ["b64"], b64: true })],
    [/no kid/, withHeader({ kid: 1 })],
    [/--oidc/, await mint({}, { typ: "JWT" })],
    [/not a signed JWT/, "a.b.c"],
    [/not a signed JWT/, `${encodeBase64Url(utf8("null"))}.${claims}.${signature}`],
    [/at most 3600 s/, await mint({ iat: now + 3_660, exp: now + 3_661 })],
    [/not valid before/, await mint({ nbf: now + 61 })],
    [/claim exp/, await mint({ exp: undefined })],
    [/claim sub/, await mint({ sub: "a\nb" })],
    [/claim rules.0/, await mint({ rules: [rule("read topic *")] })],
    [/claim rules.0/, await mint({ rules: [{ ...rule("read topic a*"), name: "" }] })],
    [/claim rules.0/, await mint({ rules: [rule("alter cluster kafka-cluster")] })],
    [/claim rules/, await mint({ rules: Array(17).fill(rule("read topic chat-1")) })],
    [/expired/, await mint({ exp: now })],
  ];
  for (const [reason, token] of rejected) {
    const problem = await (await server.http(CHAT, token)).json();
    equal(problem.status, 401, String(reason));
    match(problem.detail, reason);
  }
  await rejects(server.native({ token: await mint({ padding: "a".repeat(LIMITS.jwtBytesMax) }) }), /exceed the limit/);
  equal(await server.outcome(CHAT, await mint({ iat: 0, nbf: now + 60, exp: now + 3_660 })), "200");
});

test("the verifier checks a signature once, and rejects a key that was revoked during the check", async () => {
  await using server = await openTokenServer();
  const { mint, id } = await server.createKey();
  const { verify } = server.jwt;
  let checks = 0;
  server.jwt.verify = async (...args) => {
    if (++checks === 2) await server.broker.security.revokeSigningKey(id);
    return await verify(...args);
  };
  const token = await mint();
  deepEqual([await server.outcome(CHAT, token), await server.outcome(CHAT, token), checks], ["200", "200", 1]);
  // This route needs no permission, so only the verifier can reject the token.
  equal(await server.outcome("/livez", await mint({ sub: "bob" })), INVALID);
  equal(await server.outcome("/livez", token), INVALID);
});

test("gRPC accepts a large request with a token that has yet to be verified, and rejects a forged one", async () => {
  await using server = await openTokenServer();
  const token = await (await server.createKey()).mint({ rules: [rule("write topic chat-1")] });
  const request = { topic: "chat-1", records: [{ value: new Uint8Array(700_000) }] };
  const call = (bearer: string) =>
    Array.fromAsync(callGrpc(server.address, METHODS.Produce, request, { authorization: `Bearer ${bearer}` }));
  equal((await call(token)).length, 1);
  request.records = [{ value: new Uint8Array(1) }];
  await rejects(call(`${token}AAAA`), /status 16/);
});

test("a subject's waiting reads are limited without affecting other subjects of its key", async () => {
  await using server = await openTokenServer();
  const { mint } = await server.createKey();
  const token = await mint();
  const native = await server.native({ token });
  let waiting = server.whenWaiting(LIMITS.subjectWaitsMax);
  const wait = () => native.fetch({ topic: "chat-1", partition: 0, offset: 0, waitMs: 25_000 });
  const reads = Array.from({ length: LIMITS.subjectWaitsMax }, wait);
  await waiting;
  equal(await server.outcome(`${CHAT}?wait=25`, await mint()), "429 overloaded");
  waiting = server.whenWaiting();
  const other = server.outcome(`${CHAT}?wait=25`, await mint({ sub: "bob" }));
  await waiting;
  await produce(server.broker, "chat-1", "a");
  await Promise.all(reads);
  equal(await other, "200");
  equal((await wait()).records.length, 1);
});

test("a subject's open streams are limited, even if they do not wait for records", async () => {
  await using server = await openTokenServer();
  const { mint } = await server.createKey();
  const open = await inProcessHttp(server);
  const stream = (token: string) => open(CHAT, token, "text/event-stream");
  const [alice, bob] = [await mint(), await mint({ sub: "bob" })];
  const streams = await Promise.all(Array.from({ length: LIMITS.subjectWaitsMax }, () => stream(alice)));
  deepEqual([(await stream(alice)).status, (await stream(bob)).status], [429, 200]);
  await streams[0]!.body!.cancel();
  equal((await stream(alice)).status, 200);
});

test("requests that wait for the verification of a token leave capacity for authenticated requests", async () => {
  await using server = await openTokenServer();
  const token = await (await server.createKey()).mint();
  const open = await inProcessHttp(server, { httpRequestsInFlightMax: 8 });
  equal((await open(CHAT, token)).status, 200);
  const verdict = Promise.withResolvers<boolean>();
  server.jwt.verify = () => verdict.promise;
  const forged = Array.from({ length: 4 }, () => open(CHAT, `${token}A`));
  for (let count = 0; count < 8; count++) equal((await open(CHAT, `${token}A`)).status, 429);
  equal((await open(CHAT, token)).status, 200);
  verdict.resolve(false);
  deepEqual((await Promise.all(forged)).map(({ status }) => status), Array(4).fill(401));
});

/** Calls the HTTP app without sockets, so that nothing reads a response unless the test does. */
async function inProcessHttp({ broker, clock, jwt }: TokenServer, limits = {}) {
  const platform = { ...currentPlatform({ memory: true }), clock, jwt };
  const authenticator = await Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform,
    adminPasswords: ["a"],
  });
  const app = createHttpApp({
    ...platform,
    limits,
    broker: authenticator.anonymous,
    brokerFor: ({ authorization }) => authenticator.byBearerToken(authorization!, "10.0.0.1"),
  });
  return (path: string, authorization: string, accept = "application/json") => {
    const request = new Request(`http://localhost${path}`, { headers: { authorization, accept } });
    return app.handle(request, requestContext(request));
  };
}

test("access_token is accepted only for short read-only tokens, on routes that read records", async () => {
  await using server = await openTokenServer();
  const { mint } = await server.createKey();
  const token = await mint({ url: true });
  const inUrl = (path: string, bearer = token, init?: RequestInit) =>
    server.outcome(`${path}?access_token=${bearer}`, undefined, init);
  deepEqual([await inUrl(CHAT), await inUrl("/v1/topics/chat-1/search")], ["200", "200"]);
  const stored = await server.broker.security.createToken({
    name: "a",
    rules: [rule("read topic *")],
    expiresMs: null,
  });
  const unfit = [
    stored.token,
    await mint(),
    await mint({ url: true, rules: [rule("all topic chat-1")] }),
    await mint({ url: true, rules: [rule("read topic chat-1"), rule("read group g")] }),
    await mint({ url: true, exp: server.times().iat + 961 }),
  ];
  for (const each of unfit) deepEqual([await server.outcome(CHAT, each), await inUrl(CHAT, each)], ["200", INVALID]);
  const misplaced = [
    await inUrl(CHAT, token, POST),
    await inUrl("/v1/topics/chat-1"),
    await inUrl(CHAT, `${token}&access_token=${token}`),
    await server.outcome(`${CHAT}?access_token=${token}`, token),
  ];
  deepEqual(misplaced, Array(4).fill("400 invalid_request"));
});

test("responses to a URL token are never cached and never contain the token", async () => {
  await using server = await openTokenServer();
  const token = await (await server.createKey()).mint({ url: true });
  await produce(server.broker, "chat-1", "a");
  const range = `/v1/topics/chat-1/partitions/0/records?from=0&access_token=${token}&to=1`;
  await server.broker.alterTopic("chat-1", { config: { "cleanup.policy": "compact" } });
  await server.broker.produceRecords("chat-1", [{ record: { key: utf8("k"), value: utf8("v"), headers: [] } }], {
    acks: "all",
  });
  for (
    const path of [
      range,
      `/v1/topics/chat-1/keys/k?access_token=${token}`,
      `${range}&typo=1`,
      `/none?access_token=${token}`,
    ]
  ) {
    const response = await server.http(path);
    equal(response.headers.get("cache-control"), "no-store", path);
    ok(!(await response.text() + [...response.headers]).includes(token));
  }
});

test("mintToken rejects options that the broker would reject", async () => {
  await using server = await openTokenServer();
  const { key } = await server.createKey();
  const valid = { subject: "a", ttlSeconds: 60, allow: [{ operation: "read", topic: { prefix: "chat-" } }] } as const;
  equal(await server.outcome(CHAT, await mintToken(key, { ...valid, ttlSeconds: 600 })), "200");
  await rejects(mintToken(key.slice(0, -9), valid), /Invalid signing key/);
  const mistakes = [
    { subject: "" },
    { ttlSeconds: 0 },
    { ttlSeconds: 901, url: true },
    { allow: [] },
    { allow: [{ operation: "read", topic: "*" }] },
    { allow: [{ operation: "read", topic: { prefix: "" } }] },
    { allow: [{ operation: "write", topic: "a" }], url: true },
  ] as const;
  for (const mistake of mistakes) await rejects(mintToken(key, { ...valid, ...mistake }), TypeError);
});

test("FairQueue serves addresses in turn, and sheds the tasks of the busiest one", async () => {
  const queue = new FairQueue(1, 4, "tasks");
  const order: string[] = [];
  const run = (name: string) => queue.run(name[0]!, async () => void order.push(name)).then(() => [], () => [name]);
  const rejected = await Promise.all(["a0", "a1", "a2", "a3", "a4", "a5", "b1", "c1"].map(run));
  deepEqual([order, rejected.flat()], [["a0", "a1", "b1", "c1", "a2"], ["a3", "a4", "a5"]]);
  deepEqual(await run("a6"), []);
});

test("FairQueue treats an IPv6 /64 as one client, so that a host with many addresses cannot lock out others", async () => {
  const queue = new FairQueue(1, 2, "tasks");
  const addresses = ["fd00:0:0:1:0:0:0:1", "fd00:0:0:1:0:0:0:2", "fd00:0:0:1:0:0:0:3", "10.0.0.1"];
  const results = await Promise.allSettled(addresses.map((address) => queue.run(address, async () => {})));
  deepEqual(results.map(({ status }) => status), ["fulfilled", "fulfilled", "rejected", "fulfilled"]);
});
