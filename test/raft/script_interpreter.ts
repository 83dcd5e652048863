import type { NodeId, Offset, ReplicaId } from "../../src/base/ids.ts";
import type { RaftMessage } from "../../src/raft/messages.ts";
import type { RaftGroup } from "../../src/raft/raft_group.ts";
import type { LogHealth, VoterSet } from "../../src/raft/raft_log.ts";
import { Invariants } from "./invariants.ts";
import { batchOf, formatReplica, isIn, MemoryLog, type TestBatch } from "./memory_log.ts";
import { type Envelope, RaftWorld, type TestNode } from "./raft_world.ts";

const TICK_MS = 50;
/** One command of a script needs some dozens. */
const TURNS_MAX = 1_000;

/**
 * The commands of `scripts/*.txt`; `scripts/README.md` explains them. After each command the group runs until nothing is
 * left to do, except what the script holds back. What happened is the command's output.
 */
export class ScriptInterpreter {
  readonly #world: RaftWorld;
  readonly #invariants: Invariants;
  readonly #lines: string[] = [];
  /** Node N waits 1000 + 100·N ms for its leader, unless a script says otherwise. */
  readonly #extraMs = new Map<NodeId, number>();
  readonly #cut = new Set<string>();
  readonly #delayed = new Set<string>();
  readonly #paused = new Set<NodeId>();
  readonly #slowDisks = new Set<NodeId>();
  readonly #slowVotes = new Set<NodeId>();
  /** By link: what heartbeats and answers said last; the same again is not printed. */
  readonly #said = new Map<string, string>();
  /** All that was delivered, for `repeat`. */
  readonly #delivered: Envelope[] = [];
  /** Whether messages are printed. */
  #isQuiet = false;
  readonly #seen = new Map<NodeId, { leads: number; committed: Offset }>();

