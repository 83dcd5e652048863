import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import type { AclRule } from "../../src/base/acl_rule.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { SecurityStore } from "../../src/security/security_store.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import { SaslSession } from "../../src/broker/sasl_session.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { SaltedPassword } from "../../src/security/types.ts";
import { saltPassword } from "../../src/sasl/scram.ts";
import { currentPlatform } from "../adapters/current.ts";
import { openBroker, type OpenedBroker } from "../broker/broker_fixture.ts";

const platform = currentPlatform({ memory: true });
const WITH_AUTH = { secretFile: "secret" };
const READ: AclRule = { permission: "allow", operation: "read", resource: "topic", pattern: "literal", name: "a" };

function openAuthenticator({ broker, clock }: OpenedBroker): Promise<Authenticator> {
  const adminPasswords = ["admin password"];
  return Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform: { ...platform, clock },
    adminPasswords,
  });
}

async function salted(password: string, more: Partial<SaltedPassword> = {}): Promise<SaltedPassword> {
  const salt = new Uint8Array(8);
  const saltedPassword = await saltPassword(platform.pbkdf2, "SCRAM-SHA-256", password, salt, 4_096);
  return { mechanism: "SCRAM-SHA-256", iterations: 4_096, salt, saltedPassword, ...more };
}

test("a token grants its ACL rules until it is revoked or expires, including on existing connections", async () => {
  await using opened = await openBroker(WITH_AUTH);
  const { broker, clock } = opened;
  await broker.createTopic("a");
  const authenticator = await openAuthenticator(opened);
  const created = await broker.security.createToken({ name: "t", rules: [READ], expiresMs: null });
  const view = authenticator.byToken(created.token);
  equal(view.partitionCount("a"), 1);
  throws(() => view.partitionCount("b"), {
    code: "forbidden_topic",
    message: /Token t .*"describe" permission on topic b/,
  });
  await rejects(view.deleteTopic("a"), { code: "forbidden_topic" });
  throws(() => view.security.tokens(), { code: "forbidden_cluster" });
  await broker.security.revokeToken(created.description.id);
  throws(() => view.partitionCount("a"), { code: "unauthenticated", message: /revoked/ });
  throws(() => authenticator.byToken(created.token), { code: "unauthenticated" });
  await rejects(broker.security.revokeToken(created.description.id), { code: "unknown_token" });

  const brief = await broker.security.createToken({ name: "brief", rules: [READ], expiresMs: clock.nowMs() + 1_000 });
  const briefView = authenticator.byToken(brief.token);
  clock.advance(999);
  equal(briefView.partitionCount("a"), 1);
  clock.advance(1);
  throws(() => briefView.partitionCount("a"), { code: "unauthenticated", message: /expired/ });
  throws(() => authenticator.byToken(brief.token), { code: "unauthenticated", message: /expired/ });
});

test("users and tokens survive a restart and a snapshot, and no plaintext secret is stored on disk", async () => {
  const first = await openBroker(WITH_AUTH);
  const { securityStore: security } = first.broker;
  const kept = await security.createToken({ name: "kept", rules: [READ], expiresMs: null });
  const revoked = await security.createToken({ name: "revoked", rules: [READ], expiresMs: null });
  await security.revokeToken(revoked.description.id);
  await security.setPasswords("app", [await salted("a password")]);
  await security.setPasswords("gone", [await salted("a password")]);
  await security.removePasswords("gone");
  const described = [security.tokens(), security.users()];
  const restored = new SecurityStore({
    metadata: { append: async () => {}, whenCurrent: async () => {} },
    clock: first.clock,
    random: platform.random,
    isAuthRequired: true,
  });
  for (const record of [{ type: "snapshot" }, ...security.snapshot()]) restored.apply(record);
  deepEqual([restored.tokens(), restored.users()], described);
  await first[Symbol.asyncDispose]();

  await using second = await openBroker(WITH_AUTH, first.disk);
  deepEqual([second.broker.security.tokens(), second.broker.security.users()], described);
  const authenticator = await openAuthenticator(second);
  authenticator.byToken(kept.token);
  throws(() => authenticator.byToken(revoked.token), { code: "unauthenticated" });
  equal(await authenticator.checkPassword("app", "a password"), true);

  for (const name of await first.disk.list("/data/__cluster_metadata-0")) {
    const file = await first.disk.open(`/data/__cluster_metadata-0/${name}`, "read");
    const bytes = new Uint8Array(await file.sizeBytes());
    await file.readAt(0, bytes);
    await file.close();
    const text = new TextDecoder("latin1").decode(bytes);
    for (const secret of [kept.token, kept.token.slice(15), "a password"]) ok(!text.includes(secret), name);
  }
});

test("a user without ACLs may do everything except create users and tokens, until its last password is removed", async () => {
  await using opened = await openBroker(WITH_AUTH);
  const { broker } = opened;
  const authenticator = await openAuthenticator(opened);
  await broker.security.setPasswords("app", [
    await salted("a"),
    await salted("", { mechanism: "SCRAM-SHA-512", saltedPassword: new Uint8Array(64) }),
  ]);
  for (const password of ["a", "a", "b", ""]) {
    equal(await authenticator.checkPassword("app", password), password === "a");
  }
  equal(await authenticator.checkPassword("nobody", "a"), false);
  equal(await authenticator.checkPassword("admin", "admin password"), true);
  equal(await authenticator.checkPassword("admin", "a"), false);
  const view = authenticator.byUser("app", "127.0.0.1");
  await view.createTopic("a");
  deepEqual(view.security.users().map(({ name }) => name), ["app"]);
  await rejects(view.security.setPasswords("other", [await salted("a")]), { code: "forbidden_cluster" });
  await rejects(view.security.createToken({ name: "t", rules: [READ], expiresMs: null }), {
    code: "forbidden_cluster",
  });
  await broker.security.removePasswords("app", "SCRAM-SHA-512");
  equal(view.partitionCount("a"), 1);
  await broker.security.removePasswords("app", "SCRAM-SHA-256");
  throws(() => view.partitionCount("a"), { code: "unauthenticated" });
  throws(() => authenticator.byUser("app", "127.0.0.1"), { code: "unauthenticated" });
  await authenticator.byUser("admin", "127.0.0.1").security.setPasswords("other", [await salted("a")]);
});

