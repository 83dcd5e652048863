/** A complete broker as the system under test. */
import { Broker } from "../../src/broker/broker.ts";
import { settingsWith } from "../../src/base/settings.ts";
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import type { FetchedPartition, TopicDescription } from "../../src/partitions/types.ts";
import type { StoredRecord } from "../../src/records/record.ts";
import type { Observed, ObservedGroup, ObservedPartition, ObservedRecord, ObservedTopic } from "./observed.ts";
import { APPENDED_VALUE, messageOf, observedRecords, storedRecords, type SutFactory } from "./system_under_test.ts";

export const BROKER_SETTINGS = settingsWith({
  data: "/data",
  autoCreate: false,
  scrubBytesPerSecond: 0,
  segmentBytesMin: 100,
  // Small enough that every scenario with LSM topics flushes some tables.
  lsmMemtableBytes: 8_192,
  groupInitialRebalanceDelayMs: 0,
  offsetsTopicPartitions: 1,
});

/** Small enough that the journal wraps around, and that batches above 2 KiB bypass it. */
export const JOURNAL_BYTES = 32_768;

/** Small enough that reading a partition takes several fetches. */
const FETCH_BYTES = 2_000;
/** The keys that scenarios use. A lookup must not find those that are not in the log. */
const LOOKED_UP_KEYS = ["a", "b", "c", "d", "e", "f", "g"];
/** The number of timestamp lookups per partition. */
const SEARCHES_MAX = 6;

/** `engine` is the default storage engine for topics. */
export function brokerSut(engine: StorageEngine, journalBytes = JOURNAL_BYTES): SutFactory {
  return async (platform) => {
    const { broker } = await Broker.open(platform, { ...BROKER_SETTINGS, storageEngine: engine, journalBytes });
    return {
      observe: () => observeBroker(broker),
      append: () => appendToAll(broker),
      close: () => broker.close(),
    };
  };
}

export async function observeBroker(broker: Broker): Promise<Observed> {
  const topics: ObservedTopic[] = [];
  for (const name of broker.topicNames()) {
    const topic = broker.describeTopic(name)!;
    const partitions: ObservedPartition[] = [];
    for (const { partition } of topic.partitions) partitions.push(await observePartition(broker, topic, partition));
    topics.push({ name, topicId: topic.topicId, config: topic.config, partitions });
  }
  return { topics, groups: await observeGroups(broker) };
}

async function observeGroups(broker: Broker): Promise<ObservedGroup[]> {
  // A group request would create the offsets topic, and observing must not change the state.
  if (broker.partitionCount(OFFSETS_TOPIC) === null) return [];
  await broker.groups.whenLoaded("any");
  const { groups } = await broker.groups.list();
  return await Promise.all(groups.map(async ({ groupId }) => {
    const described = await broker.groups.describe(groupId);
    const generation = described !== null && typeof described !== "string" ? described.generation : -1;
    const { offsets } = await broker.groups.fetchOffsets(groupId, null);
    const committed = offsets.map(({ topic, partition, committed: each }) => [`${topic}-${partition}`, each!.offset]);
    return { group: groupId, generation, offsets: Object.fromEntries(committed) };
  }));
}

async function observePartition(
  broker: Broker,
  topic: TopicDescription,
  partition: number,
): Promise<ObservedPartition> {
  const { start, end, highWatermark, offline } = broker.ownPartitions(topic.name)[partition]!;
  const records: ObservedRecord[] = [];
  const stored: StoredRecord[] = [];
  const contradictions: string[] = [];
  let error = offline ?? null;
  if (error === null && highWatermark !== end) {
    contradictions.push(`the high watermark is ${highWatermark}, but the end offset is ${end}`);
  }
  for (let next = start; error === null && next < end;) {
    const response = await fetchFrom(broker, topic.name, partition, next);
    if (response.error !== undefined) error = response.error.message;
    else if (response.batches.length === 0) error = `empty fetch at offset ${next}, below the end offset ${end}`;
    else {
      records.push(...observedRecords(response.batches, next));
      stored.push(...response.batches.flatMap((batch) => storedRecords(batch, next)));
      next = response.batches.at(-1)!.endOffset;
    }
  }
  if (error === null) {
    try {
      contradictions.push(...await searchByTime(broker, topic.name, partition, stored));
    } catch (thrown) {
      error = messageOf(thrown);
    }
  }
  if (error === null && hasIndex(broker, topic.name, partition)) {
    contradictions.push(...await lookUpKeys(broker, topic.name, partition, stored));
  }
  return { partition, start, end, records, error, contradictions };
}

