/**
 * Routes RPCs around a broken link. While a peer is unreachable, this node asks the other nodes in turn to relay a probe
 * to it. The response says which partitions that peer leads, and the node that relayed it carries further RPCs.
 *
 * Raft messages are never relayed. A node of an older version rejects the probe, and is then not used as a relay.
 */
import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { isBytes } from "../../bytes/is_bytes.ts";
import type { ClusterView } from "../../cluster/cluster_view.ts";
import { type Peers, type PendingCall, RpcError } from "../../cluster/peers.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { RpcMethod } from "./forwarder.ts";
import { decodeRpcResponse, encodeRpcRequest } from "./rpc_codec.ts";

/** The result of the `relay` RPC. Its property names are part of the wire format. */
type Relayed = { readonly response: Uint8Array } | { readonly failure: string; readonly wasSent: boolean };

export class Relay implements Pick<Peers, "call"> {
  readonly #peers: Peers;
  readonly #view: ClusterView;
  readonly #clock: Clock;
  #round = 0;
  #timer: Cancel | null = null;

  constructor(peers: Peers, view: ClusterView, clock: Clock) {
    this.#peers = peers;
    this.#view = view;
    this.#clock = clock;
  }

  /** The RPCs that this node serves, by name. */
  get methods(): [string, RpcMethod][] {
    const options = { awaitsMetadata: false, allowsStaleMetadata: true };
    return [
      ["relay", { ...options, handle: (args) => this.#serve(...args as [NodeId, Uint8Array, number]) }],
      ["announcement", { ...options, handle: () => this.#view.fullState }],
    ];
  }

  start(): void {
    this.#timer = this.#clock.after(LIMITS.relayProbeMs, () => {
      this.#round += 1;
      for (const { id } of this.#view.down) void this.#probe(id);
      this.start();
    });
  }

  stop(): void {
    this.#timer?.();
  }

  call(to: NodeId, request: Uint8Array, timeoutMs: number): PendingCall {
    const via = this.#view.relayOf(to);
    return via === null ? this.#peers.call(to, request, timeoutMs) : this.#callVia(via, to, request, timeoutMs);
  }

  async #probe(node: NodeId): Promise<void> {
    const candidates = this.#view.upPeers;
    const via = this.#view.relayOf(node) ?? candidates[this.#round % candidates.length];
    if (via === undefined) return;
    const request = encodeRpcRequest({ method: "announcement", args: [], metadataOffset: 0 });
    const response = await this.#callVia(via, node, request, LIMITS.relayProbeMs).result.then(decodeRpcResponse)
      .catch(() => null);
    const announcement = response !== null && "value" in response ? response.value : null;
    // A direct announcement may be newer.
    if (isBytes(announcement) && !this.#view.isUp(node)) {
      this.#view.setRelay(node, via);
      this.#view.receive(node, announcement);
    } else this.#view.setRelay(node, null);
  }

  #callVia(via: NodeId, to: NodeId, request: Uint8Array, timeoutMs: number): PendingCall {
    const wrapped = encodeRpcRequest({ method: "relay", args: [to, request, timeoutMs], metadataOffset: 0 });
    const pending = this.#peers.call(via, wrapped, timeoutMs);
    const result = pending.result.then((bytes) => {
      const response = decodeRpcResponse(bytes);
      // The relay has rejected the request, for example because it is shutting down.
      if ("error" in response) throw new RpcError(response.error.message, false);
      const relayed = response.value as Relayed;
      if ("failure" in relayed) throw new RpcError(`${relayed.failure} (through node ${via})`, relayed.wasSent);
      return relayed.response;
    });
    return { result, cancel: () => pending.cancel() };
  }

  #serve(to: NodeId, request: Uint8Array, timeoutMs: number): { result: Promise<Relayed>; cancel(): void } {
    if (!this.#peers.isUp(to)) throw new SentinelError("not_leader", `The relay cannot reach node ${to} either`);
    const pending = this.#peers.call(to, request, timeoutMs);
    const result = pending.result.then(
      (response) => ({ response }),
      (thrown: Error) => ({ failure: thrown.message, wasSent: !(thrown instanceof RpcError) || thrown.wasSent }),
    );
    return { result, cancel: () => pending.cancel() };
  }
}
