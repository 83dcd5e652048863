/** Verifies on every protocol that sessions and waiting reads end with their credentials, and deliver nothing afterwards. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { Authenticator } from "../../src/broker/authenticator.ts";
import { createHttpApp } from "../../src/http/app.ts";
import { frame } from "../protocols/grpc/http2_peer.ts";
import { messageBytes } from "../../src/protocols/grpc/protobuf/write_message.ts";
import { CONSUME_REQUEST, RECORD } from "../../src/protocols/grpc/sentinel_proto.ts";
import { saslAuthenticateApi } from "../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { saltPassword, ScramClient } from "../../src/sasl/scram.ts";
import { currentPlatform } from "../adapters/current.ts";
import { produce } from "../broker/broker_fixture.ts";
import { requestContext } from "../http/request_context.ts";
import { callGrpc, METHODS } from "../protocols/grpc/grpc_client.ts";
import { openGrpc, SENTINEL, statusIn } from "../protocols/grpc/grpc_fixture.ts";
import {
  ISSUER,
  kafkaFetch,
  oauthBearer,
  openTokenServer,
  outcomeOf,
  rule,
  signJwt,
  type TokenServer,
  utf8,
} from "./token_fixture.ts";

const platform = currentPlatform({ memory: true });
const RULES = ["read topic chat-1", "read group workers"].map(rule);
const RECORDS = "/v1/topics/chat-1/records";
const LEASES = { topics: ["chat-1"], wait: 25 };

interface Credential {
  readonly token: string;
  readonly end: () => unknown;
}

async function storedToken({ broker }: TokenServer, expiresMs: number | null = null): Promise<Credential> {
  const { token, description } = await broker.security.createToken({ name: "app", rules: RULES, expiresMs });
  return { token, end: () => broker.security.revokeToken(description.id) };
}

async function oidcToken({ broker, issuer, times }: TokenServer): Promise<string> {
  await broker.security.createAcls(RULES.map((each) => ({ ...each, principal: "User:oidc:alice", host: "*" })));
  const claims = { iss: ISSUER, aud: "sentinel", sub: "alice", exp: times().exp + 3_600 };
  return await signJwt(await issuer.addKey("a"), { alg: "ES256", kid: "a" }, claims);
}

/** The ways in which access ends, each with the HTTP status and code that a waiting read then gets. */
const ENDINGS: Record<string, [string, (server: TokenServer) => Promise<Credential>]> = {
  "a stored token is revoked": ["401 unauthenticated", storedToken],
  "a stored token expires": ["401 unauthenticated", async (server) => ({
    ...await storedToken(server, server.clock.nowMs() + 5_000),
    end: () => server.clock.advance(5_000),
  })],
  "a minted token expires": ["401 token_expired", async (server) => ({
    token: await (await server.createKey()).mint({ rules: RULES }),
    end: () => server.clock.advance(5_000),
  })],
  "a signing key is revoked": ["401 unauthenticated", async (server) => {
    const { id, mint } = await server.createKey();
    return { token: await mint({ rules: RULES }), end: () => server.broker.security.revokeSigningKey(id) };
  }],
  "an ACL is deleted": ["403 forbidden_topic", async (server) => ({
    token: await oidcToken(server),
    end: () => server.broker.security.deleteAcls([{ resource: "topic" }]),
  })],
};

