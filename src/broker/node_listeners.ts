import { clientAddressOf, parseAddress, PEER_PORT_OFFSET } from "../base/address.ts";
import type { NodeListeners } from "../coordinator/subscription/endpoint_connector.ts";
import type { BrokerNode } from "./broker_node.ts";

/** Lists where the nodes of the cluster listen, as far as this node knows. Push subscriptions must not connect there. */
export function nodeListeners(node: BrokerNode): NodeListeners[] {
  const { member, nodeRegistry, settings, endpoints } = node;
  const others = [...member?.view.nodes ?? [], ...member?.view.down ?? []].filter(({ id }) => id !== node.id);
  return [{ ...endpoints.advertised, id: node.id }, ...others].map(({ id, host, port, http, listeners = [] }) => {
    const peer = nodeRegistry?.find(id)?.address;
    const addresses = [
      { host, port },
      ...listeners,
      parseAddress(http?.replace(/^https?:\/\//, "") ?? ""),
      ...(peer === undefined ? [] : [peer, clientAddressOf(peer)]),
    ].filter((address) => address !== null);
    const ports = addresses.map(({ port }) => port);
    const isLocal = id === node.id;
    if (isLocal) {
      const bound = endpoints.bound?.port ?? settings.port;
      ports.push(bound, settings.httpPort, ...[...settings.listeners?.values() ?? []].map(({ port }) => port));
      if (member !== null) ports.push(bound + PEER_PORT_OFFSET);
    }
    return { isLocal, hosts: [...new Set(addresses.map(({ host }) => host))], ports };
  });
}
