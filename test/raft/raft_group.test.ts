/** Verifies the behavior of `RaftGroup` that scripts cannot show: limits, randomness and invariant violations. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { AssertionError } from "../../src/base/assert.ts";
import type { ReplicaId } from "../../src/base/ids.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { AppendEntries, AppendReply, RaftMessage } from "../../src/raft/messages.ts";
import { isMajority, reachedByMajority } from "../../src/raft/quorum.ts";
import { RaftGroup } from "../../src/raft/raft_group.ts";
import { SeededRandom } from "../seeded_random.ts";
import { batchOf, MemoryLog, type TestBatch } from "./memory_log.ts";
import { RaftWorld, type TestNode } from "./raft_world.ts";

const [ME, OTHER, THIRD] = [1, 2, 3].map((node): ReplicaId => ({ node, incarnation: 0 })) as [
  ReplicaId,
  ReplicaId,
  ReplicaId,
];
const VOTERS = [ME, OTHER, THIRD];

function logOf(epochs: readonly number[], committed = 0): MemoryLog {
  const records = epochs.map((epoch, offset) => batchOf(offset, epoch, `r${offset}`));
  return new MemoryLog({ startOffset: 0, epoch: 0, voters: VOTERS, records }, committed);
}

function groupOf(log: MemoryLog): RaftGroup {
  return new RaftGroup(ME, log, { epoch: 0, votedFor: null }, { uint32: () => 0 }, 0);
}

/** Takes the output, stores the vote if there is one, and returns the messages. */
function drive(group: RaftGroup): RaftMessage[] {
  const { vote, messages } = group.takeOutput();
  if (vote !== null) group.voteStored(0);
  return [...messages.map(({ message }) => message), ...(vote === null ? [] : drive(group))];
}

function appendOf(
  epoch: number,
  prev: { offset: number; epoch: number },
  batches: readonly TestBatch[],
): AppendEntries {
  return {
    kind: "AppendEntries",
    epoch,
    prevOffset: prev.offset,
    prevEpoch: prev.epoch,
    batches,
    commitOffset: 0,
    startOffset: 0,
    minMatchOffset: 0,
    round: 1,
  };
}

function leaderOf(log: MemoryLog): RaftGroup {
  const group = groupOf(log);
  group.campaign(0);
  drive(group);
  for (const isPreVote of [true, false]) {
    group.receive(
      OTHER,
      { kind: "VoteReply", epoch: group.epoch + (isPreVote ? 1 : 0), isPreVote, isGranted: true },
      0,
    );
    drive(group);
  }
  assert.equal(group.role, "leader");
  return group;
}

function replyOf(group: RaftGroup, matchOffset: number): AppendReply {
  const { epoch } = group;
  const common = { endOffset: matchOffset, startOffset: 0, round: 1, isFull: false, diverging: null };
  return { kind: "AppendReply", epoch, matchOffset, ...common };
}

test("quorum: a majority is more than half of the voters, for every group size", () => {
  const needed = [1, 2, 3, 4, 5, 6, 7].map((total) => [1, 2, 3, 4].find((count) => isMajority(count, total)));
  assert.deepEqual(needed, [1, 2, 2, 3, 3, 4, 4]);
  for (let total = 1; total <= 7; total++) {
    for (let count = 0; count <= total; count++) {
      const values = Array.from({ length: total }, (_, at) => (at < count ? 9 : 4));
      assert.equal(reachedByMajority(values), isMajority(count, total) ? 9 : 4, `${count} of ${total}`);
    }
  }
});

test("invariants: a follower stops when the leader would overwrite a committed record", () => {
  const log = logOf([1, 1, 1], 2);
  const group = groupOf(log);
  const replacement = appendOf(2, { offset: 0, epoch: 0 }, [batchOf(0, 1, "r0"), batchOf(1, 2, "x")]);
  assert.throws(() => group.receive(OTHER, replacement, 0), AssertionError);
  assert.equal(log.endOffset, 3);
});

