/** Request payload schemas (native protocol, version 1). Unknown keys are ignored, so that fields can be added. */
import { z } from "zod";
import { LIMITS } from "../../../base/limits.ts";
import {
  byteString,
  expected,
  integer,
  partitionIndex,
  partitionsCount,
  replicasCount,
  startOffset,
  text,
  timePoint,
  topicName,
  uncheckedList,
} from "./fields.ts";

export const helloRequest = z.lazy(() =>
  z.object({
    versions: z.array(integer(0, 65_535), { error: expected("a list of versions") }).max(100, {
      error: "has more than 100 entries",
    }),
    client: text.max(255, { error: "is longer than 255 characters" }),
    token: text.optional(),
  })
);

/**
 * The idempotent producer of `records`. `sequences` holds pairs of a partition and its next sequence number. Partitions
 * that are not listed start at 0.
 */
const recordsProducer = z.lazy(() =>
  z.object({
    id: integer(0, Number.MAX_SAFE_INTEGER),
    sequences: z.array(z.tuple([partitionIndex, integer(0, 2_147_483_647)]), { error: expected("a list of pairs") })
      .max(LIMITS.topicPartitionsMax, { error: `has more than ${LIMITS.topicPartitionsMax} entries` }),
  })
);

/** Exactly one of `records` and `batch` is required. `recordFromCbor` validates each item of `records`. */
export const produceRequest = z.lazy(() =>
  z.compile(z.object({
    topic: topicName,
    partition: partitionIndex.optional(),
    acks: z.enum(["all", "leader", "none"], { error: expected('"all", "leader" or "none"') }).default("all"),
    records: uncheckedList.optional(),
    batch: byteString.optional(),
    producer: recordsProducer.unwrap().optional(),
  }))
);

export const fetchRequest = z.object({
  topic: topicName,
  topicId: text.optional(),
  partition: partitionIndex,
  offset: startOffset,
  maxBytes: integer(1, LIMITS.fetchBytesMax).default(LIMITS.fetchBytesDefault),
  maxRecords: integer(1, LIMITS.fetchRecordsMax).default(LIMITS.fetchRecordsDefault),
  waitMs: integer(0, LIMITS.fetchWaitMsMax).default(0),
  minBytes: integer(0, LIMITS.fetchBytesMax).default(1),
});

/** If `partition` is omitted, the broker's partitioner derives it from the key. */
export const getByKeyRequest = z.lazy(() =>
  z.object({
    topic: topicName,
    key: byteString,
    partition: partitionIndex.optional(),
    waitMs: integer(0, LIMITS.fetchWaitMsMax).default(LIMITS.keyLookupWaitMsDefault),
  })
);

export const metadataRequest = z.lazy(() =>
  z.object({
    topics: z.array(topicName, { error: expected("a list of names") }).max(LIMITS.topicsMax, {
      error: `has more than ${LIMITS.topicsMax} names`,
    }).optional(),
  })
);

export const offsetsRequest = z.object({ topic: topicName, partition: partitionIndex, at: timePoint });

export const createTopicRequest = z.lazy(() =>
  z.object({
    topic: topicName,
    partitions: partitionsCount.optional(),
    replicas: replicasCount.optional(),
    config: z.record(z.string(), text, { error: expected("a map of settings") }).optional(),
  })
);

export const deleteTopicRequest = z.object({ topic: topicName });

/** A null value resets a config to its default. */
export const alterTopicRequest = z.lazy(() =>
  z.object({
    topic: topicName,
    partitions: partitionsCount.optional(),
    config: z.record(z.string(), text.nullable(), { error: expected("a map of settings") }).optional(),
  })
);

export const describeTopicRequest = z.object({ topic: topicName });

export const pingRequest = z.object({});

export const allocateProducerIdRequest = z.object({});

export type HelloRequest = z.output<typeof helloRequest>;
export type ProduceRequest = z.output<typeof produceRequest>;
export type FetchRequestMessage = z.output<typeof fetchRequest>;
export type GetByKeyRequest = z.output<typeof getByKeyRequest>;
export type MetadataRequest = z.output<typeof metadataRequest>;
export type OffsetsRequest = z.output<typeof offsetsRequest>;
export type CreateTopicRequest = z.output<typeof createTopicRequest>;
export type DeleteTopicRequest = z.output<typeof deleteTopicRequest>;
export type AlterTopicRequest = z.output<typeof alterTopicRequest>;
export type DescribeTopicRequest = z.output<typeof describeTopicRequest>;
