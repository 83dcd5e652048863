/**
 * Principal × operation × resource, over every API, message, method and route: who may do everything but one thing is
 * refused exactly where `required_acls.ts` says that this thing is needed.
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
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import type { MessageName } from "../../src/protocols/native/wire/message_types.ts";
import { currentPlatform } from "../adapters/current.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { askGrpc, askHttp, askKafka, askNative, openOrders, restoreOrders } from "./sample_requests.ts";
import { GRPC_NEEDS, HTTP_NEEDS, KAFKA_NEEDS, NATIVE_NEEDS } from "./required_acls.ts";

const platform = currentPlatform({ memory: true });
const HERE = "10.0.0.1";
/** Random requests of one Kafka API until one is refused. */
const ROUNDS = 12;

type Principal = "user" | "certificate" | "token";
const PRINCIPALS = bySize<readonly Principal[]>(["certificate"], ["user", "certificate", "token"]);
/** One in so many of the questions for which the missing right is not needed. */
const OTHERS_STEP = bySize(10, 1);

/** A right that can be had in two ways is only missing when both are. */
const SAME: Readonly<Record<string, readonly (readonly [Operation, Resource])[]>> = {
  "create topic": [["create", "cluster"]],
  "write topic": [["idempotent_write", "cluster"]],
};

function allBut(operation: Operation, resource: Resource): AclRule[] {
  const rule = (permission: "allow" | "deny", what: Operation | "all", on: Resource): AclRule => ({
    permission,
    operation: what,
    resource: on,
    pattern: "literal",
    name: on === "cluster" ? CLUSTER : ANY_NAME,
  });
  const denied = [[operation, resource] as const, ...SAME[`${operation} ${resource}`] ?? []];
  return [...RESOURCES.map((each) => rule("allow", "all", each)), ...denied.map((each) => rule("deny", ...each))];
}

/** What is asked over each protocol, with what it needs. */
interface Question {
  readonly name: string;
  readonly needs: readonly string[];
  isDenied(view: CallerDispatcher, topicId: string): Promise<boolean>;
}

const QUESTIONS: readonly Question[] = [
  ...KAFKA_HANDLERS.map(({ api, versions }): Question => ({
    name: kafka(api.name),
    needs: KAFKA_NEEDS[api.name]!,
    async isDenied(view, topicId) {
      const random = new SeededRandom(3);
      for (let round = 0; round < ROUNDS; round += 1) {
        if (await askKafka(view, api, versions.max, random, topicId)) return true;
      }
      return false;
    },
  })),
  ...Object.entries(NATIVE_NEEDS).map(([name, needs]): Question => ({
    name: `native ${name}`,
    needs,
    isDenied: (view) => askNative(view, name as MessageName),
  })),
  ...Object.entries(GRPC_NEEDS).map(([path, needs]): Question => ({
    name: `gRPC ${path}`,
    needs,
    isDenied: async (view) => (await askGrpc(view, path)).startsWith("7 "),
  })),
  ...Object.entries(HTTP_NEEDS).map(([route, needs]): Question => ({
    name: `HTTP ${route}`,
    needs,
    isDenied: async (view) => await askHttp(view, route) === 403,
  })),
];

/** Where somebody without this right is not refused, but told less, or as if there were no such topic. */
const TOLD_LESS: Readonly<Record<string, readonly string[]>> = {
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
  "describe group": [kafka("ListGroups"), "native listGroups", "HTTP GET /v1/groups", "HTTP GET /metrics"],
};

function kafka(api: string): string {
  return `Kafka ${api}`;
}

async function viewOf(
  gate: Authenticator,
  access: Authenticator["anonymous"]["security"],
  principal: Principal,
  rules: readonly AclRule[],
) {
  if (principal === "token") {
    const { token } = await access.createToken({ name: "app", rules, expiresMs: null });
    return gate.byToken(token);
  }
  await access.deleteAcls([{}]);
  await access.createAcls(rules.map((rule): Acl => ({ ...rule, principal: principalOf("app"), host: ANY_NAME })));
  return principal === "user" ? gate.byUser("app", HERE) : gate.byCertificate("app", HERE);
}

for (const principal of PRINCIPALS) {
  test(`a ${principal} without one right is refused exactly where it is needed`, async () => {
    await using opened = await openOrders({ secretFile: "secret" });
    const { broker, clock } = opened;
    const gate = await Authenticator.open({
      broker,
      securityStore: broker.securityStore,
      platform: { ...platform, clock },
      adminPasswords: ["a"],
    });
    const salted = { mechanism: "SCRAM-SHA-256", iterations: 4_096, salt: new Uint8Array(8) } as const;
    await broker.security.setPasswords("app", [{ ...salted, saltedPassword: new Uint8Array(32) }]);
    for (const resource of RESOURCES) {
      for (const operation of OPERATIONS) {
        const right = `${operation} ${resource}`;
        const view = await viewOf(gate, broker.security, principal, allBut(operation, resource));
        const wrong: string[] = [];
        for (const [at, { name, needs, isDenied }] of QUESTIONS.entries()) {
          const isExpected = needs.includes(right) && TOLD_LESS[right]?.includes(name) !== true;
          if (!isExpected && at % OTHERS_STEP !== 0) continue;
          await restoreOrders(broker);
          const { topicId } = broker.describeTopic("orders")!;
          if (await isDenied(view, topicId) !== isExpected) wrong.push(name);
        }
        deepEqual(wrong, [], `without ${right}`);
      }
    }
  });
}
