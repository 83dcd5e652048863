/**
 * The topics that the metadata log tells of: a pure machine, fed with one record after another. The same records give
 * the same table, on every node and at every start.
 */
import type { MetadataRecord } from "./metadata_log.ts";
import type { StorageEngine } from "../cluster/partition_store.ts";
import type { NodeId, Offset, PartitionId } from "../base/ids.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { REPLICAS_DEFAULT } from "./replication_factor.ts";
import type { StoredSettings, TopicConfig } from "./topic_config.ts";
import { collisionName, topicNameFault } from "./topic_name.ts";

/** One incarnation of a topic. */
export interface TopicEntry extends StoredSettings {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
  /** The nodes of each partition's replicas, the preferred leader first; null: all are on the only node there is. */
  readonly assignment: readonly (readonly NodeId[])[] | null;
  /** The partitions that were assigned anew since they were made: where each was before, or null when its move is over. */
  readonly moves: ReadonlyMap<PartitionId, readonly NodeId[] | null>;
  /** It has fewer replicas than this for lack of nodes, and gets them when there are enough. */
  readonly growsTo?: number;
  /** Of a topic that was restored: where the logs of its partitions began in this cluster. */
  readonly firstOffsets?: readonly Offset[];
}

/** A partition that is assigned anew, or has come to where it belongs. */
export interface PartitionMove {
  readonly partition: PartitionId;
  readonly nodes: readonly NodeId[];
  /** See `TopicEntry.moves`. */
  readonly before: readonly NodeId[] | null;
}

export function topicRecord(entry: TopicEntry): MetadataRecord {
  const { name, topicId: id, partitions, engine, config, assignment, moves, growsTo, firstOffsets } = entry;
  // Records from before there was a choice have no engine.
  const chosen = { ...(engine === "log" ? {} : { engine }), ...(assignment === null ? {} : { assignment }) };
  const moved = { ...(moves.size === 0 ? {} : { moves: [...moves] }), ...(growsTo === undefined ? {} : { growsTo }) };
  return { type: "topic", name, id, partitions, ...chosen, ...moved, ...(firstOffsets && { firstOffsets }), config };
}

export function changeRecord(entry: TopicEntry): MetadataRecord {
  const { topicId: id, partitions, config, assignment } = entry;
  return { type: "change", id, partitions, config, ...(assignment === null ? {} : { assignment }) };
}

export function assignRecord({ topicId: id }: TopicEntry, moves: readonly PartitionMove[]): MetadataRecord {
  return { type: "assign", id, partitions: moves.map(({ partition, nodes, before }) => [partition, nodes, before]) };
}

export function deleteRecord(entry: TopicEntry): MetadataRecord {
  return { type: "delete", id: entry.topicId };
}

export class TopicTable {
  readonly #byName = new Map<string, TopicEntry>();
  readonly #nameById = new Map<string, string>();
  /** By the name without `.` and `_` differences, which Kafka holds for the same. */
  readonly #twins = new Map<string, string>();
  readonly #founder: NodeId | null;
  #partitions = 0;
  /** Names whose topics have changed since somebody asked. */
  #changed = new Set<string>();

  /** `founder`: in a cluster, the node that has the topics from the time when it stood alone. */
  constructor(founder: NodeId | null = null) {
    this.#founder = founder;
  }

  get size(): number {
    return this.#byName.size;
  }

  /** Partitions of all topics. */
  get partitionCount(): number {
    return this.#partitions;
  }

  get(name: string): TopicEntry | undefined {
    return this.#byName.get(name);
  }

  /** The name of the topic that has this id now. */
  nameOf(topicId: string): string | undefined {
    return this.#nameById.get(topicId);
  }

