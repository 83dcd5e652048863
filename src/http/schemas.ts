/**
 * Request and response schemas. They validate input, define the TypeScript types and generate `/openapi.json`.
 *
 * For speed, the records of a produce request are validated by `records/record_encoding.ts` instead, because running a
 * schema over 1,000 records costs more than storing them. `recordSchema` only documents them.
 */
import { z } from "zod";
import { LIMITS } from "../base/limits.ts";
import { COLLECTORS } from "../metrics/render_metrics.ts";

const OFFSET_TEXT = /^(0|[1-9][0-9]{0,15})$/;

/** A decimal integer in a string: digits only, with no sign, exponent, whitespace or leading zero. */
export function integerText(min: number, max: number) {
  return z.string().regex(OFFSET_TEXT, "must be a non-negative integer").transform(Number).pipe(
    z.number().int().min(min).max(max),
  );
}

const offsetText = integerText(0, Number.MAX_SAFE_INTEGER);
export const partitionText = integerText(0, LIMITS.topicPartitionsMax - 1);

const COLLECT = new RegExp(`^(${COLLECTORS.join("|")})(,(${COLLECTORS.join("|")}))*$`);

/** Kafka's rule (Topic.java). */
export const TOPIC_NAME = /^(?!\.{1,2}$)[a-zA-Z0-9._-]{1,249}$/;
export const topicNameSchema = z.string().regex(TOPIC_NAME, "must match [a-zA-Z0-9._-]{1,249}");
export const partitionPathSchema = partitionText;

const offset = z.number().int().min(0);
const partition = z.number().int().min(0);
const headerValue = z.lazy(() => z.union([z.string(), z.null(), z.strictObject({ b64: z.base64() })]));

const jsonValueSchema = z.lazy(() => z.json().meta({ id: "JsonValue" }));

const DEDUP_ID = "Up to 1 KiB. Within the topic's dedup.window.ms, only the first record with this id is stored";

/** A record in a produce request. */
export const recordSchema = z.lazy(() =>
  z.strictObject({
    key: z.string().nullable().optional(),
    keyB64: z.base64().optional(),
    value: jsonValueSchema.optional().describe(
      "A string is stored as UTF-8, null is a tombstone, and any other value is stored as compact JSON",
    ),
    valueB64: z.base64().optional().describe("A binary value in base64. Use instead of value"),
    headers: z.array(z.tuple([z.string(), headerValue])).optional(),
    timestamp: offset.optional().describe("Unix time in milliseconds"),
    partition: partition.optional(),
    dedupId: z.string().min(1).optional().describe(DEDUP_ID),
    delayMs: offset.optional().describe("Append the record after this many milliseconds, at most 366 days"),
    deliverAt: offset.optional().describe("Append the record at this Unix time in milliseconds"),
    offset: offset.optional().describe("No effect. Accepted so that a consumed record can be produced again"),
    topic: z.string().optional().describe("No effect, like offset"),
  }).meta({ id: "Record" })
);

/** Validates only the envelope, not the records in it. */
export const produceEnvelopeSchema = z.strictObject({ records: z.array(z.unknown()) });
export const produceBodySchema = z.lazy(() =>
  z.union([
    z.strictObject({ records: z.array(recordSchema).min(1) }),
    z.array(recordSchema).min(1),
    recordSchema,
  ])
);

export const PRODUCE_DEFAULTS = { acks: "all", values: "false" } as const;
const appendQuerySchema = z.lazy(() =>
  z.strictObject({
    acks: z.enum(["all", "leader", "none"]).default(PRODUCE_DEFAULTS.acks),
    partition: partitionText.optional().describe("The partition for records that do not specify one"),
  })
);
export const produceQuerySchema = z.lazy(() =>
  appendQuerySchema.unwrap().extend({
    values: z.enum(["true", "false"]).default(PRODUCE_DEFAULTS.values).describe(
      "Treat the body as plain values, one per record: an array, NDJSON lines, or a single value",
    ),
  })
);
export const rawQuerySchema = z.lazy(() =>
  appendQuerySchema.unwrap().extend({
    key: z.string().optional(),
    dedupId: z.string().optional().describe(DEDUP_ID),
    headers: z.string().optional().describe(
      "Comma-separated names of request headers to store as record headers",
    ),
  })
);

