/** The broker's internal topics. As in Kafka, clients can read most of them but cannot write to them or delete them. */
import { SentinelError } from "../base/errors.ts";
import type { TopicConfig } from "./topic_config.ts";

/** Stores group metadata and committed offsets. */
export const OFFSETS_TOPIC = "__consumer_offsets";

/** Earlier versions stored idempotency keys here. It is no longer created or read, and empties by retention. */
export const IDEMPOTENCY_TOPIC = "__idempotency_keys";

/** Stores delayed records until they are due. No client can read it, because it holds the data of other topics. */
export const SCHEDULED_TOPIC = "__scheduled";

/** Stores the state of each transactional id. Its format differs from that of Kafka's `__transaction_state`. */
export const TRANSACTIONS_TOPIC = "__transactions";

/** Stores all Durable Streams, keyed by name. Only a tombstone lets compaction remove the records of a key. */
export const STREAMS_TOPIC = "__streams";

export const INTERNAL_TOPICS: ReadonlySet<string> = new Set([
  OFFSETS_TOPIC,
  IDEMPOTENCY_TOPIC,
  SCHEDULED_TOPIC,
  STREAMS_TOPIC,
  TRANSACTIONS_TOPIC,
]);

/** What the internal topics that are still in use store. */
const CONTENTS: ReadonlyMap<string, string> = new Map([
  [OFFSETS_TOPIC, "committed offsets"],
  [SCHEDULED_TOPIC, "scheduled records"],
  [STREAMS_TOPIC, "streams"],
  [TRANSACTIONS_TOPIC, "the outcome of transactions"],
]);

/**
 * Segments are small because a new coordinator replays the active one, which compaction does not touch, and a busy
 * queue appends records for every job. The batch size limit is high because a group's metadata record can be large.
 */
export const OFFSETS_TOPIC_CONFIG: TopicConfig = {
  "cleanup.policy": "compact",
  "max.message.bytes": "67108864",
  "segment.bytes": "16777216",
  "storage.engine": "log",
};

export const SCHEDULED_TOPIC_CONFIG: TopicConfig = {
  ...OFFSETS_TOPIC_CONFIG,
  "compression.type": "producer",
  "durability": "fsync",
};

export const TRANSACTIONS_TOPIC_CONFIG: TopicConfig = {
  ...OFFSETS_TOPIC_CONFIG,
  "durability": "fsync",
  // Every idempotency key leaves a tombstone, which a new coordinator has to replay.
  "delete.retention.ms": "3600000",
};

/** The compaction lag bounds how long the records of a deleted stream stay in the log. */
export const STREAMS_TOPIC_CONFIG: TopicConfig = { ...SCHEDULED_TOPIC_CONFIG, "max.compaction.lag.ms": "86400000" };

export function isInternalTopic(name: string): boolean {
  return INTERNAL_TOPICS.has(name);
}

/** Whether a restore from the object store brings the topic back. The transactions of a lost cluster must not continue. */
export function isRestorable(name: string): boolean {
  return name !== TRANSACTIONS_TOPIC && name !== IDEMPOTENCY_TOPIC;
}

/** Throws `invalid_topic`, as Kafka does, if `name` is an internal topic, which clients must not modify. */
export function assertNotInternal(name: string): void {
  if (isInternalTopic(name)) {
    throw new SentinelError("invalid_topic", `${name} is an internal topic and cannot be used in this request`);
  }
}

/**
 * Fails with `invalid_config` if a config change could lose the coordinator state in an internal topic. Only configs
 * that change are checked, so that a topic with an unsafe value from an older version can still be altered and
 * repaired.
 */
export function assertSafeInternalConfig(topic: string, before: TopicConfig, after: TopicConfig): void {
  if (!CONTENTS.has(topic)) return;
  const check = (name: string, isSafe: (value: string | undefined) => boolean, allowed: string): void => {
    const value = after[name];
    if (value === before[name] || isSafe(value)) return;
    const detail = `Cannot set ${name} of internal topic ${topic} to ${value ?? "its default"}: that could lose ` +
      `${CONTENTS.get(topic)}. Use ${allowed}`;
    throw new SentinelError("invalid_config", detail, { errors: [{ pointer: `/config/${name}`, detail }] });
  };
  check("cleanup.policy", (value) => value === "compact", "compact");
  check("durability", (value) => value === "fsync" || (value === undefined && topic !== TRANSACTIONS_TOPIC), "fsync");
  if (topic === SCHEDULED_TOPIC || topic === STREAMS_TOPIC) {
    check("compression.type", (value) => value === "producer", "producer");
  }
  // Retention has no effect on a topic that is only compacted.
  if (after["cleanup.policy"] === "compact") return;
  check("retention.bytes", (value) => value === undefined || value === "-1", "-1");
  check("retention.ms", (value) => value === "-1", "-1");
}