  constructor(Group?: typeof RaftGroup) {
    this.#invariants = new Invariants(() => this.#world);
    this.#world = new RaftWorld({
      random: (node) => this.#extraMs.get(node) ?? 100 * node,
      onSend: (envelope, sender) => {
        this.#invariants.onSend(envelope, sender);
        this.#printMessage(envelope);
      },
      onStep: (node) => {
        this.#printState(node);
        this.#invariants.onStep(node);
      },
      ...(Group === undefined ? {} : { Group }),
    });
  }

  run(command: string, words: readonly string[]): Promise<string> {
    this.#lines.length = 0;
    this.#isQuiet = command === "elect";
    const answer = this.#control(command, words) ?? this.#operate(command, words);
    this.#settle();
    return Promise.resolve([...(answer === "" ? [] : [answer]), ...this.#lines].join("\n"));
  }

  // ---- Commands ----

  /** The world: nodes, time, network and disks. Null: no such command. */
  #control(command: string, words: readonly string[]): string | null {
    const [first = "", second = ""] = words;
    switch (command) {
      case "nodes":
        return this.#addNodes(words);
      case "tick":
        return this.#pass(Number(first));
      case "wait":
        return this.#note(() => this.#extraMs.set(Number(first), Number(second)));
      case "cut":
        return this.#note(() => linksOf(words, this.#world).forEach((link) => this.#cut.add(link)));
      case "delay":
        return this.#note(() => linksOf(words, this.#world).forEach((link) => this.#delayed.add(link)));
      case "heal":
        return this.#note(() => (this.#cut.clear(), this.#delayed.clear()));
      case "repeat":
        return this.#note(() => this.#repeat(first, second));
      case "pause":
        return this.#note(() => this.#paused.add(Number(first)));
      case "resume":
        return this.#note(() => this.#paused.delete(Number(first)));
      case "slow-disk":
        return this.#note(() => words.forEach((word) => this.#slowDisks.add(Number(word))));
      case "sync":
        return this.#note(() => words.forEach((word) => this.#slowDisks.delete(Number(word))));
      case "slow-vote":
        return this.#note(() => words.forEach((word) => this.#slowVotes.add(Number(word))));
      case "store":
        return this.#note(() => words.forEach((word) => this.#slowVotes.delete(Number(word))));
      case "health":
        return this.#note(() => this.#node(first).log.health = second as LogHealth);
      case "disk":
        return this.#note(() => this.#node(first).log.isFull = second === "full");
      case "show":
        return [...this.#world.nodes.values()].map(formatNode).join("\n");
      default:
        return null;
    }
  }

  /** What is done to a replica. */
  #operate(command: string, [first = "", ...words]: readonly string[]): string {
    const world = this.#world;
    const { nowMs } = world;
    const node = this.#node(first);
    const others = () => words.map((word) => this.#node(word).replica);
    switch (command) {
      case "campaign":
      case "elect":
        return this.#give(node, (group) => group.campaign(nowMs));
      case "append":
        return words.every((text) => world.append(node, text)) ? "" : `${first} takes no records`;
      case "crash":
        return this.#note(() => world.crash(node));
      case "power-loss":
        return this.#note(() => world.crash(node, 0));
      case "corrupt":
        return this.#note(() => this.#loseRecords(node, Number(words[0]), true));
      case "old-copy":
        return this.#note(() => this.#loseRecords(node, Number(words[0]), false));
      case "start":
        return this.#note(() => this.#start(node));
      case "refused":
        return this.#note(() => this.#refuse(node, words));
      case "learners":
        return this.#give(node, (group) => group.setLearners(others(), nowMs));
      case "voters": {
        const offset = world.input(node, (group) => group.changeVoters(others()));
        return offset === null ? "not now" : "";
      }
      case "transfer":
        return world.input(node, (group) => group.transferTo(others()[0]!, nowMs)) === true ? "" : "refused";
      case "trim":
        return this.#note(() => node.log.trimTo(Number(words[0])));
      case "drop-tombstones":
        return this.#note(() => node.log.tombstonesDroppedTo = Number(words[0]));
      case "replace":
        return this.#note(() => this.#replace(node));
      case "confirm":
        return this.#confirm(node);
      default:
        throw new Error(`There is no command ${command}`);
    }
  }

  /** `1:a@1,b@2` is node 1 with these records. What stands behind `learner` is no voter. */
  #addNodes(words: readonly string[]): string {
    const voterWords = words.slice(0, words.includes("learner") ? words.indexOf("learner") : undefined);
    const voters = voterWords.filter((word) => !word.includes("=")).map((word): ReplicaId => replicaOf(word));
    const option = (name: string) => Number(words.find((word) => word.startsWith(`${name}=`))?.split("=")[1] ?? 0);
    const committed = option("committed");
    for (const word of words) {
      if (word === "learner" || word.includes("=")) continue;
      const replica = replicaOf(word);
      const records = (word.split(":")[1]?.split(",") ?? []).map((text, offset) => {
        const [name = "", epoch = ""] = text.split("@");
        return this.#batch(offset, Number(epoch), name);
      });
      const epoch = Math.max(option("epoch"), records.at(-1)?.leaderEpoch ?? 0);
      const own: VoterSet = isIn(voters, replica) ? voters : [];
      const log = new MemoryLog(
        { startOffset: 0, epoch: 0, voters: own, records },
        Math.min(committed, records.length),
      );
      this.#start(this.#world.add(replica, own, log, { epoch, votedFor: null }));
    }
    return "";
  }

  /** The same record on two nodes is one object, as if it had been replicated. */
  readonly #batches = new Map<string, TestBatch>();
  #batch(offset: Offset, epoch: number, text: string): TestBatch {
    const key = `${offset}:${text}@${epoch}`;
    const batch = this.#batches.get(key) ?? batchOf(offset, epoch, text);
    this.#batches.set(key, batch);
    return batch;
  }

  #start(node: TestNode): void {
    this.#invariants.watch(node);
    this.#seen.delete(node.node);
    this.#world.start(node);
  }

  /** The node crashes and keeps only the records below `endOffset`. `isNoticed`: recovery marks it as suspect. */
  #loseRecords(node: TestNode, endOffset: Offset, isNoticed: boolean): void {
    this.#world.crash(node);
    const { records, committedOffset } = node.log;
    const kept = { startOffset: 0, epoch: 0, voters: node.log.votersAt(0), records: records.slice(0, endOffset) };
    node.log = new MemoryLog(kept, Math.min(committedOffset, endOffset));
    if (isNoticed) node.vote = { ...node.vote, integrity: "suspect" };
  }

  #replace(node: TestNode): void {
    node.replica = { node: node.node, incarnation: node.replica.incarnation + 1 };
    node.vote = { epoch: 0, votedFor: null };
    node.log = MemoryLog.empty([]);
    this.#start(node);
  }

  /** `witnesses`, or all others, see that the connections of `node` are closed and new ones refused. */
  #refuse(node: TestNode, witnesses: readonly string[]): void {
    const all = [...this.#world.nodes.values()].filter((other) => other !== node);
    for (const witness of witnesses.length === 0 ? all : witnesses.map((word) => this.#node(word))) {
      this.#world.input(witness, (group) => group.nodeStopped(node.node, this.#world.nowMs));
    }
  }

  #confirm(node: TestNode): string {
    const round = this.#world.input(node, (group) => group.confirmLeadership(this.#world.nowMs))!;
    this.#settle();
    const { confirmedRound, isReady } = node.group!;
    return isReady && confirmedRound >= round
      ? `still leads; committed up to ${node.log.committedOffset}`
      : "not confirmed";
  }

  #pass(ms: number): string {
    for (let passed = 0; passed < ms; passed += TICK_MS) {
      this.#world.nowMs += TICK_MS;
      for (const node of this.#world.nodes.values()) if (!this.#paused.has(node.node)) this.#world.tick(node);
      this.#settle();
    }
    return "";
  }

  /** Delivers the last message on `link` that has the word `text` once more. */
  #repeat(link: string, text: string): void {
    const envelope = this.#delivered.findLast((each) =>
      linkOf(each) === link && formatMessage(each.message).split(" ").includes(text)
    );
    if (envelope === undefined) throw new Error(`${link} has delivered no ${text}`);
    this.#world.deliver(envelope);
  }

  #note(act: () => unknown): string {
    act();
    return "";
  }

  #give(node: TestNode, input: (group: RaftGroup) => void): string {
    this.#world.input(node, input);
    return "";
  }

  #node(word: string): TestNode {
    const node = this.#world.nodes.get(Number(word));
    if (node === undefined) throw new Error(`There is no node ${word}`);
    return node;
  }

  /** Runs until only what the script holds back is left. */
  #settle(): void {
    const world = this.#world;
    let isQuiet = false;
    for (let turn = 0; !isQuiet; turn++) {
      if (turn === TURNS_MAX) throw new Error("The replicas do not come to rest");
      isQuiet = true;
      for (const node of world.nodes.values()) {
        if (node.storing !== null && !this.#slowVotes.has(node.node)) {
          world.storeVote(node);
          isQuiet = false;
        }
        if (node.group !== null && !node.log.isSynced && !this.#slowDisks.has(node.node)) {
          world.sync(node);
          isQuiet = false;
        }
      }
      const at = world.flight.findIndex((envelope) => !this.#isHeld(envelope));
      if (at < 0) continue;
      isQuiet = false;
      const [envelope] = world.flight.splice(at, 1);
      if (this.#cut.has(linkOf(envelope!))) continue;
      this.#delivered.push(envelope!);
      world.deliver(envelope!);
    }
  }

  #isHeld(envelope: Envelope): boolean {
    return !this.#world.canReceive(envelope) || this.#delayed.has(linkOf(envelope)) ||
      this.#paused.has(envelope.to.node);
  }

  // ---- Output ----

  #printMessage(envelope: Envelope): void {
    if (this.#isQuiet) return;
    const { message } = envelope;
    const link = linkOf(envelope);
    const text = formatMessage(message);
    const isRoutine = message.kind === "AppendReply" ||
      (message.kind === "AppendEntries" && message.batches.length === 0);
    if (isRoutine && this.#said.get(link) === text) return;
    if (isRoutine) this.#said.set(link, text);
    this.#lines.push(`${link} ${text}${this.#cut.has(link) ? " (lost)" : ""}`);
  }

  #printState(node: TestNode): void {
    const group = node.group!;
    const { committedOffset } = node.log;
    const leads = group.role === "leader" ? group.epoch : 0;
    const before = this.#seen.get(node.node) ?? { leads: 0, committed: committedOffset };
    if (leads > before.leads) this.#lines.push(`${node.node} leads epoch ${leads}`);
    if (committedOffset > before.committed) this.#lines.push(`${node.node} commits up to ${committedOffset}`);
    if (committedOffset < before.committed) {
      this.#lines.push(`${node.node} empties its log, which begins at ${committedOffset}`);
    }
    if (leads < before.leads) this.#lines.push(`${node.node} leads no longer`);
    this.#seen.set(node.node, { leads, committed: committedOffset });
  }
}

