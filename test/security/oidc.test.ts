/** Verifies tokens of OIDC issuers, the loading of their keys, and SASL/OAUTHBEARER. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { createServer } from "node:http";
import { once } from "node:events";
import { test } from "node:test";
import { webOutbound } from "../../adapters/node/outbound_http.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { oidcIssuers } from "../../src/base/oidc_settings.ts";
import { saslAuthenticateApi } from "../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { readInitialResponse } from "../../src/sasl/oauth_bearer.ts";
import { OidcKeys } from "../../src/security/oidc_keys.ts";
import { ManualClock } from "../manual_clock.ts";
import { overrideLimits } from "../override_limits.ts";
import type { KafkaConnection } from "../server/kafka_connection.ts";
import {
  ISSUER,
  kafkaFetch,
  oauthBearer,
  OIDC,
  openTokenServer,
  rule,
  signJwt,
  type TokenServer,
  utf8,
} from "./token_fixture.ts";

const CHAT = "/v1/topics/chat-1/records";
const INVALID = "401 unauthenticated";
const UNAVAILABLE = "503 not_ready";

function grant({ broker }: TokenServer, user: string, text: string): Promise<void> {
  return broker.security.createAcls([{ ...rule(text), principal: `User:${user}`, host: "*" }]);
}

/** Publishes a key, and returns a function that issues tokens for alice that last two days. */
async function addKey({ issuer, times }: TokenServer, kid: string, alg = "ES256") {
  const jwk = await issuer.addKey(kid, alg);
  const standard = () => ({ iss: ISSUER, aud: "sentinel", sub: "alice", exp: times().iat + 172_800 });
  return (claims: object = {}, header: object = {}) =>
    signJwt(jwk, { alg, kid, ...header }, { ...standard(), ...claims });
}

test("an OIDC principal has only the ACLs that name it, and the deny ACLs of all users", async () => {
  await using server = await openTokenServer();
  const issue = await addKey(server, "a");
  const token = await issue();
  equal(await server.outcome(CHAT, token), "403 forbidden_topic", "the defaults before the first ACL");
  await grant(server, "*", "read topic *");
  await grant(server, "alice", "read topic *");
  equal(await server.outcome(CHAT, token), "403 forbidden_topic");
  equal(await server.outcome(CHAT, await issue({ sub: "admin" })), "403 forbidden_topic");
  await grant(server, "oidc:alice", "read topic chat-1");
  equal(await server.outcome(CHAT, token), "200");
  await grant(server, "*", "deny read topic chat-*");
  equal(await server.outcome(CHAT, token), "403 forbidden_topic");
  const reserved = { name: "oidc:alice", rules: [rule("read topic a")], expiresMs: null, maxTtlSeconds: 1 };
  const { security } = server.broker;
  for (
    const change of [
      security.createToken(reserved),
      security.createSigningKey(reserved),
      security.setPasswords("oidc:a", []),
    ]
  ) {
    await rejects(change, /prefix of an OIDC issuer/);
  }
});

test("OIDC users without ACLs have one share together, so they cannot lock out other users", async () => {
  // Each of these bodies is too large for half of the memory, so the error names the owner.
  using _ = overrideLimits({ requestMemoryBytesMax: 100_000 });
  await using server = await openTokenServer();
  const issue = await addKey(server, "a");
  await grant(server, "*", "deny read topic other");
  await grant(server, "oidc:alice", "read topic chat-1");
  const detailFor = async (sub: string): Promise<string> => {
    const body = JSON.stringify({ config: { padding: "a".repeat(20_000) } });
    return (await (await server.http("/v1/topics/a", await issue({ sub }), { method: "PUT", body })).json()).detail;
  };
  match(await detailFor("alice"), /^oidc:alice has/);
  for (const sub of ["eve", "mallory"]) match(await detailFor(sub), /^The group of OIDC users without ACLs has/);
});

