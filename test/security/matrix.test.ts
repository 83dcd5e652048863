/**
 * Verifies principal × operation × resource over every Kafka API, native message, gRPC method and HTTP route. A
 * principal with all permissions but one must be denied exactly where `required_acls.ts` lists that permission.
 */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import {
  type Acl,
  type AclRule,
  ANY_NAME,
  CLUSTER,
  type Operation,
  OPERATIONS,
  principalOf,
  type Resource,
  RESOURCES,
} from "../../src/base/acl_rule.ts";
import type { CallerDispatcher } from "../../src/broker/dispatcher.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import { QUEUE_DEFAULTS } from "../../src/coordinator/group/lease/queue_settings.ts";
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import type { MessageName } from "../../src/protocols/native/wire/message_types.ts";
import { currentPlatform } from "../adapters/current.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { openOrders, restoreOrders, sendGrpc, sendHttp, sendKafka, sendNative } from "./sample_requests.ts";
import { GRPC_ACLS, HTTP_ACLS, KAFKA_ACLS, NATIVE_ACLS } from "./required_acls.ts";

const platform = currentPlatform({ memory: true });
const CLIENT_HOST = "10.0.0.1";
/** The maximum number of random requests sent to one Kafka API to find a denial. */
const ROUNDS = 12;

type Principal = "user" | "certificate" | "token";
const PRINCIPALS = bySize<readonly Principal[]>(["certificate"], ["user", "certificate", "token"]);
/** The sampling interval for the requests that do not need the missing permission. */
const OTHERS_STEP = bySize(10, 4, 1);

/** Alternative ACLs that grant the same permission. The test must deny them too. */
const EQUIVALENT_ACLS: Readonly<Record<string, readonly (readonly [Operation, Resource])[]>> = {
  "create topic": [["create", "cluster"]],
  "alter cluster": [["cluster_action", "cluster"]],
  "write topic": [["idempotent_write", "cluster"]],
};

/** The resources that have only a few operations. */
const CHECKED_OPERATIONS: Partial<Record<Resource, readonly Operation[]>> = {
  transactional_id: ["write", "describe"],
  stream: ["create", "write", "read", "delete"],
};

function allBut(operation: Operation, resource: Resource): AclRule[] {
  const rule = (permission: "allow" | "deny", what: Operation | "all", on: Resource): AclRule => ({
    permission,
    operation: what,
    resource: on,
    pattern: "literal",
    name: on === "cluster" ? CLUSTER : ANY_NAME,
  });
  const denied = [[operation, resource] as const, ...EQUIVALENT_ACLS[`${operation} ${resource}`] ?? []];
  return [...RESOURCES.map((each) => rule("allow", "all", each)), ...denied.map((each) => rule("deny", ...each))];
}

/** A request over one protocol, with the permissions that it requires. */
interface RequestCase {
  readonly name: string;
  readonly requiredAcls: readonly string[];
  isDenied(view: CallerDispatcher, topicId: string): Promise<boolean>;
}

const REQUESTS: readonly RequestCase[] = [
  ...KAFKA_HANDLERS.map(({ api, versions }): RequestCase => ({
    name: kafka(api.name),
    requiredAcls: KAFKA_ACLS[api.name]!,
    async isDenied(view, topicId) {
      const random = new SeededRandom(3);
      for (let round = 0; round < ROUNDS; round += 1) {
        if (await sendKafka(view, api, versions.max, random, topicId)) return true;
      }
      return false;
    },
  })),
  ...Object.entries(NATIVE_ACLS).map(([name, requiredAcls]): RequestCase => ({
    name: `native ${name}`,
    requiredAcls,
    isDenied: (view) => sendNative(view, name as MessageName),
  })),
  ...Object.entries(GRPC_ACLS).map(([path, requiredAcls]): RequestCase => ({
    name: `gRPC ${path}`,
    requiredAcls,
    isDenied: async (view) => (await sendGrpc(view, path)).startsWith("7 "),
  })),
  ...Object.entries(HTTP_ACLS).map(([route, requiredAcls]): RequestCase => ({
    name: `HTTP ${route}`,
    requiredAcls,
    isDenied: async (view) => await sendHttp(view, route) === 403,
  })),
];