test("SecurityStore rejects invalid users and tokens, and requires a secret file to create tokens", async () => {
  await using opened = await openBroker(WITH_AUTH);
  const { security } = opened.broker;
  const invalid: readonly [string, SaltedPassword][] = [
    ["admin", await salted("a")],
    ["", await salted("a")],
    ["a\nb", await salted("a")],
    ["a".repeat(LIMITS.userNameCharsMax + 1), await salted("a")],
    ["a", await salted("a", { iterations: LIMITS.scramIterationsMin - 1 })],
    ["a", await salted("a", { iterations: LIMITS.scramIterationsMax + 1 })],
    ["a", await salted("a", { salt: new Uint8Array(0) })],
    ["a", await salted("a", { saltedPassword: new Uint8Array(31) })],
  ];
  for (const [user, password] of invalid) {
    await rejects(security.setPasswords(user, [password]), { code: "invalid_credential" }, user);
  }
  await security.setPasswords("a".repeat(LIMITS.userNameCharsMax), [
    await salted("a", { iterations: LIMITS.scramIterationsMax }),
  ]);
  await rejects(security.createToken({ name: "a", rules: [], expiresMs: null }), { code: "invalid_parameter" });
  await rejects(security.removePasswords("b"), { code: "unknown_user" });

  await using open = await openBroker();
  await rejects(open.broker.security.createToken({ name: "a", rules: [READ], expiresMs: null }), (thrown: Error) => {
    match(thrown.message, /--secret-file/);
    return true;
  });
});

test("SaslSession lets a client with a certificate authenticate once as another user", async () => {
  await using opened = await openBroker(WITH_AUTH);
  const { clock } = opened;
  const services = { authenticator: await openAuthenticator(opened), clock, random: platform.random };
  const session = new SaslSession(services, {
    protocol: "kafka",
    peer: "127.0.0.1:5",
    isPrivate: true,
    certificateName: "CN=app",
  });
  deepEqual([session.isAuthenticated, session.canStart], [true, true]);
  deepEqual(session.broker.authorizer.principal, { kind: "user", name: "CN=app" });
  await rejects(session.broker.security.setPasswords("a", []), { code: "forbidden_cluster" });
  ok(session.begin("PLAIN"));
  await session.evaluate(new TextEncoder().encode("\0admin\0admin password"));
  deepEqual(session.broker.authorizer.principal, { kind: "user", name: "admin" });
  equal(session.canStart, false);

  const open = new SaslSession(services, {
    protocol: "kafka",
    peer: "127.0.0.1:5",
    isPrivate: false,
    certificateName: null,
  });
  deepEqual([open.isAuthenticated, open.begin("PLAIN"), open.begin("SCRAM-SHA-512")], [false, false, true]);
});

test("SaslSession delays an authentication failure and does not reveal whether the user exists", async () => {
  await using opened = await openBroker(WITH_AUTH);
  const { broker, clock } = opened;
  await broker.security.setPasswords("app", [await salted("right")]);
  const services = { authenticator: await openAuthenticator(opened), clock, random: platform.random };
  const messages: unknown[] = [];
  for (const user of ["app", "nobody"]) {
    const session = new SaslSession(services, {
      protocol: "kafka",
      peer: "127.0.0.1:5",
      isPrivate: true,
      certificateName: null,
    });
    ok(session.begin("PLAIN"));
    const pending = clock.pending;
    const failure = session.evaluate(new TextEncoder().encode(`\0${user}\0wrong`)).catch((thrown: Error) =>
      thrown.message
    );
    while (clock.pending === pending) await new Promise((resolve) => setTimeout(resolve, 1));
    clock.advance(LIMITS.authFailureDelayMs - 1);
    equal(await Promise.race([failure, Promise.resolve("not yet")]), "not yet");
    clock.advance(1);
    messages.push(await failure);
  }
  deepEqual(messages, Array(2).fill("Invalid username or password"));
});

test("an idempotent producer needs the Write permission for every batch", async () => {
  await using opened = await openBroker(WITH_AUTH);
  const { broker } = opened;
  await broker.createTopic("orders", { partitions: 1 });
  const app = (await openAuthenticator(opened)).byCertificate("app", "10.0.0.1");
  const write = { principal: "User:app", host: "*", ...READ, operation: "write", name: "orders" } as const;
  await broker.security.createAcls([write]);
  const producerId = await app.allocateProducerId();
  const send = (baseSequence: number) => {
    const records = [{ key: null, value: null, headers: [] }];
    const batch = buildRecordBatch(records, { nowMs: 1, producerId, producerEpoch: 0, baseSequence });
    return app.produceBatch("orders", 0, batch, { acks: "all" });
  };
  equal((await send(0)).first, 0);
  await broker.security.deleteAcls([write]);
  await rejects(send(1), { code: "forbidden_topic" });
  await rejects(app.allocateProducerId(), { code: "forbidden_cluster" });
  await broker.security.createAcls([write]);
  equal((await send(1)).first, 1);
});
