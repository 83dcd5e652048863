/**
 * The topics according to the metadata log. This is a deterministic state machine: the same records produce the same
 * table on every node and after every restart.
 */
import { FairShare } from "../base/fair_share.ts";
import type { MetadataRecord } from "./metadata_log.ts";
import type { StorageEngine } from "../cluster/partition_store.ts";
import type { NodeId, Offset, PartitionId, TimestampMs } from "../base/ids.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { REPLICAS_DEFAULT } from "./replication_factor.ts";
import type { StoredSettings, TopicConfig } from "./topic_config.ts";
import { collisionName, validateTopicName } from "./topic_name.ts";

/** One incarnation of a topic. */
export interface TopicEntry extends StoredSettings {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
  /** The replica nodes of each partition, preferred leader first. Null on a standalone broker. */
  readonly assignment: readonly (readonly NodeId[])[] | null;
  /**
   * The partitions that have been reassigned since creation. The value is the previous replica set while the
   * reassignment is in progress, and null once it is complete.
   */
  readonly moves: ReadonlyMap<PartitionId, readonly NodeId[] | null>;
  /**
   * The target replication factor of a topic that was created with too few nodes. Replicas are added when nodes join.
   */
  readonly growsTo?: number;
  /** For a restored topic, the offset at which each partition's log started in this cluster. */
  readonly firstOffsets?: readonly Offset[];
  /** For a topic that was restored from a log backup: the id of the cluster whose first replicas copy that backup. */
  readonly restoredBy?: string;
  /** Recent partition counts, each with the time at which it ended. Deduplication looks for earlier attempts there. */
  readonly previousCounts?: readonly (readonly [partitions: number, untilMs: TimestampMs])[];
  /** The principal that created the topic, whose share it counts against. Older nodes ignore the field. */
  readonly owner?: string;
}

/** The start or completion of a partition reassignment. */
export interface PartitionReassignment {
  readonly partition: PartitionId;
  readonly nodes: readonly NodeId[];
  /** See `TopicEntry.moves`. */
  readonly before: readonly NodeId[] | null;
}

export function topicRecord(entry: TopicEntry): MetadataRecord {
  const { name, topicId: id, partitions, engine, config, assignment, moves, growsTo, firstOffsets, previousCounts } =
    entry;
  // The default engine is omitted, as in records written before the engine was configurable.
  const optionalFields = { ...(engine === "log" ? {} : { engine }), ...(assignment === null ? {} : { assignment }) };
  const moved = { ...(moves.size === 0 ? {} : { moves: [...moves] }), ...(growsTo === undefined ? {} : { growsTo }) };
  return {
    type: "topic",
    name,
    id,
    partitions,
    ...optionalFields,
    ...moved,
    ...(firstOffsets && { firstOffsets }),
    ...(entry.restoredBy === undefined ? {} : { restoredBy: entry.restoredBy }),
    ...(previousCounts && { previousCounts }),
    ...(entry.owner === undefined ? {} : { owner: entry.owner }),
    config,
  };
}

export function changeRecord(entry: TopicEntry): MetadataRecord {
  const { topicId: id, partitions, config, assignment, previousCounts } = entry;
  const optionalFields = { ...(assignment && { assignment }), ...(previousCounts && { previousCounts }) };
  return { type: "change", id, partitions, config, ...optionalFields };
}

export function assignRecord({ topicId: id }: TopicEntry, moves: readonly PartitionReassignment[]): MetadataRecord {
  return { type: "assign", id, partitions: moves.map(({ partition, nodes, before }) => [partition, nodes, before]) };
}

export function deleteRecord(entry: TopicEntry): MetadataRecord {
  return { type: "delete", id: entry.topicId };
}

export class TopicTable {
  readonly #byName = new Map<string, TopicEntry>();
  readonly #nameById = new Map<string, string>();
  /** Topic names by `collisionName`. */
  readonly #byCollisionName = new Map<string, string>();
  readonly #bootstrapNode: NodeId | null;
  readonly topicShare = new FairShare(LIMITS.topicsMax, "topics");
  readonly partitionShare = new FairShare(LIMITS.brokerPartitionsMax, "partitions");
  /** Names of the topics that changed since the last `drainChanged` call. */
  #changed = new Set<string>();

  /**
   * In a cluster, `bootstrapNode` is the node that hosts the topics that were created while it was a standalone broker.
   */
  constructor(bootstrapNode: NodeId | null = null) {
    this.#bootstrapNode = bootstrapNode;
  }

  get size(): number {
    return this.#byName.size;
  }

  /** The total number of partitions in all topics. */
  get partitionCount(): number {
    return this.partitionShare.used;
  }

  get(name: string): TopicEntry | undefined {
    return this.#byName.get(name);
  }

  /** Returns the name of the topic with this id, if it exists. */
  nameOf(topicId: string): string | undefined {
    return this.#nameById.get(topicId);
  }

