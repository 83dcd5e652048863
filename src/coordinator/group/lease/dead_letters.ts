/**
 * Records that were tried too often. Each group has a dead-letter topic for each topic that it reads. A letter is the
 * record as it was, with headers that say where it was and how often it was tried. A crash may leave a letter twice.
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
  readonly leaders: () => PartitionClient;
  readonly access: Pick<Quotas, "allowanceOf">;
}

const PREFIX = "dead-letter-";
/** The headers that the broker appends to a dead letter, in this order and without `PREFIX`. */
const ADDED_HEADERS = ["group", "topic", "partition", "attempts", "offset"] as const;
/** Room for our headers beside a record that is as large as its topic allows. */
const HEADERS_BYTES = 4 * 1024;
const ENCODER = new TextEncoder();

/** `orders.dead.billing`; a group whose id does not fit into a topic's name is told apart by a checksum. */
export function deadLetterTopic(topic: string, groupId: string): string {
  const name = `${topic}.dead.${groupId}`;
  if (/^[a-zA-Z0-9._-]+$/.test(name) && name.length <= LIMITS.topicNameCharsMax) return name;
  const checksum = crc32c(ENCODER.encode(name)).toString(16).padStart(8, "0");
  const plain = name.replace(/[^a-zA-Z0-9._-]/g, "_").slice(0, LIMITS.topicNameCharsMax - checksum.length - 1);
  return `${plain}-${checksum}`;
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

  /** Why the caller's ACLs or quota keep it from moving the group's dead letters of `topic` now; null if they do not. */
  authorize(groupId: string, topic: string, caller: DeadLetterCaller | undefined): SentinelError | null {
    if (caller === undefined) return null;
    const name = deadLetterTopic(topic, groupId);
    const exists = this.#options.topics.get(name) !== undefined;
    if ((exists ? caller.writable : caller.creatable).includes(name)) {
      const owner = caller.quotaOwner;
      if (owner === null) return null;
      return quotaError(this.#options.access.allowanceOf(owner.user, owner.clientId), "producer_byte_rate");
    }
    const detail = `Cannot move dead letters of group ${JSON.stringify(groupId.slice(0, 100))}: the worker needs ` +
      `${exists ? "Write" : "Write and Create"} on topic ${name}. The records stay in ${topic} until then`;
    return new SentinelError("forbidden_topic", detail);
  }

  /** Call `authorize` first. */
  async bury(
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
    const place = { group: groupId, topic, partition, attempts: attempt };
    const letters = records.map((record) => letterOf(record, { ...place, offset: record.offset }));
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
    if (topics.get(topic) === undefined) throw new SentinelError("unknown_topic", `The topic ${topic} does not exist`);
    const letters = topics.get(deadLetterTopic(topic, groupId));
    if (letters === undefined) return 0;
    const leaders = this.#options.leaders();
    const log = (await leaderLogs(leaders, [replicaOf(letters, 0)]))[0]!;
    if (log.failure !== null) throw log.failure;
    let count = 0;
    const to = log.visibleHighWatermark;
    for (let from = log.startOffset; from < to;) {
      const { records, end } = await readRange(log, compression, {
        from,
        to,
        recordsMax: LIMITS.leaseRecordsMax,
        bytesMax: LIMITS.deadLetterStepBytes,
        takesFirst: true,
      });
      if (records.length > 0) await this.#append(topic, records.map(recordOf), quotaOwner);
      count += records.length;
      from = await leaders.deleteRecordsBefore(letters.entry.name, 0, end);
    }
    return count;
  }

  async #append(topic: string, records: readonly ProducerRecord[], quotaOwner: QuotaOwner | null): Promise<void> {
    if (quotaOwner !== null) {
      // Quotas are enforced per node, and this node does the work.
      const quota = this.#options.access.allowanceOf(quotaOwner.user, quotaOwner.clientId);
      const rejection = quotaError(quota, "producer_byte_rate");
      if (rejection !== null) throw rejection;
      quota.use("producer_byte_rate", sum(records.map(({ record }) => recordBytes(record, 0, 0))));
    }
    // As durable as the topic says.
    const outcomes = await this.#options.leaders().produceRecords(topic, records, { acks: "all" });
    for (const outcome of outcomes) if (!outcome.ok) throw outcome.error;
  }
}

function letterOf(
  { key, value, headers }: StoredRecord,
  facts: Readonly<Record<(typeof ADDED_HEADERS)[number], string | number>>,
): ProducerRecord {
  const added = ADDED_HEADERS.map((name): RecordHeader => ({
    key: PREFIX + name,
    value: ENCODER.encode(String(facts[name])),
  }));
  return { record: { key, value, headers: [...headers, ...added] }, partition: 0 };
}

/** The record as it was. Its partition follows from its key, as at first. */
function recordOf({ key, value, headers }: StoredRecord): ProducerRecord {
  // Other `dead-letter-*` headers belong to the application, which may also write to the dead-letter topic itself.
  const ownCount = headers.length - ADDED_HEADERS.length;
  const hasAdded = ADDED_HEADERS.every((name, at) => headers[ownCount + at]?.key === PREFIX + name);
  return { record: { key, value, headers: hasAdded ? headers.slice(0, ownCount) : headers } };
}
