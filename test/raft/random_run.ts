import { strict as assert } from "node:assert";
import type { ReplicaId } from "../../src/base/ids.ts";
import type { RaftGroup } from "../../src/raft/raft_group.ts";
import { SeededRandom } from "../seeded_random.ts";
import { Invariants } from "./invariants.ts";
import { isIn, MemoryLog } from "./memory_log.ts";
import { type Envelope, RaftWorld, type TestNode } from "./raft_world.ts";

const STEPS = 500;
/** The time allowed for recovery after the faults: enough for several elections and for a learner to catch up. */
const RECOVERY_MS = 8_000;
const NODES_MAX = 5;
const ROUNDS_MAX = 1_000;

/** Event counts across runs. They show that the runs actually exercised each behavior. */
export interface Tally {
  commits: number;
  elections: number;
  truncations: number;
  crashes: number;
  losses: number;
  snapshots: number;
  voterChanges: number;
  confirmedReads: number;
}

export function newTally(): Tally {
  return {
    commits: 0,
    elections: 0,
    truncations: 0,
    crashes: 0,
    losses: 0,
    snapshots: 0,
    voterChanges: 0,
    confirmedReads: 0,
  };
}

/**
 * Runs one group under faults chosen by `seed`: lost, duplicated and reordered messages, slow disks, power losses, lost
 * replicas and membership changes. The faults then end, and the group must recover. Throws if an invariant is violated.
 */
export class RandomRun {
  readonly #random: SeededRandom;
  readonly #world: RaftWorld;
  readonly #invariants: Invariants;
  readonly #tally: Tally;
  readonly #blockedLinks = new Set<string>();
  readonly #reads: { node: TestNode; group: RaftGroup; round: number; committed: number }[] = [];
  readonly #lossPercent: number;
  readonly #syncOdds: number;
  readonly #crashPercent: number;
  #texts = 0;
  #incarnations = 0;

