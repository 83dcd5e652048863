/**
 * Checks that a forwarded request is never forwarded again. `AsyncLocalStorage` tracks the RPC on whose behalf a node
 * sends a new one.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { decodeRpcRequest } from "../../../src/broker/forwarding/rpc_codec.ts";
import { ClusterMember } from "../../../src/cluster/cluster_member.ts";
import { watchedNodes } from "./watch_replicas.ts";

const currentMethod = new AsyncLocalStorage<string>();

const { begin } = ClusterMember.prototype;
ClusterMember.prototype.begin = function (events) {
  const { peers, node } = this;
  const world = watchedNodes.get(peers)?.world;
  if (world === undefined) return begin.call(this, events);
  const call = peers.call.bind(peers);
  peers.call = (to, request, timeoutMs) => {
    const { method } = decodeRpcRequest(request);
    // Handling an RPC may require other RPCs. For example, a coordinator queries partition leaders.
    if (currentMethod.getStore() === method) {
      world.violate("forwarded once", `node ${node} forwarded ${method} on to ${to}`);
    }
    return call(to, request, timeoutMs);
  };
  begin.call(this, {
    ...events,
    onCall: (from, request) => currentMethod.run(decodeRpcRequest(request).method, () => events.onCall(from, request)),
  });
};
