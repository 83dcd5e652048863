/**
 * Verifies that untrusted names and config values cannot cause path traversal, prototype pollution or code execution.
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { requestContext } from "../http/request_context.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { openHttp } from "../security/sample_requests.ts";
import { openBroker, produce } from "./broker_fixture.ts";

const PIECES = ["..", ".", "/", "\\", "\0", "%2e%2e", "%2f", "..%2f", "~", "a", "orders-0", "C:", "\n", "é", " "];
const ROUNDS = bySize(300, 5_000);

test("topic and group names cannot escape the data directory", async () => {
  await using opened = await openBroker({ offsetsTopicPartitions: 1 });
  const { broker, disk } = opened;
  const app = openHttp(broker);
  const random = new SeededRandom(1);
  const before = disk.effects.length;
  const noMember = { memberId: "", instanceId: null, generation: -1 };
  let created = 0;
  for (let round = 0; round < ROUNDS; round += 1) {
    const name = Array.from({ length: 1 + random.below(5) }, () => random.pick(PIECES)).join("");
    const encoded = random.pick([encodeURIComponent(name), encodeURI(name)]);
    const request = new Request(`http://localhost/v1/topics/${encoded}/raw`, { method: "POST", body: "a" });
    const { status } = await app.handle(request, requestContext(request));
    ok(status < 500, `${encoded}: ${status}`);
    if (status === 200) created += 1;
    await produce(broker, name, "a").then(() => created += 1, (thrown) => ok(thrown instanceof SentinelError, name));
    await broker.groups.commitOffsets(name, noMember, [
      { topic: name, partition: 0, offset: 0, leaderEpoch: -1, metadata: name },
    ]);
  }
  ok(created > 0);
  const paths = new Set(disk.effects.slice(before).map(({ path }) => path));
  ok(paths.size > 0);
  for (const path of paths) {
    match(path, /^\/data(?:\/[\w.-]+)*$/);
    ok(!path.split("/").some((part) => part === "." || part === ".."), path);
  }
});

/** Names that every JavaScript object inherits or that have a special meaning. */
const SPECIAL_NAMES = ["__proto__", "constructor", "toString", "hasOwnProperty", "valueOf", "then"];

test("names such as __proto__ and constructor behave like any other name", async () => {
  await using opened = await openBroker({ secretFile: "secret", offsetsTopicPartitions: 1 });
  const { broker } = opened;
  const app = openHttp(broker);
  const call = async (method: string, path: string, body?: string) => {
    const sent = body === undefined ? {} : { body, headers: { "content-type": "application/json" } };
    const request = new Request(`http://localhost${path}`, { method, ...sent });
    const response = await app.handle(request, requestContext(request));
    return { status: response.status, json: await response.json() };
  };
  for (const name of SPECIAL_NAMES) {
    equal((await call("GET", `/v1/topics/${name}`)).status, 404, name);
    const headers = [[name, name]];
    const body =
      `{"records":[{"key":"${name}","value":{"${name}":{"polluted":true}},"headers":[["${name}","${name}"]]}]}`;
    equal((await call("POST", `/v1/topics/${name}/records`, body)).status, 200, name);
    const { json } = await call("GET", `/v1/topics/${name}/records`);
    const [record] = json.records;
    deepEqual([record.key, record.value, record.headers], [name, `{"${name}":{"polluted":true}}`, headers]);
    equal((await call("GET", `/v1/groups/${name}`)).status, 404, name);
    const offsets = `{"offsets":[{"topic":"${name}","partition":0,"offset":1}]}`;
    equal((await call("PUT", `/v1/groups/${name}/offsets`, offsets)).status, 200, name);
    equal((await call("GET", `/v1/groups/${name}/offsets`)).json.offsets[0].offset, 1, name);
    await rejects(broker.alterTopic(name, { config: Object.fromEntries([[name, "1"]]) }), { code: "invalid_config" });
    equal(broker.securityStore.userOf(name), undefined);
    await broker.security.alterQuotas([{ user: name, clientId: name, limits: { producer_byte_rate: 1 } }]);
  }
  deepEqual(broker.topicNames(), SPECIAL_NAMES.toSorted());
  deepEqual(broker.security.quotas().map(({ user }) => user), SPECIAL_NAMES);
  equal(({} as Record<string, unknown>)["polluted"], undefined);
});

/** Config values that have made other brokers read files, expand variables or run code. */
const HOSTILE_VALUES = [
  "file:/etc/passwd",
  "${env:HOME}",
  "http://127.0.0.1/",
  "com.sun.security.auth.module.JndiLoginModule",
];

test("topic config rejects file paths, URLs, variables and class names", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders");
  const settings = broker.describeTopicConfig("orders")!;
  ok(settings.length > 10);
  for (const { name } of settings) {
    for (const text of HOSTILE_VALUES) {
      await rejects(broker.alterTopic("orders", { config: { [name]: text } }), { code: "invalid_config" }, name);
    }
  }
});