test("invariants: a leader stops when it sees another leader of its epoch", () => {
  const group = leaderOf(logOf([]));
  assert.throws(() => group.receive(OTHER, appendOf(group.epoch, { offset: 0, epoch: 0 }, []), 0), AssertionError);
});

test("follower: a rejected append reports the diverging epoch and its end offset", () => {
  const results = [[4, 4], [1, 4], [5, 4], [9, 4], [5, 3]].map(([offset, epoch]) => {
    const group = groupOf(logOf([1, 2, 2, 2, 3]));
    group.receive(OTHER, appendOf(5, { offset: offset!, epoch: epoch! }, []), 0);
    const reply = drive(group).find((message) => message.kind === "AppendReply")!;
    return reply.diverging === null ? "fits" : `${reply.diverging.epoch} ends at ${reply.diverging.endOffset}`;
  });
  assert.deepEqual(results, ["2 ends at 4", "1 ends at 1", "3 ends at 5", "3 ends at 5", "fits"]);
});

test("follower: a delayed heartbeat does not lower the commit offset", () => {
  const log = logOf([1, 1, 1, 1], 4);
  const group = groupOf(log);
  group.receive(OTHER, { ...appendOf(1, { offset: 2, epoch: 1 }, []), commitOffset: 3 }, 0);
  assert.equal(log.committedOffset, 4);
});

test("follower: keeps and acknowledges its prefix of a batch that compaction has merged", () => {
  const log = logOf([1, 1]);
  const group = groupOf(log);
  group.receive(OTHER, appendOf(1, { offset: 0, epoch: 0 }, [batchOf(0, 1, "joined", 4)]), 0);
  assert.deepEqual([log.endOffset, log.records[1]!.text], [2, "r1"]);
  const reply = drive(group).find((message) => message.kind === "AppendReply")!;
  assert.equal(reply.matchOffset, 2);
});

test("follower: a snapshot keeps the log if the record before its offset matches", () => {
  const log = logOf([1, 1, 1]);
  const group = groupOf(log);
  const installSnapshot = (startOffset: number, epoch: number): RaftMessage => {
    const snapshot = { startOffset, epoch, voters: VOTERS };
    return { kind: "InstallSnapshot", epoch: 3, round: 1, snapshot, onlyAtEnd: null };
  };
  group.receive(OTHER, installSnapshot(2, 1), 0);
  assert.deepEqual([log.endOffset, log.committedOffset, log.startOffset], [3, 2, 0]);
  drive(group);
  group.receive(OTHER, installSnapshot(3, 2), 0);
  assert.deepEqual([log.endOffset, log.committedOffset, log.startOffset], [3, 3, 3]);
});

test("leader: stops sending when the in-flight window is full, and resumes on a reply", () => {
  for (const sizeBytes of [1, LIMITS.raftWindowBytesMax / 8]) {
    const log = logOf([]);
    const group = leaderOf(log);
    const allowed = Math.min(LIMITS.raftWindowAppendsMax, LIMITS.raftWindowBytesMax / sizeBytes);
    for (let offset = 0; offset < allowed + 2; offset++) {
      log.append([{ ...batchOf(offset, group.epoch, "r"), sizeBytes }]);
    }
    let sent = 0;
    const sendAll = (): void => {
      for (let range = group.nextAppend(OTHER); range !== null; range = group.nextAppend(OTHER)) {
        assert.notEqual(group.appendOf(range, log.read(range.from, range.from + 1)), null);
        sent += 1;
      }
    };
    sendAll();
    assert.equal(sent, allowed);
    group.receive(OTHER, replyOf(group, 1), 0);
    sendAll();
    assert.equal(sent, allowed + 1);
  }
});

test("leader: drops batches read for a follower when it steps down", () => {
  const log = logOf([1]);
  const group = leaderOf(log);
  const range = group.nextAppend(OTHER)!;
  const batches = log.read(range.from, range.upTo);
  assert.deepEqual([range.from, range.upTo, range.maxBytes], [1, 2, LIMITS.raftAppendBytesMax]);
  group.receive(OTHER, { ...replyOf(group, 0), epoch: 9 }, 0);
  assert.equal(group.appendOf(range, batches), null);
  assert.equal(group.nextAppend(OTHER), null);
});

