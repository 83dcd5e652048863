/**
 * Soft state that live nodes broadcast to each other: their client endpoints and the partitions they lead. It is never
 * persisted and is only a hint: a node rejects a request that was routed by a stale entry.
 */
import { clientAddressOf, type NamedAddress } from "../base/address.ts";
import { type Epoch, type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { PeerAddress, Peers } from "./peers.ts";

/** A node's advertised endpoints. */
export interface NodeDescription {
  readonly id: NodeId;
  readonly host: string;
  readonly port: number;
  /** `http://host:port`, or null without an HTTP listener. */
  readonly http: string | null;
  /** Set by `describeCluster` if the node has a rack. */
  readonly rack?: string;
  /** The advertised addresses of the node's additional binary listeners. */
  readonly listeners?: readonly NamedAddress[];
}

/** A partition's leader and its leader epoch. */
export interface LeaderHint {
  readonly node: NodeId;
  readonly epoch: Epoch;
}

/** Topic id, partition and epoch of a partition that the sender leads. */
type Leadership = readonly [string, PartitionId, Epoch];

/** The message that nodes exchange, encoded as JSON. */
interface Announcement {
  /** Null if the sender does not accept client connections yet. */
  readonly node: Omit<NodeDescription, "id"> | null;
  readonly leads: readonly Leadership[];
  /** Partitions whose leadership the sender gave up without a known successor. */
  readonly resigned: readonly Leadership[];
  /** The sender is transferring its leaderships and will then shut down. */
  readonly isStopping: boolean;
  /** See `DiskMonitor`. Older versions omit and ignore it. */
  readonly isDiskStalled: boolean;
  /** The sender's `--rack`. */
  readonly rack: string | null;
}

/** An announcement starts with `{`, which never starts a Raft frame. */
const FIRST_BYTE = 0x7b;

export class ClusterView {
  /** Called when a node or a leader has changed. Must not throw. */
  readonly onChange = new Set<() => void>();
  readonly #node: NodeId;
  readonly #peers: Pick<Peers, "send" | "isUp">;
  #others: readonly NodeId[] = [];
  readonly #nodes = new Map<NodeId, NodeDescription>();
  readonly #leaders = new Map<string, LeaderHint>();
  readonly #racks = new Map<NodeId, string | null>();
  readonly #stopping = new Set<NodeId>();
  readonly #stalled = new Set<NodeId>();
  /** By unreachable node: the peer that relays RPCs to it. */
  readonly #relays = new Map<NodeId, NodeId>();
  /** The partitions that this node leads, keyed by `<topic id>-<partition>`. */
  readonly #led = new Map<string, Leadership>();
  /** The keys of `#leaders` that the last `forgetUnknown` did not recognize. */
  #unknown = new Set<string>();
  #unannounced: Leadership[] = [];

  constructor(node: NodeId, others: readonly PeerAddress[], peers: Pick<Peers, "send" | "isUp">, rack?: string) {
    this.#racks.set(node, rack ?? null);
    this.#node = node;
    this.#peers = peers;
    this.setOthers(others);
  }

  /** Sets the peers. A new peer's client endpoint is derived from its peer address until it announces one. */
  setOthers(others: readonly PeerAddress[]): void {
    const added = others.filter(({ id }) => !this.#others.includes(id));
    this.#others = others.map(({ id }) => id);
    for (const { id, address } of others) {
      if (!this.#nodes.has(id)) this.#nodes.set(id, { id, ...clientAddressOf(address), http: null });
    }
    // A peer can connect before this node has applied its registration, and has then missed the later announcements.
    if (this.#led.size > 0 || this.#nodes.has(this.#node)) { for (const { id } of added) this.sendFullState(id); }
    this.#notifyChange();
  }

  /** This node first, then the others that are up. */
  get nodes(): readonly NodeDescription[] {
    const others = this.#others.filter((id) => this.#peers.isUp(id)).map((id) => this.#nodes.get(id)!);
    const own = this.#nodes.get(this.#node);
    return own === undefined ? others : [own, ...others];
  }

  /** The unreachable nodes, with their last known endpoints. */
  get down(): readonly NodeDescription[] {
    return this.#others.filter((id) => !this.#peers.isUp(id)).map((id) => this.#nodes.get(id)!);
  }

  get upPeers(): readonly NodeId[] {
    return this.#others.filter((id) => this.#peers.isUp(id));
  }

  /** The peer through which RPCs reach `node`. Null if the node is directly reachable, or not at all. */
  relayOf(node: NodeId): NodeId | null {
    const via = this.#relays.get(node);
    return via !== undefined && !this.isUp(node) && this.isUp(via) ? via : null;
  }

  setRelay(node: NodeId, via: NodeId | null): void {
    if (via === null) this.#relays.delete(node);
    else this.#relays.set(node, via);
  }

  /** Returns the partition's leader if it is reachable only through a relay. */
  relayedLeaderOf(topicId: string, partition: PartitionId): LeaderHint | null {
    const leader = this.#leaders.get(partitionName(topicId, partition));
    return leader !== undefined && this.relayOf(leader.node) !== null ? leader : null;
  }

  isUp(node: NodeId): boolean {
    return node === this.#node || this.#peers.isUp(node);
  }

  /** Whether the node is up, has a working disk and is not shutting down, and is therefore eligible for leadership. */
  isEligibleLeader(node: NodeId): boolean {
    return this.isUp(node) && !this.#stopping.has(node) && !this.#stalled.has(node);
  }

  /** Whether the node last announced that its disk is stalled. */
  isDiskStalled(node: NodeId): boolean {
    return this.#stalled.has(node);
  }

  /** Announces that this node's disk has stalled or recovered. */
  setDiskStalled(isStalled: boolean): void {
    if (isStalled) this.#stalled.add(this.#node);
    else this.#stalled.delete(this.#node);
    for (const other of this.#others) this.#send(other, []);
  }

  /** The rack that the node last announced: null if it has none, undefined if it has not announced anything. */
  announcedRack(node: NodeId): string | null | undefined {
    return this.#racks.get(node);
  }

  /** Announces that this node is shutting down. */
  leave(): void {
    this.#stopping.add(this.#node);
    for (const other of this.#others) this.#send(other, []);
  }

  /** Returns null if the leader is unknown or down. */
  leaderOf(topicId: string, partition: PartitionId): LeaderHint | null {
    const leader = this.#leaders.get(partitionName(topicId, partition));
    return leader !== undefined && this.isUp(leader.node) ? leader : null;
  }

  /** Sets and announces this node's advertised endpoints. */
  setOwn(node: NodeDescription): void {
    this.#nodes.set(this.#node, node);
    for (const other of this.#others) this.sendFullState(other);
    this.#notifyChange();
  }

  /** Records that this node leads a partition in `epoch`, or no longer leads it if `epoch` is null. */
  lead(topicId: string, partition: PartitionId, epoch: Epoch | null): void {
    const name = partitionName(topicId, partition);
    if (epoch === null) return void this.#led.delete(name);
    this.#led.set(name, [topicId, partition, epoch]);
    this.#recordLeaders(this.#node, [[topicId, partition, epoch]]);
    this.#unannounced.push([topicId, partition, epoch]);
    // Elections won in the same event-loop tick are announced in one message.
    if (this.#unannounced.length === 1) void Promise.resolve().then(() => this.#announcePending());
  }

  /**
   * Called when the partition has no leader in `epoch`. If this node was the leader, it has lost its quorum and must
   * announce that, because no other node will.
   */
  resign(topicId: string, partition: PartitionId, epoch: Epoch): void {
    const lead = this.#led.get(partitionName(topicId, partition));
    if (lead?.[2] !== epoch) return;
    this.#recordResignations([lead]);
    for (const other of this.#others) this.#send(other, [], [lead]);
  }

  /** Removes the entries of nodes that have left the cluster. */
  forgetNodes(nodes: readonly NodeId[]): void {
    for (const node of nodes) {
      if (node === this.#node || this.#others.includes(node)) continue;
      for (const entries of [this.#nodes, this.#racks, this.#stopping, this.#stalled, this.#relays]) {
        entries.delete(node);
      }
    }
  }

  /**
   * Removes the leaders of topics that were unknown at this call and the previous one. An announcement can arrive after
   * its topic was deleted, but also shortly before this node learns of the topic.
   */
  forgetUnknown(isKnown: (topicId: string) => boolean): void {
    const unknown = new Set<string>();
    for (const name of this.#leaders.keys()) {
      if (isKnown(name.slice(0, name.lastIndexOf("-")))) continue;
      if (this.#unknown.has(name)) this.#leaders.delete(name);
      else unknown.add(name);
    }
    this.#unknown = unknown;
  }

  /** Removes the entries of a deleted topic. */
  forget(topicId: string, partitions: number): void {
    for (let partition = 0; partition < partitions; partition += 1) {
      this.#leaders.delete(partitionName(topicId, partition));
      this.#led.delete(partitionName(topicId, partition));
    }
  }

  /** The announcement of this node's complete state. */
  get fullState(): Uint8Array {
    return this.#encode([...this.#led.values()], []);
  }

  /** Sends this node's complete state to a peer. */
  sendFullState(to: NodeId): void {
    this.#peers.send(to, [this.fullState]);
  }

  /** Returns false if the frame is not an announcement. */
  receive(from: NodeId, frame: Uint8Array): boolean {
    if (frame[0] !== FIRST_BYTE) return false;
    const announcement = parseAnnouncement(frame);
    if (announcement === null) return true;
    if (announcement.node !== null) this.#nodes.set(from, { id: from, ...announcement.node });
    this.#racks.set(from, announcement.rack);
    if (announcement.isStopping) this.#stopping.add(from);
    else this.#stopping.delete(from);
    if (announcement.isDiskStalled) this.#stalled.add(from);
    else this.#stalled.delete(from);
    this.#recordLeaders(from, announcement.leads);
    this.#recordResignations(announcement.resigned);
    this.#notifyChange();
    return true;
  }

  #announcePending(): void {
    const leads = this.#unannounced;
    this.#unannounced = [];
    for (const other of this.#others) this.#send(other, leads);
  }

  #send(to: NodeId, leads: readonly Leadership[], resigned: readonly Leadership[] = []): void {
    this.#peers.send(to, [this.#encode(leads, resigned)]);
  }

  #encode(leads: readonly Leadership[], resigned: readonly Leadership[]): Uint8Array {
    const { host, port, http, listeners } = this.#nodes.get(this.#node) ?? {};
    const node = host === undefined ? null : { host, port: port!, http: http!, ...(listeners && { listeners }) };
    const rack = this.#racks.get(this.#node) ?? null;
    const announcement: Announcement = {
      node,
      rack,
      leads,
      resigned,
      isStopping: this.#stopping.has(this.#node),
      isDiskStalled: this.#stalled.has(this.#node),
    };
    return new TextEncoder().encode(JSON.stringify(announcement));
  }

  #recordLeaders(node: NodeId, leads: readonly Leadership[]): void {
    for (const [topicId, partition, epoch] of leads) {
      const name = partitionName(topicId, partition);
      if (epoch >= (this.#leaders.get(name)?.epoch ?? 0)) this.#leaders.set(name, { node, epoch });
    }
  }

  #recordResignations(resigned: readonly Leadership[]): void {
    for (const [topicId, partition, epoch] of resigned) {
      const name = partitionName(topicId, partition);
      if (this.#leaders.get(name)?.epoch === epoch) this.#leaders.delete(name);
    }
  }

  #notifyChange(): void {
    for (const listener of [...this.onChange]) listener();
  }
}

/** Returns null if the frame is not a valid announcement. */
function parseAnnouncement(frame: Uint8Array): Announcement | null {
  let value: Partial<Record<keyof Announcement, unknown>>;
  try {
    value = JSON.parse(decodeUtf8(frame) ?? "");
  } catch {
    return null;
  }
  const { node, leads, resigned = [], isStopping } = value;
  const isValid = (node === null || isEndpoint(node)) && isLeadershipList(leads) && isLeadershipList(resigned);
  const rack = typeof value.rack === "string" ? value.rack : null;
  return isValid
    ? { node, rack, leads, resigned, isStopping: isStopping === true, isDiskStalled: value.isDiskStalled === true }
    : null;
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

function isLeadershipList(value: unknown): value is readonly Leadership[] {
  return Array.isArray(value) && value.every(isLeadership);
}

function isLeadership(value: unknown): value is Leadership {
  if (!Array.isArray(value) || value.length !== 3) return false;
  return typeof value[0] === "string" && Number.isSafeInteger(value[1]) && Number.isSafeInteger(value[2]);
}
