/**
 * The clients' model of the broker: topics and their incarnations, records by id, and the offsets that must be durable.
 */
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { crc32c } from "../../src/bytes/crc32c.ts";
import { encodeHex } from "../bytes/hex.ts";
import type { Durability } from "../../src/cluster/commit_policy.ts";
import type { RecordInput } from "../../src/records/record.ts";
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";

export interface SentRecord {
  readonly id: number;
  readonly digest: number;
  /** The key in hexadecimal, or null if the record has none. */
  readonly key: string | null;
  readonly isTombstone: boolean;
  readonly topicName: string;
  readonly partition: number;
  /** The connection that carried the record. `order` is the record's position in that connection's send order. */
  readonly session: string;
  readonly order: number;
  /** A `rejected` record must never be read. */
  outcome: "unknown" | "acked" | "rejected";
}

/** One partition of one incarnation of a topic. */
export class PartitionModel {
  readonly topic: TopicModel;
  readonly partition: number;
  /** The record at each offset, as learned from acknowledgements and reads. */
  readonly known = new Map<number, SentRecord>();
  readonly offsetOf = new Map<SentRecord, number>();
  /** Offsets that were acknowledged. */
  readonly acked = new Set<number>();
  /** All records below this offset must survive a power loss. */
  durableEnd = 0;
  /**
   * Offsets at or above `durableEnd` that were known before a power loss. Their records may be lost, and the offsets
   * reused.
   */
  readonly maybeLost = new Set<number>();
  logStart = 0;
  highWatermark = 0;
  trimRequestedMax = 0;
  /**
   * Whether corruption was injected into the log. The partition may then go offline, but must never return wrong data.
   */
  isCorrupt = false;

  constructor(topic: TopicModel, partition: number) {
    this.topic = topic;
    this.partition = partition;
  }

  get name(): string {
    return `${this.topic.name}-${this.partition} (${this.topic.topicId})`;
  }

  /** Marks all non-durable records as possibly lost. */
  losePower(): void {
    this.highWatermark = Math.min(this.highWatermark, this.durableEnd);
    for (const offset of this.known.keys()) if (offset >= this.durableEnd) this.maybeLost.add(offset);
  }

  /** Forgets a record that was lost in a power loss, because its offset has been reused. */
  forget(offset: number): void {
    const record = this.known.get(offset);
    if (record !== undefined) this.offsetOf.delete(record);
    this.known.delete(offset);
    this.acked.delete(offset);
    this.maybeLost.delete(offset);
  }
}

export class TopicModel {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: PartitionModel[] = [];
  durability: Durability;
  /** Whether the durability level has always been fsync, so that every visible record is durable. */
  isAlwaysFsync: boolean;
  /** Whether retention may delete segments. */
  hasRetention: boolean;
  /**
   * Whether only the newest record of each key is guaranteed to stay. Tombstones are retained for longer than any run.
   */
  readonly isCompacted: boolean;
  readonly engine: StorageEngine;

  constructor(
    name: string,
    topicId: string,
    options: {
      partitions: number;
      durability: Durability;
      hasRetention: boolean;
      isCompacted?: boolean;
      engine?: StorageEngine;
    },
  ) {
    this.name = name;
    this.topicId = topicId;
    this.durability = options.durability;
    this.isAlwaysFsync = options.durability === "fsync";
    this.hasRetention = options.hasRetention;
    this.isCompacted = options.isCompacted ?? false;
    this.engine = options.engine ?? "log";
    this.grow(options.partitions);
  }

  grow(partitions: number): void {
    while (this.partitions.length < partitions) this.partitions.push(new PartitionModel(this, this.partitions.length));
  }

  setDurability(durability: Durability): void {
    this.durability = durability;
    if (durability !== "fsync") this.isAlwaysFsync = false;
  }
}

