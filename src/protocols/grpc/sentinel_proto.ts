/** `proto/sentinel.proto` as data. A test verifies that the two match. */
import { many, maybe, message, one } from "./protobuf/message_type.ts";
import type { ProtoFile } from "./protobuf/proto_file.ts";

export const RECORD = message("Record", {
  key: one(1, "bytes"),
  value: one(2, "bytes"),
  offset: one(3, "int64"),
  timestamp: one(4, "int64"),
});
const ERROR = message("Error", { code: one(1, "int32"), message: one(2, "string") });

export const ACKS = { name: "ProduceRequest.Acks", values: { NONE: 0, LEADER: 1, ALL: 2 } } as const;
export const PRODUCE_REQUEST = message("ProduceRequest", {
  topic: one(1, "string"),
  partition: one(2, "int32"),
  records: many(3, RECORD),
  acks: one(4, ACKS),
});
export const PRODUCE_RESPONSE = message("ProduceResponse", {
  base_offset: one(1, "int64"),
  timestamp: one(2, "int64"),
  error: maybe(3, ERROR),
});

export const CONSUME_REQUEST = message("ConsumeRequest", {
  topic: one(1, "string"),
  partition: one(2, "int32"),
  offset: one(3, "int64"),
  max_bytes: one(4, "int32"),
});

export const METADATA_REQUEST = message("MetadataRequest", { topics: many(1, "string") });
const BROKER = message("Broker", { id: one(1, "int32"), host: one(2, "string"), port: one(3, "int32") });
const PARTITION_METADATA = message("PartitionMetadata", {
  partition_id: one(1, "int32"),
  leader: one(2, "int32"),
  replicas: many(3, "int32"),
  isr: many(4, "int32"),
  error: maybe(5, ERROR),
});
export const TOPIC_METADATA = message("TopicMetadata", {
  name: one(1, "string"),
  partitions: many(2, PARTITION_METADATA),
  error: maybe(3, ERROR),
});
export const METADATA_RESPONSE = message("MetadataResponse", {
  brokers: many(1, BROKER),
  topics: many(2, TOPIC_METADATA),
  controller_id: one(3, "int32"),
});

export const SENTINEL_FILE = {
  name: "sentinel.proto",
  package: "sentinel",
  types: [
    RECORD,
    PRODUCE_REQUEST,
    ACKS,
    PRODUCE_RESPONSE,
    CONSUME_REQUEST,
    METADATA_REQUEST,
    METADATA_RESPONSE,
    BROKER,
    TOPIC_METADATA,
    PARTITION_METADATA,
    ERROR,
  ],
  service: {
    name: "Sentinel",
    methods: {
      Produce: { request: PRODUCE_REQUEST, reply: PRODUCE_RESPONSE },
      Consume: { request: CONSUME_REQUEST, reply: RECORD, streamsReplies: true },
      FetchMetadata: { request: METADATA_REQUEST, reply: METADATA_RESPONSE },
    },
  },
} as const satisfies ProtoFile;
