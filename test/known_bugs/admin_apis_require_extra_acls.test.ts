/**
 * Known bug: these admin APIs require more ACLs than in Kafka, because their handlers call several broker operations
 * and each operation checks its own ACL. Each API must work for a user who has exactly the ACL that Kafka requires.
 */
import { equal } from "node:assert/strict";
import { test } from "node:test";
import type { AclRule } from "../../src/base/acl_rule.ts";
import { AuthorizedBroker } from "../../src/broker/authorized_broker.ts";
import { aclAuthorizer } from "../../src/security/authorizer.ts";
import { alterConfigsApi } from "../../src/protocols/kafka/wire/messages/alter_configs.ts";
import { alterPartitionReassignmentsApi } from "../../src/protocols/kafka/wire/messages/alter_partition_reassignments.ts";
import { deleteRecordsApi } from "../../src/protocols/kafka/wire/messages/delete_records.ts";
import { describeLogDirsApi } from "../../src/protocols/kafka/wire/messages/describe_log_dirs.ts";
import { electLeadersApi } from "../../src/protocols/kafka/wire/messages/elect_leaders.ts";
import { incrementalAlterConfigsApi } from "../../src/protocols/kafka/wire/messages/incremental_alter_configs.ts";
import { produce } from "../broker/broker_fixture.ts";
import { type Ask, openAdminSession, sessionOf } from "../protocols/kafka/handlers/admin_session.ts";

function allow(operation: AclRule["operation"], resource: "topic" | "cluster"): AclRule {
  const name = resource === "topic" ? "orders" : "kafka-cluster";
  return { permission: "allow", operation, resource, pattern: "literal", name };
}

/** Sends the request as a user with all ACLs (the control), then as one with `rule` only; the results must be equal. */
function check(api: string, rule: AclRule, send: (call: Ask) => Promise<number>): void {
  test(`${api} requires only ${rule.operation} on the ${rule.resource}`, { todo: true }, async () => {
    const results: number[] = [];
    for (const rules of [[allow("all", "topic"), allow("all", "cluster")], [rule]]) {
      await using session = await openAdminSession();
      await produce(session.broker, "orders", "one");
      const authorizer = aclAuthorizer(() => rules, { kind: "user", name: "alice" }, () => null);
      results.push(await send(sessionOf(new AuthorizedBroker(session.broker, authorizer), 1, session.clock, [])));
    }
    equal(results[1], results[0]);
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
