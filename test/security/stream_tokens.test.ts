/** Verifies the `stream` resource with minted tokens over HTTP, and in Kafka's ACL APIs. */
import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { mintToken } from "../../adapters/web/tokens.ts";
import { describeAclsApi } from "../../src/protocols/kafka/wire/messages/describe_acls.ts";
import { oauthBearer, openTokenServer, rule } from "./token_fixture.ts";

test("a minted token in the URL follows one stream until its key is revoked", async () => {
  await using server = await openTokenServer();
  const { id, key } = await server.createKey(["all stream chats/*"]);
  const options = { subject: "alice", ttlSeconds: 300 };
  const writer = await mintToken(key, { ...options, allow: [{ operation: "all", stream: { prefix: "chats/" } }] });
  const reader = await mintToken(key, { ...options, url: true, allow: [{ operation: "read", stream: "chats/1" }] });
  const put = (name: string) => server.outcome(`/v1/stream/${name}`, writer, { method: "PUT", body: '"hello"' });
  deepEqual([await put("chats/1"), await put("chats/10"), await put("other")], ["201", "201", "403 forbidden_stream"]);
  equal(await server.outcome(`/v1/stream/chats/10?access_token=${reader}`), "403 forbidden_stream");
  equal(await server.outcome("/v1/stream/chats/1", reader, { method: "POST", body: "1" }), "403 forbidden_stream");

  const waiting = server.whenWaiting();
  const events = (await server.http(`/v1/stream/chats/1?offset=-1&live=sse&access_token=${reader}`)).text();
  await waiting;
  // The clock does not advance, so only the revocation can end the response.
  await server.broker.security.revokeSigningKey(id);
  match(await events, /^event: data\ndata:\["hello"\]\n\nevent: control\n.*\n\n$/);
});

test("DescribeAcls omits ACLs for streams, whose resource type Kafka clients cannot parse", async () => {
  await using server = await openTokenServer();
  const { security } = server.broker;
  const acls = ["read stream a", "read topic b"].map((text) => ({ ...rule(text), principal: "User:a", host: "*" }));
  await security.createAcls(acls);
  const rules = [rule("describe cluster kafka-cluster")];
  const kafka = await server.kafka();
  await oauthBearer(kafka, (await security.createToken({ name: "admin-tool", rules, expiresMs: null })).token);
  const response = await kafka.ask(describeAclsApi, 3, {
    ...{ resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 },
    ...{ resourceNameFilter: null, principalFilter: null, hostFilter: null },
  });
  deepEqual(response?.resources.map(({ resourceName }) => resourceName), ["b"]);
});