export const durabilitySchema = z.enum(["memory", "os", "interval", "fsync", "quorum-fsync"]);
const recordResultSchema = z.lazy(() =>
  z.object({
    partition,
    offset,
    duplicate: z.literal(true).optional().describe("The record with this dedupId was stored earlier, at this offset"),
  })
);
const scheduledResultSchema = z.lazy(() =>
  z.object({
    scheduledId: z.string().describe("Cancels the record until it is due"),
    deliverAt: offset.describe("The due time, in Unix milliseconds"),
    duplicate: z.literal(true).optional().describe("A record with this dedupId was scheduled earlier, with this id"),
  })
);
export const produceResponseSchema = z.lazy(() =>
  z.object({
    acks: z.array(z.object({ partition, first: offset, count: z.number().int() })),
    offsets: z.array(z.tuple([partition, offset])).describe(
      "Partition and offset of each record, in request order",
    ),
    results: z.array(recordResultSchema).optional().describe("One per record. Present if any record has a dedupId"),
    durability: durabilitySchema,
  })
);

export const produceRecordsResponseSchema = z.lazy(() =>
  z.union([
    produceResponseSchema,
    z.object({ results: z.array(z.union([recordResultSchema, scheduledResultSchema])) })
      .describe("The response if any record has delayMs or deliverAt"),
  ])
);

export const problemSchema = z.lazy(() =>
  z.looseObject({
    type: z.string(),
    title: z.string(),
    status: z.number().int(),
    detail: z.string(),
    instance: z.string().describe("The request id"),
    code: z.string(),
    kafkaError: z.number().int().optional(),
    retryable: z.boolean(),
    errors: z.array(z.object({ pointer: z.string(), detail: z.string() })).optional(),
  }).meta({ id: "Problem" })
);

export const partialResponseSchema = z.lazy(() =>
  z.object({
    results: z.array(z.union([recordResultSchema, scheduledResultSchema, z.object({ problem: problemSchema })])),
  })
);

const startText = z.string().regex(
  /^(earliest|latest|@?(0|[1-9][0-9]{0,15}))$/,
  "must be earliest, latest, an offset, or @ followed by a timestamp",
);

const readQueryShape = {
  from: startText.optional().describe("earliest (default), latest, an offset, or @ and a Unix time in milliseconds"),
  cursor: z.string().optional().describe("The cursor returned by a previous read. Takes precedence over from"),
  limit: integerText(1, LIMITS.httpReadRecordsMax).optional(),
  maxBytes: integerText(1, LIMITS.fetchBytesMax).default(LIMITS.fetchBytesDefault),
  wait: integerText(0, LIMITS.httpWaitSecondsMax).optional().describe(
    "Seconds to wait if no record is available. For a stream, the idle timeout, which is unlimited by default",
  ),
  isolation: z.enum(["committed"]).default("committed").describe(
    "Records of open and aborted transactions are never returned. Only Kafka clients can read them",
  ),
  clamp: z.enum(["true", "false"]).default("false").describe(
    "If the offset is out of range, read from the nearest valid offset",
  ),
  cursors: z.enum(["true", "false"]).default("false").describe(
    "In NDJSON and CBOR streams, send an object with the cursor after each page and with each ping",
  ),
  peek: z.enum(["true", "false"]).default("false").describe("Do not count this read as consumption"),
  topicId: z.string().optional().describe("Reject the read if the topic has a different id (it was recreated)"),
};
export const readAllQuerySchema = z.strictObject(readQueryShape);
export const readPartitionQuerySchema = z.lazy(() =>
  z.strictObject({
    ...readQueryShape,
    to: offsetText.optional().describe("End offset, exclusive"),
  })
);

export const SCHEDULED_ID = /^[0-9]{1,15}$/;
export const scheduledQuerySchema = z.lazy(() =>
  z.strictObject({
    after: z.string().regex(SCHEDULED_ID).optional().describe("The `next` of the previous page"),
    limit: integerText(1, LIMITS.scheduleRoundRecords).optional(),
  })
);
export const scheduledListSchema = z.lazy(() =>
  z.object({
    total: z.number().int().describe("The number of pending records of the topic"),
    records: z.array(z.looseObject({ scheduledId: z.string(), deliverAt: offset, partition: partition.optional() }))
      .describe("In the order in which they were scheduled. Keys, values and headers are encoded as in a read"),
    next: z.string().optional(),
  })
);

export const lookUpQuerySchema = z.lazy(() =>
  z.strictObject({
    keyEncoding: z.enum(["text", "base64url"]).default("text").describe(
      "Encoding of the key in the path: percent-encoded UTF-8, or unpadded base64url for binary keys",
    ),
    partition: partitionText.optional().describe(
      "Defaults to the partition that the broker's partitioner assigns to the key",
    ),
    wait: integerText(0, LIMITS.httpWaitSecondsMax).optional().describe(
      `Seconds to wait for the key index to reach the high watermark (default ${
        LIMITS.keyLookupWaitMsDefault / 1_000
      })`,
    ),
  })
);

/** A record in a read response. */
export const storedRecordSchema = z.lazy(() =>
  z.object({
    partition,
    offset,
    timestamp: z.number().int(),
    key: z.string().optional(),
    keyB64: z.base64().optional(),
    value: z.string().nullable().optional(),
    valueB64: z.base64().optional(),
    headers: z.array(z.tuple([z.string(), headerValue])),
  }).meta({ id: "StoredRecord" })
);