test("an OIDC token needs its issuer's key, algorithm, audience and an expiry", async () => {
  await using server = await openTokenServer();
  await grant(server, "oidc:alice", "read topic chat-1");
  const [ec, rsa, ed] = [
    await addKey(server, "ec"),
    await addKey(server, "rsa", "RS256"),
    await addKey(server, "ed", "EdDSA"),
  ];
  for (const token of [ec({ aud: ["x", "sentinel"] }), rsa(), rsa({}, { alg: "PS256" }), ed()]) {
    equal(await server.outcome(CHAT, await token), "200");
  }
  const { mint } = await server.createKey();
  const rejected = [
    ec({ iss: `${ISSUER}/` }),
    ec({ aud: "other" }),
    ec({ aud: undefined }),
    ec({ exp: undefined }),
    ec({ sub: "" }),
    ec({ sub: 7 }),
    ec({ nbf: server.times().iat + 61 }),
    ec({}, { kid: "rsa" }),
    rsa({}, { alg: "RS512" }),
    ec({ rules: [rule("read topic chat-1")], ...server.times() }, { typ: "sentinel+jwt" }),
    mint({ iss: ISSUER, aud: "sentinel" }, { typ: "JWT", kid: "ec" }),
  ];
  for (const [at, token] of rejected.entries()) equal(await server.outcome(CHAT, await token), INVALID, `token ${at}`);
  equal(await server.outcome(`${CHAT}?access_token=${await ec({ url: true, ...server.times() })}`), INVALID);
  equal(server.issuer.requests.length, 2);
});

test("an unknown kid refreshes the JWKS at most every 30 seconds, and a withdrawn key ends its waiting reads", async () => {
  await using server = await openTokenServer();
  const { clock, issuer } = server;
  await grant(server, "oidc:alice", "read topic chat-1");
  const first = await (await addKey(server, "first"))();
  equal(await server.outcome(CHAT, first), "200");
  const issue = await addKey(server, "second");
  deepEqual([await server.outcome(CHAT, await issue()), issuer.requests.length], [UNAVAILABLE, 2]);
  clock.advance(LIMITS.oidcRefreshGapMsMin);
  equal(await server.outcome(CHAT, await issue({}, { kid: "unknown" })), INVALID);
  deepEqual([await server.outcome(CHAT, await issue()), issuer.requests.length], ["200", 4]);

  clock.advance(LIMITS.oidcRefreshMs - 1_000);
  const waiting = server.whenWaiting();
  const poll = server.outcome(`${CHAT}?wait=25`, first);
  await waiting;
  issuer.keys.shift();
  clock.advance(1_000);
  deepEqual([await poll, await server.outcome(CHAT, await issue())], [INVALID, "200"]);
});

test("OidcKeys keeps its keys for 24 hours of an outage, and distrusts a discovery document that misleads", async () => {
  const clock = new ManualClock();
  const jwks = { keys: [null, { kty: "oct", kid: "a", k: "a" }, { kty: "OKP", crv: "Ed25519", kid: "a", x: "a" }] };
  let discovery: object | null = { issuer: ISSUER, jwks_uri: `${ISSUER}/jwks` };
  let refreshed = Promise.withResolvers<string | null>();
  const get = async (url: string) => ({
    status: discovery ? 200 : 302,
    text: JSON.stringify(url.endsWith("jwks") ? jwks : discovery),
  });
  const keys = new OidcKeys(OIDC, { clock, outbound: { get }, onRefresh: (failure) => refreshed.resolve(failure) });
  const refresh = async (document: object | null, afterMs: number = LIMITS.oidcRefreshMs) => {
    [discovery, refreshed] = [document, Promise.withResolvers()];
    clock.advance(afterMs);
    return String(await refreshed.promise);
  };
  const [key, ...more] = await keys.find("a");
  equal(more.length, 0);
  match(await refresh({ issuer: "https://evil.example", jwks_uri: `${ISSUER}/jwks` }), /names the issuer/);
  match(await refresh({ issuer: ISSUER, jwks_uri: "http://id.example/jwks" }), /HTTPS/);
  match(await refresh({ issuer: ISSUER, jwks_uri: "https://127.0.0.1/jwks" }), /HTTPS/);
  match(await refresh(null, LIMITS.oidcKeysAgeMsMax - 3 * LIMITS.oidcRefreshMs - 1), /status 302/);
  equal(keys.validate(key!), null);
  clock.advance(1);
  equal(keys.validate(key!)?.code, "not_ready");
  await rejects(keys.find("a"), { code: "not_ready" });
  await refresh({ issuer: ISSUER, jwks_uri: `${ISSUER}/jwks` });
  equal(keys.validate(key!), null);
  keys.close();
  equal(clock.pending, 0);
});

