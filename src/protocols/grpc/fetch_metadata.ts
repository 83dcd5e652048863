import { asSentinelError, ERRORS, type SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import { grpcMethod } from "./grpc_method.ts";
import type { MessageInput } from "./protobuf/message_type.ts";
import { SENTINEL_FILE, type TOPIC_METADATA } from "./sentinel_proto.ts";

/** The Kafka error code for errors that have no Kafka equivalent. */
const UNKNOWN_SERVER_ERROR = -1;

/** Returns the brokers and the requested topics, or all topics. A topic that cannot be described carries an error. */
export const fetchMetadata = grpcMethod(
  SENTINEL_FILE.service.methods.FetchMetadata,
  async (request, { broker, cost }, reply) => {
    // Each name can be quoted twice in its error.
    cost.add(request.topics.reduce((sum, name) => sum + LIMITS.requestItemBytes + 6 * name.length, 0));
    const names = request.topics.length === 0 ? broker.topicNames() : [...new Set(request.topics)].sort();
    await broker.refreshIfUnknown(names);
    const cluster = broker.describeCluster();
    await reply({
      brokers: cluster.nodes.map(({ id, host, port }) => ({ id, host, port })),
      controller_id: cluster.controller,
      topics: names.map((name) => topicMetadata(broker, name)),
    });
  },
);

function topicMetadata(broker: BrokerApi, name: string): MessageInput<(typeof TOPIC_METADATA)["fields"]> {
  try {
    const topic = broker.describeTopic(name);
    if (topic === null) return { name, error: errorOf("unknown_topic", `topic ${name} not found`) };
    const partitions = topic.partitions.map(({ partition, leader, replicas, isr, offline }) => ({
      partition_id: partition,
      leader: leader ?? -1,
      replicas,
      isr,
      ...(offline === undefined || replicas.length > 1 ? {} : { error: errorOf("storage_error", offline) }),
      ...(leader === null ? { error: errorOf("not_leader", "no leader is known") } : {}),
    }));
    return { name, partitions };
  } catch (thrown) {
    // An authorization error fails only this topic.
    const error = asSentinelError(thrown);
    return { name, error: errorOf(error.code, error.message) };
  }
}

function errorOf(code: SentinelError["code"], message: string): { code: number; message: string } {
  return { code: ERRORS[code].kafkaError ?? UNKNOWN_SERVER_ERROR, message };
}
