import { strict as assert } from "node:assert";
import type { Epoch, Offset, ReplicaId } from "../../src/base/ids.ts";
import { formatReplica, isIn, type TestBatch } from "./memory_log.ts";
import type { Envelope, RaftWorld, TestNode } from "./raft_world.ts";

/** The safety properties that must hold after every step, regardless of network, disk and operator behavior. */
export class Invariants {
  /** Every record that any replica has ever committed, by offset. */
  readonly committed: TestBatch[] = [];
  readonly #leaders = new Map<Epoch, string>();
  readonly #votes = new Map<string, string>();
  /** Keyed by epoch and offset, for the Log Matching property: logs that share a record are identical up to it. */
  readonly #records = new Map<number, { readonly batch: TestBatch; readonly before: Epoch }>();
  readonly #seen = new WeakMap<object, { committed: Offset; epoch: Epoch; isReady: boolean }>();
  /** The highest log start offset that a leader could have reported to a client. */
  #trimmedTo: Offset = 0;
  readonly #world: () => RaftWorld;

  constructor(world: () => RaftWorld) {
    this.#world = world;
  }

  get electionCount(): number {
    return this.#leaders.size;
  }

  /** Must be called for each new log. */
  watch(node: TestNode): void {
    const { log } = node;
    log.onAppend = (batch, before) => this.#onAppend(node, batch, before);
    log.onTruncate = () => assert.notEqual(node.group?.role, "leader", "a leader truncated its own log");
  }

  #onAppend(node: TestNode, batch: TestBatch, before: Epoch): void {
    const key = batch.leaderEpoch * 1e6 + batch.baseOffset;
    const known = this.#records.get(key);
    if (known === undefined) this.#records.set(key, { batch, before });
    else {
      assert.equal(batch, known.batch, `two records at offset ${batch.baseOffset} in epoch ${batch.leaderEpoch}`);
      assert.equal(before, known.before, `different records before offset ${batch.baseOffset}`);
    }
    const { log, group } = node;
    if (batch.voters === null || group?.role !== "leader") return;
    assert.ok(
      log.votersOffset <= log.committedOffset,
      "a second membership change started before the first was committed",
    );
    assert.equal(
      log.epochBefore(log.committedOffset),
      group.epoch,
      "a membership change started before a commit in the current epoch",
    );
  }

  onSend({ from, to, message }: Envelope, sender: TestNode): void {
    if (message.kind === "Present") return;
    if ((message.kind === "VoteReply" || message.kind === "SuspectVote") && message.isPreVote) return;
    if (message.kind !== "RequestVote" || !message.isPreVote) {
      assert.ok(message.epoch <= sender.vote.epoch, `epoch ${message.epoch} was sent before it was persisted`);
    }
    if (message.kind === "SuspectVote" || (message.kind === "VoteReply" && message.isGranted)) {
      const voter = `${formatReplica(from)} in ${message.epoch}`;
      assert.equal(this.#votes.get(voter) ?? formatReplica(to), formatReplica(to), `${voter} voted twice`);
      this.#votes.set(voter, formatReplica(to));
    }
    if (message.kind === "AppendReply" && message.matchOffset > 0) {
      this.#checkMatch(message.matchOffset, message.epoch, sender);
    }
  }

  #checkMatch(matchOffset: Offset, epoch: Epoch, { log }: TestNode): void {
    assert.ok(matchOffset <= log.durableOffset, `offset ${matchOffset} was acknowledged but is not durable`);
    const leader = [...this.#world().nodes.values()].find(({ group }) =>
      group?.role === "leader" && group.epoch === epoch
    );
    if (leader === undefined || matchOffset <= Math.max(log.startOffset, leader.log.startOffset)) return;
    const [own, leaders] = [recordBefore(log, matchOffset), recordBefore(leader.log, matchOffset)];
    assert.equal(own, leaders, `the acknowledged record before offset ${matchOffset} differs from the leader's`);
  }

  /** Called after each input to a replica. */
  onStep(node: TestNode): void {
    const { group, log } = node;
    if (group === null) return;
    const seen = this.#seen.get(group) ?? { committed: 0, epoch: 0, isReady: false };
    assert.ok(group.epoch >= seen.epoch, "the epoch decreased");
    assert.ok(group.epoch >= node.vote.epoch, "the epoch is older than the stored one");
    assert.ok(log.committedOffset >= seen.committed || !isIn(log.voters, node.replica), "the high watermark decreased");
    assert.ok(
      log.startOffset <= log.committedOffset && log.committedOffset <= log.endOffset,
      "offsets are out of order",
    );
    if (log.committedOffset > seen.committed) this.#onCommit(node, seen.committed);
    if (group.role === "leader") this.#checkLeader(node, seen.isReady);
    this.#seen.set(group, { committed: log.committedOffset, epoch: group.epoch, isReady: group.isReady });
  }

  #onCommit({ log, group }: TestNode, from: Offset): void {
    if (group!.role === "leader") {
      assert.equal(
        log.epochBefore(log.committedOffset),
        group!.epoch,
        "a record of an earlier epoch was committed by counting replicas",
      );
      const copies = log.voters.filter((voter) =>
        this.#hasDurably(voter, log.committedOffset, recordBefore(log, log.committedOffset))
      );
      assert.ok(
        2 * copies.length > log.voters.length,
        `commit offset ${log.committedOffset} is durable on only ${copies.length} of ${log.voters.length} voters`,
      );
    }
    for (let offset = Math.max(from, log.startOffset); offset < log.committedOffset; offset++) {
      const batch = recordBefore(log, offset + 1);
      this.committed[offset] ??= batch;
      assert.equal(batch, this.committed[offset], `two records are committed at offset ${offset}`);
    }
  }

  #hasDurably(voter: ReplicaId, offset: Offset, batch: TestBatch): boolean {
    const { replica, log } = this.#world().nodes.get(voter.node)!;
    // A replica that has since been lost did have what it acknowledged, and its incarnation never returns.
    if (replica.incarnation !== voter.incarnation) return true;
    if (log.durableOffset < offset) return false;
    return offset <= log.startOffset || recordBefore(log, offset) === batch;
  }

  #checkLeader({ group, log, replica }: TestNode, wasReady: boolean): void {
    const { epoch } = group!;
    const name = formatReplica(replica);
    if (!this.#leaders.has(epoch)) {
      this.#leaders.set(epoch, name);
      assert.ok(log.endOffset >= this.committed.length, `leader ${name} of epoch ${epoch} lacks committed records`);
      for (let offset = log.startOffset; offset < this.committed.length; offset++) {
        assert.equal(
          recordBefore(log, offset + 1),
          this.committed[offset],
          `leader ${name} has a record other than the committed one at offset ${offset}`,
        );
      }
    }
    assert.equal(this.#leaders.get(epoch), name, `epoch ${epoch} has two leaders`);
    if (!group!.isReady) return;
    if (!wasReady) assert.ok(log.readableFrom >= this.#trimmedTo, "a ready leader exposes trimmed records");
    this.#trimmedTo = Math.max(this.#trimmedTo, group!.majorityStartOffset);
  }
}

function recordBefore(log: TestNode["log"], offset: Offset): TestBatch {
  return log.records[offset - log.startOffset - 1]!;
}
