import { deepEqual, equal, notDeepEqual, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import { SaslSession } from "../../src/broker/sasl_session.ts";
import { saltPassword } from "../../src/sasl/scram.ts";
import { networkOf } from "../../src/base/ip_address.ts";
import { type AuditFields, AuditLog } from "../../src/security/audit_log.ts";
import { PasswordThrottle } from "../../src/security/password_throttle.ts";
import { currentPlatform } from "../adapters/current.ts";
import { openBroker, type OpenedBroker } from "../broker/broker_fixture.ts";
import { ManualClock } from "../manual_clock.ts";

const platform = currentPlatform({ memory: true });
const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

function openAuthenticator({ broker, clock }: OpenedBroker, password = "secret"): Promise<Authenticator> {
  const { securityStore } = broker;
  return Authenticator.open({ broker, securityStore, platform: { ...platform, clock }, adminPasswords: [password] });
}

test("AuditLog samples a flood, reports what it omitted, and still logs other clients and all changes", () => {
  const clock = new ManualClock();
  const events: AuditFields[] = [];
  const audit = new AuditLog(clock, (_level, _message, fields) => void events.push(fields));
  const fail = (peer: string, user: string): void =>
    audit.authenticationFailed({ protocol: "kafka", peer }, "authentication_failed", {
      mechanism: "PLAIN",
      user,
      reason: "No",
    });
  for (let at = 0; at < 2_000; at += 1) fail(`10.0.0.1:${at}`, `user ${at >> 1}`);
  equal(events.length, LIMITS.auditLinesMax / 2);
  fail("10.0.0.2:1", "x".repeat(10_000));
  equal(String(events.at(-1)!["user"]).length, LIMITS.auditFieldCharsMax + 1);
  const actor = { principal: { kind: "user", name: "ada" }, origin: null, clientId: "" } as const;
  for (let at = 0; at < 1_000; at += 1) audit.changed(actor, "deleteTopic", "deleted topic a");
  equal(events.filter(({ event }) => event === "changed").length, 1_000);
  clock.advance(LIMITS.auditIntervalMs);
  deepEqual(events.at(-1), { event: "omitted", count: 2_000 - LIMITS.auditLinesMax / 2 });
  fail("10.0.0.1:1", "user 0");
  equal(events.at(-1)!["user"], "user 0");
  equal(audit.count("kafka", "authentication_failed"), 2_002);
});

test("AuditLog logs each subject of a signing key, and each token of a name", () => {
  const events: AuditFields[] = [];
  const audit = new AuditLog(new ManualClock(), (_level, _message, fields) => void events.push(fields));
  const origin = { protocol: "http", peer: "10.0.0.1:1" } as const;
  for (const id of ["a", "b", "a"]) {
    for (
      const principal of [{ kind: "minted", name: "web", subject: id }, { kind: "token", name: "shop", id }] as const
    ) {
      audit.authenticated(origin, principal, "token");
      audit.denied({ principal, origin, clientId: "" }, "read", "topic", "secret");
    }
  }
  equal(events.map(({ subject, tokenId }) => subject ?? tokenId).join(""), "aaaabbbb");
});

test("PasswordThrottle limits one user from one network, and no other client", () => {
  const clock = new ManualClock();
  const throttle = new PasswordThrottle(clock);
  const [attacker, sameHost] = [networkOf("[2001:db8::1]:5"), networkOf("[2001:db8::2]:5")];
  for (let at = 0; at < LIMITS.authFailuresBurstMax; at += 1) {
    for (const user of ["app", "admin"]) equal(throttle.record(attacker, user, false), null);
  }
  for (const isValid of [false, true]) equal(throttle.record(sameHost, "app", isValid)?.code, "overloaded");
  equal(throttle.record(networkOf("[2001:db9::1]:5"), "app", true), null);
  for (const user of ["other", "admin"]) equal(throttle.record(attacker, user, true), null);
  clock.advance(LIMITS.authFailureIntervalMs);
  equal(throttle.record(attacker, "app", false), null);
  equal(throttle.record(attacker, "app", false)?.code, "overloaded");
});

test("SaslSession checks one guess per connection, and hides the outcome from a throttled client", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  const [mechanism, salt, iterations] = ["SCRAM-SHA-256", utf8("salt"), 4_096] as const;
  const saltedPassword = await saltPassword(platform.pbkdf2, mechanism, "right", salt, iterations);
  await opened.broker.security.setPasswords("app", [{ mechanism, salt, iterations, saltedPassword }]);
  const clock = Object.assign(new ManualClock(), { after: (_ms: number, run: () => void) => (run(), () => {}) });
  const services = { authenticator: await openAuthenticator(opened), clock, random: platform.random };
  const connect = (peer: string) =>
    new SaslSession(services, { protocol: "native", peer, isPrivate: true, certificateName: null });
  const guess = (session: SaslSession, password: string) => {
    session.begin("PLAIN");
    return session.evaluate(utf8(`\0app\0${password}`));
  };
  const session = connect("10.0.0.1:1");
  const first = guess(session, "wrong");
  await rejects(guess(session, "right"), { code: "invalid_request" });
  await rejects(first, { code: "unauthenticated" });
  ok(session.hasFailed);
  await rejects(guess(session, "right"), { code: "invalid_request" });
  for (let at = 1; at < LIMITS.authFailuresBurstMax; at += 1) {
    await rejects(guess(connect("10.0.0.1:1"), "wrong"), { code: "unauthenticated" });
  }
  await rejects(guess(connect("10.0.0.1:1"), "right"), { code: "overloaded" });
  await guess(connect("10.0.0.2:1"), "right");
});

test("Authenticator gives an unknown user the same SCRAM salt in every process that has the secret", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  const saltOf = async (secret: string, user: string) =>
    (await openAuthenticator(opened, secret)).scramCredential("SCRAM-SHA-256", user).salt;
  const salt = await saltOf("one", "ghost");
  deepEqual(await saltOf("one", "ghost"), salt);
  notDeepEqual(await saltOf("one", "other"), salt);
  notDeepEqual(await saltOf("two", "ghost"), salt);
});
