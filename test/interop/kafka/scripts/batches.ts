/**
 * Produces batches whose records contradict the batch header or violate the topic's config, then checks what was
 * stored.
 */
import { nodeCompression } from "../../../../adapters/node/compression.ts";
import { crc32c } from "../../../../src/bytes/crc32c.ts";
import type { Codec } from "../../../../src/platform/compression.ts";
import { buildRecordBatch } from "../../../../src/records/build_batch.ts";
import { compressBatch } from "../../../../src/records/compressed_batch.ts";
import { RecordBatch } from "../../../../src/records/record_batch.ts";
import type { Message } from "../message_definitions.ts";
import type { Script, Step } from "../step.ts";

const PRODUCE = 0;
const FETCH = 1;
const LIST_OFFSETS = 2;
const CREATE_TOPICS = 19;
const DESCRIBE_LOG_DIRS = 35;
/** The first Produce version that identifies topics by id. */
const PRODUCE_BY_ID = 13;
const CODECS = ["none", "gzip", "snappy", "lz4", "zstd"] as const;
/** A record timestamp that a topic with the `BEFORE_MS` limit accepts for the duration of the comparison. */
const NOW_MS = Date.now();
const BEFORE_MS = 3_600_000;
const HEADER_BYTES = 61;

const TOPICS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "batches": { "retention.ms": "-1" },
  "batches-compacted": { "cleanup.policy": "compact" },
  "batches-timed": { "message.timestamp.before.max.ms": String(BEFORE_MS) },
};

const text = (value: string): Uint8Array => Buffer.from(value);

async function compressed(batch: RecordBatch, codec: Codec | "none"): Promise<RecordBatch> {
  return codec === "none" ? batch : await compressBatch(batch, codec, nodeCompression);
}

/** Returns a hex-encoded batch of records with the given keys and timestamps. */
async function batchOf(
  records: readonly (readonly [key: string | null, timestamp: number])[],
  codec: Codec | "none" = "none",
): Promise<string> {
  const inputs = records.map(([key, timestamp], at) => ({
    key: key === null ? null : text(key),
    value: text(`value ${at} `.repeat(9)),
    headers: [],
    timestamp,
  }));
  return hexOf((await compressed(buildRecordBatch(inputs, { nowMs: NOW_MS }), codec)).bytes);
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

/** Applies `change` to a batch, then recomputes its length and checksum. */
function changed(batch: string, change: (bytes: Buffer) => Buffer | void): string {
  const before = Buffer.from(batch, "hex");
  const bytes = change(before) ?? before;
  bytes.writeInt32BE(bytes.length - 12, 8);
  bytes.writeUInt32BE(crc32c(bytes, 21), 17);
  return hexOf(bytes);
}

function withRecordCount(batch: string, count: number): string {
  return changed(batch, (bytes) => {
    bytes.writeInt32BE(count - 1, 23);
    bytes.writeInt32BE(count, 57);
  });
}

const produce = (topic: string, records: string): Step["request"] => ({ version, recall }) => ({
  Acks: -1,
  TimeoutMs: 10_000,
  TopicData: [{
    ...(version >= PRODUCE_BY_ID ? { TopicId: recall(topic) } : { Name: topic }),
    PartitionData: [{ Index: 0, Records: records }],
  }],
});

/** zstd requires Produce version 7. */
const versionsOf = (codec: Codec | "none") => (version: number): boolean => version >= (codec === "zstd" ? 7 : 3);

async function stepsOf(codec: Codec | "none"): Promise<Step[]> {
  const good = await batchOf(Array.from({ length: 20 }, () => ["key", NOW_MS] as const), codec);
  const keyless = await batchOf([["a", NOW_MS], [null, NOW_MS], ["b", NOW_MS], [null, NOW_MS]], codec);
  const old = NOW_MS - 2 * BEFORE_MS;
  const outOfRange = await batchOf([["a", old], ["b", NOW_MS], ["c", old], ["d", NOW_MS + 24 * BEFORE_MS]], codec);
  const both = await batchOf([[null, NOW_MS], ["b", NOW_MS + 24 * BEFORE_MS], ["c", NOW_MS]], codec);
  const bad: readonly (readonly [string, string, string])[] = [
    ["that are truncated", "batches", changed(good, (bytes) => bytes.subarray(0, -12))],
    ["filled with garbage", "batches", changed(good, (bytes) => void bytes.fill(0x41, HEADER_BYTES))],
    ["with an overstated count", "batches", withRecordCount(good, 40)],
    ["with an understated count", "batches", withRecordCount(good, 10)],
    ["without keys", "batches-compacted", keyless],
    ["without keys or with invalid timestamps", "batches-compacted", both],
    ["with invalid timestamps", "batches-timed", outOfRange],
  ];
  const wrongMaxTimestamp = changed(await batchOf([["old", 1_000], ["new", NOW_MS]], codec), (bytes) => {
    bytes.writeBigInt64BE(codec === "gzip" ? 1_000n : -1n, 35);
  });
  return [
    ...bad.map(([what, topic, records]): Step => ({
      name: `produce ${codec} records ${what}`,
      api: PRODUCE,
      versions: versionsOf(codec),
      request: produce(topic, records),
    })),
    {
      name: `produce ${codec} records with a wrong max timestamp in the header`,
      api: PRODUCE,
      versions: (version) => version === 9,
      request: produce("batches", wrongMaxTimestamp),
    },
  ];
}

export const batchesScript: Script = {
  name: "batches",
  steps: [
    {
      name: "batches: create topics",
      api: CREATE_TOPICS,
      versions: (version) => version === 7,
      request: {
        Topics: Object.entries(TOPICS).map(([name, settings]) => ({
          Name: name,
          NumPartitions: 1,
          ReplicationFactor: 1,
          Configs: Object.entries(settings).map(([Name, Value]) => ({ Name, Value })),
        })),
        timeoutMs: 10_000,
      },
      keep: (response) =>
        Object.fromEntries(
          (response["Topics"] as readonly Message[]).map(({ Name, TopicId }) => [Name as string, TopicId as string]),
        ),
    },
    {
      name: "batches: wait for partitions",
      api: DESCRIBE_LOG_DIRS,
      versions: (version) => version === 1,
      request: { Topics: Object.keys(TOPICS).map((name) => ({ Topic: name, Partitions: [0] })) },
      isSettled: (response) =>
        JSON.stringify(response).split('"PartitionIndex"').length - 1 === Object.keys(TOPICS).length,
    },
    ...(await Promise.all(CODECS.map(stepsOf))).flat(),
    {
      name: "fetch records produced with a wrong max timestamp",
      api: FETCH,
      isRead: true,
      versions: (version) => version === 12,
      request: {
        MaxWaitMs: 0,
        MinBytes: 0,
        MaxBytes: 1_000_000,
        SessionId: 0,
        SessionEpoch: -1,
        Topics: [{ Topic: "batches", Partitions: [{ Partition: 0, FetchOffset: 0, PartitionMaxBytes: 1_000_000 }] }],
      },
    },
    {
      name: "list offsets of records produced with a wrong max timestamp",
      api: LIST_OFFSETS,
      isRead: true,
      versions: (version) => version >= 1,
      request: {
        ReplicaId: -1,
        Topics: [{ Name: "batches", Partitions: [{ PartitionIndex: 0, Timestamp: NOW_MS - 1_000 }] }],
      },
    },
  ],
};