export const partitionPageSchema = z.lazy(() =>
  z.object({
    records: z.array(storedRecordSchema),
    cursor: z.string(),
    next: offset,
    tail: offset.optional().describe("The high watermark. Responses with an ETag send it in the Log-Tail header"),
  })
);
export const allPartitionsPageSchema = z.lazy(() =>
  z.object({
    records: z.array(storedRecordSchema),
    cursor: z.string(),
    tails: z.record(z.string(), offset),
    problems: z.array(problemSchema).optional().describe("Errors for partitions that could not be read"),
  })
);

export const pageQuerySchema = z.lazy(() =>
  z.strictObject({
    limit: integerText(1, LIMITS.httpPageTopicsMax).default(LIMITS.httpPageTopicsMax),
    pageToken: z.string().optional(),
  })
);
export const topicListSchema = z.lazy(() =>
  z.object({
    topics: z.array(z.object({
      name: z.string(),
      topicId: z.string(),
      partitions: z.number().int(),
      records: z.number().int().describe(
        "Number of offsets from the log start to the high watermark, including those removed by compaction",
      ),
      bytes: z.number().int(),
      end: offset.describe("Sum of the high watermarks. Increases by one for each record written"),
      unhealthy: z.number().int().describe("Number of offline, corrupt or under-replicated partitions"),
      underReplicated: z.number().int().describe("Number of partitions that are only under-replicated"),
    })),
    nextPageToken: z.string().optional(),
  })
);

export const createTopicBodySchema = z.lazy(() =>
  z.strictObject({
    partitions: z.number().int().optional(),
    replicas: z.number().int().optional(),
    config: z.record(z.string(), z.string()).optional(),
  })
);
export const alterTopicBodySchema = z.lazy(() =>
  z.strictObject({
    partitions: z.number().int().optional(),
    config: z.record(z.string(), z.string().nullable()).optional().describe(
      "A null value resets the key to its default",
    ),
  })
);
export const topicSchema = z.lazy(() =>
  z.object({
    name: z.string(),
    topicId: z.string(),
    config: z.record(z.string(), z.string()).describe("Empty unless the caller has DescribeConfigs on the topic"),
    partitions: z.array(z.object({
      partition,
      leader: z.number().int(),
      epoch: z.number().int(),
      replicas: z.array(z.number().int()),
      isr: z.array(z.number().int()),
      start: offset,
      end: offset,
      highWatermark: offset,
      lastStable: offset.optional().describe("Present while a transaction is open: reads end at this offset"),
      bytes: z.number().int(),
      offline: z.string().optional(),
      corruption: z.string().optional().describe("Corruption found by the scrubber. Intact data is still served"),
    })),
  }).meta({ id: "Topic" })
);

export const topicConfigSchema = z.lazy(() =>
  z.object({
    settings: z.array(z.object({
      name: z.string(),
      value: z.string().nullable(),
      source: z.enum(["topic", "static-broker", "default"]).describe("Where the value comes from"),
      documentation: z.string(),
    })),
  })
);

const nodeListSchema = z.lazy(() =>
  z.array(z.object({
    id: z.number().int(),
    host: z.string(),
    port: z.number().int(),
    http: z.string().nullable(),
    rack: z.string().optional().describe("The node's --rack, if it has one"),
  }))
);

export const clusterSchema = z.lazy(() =>
  z.object({
    clusterId: z.string(),
    controller: z.number().int(),
    nodes: nodeListSchema.describe("Reachable nodes, starting with the node that served this request"),
    down: nodeListSchema.describe("Nodes that the serving node cannot reach"),
    leaders: z.array(
      z.object({ topic: z.string(), leaders: z.array(z.number().int()).describe("Indexed by partition") }),
    ),
    nextPageToken: z.string().optional(),
  })
);

export const homeSchema = z.lazy(() =>
  z.object({
    http: z.string(),
    kafka: z.string().describe("host:port for the Kafka and native protocols"),
    topics: topicListSchema.unwrap().shape.topics,
    topicCount: z.number().int().describe("Total number of topics. The topics list may be truncated"),
  })
);
export const metricsQuerySchema = z.lazy(() =>
  z.strictObject({
    collect: z.string().regex(COLLECT, `must be a comma-separated list of ${COLLECTORS.join(", ")}`).optional()
      .describe(
        `Comma-separated collectors to include: ${COLLECTORS.join(", ")}`,
      ),
  })
);
export const limitsSchema = z.record(z.string(), z.number().int());
export const statusSchema = z.object({ status: z.literal("ok") });
export const noQuerySchema = z.strictObject({});
