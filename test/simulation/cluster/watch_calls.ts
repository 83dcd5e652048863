/** A call that was passed on is never passed on again. The runtime tracks which answer a new call is made for. */
import { AsyncLocalStorage } from "node:async_hooks";
import { decodeRpcRequest } from "../../../src/broker/forwarding/rpc_codec.ts";
import { ClusterMember } from "../../../src/cluster/cluster_member.ts";
import { watchedNodes } from "./watch_replicas.ts";

const answered = new AsyncLocalStorage<string>();

const { begin } = ClusterMember.prototype;
ClusterMember.prototype.begin = function (events) {
  const { peers, node } = this;
  const world = watchedNodes.get(peers)?.world;
  if (world === undefined) return begin.call(this, events);
  const call = peers.call.bind(peers);
  peers.call = (to, request, timeoutMs) => {
    const { method } = decodeRpcRequest(request);
    // Other calls may be needed for an answer: a coordinator asks the leaders of partitions.
    if (answered.getStore() === method) world.violate("passed on once", `node ${node} passes ${method} on to ${to}`);
    return call(to, request, timeoutMs);
  };
  begin.call(this, {
    ...events,
    onCall: (from, request) => answered.run(decodeRpcRequest(request).method, () => events.onCall(from, request)),
  });
};