/** A lookup would create the key index, and observing must not change the state. */
function hasIndex(broker: Broker, topic: string, partition: number): boolean {
  return broker.keys.progress().some((entry) => entry.topic === topic && entry.partition === partition);
}

/** Compares key index lookups with the latest record of each key from a full scan. */
async function lookUpKeys(
  broker: Broker,
  topic: string,
  partition: number,
  records: readonly StoredRecord[],
): Promise<string[]> {
  const decoder = new TextDecoder();
  const newest = new Map<string, number | null>(LOOKED_UP_KEYS.map((key) => [key, null]));
  for (const { key, value, offset } of records) {
    if (key !== null) newest.set(decoder.decode(key), value === null ? null : offset);
  }
  const contradictions: string[] = [];
  for (const [text, expected] of newest) {
    const key = new TextEncoder().encode(text);
    const { record } = await broker.keys.lookUp({ topic, partition, key, waitMs: 60_000 });
    const found = record?.offset ?? null;
    if (found !== expected) {
      contradictions.push(`I28: key ${text} is at offset ${expected}, but the lookup returned ${found}`);
    }
  }
  return contradictions;
}

async function fetchFrom(broker: Broker, topic: string, partition: number, offset: number): Promise<FetchedPartition> {
  const request = { partitions: [{ topic, partition, offset, maxBytes: FETCH_BYTES }], minBytes: 0, waitMs: 0 };
  return (await broker.fetch({ ...request, maxBytes: FETCH_BYTES }).result)[0]!;
}

/** Compares timestamp lookups with the results of a full scan. */
async function searchByTime(
  broker: Broker,
  topic: string,
  partition: number,
  records: readonly StoredRecord[],
): Promise<string[]> {
  const contradictions: string[] = [];
  const step = Math.max(1, Math.ceil(records.length / SEARCHES_MAX));
  for (let at = 0; at < records.length; at += step) {
    const { timestamp } = records[at]!;
    const first = records.find((record) => record.timestamp >= timestamp)!;
    const found = await broker.offsetFor(topic, partition, timestamp);
    if (found.offset !== first.offset) {
      contradictions.push(
        `the first record at or after ${timestamp} is at offset ${first.offset}, but the lookup returned ${found.offset}`,
      );
    }
  }
  return contradictions;
}

async function appendToAll(broker: Broker): Promise<string[]> {
  const violations: string[] = [];
  for (const name of broker.topicNames()) {
    const { config } = broker.describeTopic(name)!;
    for (const { partition, end } of broker.ownPartitions(name)) {
      const value = new TextEncoder().encode(APPENDED_VALUE);
      // A compacted topic rejects records without a key.
      const isCompacted = config["cleanup.policy"]?.includes("compact") ?? false;
      const key = isCompacted ? new TextEncoder().encode("a") : null;
      const routed = [{ record: { key, value, headers: [], timestamp: 1_000 }, partition }];
      const [outcome] = await broker.produceRecords(name, routed, { acks: "all" });
      if (!outcome!.ok) violations.push(`${name}-${partition} rejected an append: ${messageOf(outcome!.error)}`);
      else if (outcome!.ack.first !== end) {
        violations.push(`${name}-${partition}: the next record got offset ${outcome!.ack.first}, expected ${end}`);
      }
    }
  }
  return violations;
}
