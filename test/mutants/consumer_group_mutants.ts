/** Mutants of consumer groups (KIP-848). */
import { type Mutant, mutant } from "./mutant.ts";

const FOLDER = "src/coordinator/group/consumer";
const SCENARIO = "single-consumers";

export const CONSUMER_GROUP_MUTANTS: readonly Mutant[] = [
  ...[
    mutant("consumer group: partition assigned while pending revocation", SCENARIO, [
      `${FOLDER}/consumer_members.ts`,
      "return [...assigned.keys(), ...revoking.keys()];",
      "return [...assigned.keys()];",
    ]),
    mutant("consumer group: null TopicPartitions treated as empty", SCENARIO, [
      `${FOLDER}/heartbeats.ts`,
      "request.owned === null ? null : keysOf(request.owned)",
      "keysOf(request.owned ?? [])",
    ]),
    mutant("consumer group: retry responded to before the append is durable", SCENARIO, [
      `${FOLDER}/reconciler.ts`,
      "    if (this.#records.length > 0) {",
      "    if (this.#records.length === 0) return onDurable?.();\n    {",
    ]),
    mutant("consumer group: old epoch accepted for any partition", SCENARIO, [
      `${FOLDER}/consumer_group.ts`,
      " && offsets.every(hasOwnedSince)",
      "",
    ]),
    mutant("consumer group: static member replaced without leaving", SCENARIO, [
      `${FOLDER}/heartbeats.ts`,
      "if (previous !== known && !isReleased) {",
      "if (false) {",
    ]),
    mutant("consumer group: conversion ignores owned partitions", SCENARIO, [
      `${FOLDER}/migration.ts`,
      "readOwnedPartitions(group.members[at]!.subscription)",
      "[]",
    ]),
    mutant("consumer group: regex matches not filtered by ACLs", SCENARIO, [
      "src/broker/operations/groups.ts",
      "next([groupId, request, caller.authorizer])",
      "next([groupId, request])",
    ]),
    mutant("consumer group scenario: a deleted topic's replicas are created during startup", SCENARIO, [
      "src/partitions/replica_reconciler.ts",
      "      if (this.#options.table.nameOf(topic.entry.topicId) === undefined) return;\n",
      "",
    ]),
  ].map((each) => ({ ...each, isSimulated: true })),
  mutant("consumer group: owners built during the replay", "test/coordinator/group/consumer/consumer_group.test.ts", [
    `${FOLDER}/consumer_group.ts`,
    `    if (record.type === "consumerGroup") {`,
    `    if (record.type === "consumerAssignment" && record.value !== null) {
      const taken = [...replayed.assignments].flatMap(([id, each]) => id !== record.memberId && each ? ownedBy(each) : []);
      if (ownedBy(record.value).some((key) => taken.includes(key))) return;
    }
    if (record.type === "consumerGroup") {`,
  ]),
];