test("election: the timeout is random, between one and two times raftElectionMs", () => {
  const random = new SeededRandom(1);
  const waits = Array.from({ length: 200 }, () => {
    const group = new RaftGroup(ME, logOf([]), { epoch: 0, votedFor: null }, random, 0);
    for (let nowMs = 0;; nowMs += 10) {
      group.tick(nowMs);
      if (group.role !== "follower") return nowMs;
    }
  });
  assert.ok(Math.min(...waits) >= LIMITS.raftElectionMs && Math.max(...waits) <= 2 * LIMITS.raftElectionMs);
  assert.ok(new Set(waits).size > 50);
});

test("election: five replicas elect a leader within ten rounds with 40 ms message latency", () => {
  for (let seed = 1; seed <= 30; seed++) {
    const random = new SeededRandom(seed);
    const world = new RaftWorld({ random: () => random.uint32() });
    const voters = [1, 2, 3, 4, 5].map((node): ReplicaId => ({ node, incarnation: 0 }));
    for (const voter of voters) world.start(world.add(voter, voters));
    const nodes = [...world.nodes.values()];
    while (!nodes.some(({ group }) => group?.role === "leader")) {
      world.nowMs += 40;
      assert.ok(world.nowMs < 10 * 2 * LIMITS.raftElectionMs, `seed ${seed} has no leader`);
      for (const node of nodes) if (node.storing !== null) world.storeVote(node);
      for (const envelope of world.inFlight.splice(0)) if (world.canReceive(envelope)) world.deliver(envelope);
      for (const node of nodes) world.tick(node);
    }
  }
});

test("election: only a current leader or a granted vote resets the timer", () => {
  const log = logOf([2]);
  const request: RaftMessage = {
    kind: "RequestVote",
    epoch: 2,
    lastEpoch: 2,
    endOffset: 1,
    isPreVote: false,
    isTransfer: false,
  };
  const startMs = 900;
  const campaignsAt = (message: RaftMessage): number => {
    const group = groupOf(log);
    drive(group);
    group.receive(OTHER, message, startMs);
    drive(group);
    for (let nowMs = startMs;; nowMs += 50) {
      group.tick(nowMs);
      if (group.role === "prospective") return nowMs;
    }
  };
  assert.equal(campaignsAt(appendOf(1, { offset: 1, epoch: 2 }, [])), LIMITS.raftElectionMs);
  assert.equal(campaignsAt({ ...request, endOffset: 0 }), LIMITS.raftElectionMs);
  assert.equal(campaignsAt(appendOf(2, { offset: 1, epoch: 2 }, [])), startMs + LIMITS.raftElectionMs);
  assert.equal(campaignsAt(request), startMs + LIMITS.raftElectionMs);
});

test("election: a replica with a corrupt log campaigns only after a longer timeout", () => {
  const log = logOf([1]);
  log.health = "corrupt";
  const group = groupOf(log);
  group.tick(5 * LIMITS.raftElectionMs - 1);
  assert.equal(group.role, "follower");
  group.tick(5 * LIMITS.raftElectionMs);
  assert.equal(group.role, "prospective");
});

test("election: voters campaign in staggered order when the leader's process exits", () => {
  const delaysMs = [[ME, OTHER, THIRD], [THIRD, ME, OTHER], [THIRD, OTHER, ME]].map((voters) => {
    const log = new MemoryLog({ startOffset: 0, epoch: 0, voters, records: [] }, 0);
    const group = groupOf(log);
    group.receive(THIRD, appendOf(1, { offset: 0, epoch: 0 }, []), 0);
    drive(group);
    group.nodeStopped(OTHER.node, 100);
    assert.equal(group.leader, THIRD, "the exit of a non-leader must not clear the leader");
    group.nodeStopped(THIRD.node, 100);
    for (let nowMs = 100;; nowMs += 1) {
      if (group.role === "prospective") return nowMs - 100;
      group.tick(nowMs + 1);
    }
  });
  assert.deepEqual(delaysMs, [0, 0, LIMITS.raftElectionStaggerMs]);
});