for (const [when, [expected, open]] of Object.entries(ENDINGS)) {
  // The clock never reaches the end of the waits, so a read that is not woken makes the test time out.
  test(`waiting reads of every protocol end without records when ${when}`, async () => {
    await using server = await openTokenServer();
    const { token, end } = await open(server);
    const [kafka, native] = [await server.kafka(), await server.native({ token })];
    await oauthBearer(kafka, token);
    const waiting = server.whenWaiting(7);
    const stream = async (accept: string) => await (await server.http(RECORDS, token, { headers: { accept } })).text();
    const metadata = { authorization: `Bearer ${token}`, "sentinel-follow": "true" };
    const codeOf = (thrown: { code: string }) => thrown.code;
    const reads = Promise.all([
      server.outcome(`${RECORDS}?wait=25`, token),
      server.outcome("/v1/groups/workers/leases", token, { method: "POST", body: JSON.stringify(LEASES) }),
      stream("text/event-stream"),
      stream("application/x-ndjson"),
      callGrpc(server.address, METHODS.Consume, { topic: "chat-1" }, metadata).next().catch(String),
      native.fetch({ topic: "chat-1", partition: 0, offset: 0, waitMs: 25_000 }).catch(codeOf),
      kafkaFetch(kafka, "chat-1", 25_000),
    ]);
    await waiting;
    await end();
    const [poll, leases, events, lines, grpc, nativeCode, fetched] = await reads;
    const [status, code] = expected.split(" ");
    deepEqual([poll, leases, nativeCode], [expected, expected, code]);
    match(events, new RegExp(`event: problem\n.*\n.*"code":"${code}"`));
    equal(JSON.parse(lines.trim()).problem.code, code);
    match(String(grpc), status === "401" ? /status 16/ : /status 7/);
    // Kafka clients treat an authentication error as fatal. They get an empty response, and then lose the connection.
    deepEqual([fetched!.errorCode, fetched!.responses.map((each) => each.partitions[0]!.errorCode)], [
      0,
      status === "401" ? [] : [29],
    ]);
    if (status === "401") equal(await kafkaFetch(kafka, "chat-1"), null);
  });
}

/** Returns the dispatcher of a stored token, for tests that control each step of a read. */
async function viewOf({ broker }: TokenServer, token: string) {
  const options = { broker, securityStore: broker.securityStore, platform, adminPasswords: ["secret"] };
  return (await Authenticator.open(options)).byToken(token);
}

test("a fetch withholds the records that it had collected before the revocation", async () => {
  await using server = await openTokenServer();
  const { token, end } = await storedToken(server);
  await produce(server.broker, "chat-1", "a");
  const partitions = [{ topic: "chat-1", partition: 0, offset: 0, maxBytes: 1e6 }];
  const pending = (await viewOf(server, token)).fetch({ partitions, minBytes: 1e5, waitMs: 25_000, maxBytes: 1e6 });
  await end();
  deepEqual((await pending.result).map(({ batches, error }) => [batches.length, error?.code]), [[
    0,
    "unauthenticated",
  ]]);
});

test("leases that were acquired for an expired token are released", async () => {
  await using server = await openTokenServer();
  const { token } = await storedToken(server, server.clock.nowMs() + 5_000);
  await produce(server.broker, "chat-1", "a");
  const terms = { mode: "ordered", leaseMs: 60_000, attemptsMax: null } as const;
  const request = { ...terms, topics: ["chat-1"], recordsMax: 1, bytesMax: 1_000, waitMs: 0 };
  const pending = (await viewOf(server, token)).groups.leases.acquire("workers", request);
  server.clock.advance(5_000);
  await rejects(pending.result, { code: "unauthenticated" });
  const [lease] = await server.broker.groups.leases.acquire("workers", { ...request, waitMs: 25_000 }).result;
  equal(lease!.records.length, 1);
});

test("an HTTP stream does not send a page that it had read before the revocation", async () => {
  await using server = await openTokenServer();
  const { token, end } = await storedToken(server);
  await produce(server.broker, "chat-1", "a");
  const app = createHttpApp({ ...platform, clock: server.clock, broker: await viewOf(server, token) });
  const request = new Request(`http://localhost${RECORDS}`, { headers: { accept: "application/x-ndjson" } });
  const response = await app.handle(request, requestContext(request));
  await end();
  equal(JSON.parse(await response.text()).problem.code, "unauthenticated");
});

