/**
 * What the nodes that are up tell each other: how clients reach them, and which partitions they lead. It is never written
 * down, and only a hint: a request that follows a wrong one is refused.
 */
import { clientAddressOf, type NamedAddress } from "../base/address.ts";
import { type Epoch, type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { PeerAddress, Peers } from "./peers.ts";

/** A node as clients should reach it. */
export interface NodeDescription {
  readonly id: NodeId;
  readonly host: string;
  readonly port: number;
  /** `http://host:port`, or null without an HTTP listener. */
  readonly http: string | null;
  /** What the clients of its other binary ports are told. */
  readonly listeners?: readonly NamedAddress[];
}

/** The node that leads a partition, and since which epoch. */
export interface LeaderHint {
  readonly node: NodeId;
  readonly epoch: Epoch;
}

/** Topic id, partition and epoch of a partition that the sender leads. */
type Lead = readonly [string, PartitionId, Epoch];

/** A message, as JSON. */
interface News {
  /** Null: clients cannot reach the sender yet. */
  readonly node: Omit<NodeDescription, "id"> | null;
  readonly leads: readonly Lead[];
  /** What it has given up without a successor. */
  readonly resigned: readonly Lead[];
  /** The sender hands over what it leads, and then stops. */
  readonly isStopping: boolean;
}

/** The first byte of a message: `{`, which no frame of Raft's begins with. */
const FIRST_BYTE = 0x7b;

export class ClusterView {
  /** Called when a node or a leader has changed. Must not throw. */
  readonly onChange = new Set<() => void>();
  readonly #node: NodeId;
  readonly #peers: Pick<Peers, "send" | "isUp">;
  #others: readonly NodeId[] = [];
  readonly #nodes = new Map<NodeId, NodeDescription>();
  readonly #leaders = new Map<string, LeaderHint>();
  readonly #stopping = new Set<NodeId>();
  /** What this node leads, by the partition's name here. */
  readonly #led = new Map<string, Lead>();
  #untold: Lead[] = [];

  constructor(node: NodeId, others: readonly PeerAddress[], peers: Pick<Peers, "send" | "isUp">) {
    this.#node = node;
    this.#peers = peers;
    this.setOthers(others);
  }

  /** The other nodes of the cluster. How clients reach a new one is guessed until it says so. */
  setOthers(others: readonly PeerAddress[]): void {
    this.#others = others.map(({ id }) => id);
    for (const { id, address } of others) {
      if (!this.#nodes.has(id)) this.#nodes.set(id, { id, ...clientAddressOf(address), http: null });
    }
    this.#changed();
  }

  /** This node first, then the others that are up. */
  get nodes(): readonly NodeDescription[] {
    const others = this.#others.filter((id) => this.#peers.isUp(id)).map((id) => this.#nodes.get(id)!);
    const own = this.#nodes.get(this.#node);
    return own === undefined ? others : [own, ...others];
  }

  /** Those that cannot be reached, as they were known last. */
  get down(): readonly NodeDescription[] {
    return this.#others.filter((id) => !this.#peers.isUp(id)).map((id) => this.#nodes.get(id)!);
  }

  isUp(node: NodeId): boolean {
    return node === this.#node || this.#peers.isUp(node);
  }

  /** Whether the node is up and does not say that it stops: it may be given something to lead. */
  isStaying(node: NodeId): boolean {
    return this.isUp(node) && !this.#stopping.has(node);
  }

  /** This node is about to stop. */
  leave(): void {
    this.#stopping.add(this.#node);
    for (const other of this.#others) this.#tell(other, []);
  }

  /** Null: no node that is up is known to lead it. */
  leaderOf(topicId: string, partition: PartitionId): LeaderHint | null {
    const leader = this.#leaders.get(partitionName(topicId, partition));
    return leader !== undefined && this.isUp(leader.node) ? leader : null;
  }

  /** How clients reach this node. */
  setOwn(node: NodeDescription): void {
    this.#nodes.set(this.#node, node);
    for (const other of this.#others) this.reportProgress(other);
    this.#changed();
  }

  /** This node leads a partition in this epoch; null: it does no longer. */
  lead(topicId: string, partition: PartitionId, epoch: Epoch | null): void {
    const name = partitionName(topicId, partition);
    if (epoch === null) return void this.#led.delete(name);
    this.#led.set(name, [topicId, partition, epoch]);
    this.#note(this.#node, [[topicId, partition, epoch]]);
    this.#untold.push([topicId, partition, epoch]);
    // Those that are elected in one turn of the event loop are told together.
    if (this.#untold.length === 1) void Promise.resolve().then(() => this.#tellNews());
  }

  /**
   * The partition has no leader in this epoch. If this node was it, it has lost its majority, and no other node will
   * report that.
   */
  resign(topicId: string, partition: PartitionId, epoch: Epoch): void {
    const lead = this.#led.get(partitionName(topicId, partition));
    if (lead?.[2] !== epoch) return;
    this.#noteResigned([lead]);
    for (const other of this.#others) this.#tell(other, [], [lead]);
  }

  /** The topic is gone. */
  forget(topicId: string, partitions: number): void {
    for (let partition = 0; partition < partitions; partition += 1) {
      this.#leaders.delete(partitionName(topicId, partition));
      this.#led.delete(partitionName(topicId, partition));
    }
  }

  /** Everything that a node must know of this one. */
  reportProgress(to: NodeId): void {
    this.#tell(to, [...this.#led.values()]);
  }

  /** False: the frame is none of these. */
  receive(from: NodeId, frame: Uint8Array): boolean {
    if (frame[0] !== FIRST_BYTE) return false;
    const news = parseNews(frame);
    if (news === null) return true;
    if (news.node !== null) this.#nodes.set(from, { id: from, ...news.node });
    if (news.isStopping) this.#stopping.add(from);
    else this.#stopping.delete(from);
    this.#note(from, news.leads);
    this.#noteResigned(news.resigned);
    this.#changed();
    return true;
  }

  #tellNews(): void {
    const leads = this.#untold;
    this.#untold = [];
    for (const other of this.#others) this.#tell(other, leads);
  }

  #tell(to: NodeId, leads: readonly Lead[], resigned: readonly Lead[] = []): void {
    const { host, port, http, listeners } = this.#nodes.get(this.#node) ?? {};
    const node = host === undefined ? null : { host, port: port!, http: http!, ...(listeners && { listeners }) };
    const news: News = { node, leads, resigned, isStopping: this.#stopping.has(this.#node) };
    this.#peers.send(to, [new TextEncoder().encode(JSON.stringify(news))]);
  }

  #note(node: NodeId, leads: readonly Lead[]): void {
    for (const [topicId, partition, epoch] of leads) {
      const name = partitionName(topicId, partition);
      if (epoch >= (this.#leaders.get(name)?.epoch ?? 0)) this.#leaders.set(name, { node, epoch });
    }
  }

  #noteResigned(resigned: readonly Lead[]): void {
    for (const [topicId, partition, epoch] of resigned) {
      const name = partitionName(topicId, partition);
      if (this.#leaders.get(name)?.epoch === epoch) this.#leaders.delete(name);
    }
  }

  #changed(): void {
    for (const changed of [...this.onChange]) changed();
  }
}

/** Null: it is no such message. */
function parseNews(frame: Uint8Array): News | null {
  let value: Partial<Record<keyof News, unknown>>;
  try {
    value = JSON.parse(decodeUtf8(frame) ?? "");
  } catch {
    return null;
  }
  const { node, leads, resigned = [], isStopping } = value;
  const isNews = (node === null || isEndpoint(node)) && isLeads(leads) && isLeads(resigned);
  return isNews ? { node, leads, resigned, isStopping: isStopping === true } : null;
}

function isEndpoint(value: unknown): value is Omit<NodeDescription, "id"> {
  const { host, port, http, listeners = [] } = (value ?? {}) as Record<string, unknown>;
  if (!Array.isArray(listeners) || !listeners.every(isNamedAddress)) return false;
  return typeof host === "string" && Number.isInteger(port) && (http === null || typeof http === "string");
}

function isNamedAddress(value: unknown): value is NamedAddress {
  const { name, host, port } = (value ?? {}) as Record<string, unknown>;
  return typeof name === "string" && typeof host === "string" && Number.isInteger(port);
}

function isLeads(value: unknown): value is readonly Lead[] {
  return Array.isArray(value) && value.every(isLead);
}

function isLead(value: unknown): value is Lead {
  if (!Array.isArray(value) || value.length !== 3) return false;
  return typeof value[0] === "string" && Number.isSafeInteger(value[1]) && Number.isSafeInteger(value[2]);
}
