import { deepEqual, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import type { BrokerApi } from "../../src/broker/broker_api.ts";
import { aclAuthorizer, type Authorizer } from "../../src/security/authorizer.ts";
import { CLIENT_OPERATIONS } from "../../src/broker/broker_api.ts";
import { listOperations } from "../../src/broker/dispatcher.ts";
import type { FetchRequest } from "../../src/partitions/types.ts";
import { GRPC_METHODS } from "../../src/protocols/grpc/grpc_methods.ts";
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import { MESSAGE_TYPES, type MessageName } from "../../src/protocols/native/wire/message_types.ts";
import { SeededRandom } from "../seeded_random.ts";
import { openHttp, openOrders, restoreOrders, sendGrpc, sendHttp, sendKafka, sendNative } from "./sample_requests.ts";
import { GRPC_ACLS, HTTP_ACLS, KAFKA_ACLS, NATIVE_ACLS } from "./required_acls.ts";
import { recordingAuthorizer } from "./recording_authorizer.ts";

/** The maximum number of random requests sent to one API to trigger all of its ACL checks. */
const ROUNDS_MAX = 20;

/** Adds to `calls` the name of each operation whose `handle` runs during `request`. */
async function recordCalls<Result>(calls: Set<string>, request: () => Promise<Result>): Promise<Result> {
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

/** Operations that need no ACL, or that return a filtered result instead of a denial. */
const PUBLIC_OPERATIONS = new Set([
  "partitionsDefault",
  "describeConfig",
  "describeCluster",
  "isReady",
  "notReadyReasons",
  "topicNames",
  "topicNameById",
  "groups.list",
  "groups.ownGroups",
  "groups.ownLags",
  "groups.ownOffsetCount",
  "groups.queues.ownStatuses",
  "isFeatureEnabled",
  "refreshIfUnknown",
  "transactions.isEnabled",
  "transactions.list",
]);

/** Asking what the caller may see, in order to shape a response, does not count as an ACL that the request requires. */
function viewOf(broker: Broker, authorizer: Authorizer): BrokerApi {
  const view = broker.forCaller(authorizer);
  view.security.allowed = (operations) => operations;
  view.withClientId = () => view;
  return view;
}

function assertOnlyPublic(calls: ReadonlySet<string>, label: string): void {
  deepEqual(
    [...calls].filter((name) => !PUBLIC_OPERATIONS.has(name)),
    [],
    `${label} ran an operation without the required ACLs`,
  );
}

const noPermissions = (): Authorizer => aclAuthorizer(() => [], { kind: "user", name: "nobody" }, () => null);

test("each Kafka API checks the ACLs in required_acls.ts and runs no protected operation without them", async () => {
  deepEqual(KAFKA_HANDLERS.map(({ api }) => api.name).sort(), Object.keys(KAFKA_ACLS).sort());
  const random = new SeededRandom(7);
  await using opened = await openOrders();
  const { broker } = opened;
  for (const { api, versions } of KAFKA_HANDLERS) {
    const required = KAFKA_ACLS[api.name]!;
    const authorizer = recordingAuthorizer();
    const calls = new Set<string>();
    for (let round = 0; round === 0 || (round < ROUNDS_MAX && authorizer.checked.size < required.length); round += 1) {
      await restoreOrders(broker);
      const { topicId } = broker.describeTopic("orders")!;
      for (let version = versions.min; version <= versions.max; version += 1) {
        await recordCalls(calls, () => sendKafka(broker.forCaller(noPermissions()), api, version, random, topicId));
        await sendKafka(viewOf(broker, authorizer), api, version, random, topicId);
      }
    }
    deepEqual([...authorizer.checked].sort(), required, api.name);
    assertOnlyPublic(calls, api.name);
  }
});

test("each native message checks the ACLs in required_acls.ts and runs no protected operation without them", async () => {
  deepEqual(Object.keys(MESSAGE_TYPES).sort(), Object.keys(NATIVE_ACLS).sort());
  await using opened = await openOrders();
  const { broker } = opened;
  for (const name of Object.keys(NATIVE_ACLS) as MessageName[]) {
    await restoreOrders(broker);
    const calls = new Set<string>();
    await recordCalls(calls, () => sendNative(broker.forCaller(noPermissions()), name));
    assertOnlyPublic(calls, name);
    const authorizer = recordingAuthorizer();
    await sendNative(viewOf(broker, authorizer), name);
    deepEqual([...authorizer.checked].sort(), NATIVE_ACLS[name], name);
  }
});

test("each gRPC method checks the ACLs in required_acls.ts and runs no protected operation without them", async () => {
  deepEqual([...GRPC_METHODS.keys()].sort(), Object.keys(GRPC_ACLS).sort());
  await using opened = await openOrders();
  for (const [path, required] of Object.entries(GRPC_ACLS)) {
    const calls = new Set<string>();
    const deniedStatus = await recordCalls(calls, () => sendGrpc(opened.broker.forCaller(noPermissions()), path));
    assertOnlyPublic(calls, path);
    const authorizer = recordingAuthorizer();
    const status = await sendGrpc(opened.broker.forCaller(authorizer), path);
    deepEqual([...authorizer.checked].sort(), required, path);
    if (!path.endsWith("Watch")) equal(status, "0", path);
    // FetchMetadata reports a denial as a per-topic error instead.
    if (required.length > 0 && !path.endsWith("Metadata")) {
      match(deniedStatus, /^7 User nobody is not authorized: this request requires the "\w+" permission/);
    }
  }
});

test("each HTTP route checks the ACLs in required_acls.ts and runs no protected operation without them", async () => {
  await using opened = await openOrders();
  const { broker } = opened;
  const routes = openHttp(broker).routes.map(({ method, path }) => `${method} ${path}`);
  deepEqual(routes.sort(), Object.keys(HTTP_ACLS).sort());
  for (const [route, required] of Object.entries(HTTP_ACLS)) {
    await restoreOrders(broker);
    const calls = new Set<string>();
    const deniedStatus = await recordCalls(calls, () => sendHttp(broker.forCaller(noPermissions()), route));
    assertOnlyPublic(calls, route);
    const authorizer = recordingAuthorizer();
    const status = await sendHttp(viewOf(broker, authorizer), route);
    deepEqual([...authorizer.checked].sort(), required, route);
    // These routes fail for other reasons: the key or record does not exist, and tokens and ACLs require authentication to be
    // enabled.
    const mayFail = /\/(?:keys|scheduled\/|signing-keys|tokens|acls)/.test(route);
    // The sample transaction acknowledges a lease that does not exist, so it ends in `lease_fenced`.
    ok(route === "POST /v1/transactions" ? status === 409 : status < 300 || mayFail, `${route}: ${status}`);
    if (deniedStatus >= 300) equal(deniedStatus, 403, route);
  }
});
