/**
 * Three replicas of one partition, each with its own disk, log and vote store, connected by a seeded faulty network.
 * Replicas can be lost or reassigned to two spare nodes. Everything except the network and the clock is production
 * code.
 */
import assert from "node:assert/strict";
import { setImmediate as nextTick } from "node:timers/promises";
import type { NodeId } from "../../src/base/ids.ts";
import { PlatformError, SentinelError } from "../../src/base/errors.ts";
import type { StoredReplica } from "../../src/storage/node_state.ts";
import { RaftDriver } from "../../src/cluster/raft_driver.ts";
import { newReplica, type VoteStore } from "../../src/cluster/vote_store.ts";
import { LocalReplica } from "../../src/cluster/local_replica.ts";
import { readRecords } from "../../src/records/read_records.ts";
import type { LogSettings, PartitionLog } from "../../src/storage/partition_log.ts";
import { ManualClock } from "../manual_clock.ts";
import type { SeededRandom } from "../seeded_random.ts";
import { type CrashMode, FaultyDisk } from "../storage/faulty_disk.ts";
import type { LogEngine } from "../storage/log_engines.ts";
import { batchOf, SETTINGS } from "../storage/log_fixture.ts";

const GROUP = "orders-0";
const NODES: readonly NodeId[] = [1, 2, 3];
const SPARE_NODES: readonly NodeId[] = [4, 5];
const LOG_SETTINGS = { segmentBytes: 800, indexIntervalBytes: 100 };

/** A vote store that survives crashes. One in ten writes fails, as on a full disk. */
class Votes implements VoteStore {
  readonly #stored = new Map<string, StoredReplica>();
  readonly #random: SeededRandom;

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  get(group: string): StoredReplica | null {
    return this.#stored.get(group) ?? null;
  }

  async put(group: string, replica: StoredReplica): Promise<void> {
    await nextTick();
    if (this.#random.below(10) === 0) throw new PlatformError("no_space", "write", "votes");
    this.#stored.set(group, replica);
  }

  /** Initializes the state of a replica that is added to an existing group or recreated after a loss. */
  initialize(group: string): void {
    this.#stored.set(group, newReplica({ uint32: () => this.#random.uint32() }));
  }
}

interface RunningNode {
  readonly driver: RaftDriver;
  readonly log: PartitionLog;
  readonly replica: LocalReplica;
}

interface Frame {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly bytes: Uint8Array;
}

/** A record batch that was acknowledged. */
interface Acknowledged {
  readonly first: number;
  readonly text: string;
}

export class ThreeNodes {
  readonly clock: ManualClock;
  readonly acknowledged: Acknowledged[] = [];
  losses = 0;
  moves = 0;
  readonly #engine: LogEngine;
  readonly #random: SeededRandom;
  readonly #disks = new Map<NodeId, FaultyDisk>();
  readonly #votes = new Map<NodeId, Votes>();
  readonly #running = new Map<NodeId, RunningNode>();
  /** The assigned nodes. */
  #members = NODES;
  /** Nodes that are partitioned from all others. */
  readonly #isolated = new Set<NodeId>();
  #inFlight: Frame[] = [];
  #seed = 0;
  /** The log start offset that the latest leader has exposed. */
  #exposed = { epoch: 0, startOffset: 0 };
  /** The highest offset of any trim request. */
  #trimmedTo = 0;

  readonly #settings: Partial<LogSettings>;

  constructor(engine: LogEngine, random: SeededRandom, settings: Partial<LogSettings> = {}, clock = new ManualClock()) {
    this.#engine = engine;
    this.clock = clock;
    this.#random = random;
    this.#settings = { ...LOG_SETTINGS, ...settings };
  }

  async start(): Promise<void> {
    for (const node of NODES) await this.startNode(node);
  }

