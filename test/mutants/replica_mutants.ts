/** Mutants of replication, each with the simulator scenario that must detect it. */
import { RAFT_MUTANTS } from "../raft/mutants.ts";
import { type Mutant, mutant } from "./mutant.ts";

const DRIVER = "src/cluster/raft_driver.ts";
const REPLICA = "src/cluster/local_replica.ts";
const GROUP = "src/raft/raft_group.ts";

/**
 * Reuses a mutant that the Raft tests detect in the core, to verify that the simulator's checkers also detect it with
 * real logs.
 */
function fromRaft(name: string, scenario: string): Mutant {
  const original = RAFT_MUTANTS.find((each) => each.name === name);
  if (original === undefined) throw new Error(`No Raft mutant is named "${name}"`);
  return { ...original, scenarios: [scenario] };
}

export const REPLICA_MUTANTS: readonly Mutant[] = [
  fromRaft("records are acknowledged before they are durable", "replicas-leaders"),
  fromRaft("a new leader is ready before its first commit", "replicas-leaders"),
  fromRaft("a leader confirms its leadership without a quorum", "replicas-leaders"),
  fromRaft("the log matching check is skipped", "replicas-leaders"),
  fromRaft("a minority commits", "replicas"),
  fromRaft("a suspect's vote counts toward a majority", "replicas-corruption"),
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
  mutant("written records are reported as durable", "replicas", [
    "src/cluster/replicated_log.ts",
    "return this.#log.durableOffset;",
    "return this.#log.writtenOffset;",
  ]),
  mutant("fetches return uncommitted records", "replicas", [
    REPLICA,
    "{ maxBytes, upTo: this.#log.committedOffset }",
    "{ maxBytes, upTo: this.#log.endOffset }",
  ]),
  mutant("trailing Raft control batches are not recovered at startup", "replicas-leaders", [
    "src/storage/partition_log.ts",
    "await log.#raftBatches.recover(log);",
    "",
  ]),
  mutant("a retried batch is appended twice", "replicas", [
    REPLICA,
    "const original = this.#findDuplicate(batches, owner ?? null);",
    "const original = null;",
  ]),
  mutant("a follower does not track producer sequences", "replicas-leaders", [
    "src/storage/partition_log.ts",
    "for (const batch of batches) this.#append(batch);",
    "for (const batch of batches) this.#append(batch);\nthis.producers.restore([], 0);",
  ]),
  mutant("a replica is deleted during a reassignment", "cluster-moves", [
    "src/partitions/replica_reconciler.ts",
    `if (row.isRemoved) return "remove";`,
    `if (row.isRemoved || !isAssigned) return "remove";`,
  ], [
    "src/partitions/replica_reconciler.ts",
    "if (this.#files.rowOf(entry, partition)?.isRemoved) return true;",
    "return true;",
  ]),
  mutant("a restarted node authorizes requests with stale ACLs", "cluster-access", [
    "src/broker/broker_node.ts",
    "this.security.rejectUntil(() => this.controllerClient.catchUp());",
    "",
  ]),
  mutant("an open connection ignores ACL changes", "cluster-access", [
    "src/broker/authenticator.ts",
    "version !== securityStore.rulesVersion",
    "false",
  ]),
  mutant("a forwarded request is forwarded again", "cluster-moves", [
    "src/broker/forwarding/forwarder.ts",
    "return this.#handle(method, args);",
    `return startCancelable(() => this.#handle(method, args)).result
      .catch(() => this.call(this.node % 3 + 1, method, args, 100).result);`,
  ]),
  mutant("operations: the status counts voters that are down or behind", "cluster-gray", [
    "src/partitions/stop_safety.ts",
    "if (toleratesFailure(nodes.length - missing.length, nodes.length)) continue;",
    "if (toleratesFailure(nodes.length, nodes.length)) continue;",
  ]),
  mutant("operations: a replacement is ready without its replicas", "cluster-replacements", [
    "src/broker/broker_node.ts",
    "reasons.push(...this.nodeController?.notReadyReasons ?? []);",
    "",
  ]),
  mutant("operations: a leader with a stalled disk stays leader", "cluster-gray", [
    "src/cluster/replicated_log.ts",
    `return this.isDiskStalled() ? "stalled" : "good";`,
    `return "good";`,
  ]),
  mutant("operations: followers never expire producers", "cluster-weeks", [
    REPLICA,
    "this.#log.producers.expire(this.#clock.monotonicMs());",
    "",
  ]),
  mutant("operations: a live voter is removed before its successor is added", "cluster-members", [
    "src/raft/membership_change.ts",
    "const dead = others.find(isDown);",
    "const dead = others[0];",
  ]),
  mutant("a vote is sent before it is persisted", "replicas", [
    DRIVER,
    "void this.#storeVote(vote, send);",
    "send();\nvoid this.#storeVote(vote, () => {});",
  ]),
  mutant("an epoch is persisted without its vote", "replicas", [
    DRIVER,
    "{ ...this.#stored, ...vote }",
    "{ ...this.#stored, epoch: vote.epoch }",
  ]),
  mutant("a leader truncates its log after a rejected write", "replicas", [
    DRIVER,
    "onWriteRejected(): void {",
    `onWriteRejected(): void {
      const { writtenOffset, committedOffset } = this.#log;
      if (this.isLeader && writtenOffset >= committedOffset) this.#log.truncateFrom(writtenOffset);`,
  ]),
  mutant("a recreated replica reuses its old id", "replicas", [
    "src/cluster/vote_store.ts",
    "1 + random.uint32() * 2 ** 20 + (random.uint32() >>> 12)",
    "0",
  ]),
  mutant("a deposed leader acknowledges its successor's records", "replicas-leaders", [
    DRIVER,
    "if (isFromLeader(message) && message.epoch > this.epoch) this.#endLeadership();",
    "",
  ]),
  mutant("an isolated leader never steps down under constant reads", "replicas", [
    GROUP,
    "confirmLeadership(nowMs: number): number {",
    `confirmLeadership(nowMs: number): number {
    if (this.#role === "leader") this.#heartbeats.recordSent(nowMs + LIMITS.raftHeartbeatMs);`,
  ]),
].map((each) => ({ ...each, name: `replicas: ${each.name}`, isSimulated: true }));