test("a gRPC stream does not send its read-ahead to a slow client after the revocation", async () => {
  await using server = await openTokenServer();
  const { token, end } = await storedToken(server);
  for (let count = 0; count < 10; count++) await produce(server.broker, "chat-1", "a".repeat(100));
  // SETTINGS_INITIAL_WINDOW_SIZE = 1, so the first record stays unfinished.
  const grpc = openGrpc({ view: await viewOf(server, token) }, [0, 4, 0, 0, 0, 1]);
  await grpc.startCall(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "chat-1" }));
  while (!grpc.frames.data.has(1)) await grpc.drain();
  await end();
  await grpc.send(frame("windowUpdate", 0, 1, Uint8Array.of(0, 1, 0, 0)));
  while (grpc.session.callCount > 0) await grpc.drain();
  equal(grpc.messages(RECORD).length, 1);
  match(statusIn(grpc.frames.lines, 1), /^16 /);
});

test("a token's session survives loading a metadata snapshot", async () => {
  await using server = await openTokenServer();
  const view = await viewOf(server, (await storedToken(server)).token);
  const store = server.broker.securityStore;
  for (const record of [{ type: "snapshot" }, ...store.snapshot()]) store.apply(record);
  equal(view.authorizer.authenticationError(), null);
});

async function setPassword(
  { broker }: TokenServer,
  password: string,
  mechanism: "SCRAM-SHA-256" | "SCRAM-SHA-512" = "SCRAM-SHA-256",
) {
  const salt = utf8(password);
  const saltedPassword = await saltPassword(platform.pbkdf2, mechanism, password, salt, 4_096);
  await broker.security.setPasswords("app", [{ mechanism, iterations: 4_096, salt, saltedPassword }]);
}

test("a user's connections end when the password that they proved is changed, or the user is recreated", async () => {
  await using server = await openTokenServer();
  await setPassword(server, "old");
  const [scram, plain, idle, halfway] = await Promise.all([1, 2, 3, 4].map(server.kafka));
  equal(await scram!.scram(platform, "SCRAM-SHA-256", "app", "old"), 0);
  deepEqual([await plain!.plain("app", "old"), await idle!.plain("app", "old")], [0, 0]);
  const native = await server.native({ user: "app", password: "old", platform });
  const client = new ScramClient(platform.pbkdf2, "SCRAM-SHA-256", { user: "app", password: "old" }, "nonce");
  await halfway!.ask(saslHandshakeApi, 1, { mechanism: "SCRAM-SHA-256" });
  const first = await halfway!.ask(saslAuthenticateApi, 2, { authBytes: client.first() });

  await setPassword(server, "unrelated", "SCRAM-SHA-512");
  ok(await kafkaFetch(scram!, "chat-1"));
  await produce(server.broker, "chat-1", "a");
  const waiting = server.whenWaiting();
  const fetched = kafkaFetch(scram!, "chat-1", 25_000);
  await waiting;
  await setPassword(server, "new");
  deepEqual((await fetched)!.responses, []);
  deepEqual([await kafkaFetch(scram!, "chat-1"), await kafkaFetch(plain!, "chat-1")], [null, null]);
  await rejects(native.fetch({ topic: "chat-1", partition: 0, offset: 0 }), {
    message: /password of user app was changed/,
  });
  const last = await halfway!.ask(saslAuthenticateApi, 2, { authBytes: (await client.final(first!.authBytes))! });
  equal(last!.errorCode, 58);

  await server.broker.security.removePasswords("app");
  await setPassword(server, "third");
  equal(await kafkaFetch(idle!, "chat-1"), null);
});

test("a waiting read survives changes that do not concern it", async () => {
  await using server = await openTokenServer();
  const [own, other] = [await storedToken(server), await storedToken(server)];
  const waiting = server.whenWaiting();
  const response = server.http(`${RECORDS}?wait=25`, own.token);
  await waiting;
  await other.end();
  await produce(server.broker, "chat-1", "a");
  equal((await (await response).json()).records.length, 1);
  equal(await outcomeOf(await server.http(RECORDS, other.token)), "401 unauthenticated");
});
