import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { type Acl, CLUSTER } from "../../src/base/acl_rule.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { SecurityStore } from "../../src/security/security_store.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import type { CallerDispatcher } from "../../src/broker/dispatcher.ts";
import { currentPlatform } from "../adapters/current.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize, deepTest } from "../test_size.ts";
import { openBroker, type OpenedBroker } from "../broker/broker_fixture.ts";
import { acl, CLIENT_HOST, findAclMismatch, keyOf, OTHER_HOST, randomAcl, randomFilter, USERS } from "./acl_model.ts";

const platform = currentPlatform({ memory: true });

function openAuthenticator({ broker, clock }: OpenedBroker): Promise<Authenticator> {
  const adminPasswords = ["admin password"];
  return Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform: { ...platform, clock },
    adminPasswords,
  });
}

/** Returns a client authenticated by its certificate, so that the user needs no password. */
const clientOf = (authenticator: Authenticator, user: string, address = CLIENT_HOST): CallerDispatcher =>
  authenticator.byCertificate(user, address);

test("ACLs are enforced from the first ACL on; until then users may do everything except grant permissions", async () => {
  const events: string[] = [];
  await using opened = await openBroker({ secretFile: "secret", onFirstAcl: () => void events.push("first") });
  const { security } = opened.broker;
  const authenticator = await openAuthenticator(opened);
  const [app, other] = [clientOf(authenticator, "app"), clientOf(authenticator, "other")];
  await app.createTopic("a");
  await other.createTopic("b");
  await rejects(app.security.createAcls([acl("User:app")]), { code: "forbidden_cluster" });
  equal(security.acls({}).aclsEnforced, false);

  await security.createAcls([acl("User:app")]);
  equal(app.partitionCount("a"), 1);
  for (const [client, topic] of [[app, "b"], [other, "a"], [other, "b"]] as const) {
    throws(() => client.partitionCount(topic), { code: "forbidden_topic" });
  }
  await authenticator.byUser("admin", CLIENT_HOST).deleteTopic("b");

  await security.deleteAcls([{ principal: "User:app" }]);
  deepEqual(security.acls({}), { acls: [], aclsEnforced: true });
  throws(
    () => app.partitionCount("a"),
    { code: "forbidden_topic" },
    "deleting the last ACL must not disable enforcement",
  );
  await security.createAcls([acl("User:*"), acl("User:*")]);
  equal(other.partitionCount("a"), 1);
  equal(security.acls({}).acls.length, 1);
  deepEqual(events, ["first"]);
});

test("an ACL with a host applies only to that address, in any IPv6 notation", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  await opened.broker.createTopic("a");
  const authenticator = await openAuthenticator(opened);
  await opened.broker.security.createAcls([
    acl("User:app", { host: "::ffff:10.0.0.1" }),
    acl("User:v6", { host: "::1" }),
  ]);
  equal(clientOf(authenticator, "app").partitionCount("a"), 1);
  throws(() => clientOf(authenticator, "app", OTHER_HOST).partitionCount("a"), { code: "forbidden_topic" });
  equal(clientOf(authenticator, "v6", "0:0:0:0:0:0:0:1").partitionCount("a"), 1);
});

test("ACLs apply by name to a topic that is deleted and recreated", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  const { broker } = opened;
  const client = clientOf(await openAuthenticator(opened), "app");
  await broker.createTopic("a");
  await broker.security.createAcls([acl("User:app")]);
  await broker.deleteTopic("a");
  equal(client.partitionCount("a"), null);
  await broker.createTopic("a");
  equal(client.partitionCount("a"), 1);
});