  /** Whether the assigned nodes are the voters, and all of them are running and have the entire log. */
  get isHealthy(): boolean {
    const leader = this.#running.get(this.leader ?? 0);
    const members = leader?.replica.members;
    if (leader === undefined || members?.isCommitted !== true || members.voters.length !== 3) return false;
    return members.voters.every(({ node, incarnation }) =>
      this.#members.includes(node) && this.#running.get(node)?.log.durableOffset === leader.log.endOffset &&
      (this.#votes.get(node)!.get(GROUP)?.incarnation ?? 0) === incarnation
    );
  }

  /** Starts a single, unreplicated node. */
  async startSingleNode(): Promise<void> {
    this.#members = [1];
    await this.startNode(1);
  }

  /** Expands the single node to three. */
  async grow(): Promise<void> {
    this.#members = NODES;
    this.#running.get(1)!.replica.setMembers(NODES);
    for (const node of [2, 3]) await this.#startEmpty(node);
  }

  /** Destroys a replica with its disk and restarts it empty. Requires `isHealthy`. */
  async lose(node: NodeId = this.#random.pick(this.#members)): Promise<void> {
    this.losses += 1;
    this.crash(node, "lost");
    await this.#startEmpty(node);
  }

  /** Reassigns one replica to a node that has none. Requires `isHealthy`. */
  async reassign(): Promise<void> {
    this.moves += 1;
    const from = this.#random.pick(this.#members);
    const to = this.#random.pick([...NODES, ...SPARE_NODES].filter((node) => !this.#members.includes(node)));
    if (this.#running.has(to)) this.crash(to, "lost");
    this.#members = this.#members.map((node) => node === from ? to : node);
    for (const { replica } of this.#running.values()) replica.setMembers(this.#members);
    await this.#startEmpty(to);
  }

  async #startEmpty(node: NodeId): Promise<void> {
    this.#disks.delete(node);
    const votes = new Votes(this.#random);
    votes.initialize(GROUP);
    this.#votes.set(node, votes);
    await this.startNode(node);
  }

  get up(): readonly NodeId[] {
    return [...this.#running.keys()];
  }

  get down(): readonly NodeId[] {
    return this.#members.filter((node) => !this.#running.has(node));
  }

  async startNode(node: NodeId): Promise<void> {
    const isNew = !this.#disks.has(node);
    const disk = this.#disks.get(node) ?? new FaultyDisk();
    const votes = this.#votes.get(node) ?? new Votes(this.#random);
    this.#disks.set(node, disk);
    this.#votes.set(node, votes);
    const { clock } = this;
    const { log } = await this.#engine.open(disk, this.#settings, { clock, isNew, commits: false });
    const peers = {
      hasCapacity: () => true,
      send: (to: NodeId, slices: readonly Uint8Array[]) => {
        const bytes = Uint8Array.from(slices.flatMap((slice) => [...slice]));
        if (this.#running.has(node)) this.#inFlight.push({ from: node, to, bytes });
      },
    };
    const random = { uint32: () => this.#random.uint32(), fill: () => {} };
    const driver = new RaftDriver({ node, clock, random, votes, peers });
    const join = (nodes: readonly NodeId[]) =>
      nodes.length === 1 ? null : driver.join({ id: GROUP, name: GROUP }, log, nodes, [1]);
    const commitPolicy = this.#members.length === 1
      ? null
      : driver.join({ id: GROUP, name: GROUP }, log, this.#members);
    const settings = { durability: "fsync", log: { ...SETTINGS, ...this.#settings } } as const;
    const replica = new LocalReplica(log, {
      node,
      topic: "orders",
      partition: 0,
      clock,
      settings,
      flushIntervalMs: 1,
      join,
      ...(commitPolicy === null ? {} : { commitPolicy }),
    });
    this.#running.set(node, { driver, log, replica });
  }

  /** Simulates a process kill or a power loss. */
  crash(node: NodeId, mode: CrashMode): void {
    this.#running.get(node)!.driver.close();
    this.#running.delete(node);
    this.#disks.set(node, this.#disks.get(node)!.crash(mode, this.#random));
    for (const [other, { driver }] of this.#running) if (!this.#isolated.has(other)) driver.nodeStopped(node);
  }

  isolate(node: NodeId): void {
    this.#isolated.add(node);
  }

  heal(): void {
    this.#isolated.clear();
  }

  replicaOf(node: NodeId): LocalReplica {
    return this.#running.get(node)!.replica;
  }

  logOf(node: NodeId): PartitionLog {
    return this.#running.get(node)!.log;
  }

  hasCaughtUp(node: NodeId): boolean {
    return this.#running.get(node)!.driver.hasCaughtUp;
  }

  get leader(): NodeId | null {
    return this.up.find((node) => this.#running.get(node)!.replica.isLeader) ?? null;
  }

  /** Appends a batch on the first node that accepts it, and records its acknowledgement. */
  append(): void {
    const batch = batchOf(this.#seed++, { records: 1 + this.#random.below(3) });
    const text = textOf(batch.payload);
    for (const { replica } of this.#running.values()) {
      try {
        const { first, acknowledged } = replica.append([batch]);
        acknowledged.then(() => void this.acknowledged.push({ first, text }), () => {});
        return;
      } catch (thrown) {
        if (!(thrown instanceof SentinelError) || thrown.code !== "not_leader") throw thrown;
      }
    }
  }

  /** Trims the leader's log to a random offset within 12 of the high watermark. */
  trim(): void {
    const replica = this.leader === null ? null : this.#running.get(this.leader)!.replica;
    if (replica === null) return;
    const offset = Math.max(0, replica.highWatermark - this.#random.below(12));
    this.#trimmedTo = Math.max(this.#trimmedTo, offset);
    replica.trimBefore(offset).catch(() => {});
  }

  /** Advances the clock, and delivers, drops, duplicates or delays the frames in flight. */
  async pass(ms: number, isReliable = false): Promise<void> {
    this.clock.advance(ms);
    for (let ticks = 0; ticks < 3; ticks += 1) {
      await nextTick();
      const inFlight = this.#inFlight;
      this.#inFlight = [];
      for (const frame of inFlight) {
        const roll = isReliable ? 99 : this.#random.below(100);
        if (this.#isolated.has(frame.from) || this.#isolated.has(frame.to) || roll < 4) continue;
        if (roll < 10) this.#inFlight.push(frame);
        else this.#running.get(frame.to)?.driver.receive(frame.from, frame.bytes.slice());
        if (roll < 6) this.#running.get(frame.to)?.driver.receive(frame.from, frame.bytes.slice());
        this.#checkStart();
      }
    }
  }

  /** Asserts that the log start offset visible to clients never decreases across leaders. */
  #checkStart(): void {
    for (const { replica: { isLeader, epoch, startOffset } } of this.#running.values()) {
      if (!isLeader || epoch < this.#exposed.epoch) continue;
      const before = this.#exposed;
      assert.ok(
        startOffset >= before.startOffset,
        `the log start offset decreased from ${before.startOffset} to ${startOffset}`,
      );
      this.#exposed = { epoch, startOffset };
    }
  }

  /** Ends all faults and asserts that all replicas converge on a log with every acknowledged record. */
  async settle(): Promise<void> {
    this.heal();
    for (const node of this.down) await this.startNode(node);
    const isEqual = (): boolean => {
      const logs = this.#members.map((node) => this.logOf(node));
      const end = logs[0]!.endOffset;
      return this.isHealthy && logs.every((log) => log.committedOffset === end && log.endOffset === end);
    };
    // A leader with an empty log has no record that would truncate the followers' extra records.
    while (this.leader === null) await this.pass(50, true);
    this.append();
    for (let rounds = 0; !isEqual() || rounds < 20; rounds += 1) {
      assert.ok(rounds < 2_000, `the replicas did not converge: ${this.#describe()}`);
      await this.pass(50, true);
    }
    // An unacknowledged trim may have reached only one replica.
    const startOffset = Math.max(...this.#members.map((node) => this.logOf(node).startOffset));
    const contents = [];
    for (const node of this.#members) {
      contents.push(await contentOf(this.#running.get(node)!.replica, startOffset));
    }
    assert.ok(
      startOffset <= this.#trimmedTo,
      `the log starts at ${startOffset}, but was only trimmed to ${this.#trimmedTo}`,
    );
    assert.deepEqual(contents[1], contents[0]);
    assert.deepEqual(contents[2], contents[0]);
    const byOffset = new Map(contents[0]!.map(({ first, text }) => [first, text]));
    for (const { first, text } of this.acknowledged) {
      if (first < startOffset) continue;
      assert.equal(byOffset.get(first), text, `the acknowledged batch at offset ${first} is missing or different`);
    }
    const texts = contents[0]!.map(({ text }) => text).filter((text) => text !== "");
    assert.equal(new Set(texts).size, texts.length, "a batch is duplicated");
  }

  #describe(): string {
    return [...this.#running].map(([node, { log, replica }]) => {
      const voters = replica.members?.voters.map((voter) => `${voter.node}.${voter.incarnation}`).join(" ");
      const state = `epoch ${replica.epoch}, leader ${replica.leader}, voters ${voters}`;
      return `node ${node} (${state}) ${log.committedOffset} of ${log.endOffset}`;
    }).join(", ");
  }
}

async function contentOf(replica: LocalReplica, from: number): Promise<Acknowledged[]> {
  const found: Acknowledged[] = [];
  for (let next = from; next < replica.highWatermark;) {
    const batches = await replica.read(next, 1_000);
    for (const batch of batches) {
      assert.ok(Array.isArray(readRecords(batch, { from: 0 })));
      if (batch.recordCount > 0) {
        found.push({ first: batch.baseOffset, text: batch.isControl ? "" : textOf(batch.payload) });
      }
      next = batch.endOffset;
    }
    assert.ok(batches.length > 0, `no batch at offset ${next}`);
  }
  return found;
}

function textOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
}
