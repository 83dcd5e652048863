/** Verifies that a complete server records audit events for each protocol, and disconnects after a failure. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { deleteTopicsApi } from "../../src/protocols/kafka/wire/messages/delete_topics.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { openServer } from "./secured_server.ts";

const RULE = { permission: "allow", operation: "read", resource: "topic", pattern: "literal", name: "a" } as const;

test("server logs and counts authentications, failures, denials and changes, without credentials", async () => {
  await using server = await openServer();
  const admin = await server.native(server.admin);
  const { token } = await admin.security.createToken({ name: "shop", rules: [RULE], expiresMs: null });
  const wrong = `sentinel_token_${"a".repeat(43)}`;
  const shop = await server.native({ token });
  await rejects(shop.deleteTopic("a"));
  await rejects(server.native({ token: wrong }));
  for (const each of [token, token, wrong, wrong]) await server.http("/v1/tokens", each);
  const [kafka, guesser] = [await server.kafka(), await server.kafka()];
  await kafka.plain("admin", server.password);
  await admin.createTopic("a");
  await kafka.ask(deleteTopicsApi, 4, { topicNames: ["a"], topics: [], timeoutMs: 30_000 });
  equal(await guesser.plain("app", "hunter2"), 58);
  equal(await guesser.ask(saslHandshakeApi, 1, { mechanism: "PLAIN" }).catch(() => null), null);

  const summaries = server.events.map(({ event, protocol, principal, user, mechanism, operation, action }) =>
    [protocol, event, principal ?? user, mechanism ?? operation ?? action].join(" ")
  );
  deepEqual(summaries.slice(1), [
    "native changed admin security.createToken",
    "native authenticated shop token",
    "native denied shop delete",
    "native authentication_failed  token",
    "http authenticated shop token",
    "http denied shop alter",
    "http authentication_failed  token",
    "kafka authenticated admin PLAIN",
    "native changed admin createTopic",
    "kafka changed admin deleteTopic",
    "kafka authentication_failed app PLAIN",
  ]);
  for (const { peer } of server.events) match(String(peer), /^127\.0\.0\.1:\d+$/);
  const logged = JSON.stringify([server.lines, server.events]);
  for (const secret of [token, wrong, server.password, "hunter2"]) ok(!logged.includes(secret));
  const rules = [{ ...RULE, operation: "describe", resource: "cluster", name: "kafka-cluster" } as const];
  const scraper = await admin.security.createToken({ name: "prometheus", rules, expiresMs: null });
  const { text } = await server.http("/metrics", scraper.token);
  match(text, /^sentinel_audit_events_total\{event="authentication_failed",protocol="http"\} 2$/m);
  match(text, /^sentinel_audit_events_total\{event="denied",protocol="http"\} 2$/m);
  for (const client of [admin, shop, kafka, guesser]) client.close();
});

test("server logs the address of an anonymous client that changes a topic", async () => {
  await using server = await openServer({ secretFile: undefined });
  const client = await server.native();
  await client.createTopic("a");
  client.close();
  await fetch(`http://127.0.0.1:${server.server.http.port}/v1/topics/a`, { method: "DELETE" });
  deepEqual(server.lines.at(-1), "An anonymous client deleted topic a");
  deepEqual(server.events.map(({ protocol, action }) => `${protocol} ${action}`), [
    "native createTopic",
    "http deleteTopic",
  ]);
  for (const { peer } of server.events) match(String(peer), /^127\.0\.0\.1:\d+$/);
});
