/** Bugs that replicas can have, with the scenario of the simulation that must find each. */
import { RAFT_MUTANTS } from "../raft/mutants.ts";
import { type Mutant, mutant } from "./mutant.ts";

const DRIVER = "src/cluster/raft_driver.ts";
const REPLICA = "src/cluster/local_replica.ts";
const GROUP = "src/raft/raft_group.ts";

/** Scripts find these in the core alone. Here they show that the checkers see them over real logs. */
const OF_THE_CORE = [
  "records are answered from memory",
  "a new leader is ready at once",
  "a leader confirms itself",
  "the record before an append is not compared",
];

export const REPLICA_MUTANTS: readonly Mutant[] = [
  ...OF_THE_CORE.map((name) => ({
    ...RAFT_MUTANTS.find((each) => each.name === name)!,
    scenarios: ["replicas-leaders"],
  })),
  { ...RAFT_MUTANTS.find(({ name }) => name === "a minority commits")!, scenarios: ["replicas"] },
  { ...RAFT_MUTANTS.find(({ name }) => name.startsWith("a suspect's vote"))!, scenarios: ["replicas-corruption"] },
  mutant("recovery truncates a tail without marking the replica", "replicas-corruption", [
    "src/cluster/vote_store.ts",
    "onSuspectedLoss: () => markSuspect(votes, [group]),",
    "onSuspectedLoss: async () => {},",
  ]),
  mutant("recovery accepts any leader epoch above the recovery point", "replicas-corruption", [
    "src/cluster/vote_store.ts",
    "if (!hasPeers || leaderEpoch === 0) return true;",
    "return true;",
  ]),
  mutant("records are answered when they are written", "replicas", [
    "src/cluster/replicated_log.ts",
    "return this.#log.durableOffset;",
    "return this.#log.writtenOffset;",
  ]),
  mutant("readers get what is not committed", "replicas", [
    REPLICA,
    "{ maxBytes, upTo: this.#log.committedOffset }",
    "{ maxBytes, upTo: this.#log.endOffset }",
  ]),
  mutant("trailing Raft control batches are not recovered at startup", "replicas-leaders", [
    "src/storage/partition_log.ts",
    "await log.#raftBatches.recover(log);",
    "",
  ]),
  mutant("a batch that is sent again is appended again", "replicas", [
    REPLICA,
    "const original = this.#originalOf(batches);",
    "const original = null;",
  ]),
  mutant("a follower does not learn the producers' sequences", "replicas-leaders", [
    "src/storage/partition_log.ts",
    "for (const batch of batches) this.#append(batch);",
    "for (const batch of batches) this.#append(batch);\nthis.producers.restore([], 0);",
  ]),
  mutant("a replica is removed while its partition moves", "cluster-moves", [
    "src/partitions/replica_reconciler.ts",
    `if (row.isRemoved) return "remove";`,
    `if (row.isRemoved || !isWanted) return "remove";`,
  ], [
    "src/partitions/replica_reconciler.ts",
    "if (this.#files.rowOf(entry, partition)?.isRemoved) return true;",
    "return true;",
  ]),
  mutant("access: a node that starts goes by the rights that it has on its disk", "cluster-access", [
    "src/broker/broker_node.ts",
    "this.security.rejectUntil(() => this.controllerClient.catchUp());",
    "",
  ]),
  mutant("access: an open connection keeps its first rules", "cluster-access", [
    "src/broker/authenticator.ts",
    "version !== securityStore.rulesVersion",
    "false",
  ]),
  mutant("a call that was passed on is passed on again", "cluster-moves", [
    "src/broker/forwarding/forwarder.ts",
    "return this.#handle(method, args);",
    `return startCancelable(() => this.#handle(method, args)).result
      .catch(() => this.call(this.node % 3 + 1, method, args, 100).result);`,
  ]),
  mutant("a vote is sent before it is stored", "replicas", [
    DRIVER,
    "void this.#storeVote(vote, send);",
    "send();\nvoid this.#storeVote(vote, () => {});",
  ]),
  mutant("an epoch is stored without its vote", "replicas", [
    DRIVER,
    "{ ...this.#stored, ...vote }",
    "{ ...this.#stored, epoch: vote.epoch }",
  ]),
  mutant("a leader takes back what its disk refuses", "replicas", [
    DRIVER,
    "onWriteRejected(): void {",
    `onWriteRejected(): void {
      const { writtenOffset, committedOffset } = this.#log;
      if (this.isLeader && writtenOffset >= committedOffset) this.#log.truncateFrom(writtenOffset);`,
  ]),
  mutant("a replica is made again under its old id", "replicas", [
    "src/cluster/vote_store.ts",
    "1 + random.uint32() * 2 ** 20 + (random.uint32() >>> 12)",
    "0",
  ]),
  mutant("a replaced leader acknowledges its successor's records", "replicas-leaders", [
    DRIVER,
    "if (isFromLeader(message) && message.epoch > this.epoch) this.#endLeadership();",
    "",
  ]),
  mutant("a leader that is asked often never steps down", "replicas", [
    GROUP,
    "// The next heartbeat stays due:",
    "this.#beats.begin(nowMs + LIMITS.raftHeartbeatMs); //",
  ]),
].map((each) => ({ ...each, name: `replicas: ${each.name}`, isSimulated: true }));
