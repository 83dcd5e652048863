import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { type Acl, CLUSTER } from "../../src/base/acl_rule.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { SecurityStore } from "../../src/security/security_store.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import type { CallerDispatcher } from "../../src/broker/dispatcher.ts";
import { currentPlatform } from "../adapters/current.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { openBroker, type OpenedBroker } from "../broker/broker_fixture.ts";
import { acl, ELSEWHERE, HERE, keyOf, randomAcl, randomFilter, rightsFault, USERS } from "./acl_model.ts";

const platform = currentPlatform({ memory: true });

function gateOf({ broker, clock }: OpenedBroker): Promise<Authenticator> {
  const adminPasswords = ["of the administrator"];
  return Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform: { ...platform, clock },
    adminPasswords,
  });
}

/** A client whose certificate says who it is: users need no password then. */
const clientOf = (gate: Authenticator, user: string, address = HERE): CallerDispatcher =>
  gate.byCertificate(user, address);

test("until there is an ACL users may do all but give rights; from the first one on only what ACLs allow", async () => {
  const told: string[] = [];
  await using opened = await openBroker({ secretFile: "secret", onFirstAcl: () => void told.push("first") });
  const { security: access } = opened.broker;
  const gate = await gateOf(opened);
  const [app, other] = [clientOf(gate, "app"), clientOf(gate, "other")];
  await app.createTopic("a");
  await other.createTopic("b");
  await rejects(app.security.createAcls([acl("User:app")]), { code: "forbidden_cluster" });
  equal(access.acls({}).aclsEnforced, false);

  await access.createAcls([acl("User:app")]);
  equal(app.partitionCount("a"), 1);
  for (const [client, topic] of [[app, "b"], [other, "a"], [other, "b"]] as const) {
    throws(() => client.partitionCount(topic), { code: "forbidden_topic" });
  }
  await gate.byUser("admin", HERE).deleteTopic("b");

  await access.deleteAcls([{ principal: "User:app" }]);
  deepEqual(access.acls({}), { acls: [], aclsEnforced: true });
  throws(() => app.partitionCount("a"), { code: "forbidden_topic" }, "to take the last one back gives nothing");
  await access.createAcls([acl("User:*"), acl("User:*")]);
  equal(other.partitionCount("a"), 1);
  equal(access.acls({}).acls.length, 1);
  deepEqual(told, ["first"]);
});

test("an ACL for an address holds there and nowhere else, also when it comes as IPv6", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  await opened.broker.createTopic("a");
  const gate = await gateOf(opened);
  await opened.broker.security.createAcls([
    acl("User:app", { host: "::ffff:10.0.0.1" }),
    acl("User:v6", { host: "::1" }),
  ]);
  equal(clientOf(gate, "app").partitionCount("a"), 1);
  throws(() => clientOf(gate, "app", ELSEWHERE).partitionCount("a"), { code: "forbidden_topic" });
  equal(clientOf(gate, "v6", "0:0:0:0:0:0:0:1").partitionCount("a"), 1);
});

test("a topic that is deleted and made again has the ACLs of its name, and so has a user", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  const { broker } = opened;
  const client = clientOf(await gateOf(opened), "app");
  await broker.createTopic("a");
  await broker.security.createAcls([acl("User:app")]);
  await broker.deleteTopic("a");
  equal(client.partitionCount("a"), null);
  await broker.createTopic("a");
  equal(client.partitionCount("a"), 1);
});

test("ACLs that can never apply are refused, and so are ACLs above the limit", async () => {
  const wrong: readonly Partial<Acl>[] = [
    { principal: "app" },
    { principal: "User:" },
    { principal: "Group:app" },
    { principal: `User:${"a".repeat(LIMITS.userNameCharsMax + 1)}` },
    { host: "localhost" },
    { host: "" },
    { name: "" },
    { resource: "cluster", name: "a" },
  ];
  for (const said of wrong) {
    throws(() => acl("User:app", said), { name: /ZodError/ }, JSON.stringify(said));
  }
  ok(acl("User:app", { resource: "cluster", name: CLUSTER }));

  await using opened = await openBroker({ secretFile: "secret" });
  const { security: access } = opened.broker;
  const many = Array.from({ length: LIMITS.aclsPerUserMax }, (_, at) => acl("User:app", { name: `t${at}` }));
  await access.createAcls(many);
  await access.createAcls(many);
  await rejects(access.createAcls([acl("User:b"), acl("User:app")]), (thrown: Error) => {
    match(thrown.message, /User:app would have more than 1000 ACLs/);
    return true;
  });
  equal(access.acls({}).acls.length, many.length, "all or none");

  await using open = await openBroker();
  await rejects(open.broker.security.createAcls([acl("User:app")]), { code: "security_disabled" });
  throws(() => open.broker.security.acls({}), { code: "security_disabled" });
});

test("in any order of making, removing and restarting, everybody may do what the ACLs that are left say", async () => {
  for (let seed = 1; seed <= bySize(6, 60, 600); seed += 1) {
    const random = new SeededRandom(seed);
    const expected = new Map<string, Acl>();
    let opened = await openBroker({ secretFile: "secret" });
    let gate = await gateOf(opened);
    const connect = () => USERS.flatMap((user) => [HERE, ELSEWHERE].map((from) => [user, from] as const));
    let clients = connect().map((who) => [who, clientOf(gate, ...who)] as const);
    for (let step = 0; step < 25; step += 1) {
      const what = random.below(10);
      if (step === 0 || what < 5) {
        const acls = Array.from({ length: 1 + random.below(3) }, () => randomAcl(random));
        await opened.broker.security.createAcls(acls);
        for (const each of acls) expected.set(keyOf(each), each);
      } else if (what < 8) {
        const filter = randomFilter(random);
        const [removed] = await opened.broker.security.deleteAcls([filter]);
        for (const each of removed!) ok(expected.delete(keyOf(each)), keyOf(each));
        const members = Object.entries(filter) as [keyof Acl, string][];
        ok(![...expected.values()].some((each) => members.every(([name, value]) => each[name] === value)));
      } else {
        const { disk, clock } = opened;
        // In order, or by a power loss: what was answered is in the log.
        const left = what === 8 ? disk : disk.crash("lost");
        await opened.broker.close();
        opened = await openBroker({ secretFile: "secret" }, left, clock);
        gate = await gateOf(opened);
        clients = connect().map((who) => [who, clientOf(gate, ...who)] as const);
      }
      const acls = [...expected.values()];
      deepEqual(opened.broker.security.acls({}).acls.map(keyOf).sort(), acls.map(keyOf).sort());
      for (const [who, client] of clients) {
        equal(rightsFault(acls, who, client.security), null, `seed ${seed}, step ${step}`);
      }
    }
    await opened[Symbol.asyncDispose]();
  }
});

test("a snapshot keeps all ACLs, and that there have been some", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  const { securityStore: access } = opened.broker;
  const restored = () => {
    const fresh = new SecurityStore({
      metadata: { append: async () => {}, whenCurrent: async () => {} },
      clock: opened.clock,
      random: platform.random,
      asks: true,
    });
    for (const record of [{ type: "snapshot" }, ...access.snapshot()]) fresh.apply(record);
    return fresh.acls({});
  };
  deepEqual(restored(), { acls: [], aclsEnforced: false });
  await access.createAcls([acl("User:a"), acl("User:b", { permission: "deny", pattern: "prefixed" })]);
  deepEqual(restored(), access.acls({}));
  equal(restored().acls.length, 2);
  await access.deleteAcls([{}]);
  deepEqual(restored(), { acls: [], aclsEnforced: true });
});
