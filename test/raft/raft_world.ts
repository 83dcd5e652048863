import { isSameReplica, type NodeId, type ReplicaId } from "../../src/base/ids.ts";
import type { RaftMessage, StoredLoss, StoredVote } from "../../src/raft/messages.ts";
import { RaftGroup } from "../../src/raft/raft_group.ts";
import type { VoterSet } from "../../src/raft/raft_log.ts";
import { batchOf, MemoryLog } from "./memory_log.ts";

export interface Envelope {
  readonly from: ReplicaId;
  readonly to: ReplicaId;
  readonly message: RaftMessage;
}

/** One node with its replica. `group` is null while the process is down. */
export interface TestNode {
  readonly node: NodeId;
  replica: ReplicaId;
  log: MemoryLog;
  /** The persisted vote state. */
  vote: StoredVote & StoredLoss;
  group: RaftGroup | null;
  /** A vote that is being persisted, and the messages that wait for it. */
  storing: { readonly vote: StoredVote; readonly messages: readonly Envelope[] } | null;
}

export interface WorldOptions {
  /** The random part of a replica's election timeout. Any number; it is reduced modulo the timeout. */
  readonly random: (node: NodeId) => number;
  /** Called for every message sent. Tests check invariants here. */
  readonly onSend?: (envelope: Envelope, sender: TestNode) => void;
  /** Called after each input to a replica. */
  readonly onStep?: (node: TestNode) => void;
  readonly Group?: typeof RaftGroup;
}

/**
 * The replicas of one group, stepped manually: messages, disks and time advance only when the test advances them. This
 * is also the smallest example of a driver.
 */
export class RaftWorld {
  readonly nodes = new Map<NodeId, TestNode>();
  /** Messages in flight, oldest first. */
  inFlight: Envelope[] = [];
  nowMs = 0;
  readonly #options: WorldOptions;
  readonly #Group: typeof RaftGroup;

  constructor(options: WorldOptions) {
    this.#options = options;
    this.#Group = options.Group ?? RaftGroup;
  }

  /** Adds a node with a replica, without starting it. */
  add(
    replica: ReplicaId,
    voters: VoterSet,
    log = MemoryLog.empty(voters),
    vote: StoredVote = { epoch: 0, votedFor: null },
  ): TestNode {
    const node = { node: replica.node, replica, log, vote, group: null, storing: null };
    this.nodes.set(replica.node, node);
    return node;
  }

  start(node: TestNode): void {
    const random = { uint32: () => this.#options.random(node.node) };
    node.group = new this.#Group(node.replica, node.log, node.vote, random, this.nowMs);
    this.#drive(node);
  }

  /** `state` is the number of unsynced changes that survive; see `MemoryLog.afterCrash()`. */
  crash(node: TestNode, state?: number): void {
    node.group = null;
    node.storing = null;
    node.log = node.log.afterCrash(state);
  }

  /** Applies an input to the replica and processes its output. Does nothing while the process is down. */
  input<Result>(node: TestNode, action: (group: RaftGroup) => Result): Result | null {
    if (node.group === null) return null;
    const result = action(node.group);
    this.#drive(node);
    return result;
  }

  append(node: TestNode, text: string): boolean {
    return this.input(node, (group) => {
      if (!group.acceptsAppends) return false;
      node.log.append([batchOf(node.log.endOffset, group.epoch, text)]);
      return true;
    }) ?? false;
  }

  canReceive({ to }: Envelope): boolean {
    return this.nodes.get(to.node)?.storing === null;
  }

  deliver({ from, to, message }: Envelope): void {
    const node = this.nodes.get(to.node)!;
    if (isSameReplica(node.replica, to)) {
      this.input(node, (group) => group.receive(from, message, this.nowMs));
    } else if (node.group !== null && message.kind !== "Present") {
      this.#send(node, from, { kind: "Present" });
    }
  }

  storeVote(node: TestNode): void {
    const { vote, messages } = node.storing!;
    node.vote = { ...node.vote, ...vote };
    node.storing = null;
    for (const envelope of messages) this.#send(node, envelope.to, envelope.message);
    this.input(node, (group) => group.voteStored(this.nowMs));
  }

  sync(node: TestNode): void {
    node.log.sync();
    this.input(node, (group) => group.logProgressed());
  }

  tick(node: TestNode): void {
    this.input(node, (group) => group.tick(this.nowMs));
  }

  /** The driver loop: processes the output, then replicates to the followers that have capacity. */
  #drive(node: TestNode): void {
    const group = node.group!;
    this.#options.onStep?.(node);
    if (group.isSuspect !== (node.vote.integrity !== undefined)) {
      node.vote = { ...node.vote, integrity: group.isSuspect ? "suspect" : undefined };
    }
    const { vote, messages } = group.takeOutput();
    if (vote !== null) {
      node.storing = { vote, messages: messages.map(({ to, message }) => ({ from: node.replica, to, message })) };
    } else {
      for (const { to, message } of messages) this.#send(node, to, message);
    }
    if (group.role === "leader" && node.storing === null) this.#replicate(node, group);
  }

  #replicate(node: TestNode, group: RaftGroup): void {
    for (const { replica } of this.nodes.values()) {
      for (let range = group.nextAppend(replica); range !== null; range = group.nextAppend(replica)) {
        const message = group.appendOf(range, node.log.read(range.from, range.upTo, 8));
        if (message === null) throw new Error("A synchronous read returned a stale range");
        this.#send(node, range.to, message);
      }
    }
  }

  #send(sender: TestNode, to: ReplicaId, message: RaftMessage): void {
    const envelope = { from: sender.replica, to, message };
    this.#options.onSend?.(envelope, sender);
    this.inFlight.push(envelope);
  }
}
