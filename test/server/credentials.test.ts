/** Tests authentication and authorization over every protocol, against a real broker with a secret. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { createAclsApi } from "../../src/protocols/kafka/wire/messages/create_acls.ts";
import { deleteAclsApi } from "../../src/protocols/kafka/wire/messages/delete_acls.ts";
import { describeAclsApi } from "../../src/protocols/kafka/wire/messages/describe_acls.ts";
import { alterUserScramCredentialsApi } from "../../src/protocols/kafka/wire/messages/alter_user_scram_credentials.ts";
import { describeUserScramCredentialsApi } from "../../src/protocols/kafka/wire/messages/describe_user_scram_credentials.ts";
import { metadataApi } from "../../src/protocols/kafka/wire/messages/metadata.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { saltPassword } from "../../src/sasl/scram.ts";
import type { MessageInput } from "../../src/schema/message_schema.ts";
import type { KafkaConnection } from "./kafka_connection.ts";
import { openServer } from "./secured_server.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

test("server allows only health checks without credentials, and accepts tokens until they are revoked", async () => {
  await using server = await openServer();
  for (const path of ["/livez", "/readyz", "/openapi.json"]) equal((await server.http(path)).status, 200);
  for (const path of ["/v1/topics", "/metrics", "/v1/tokens", "/v1/cluster"]) {
    const rejected = await server.http(path);
    deepEqual([rejected.status, rejected.headers.get("www-authenticate")], [401, 'Bearer realm="sentinel"'], path);
  }
  const anonymous = await server.native();
  await rejects(anonymous.createTopic("orders"), { code: "unauthenticated" });
  anonymous.close();

  const admin = await server.native(server.admin);
  await admin.createTopic("orders");
  const rule = { permission: "allow", operation: "read", resource: "topic", pattern: "prefixed", name: "ord" } as const;
  const { token, description } = await admin.security.createToken({ name: "shop", rules: [rule], expiresMs: null });
  equal((await server.http("/v1/topics/orders/records", token)).status, 200);
  const forbidden = await server.http("/v1/topics/other/records", token);
  equal(forbidden.status, 403);
  match(
    forbidden.text,
    /Token shop is not authorized: this request requires the \\"read\\" permission on topic other/,
  );
  const reader = await server.native({ token });
  equal((await reader.fetch({ topic: "orders", partition: 0, offset: 0 })).next, 0);
  await rejects(reader.deleteTopic("orders"), { code: "forbidden_topic" });

  await admin.security.revokeToken(description.id);
  const revoked = await server.http("/v1/topics/orders/records", token);
  deepEqual([revoked.status, revoked.headers.get("www-authenticate")], [
    401,
    'Bearer realm="sentinel", error="invalid_token"',
  ]);
  await rejects(reader.fetch({ topic: "orders", partition: 0, offset: 0 }), { code: "unauthenticated" });
  for (const client of [admin, reader]) client.close();
});

test("server authenticates Kafka clients with SCRAM and PLAIN, and serves nothing before that", async () => {
  await using server = await openServer();
  const { platform } = server;
  const admin = await server.native(server.admin);
  await admin.security.setPassword("app", "right", platform);
  const topics = {
    topics: null,
    allowAutoTopicCreation: false,
    includeClusterAuthorizedOperations: false,
    includeTopicAuthorizedOperations: false,
  };

  const anonymous = await server.kafka();
  equal(await anonymous.ask(metadataApi, 12, topics), null);
  match(server.lines.join("\n"), /Metadata request rejected: .*credentials/);
  for (const sign of ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"] as const) {
    const [rejected, client] = [await server.kafka(), await server.kafka()];
    const authenticate = (client: KafkaConnection, password: string) =>
      sign === "PLAIN" ? client.plain("app", password) : client.scram(platform, sign, "app", password);
    equal(await authenticate(rejected, "wrong"), 58, sign);
    rejected.close();
    equal(await authenticate(client, "right"), 0, sign);
    equal((await client.ask(metadataApi, 12, topics))!.brokers.length, 1);
    client.close();
  }
  const client = await server.kafka();
  equal((await client.ask(saslHandshakeApi, 1, { mechanism: "GSSAPI" }))!.errorCode, 33);
  equal(await client.plain("app", "right"), 0);
  equal((await client.ask(saslHandshakeApi, 1, { mechanism: "PLAIN" }))!.errorCode, 34);
  await admin.security.removeUser("app");
  equal(await client.ask(metadataApi, 12, topics), null, "a removed user must be rejected from the next request");
  admin.close();
});

test("server lets only the administrator call AlterUserScramCredentials", async () => {
  await using server = await openServer();
  const { platform } = server;
  const admin = await server.kafka();
  equal(await admin.scram(platform, "SCRAM-SHA-512", "admin", server.password), 0);
  const salt = utf8("salt");
  const saltedPassword = await saltPassword(platform.pbkdf2, "SCRAM-SHA-256", "a", salt, 8_192);
  const upsertion = { name: "app", mechanism: 1, iterations: 8_192, salt, saltedPassword };
  const alter = async (client: KafkaConnection, request: MessageInput<typeof alterUserScramCredentialsApi.request>) =>
    (await client.ask(alterUserScramCredentialsApi, 0, request))!.results.map((
      { user, errorCode },
    ) => [user, errorCode]);
  deepEqual(await alter(admin, { deletions: [], upsertions: [upsertion] }), [["app", 0]]);
  deepEqual(await alter(admin, { deletions: [], upsertions: [upsertion, upsertion] }), [["app", 92]]);
  deepEqual(
    await alter(admin, {
      deletions: [{ name: "nobody", mechanism: 1 }, { name: "other", mechanism: 3 }],
      upsertions: [{ ...upsertion, name: "few", iterations: 4_095 }],
    }),
    [["nobody", 91], ["other", 33], ["few", 93]],
  );
  const described = (await admin.ask(describeUserScramCredentialsApi, 0, { users: null }))!;
  deepEqual(described.results.map(({ user, credentialInfos }) => [user, credentialInfos]), [
    ["app", [{ mechanism: 1, iterations: 8_192 }]],
  ]);
  const user = await server.kafka();
  equal(await user.scram(platform, "SCRAM-SHA-256", "app", "a"), 0);
  deepEqual(await alter(user, { deletions: [{ name: "app", mechanism: 1 }], upsertions: [] }), [["app", 31]]);
  deepEqual(await alter(admin, { deletions: [{ name: "app", mechanism: 1 }], upsertions: [] }), [["app", 0]]);
  for (const client of [admin, user]) client.close();
});

/** Allows `User:app` to read the topic `orders` from any host, in Kafka's numeric codes. */
const APP_MAY_READ = {
  resourceType: 2,
  resourceName: "orders",
  resourcePatternType: 3,
  principal: "User:app",
  host: "*",
  operation: 3,
  permissionType: 3,
};
const ANY_ACL = {
  resourceTypeFilter: 1,
  resourceNameFilter: null,
  patternTypeFilter: 1,
  principalFilter: null,
  hostFilter: null,
  operation: 1,
  permissionType: 1,
};