  constructor(seed: number, tally: Tally, Group?: typeof RaftGroup) {
    const random = this.#random = new SeededRandom(seed);
    this.#tally = tally;
    this.#invariants = new Invariants(() => this.#world);
    this.#world = new RaftWorld({
      random: () => random.uint32(),
      onSend: (envelope, sender) => {
        if (envelope.message.kind === "InstallSnapshot") tally.snapshots += 1;
        this.#invariants.onSend(envelope, sender);
      },
      onStep: (node) => this.#invariants.onStep(node),
      ...(Group === undefined ? {} : { Group }),
    });
    this.#lossPercent = random.pick([0, 5, 20]);
    this.#syncOdds = random.pick([1, 4]);
    this.#crashPercent = random.pick([0, 20, 60]);
    const count = 3 + random.below(NODES_MAX - 2);
    const all = Array.from({ length: count }, (_, at): ReplicaId => ({ node: at + 1, incarnation: 0 }));
    const voters = all.slice(0, random.pick([1, 3, count]));
    for (const replica of all) this.#start(this.#world.add(replica, isIn(voters, replica) ? voters : []));
  }

  run(): void {
    for (let step = 0; step < STEPS; step++) this.#step();
    this.#recover();
    this.#tally.commits += this.#invariants.committed.length;
    this.#tally.elections += this.#invariants.electionCount;
  }

  #start(node: TestNode): void {
    this.#invariants.watch(node);
    const { onTruncate } = node.log;
    node.log.onTruncate = (offset) => {
      this.#tally.truncations += 1;
      onTruncate(offset);
    };
    this.#world.start(node);
  }

  #step(): void {
    const random = this.#random;
    const nodes = [...this.#world.nodes.values()];
    const node = random.pick(nodes);
    const kind = random.below(100);
    if (kind < 40) this.#deliver();
    else if (kind < 60) this.#settleDisk(node);
    else if (kind < 70) this.#pass(random.pick([10, 50, 50, 250]));
    else if (kind < 82) this.#append(random.pick(nodes.filter(({ group }) => group?.role === "leader").concat(node)));
    else if (kind < 88) this.#crashOrStart(node);
    else if (kind < 91) this.#changeNetwork(node, nodes);
    else this.#operate(node, nodes);
  }

  #deliver(): void {
    const random = this.#random;
    const { inFlight } = this.#world;
    // Deliver several messages at a time and mostly in order, or the group would make little progress.
    for (let count = 1 + random.below(6); count > 0 && inFlight.length > 0; count--) {
      const at = random.below(10) === 0 ? random.below(inFlight.length) : 0;
      const envelope = inFlight[at]!;
      const isRepeated = random.below(20) === 0 && inFlight.length < 200;
      if (!isRepeated) inFlight.splice(at, 1);
      if (!this.#isLost(envelope)) this.#world.deliver(envelope);
    }
  }

  #isLost(envelope: Envelope): boolean {
    return this.#blockedLinks.has(`${envelope.from.node}>${envelope.to.node}`) || !this.#world.canReceive(envelope) ||
      this.#random.below(100) < this.#lossPercent;
  }

  #settleDisk(node: TestNode): void {
    if (node.storing !== null) this.#world.storeVote(node);
    else if (!node.log.isSynced && this.#random.below(this.#syncOdds) === 0) this.#world.sync(node);
  }

  #pass(ms: number): void {
    this.#world.nowMs += ms;
    const nodes = [...this.#world.nodes.values()];
    for (const node of nodes) this.#world.tick(node);
    this.#checkReads();
    const leader = nodes.find(({ group }) => group?.isReady === true);
    if (leader !== undefined && this.#random.below(8) === 0) this.#addLearners(leader, nodes);
  }

  #append(node: TestNode): void {
    this.#world.append(node, `r${++this.#texts}`);
    if (this.#random.below(8) !== 0 || node.group?.isReady !== true) return;
    const committed = this.#invariants.committed.length;
    const round = this.#world.input(node, (group) => group.confirmLeadership(this.#world.nowMs))!;
    this.#reads.push({ node, group: node.group, round, committed });
  }

  /**
   * ReadIndex: a leader confirmed by a majority after a read started must have every record committed before the read.
   */
  #checkReads(): void {
    for (const { node, group, round, committed } of this.#reads.splice(0)) {
      if (node.group !== group || group.role !== "leader" || group.confirmedRound < round) continue;
      const { committedOffset } = node.log;
      assert.ok(
        committedOffset >= committed,
        `a confirmed leader has commit offset ${committedOffset}, expected at least ${committed}`,
      );
      this.#tally.confirmedReads += 1;
    }
  }

  #crashOrStart(node: TestNode): void {
    if (node.group === null) return this.#start(node);
    if (this.#random.below(100) >= this.#crashPercent) return;
    this.#tally.crashes += 1;
    const isAll = this.#random.below(6) === 0;
    for (const each of isAll ? this.#world.nodes.values() : [node]) {
      const isPowerLoss = this.#random.below(3) > 0;
      this.#world.crash(each, isPowerLoss ? this.#random.below(each.log.stateCount) : undefined);
      if (isAll) this.#start(each);
    }
    if (isAll || this.#random.below(2) === 0) return;
    for (const other of this.#world.nodes.values()) {
      this.#world.input(other, (group) => group.nodeStopped(node.node, this.#world.nowMs));
    }
  }

  #changeNetwork(node: TestNode, nodes: readonly TestNode[]): void {
    if (this.#random.below(3) > 0) return this.#blockedLinks.clear();
    for (const other of nodes) {
      if (this.#random.below(2) === 0) this.#blockedLinks.add(`${node.node}>${other.node}`);
      if (this.#random.below(2) === 0) this.#blockedLinks.add(`${other.node}>${node.node}`);
    }
  }

  #operate(node: TestNode, nodes: readonly TestNode[]): void {
    const random = this.#random;
    const leader = nodes.find(({ group }) => group?.isReady === true);
    if (leader === undefined) return this.#world.input(node, (group) => group.campaign(this.#world.nowMs)) ?? undefined;
    const kind = random.below(8);
    if (kind < 4) this.#changeVoters(leader, node, nodes);
    else if (kind === 4) this.#world.input(leader, (group) => group.transferTo(node.replica, this.#world.nowMs));
    else if (kind < 7) leader.log.trimTo(random.below(leader.log.committedOffset + 1));
    else this.#lose(node, leader);
  }

  #changeVoters(leader: TestNode, node: TestNode, nodes: readonly TestNode[]): void {
    const { voters } = leader.log;
    const learners = this.#addLearners(leader, nodes);
    const lost = voters.find(({ node: id, incarnation }) =>
      this.#world.nodes.get(id)!.replica.incarnation !== incarnation
    );
    let next = [...voters, node.replica];
    // A lost replica is removed before another is added. Otherwise the group never shrinks below three voters.
    if (lost !== undefined) next = voters.filter((voter) => voter !== lost);
    else if (voters.length === 1) next = [...voters, ...learners.slice(0, 2)];
    else if (isIn(voters, node.replica)) next = voters.filter((voter) => voter.node !== node.node);
    if (lost === undefined && next.length < 3) return;
    if (this.#world.input(leader, (group) => group.changeVoters(next)) !== null) this.#tally.voterChanges += 1;
  }

  #addLearners(leader: TestNode, nodes: readonly TestNode[]): ReplicaId[] {
    const learners = nodes.map(({ replica }) => replica).filter((replica) => !isIn(leader.log.voters, replica));
    this.#world.input(leader, (group) => group.setLearners(learners, this.#world.nowMs));
    return learners;
  }

  /** The node loses its vote state and possibly its log, and restarts as a new incarnation. A majority must remain. */
  #lose(node: TestNode, leader: TestNode): void {
    const present = leader.log.voters.filter(({ node: id, incarnation }) =>
      this.#world.nodes.get(id)!.replica.incarnation === incarnation
    );
    const isNeeded = [...this.#world.nodes.values()].some(({ log, replica }) =>
      isIn(log.voters, node.replica) && isIn(log.voters, replica) && log.voters.length < 3
    );
    if (isNeeded || leader === node || leader.log.voters.length < 3 || present.length < leader.log.voters.length) {
      return;
    }
    if (leader.log.votersOffset > leader.log.committedOffset) return;
    this.#tally.losses += 1;
    const keepsLog = this.#random.below(2) === 0;
    this.#world.crash(node);
    node.replica = { node: node.node, incarnation: ++this.#incarnations };
    node.vote = { epoch: 0, votedFor: null };
    if (!keepsLog) node.log = MemoryLog.empty([]);
    this.#start(node);
  }

  /** Ends all faults. A leader must then be elected, and its append must be committed on all replicas. */
  #recover(): void {
    this.#blockedLinks.clear();
    const world = this.#world;
    for (const node of world.nodes.values()) if (node.group === null) this.#start(node);
    const untilMs = world.nowMs + RECOVERY_MS;
    let rounds = 0;
    while (world.nowMs < untilMs) {
      this.#settle();
      const nodes = [...world.nodes.values()];
      const leader = nodes.find(({ group }) => group?.acceptsAppends === true);
      // Append again if a new leader has overwritten the record or appended after it.
      if (leader !== undefined && leader.log.records.at(-1)?.text !== "last") world.append(leader, "last");
      if (nodes.every(({ log }) => this.#hasLast(log))) return;
      world.nowMs += 50;
      for (const node of nodes) world.tick(node);
      if (leader !== undefined && ++rounds % 10 === 1) this.#addLearners(leader, nodes);
    }
    const states = [...world.nodes.values()].map(({ node, group, log }) =>
      `${node} ${group!.role} ${group!.epoch} ${log.committedOffset}/${log.endOffset}`
    );
    assert.fail(`the group did not recover: ${states.join(", ")}`);
  }

  #hasLast(log: MemoryLog): boolean {
    return log.committedOffset === this.#invariants.committed.length &&
      this.#invariants.committed.at(-1)?.text === "last";
  }

  #settle(): void {
    const world = this.#world;
    let isIdle = false;
    for (let round = 0; !isIdle; round++) {
      assert.ok(round < ROUNDS_MAX, "the replicas did not become idle");
      isIdle = world.inFlight.length === 0;
      for (const envelope of world.inFlight.splice(0)) {
        const node = world.nodes.get(envelope.to.node)!;
        if (node.storing !== null) world.storeVote(node);
        world.deliver(envelope);
      }
      for (const node of world.nodes.values()) {
        if (node.storing !== null) world.storeVote(node);
        if (!node.log.isSynced) world.sync(node);
      }
    }
  }
}