/**
 * Requests that are not denied without this permission: the broker filters the response or reports an unknown topic.
 */
const FILTERED: Readonly<Record<string, readonly string[]>> = {
  // Without Delete, a client can still cancel its own scheduled records.
  "delete topic": ["HTTP DELETE /v1/topics/:topic/scheduled/:id"],
  "describe topic": [
    ...["DeleteTopics", "Fetch", "ListConfigResources", "OffsetCommit"].map(kafka),
    ...["OffsetFetch", "Produce"].map(kafka),
    "native committedOffsets",
    "gRPC /sentinel.Sentinel/FetchMetadata",
    "HTTP GET /v1/topics",
    "HTTP GET /v1/groups",
    "HTTP GET /v1/groups/:group",
    "HTTP GET /v1/groups/:group/offsets",
    "HTTP GET /v1/cluster",
    "HTTP GET /metrics",
    "HTTP GET /",
  ],
  "describe transactional_id": [kafka("ListTransactions"), "native listTransactions", "HTTP GET /v1/transactions"],
  "describe group": [kafka("ListGroups"), "native listGroups", "HTTP GET /v1/groups", "HTTP GET /metrics"],
};

function kafka(api: string): string {
  return `Kafka ${api}`;
}

async function brokerFor(
  authenticator: Authenticator,
  security: Authenticator["anonymous"]["security"],
  principal: Principal,
  rules: readonly AclRule[],
) {
  if (principal === "token") {
    const { token } = await security.createToken({ name: "app", rules, expiresMs: null });
    return authenticator.byToken(token);
  }
  await security.deleteAcls([{}]);
  await security.createAcls(rules.map((rule): Acl => ({ ...rule, principal: principalOf("app"), host: ANY_NAME })));
  return principal === "user"
    ? authenticator.byUser("app", CLIENT_HOST)
    : authenticator.byCertificate("app", CLIENT_HOST);
}

for (const principal of PRINCIPALS) {
  test(`authorization denies a ${principal} principal exactly the requests that need its missing permission`, async () => {
    await using opened = await openOrders({ secretFile: "secret" });
    const { broker, clock } = opened;
    const authenticator = await Authenticator.open({
      broker,
      securityStore: broker.securityStore,
      platform: { ...platform, clock },
      adminPasswords: ["a"],
    });
    const salted = { mechanism: "SCRAM-SHA-256", iterations: 4_096, salt: new Uint8Array(8) } as const;
    await broker.security.setPasswords("app", [{ ...salted, saltedPassword: new Uint8Array(32) }]);
    for (const resource of RESOURCES) {
      for (const operation of CHECKED_OPERATIONS[resource] ?? OPERATIONS) {
        const permission = `${operation} ${resource}`;
        const view = await brokerFor(authenticator, broker.security, principal, allBut(operation, resource));
        const mismatches: string[] = [];
        for (const [at, { name, requiredAcls, isDenied }] of REQUESTS.entries()) {
          const isExpected = requiredAcls.includes(permission) && FILTERED[permission]?.includes(name) !== true;
          if (!isExpected && at % OTHERS_STEP !== 0) continue;
          await restoreOrders(broker);
          // Deleting a group needs this permission only if the group has settings.
          for (const group of isExpected && permission === "alter_configs group" ? ["orders", "queue"] : []) {
            await broker.groups.queues.configure(group, { ...QUEUE_DEFAULTS, topics: ["orders"] });
          }
          const { topicId } = broker.describeTopic("orders")!;
          if (await isDenied(view, topicId) !== isExpected) mismatches.push(name);
        }
        if (permission === "alter_configs group") await broker.groups.delete("orders", "delete");
        deepEqual(mismatches, [], `without ${permission}`);
      }
    }
  });
}
