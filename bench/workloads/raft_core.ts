/**
 * `raft-core`: measures the overhead of Raft without disk, network or records. Three replicas in one process exchange
 * messages directly and use the in-memory log of the tests.
 */
import process from "node:process";
import type { ReplicaId } from "../../src/base/ids.ts";
import { RaftGroup } from "../../src/raft/raft_group.ts";
import { MemoryLog } from "../../test/raft/memory_log.ts";
import { RaftWorld, type TestNode } from "../../test/raft/raft_world.ts";
import { median } from "../statistics.ts";
import { type BenchContext, withoutBaseline, type Workload } from "../workload.ts";

const NAME = "raft-core";
const ROUNDS = 7;
/** The number of batches that share one sync and one message when producers write concurrently. */
const GROUP = 64;
const TICK_MS = 50;

export const raftCore: Workload = {
  name: NAME,
  summary: "batches per second through three in-memory Raft replicas, and the cost of an idle group",
  run(context) {
    const count = context.isSmoke ? 1_000 : 50_000;
    const alone = inRounds(context, () => commitAll(openGroup(), count, 1));
    const together = inRounds(context, () => commitAll(openGroup(), count, GROUP));
    const seconds = context.isSmoke ? 10 : 2_000;
    const idleMs = inRounds(context, () => idle(openGroup(), seconds));
    const named = { workload: NAME };
    return Promise.resolve([
      withoutBaseline({ ...named, figure: "batches_one_by_one_per_s", unit: "1/s" }, count / alone * 1_000),
      withoutBaseline(
        { ...named, figure: `batches_in_groups_of_${GROUP}_per_s`, unit: "1/s" },
        count / together * 1_000,
      ),
      withoutBaseline({ ...named, figure: "idle_group_us_per_s", unit: "µs" }, idleMs * 1_000 / seconds / 3),
      withoutBaseline(
        { ...named, figure: "idle_group_bytes", unit: "B", target: { of: "value", atMost: 1_024 } },
        bytesOfGroup(20_000),
      ),
    ]);
  },
};

function inRounds({ isSmoke, platform }: BenchContext, run: () => void): number {
  const times: number[] = [];
  for (let round = 0; round < (isSmoke ? 1 : ROUNDS); round++) {
    const startMs = platform.clock.monotonicMs();
    run();
    times.push(platform.clock.monotonicMs() - startMs);
  }
  return median(times);
}

/** Creates a group of three voters in which node 1 is the leader. */
function openGroup(): RaftWorld {
  const world = new RaftWorld({ random: (node) => 100 * node });
  const voters = [1, 2, 3].map((node): ReplicaId => ({ node, incarnation: 0 }));
  for (const voter of voters) world.start(world.add(voter, voters));
  world.input(world.nodes.get(1)!, (group) => group.campaign(0));
  settle(world);
  return world;
}

function settle(world: RaftWorld): void {
  const nodes: readonly TestNode[] = [...world.nodes.values()];
  while (world.inFlight.length > 0 || nodes.some(({ storing, log }) => storing !== null || !log.isSynced)) {
    for (const node of nodes) {
      if (node.storing !== null) world.storeVote(node);
      if (!node.log.isSynced) world.sync(node);
    }
    for (const envelope of world.inFlight.splice(0)) {
      const node = world.nodes.get(envelope.to.node)!;
      if (node.storing !== null) world.storeVote(node);
      world.deliver(envelope);
    }
  }
}

function commitAll(world: RaftWorld, count: number, group: number): void {
  const leader = world.nodes.get(1)!;
  for (let appended = 0; appended < count;) {
    for (let inGroup = 0; inGroup < group; inGroup++) world.append(leader, "");
    appended += group;
    settle(world);
    if (appended % 1_024 < group) leader.log.trimTo(leader.log.committedOffset);
  }
  if (leader.log.committedOffset < count) throw new Error("Not all batches were committed");
}

function idle(world: RaftWorld, seconds: number): void {
  for (let ticks = seconds * 1_000 / TICK_MS; ticks > 0; ticks--) {
    world.nowMs += TICK_MS;
    for (const node of world.nodes.values()) world.tick(node);
    for (const envelope of world.inFlight.splice(0)) world.deliver(envelope);
  }
  if (world.nodes.get(1)!.group!.epoch !== 1) throw new Error("An idle group held an election");
}

/** Estimates the memory of a follower's `RaftGroup`, excluding its log, from the heap growth for `count` instances. */
function bytesOfGroup(count: number): number {
  const voters = [1, 2, 3].map((node): ReplicaId => ({ node, incarnation: 0 }));
  const log = MemoryLog.empty(voters);
  // Bun reports the heap size as of the last garbage collection.
  const collect = (): void => (globalThis as { Bun?: { gc(isSynchronous: boolean): void } }).Bun?.gc(true);
  collect();
  const before = process.memoryUsage().heapUsed;
  const vote = { epoch: 0, votedFor: null };
  const groups = Array.from({ length: count }, () => new RaftGroup(voters[0]!, log, vote, { uint32: () => 0 }, 0));
  collect();
  return (process.memoryUsage().heapUsed - before) / groups.length;
}