function replicaOf(word: string): ReplicaId {
  return { node: Number(word.split(":")[0]), incarnation: 0 };
}

function linkOf({ from, to }: Envelope): string {
  return `${from.node}>${to.node}`;
}

/** `1>2` is one direction, `1` all links of node 1. */
function linksOf(words: readonly string[], { nodes }: RaftWorld): string[] {
  return words.flatMap((word) => {
    if (word.includes(">")) return [word];
    return [...nodes.keys()].flatMap((other) => [`${word}>${other}`, `${other}>${word}`]);
  });
}

function formatBatch({ text, leaderEpoch }: TestBatch): string {
  return `${text}@${leaderEpoch}`;
}

function formatMessage(message: RaftMessage): string {
  switch (message.kind) {
    case "AppendEntries": {
      const { epoch, prevOffset, prevEpoch, batches, commitOffset } = message;
      const what = batches.length === 0 ? "Heartbeat" : "AppendEntries";
      const records = (batches as readonly TestBatch[]).map((batch) => ` ${formatBatch(batch)}`).join("");
      return `${what} epoch ${epoch}, after ${prevOffset}@${prevEpoch}:${records} (committed ${commitOffset})`.replace(
        ": (",
        " (",
      );
    }
    case "AppendReply": {
      const { epoch, matchOffset, diverging, isFull } = message;
      const differs = diverging === null ? "" : `, differs: my epoch ${diverging.epoch} ends at ${diverging.endOffset}`;
      return `AppendReply epoch ${epoch}${differs === "" ? `, durable up to ${matchOffset}` : differs}${
        isFull ? ", disk full" : ""
      }`;
    }
    case "InstallSnapshot": {
      const { epoch, snapshot, onlyAtEnd } = message;
      const condition = onlyAtEnd === null ? "" : ` if your log ends at ${onlyAtEnd}`;
      return `InstallSnapshot epoch ${epoch}, begin at ${snapshot.startOffset}@${snapshot.epoch}${condition}`;
    }
    case "RequestVote": {
      const { epoch, endOffset, lastEpoch, isPreVote, isTransfer } = message;
      const reason = isTransfer ? ", the leader asked me to" : "";
      return `${
        isPreVote ? "PreVote" : "RequestVote"
      } epoch ${epoch}, my log ends at ${endOffset}@${lastEpoch}${reason}`;
    }
    case "VoteReply":
      return `${message.isPreVote ? "PreVoteReply" : "VoteReply"} epoch ${message.epoch}, ${
        message.isGranted ? "yes" : "no"
      }`;
    case "TimeoutNow":
      return `TimeoutNow epoch ${message.epoch}`;
    case "Present":
      return "Present";
    case "SuspectVote":
      return `${message.isPreVote ? "PreVoteReply" : "VoteReply"} epoch ${message.epoch}, yes, but I am suspect`;
    case "RepairRequest":
      return `RepairRequest epoch ${message.epoch}`;
    case "RepairReply":
      return `RepairReply epoch ${message.epoch}, my log ends at ${message.endOffset}`;
  }
}

/** `1 leader, epoch 2: a@1 b@1 | c@2 (d@2)`: committed before the bar, not durable in brackets. */
function formatNode({ node, replica, group, log }: TestNode): string {
  const parts: string[] = log.startOffset > 0 ? [`from ${log.startOffset}:`] : [];
  for (let offset = log.startOffset; offset <= log.endOffset; offset++) {
    if (offset === log.committedOffset) parts.push("|");
    const batch = log.records[offset - log.startOffset];
    if (batch !== undefined) parts.push(offset < log.durableOffset ? formatBatch(batch) : `(${formatBatch(batch)})`);
  }
  const name = replica.incarnation === 0 ? String(node) : formatReplica(replica);
  const role = group === null ? "down" : `${group.isSuspect ? "suspect " : ""}${group.role}, epoch ${group.epoch}`;
  return `${name} ${role}: ${parts.join(" ")}`;
}
