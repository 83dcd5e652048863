import type { NodeDescription } from "../../partitions/types.ts";
import type { KafkaServices } from "./handler.ts";

/** The nodes that are up, as the clients of a listener reach them. Those without such a listener are left out, as in Kafka. */
export function reachableNodes(
  { broker, listener = null }: Pick<KafkaServices, "broker" | "listener">,
): readonly NodeDescription[] {
  const { nodes } = broker.describeCluster();
  if (listener === null) return nodes;
  return nodes.flatMap((node) => {
    const address = node.listeners?.find(({ name }) => name === listener);
    return address === undefined ? [] : [{ ...node, host: address.host, port: address.port }];
  });
}
