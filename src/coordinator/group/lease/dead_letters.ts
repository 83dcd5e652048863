/**
 * Handles records that have exhausted their delivery attempts. Each group has one dead-letter topic per source topic. A
 * dead letter is the original record plus headers with its origin and attempt count. A crash can duplicate a dead
 * letter.
 */
import { SentinelError } from "../../../base/errors.ts";
import { partitionName } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import { crc32c } from "../../../bytes/crc32c.ts";
import type { ProducerRecord } from "../../../partitions/types.ts";
import type { Compression } from "../../../platform/compression.ts";
import { recordBytes } from "../../../records/build_batch.ts";
import type { RecordHeader, StoredRecord } from "../../../records/record.ts";
import { quotaError, type Quotas, sum } from "../../../security/quotas.ts";
import { leaderLogs, type PartitionClient } from "../../runtime/partition_client.ts";
import type { TopicPartition } from "../types.ts";
import { replicaOf, type TopicRegistry } from "../../../partitions/topic_registry.ts";
import type { DeadLetterCaller, QuotaOwner } from "./leases_api.ts";
import { readRange } from "./read_range.ts";

export interface DeadLettersOptions {
  readonly topics: TopicRegistry;
  readonly compression: Compression;
  readonly partitionClient: () => PartitionClient;
  readonly quotas: Pick<Quotas, "quotaFor">;
}

const PREFIX = "dead-letter-";
/** The headers that the broker appends to a dead letter, in this order and without `PREFIX`. */
const ADDED_HEADERS = ["group", "topic", "partition", "attempts", "offset"] as const;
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

export class DeadLetters {
  readonly #options: DeadLettersOptions;

  constructor(options: DeadLettersOptions) {
    this.#options = options;
  }

  /**
   * Returns an error if the caller's ACLs or quota forbid moving the group's dead letters of `topic` now, or else null.
   */
  authorize(groupId: string, topic: string, caller: DeadLetterCaller | undefined): SentinelError | null {
    if (caller === undefined) return null;
    const name = deadLetterTopic(topic, groupId);
    const exists = this.#options.topics.get(name) !== undefined;
    if ((exists ? caller.writable : caller.creatable).includes(name)) {
      const owner = caller.quotaOwner;
      if (owner === null) return null;
      return quotaError(this.#options.quotas.quotaFor(owner.user, owner.clientId), "producer_byte_rate");
    }
    const detail = `Cannot move dead letters of group ${JSON.stringify(groupId.slice(0, 100))}: the worker needs ` +
      `${exists ? "Write" : "Write and Create"} on topic ${name}. The records stay in ${topic} until then`;
    return new SentinelError("forbidden_topic", detail);
  }

  /** Appends the records to the dead-letter topic, creating it if needed. Call `authorize` first. */
  async move(
    groupId: string,
    { topic, partition }: TopicPartition,
    attempt: number,
    records: readonly StoredRecord[],
    quotaOwner: QuotaOwner | null,
  ): Promise<void> {
    if (records.length === 0) return;
    const { topics } = this.#options;
    const name = deadLetterTopic(topic, groupId);
    if (topics.get(name) === undefined) {
      const bytesMax = topics.get(topic)?.settings.batchBytesMax ?? LIMITS.batchBytesDefaultMax;
      const config = { "max.message.bytes": String(Math.min(bytesMax + HEADERS_BYTES, LIMITS.batchBytesMax)) };
      await topics.getOrCreate(name, { partitions: 1, config });
    }
    const source = { group: groupId, topic, partition, attempts: attempt };
    const letters = records.map((record) => toDeadLetter(record, { ...source, offset: record.offset }));
    try {
      await this.#append(name, letters, quotaOwner);
    } catch (thrown) {
      if (!isRejectedRecord(thrown)) throw thrown;
      const index = Number(/^\/records\/(\d+)/.exec(thrown.errors[0]?.pointer ?? "")?.[1]);
      const offset = records[index]?.offset ?? `${records[0]!.offset} to ${records.at(-1)!.offset}`;
      const remedy = thrown.code === "too_large" ? "Raise max.message.bytes" : "Set cleanup.policy=delete";
      const detail =
        `Cannot move offset ${offset} of ${partitionName(topic, partition)} to dead-letter topic ${name} ` +
        `of group ${JSON.stringify(groupId.slice(0, 100))}: ${thrown.message}. ${remedy} on ${name}. ` +
        `Until then the record stays in ${topic} and, in ordered mode, blocks its partition`;
      throw new SentinelError(thrown.code, detail, { cause: thrown });
    }
  }

  async retry(groupId: string, topic: string, quotaOwner: QuotaOwner | null): Promise<number> {
    const { topics, compression } = this.#options;
    if (topics.get(topic) === undefined) throw new SentinelError("unknown_topic", `Topic ${topic} does not exist`);
    const letters = topics.get(deadLetterTopic(topic, groupId));
    if (letters === undefined) return 0;
    const partitionClient = this.#options.partitionClient();
    const log = (await leaderLogs(partitionClient, [replicaOf(letters, 0)]))[0]!;
    if (log.failure !== null) throw log.failure;
    let count = 0;
    const to = log.visibleHighWatermark;
    for (let from = log.startOffset; from < to;) {
      const { records, end } = await readRange(log, compression, {
        from,
        to,
        recordsMax: LIMITS.leaseRecordsMax,
        bytesMax: LIMITS.deadLetterStepBytes,
        minOneRecord: true,
      });
      if (records.length > 0) await this.#append(topic, records.map(toOriginalRecord), quotaOwner);
      count += records.length;
      from = await partitionClient.deleteRecordsBefore(letters.entry.name, 0, end);
    }
    return count;
  }

  async #append(topic: string, records: readonly ProducerRecord[], quotaOwner: QuotaOwner | null): Promise<void> {
    if (quotaOwner !== null) {
      // Quotas are enforced per node, and this node does the work.
      const quota = this.#options.quotas.quotaFor(quotaOwner.user, quotaOwner.clientId);
      const rejection = quotaError(quota, "producer_byte_rate");
      if (rejection !== null) throw rejection;
      quota.use("producer_byte_rate", sum(records.map(({ record }) => recordBytes(record, 0, 0))));
    }
    // The topic's config determines the durability.
    const outcomes = await this.#options.partitionClient().produceRecords(topic, records, { acks: "all" });
    for (const outcome of outcomes) if (!outcome.ok) throw outcome.error;
  }
}

function toDeadLetter(
  { key, value, headers }: StoredRecord,
  origin: Readonly<Record<(typeof ADDED_HEADERS)[number], string | number>>,
): ProducerRecord {
  const added = ADDED_HEADERS.map((name): RecordHeader => ({
    key: PREFIX + name,
    value: ENCODER.encode(String(origin[name])),
  }));
  return { record: { key, value, headers: [...headers, ...added] }, partition: 0 };
}

/** Restores the original record. It is partitioned by key again. */
function toOriginalRecord({ key, value, headers }: StoredRecord): ProducerRecord {
  // Other `dead-letter-*` headers belong to the application, which may also write to the dead-letter topic itself.
  const ownCount = headers.length - ADDED_HEADERS.length;
  const hasAdded = ADDED_HEADERS.every((name, at) => headers[ownCount + at]?.key === PREFIX + name);
  return { record: { key, value, headers: hasAdded ? headers.slice(0, ownCount) : headers } };
}