test("createAcls rejects invalid ACLs and enforces aclsPerUserMax", async () => {
  const invalid: readonly Partial<Acl>[] = [
    { principal: "app" },
    { principal: "User:" },
    { principal: "Group:app" },
    { principal: `User:${"a".repeat(LIMITS.userNameCharsMax + 1)}` },
    { host: "localhost" },
    { host: "" },
    { name: "" },
    { resource: "cluster", name: "a" },
  ];
  for (const overrides of invalid) {
    throws(() => acl("User:app", overrides), { name: /ZodError/ }, JSON.stringify(overrides));
  }
  ok(acl("User:app", { resource: "cluster", name: CLUSTER }));

  await using opened = await openBroker({ secretFile: "secret" });
  const { security } = opened.broker;
  const many = Array.from({ length: LIMITS.aclsPerUserMax }, (_, at) => acl("User:app", { name: `t${at}` }));
  await security.createAcls(many);
  await security.createAcls(many);
  await rejects(security.createAcls([acl("User:b"), acl("User:app")]), (thrown: Error) => {
    match(thrown.message, /User:app would exceed the limit of 1000 ACLs/);
    return true;
  });
  equal(security.acls({}).acls.length, many.length, "createAcls must be atomic");

  await using open = await openBroker();
  await rejects(open.broker.security.createAcls([acl("User:app")]), { code: "security_disabled" });
  throws(() => open.broker.security.acls({}), { code: "security_disabled" });
});

deepTest("ACLs match the reference model after random creates, deletes and restarts", async () => {
  for (let seed = 1; seed <= bySize(6, 60, 600); seed += 1) {
    const random = new SeededRandom(seed);
    const expected = new Map<string, Acl>();
    let opened = await openBroker({ secretFile: "secret" });
    let authenticator = await openAuthenticator(opened);
    const connect = () => USERS.flatMap((user) => [CLIENT_HOST, OTHER_HOST].map((from) => [user, from] as const));
    let clients = connect().map((identity) => [identity, clientOf(authenticator, ...identity)] as const);
    for (let step = 0; step < 25; step += 1) {
      const action = random.below(10);
      if (step === 0 || action < 5) {
        const acls = Array.from({ length: 1 + random.below(3) }, () => randomAcl(random));
        await opened.broker.security.createAcls(acls);
        for (const each of acls) expected.set(keyOf(each), each);
      } else if (action < 8) {
        const filter = randomFilter(random);
        const [removed] = await opened.broker.security.deleteAcls([filter]);
        for (const each of removed!) ok(expected.delete(keyOf(each)), keyOf(each));
        const fields = Object.entries(filter) as [keyof Acl, string][];
        ok(![...expected.values()].some((each) => fields.every(([name, value]) => each[name] === value)));
      } else {
        const { disk, clock } = opened;
        // Either a clean shutdown or a power loss. Acknowledged changes must survive both.
        const nextDisk = action === 8 ? disk : disk.crash("lost");
        await opened.broker.close();
        opened = await openBroker({ secretFile: "secret" }, nextDisk, clock);
        authenticator = await openAuthenticator(opened);
        clients = connect().map((identity) => [identity, clientOf(authenticator, ...identity)] as const);
      }
      const acls = [...expected.values()];
      deepEqual(opened.broker.security.acls({}).acls.map(keyOf).sort(), acls.map(keyOf).sort());
      for (const [identity, client] of clients) {
        equal(findAclMismatch(acls, identity, client.security), null, `seed ${seed}, step ${step}`);
      }
    }
    await opened[Symbol.asyncDispose]();
  }
});

test("SecurityStore snapshot preserves all ACLs and whether ACLs are enforced", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  const { securityStore: security } = opened.broker;
  const restored = () => {
    const fresh = new SecurityStore({
      metadata: { append: async () => {}, whenCurrent: async () => {} },
      clock: opened.clock,
      random: platform.random,
      isAuthRequired: true,
    });
    for (const record of [{ type: "snapshot" }, ...security.snapshot()]) fresh.apply(record);
    return fresh.acls({});
  };
  deepEqual(restored(), { acls: [], aclsEnforced: false });
  await security.createAcls([acl("User:a"), acl("User:b", { permission: "deny", pattern: "prefixed" })]);
  deepEqual(restored(), security.acls({}));
  equal(restored().acls.length, 2);
  await security.deleteAcls([{}]);
  deepEqual(restored(), { acls: [], aclsEnforced: true });
});
