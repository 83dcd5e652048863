/**
 * The names and the format of dead letters. Each group has one dead-letter topic per source topic, with one partition. A
 * dead letter is the original record plus headers with its origin, its attempt count and the reason for its failure.
 */
import { SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import { crc32c } from "../../../bytes/crc32c.ts";
import { decodeUtf8 } from "../../../bytes/utf8.ts";
import type { TopicConfig } from "../../../metadata/topic_config.ts";
import type { Topic } from "../../../partitions/topic_registry.ts";
import type { ProducerRecord } from "../../../partitions/types.ts";
import type { RecordHeader, StoredRecord } from "../../../records/record.ts";

const PREFIX = "dead-letter-";
/** The headers that the broker appends to a dead letter, in this order and without `PREFIX`. */
const ADDED_HEADERS = ["reason", "group", "topic", "partition", "attempts", "offset"] as const;
type AddedHeader = (typeof ADDED_HEADERS)[number];
/** Extra bytes for the added headers, in case a record is already at its topic's size limit. */
const HEADERS_BYTES = 4 * 1024;
const ENCODER = new TextEncoder();

/** For example `orders.dead.billing`. If that is not a valid topic name, it is sanitized and gets a checksum suffix. */
export function deadLetterTopic(topic: string, groupId: string): string {
  const name = `${topic}.dead.${groupId}`;
  if (/^[a-zA-Z0-9._-]+$/.test(name) && name.length <= LIMITS.topicNameCharsMax) return name;
  const checksum = crc32c(ENCODER.encode(name)).toString(16).padStart(8, "0");
  const sanitized = name.replace(/[^a-zA-Z0-9._-]/g, "_").slice(0, LIMITS.topicNameCharsMax - checksum.length - 1);
  return `${sanitized}-${checksum}`;
}

/** Whether the dead-letter topic rejected a record, which it will keep doing until its configs are changed. */
export function isRejectedRecord(thrown: unknown): thrown is SentinelError {
  return thrown instanceof SentinelError && (thrown.code === "too_large" || thrown.code === "invalid_record");
}

/** The configs with which the dead-letter topic of `source` is created. */
export function deadLetterConfig({ settings: { batchBytesMax, replica } }: Topic): TopicConfig {
  const { retentionMs } = replica.bucket ?? replica.log;
  return {
    "max.message.bytes": String(Math.min(batchBytesMax + HEADERS_BYTES, LIMITS.batchBytesMax)),
    "retention.ms": String(retentionMs < 0 ? -1 : Math.max(retentionMs, LIMITS.deadLetterRetentionMsMin)),
  };
}

/** A record that `isRedriven` and fails again keeps its origin, and gets the new reason and attempt count. */
export function toDeadLetter(
  { key, value, headers }: StoredRecord,
  origin: Readonly<Record<AddedHeader, string | number>>,
  isRedriven: boolean,
): ProducerRecord {
  const ownCount = isRedriven ? ownHeaderCount(headers) : headers.length;
  const previous = headers.slice(ownCount);
  const added = ADDED_HEADERS.map((name): RecordHeader => {
    const kept = name === "partition" || name === "offset" ? previous.find((each) => each.key === PREFIX + name) : null;
    return kept ?? { key: PREFIX + name, value: ENCODER.encode(String(origin[name])) };
  });
  return { record: { key, value, headers: [...headers.slice(0, ownCount), ...added] }, partition: 0 };
}

/** Returns `partition:offset` of the original record, or null if an application wrote the dead letter without them. */
export function originOf({ headers }: StoredRecord): string | null {
  const origin = ["partition", "offset"]
    .map((name) => decodeUtf8(headers.findLast(({ key }) => key === PREFIX + name)?.value ?? new Uint8Array(0)))
    .join(":");
  return /^\d{1,16}:\d{1,16}$/.test(origin) ? origin : null;
}

/** Other `dead-letter-*` headers belong to the application, which may also write to the dead-letter topic itself. */
function ownHeaderCount(headers: readonly RecordHeader[]): number {
  // Older versions added no reason.
  for (const names of [ADDED_HEADERS, ADDED_HEADERS.slice(1)]) {
    const count = headers.length - names.length;
    if (names.every((name, at) => headers[count + at]?.key === PREFIX + name)) return count;
  }
  return headers.length;
}
