/** Verifies that signing keys reach every node, and that revoking one ends reads that wait on another node. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { simulatedSignature } from "../../adapters/simulation/jwt.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import { encodeBase64Url } from "../../src/bytes/base64.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "n1,n2,n3";
const WITH_AUTH = { secretFile: "secret" };
const READ = { permission: "allow", operation: "read", resource: "topic", pattern: "literal", name: "orders" } as const;
const KEY = { name: "web", rules: [READ], maxTtlSeconds: 3_600 };

function authenticatorOf({ broker, platform }: OperatedNode): Promise<Authenticator> {
  const { routed, securityStore } = broker;
  return Authenticator.open({ broker: routed, securityStore, platform, adminPasswords: ["secret"] });
}

function mint({ broker, clock }: OperatedNode, kid: string): string {
  const claims = { sub: "alice", iat: 0, exp: clock.nowMs() / 1_000 + 3_600, rules: [READ] };
  const signed = [{ alg: "ES256", typ: "sentinel+jwt", kid }, claims]
    .map((part) => encodeBase64Url(new TextEncoder().encode(JSON.stringify(part)))).join(".");
  return `${signed}.${simulatedSignature(signed, broker.securityStore.signingKeyOf(kid)!.publicKey["x"]!)}`;
}

test("revoking a signing key ends forwarded reads on every node, and lists the nodes that are down", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, WITH_AUTH);
  await world.done(nodes[1].broker.createTopic("orders"));
  const { description: { id } } = await world.done(nodes[2].broker.security.createSigningKey(KEY));
  const token = mint(nodes[3], id);
  const disk = await world.stop(nodes[3]);
  await world.send(nodes[1], "orders", "a");

  const partitions = [{ topic: "orders", partition: 0, offset: 0, maxBytes: 1e6 }];
  const reads = [];
  for (const node of [nodes[1], nodes[2]]) {
    const view = await (await world.done(authenticatorOf(node))).byBearerToken(token, "10.0.0.1");
    reads.push(view.fetch({ partitions, minBytes: 1e5, waitMs: 25_000, maxBytes: 1e6 }).result);
  }
  const startedMs = nodes[1].clock.monotonicMs();
  deepEqual(await world.done(nodes[2].broker.security.revokeSigningKey(id)), [3]);
  const fetched = (await world.done(Promise.all(reads))).flat();
  deepEqual(fetched.map(({ batches, error }) => [batches.length, error?.code]), Array(2).fill([0, "unauthenticated"]));
  ok(nodes[1].clock.monotonicMs() - startedMs < 20_000, "the reads were not woken");

  equal((await world.serve("n3", LIST, disk, WITH_AUTH)).broker.securityStore.signingKeyOf(id), undefined);
});

test("a signing key cannot be created while a node could not load it", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, { ...WITH_AUTH, featureLevelMax: 0 });
  await rejects(world.done(nodes[2].broker.security.createSigningKey(KEY)), /needs feature level 1/);
});
