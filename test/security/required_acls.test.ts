import { deepEqual, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import { aclAuthorizer, type Authorizer } from "../../src/security/authorizer.ts";
import { CLIENT_OPERATIONS } from "../../src/broker/broker_api.ts";
import { listOperations } from "../../src/broker/dispatcher.ts";
import type { FetchRequest } from "../../src/partitions/types.ts";
import { GRPC_METHODS } from "../../src/protocols/grpc/grpc_methods.ts";
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import { MESSAGE_TYPES, type MessageName } from "../../src/protocols/native/wire/message_types.ts";
import { SeededRandom } from "../seeded_random.ts";
import { askGrpc, askHttp, askKafka, askNative, openHttp, openOrders, restoreOrders } from "./sample_requests.ts";
import { GRPC_NEEDS, HTTP_NEEDS, KAFKA_NEEDS, NATIVE_NEEDS } from "./required_acls.ts";
import { recordingRights } from "./recording_authorizer.ts";

/** Of random requests for one API, until all that it can need was asked for. */
const ROUNDS_MAX = 20;

/** Adds to `calls` the name of each operation whose `handle` runs during `request`. */
async function watched<Result>(calls: Set<string>, request: () => Promise<Result>): Promise<Result> {
  const originals = listOperations(CLIENT_OPERATIONS).map(([name, operation]) => {
    const { handle } = operation;
    const watching: typeof handle = (node, ...args) => {
      // A request that names no partition or topic needs no ACL.
      const isEmpty = (name === "fetch" && (args[0] as FetchRequest).partitions.length === 0) ||
        (name === "partitionStates" && (args[0] as readonly string[]).length === 0);
      if (!isEmpty) calls.add(name);
      return handle(node, ...args);
    };
    Object.assign(operation, { handle: watching });
    return { operation, handle };
  });
  try {
    return await request();
  } finally {
    for (const { operation, handle } of originals) Object.assign(operation, { handle });
  }
}

/** Calls whose answers are empty for a caller without rights, or are for everybody. */
const OPEN = new Set([
  "partitionsDefault",
  "describeConfig",
  "describeCluster",
  "isReady",
  "topicNames",
  "topicNameById",
  "groups.list",
  "groups.ownLags",
  "groups.ownPositions",
  "refreshIfUnknown",
]);

function onlyOpen(calls: ReadonlySet<string>, what: string): void {
  deepEqual([...calls].filter((name) => !OPEN.has(name)), [], `${what}, without rights`);
}

const nothing = (): Authorizer => aclAuthorizer(() => [], { kind: "user", name: "nobody" }, () => null);

test("every Kafka API needs what its row says, and without it does not reach the broker", async () => {
  deepEqual(KAFKA_HANDLERS.map(({ api }) => api.name).sort(), Object.keys(KAFKA_NEEDS).sort());
  const random = new SeededRandom(7);
  await using opened = await openOrders();
  const { broker } = opened;
  for (const { api, versions } of KAFKA_HANDLERS) {
    const needs = KAFKA_NEEDS[api.name]!;
    const rights = recordingRights();
    const calls = new Set<string>();
    for (let round = 0; round === 0 || (round < ROUNDS_MAX && rights.asked.size < needs.length); round += 1) {
      await restoreOrders(broker);
      const { topicId } = broker.describeTopic("orders")!;
      for (let version = versions.min; version <= versions.max; version += 1) {
        await watched(calls, () => askKafka(broker.forCaller(nothing()), api, version, random, topicId));
        const view = broker.forCaller(rights);
        // What a caller is told of its rights is no right that the request needs.
        view.security.allowed = (operations) => operations;
        await askKafka(view, api, version, random, topicId);
      }
    }
    deepEqual([...rights.asked].sort(), needs, api.name);
    onlyOpen(calls, api.name);
  }
});

test("every native message needs what its row says, and without it does not reach the broker", async () => {
  deepEqual(Object.keys(MESSAGE_TYPES).sort(), Object.keys(NATIVE_NEEDS).sort());
  await using opened = await openOrders();
  const { broker } = opened;
  for (const name of Object.keys(NATIVE_NEEDS) as MessageName[]) {
    await restoreOrders(broker);
    const calls = new Set<string>();
    await watched(calls, () => askNative(broker.forCaller(nothing()), name));
    onlyOpen(calls, name);
    const rights = recordingRights();
    await askNative(broker.forCaller(rights), name);
    deepEqual([...rights.asked].sort(), NATIVE_NEEDS[name], name);
  }
});

test("every gRPC method needs what its row says, and without it does not reach the broker", async () => {
  deepEqual([...GRPC_METHODS.keys()].sort(), Object.keys(GRPC_NEEDS).sort());
  await using opened = await openOrders();
  for (const [path, needs] of Object.entries(GRPC_NEEDS)) {
    const calls = new Set<string>();
    const refused = await watched(calls, () => askGrpc(opened.broker.forCaller(nothing()), path));
    onlyOpen(calls, path);
    const rights = recordingRights();
    const status = await askGrpc(opened.broker.forCaller(rights), path);
    deepEqual([...rights.asked].sort(), needs, path);
    if (!path.endsWith("Watch")) equal(status, "0", path);
    // Metadata name the topic with its error.
    if (needs.length > 0 && !path.endsWith("Metadata")) {
      match(refused, /^7 User nobody may not do this: it needs the right/);
    }
  }
});

test("every HTTP route needs what its row says, and without it does not reach the broker", async () => {
  await using opened = await openOrders();
  const { broker } = opened;
  const routes = openHttp(broker).routes.map(({ method, path }) => `${method} ${path}`);
  deepEqual(routes.sort(), Object.keys(HTTP_NEEDS).sort());
  for (const [route, needs] of Object.entries(HTTP_NEEDS)) {
    await restoreOrders(broker);
    const calls = new Set<string>();
    const refused = await watched(calls, () => askHttp(broker.forCaller(nothing()), route));
    onlyOpen(calls, route);
    const rights = recordingRights();
    const status = await askHttp(broker.forCaller(rights), route);
    deepEqual([...rights.asked].sort(), needs, route);
    // There is no such key, and no token or ACL: this broker asks nobody.
    ok(status < 300 || /\/(?:keys|tokens|acls)/.test(route), `${route}: ${status}`);
    if (refused >= 300) equal(refused, 403, route);
  }
});
