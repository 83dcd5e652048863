/** Verifies that each admin API works with only the ACL that Kafka requires for it, and is denied without that ACL. */
import { deepEqual, notEqual } from "node:assert/strict";
import { test } from "node:test";
import { type AclRule, OPERATIONS } from "../../src/base/acl_rule.ts";
import { aclAuthorizer } from "../../src/security/authorizer.ts";
import { alterConfigsApi } from "../../src/protocols/kafka/wire/messages/alter_configs.ts";
import { alterPartitionReassignmentsApi } from "../../src/protocols/kafka/wire/messages/alter_partition_reassignments.ts";
import { deleteRecordsApi } from "../../src/protocols/kafka/wire/messages/delete_records.ts";
import { describeLogDirsApi } from "../../src/protocols/kafka/wire/messages/describe_log_dirs.ts";
import { electLeadersApi } from "../../src/protocols/kafka/wire/messages/elect_leaders.ts";
import { incrementalAlterConfigsApi } from "../../src/protocols/kafka/wire/messages/incremental_alter_configs.ts";
import { produce } from "../broker/broker_fixture.ts";
import { type KafkaCall, openAdminSession, sessionOf } from "../protocols/kafka/handlers/admin_session.ts";

function allow(operation: AclRule["operation"], resource: "topic" | "cluster"): AclRule {
  const name = resource === "topic" ? "orders" : "kafka-cluster";
  return { permission: "allow", operation, resource, pattern: "literal", name };
}

/**
 * Sends the request as four users: with all ACLs (the control), with only `rule`, with `rule` while every other operation
 * is denied (so that implied ACLs do not help), and with everything except `rule`.
 */
function check(api: string, rule: AclRule, send: (call: KafkaCall) => Promise<number>): void {
  test(`${api} requires exactly ${rule.operation} on the ${rule.resource}`, async () => {
    const all = [allow("all", "topic"), allow("all", "cluster")];
    const deny = (denied: AclRule): AclRule => ({ ...denied, permission: "deny" });
    const others = OPERATIONS.flatMap((operation) => [allow(operation, "topic"), allow(operation, "cluster")])
      .filter(({ operation, resource }) => operation !== rule.operation || resource !== rule.resource);
    const results: number[] = [];
    for (const rules of [all, [rule], [rule, ...others.map(deny)], [...all, deny(rule)]]) {
      await using session = await openAdminSession();
      await produce(session.broker, "orders", "one");
      const authorizer = aclAuthorizer(() => rules, { kind: "user", name: "alice" }, () => null);
      results.push(await send(sessionOf(session.broker.forCaller(authorizer), 1, session.clock, [])));
    }
    const [control, onlyRule, othersDenied, withoutRule] = results;
    deepEqual([onlyRule, othersDenied], [control, control]);
    notEqual(withoutRule, control);
  });
}

check("DeleteRecords", allow("delete", "topic"), async (call) => {
  const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, offset: 1 }] }];
  return (await call(deleteRecordsApi, 2, { topics, timeoutMs: 1000 })).topics[0]!.partitions[0]!.errorCode;
});

check("AlterConfigs", allow("alter_configs", "topic"), async (call) => {
  const resources = [{ resourceType: 2, resourceName: "orders", configs: [{ name: "retention.ms", value: "1000" }] }];
  return (await call(alterConfigsApi, 2, { resources, validateOnly: false })).responses[0]!.errorCode;
});

check("IncrementalAlterConfigs", allow("alter_configs", "topic"), async (call) => {
  const configs = [{ name: "retention.ms", configOperation: 0, value: "1000" }];
  const resources = [{ resourceType: 2, resourceName: "orders", configs }];
  return (await call(incrementalAlterConfigsApi, 1, { resources, validateOnly: false })).responses[0]!.errorCode;
});

check("DescribeLogDirs (number of topics)", allow("describe", "cluster"), async (call) => {
  return (await call(describeLogDirsApi, 4, { topics: null })).results[0]?.topics.length ?? -1;
});

check("ElectLeaders", allow("alter", "cluster"), async (call) => {
  const request = { electionType: 0, topicPartitions: [{ topic: "orders", partitions: [0] }], timeoutMs: 1000 };
  const { errorCode, replicaElectionResults } = await call(electLeadersApi, 2, request);
  return errorCode || replicaElectionResults[0]!.partitionResult[0]!.errorCode;
});

check("AlterPartitionReassignments", allow("alter", "cluster"), async (call) => {
  const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, replicas: [1] }] }];
  const { errorCode, responses } = await call(alterPartitionReassignmentsApi, 0, { timeoutMs: 1000, topics });
  return errorCode || responses[0]!.partitions[0]!.errorCode;
});
