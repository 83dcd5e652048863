/** Verifies that a broker denies by default, and shows clients no more than their permissions allow. */
import { deepEqual, doesNotMatch, equal, match, rejects } from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { type AclRule, CLUSTER } from "../../src/base/acl_rule.ts";
import { asSentinelError, PlatformError, withoutDirectories } from "../../src/base/errors.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { problemOf } from "../../src/http/problem.ts";
import { describeBrokerConfig } from "../../src/metadata/describe_config.ts";
import { apiErrorOf } from "../../src/protocols/kafka/errors.ts";
import { createAclsApi } from "../../src/protocols/kafka/wire/messages/create_acls.ts";
import { corruption } from "../../src/storage/corruption.ts";
import { openServer } from "./secured_server.ts";

const rule = (operation: AclRule["operation"], name: string, resource: AclRule["resource"] = "topic"): AclRule => (
  { permission: "allow", operation, resource, pattern: "literal", name }
);

test("server without authentication rejects a foreign Host on every address", async () => {
  const advertise = { host: "broker.example", port: 9092 };
  await using server = await openServer({ secretFile: undefined, insecure: true, host: "0.0.0.0", advertise });
  const statusFor = async (host: string): Promise<string> => {
    const connection = await server.platform.network.connect({ host: "127.0.0.1", port: server.server.http.port });
    await connection.write([new TextEncoder().encode(`GET /v1/topics HTTP/1.1\r\nhost: ${host}\r\n\r\n`)]);
    const response = new TextDecoder().decode((await connection.read())!);
    connection.close();
    return response.split(" ")[1]!;
  };
  const hosts = ["attacker.example:8080", "localhost:8080", "10.1.2.3:8080", "broker.example"];
  deepEqual(await Promise.all(hosts.map(statusFor)), ["421", "200", "200", "200"]);
});

test("no deployment file disables authentication", () => {
  for (const file of ["docker/Dockerfile", "docker/compose.yaml", "kubernetes/sentinel.yaml"]) {
    const text = readFileSync(new URL(`../../deploy/${file}`, import.meta.url), "utf8");
    doesNotMatch(text.replace(/^\s*#.*/gm, ""), /insecure/i, file);
  }
});

test("server shows a topic's config only with DescribeConfigs, over HTTP and the native protocol", async () => {
  await using server = await openServer();
  const admin = await server.native(server.admin);
  const config = { "retention.ms": "12345678" };
  await admin.createTopic("a", { config });
  for (const [rules, expected] of [[[], {}], [[rule("describe_configs", "a")], config]] as const) {
    const { token } = await admin.security.createToken({
      name: "t",
      rules: [rule("describe", "a"), ...rules],
      expiresMs: null,
    });
    deepEqual(JSON.parse((await server.http("/v1/topics/a", token)).text).config, expected);
    const client = await server.native({ token });
    deepEqual({ ...(await client.describeTopic("a")).config }, expected);
    client.close();
  }
  admin.close();
});

test("server rejects a rule whose name can never match, on every protocol", async () => {
  await using server = await openServer();
  const admin = await server.native(server.admin);
  const never = { ...rule("read", "*-prod"), permission: "deny" } as const;
  const acl = { ...never, principal: "User:app", host: "*" };
  await rejects(admin.security.createAcls([acl]), { code: "invalid_parameter" });
  await rejects(admin.security.createToken({ name: "t", rules: [never], expiresMs: null }), {
    code: "invalid_parameter",
  });
  const { token } = await admin.security.createToken({
    name: "t",
    rules: [rule("alter", CLUSTER, "cluster")],
    expiresMs: null,
  });
  for (const [path, body] of [["acls", { acls: [acl] }], ["tokens", { name: "t", rules: [never] }]] as const) {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    const url = `http://127.0.0.1:${server.server.http.port}/v1/${path}`;
    match(await (await fetch(url, { method: "POST", headers, body: JSON.stringify(body) })).text(), /wildcard only/);
  }
  const kafka = await server.kafka();
  await kafka.plain("admin", server.password);
  // A topic cannot have this name, but a group can.
  const creations = [2, 3].map((resourceType) => (
    {
      resourceType,
      resourceName: "*-prod",
      resourcePatternType: 3,
      principal: "User:app",
      host: "*",
      operation: 3,
      permissionType: 2,
    }
  ));
  deepEqual((await kafka.ask(createAclsApi, 3, { creations }))!.results.map(({ errorCode }) => errorCode), [42, 0]);
  for (const client of [admin, kafka]) client.close();
});

test("storage errors name the partition and the file, but not the data directory", () => {
  const path = "/srv/private/orders-0/00000000000000000000.log";
  for (
    const error of [corruption(path, 61, "Wrong checksum"), asSentinelError(new PlatformError("io", "read", path))]
  ) {
    const sent = JSON.stringify([problemOf(error, "id"), apiErrorOf(error)]);
    match(sent, / orders-0\/0+\.log/);
    doesNotMatch(sent, /private/);
  }
  equal(
    withoutDirectories("Cannot sync srv/node-1/orders-0: I/O error in /srv/x/tree/MANIFEST"),
    "Cannot sync orders-0: I/O error in tree/MANIFEST",
  );
});

test("describeBrokerConfig reports the security protocol and the authorizer that are in effect", () => {
  const listens = { host: "a", port: 1 };
  const cases = [
    [{}, "PLAINTEXT", false],
    [{ tlsCert: "c" }, "SSL", false],
    [{ secretFile: "s" }, "SASL_PLAINTEXT", true],
    [{ secretFile: "s", tlsCert: "c" }, "SASL_SSL", true],
    [{ secretFile: "s", tlsCert: "c", tlsClientCa: "c" }, "SSL", true],
  ] as const;
  for (const [overrides, protocol, hasAuthorizer] of cases) {
    const entries = describeBrokerConfig(settingsWith(overrides), { listens, advertised: listens });
    const valueOf = (wanted: string) => entries.find(({ name }) => name === wanted)!.value;
    deepEqual([valueOf("advertised.listeners"), valueOf("authorizer.class.name") !== ""], [
      `${protocol}://a:1`,
      hasAuthorizer,
    ]);
  }
});
