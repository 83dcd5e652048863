/** Verifies `RaftDriver` with one real replica and hand-written messages from its peers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import { immediateMacrotask } from "../../adapters/simulation/macrotask.ts";
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import { PlatformError, SentinelError } from "../../src/base/errors.ts";
import { CorruptReplica } from "../../src/cluster/corrupt_replica.ts";
import { RaftDriver, RaftOutbox } from "../../src/cluster/raft_driver.ts";
import { LocalReplica } from "../../src/cluster/local_replica.ts";
import { decodeRaftFrame } from "../../src/cluster/raft_frames.ts";
import { firstReplica } from "../../src/cluster/vote_store.ts";
import type { AppendEntries, RaftMessage } from "../../src/raft/messages.ts";
import { gapBatch } from "../../src/records/rebuild_batch.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import { corruption } from "../../src/storage/corruption.ts";
import type { StoredReplica } from "../../src/storage/node_state.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { SEGMENTS } from "../storage/log_engines.ts";
import { batchOf, SETTINGS } from "../storage/log_fixture.ts";
import { joined } from "./memory_peers.ts";

const SHUTTING_DOWN = new SentinelError("shutting_down", "The node is shutting down");

/** Creates node 1 in a group with these initial voters. `deliver` passes it a message from node 2. */
async function replicaAmong(voters: readonly number[], isAssignmentCurrent = () => true) {
  const [scheduler, disk, stored] = [new Scheduler(), new FaultyDisk(), [] as StoredReplica[]];
  const clock = new SimulatedClock(scheduler);
  const { log } = await SEGMENTS.open(disk, {}, { clock, isNew: true, commits: false });
  const [sent, errors] = [[] as RaftMessage[], [] as SentinelError[]];
  const send = (_: number, slices: readonly Uint8Array[]): void =>
    void sent.push(...decodeRaftFrame(joined(slices)).map(({ message }) => message));
  const driver = new RaftDriver({
    node: 1,
    clock,
    random: new SimulatedRandom(1),
    peers: { hasCapacity: () => true, send },
    isAssignmentCurrent,
    onError: (error) => errors.push(error),
    votes: { get: () => null, put: async (_, replica) => void stored.push(replica) },
  });
  const replica = new LocalReplica(log, {
    node: 1,
    topic: "orders",
    partition: 0,
    clock,
    flushIntervalMs: 1,
    settings: { durability: "fsync", log: SETTINGS },
    commitPolicy: driver.join({ id: "orders-0", name: "orders-0" }, log, voters),
  });
  const outbox = new RaftOutbox({ hasCapacity: () => true, send: (_, slices) => driver.receive(2, joined(slices)) });
  const deliver = async (message: RaftMessage): Promise<void> => {
    outbox.send(1, { group: "orders-0", fromIncarnation: 0, toIncarnation: 0, message });
    await immediateMacrotask();
  };
  const elect = async (): Promise<void> => {
    for (const isPreVote of [true, false]) await deliver({ kind: "VoteReply", epoch: 1, isPreVote, isGranted: true });
  };
  const pass = (untilMs: number) => scheduler.run(immediateMacrotask, () => clock.monotonicMs() >= untilMs);
  return { scheduler, disk, stored, sent, errors, log, replica, deliver, elect, pass };
}

/** An AppendEntries from node 2, the leader of epoch 2, with one committed record. */
async function firstAppend(): Promise<RaftMessage> {
  const batch: RecordBatch = batchOf(2, { records: 1 });
  (await replicaAmong([2])).log.appendAsLeader(batch, 2);
  const offsets = { prevOffset: 0, commitOffset: 1, startOffset: 0, minMatchOffset: 0 };
  return { kind: "AppendEntries", epoch: 2, prevEpoch: 0, round: 1, batches: [batch], ...offsets };
}

test("RaftDriver fails a pending append when the next leader commits a different record at its offset", async () => {
  const { replica, deliver, elect } = await replicaAmong([1, 2, 3]);
  await elect();
  const rejected = assert.rejects(replica.append([batchOf(1, { records: 1 })]).acknowledged, { code: "not_leader" });
  await deliver(await firstAppend());
  assert.equal(replica.highWatermark, 1);
  await rejected;
});

test("RaftDriver gives a learner a new incarnation before it resets its log", async () => {
  const { replica, stored, log, deliver } = await replicaAmong([2, 3]);
  await deliver(await firstAppend());
  const snapshot = { startOffset: 0, epoch: 0, voters: replica.members!.voters, producers: [] };
  await deliver({ kind: "InstallSnapshot", epoch: 2, round: 2, snapshot, onlyAtEnd: 1 });
  assert.deepEqual([log.endOffset, stored.map(({ incarnation }) => incarnation === 0)], [0, [true, false]]);
});

