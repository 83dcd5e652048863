/** DescribeLogDirs (API 35). Returns the data directory, the size of each partition in it, and its disk capacity. */
import type { NodeId } from "../../../base/ids.ts";
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  describeLogDirsApi,
  type DescribeLogDirsRequest,
  type DescribeLogDirsResponse,
} from "../wire/messages/describe_log_dirs.ts";

type TopicResult = DescribeLogDirsResponse["results"][number]["topics"][number];

export const describeLogDirsHandler = defineHandler(describeLogDirsApi, {
  async handle({ topics }, { broker, nodeId }) {
    const { path, totalBytes, usableBytes } = await broker.describeLogDirectory();
    const result = {
      errorCode: KAFKA_ERRORS.NONE,
      logDir: path,
      topics: topicsOf(topics, broker, nodeId),
      totalBytes: totalBytes ?? -1,
      usableBytes: usableBytes ?? -1,
    };
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE, results: [result] };
  },
  fail: (_request, { errorCode }) => ({ throttleTimeMs: 0, errorCode, results: [] }),
});

/** Null `requested` selects all partitions. As in Kafka, unknown partitions are omitted. */
function topicsOf(requested: DescribeLogDirsRequest["topics"], broker: BrokerApi, nodeId: NodeId): TopicResult[] {
  const wanted = new Map<string, Set<number> | null>();
  if (requested === null) { for (const name of broker.topicNames()) wanted.set(name, null); }
  for (const { topic, partitions } of requested ?? []) {
    wanted.set(topic, new Set([...wanted.get(topic) ?? [], ...partitions]));
  }
  const results: TopicResult[] = [];
  for (const [name, indexes] of wanted) {
    const mayDescribe = broker.access.allowed(["describe"], "topic", name).length > 0;
    const placed = mayDescribe ? broker.describeTopic(name)?.partitions : undefined;
    const partitions = (mayDescribe ? broker.ownPartitions(name) : [])
      .filter(({ partition }) => placed?.[partition]?.replicas.includes(nodeId))
      // The size of an offline replica is unknown.
      .filter(({ partition, offline }) => (indexes?.has(partition) ?? true) && offline === undefined)
      .map(({ partition, bytes }) => ({
        partitionIndex: partition,
        partitionSize: bytes,
        offsetLag: 0,
        isFutureKey: false,
      }));
    if (partitions.length > 0) results.push({ name, partitions });
  }
  return results;
}