test("election: the first election replaces an exited leader, even with slow disks", () => {
  const storeMs = 150;
  for (let seed = 1; seed <= 50; seed++) {
    const random = new SeededRandom(seed);
    const world = new RaftWorld({ random: () => random.uint32() });
    const [leader, ...others] = VOTERS.map((voter) => world.add(voter, VOTERS));
    for (const node of [leader!, ...others]) world.start(node);
    world.input(leader!, (group) => group.campaign(0));
    while (leader!.group!.role !== "leader" || world.inFlight.length > 0 || leader!.storing !== null) {
      for (const node of world.nodes.values()) if (node.storing !== null) world.storeVote(node);
      for (const envelope of world.inFlight.splice(0)) if (world.canReceive(envelope)) world.deliver(envelope);
    }
    const epoch = leader!.group!.epoch;
    world.crash(leader!);
    const noticedMs = others.map(() => random.below(50));
    const storedMs = new Map<TestNode, number>();
    while (!others.some(({ group }) => group!.role === "leader")) {
      world.nowMs += 1;
      assert.ok(world.nowMs < LIMITS.raftElectionMs, `seed ${seed} has no leader`);
      for (const [at, node] of others.entries()) {
        if (world.nowMs === noticedMs[at]! + 1) world.input(node, (group) => group.nodeStopped(ME.node, world.nowMs));
        if (node.storing === null) storedMs.set(node, world.nowMs + storeMs);
        else if (world.nowMs >= storedMs.get(node)!) world.storeVote(node);
        if (world.nowMs % 50 === 0) world.tick(node);
      }
      const waiting = world.inFlight.splice(0);
      for (const envelope of waiting) {
        if (world.canReceive(envelope)) world.deliver(envelope);
        else if (envelope.to.node !== ME.node) world.inFlight.push(envelope);
      }
    }
    assert.ok(world.nowMs < 50 + 3 * storeMs, `seed ${seed} has a leader after ${world.nowMs} ms`);
    assert.equal(Math.max(...others.map(({ group }) => group!.epoch)), epoch + 1, `seed ${seed}`);
  }
});

test("leader: minMatchOffset covers all replicas, including learners", () => {
  const log = logOf([]);
  const group = leaderOf(log);
  const learner: ReplicaId = { node: 4, incarnation: 7 };
  group.setLearners([learner], 0);
  log.append([batchOf(0, group.epoch, "a"), batchOf(1, group.epoch, "b")]);
  log.sync();
  const minOffsets = [OTHER, THIRD, learner].map((replica, at) => {
    group.receive(replica, replyOf(group, 2 - at % 2), 0);
    return group.minMatchOffset;
  });
  assert.deepEqual(minOffsets, [0, 0, 1]);
  const follower = groupOf(logOf([]));
  follower.receive(OTHER, { ...appendOf(1, { offset: 0, epoch: 0 }, []), minMatchOffset: 1 }, 0);
  assert.equal(follower.minMatchOffset, 1);
});

test("leader: records the incarnation that replaced a follower", () => {
  const group = leaderOf(logOf([]));
  const successor: ReplicaId = { node: OTHER.node, incarnation: 5 };
  group.receive({ node: 9, incarnation: 1 }, { kind: "Present" }, 0);
  group.receive(successor, { kind: "Present" }, 0);
  assert.deepEqual([group.replacementOn(9), group.replacementOn(OTHER.node), group.replacementOn(THIRD.node)], [
    null,
    successor,
    null,
  ]);
});

test("election: while a vote is being persisted, messages are forbidden and other inputs produce no output", () => {
  const group = groupOf(logOf([]));
  group.receive(OTHER, {
    kind: "RequestVote",
    epoch: 1,
    lastEpoch: 0,
    endOffset: 0,
    isPreVote: false,
    isTransfer: false,
  }, 0);
  assert.deepEqual(group.takeOutput().vote, { epoch: 1, votedFor: OTHER });
  assert.throws(() => group.receive(OTHER, { kind: "Present" }, 0), AssertionError);
  group.tick(5_000);
  group.logProgressed();
  assert.deepEqual(group.takeOutput(), { vote: null, messages: [] });
  group.voteStored(5_000);
  group.tick(10_000);
  assert.equal(group.role, "prospective");
});