/** A topic name, used by successive topics. Creation and deletion exclude all other operations on the name. */
export class TopicSlot {
  readonly name: string;
  topic: TopicModel | null = null;
  /** Whether an earlier topic had this name. The next one must still start empty. */
  hadTopic = false;
  shared = 0;
  isExclusive = false;

  constructor(name: string) {
    this.name = name;
  }
}

export class Model {
  readonly slots: TopicSlot[] = [];
  readonly records = new Map<number, SentRecord>();
  /** Partition directories with injected corruption, including those of retired topic names. */
  readonly corruptDirectories = new Set<string>();
  /** Paths of index files with injected corruption. */
  readonly corruptIndexes = new Set<string>();
  #nextSlot = 0;

  addSlot(): void {
    this.slots.push(new TopicSlot(`topic.${this.#nextSlot++}`));
  }

  /** Stops using a topic name, because an admin request with an unknown outcome may still take effect on it. */
  retire(slot: TopicSlot): void {
    this.slots.splice(this.slots.indexOf(slot), 1);
    this.addSlot();
  }

  *partitions(): Generator<PartitionModel> {
    for (const slot of this.slots) if (slot.topic !== null) yield* slot.topic.partitions;
  }

  /** Creates and registers a record that carries a unique id. */
  newRecord(
    random: SimulatedRandom,
    to: { topicName: string; partition: number; session: string; order: number },
    options: { nowMs: number; bytesMean: number; isCompacted: boolean },
  ): { sent: SentRecord; record: RecordInput } {
    const id = this.records.size + 1;
    const idBytes = new Uint8Array(4);
    new DataView(idBytes.buffer).setUint32(0, id);
    const body = random.bytes(random.skewed(options.bytesMean, options.bytesMean * 20));
    const isInHeader = random.chance(3, 4);
    const record: RecordInput = {
      key: keyOf(random, options.isCompacted),
      value: isInHeader ? (random.chance(1, 8) ? null : body) : concatBytes([idBytes, body]),
      headers: isInHeader ? [{ key: "id", value: idBytes }] : [],
      timestamp: options.nowMs - random.below(2_000),
    };
    const key = record.key === null ? null : encodeHex(record.key);
    const digest = digestOf(record, record.timestamp!);
    const sent: SentRecord = { id, digest, key, isTombstone: record.value === null, ...to, outcome: "unknown" };
    this.records.set(id, sent);
    return { sent, record };
  }

  /** Identifies a record by its embedded id. Returns undefined if no such record was sent. */
  sentRecordOf(record: Pick<RecordInput, "value" | "headers">): SentRecord | undefined {
    const bytes = record.headers.find((header) => header.key === "id")?.value ?? record.value;
    if (bytes === null || bytes === undefined || bytes.length < 4) return undefined;
    return this.records.get(new DataView(bytes.buffer, bytes.byteOffset).getUint32(0));
  }
}

/** The keys for compacted topics. There are only a few, so that most records are superseded. */
export const TABLE_KEYS: readonly Uint8Array[] = Array.from({ length: 6 }, (_, at) => Uint8Array.of(at));

function keyOf(random: SimulatedRandom, isCompacted: boolean): Uint8Array | null {
  if (isCompacted) return random.pick(TABLE_KEYS);
  return random.chance(1, 3) ? null : random.bytes(random.below(12));
}

/** Returns a checksum of all record fields that the broker must preserve. */
export function digestOf(record: Pick<RecordInput, "key" | "value" | "headers">, timestamp: number): number {
  let digest = crc32c(new TextEncoder().encode(`${timestamp} ${record.headers.length}`));
  const add = (bytes: Uint8Array | null): void => {
    digest = crc32c(Uint8Array.of(bytes === null ? 0 : 1, (bytes?.length ?? 0) & 255), 0, 2, digest);
    if (bytes !== null) digest = crc32c(bytes, 0, bytes.length, digest);
  };
  add(record.key);
  add(record.value);
  for (const { key, value } of record.headers) {
    add(new TextEncoder().encode(key));
    add(value);
  }
  return digest;
}