  /** Returns and clears the names of the topics that were created, changed or deleted since the previous call. */
  drainChanged(): ReadonlySet<string> {
    const changed = this.#changed;
    this.#changed = new Set();
    return changed;
  }

  /** Marks every topic as changed, because the defaults that topics inherit have changed. */
  markAllChanged(): void {
    for (const name of this.#byName.keys()) this.#changed.add(name);
  }

  /** Sorted by name. */
  names(): string[] {
    return [...this.#byName.keys()].sort((left, right) => (left < right ? -1 : left > right ? 1 : 0));
  }

  entries(): IterableIterator<TopicEntry> {
    return this.#byName.values();
  }

  /** Returns the existing topic whose name equals or collides with `name`. */
  findColliding(name: string): string | undefined {
    return this.#byCollisionName.get(collisionName(name));
  }

  /**
   * Whether a partition directory belongs to a current topic. LSM topics have no directories, so a directory with such
   * a topic's name belongs to an earlier incarnation. An empty `topicId` matches any id.
   */
  hasDirectory(topic: string, partition: PartitionId, topicId: string): boolean {
    const entry = this.#byName.get(topic);
    return entry !== undefined && entry.engine === "log" && (topicId === "" || entry.topicId === topicId) &&
      partition < entry.partitions;
  }

  hasPartition(topicId: string, partition: PartitionId): boolean {
    return partition < (this.#byName.get(this.#nameById.get(topicId) ?? "")?.partitions ?? 0);
  }

  apply(record: MetadataRecord): void {
    switch (record.type) {
      case "snapshot":
        this.markAllChanged();
        for (const entry of this.#byName.values()) this.#charge(entry, -1);
        this.#byName.clear();
        this.#nameById.clear();
        this.#byCollisionName.clear();
        return;
      case "topic":
        return this.#put({
          name: topicName(record),
          topicId: readString(record, "id"),
          partitions: readCount(record, "partitions"),
          engine: engine(record),
          config: config(record),
          assignment: assignment(record),
          moves: moves(record),
          ...(record["growsTo"] === undefined ? {} : { growsTo: readCount(record, "growsTo") }),
          ...readFirstOffsets(record),
          ...(record["restoredBy"] === undefined ? {} : { restoredBy: readString(record, "restoredBy") }),
          ...readPreviousCounts(record),
          ...(record["owner"] === undefined ? {} : { owner: readString(record, "owner") }),
        });
      case "change": {
        const entry = this.#entryOf(readString(record, "id"));
        const partitions = readCount(record, "partitions");
        return this.#put({
          ...entry,
          partitions,
          config: config(record),
          assignment: assignment(record),
          ...readPreviousCounts(record),
        });
      }
      case "assign":
        return this.#put(applyAssignRecord(this.#entryOf(readString(record, "id")), record));
      case "delete": {
        const entry = this.#entryOf(readString(record, "id"));
        this.#byName.delete(entry.name);
        this.#nameById.delete(entry.topicId);
        this.#byCollisionName.delete(collisionName(entry.name));
        this.#charge(entry, -1);
        this.#changed.add(entry.name);
        return;
      }
      default:
        // The record was written by a newer version. Skipping it would lose the change.
        throw new SentinelError(
          "storage_error",
          `The metadata log has a record of unknown type ${record.type}. It may have been written by a newer version`,
        );
    }
  }