test("scripts/README.md links exactly the existing scripts", () => {
  const directory = new URL("scripts/", import.meta.url);
  const list = readFileSync(new URL("README.md", directory), "utf8");
  const linked = [...list.matchAll(/\]\((\w+\.txt)\)/g)].map((match) => match[1]!);
  const files = readdirSync(directory).filter((name) => name.endsWith(".txt"));
  assert.deepEqual([...new Set(linked)].sort(), files.sort());
});

test("follower: starts in epoch 0, accepts no client appends, and rejects a gap with the sender's epoch", () => {
  const group = groupOf(logOf([]));
  assert.deepEqual([group.role, group.epoch, group.acceptsAppends], ["follower", 0, false]);
  group.receive(OTHER, appendOf(3, { offset: 5, epoch: 2 }, []), 0);
  const reply = drive(group).find((message) => message.kind === "AppendReply")!;
  assert.deepEqual([reply.epoch, reply.diverging !== null], [3, true]);
});

test("leader: repeated rejections move nextOffset back to 0 and no further", () => {
  const group = leaderOf(logOf([0, 0]));
  for (let round = 10; round < 15; round++) {
    group.receive(OTHER, { ...replyOf(group, 0), round, diverging: { epoch: 0, endOffset: 0 } }, 0);
    assert.equal(group.followers[0]!.nextOffset, 0);
  }
});

test("election: a duplicated vote counts once", () => {
  const voters = [1, 2, 3, 4, 5].map((node) => ({ node, incarnation: 0 }));
  const group = groupOf(new MemoryLog({ startOffset: 0, epoch: 0, voters, records: [] }, 0));
  group.campaign(0);
  const roles = [true, false].flatMap((isPreVote) =>
    [OTHER, OTHER, THIRD].map((from) => {
      group.receive(from, { kind: "VoteReply", epoch: 1, isPreVote, isGranted: true }, 0);
      drive(group);
      return group.role;
    })
  );
  assert.deepEqual(roles, ["prospective", "prospective", "candidate", "candidate", "candidate", "leader"]);
});

test("heartbeats: an idle group sends fewer and tolerates the same stall; an append or a lost reply ends idling", () => {
  const world = new RaftWorld({ random: () => 0 });
  const nodes = VOTERS.map((voter) => world.add(voter, VOTERS));
  for (const node of nodes) world.start(node);
  const leader = nodes[0]!;
  /** Counts the leader's messages to one follower. */
  const pass = (ms: number, running = nodes): number => {
    let sent = 0;
    for (const endMs = world.nowMs + ms; world.nowMs < endMs;) {
      world.nowMs += LIMITS.raftTickMs;
      for (const node of running) world.tick(node);
      for (let round = 0; round < 8; round++) {
        for (const node of running) node.storing === null ? world.sync(node) : world.storeVote(node);
        for (const envelope of world.inFlight.splice(0)) {
          if (envelope.from.node === ME.node && envelope.to.node === OTHER.node) sent += 1;
          if (running.includes(world.nodes.get(envelope.to.node)!) && world.canReceive(envelope)) {
            world.deliver(envelope);
          }
        }
      }
    }
    return sent;
  };
  world.input(leader, (group) => group.campaign(0));
  pass(6_000);
  assert.equal(pass(3_000), 4);
  pass(1_400, nodes.slice(1));
  assert.deepEqual(nodes.map(({ group }) => group!.role), ["leader", "follower", "follower"]);
  pass(100);
  pass(750, nodes.slice(0, 2));
  assert.equal(pass(750, nodes.slice(0, 2)), 3);
  pass(750);
  world.append(leader, "a");
  pass(LIMITS.raftHeartbeatMs);
  assert.equal(nodes[1]!.log.committedOffset, 1);
  assert.equal(pass(3_000), 12);
});