test("server applies ACLs from Kafka admin requests to open connections", async () => {
  await using server = await openServer();
  const { platform } = server;
  const [admin, app] = [await server.kafka(), await server.kafka()];
  equal(await admin.plain("admin", server.password), 0);
  const native = await server.native(server.admin);
  await native.security.setPassword("app", "a", platform);
  for (const topic of ["orders", "other"]) await native.createTopic(topic);
  equal(await app.plain("app", "a"), 0);
  const see = async () => {
    const topics = ["orders", "other"].map((name) => ({ name }));
    const flags = { allowAutoTopicCreation: false, includeClusterAuthorizedOperations: true };
    const response = await app.ask(metadataApi, 10, { topics, ...flags, includeTopicAuthorizedOperations: true });
    return response!.topics.map(({ errorCode, topicAuthorizedOperations }) => [errorCode, topicAuthorizedOperations]);
  };
  const [all, none] = [[0, 3_576], [29, -2_147_483_648]];
  deepEqual(await see(), [all, all]);

  const create = async (...creations: readonly Partial<typeof APP_MAY_READ>[]) => {
    const whole = creations.map((message) => ({ ...APP_MAY_READ, ...message }));
    const response = await admin.ask(createAclsApi, 3, { creations: whole });
    return response!.results.map(({ errorCode, errorMessage }) => [errorCode, errorMessage]);
  };
  const invalid = (text: string) => [42, text];
  deepEqual(
    await create(
      {},
      { resourceType: 4 },
      { resourceName: "" },
      { resourceType: 1 },
      { resourcePatternType: 2 },
      { operation: 99 },
      { permissionType: 1 },
      { principal: "app" },
      { host: "localhost" },
      {},
    ),
    [
      [0, null],
      invalid("The only valid name for the CLUSTER resource is kafka-cluster"),
      invalid("Invalid empty resource name"),
      invalid("Invalid resourceType ANY"),
      invalid("Invalid patternType MATCH"),
      invalid("Invalid operation UNKNOWN"),
      invalid("Invalid permissionType ANY"),
      invalid(
        "Could not parse principal from `app` (no colon is present separating the principal type from the principal name)",
      ),
      invalid("Invalid ACL: host must be an IP address, or * for any host; host names are not resolved"),
      [0, null],
    ],
  );
  match(server.lines.join("\n"), /ACLs are now enforced/);
  // READ implies DESCRIBE.
  deepEqual(await see(), [[0, 1 << 3 | 1 << 8], none]);

  const { principal, host, operation, permissionType } = APP_MAY_READ;
  const entry = { principal, host, operation, permissionType };
  const described = await admin.ask(describeAclsApi, 3, {
    ...ANY_ACL,
    resourceNameFilter: "orders",
    patternTypeFilter: 2,
  });
  deepEqual(described!.resources, [{ resourceType: 2, resourceName: "orders", patternType: 3, acls: [entry] }]);
  equal((await app.ask(describeAclsApi, 3, ANY_ACL))!.errorCode, 31);
  deepEqual((await app.ask(createAclsApi, 3, { creations: [APP_MAY_READ] }))!.results[0]!.errorCode, 31);

  const removed = await admin.ask(deleteAclsApi, 3, { filters: [{ ...ANY_ACL, operation: 4 }, ANY_ACL] });
  deepEqual(removed!.filterResults.map(({ errorCode, matchingAcls }) => [errorCode, matchingAcls.length]), [[0, 0], [
    0,
    1,
  ]]);
  deepEqual(await see(), [none, none]);
  for (const client of [admin, app, native]) client.close();
});