  /** Throws if `apply` would, without changing anything: applies the record to a copy of the entries that it names. */
  validate(record: MetadataRecord): void {
    const copy = new TopicTable(this.#bootstrapNode);
    for (const name of [record["name"], this.#nameById.get(String(record["id"]))]) {
      const entry = typeof name === "string" ? this.#byName.get(name) : undefined;
      if (entry !== undefined) copy.#put(entry);
    }
    copy.apply(record);
  }

  /** Returns one record per topic. */
  snapshot(): MetadataRecord[] {
    return this.names().map((name) => topicRecord(this.#byName.get(name)!));
  }

  #put(entry: TopicEntry): void {
    if (entry.assignment === null && this.#bootstrapNode !== null) {
      const assignment = new Array<readonly NodeId[]>(entry.partitions).fill([this.#bootstrapNode]);
      return this.#put({ ...entry, assignment, growsTo: REPLICAS_DEFAULT });
    }
    const previous = this.#byName.get(entry.name);
    const isValidSuccessor = previous === undefined ||
      (previous.topicId === entry.topicId && previous.partitions <= entry.partitions);
    if (!isValidSuccessor || (this.#nameById.get(entry.topicId) ?? entry.name) !== entry.name) {
      // The log on disk can be corrupt, so report an invalid record as a storage error instead of failing an assertion.
      throw new SentinelError(
        "storage_error",
        `The metadata log creates topic ${entry.name} twice or reduces its partition count`,
      );
    }
    if (previous !== undefined) this.#charge(previous, -1);
    this.#charge(entry, 1);
    this.#byName.set(entry.name, entry);
    this.#byCollisionName.set(collisionName(entry.name), entry.name);
    this.#nameById.set(entry.topicId, entry.name);
    this.#changed.add(entry.name);
  }

  #charge({ owner, partitions }: TopicEntry, sign: 1 | -1): void {
    this.topicShare.add(owner ?? null, sign);
    this.partitionShare.add(owner ?? null, sign * partitions);
  }

  #entryOf(topicId: string): TopicEntry {
    const entry = this.#byName.get(this.#nameById.get(topicId) ?? "");
    if (entry === undefined) {
      throw new SentinelError("storage_error", `The metadata log changes topic id ${topicId}, which was never created`);
    }
    return entry;
  }
}

function readString(record: MetadataRecord, name: string): string {
  const value = record[name];
  if (typeof value === "string") return value;
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log has no ${name}`);
}

/** The name is used as a directory name, so an invalid one could point outside the data directory. */
function topicName(record: MetadataRecord): string {
  const name = readString(record, "name");
  const error = validateTopicName(name);
  if (error === null) return name;
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log is not valid: ${error}`);
}

function readCount(record: MetadataRecord, name: string): number {
  const value = record[name];
  if (typeof value === "number" && Number.isInteger(value) && value > 0 && value <= LIMITS.topicPartitionsMax) {
    return value;
  }
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log has no ${name}`);
}

function engine(record: MetadataRecord): StorageEngine {
  const value = record["engine"] ?? "log";
  if (value === "log" || value === "lsm") return value;
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log has an unknown engine`);
}

function config(record: MetadataRecord): TopicConfig {
  const value = record["config"];
  const isConfig = typeof value === "object" && value !== null && !Array.isArray(value) &&
    Object.values(value).every((setting) => typeof setting === "string");
  if (isConfig) return { ...(value as TopicConfig) };
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log has no config`);
}

function assignment(record: MetadataRecord): readonly (readonly NodeId[])[] | null {
  const value = record["assignment"];
  if (value === undefined) return null;
  if (Array.isArray(value) && value.length === record["partitions"] && value.every(isNodes)) return value;
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log has no valid assignment`);
}

function readFirstOffsets({ type, firstOffsets }: MetadataRecord): Pick<TopicEntry, "firstOffsets"> {
  if (firstOffsets === undefined) return {};
  const isOffset = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;
  if (Array.isArray(firstOffsets) && firstOffsets.every(isOffset)) return { firstOffsets };
  throw new SentinelError("storage_error", `A ${type} record of the metadata log has no valid firstOffsets`);
}

function readPreviousCounts({ type, previousCounts }: MetadataRecord): Pick<TopicEntry, "previousCounts"> {
  if (previousCounts === undefined) return {};
  const isValid = (each: unknown): boolean =>
    Array.isArray(each) && each.length === 2 && each.every(Number.isSafeInteger) && each[0] > 0;
  if (Array.isArray(previousCounts) && previousCounts.every(isValid)) return { previousCounts };
  throw new SentinelError("storage_error", `A ${type} record of the metadata log has no valid previousCounts`);
}

function isNodes(value: unknown): value is readonly NodeId[] {
  return Array.isArray(value) && value.length > 0 && value.every((node) => Number.isSafeInteger(node) && node >= 0);
}

function moves(record: MetadataRecord): TopicEntry["moves"] {
  const value = record["moves"] ?? [];
  const isMove = (move: unknown): move is [PartitionId, readonly NodeId[] | null] =>
    Array.isArray(move) && Number.isSafeInteger(move[0]) && (move[1] === null || isNodes(move[1]));
  if (Array.isArray(value) && value.every(isMove)) return new Map(value);
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log has no valid moves`);
}

/** Returns the entry after applying an `assign` record. */
function applyAssignRecord(entry: TopicEntry, record: MetadataRecord): TopicEntry {
  const value = record["partitions"];
  const nodesOf = [...entry.assignment ?? []];
  const moved = new Map(entry.moves);
  for (const move of Array.isArray(value) ? value : [null]) {
    const [partition, nodes, before] = Array.isArray(move) ? move : [];
    if (nodesOf[partition] === undefined || !isNodes(nodes) || (before !== null && !isNodes(before))) {
      throw new SentinelError(
        "storage_error",
        `An assign record of the metadata log is not valid for topic ${entry.name}`,
      );
    }
    nodesOf[partition] = nodes;
    moved.set(partition, before);
  }
  const { growsTo = 0, ...grown } = entry;
  return { ...(nodesOf.every(({ length }) => length >= growsTo) ? grown : entry), assignment: nodesOf, moves: moved };
}

/** A partition and its target replicas, preferred leader first. */
export type ReassignmentRequest = readonly [PartitionId, readonly NodeId[] | null];