test("outbound GET follows no redirect and limits the size of the response", async () => {
  const server = createServer(({ url }, response) => {
    response.writeHead(url === "/moved" ? 302 : 200, { location: "/", connection: "close" }).end("12345");
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const get = (path: string, bytesMax: number) =>
    webOutbound.get(`http://127.0.0.1:${(server.address() as { port: number }).port}${path}`, {
      timeoutMs: 60_000,
      bytesMax,
    });
  try {
    deepEqual([await get("/", 5), (await get("/moved", 5)).status], [{ status: 200, text: "12345" }, 302]);
    await rejects(get("/", 4), /limit of 4 bytes/);
  } finally {
    server.close();
  }
});

test("the oidc setting rejects plaintext issuers and ambiguous prefixes, and requires a secret", async () => {
  const parse = (value: unknown) => oidcIssuers().safeParse(value);
  deepEqual(parse(JSON.stringify([{ issuer: ISSUER, audience: "sentinel" }])).data, [OIDC]);
  const invalid = [
    [{ ...OIDC, issuer: "http://id.example" }],
    [{ ...OIDC, jwksUri: "http://localhost@id.example/" }],
    [{ ...OIDC, prefix: "" }],
    [{ ...OIDC, prefix: "ad" }],
    [{ ...OIDC, audiance: "a" }],
    [OIDC, { ...OIDC, issuer: "https://other.example" }],
    "{",
  ];
  for (const value of invalid) ok(!parse(value).success, JSON.stringify(value));
  await rejects(openTokenServer({ secretFile: undefined }), /--oidc requires --secret-file/);
});

test("readInitialResponse parses RFC 7628's example and rejects malformed messages", () => {
  const read = (text: string) => readInitialResponse(utf8(text.replaceAll("|", "\x01")));
  deepEqual(read("n,a=a=2Cb,|host=server.example.com|port=143|auth=Bearer vF9d==||"), {
    authorizationId: "a,b",
    token: "vF9d==",
  });
  for (
    const text of [
      "",
      "|",
      "n,,|auth=Bearer a|",
      "p=tls,,|auth=Bearer a||",
      "n,,|auth=Bearer a|auth=Bearer b||",
      "n,,|||",
    ]
  ) {
    equal(read(text), null, text);
  }
});

/** Asserts that a token is rejected as in RFC 7628 §3.2.3, and returns the error message. */
async function rejection(connection: KafkaConnection, token: string, authorizationId = ""): Promise<string> {
  const challenge = await oauthBearer(connection, token, authorizationId);
  deepEqual([challenge!.errorCode, new TextDecoder().decode(challenge!.authBytes)], [0, '{"status":"invalid_token"}']);
  const failure = await connection.ask(saslAuthenticateApi, 2, { authBytes: Uint8Array.of(1) });
  equal(failure!.errorCode, 58);
  equal(await kafkaFetch(connection, "chat-1"), null);
  return failure!.errorMessage!;
}

test("OAUTHBEARER rejects a bad token after a challenge, and closes the connection if the issuer is unreachable", async () => {
  await using server = await openTokenServer();
  const { mint } = await server.createKey();
  match(await rejection(await server.kafka(), await mint({ exp: 1 })), /expired/);
  match(await rejection(await server.kafka(), await mint(), "bob"), /authorization id/);
  const guesser = await server.kafka();
  await oauthBearer(guesser, "a.b.c");
  equal((await oauthBearer(guesser, await mint()))!.errorCode, 58);
  server.issuer.documents.clear();
  equal(await oauthBearer(await server.kafka(), await (await addKey(server, "a"))()).catch(() => null), null);
  match(server.lines.join(), /Cannot load the keys of the OIDC issuer https:\/\/id.example/);
});

test("a Kafka connection re-authenticates with new permissions, even after it was idle beyond its token's expiry", async () => {
  await using server = await openTokenServer();
  const { mint } = await server.createKey();
  const connection = await server.kafka();
  const errorOf = async (topic: string) =>
    (await kafkaFetch(connection, topic))!.responses[0]!.partitions[0]!.errorCode;
  equal((await oauthBearer(connection, await mint(), "alice"))!.sessionLifetimeMs, 5_000);
  deepEqual([await errorOf("chat-1"), await errorOf("chat-2")], [0, 29]);
  server.clock.advance(60_000);
  equal((await connection.ask(saslHandshakeApi, 1, { mechanism: "PLAIN" }))!.errorCode, 34);
  // A second key with the same name is the same principal.
  const renewed = await (await server.createKey()).mint({
    rules: [rule("read topic chat-2")],
    exp: server.times().iat + 0.0005,
  });
  equal((await oauthBearer(connection, renewed))!.sessionLifetimeMs, 1);
  deepEqual([await errorOf("chat-1"), await errorOf("chat-2")], [29, 0]);
  server.clock.advance(LIMITS.reauthenticationGapMsMin);
  match(await rejection(connection, await mint({ sub: "bob" })), /another principal/);
});