  /** The names whose topics were made, changed or deleted since the last call. */
  takeChanged(): ReadonlySet<string> {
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

  /** The topic that has this name, or one that collides with it. */
  twinOf(name: string): string | undefined {
    return this.#twins.get(collisionName(name));
  }

  /** A topic in the tree has no directories; what has its name there was another incarnation's. An empty id is any. */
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
        this.#byName.clear();
        this.#nameById.clear();
        this.#twins.clear();
        this.#partitions = 0;
        return;
      case "topic":
        return this.#put({
          name: topicName(record),
          topicId: text(record, "id"),
          partitions: count(record, "partitions"),
          engine: engine(record),
          config: config(record),
          assignment: assignment(record),
          moves: moves(record),
          ...(record["growsTo"] === undefined ? {} : { growsTo: count(record, "growsTo") }),
          ...restored(record),
        });
      case "change": {
        const entry = this.#entryOf(text(record, "id"));
        const partitions = count(record, "partitions");
        return this.#put({ ...entry, partitions, config: config(record), assignment: assignment(record) });
      }
      case "assign":
        return this.#put(assigned(this.#entryOf(text(record, "id")), record));
      case "delete": {
        const entry = this.#entryOf(text(record, "id"));
        this.#byName.delete(entry.name);
        this.#nameById.delete(entry.topicId);
        this.#twins.delete(collisionName(entry.name));
        this.#partitions -= entry.partitions;
        this.#changed.add(entry.name);
        return;
      }
      default:
        // A record of a later version: going on without it would lose what it says.
        throw new SentinelError(
          "storage_error",
          `The metadata log has a record of type ${record.type}, which this program does not know`,
        );
    }
  }

  /** Throws if `apply` would, without changing anything: applies the record to a copy of the entries that it names. */
  validate(record: MetadataRecord): void {
    const copy = new TopicTable(this.#founder);
    for (const name of [record["name"], this.#nameById.get(String(record["id"]))]) {
      const entry = typeof name === "string" ? this.#byName.get(name) : undefined;
      if (entry !== undefined) copy.#put(entry);
    }
    copy.apply(record);
  }

  /** Everything that is, as records. */
  snapshot(): MetadataRecord[] {
    return this.names().map((name) => topicRecord(this.#byName.get(name)!));
  }

  #put(entry: TopicEntry): void {
    if (entry.assignment === null && this.#founder !== null) {
      const assignment = new Array<readonly NodeId[]>(entry.partitions).fill([this.#founder]);
      return this.#put({ ...entry, assignment, growsTo: REPLICAS_DEFAULT });
    }
    const previous = this.#byName.get(entry.name);
    const isNext = previous === undefined ||
      (previous.topicId === entry.topicId && previous.partitions <= entry.partitions);
    if (!isNext || (this.#nameById.get(entry.topicId) ?? entry.name) !== entry.name) {
      // The log is a file and may be damaged, so a start reports a bad record as an error, not as a bug.
      throw new SentinelError("storage_error", `The metadata log makes topic ${entry.name} twice, or shrinks it`);
    }
    this.#partitions += entry.partitions - (previous?.partitions ?? 0);
    this.#byName.set(entry.name, entry);
    this.#twins.set(collisionName(entry.name), entry.name);
    this.#nameById.set(entry.topicId, entry.name);
    this.#changed.add(entry.name);
  }

  #entryOf(topicId: string): TopicEntry {
    const entry = this.#byName.get(this.#nameById.get(topicId) ?? "");
    if (entry === undefined) {
      throw new SentinelError("storage_error", `The metadata log changes topic id ${topicId}, which it never made`);
    }
    return entry;
  }
}

function text(record: MetadataRecord, name: string): string {
  const value = record[name];
  if (typeof value === "string") return value;
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log has no ${name}`);
}

/** The name becomes a directory's: one that no caller could have given leads out of the data directory. */
function topicName(record: MetadataRecord): string {
  const name = text(record, "name");
  const fault = topicNameFault(name);
  if (fault === null) return name;
  throw new SentinelError("storage_error", `A ${record.type} record of the metadata log is not valid: ${fault}`);
}

function count(record: MetadataRecord, name: string): number {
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

function restored({ type, firstOffsets }: MetadataRecord): Pick<TopicEntry, "firstOffsets"> {
  if (firstOffsets === undefined) return {};
  const isOffset = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;
  if (Array.isArray(firstOffsets) && firstOffsets.every(isOffset)) return { firstOffsets };
  throw new SentinelError("storage_error", `A ${type} record of the metadata log has no valid firstOffsets`);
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

/** The topic with some partitions assigned anew. */
function assigned(entry: TopicEntry, record: MetadataRecord): TopicEntry {
  const value = record["partitions"];
  const nodesOf = [...entry.assignment ?? []];
  const moved = new Map(entry.moves);
  for (const move of Array.isArray(value) ? value : [null]) {
    const [partition, nodes, before] = Array.isArray(move) ? move : [];
    if (nodesOf[partition] === undefined || !isNodes(nodes) || (before !== null && !isNodes(before))) {
      throw new SentinelError("storage_error", `An assign record of the metadata log does not fit topic ${entry.name}`);
    }
    nodesOf[partition] = nodes;
    moved.set(partition, before);
  }
  const { growsTo = 0, ...grown } = entry;
  return { ...(nodesOf.every(({ length }) => length >= growsTo) ? grown : entry), assignment: nodesOf, moves: moved };
}

/** A partition and its nodes, the preferred leader first. */
export type WantedMove = readonly [PartitionId, readonly NodeId[] | null];