test("server exposes no secret in logs, metrics, settings or responses", async () => {
  await using server = await openServer();
  const admin = await server.native(server.admin);
  await admin.security.setPassword("app", "a password of somebody", server.platform);
  const rules = (["topic", "group", "cluster"] as const).map((resource) => (
    { permission: "allow", operation: "all", resource, pattern: "literal", name: "*" } as const
  ));
  const { token } = await admin.security.createToken({ name: "all", rules, expiresMs: null });
  const wrong = `${token.slice(0, -1)}~`;
  const texts = [JSON.stringify([await admin.security.tokens(), await admin.security.users()])];
  for (const path of ["/metrics", "/v1/tokens", "/v1/cluster", "/v1/limits", "/v1/nothing", `/v1/tokens/${"x"}`]) {
    for (const each of [token, wrong, undefined]) texts.push((await server.http(path, each)).text);
  }
  const kafka = await server.kafka();
  equal(await kafka.plain("app", "another password"), 58);
  kafka.close();
  texts.push(...server.lines);
  for (const secret of [server.secret, server.password, token, wrong, "a password of somebody", "another password"]) {
    ok(!texts.join("\n").includes(secret), secret.slice(0, 16));
  }
  admin.close();
});

test("server writes an audit log of security changes and topic changes, and not of failed ones", async () => {
  await using server = await openServer();
  const admin = await server.native(server.admin);
  const rule = { permission: "allow", operation: "all", resource: "topic", pattern: "literal", name: "a" } as const;
  const { token } = await admin.security.createToken({ name: "deploy", rules: [rule], expiresMs: null });
  const { id } = (await admin.security.tokens())[0]!;
  const deploy = await server.native({ token });
  await deploy.createTopic("a");
  await deploy.deleteTopic("a");
  await rejects(deploy.security.revokeToken(id));
  await admin.security.revokeToken(id);
  await admin.security.setPassword("ada", "a long password", server.platform);
  await admin.security.createAcls([{ ...rule, principal: "User:ada", host: "*" }]);
  await admin.security.deleteAcls([{}]);
  await admin.security.alterQuotas([{ user: "ada", limits: { producer_byte_rate: 1 } }]);
  await admin.security.removeUser("ada");
  await rejects(admin.security.removeUser("ada"));
  for (const client of [admin, deploy]) client.close();
  deepEqual(
    server.lines.filter((line) => /^(User|Token) \w+ (?!authenticated|was denied)/.test(line)).map((line) =>
      line.split(":")[0]
    ),
    [
      `User admin created token ${id}`,
      "Token deploy created topic a",
      "Token deploy deleted topic a",
      `User admin revoked token ${id}`,
      "User admin set the password of user ada",
      "User admin created ACLs",
      "User admin deleted ACLs",
      "User admin changed quotas",
      "User admin removed user ada",
    ],
  );
});
