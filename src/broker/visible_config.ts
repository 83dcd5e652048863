/** Describing a topic needs only Describe, but as in Kafka, a client must have DescribeConfigs to see its config. */
import type { TopicDescription } from "../partitions/types.ts";
import type { BrokerApi } from "./broker_api.ts";

export function mayDescribeConfig(broker: BrokerApi, topic: string): boolean {
  return broker.security.allowed(["describe_configs"], "topic", topic).length > 0;
}

/** Returns the description to send to the client of `broker`. Its config is empty if the client may not see it. */
export function withVisibleConfig<Topic extends TopicDescription>(broker: BrokerApi, topic: Topic): Topic {
  return mayDescribeConfig(broker, topic.name) ? topic : { ...topic, config: {} };
}
