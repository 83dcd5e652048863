import type { NodeId } from "../base/ids.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import type { PartitionState, TopicDescription, WholeTopic } from "./types.ts";

/** Asks the leaders of all partitions of these topics. */
export async function wholeTopics(
  broker: Pick<BrokerApi, "partitionStates">,
  topics: readonly TopicDescription[],
): Promise<readonly WholeTopic[]> {
  const states = await broker.partitionStates(topics.map(({ name }) => name));
  return topics.map((topic, at) => ({
    ...topic,
    partitions: topic.partitions.map(({ partition, leader, epoch, replicas, isr }) => {
      const { followers, ...state } = states[at]?.[partition] ?? goneState(partition);
      return { leader, epoch, replicas, isr: inSync(isr, followers), ...state };
    }),
  }));
}

/** Every node knows which replicas are up. Only the leader knows which of them keep up. */
export function inSync(up: readonly NodeId[], followers: PartitionState["followers"] = []): NodeId[] {
  return up.filter((node) => followers.every((follower) => follower.node !== node || follower.isInSync));
}

export async function wholeTopic(
  broker: Pick<BrokerApi, "partitionStates">,
  topic: TopicDescription,
): Promise<WholeTopic> {
  return (await wholeTopics(broker, [topic]))[0]!;
}

/** The topic was deleted after it was described. */
function goneState(partition: number): PartitionState {
  return { partition, start: 0, end: 0, highWatermark: 0, bytes: 0, offline: "The topic was deleted" };
}
