/** Connections between the brokers of one process: what is sent arrives in a later turn, and nothing is lost while both are up. */
import { setImmediate as nextPartition } from "node:timers/promises";
import type { NodeId } from "../../src/base/ids.ts";
import { type JoiningNode, type PeerEvents, type Peers, type PendingCall, RpcError } from "../../src/cluster/peers.ts";

export class MemoryPeers {
  readonly #events = new Map<NodeId, PeerEvents>();
  /** Pairs that cannot reach each other, as `1>2`: one way. */
  readonly #cut = new Set<string>();

  /** The connections of one node. */
  of(node: NodeId): Peers {
    return {
      hasCapacity: (to) => this.#events.has(to),
      send: (to, frame) => void this.#deliver(node, to, joined(frame)),
      call: (to, request) => this.#call(node, to, request.slice()),
      isUp: (other) => other === node || (this.#events.has(other) && !this.#isPartitioned(other, node)),
    };
  }

  connect(node: NodeId, events: PeerEvents): void {
    const others = [...this.#events];
    this.#events.set(node, events);
    for (const [other, their] of others) {
      their.onConnected(node);
      events.onConnected(other);
    }
  }

  /** Asks a node of the cluster to let a newcomer in. */
  async join(newcomer: JoiningNode): ReturnType<PeerEvents["onJoin"]> {
    const [member] = [...this.#events.values()];
    return await member!.onJoin(newcomer);
  }

  /** The process of this node has ended. */
  disconnect(node: NodeId): void {
    this.#events.delete(node);
    for (const events of this.#events.values()) events.onStopped(node);
  }

  /** Nothing from `from` reaches `to` any more. */
  cut(from: NodeId, to: NodeId): void {
    this.#cut.add(`${from}>${to}`);
  }

  heal(): void {
    this.#cut.clear();
  }

  #isPartitioned(from: NodeId, to: NodeId): boolean {
    return this.#cut.has(`${from}>${to}`);
  }

  async #deliver(from: NodeId, to: NodeId, frame: Uint8Array): Promise<void> {
    await nextPartition();
    if (this.#events.has(from) && !this.#isPartitioned(from, to)) this.#events.get(to)?.onFrame(from, frame);
  }

  #call(from: NodeId, to: NodeId, request: Uint8Array): PendingCall {
    const events = this.#isPartitioned(from, to) ? undefined : this.#events.get(to);
    if (events === undefined) {
      return { result: Promise.reject(new RpcError(`Node ${to} cannot be reached`, false)), cancel: () => {} };
    }
    const pending = events.onCall(from, request);
    const answer = async (): Promise<Uint8Array> => {
      await nextPartition();
      const bytes = await pending.result;
      if (this.#events.get(to) === events && !this.#isPartitioned(to, from)) return bytes.slice();
      throw new RpcError(`Node ${to} has ended before it answered`, true);
    };
    return { result: answer(), cancel: pending.cancel };
  }
}

export function joined(slices: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(slices.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const slice of slices) {
    bytes.set(slice, at);
    at += slice.length;
  }
  return bytes;
}
