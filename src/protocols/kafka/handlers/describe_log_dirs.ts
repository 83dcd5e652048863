/** DescribeLogDirs (API 35). Returns the data directory, the size of each partition in it, and its disk capacity. */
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
  async handle({ topics }, { broker }) {
    const { path, totalBytes, usableBytes } = await broker.describeLogDirectory();
    const result = {
      errorCode: KAFKA_ERRORS.NONE,
      logDir: path,
      topics: topicsOf(topics, broker),
      totalBytes: totalBytes ?? -1,
      usableBytes: usableBytes ?? -1,
    };
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE, results: [result] };
  },
  fail: (_request, { errorCode }) => ({ throttleTimeMs: 0, errorCode, results: [] }),
});

/** Null selects every partition. As in Kafka, unknown partitions are omitted. */
function topicsOf(requested: DescribeLogDirsRequest["topics"], broker: BrokerApi): TopicResult[] {
  const wanted = new Map<string, Set<number>>();
  for (const { topic, partitions } of requested ?? []) {
    const indexes = wanted.get(topic) ?? new Set();
    for (const partition of partitions) indexes.add(partition);
    wanted.set(topic, indexes);
  }
  const topics: TopicResult[] = [];
  for (const [name, replicas] of broker.describeLocalReplicas(requested === null ? null : [...wanted.keys()])) {
    const partitions = replicas
      // The size of an offline replica is unknown.
      .filter(({ partition, offline }) => (wanted.get(name)?.has(partition) ?? true) && offline === undefined)
      .map(({ partition, bytes }) => ({
        partitionIndex: partition,
        partitionSize: bytes,
        offsetLag: 0,
        isFutureKey: false,
      }));
    if (partitions.length > 0) topics.push({ name, partitions });
  }
  return topics;
}
