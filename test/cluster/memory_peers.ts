/**
 * In-memory connections between brokers. Frames arrive in a later event-loop tick and are not lost while both nodes are
 * up.
 */
import { setImmediate as nextTick } from "node:timers/promises";
import { FEATURE_LEVEL_MAX } from "../../src/base/feature_level.ts";
import type { NodeId } from "../../src/base/ids.ts";
import { type JoiningNode, type PeerEvents, type Peers, type PendingCall, RpcError } from "../../src/cluster/peers.ts";

export class MemoryPeers {
  readonly #events = new Map<NodeId, PeerEvents>();
  /** Blocked links, one direction each, as `1>2`. */
  readonly #blocked = new Set<string>();

  /** Returns the `Peers` of one node. */
  of(node: NodeId): Peers {
    return {
      hasCapacity: (to) => this.#events.has(to),
      send: (to, frame) => void this.#deliver(node, to, joined(frame)),
      call: (to, request) => this.#call(node, to, request.slice()),
      featureLevelOf: (other) => this.#events.has(other) ? FEATURE_LEVEL_MAX : null,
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

  /** Sends a join request to a node of the cluster. */
  async join(joiningNode: JoiningNode): ReturnType<PeerEvents["onJoin"]> {
    const [member] = [...this.#events.values()];
    return await member!.onJoin({ featureLevel: FEATURE_LEVEL_MAX, ...joiningNode });
  }

  /** Simulates the exit of the node's process. */
  disconnect(node: NodeId): void {
    this.#events.delete(node);
    for (const events of this.#events.values()) events.onStopped(node);
  }

  /** Drops all traffic from `from` to `to` until `heal`. */
  cut(from: NodeId, to: NodeId): void {
    this.#blocked.add(`${from}>${to}`);
  }

  heal(): void {
    this.#blocked.clear();
  }

  #isPartitioned(from: NodeId, to: NodeId): boolean {
    return this.#blocked.has(`${from}>${to}`);
  }

  async #deliver(from: NodeId, to: NodeId, frame: Uint8Array): Promise<void> {
    await nextTick();
    if (this.#events.has(from) && !this.#isPartitioned(from, to)) this.#events.get(to)?.onFrame(from, frame);
  }

  #call(from: NodeId, to: NodeId, request: Uint8Array): PendingCall {
    const events = this.#isPartitioned(from, to) ? undefined : this.#events.get(to);
    if (events === undefined) {
      return { result: Promise.reject(new RpcError(`Node ${to} is unreachable`, false)), cancel: () => {} };
    }
    const pending = events.onCall(from, request);
    const response = async (): Promise<Uint8Array> => {
      await nextTick();
      const bytes = await pending.result;
      if (this.#events.get(to) === events && !this.#isPartitioned(to, from)) return bytes.slice();
      throw new RpcError(`Node ${to} stopped before it responded`, true);
    };
    return { result: response(), cancel: pending.cancel };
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