test("RaftDriver allows an onRole listener to append synchronously", async () => {
  const { replica, elect } = await replicaAmong([1, 2, 3]);
  assert.throws(() => replica.append([batchOf(1)]), { code: "not_leader" });
  const observed: number[][] = [];
  replica.onRole.add(() => replica.isLeader && observed.push([replica.epoch, replica.append([batchOf(1)]).first]));
  await elect();
  assert.deepEqual(observed, [[1, 0]]);
});

test("RaftDriver closes a replica with a full disk, fails its waiters and leaves no timer", async () => {
  const { scheduler, disk, log, replica, elect } = await replicaAmong([1, 2, 3]);
  await elect();
  disk.before = ({ operation, path }) => {
    if (operation === "write" && path.endsWith(".log")) throw new PlatformError("no_space", "write", path);
  };
  const waits = [replica.append([batchOf(1)]).acknowledged, replica.confirmLeadership()!];
  const rejected = Promise.all(waits.map((wait) => assert.rejects(wait)));
  while (!log.isFull) await immediateMacrotask();
  await replica.close(SHUTTING_DOWN);
  await rejected;
  assert.throws(() => replica.append([batchOf(1)]), SHUTTING_DOWN);
  assert.equal(await scheduler.run(immediateMacrotask, () => scheduler.nowUs > 60_000_000), false);
});

test("RaftDriver does not promote a learner that has never replied, even if the log is empty", async () => {
  const { replica, pass } = await replicaAmong([1]);
  replica.setMembers([1, 2]);
  await pass(900);
  assert.equal(replica.members!.voters.length, 1);
});

test("RaftDriver removes no voter if the remaining quorum would need a voter that has never replied", async () => {
  const { replica, deliver, elect, pass } = await replicaAmong([1, 2, 3]);
  await elect();
  const { acknowledged } = replica.append([batchOf(1, { records: 1 })]);
  const offsets = { matchOffset: 1, endOffset: 1, startOffset: 0 };
  await deliver({ kind: "AppendReply", epoch: 1, round: 1, isFull: false, diverging: null, ...offsets });
  await acknowledged;
  replica.setMembers([1, 3]);
  await pass(900);
  assert.equal(replica.members!.voters.length, 3);
});

test("RaftDriver removes no voter on the strength of a reply that was sent before the reassignment", async () => {
  const { replica, deliver, elect, pass, sent } = await replicaAmong([1, 2, 3]);
  await elect();
  const { acknowledged } = replica.append([batchOf(1, { records: 1 })]);
  const offsets = { matchOffset: 1, endOffset: 1, startOffset: 0 };
  const reply = { kind: "AppendReply", epoch: 1, round: 1, isFull: false, diverging: null, ...offsets } as const;
  await deliver(reply);
  await acknowledged;
  replica.setMembers([1, 2]);
  await pass(100);
  // Node 2 may have lost its disk while this reply was in flight. Nodes 1 and 2 would then never have a quorum again.
  await deliver(reply);
  await pass(600);
  assert.equal(replica.members!.voters.length, 3);
  await deliver({ ...reply, round: (sent.at(-1) as AppendEntries).round });
  await pass(1_000);
  assert.equal(replica.members!.voters.length, 2);
});

test("RaftDriver makes no membership change while the node's metadata may be stale", async () => {
  let isCurrent = false;
  const { replica, deliver, elect, pass } = await replicaAmong([1, 2], () => isCurrent);
  await elect();
  const { acknowledged } = replica.append([batchOf(1, { records: 1 })]);
  const offsets = { matchOffset: 1, endOffset: 1, startOffset: 0 };
  await deliver({ kind: "AppendReply", epoch: 1, round: 1, isFull: false, diverging: null, ...offsets });
  await acknowledged;
  replica.setMembers([1]);
  await pass(600);
  assert.equal(replica.members!.voters.length, 2);
  isCurrent = true;
  await pass(900);
  assert.equal(replica.members!.voters.length, 1);
});

test("a leader rejects an append that expects a different epoch", async () => {
  const { replica, elect } = await replicaAmong([1, 2, 3]);
  await elect();
  assert.throws(() => replica.append([batchOf(1)], { epoch: 0 }), /expects leader epoch 0, but orders-0 is in epoch 1/);
});

