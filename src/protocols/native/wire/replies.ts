/**
 * Reply payload schemas (native protocol, version 1). Unknown keys are ignored, so that newer brokers can add fields.
 */
import { z } from "zod";
import { LIMITS } from "../../../base/limits.ts";
import { expected, integer, text, uncheckedList } from "./fields.ts";

const count = integer(0, Number.MAX_SAFE_INTEGER);
const int32 = integer(-2_147_483_648, 2_147_483_647);
const nodeIds = z.array(int32, { error: expected("a list of node ids") });

export const helloReply = z.lazy(() =>
  z.object({
    version: count,
    broker: text,
    nodeId: int32,
    /** Empty while the client still has to authenticate. */
    clusterId: text,
    /** Whether the client must authenticate before sending other requests. */
    authRequired: z.boolean().default(false),
    limits: z.object({ frameBytesMax: count, recordsMax: count }),
  })
);

/** The reply is empty for acks "none". */
export const produceReply = z.lazy(() =>
  z.object({
    acks: z.array(z.object({ partition: int32, first: count, count })).default([]),
    durability: z.enum(["memory", "os", "interval", "fsync", "quorum-fsync"]).optional(),
  })
);

/** Each item of `records` is a CBOR record map with an `offset`. Decode it with `storedRecordFromCbor`. */
export const fetchReply = z.lazy(() =>
  z.object({
    records: uncheckedList,
    next: count,
    topicId: text.optional(),
    highWatermark: count,
    logStart: count,
  })
);

/** `record` is encoded as in a fetch reply. It is null if no record below `highWatermark` has the key. */
export const getByKeyReply = z.object({ partition: int32, highWatermark: count, record: z.unknown() });

const partitionMetadata = z.object({ partition: int32, leader: int32, epoch: int32, replicas: nodeIds, isr: nodeIds });

const brokers = z.lazy(() =>
  z.array(z.object({ id: int32, host: text, port: int32, http: text.nullable(), rack: text.optional() }))
);

export const metadataReply = z.lazy(() =>
  z.object({
    clusterId: text,
    controller: int32,
    brokers,
    /** Nodes that the responding node cannot reach. */
    down: brokers.default([]),
    topics: z.array(z.object({ name: text, partitions: z.array(partitionMetadata), error: text.optional() })),
  })
);

export const offsetsReply = z.object({ offset: count, timestamp: integer(-1, Number.MAX_SAFE_INTEGER) });

export const createTopicReply = z.object({ name: text, partitions: count });

export const describeTopicReply = z.lazy(() =>
  z.object({
    name: text,
    topicId: text,
    config: z.record(z.string(), text),
    partitions: z.array(
      partitionMetadata.extend({
        start: count,
        end: count,
        highWatermark: count,
        /** Present while a transaction is open. */
        lastStable: count.optional(),
        bytes: count,
        offline: text.optional(),
        corruption: text.optional(),
      }),
    ),
  })
);

export const allocateProducerIdReply = z.object({ producerId: count });

export const emptyReply = z.object({});

export const errorReply = z.lazy(() =>
  z.object({
    code: text,
    message: text,
    kafkaError: int32.nullable(),
    retryable: z.boolean(),
    errors: z.array(z.object({ pointer: text, detail: text })).optional(),
    details: z.record(z.string(), z.union([z.number(), z.string()])).optional(),
  })
);

export type HelloReply = z.output<typeof helloReply>;
/** The reply as sent, in which fields that have their default value may be omitted. */
export type HelloReplyInput = z.input<typeof helloReply>;
export type ProduceReply = z.output<typeof produceReply>;
export type FetchReply = z.output<typeof fetchReply>;
export type GetByKeyReply = z.output<typeof getByKeyReply>;
export type MetadataReply = z.output<typeof metadataReply>;
export type TopicMetadata = MetadataReply["topics"][number];
export type OffsetsReply = z.output<typeof offsetsReply>;
export type CreateTopicReply = z.output<typeof createTopicReply>;
export type DescribeTopicReply = z.output<typeof describeTopicReply>;
export type AllocateProducerIdReply = z.output<typeof allocateProducerIdReply>;
export type ErrorReply = z.output<typeof errorReply>;

/** The limits that `hello` advertises. */
export const HELLO_LIMITS: HelloReply["limits"] = {
  frameBytesMax: LIMITS.frameBytesMax,
  recordsMax: LIMITS.produceRecordsMax,
};
