import type { NodeId, Offset, ReplicaId } from "../../src/base/ids.ts";
import type { RaftMessage } from "../../src/raft/messages.ts";
import type { RaftGroup } from "../../src/raft/raft_group.ts";
import type { LogHealth, VoterSet } from "../../src/raft/raft_log.ts";
import { Invariants } from "./invariants.ts";
import { batchOf, formatReplica, isIn, MemoryLog, type TestBatch } from "./memory_log.ts";
import { type Envelope, RaftWorld, type TestNode } from "./raft_world.ts";

const TICK_MS = 50;
/** A typical command needs a few dozen rounds. */
const ROUNDS_MAX = 1_000;

/**
 * Executes the commands of `scripts/*.txt`; see `scripts/README.md`. After each command the group runs until it is
 * idle, apart from what the script holds back. The resulting events are the command's output.
 */
export class ScriptInterpreter {
  readonly #world: RaftWorld;
  readonly #invariants: Invariants;
  readonly #lines: string[] = [];
  /** Node N has an election timeout of 1000 + 100·N ms, unless a script overrides it. */
  readonly #extraMs = new Map<NodeId, number>();
  readonly #blockedLinks = new Set<string>();
  readonly #delayed = new Set<string>();
  readonly #paused = new Set<NodeId>();
  readonly #slowDisks = new Set<NodeId>();
  readonly #slowVotes = new Set<NodeId>();
  /** The last heartbeat or reply printed on each link. Repeats are not printed. */
  readonly #lastPrinted = new Map<string, string>();
  /** All delivered messages, for `repeat`. */
  readonly #delivered: Envelope[] = [];
  /** Suppresses the printing of messages. */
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
    const result = this.#control(command, words) ?? this.#operate(command, words);
    this.#settle();
    return Promise.resolve([...(result === "" ? [] : [result]), ...this.#lines].join("\n"));
  }

  // ---- Commands ----

  /** Commands for the environment: nodes, time, network and disks. Returns null for other commands. */
  #control(command: string, words: readonly string[]): string | null {
    const [first = "", second = ""] = words;
    switch (command) {
      case "nodes":
        return this.#addNodes(words);
      case "tick":
        return this.#pass(Number(first));
      case "wait":
        return this.#silently(() => this.#extraMs.set(Number(first), Number(second)));
      case "cut":
        return this.#silently(() => linksOf(words, this.#world).forEach((link) => this.#blockedLinks.add(link)));
      case "delay":
        return this.#silently(() => linksOf(words, this.#world).forEach((link) => this.#delayed.add(link)));
      case "heal":
        return this.#silently(() => (this.#blockedLinks.clear(), this.#delayed.clear()));
      case "repeat":
        return this.#silently(() => this.#repeat(first, second));
      case "pause":
        return this.#silently(() => this.#paused.add(Number(first)));
      case "resume":
        return this.#silently(() => this.#paused.delete(Number(first)));
      case "slow-disk":
        return this.#silently(() => words.forEach((word) => this.#slowDisks.add(Number(word))));
      case "sync":
        return this.#silently(() => words.forEach((word) => this.#slowDisks.delete(Number(word))));
      case "slow-vote":
        return this.#silently(() => words.forEach((word) => this.#slowVotes.add(Number(word))));
      case "store":
        return this.#silently(() => words.forEach((word) => this.#slowVotes.delete(Number(word))));
      case "health":
        return this.#silently(() => this.#node(first).log.health = second as LogHealth);
      case "disk":
        return this.#silently(() => this.#node(first).log.isFull = second === "full");
      case "show":
        return [...this.#world.nodes.values()].map(formatNode).join("\n");
      default:
        return null;
    }
  }

  /** Commands for one replica. */
  #operate(command: string, [first = "", ...words]: readonly string[]): string {
    const world = this.#world;
    const { nowMs } = world;
    const node = this.#node(first);
    const others = () => words.map((word) => this.#node(word).replica);
    switch (command) {
      case "campaign":
      case "elect":
        return this.#input(node, (group) => group.campaign(nowMs));
      case "append":
        return words.every((text) => world.append(node, text)) ? "" : `${first} rejects the append`;
      case "crash":
        return this.#silently(() => world.crash(node));
      case "power-loss":
        return this.#silently(() => world.crash(node, 0));
      case "corrupt":
        return this.#silently(() => this.#loseRecords(node, Number(words[0]), true));
      case "old-copy":
        return this.#silently(() => this.#loseRecords(node, Number(words[0]), false));
      case "start":
        return this.#silently(() => this.#start(node));
      case "refused":
        return this.#silently(() => this.#notifyStopped(node, words));
      case "learners":
        return this.#input(node, (group) => group.setLearners(others(), nowMs));
      case "voters": {
        const offset = world.input(node, (group) => group.changeVoters(others()));
        return offset === null ? "retry later" : "";
      }
      case "transfer":
        return world.input(node, (group) => group.transferTo(others()[0]!, nowMs)) === true ? "" : "rejected";
      case "trim":
        return this.#silently(() => node.log.trimTo(Number(words[0])));
      case "drop-tombstones":
        return this.#silently(() => node.log.tombstonesDroppedTo = Number(words[0]));
      case "replace":
        return this.#silently(() => this.#replace(node));
      case "confirm":
        return this.#confirm(node);
      default:
        throw new Error(`Unknown command ${command}`);
    }
  }

  /** `1:a@1,b@2` is node 1 with these records. Nodes listed after `learner` are not voters. */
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

  /** `witnesses` (default: all other nodes) see that the connections to `node` are closed and new ones are refused. */
  #notifyStopped(node: TestNode, witnesses: readonly string[]): void {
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
      ? `leadership confirmed; committed up to ${node.log.committedOffset}`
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

  /** Redelivers the last message on `link` that contains the word `text`. */
  #repeat(link: string, text: string): void {
    const envelope = this.#delivered.findLast((each) =>
      linkOf(each) === link && formatMessage(each.message).split(" ").includes(text)
    );
    if (envelope === undefined) throw new Error(`No message with ${text} was delivered on ${link}`);
    this.#world.deliver(envelope);
  }

  #silently(act: () => unknown): string {
    act();
    return "";
  }

  #input(node: TestNode, input: (group: RaftGroup) => void): string {
    this.#world.input(node, input);
    return "";
  }

  #node(word: string): TestNode {
    const node = this.#world.nodes.get(Number(word));
    if (node === undefined) throw new Error(`Unknown node ${word}`);
    return node;
  }

  /** Runs until only the events that the script holds back remain. */
  #settle(): void {
    const world = this.#world;
    let isIdle = false;
    for (let round = 0; !isIdle; round++) {
      if (round === ROUNDS_MAX) throw new Error("The replicas did not become idle");
      isIdle = true;
      for (const node of world.nodes.values()) {
        if (node.storing !== null && !this.#slowVotes.has(node.node)) {
          world.storeVote(node);
          isIdle = false;
        }
        if (node.group !== null && !node.log.isSynced && !this.#slowDisks.has(node.node)) {
          world.sync(node);
          isIdle = false;
        }
      }
      const at = world.inFlight.findIndex((envelope) => !this.#isHeld(envelope));
      if (at < 0) continue;
      isIdle = false;
      const [envelope] = world.inFlight.splice(at, 1);
      if (this.#blockedLinks.has(linkOf(envelope!))) continue;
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
    if (isRoutine && this.#lastPrinted.get(link) === text) return;
    if (isRoutine) this.#lastPrinted.set(link, text);
    this.#lines.push(`${link} ${text}${this.#blockedLinks.has(link) ? " (lost)" : ""}`);
  }

  #printState(node: TestNode): void {
    const group = node.group!;
    const { committedOffset } = node.log;
    const leads = group.role === "leader" ? group.epoch : 0;
    const before = this.#seen.get(node.node) ?? { leads: 0, committed: committedOffset };
    if (leads > before.leads) this.#lines.push(`${node.node} leads epoch ${leads}`);
    if (committedOffset > before.committed) this.#lines.push(`${node.node} commits up to ${committedOffset}`);
    if (committedOffset < before.committed) {
      this.#lines.push(`${node.node} resets its log to offset ${committedOffset}`);
    }
    if (leads < before.leads) this.#lines.push(`${node.node} steps down`);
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
      const kind = batches.length === 0 ? "Heartbeat" : "AppendEntries";
      const records = (batches as readonly TestBatch[]).map((batch) => ` ${formatBatch(batch)}`).join("");
      return `${kind} epoch ${epoch}, after ${prevOffset}@${prevEpoch}:${records} (committed ${commitOffset})`.replace(
        ": (",
        " (",
      );
    }
    case "AppendReply": {
      const { epoch, matchOffset, diverging, isFull } = message;
      const rejection = diverging === null ? "" : `, rejected: epoch ${diverging.epoch} ends at ${diverging.endOffset}`;
      return `AppendReply epoch ${epoch}${rejection === "" ? `, durable up to ${matchOffset}` : rejection}${
        isFull ? ", disk full" : ""
      }`;
    }
    case "InstallSnapshot": {
      const { epoch, snapshot, onlyAtEnd } = message;
      const condition = onlyAtEnd === null ? "" : ` if the log ends at ${onlyAtEnd}`;
      return `InstallSnapshot epoch ${epoch}, start at ${snapshot.startOffset}@${snapshot.epoch}${condition}`;
    }
    case "RequestVote": {
      const { epoch, endOffset, lastEpoch, isPreVote, isTransfer } = message;
      const reason = isTransfer ? ", leadership transfer" : "";
      return `${isPreVote ? "PreVote" : "RequestVote"} epoch ${epoch}, log ends at ${endOffset}@${lastEpoch}${reason}`;
    }
    case "VoteReply":
      return `${message.isPreVote ? "PreVoteReply" : "VoteReply"} epoch ${message.epoch}, ${
        message.isGranted ? "granted" : "rejected"
      }`;
    case "TimeoutNow":
      return `TimeoutNow epoch ${message.epoch}`;
    case "Present":
      return "Present";
    case "SuspectVote":
      return `${message.isPreVote ? "PreVoteReply" : "VoteReply"} epoch ${message.epoch}, granted by a suspect`;
    case "RepairRequest":
      return `RepairRequest epoch ${message.epoch}`;
    case "RepairReply":
      return `RepairReply epoch ${message.epoch}, log ends at ${message.endOffset}`;
  }
}

/**
 * `1 leader, epoch 2: a@1 b@1 | c@2 (d@2)`: records before the bar are committed; those in parentheses are not durable.
 */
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