test("a violated invariant takes the replica offline: it stops responding, keeps its files, and the process survives", async () => {
  const { replica, deliver, sent, errors, stored, pass } = await replicaAmong([2, 1, 3]);
  const append = await firstAppend() as AppendEntries;
  await deliver(append);
  await pass(100);
  sent.length = 0;
  await deliver({ ...append, epoch: 3, prevOffset: 1, prevEpoch: 3, batches: [] });
  await deliver({ kind: "RequestVote", epoch: 9, lastEpoch: 8, endOffset: 9, isPreVote: false, isTransfer: true });
  await pass(5_000);
  assert.deepEqual(sent, []);
  assert.deepEqual(errors.map(({ code }) => code), ["internal"]);
  assert.match(replica.failure!.message, /orders-0 is offline because a replication invariant failed: .* epoch 2 here/);
  assert.deepEqual([replica.leader, stored.at(-1)!.integrity], [null, "suspect"]);
});

test("a follower stores a new epoch before it appends a record of it", async () => {
  const { log, deliver, stored } = await replicaAmong([2, 1, 3]);
  let endOffsetAtStore = -1;
  stored.push = () => endOffsetAtStore = log.endOffset;
  await deliver(await firstAppend());
  assert.deepEqual([endOffsetAtStore, log.endOffset], [0, 1]);
});

test("a leader that finds corruption steps down and stores the mark; a sole voter keeps serving", async () => {
  const found = corruption("/data/orders-0/0.log", 0, "wrong checksum");
  const { replica, elect, stored } = await replicaAmong([1, 2, 3]);
  await elect();
  replica.onCorruption(found);
  assert.deepEqual([replica.isLeader, stored.at(-1)!.integrity], [false, "corrupt"]);
  const sole = await replicaAmong([1]);
  await sole.pass(100);
  sole.replica.onCorruption(found);
  assert.deepEqual([sole.replica.isLeader, sole.replica.failure], [true, null]);
});

test("a sole voter persists minEndOffset for a larger voter set before it sends the set", async () => {
  const { replica, deliver, sent, stored, log, pass } = await replicaAmong([1]);
  await pass(100);
  await replica.append([batchOf(1)]).acknowledged;
  replica.setMembers([1, 2]);
  const hasSentVoters = () =>
    sent.some((message) =>
      message.kind === "AppendEntries" && message.batches.some(({ endOffset }) => endOffset === 2)
    );
  const sentAtStore: boolean[] = [];
  stored.push = ({ minEndOffset }) => minEndOffset === 2 ? sentAtStore.push(hasSentVoters()) : 0;
  const offsets = { matchOffset: 1, endOffset: 1, startOffset: 0 };
  for (let nowMs = 200; !hasSentVoters(); nowMs += 100) {
    assert.ok(nowMs < 5_000);
    await deliver({ kind: "AppendReply", epoch: 1, round: nowMs, isFull: false, diverging: null, ...offsets });
    await pass(nowMs);
  }
  assert.deepEqual([log.endOffset, sentAtStore], [2, [false]]);
});

test("a corrupt replica makes a leader of an older epoch step down, and is rebuilt only for a current one", async () => {
  const sent: RaftMessage[] = [];
  let leaders = 0;
  const replica = new CorruptReplica({
    group: "orders-0",
    committedOffset: 0,
    onLeader: () => leaders += 1,
    votes: { get: () => ({ ...firstReplica([1, 2, 3]), epoch: 3 }), put: async () => {} },
    send: (_to, _incarnation, message) => sent.push(message),
  });
  const append = await firstAppend() as AppendEntries;
  replica.receive({ node: 2, incarnation: 0 }, 0, append);
  await immediateMacrotask();
  assert.deepEqual([sent.map((message) => "epoch" in message && message.epoch), leaders], [[3], 0]);
  replica.receive({ node: 2, incarnation: 0 }, 0, { ...append, epoch: 4 });
  assert.equal(leaders, 1);
});

test("a suspect copies its log from the start when the records that it lacks have been compacted", async () => {
  const { log, replica, deliver } = await replicaAmong([2, 1, 3]);
  const append = await firstAppend() as AppendEntries;
  await deliver(append);
  const next = { ...append, prevOffset: 1, prevEpoch: 2, commitOffset: 3 };
  await deliver({ ...next, minMatchOffset: 3, batches: [] });
  assert.equal(replica.isSuspect, true);
  // Offsets 1 and 2 may have held a tombstone for the record at offset 0.
  await deliver({ ...next, batches: [gapBatch({ baseOffset: 1, endOffset: 3, leaderEpoch: 2 }, 0)] });
  assert.deepEqual([log.endOffset, replica.isSuspect], [0, true]);
});
