/**
 * The in-sync replicas (ISR) of every partition. Only a leader knows how far its followers lag, so each node announces
 * the ISRs of the partitions that it leads. They are for monitoring: Raft commits with any majority of the voters.
 */
import { type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { LeaderHint } from "./cluster_view.ts";
import type { Peers } from "./peers.ts";
import type { Replica } from "./replica.ts";

export interface PartitionIsr {
  readonly topicId: string;
  readonly partition: PartitionId;
  readonly isr: readonly NodeId[];
}

/** A topic id, an ISR, and the topic's partitions that have this ISR. */
type Entry = readonly [string, readonly NodeId[], readonly PartitionId[]];

/** An ISR frame is a JSON array of all the sender's entries. No Raft frame starts with `[`, and older nodes ignore it. */
const FIRST_BYTE = 0x5b;

export class IsrView {
  readonly #node: NodeId;
  readonly #peers: Pick<Peers, "send" | "isUp">;
  #others: readonly NodeId[] = [];
  /** By leader, and then by `<topic id>-<partition>`. */
  readonly #announced = new Map<NodeId, ReadonlyMap<string, readonly NodeId[]>>();
  #frame = new TextEncoder().encode("[]");

  constructor(node: NodeId, others: readonly NodeId[], peers: Pick<Peers, "send" | "isUp">) {
    this.#node = node;
    this.#peers = peers;
    this.setOthers(others);
  }

  setOthers(others: readonly NodeId[]): void {
    this.#others = others;
    for (const node of this.#announced.keys()) if (!others.includes(node)) this.forget(node);
  }

  /** Discards what a node has announced, because its process has exited. */
  forget(node: NodeId): void {
    this.#announced.delete(node);
  }

  /** The ISR of a partition that this node leads. */
  ofLeader({ followers = [] }: Replica): NodeId[] {
    const inSync = followers.filter(({ node, isInSync }) => isInSync && this.#peers.isUp(node));
    return [this.#node, ...inSync.map(({ node }) => node)].sort((one, other) => one - other);
  }

  /** The ISR of any partition. `replica` is this node's, and `voters` are the replicas from before any reassignment. */
  of(topicId: string, replica: Replica, leader: LeaderHint | null, voters: readonly NodeId[]): readonly NodeId[] {
    if (leader === null) return [];
    if (leader.node === this.#node) return this.ofLeader(replica);
    const announced = this.#announced.get(leader.node);
    const isr = announced?.get(partitionName(topicId, replica.partition));
    if (isr !== undefined) return isr;
    // The empty replicas of a new partition are in sync. A leader of an older version never announces an ISR.
    const isAssumed = leader.epoch <= 1 || announced === undefined;
    return [leader.node, ...isAssumed ? voters.filter((node) => this.#peers.isUp(node)) : []];
  }

  /** Replaces this node's announcement, and sends it to all peers. */
  announce(led: readonly PartitionIsr[]): void {
    const entries = [...Map.groupBy(led, ({ topicId, isr }) => `${topicId} ${isr}`).values()]
      .map((same): Entry => [same[0]!.topicId, same[0]!.isr, same.map(({ partition }) => partition)]);
    this.#frame = new TextEncoder().encode(JSON.stringify(entries));
    for (const other of this.#others) this.sendTo(other);
  }

  sendTo(node: NodeId): void {
    this.#peers.send(node, [this.#frame]);
  }

  /** Returns false if the frame is not an ISR frame. */
  receive(from: NodeId, frame: Uint8Array): boolean {
    if (frame[0] !== FIRST_BYTE) return false;
    const isrs = parseEntries(frame)?.flatMap(([topicId, isr, partitions]) =>
      partitions.map((partition) => [partitionName(topicId, partition), isr] as const)
    );
    if (isrs !== undefined) this.#announced.set(from, new Map(isrs));
    return true;
  }
}

/** Returns null if the frame is invalid. */
function parseEntries(frame: Uint8Array): readonly Entry[] | null {
  try {
    const entries: unknown[] = JSON.parse(decodeUtf8(frame) ?? "");
    return entries.every(isEntry) ? entries : null;
  } catch {
    return null;
  }
}

function isEntry(value: unknown): value is Entry {
  const isIntegers = (list: unknown): boolean => Array.isArray(list) && list.every(Number.isSafeInteger);
  return Array.isArray(value) && typeof value[0] === "string" && isIntegers(value[1]) && isIntegers(value[2]);
}