test("follower: reports a snapshot's start offset only once it is durable", () => {
  const log = logOf([1]);
  const group = groupOf(log);
  drive(group);
  const snapshot = { startOffset: 5, epoch: 1, voters: VOTERS };
  const reportedStart = (): number => {
    group.receive(OTHER, { kind: "InstallSnapshot", epoch: 1, round: 1, snapshot, onlyAtEnd: null }, 0);
    return (drive(group).at(-1) as AppendReply).startOffset;
  };
  assert.equal(reportedStart(), 0);
  log.sync();
  assert.equal(reportedStart(), 5);
});

test("leader: is ready only once a majority has its log start offset", () => {
  const log = logOf([1, 1, 1], 3);
  log.trimTo(2);
  const group = leaderOf(log);
  log.sync();
  group.receive(OTHER, replyOf(group, 4), 0);
  assert.deepEqual([log.committedOffset, group.isReady], [4, false]);
  group.receive(OTHER, { ...replyOf(group, 4), startOffset: 2 }, 0);
  assert.ok(group.isReady);
});

function suspectOf(log: MemoryLog, { epoch = 1, minEndOffset = 0 } = {}): RaftGroup {
  return new RaftGroup(ME, log, { epoch, votedFor: null, integrity: "suspect", minEndOffset }, { uint32: () => 7 }, 0);
}

const HEARTBEAT: AppendEntries = {
  kind: "AppendEntries",
  epoch: 1,
  prevOffset: 1,
  prevEpoch: 1,
  batches: [],
  commitOffset: 0,
  startOffset: 0,
  minMatchOffset: 0,
  round: 1,
};

test("repair: a delayed reply to an earlier repair is ignored", () => {
  const group = suspectOf(logOf([1]));
  group.receive(OTHER, HEARTBEAT, 0);
  assert.deepEqual(drive(group)[0], { kind: "RepairRequest", epoch: 1, id: 7 });
  group.receive(OTHER, { kind: "RepairReply", epoch: 1, id: 6, endOffset: 1 }, 0);
  assert.equal(group.isSuspect, true);
  group.receive(OTHER, { kind: "RepairReply", epoch: 1, id: 7, endOffset: 1 }, 0);
  assert.equal(group.isSuspect, false);
});

test("repair: a leader of an older version never replies, so the suspect forces an election and the next one repairs it", () => {
  const group = suspectOf(logOf([1]));
  let nowMs = 0;
  for (; group.epoch === 1; nowMs += LIMITS.raftHeartbeatMs) {
    assert.ok(nowMs < 10_000);
    group.receive(OTHER, HEARTBEAT, nowMs);
    drive(group);
  }
  assert.equal(group.isSuspect, true);
  group.receive(OTHER, { ...HEARTBEAT, epoch: 3 }, nowMs);
  assert.equal(group.isSuspect, false);
});

test("repair: a suspect supports no candidate, not even itself, that lacks records known to be committed", () => {
  const group = suspectOf(logOf([1]), { minEndOffset: 3 });
  group.campaign(0);
  assert.deepEqual(drive(group), []);
  const request = { kind: "RequestVote", epoch: 2, lastEpoch: 1, isPreVote: true, isTransfer: false } as const;
  for (const endOffset of [2, 3]) group.receive(OTHER, { ...request, endOffset }, 0);
  assert.deepEqual(drive(group).map(({ kind }) => kind), ["VoteReply", "SuspectVote"]);
});

test("invariants: a follower stops when a committed record has another epoch on the leader", () => {
  const group = groupOf(logOf([1, 1], 2));
  drive(group);
  assert.throws(() => group.receive(OTHER, { ...HEARTBEAT, epoch: 3, prevOffset: 2, prevEpoch: 2 }, 0), AssertionError);
});

test("invariants: a follower stops when two nodes lead the same epoch", () => {
  const group = groupOf(logOf([1]));
  drive(group);
  group.receive(OTHER, HEARTBEAT, 0);
  assert.throws(() => group.receive(THIRD, HEARTBEAT, 0), AssertionError);
});
