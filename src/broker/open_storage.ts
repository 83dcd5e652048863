/** Opens a broker's storage from a data directory: the metadata log, the shared LSM store, and every partition. */
import { SentinelError } from "../base/errors.ts";
import type { Settings } from "../base/settings.ts";
import { ClusterMember } from "../cluster/cluster_member.ts";
import type { DiskMonitor } from "../cluster/disk_monitor.ts";
import { OfflineReplica } from "../cluster/offline_replica.ts";
import { METADATA_GROUP, PartitionStore, type PartitionStoreOptions } from "../cluster/partition_store.ts";
import { SharedLsmStore } from "../cluster/shared_lsm_store.ts";
import { DynamicBrokerConfigs } from "../metadata/dynamic_broker_configs.ts";
import {
  METADATA_LOG_SETTINGS,
  MetadataLog,
  type MetadataRecord,
  type MetadataState,
} from "../metadata/metadata_log.ts";
import { NodeRegistry } from "../metadata/node_registry.ts";
import { ProducerIdAllocator } from "../metadata/producer_ids.ts";
import { isTiered } from "../metadata/topic_config.ts";
import { TopicTable } from "../metadata/topic_table.ts";
import { TopicChangeValidator } from "../partitions/controller/topic_change_validator.ts";
import { TopicController } from "../partitions/controller/topic_controller.ts";
import { ReplicaReconciler } from "../partitions/replica_reconciler.ts";
import { type OpenReport, TopicRegistry } from "../partitions/topic_registry.ts";
import type { BrokerHooks } from "../partitions/types.ts";
import type { Platform } from "../platform/platform.ts";
import { failClosed, type Fallback } from "../security/fail_closed.ts";
import { SecurityStore } from "../security/security_store.ts";
import { type DataDirectory, raiseFormat, storeIdentity } from "../storage/data_directory.ts";
import { migrateV1Votes } from "../storage/migrate_v1_votes.ts";
import { NODE_STATE_FILE, NodeState } from "../storage/node_state.ts";

const METADATA_REPLICA_SETTINGS = { durability: "fsync", log: METADATA_LOG_SETTINGS } as const;

export interface OpenStorage {
  readonly topics: TopicRegistry;
  readonly metadata: MetadataLog;
  readonly tables: Pick<MetadataTables, "portableRecords">;
  readonly producerIds: ProducerIdAllocator;
  readonly security: SecurityStore;
  /** `member` and `nodes` are null on a standalone broker. */
  readonly member: ClusterMember | null;
  readonly nodes: NodeRegistry | null;
  /** The broker closes it after everything that uses it. */
  readonly lsmStore: SharedLsmStore;
  readonly store: Pick<PartitionStore, "closeJournal">;
  readonly state: NodeState;
  readonly report: OpenReport;
}

/** Recovers every partition. On failure, it closes everything that it opened. */
export async function openStorage(
  { disk, clock, applicationClock, jwt, random }: Platform,
  settings: Settings,
  directory: DataDirectory,
  hooks: BrokerHooks,
  diskMonitor?: DiskMonitor,
): Promise<OpenStorage> {
  const { cluster, onError, log, onFirstAcl, tier } = hooks;
  const { data: path, partitions: partitionsDefault, durability, segmentBytesMin } = settings;
  const state = await openNodeState({ disk, random }, directory, onError);
  const memberOptions = { clock, random, onError, log, diskMonitor, rack: settings.rack };
  const member = cluster === undefined ? null : new ClusterMember(cluster, state, memberOptions);
  const node = { node: settings.nodeId, clock, random, state, member };
  const errorHook = onError === undefined ? {} : { onError };
  const { store, lsmStore } = createStores({ ...node, disk }, settings, directory, hooks);
  let topics: TopicRegistry | null = null;
  try {
    if (!directory.isNew) await store.recoverJournal();
    await store.openLsmStore();
    const metadataReplica = await store.openMetadataLog(directory.isNew, METADATA_REPLICA_SETTINGS);
    if (directory.isNew) await storeIdentity(disk, path, directory);
    const metadata = new MetadataLog(metadataReplica, clock);
    const producerIds = new ProducerIdAllocator(metadata, clock.nowMs());
    const clusterClock = applicationClock ?? member?.clusterClock ?? clock;
    const security = new SecurityStore({
      metadata,
      clock: clusterClock,
      random,
      jwt,
      reservedPrefixes: settings.oidc?.map(({ prefix }) => prefix),
      isAuthRequired: settings.secretFile !== undefined,
      ...(onFirstAcl === undefined ? {} : { onFirstAcl }),
    });
    const hasBucket = tier !== undefined;
    const configDefaults = { durability, engine: settings.storageEngine, segmentBytesMin, hasBucket };
    const nodes = member === null ? null : new NodeRegistry({ ...settings, log, member, metadata });
    const table = new TopicTable(member?.initialVoters[0]?.id);
    const brokerConfigs = new DynamicBrokerConfigs(settings.nodeId);
    const parts = { ...node, ...errorHook, store, table, metadata, partitionsDefault, configDefaults, brokerConfigs };
    const [local, changes] = [
      new ReplicaReconciler(parts),
      new TopicChangeValidator({ ...parts, clock: clusterClock }),
    ];
    const controller = new TopicController({ metadata, local, changes, isStandalone: member === null });
    topics = new TopicRegistry({ ...parts, local, changes, controller });
    repairCorruption({ member, store, lsmStore, metadata, local });
    const tables = new MetadataTables({ table, producerIds, security, nodes, brokerConfigs, ...errorHook });
    metadata.validate = (record) => tables.validate(record);
    await metadata.follow((records) => {
      tables.apply(records);
      local.follow();
    });
    const tiered = settings.bucket === undefined ? [...table.entries()].find(isTiered) : undefined;
    if (tiered) {
      throw new SentinelError("invalid_config", `Topic ${tiered.name} uses tiered storage: start with --bucket`);
    }
    if (tier !== undefined) tier.topics = topics;
    const report = await local.open();
    metadata.enableSnapshots(tables);
    if (metadataReplica instanceof OfflineReplica) report.offline.push(metadataReplica.failure);
    return { topics, metadata, tables, producerIds, security, member, nodes, store, lsmStore, state, report };
  } catch (thrown) {
    // The caller may try again in this process.
    await topics?.close(new SentinelError("shutting_down", "The broker could not start")).catch(() => {});
    await closeSharedStorage({ store, lsmStore, member, state });
    throw thrown;
  }
}

/** Creates the stores of the partitions, without any I/O. */
function createStores(
  node: Pick<PartitionStoreOptions, "node" | "disk" | "clock" | "random" | "state" | "member">,
  settings: Settings,
  { directoryId }: DataDirectory,
  { onError, log, commitPolicyOf, tier }: BrokerHooks,
): { readonly store: PartitionStore; readonly lsmStore: SharedLsmStore } {
  const { disk, clock } = node;
  const { data: path, flushIntervalMs, lsmMemtableBytes: memtableBytes } = settings;
  const errorHook = onError === undefined ? {} : { onError };
  const lsmStore = new SharedLsmStore({ disk, clock, path, directoryId, memtableBytes, ...errorHook });
  const store = new PartitionStore({
    ...node,
    path,
    directoryId,
    flushIntervalMs,
    // Syncs cost nothing in memory.
    journalBytes: settings.memory ? 0 : settings.journalBytes,
    lsm: lsmStore,
    log,
    tier,
    ...(commitPolicyOf === undefined ? {} : { commitPolicyOf }),
  });
  return { store, lsmStore };
}

/** Opens the node state file, after upgrading a data directory of format 1. */
async function openNodeState(
  { disk, random }: Pick<Platform, "disk" | "random">,
  directory: DataDirectory,
  onError: BrokerHooks["onError"],
): Promise<NodeState> {
  const { path, isNew } = directory;
  const wasMigrated = !isNew && await raiseFormat(disk, path, () => migrateV1Votes(disk, random, directory));
  const state = await NodeState.open(disk, random, directory);
  if (state.wasLost && !wasMigrated) {
    onError?.(new SentinelError("storage_error", `${path}/${NODE_STATE_FILE} is missing or corrupt; recreating it`));
  }
  return state;
}

/** Connects the components that detect corruption to those that rebuild replicas and indexes. */
function repairCorruption({ member, store, lsmStore, metadata, local }: {
  readonly member: ClusterMember | null;
  readonly lsmStore: SharedLsmStore;
  readonly store: PartitionStore;
  readonly metadata: MetadataLog;
  readonly local: ReplicaReconciler;
}): void {
  lsmStore.onCorruption = () => lsmStore.failure === null ? local.salvageLsmStore() : local.replaceLsmStoreOfIndexes();
  if (member === null) return;
  member.onRebuild = (group) => {
    if (group === METADATA_GROUP) metadata.rebuild(() => store.rebuildMetadataLog(METADATA_REPLICA_SETTINGS));
    else local.rebuild(group);
  };
}

/** Closes storage that was opened without a broker. */
export async function closeStorage({ topics, ...below }: OpenStorage): Promise<void> {
  try {
    await topics.close(new SentinelError("shutting_down", "The data directory is closed"));
  } finally {
    await closeSharedStorage(below);
  }
}

/**
 * Converts a standalone broker into the first node of a cluster, whose logs are the only replicas of their partitions.
 * The identity is written last, so the directory remains a standalone broker's if the process crashes before that.
 */
export async function becomeFirstNode(
  platform: Platform,
  settings: Settings,
  directory: DataDirectory,
): Promise<void> {
  const standalone = await openStorage(platform, settings, directory, {});
  try {
    // A cluster node requires a complete node state file.
    await standalone.state.finishRebuild();
  } finally {
    await closeStorage(standalone);
  }
  await storeIdentity(platform.disk, settings.data, directory);
}

/** Closes the remaining storage. The topics must be closed, and nothing else may be using the LSM store. */
export async function closeSharedStorage(
  { store, lsmStore, member, state }: Pick<OpenStorage, "store" | "lsmStore" | "member" | "state">,
): Promise<void> {
  try {
    await store.closeJournal();
    await lsmStore.close();
  } finally {
    await member?.close();
    await state.close();
  }
}

interface Tables {
  readonly table: TopicTable;
  readonly producerIds: ProducerIdAllocator;
  readonly security: SecurityStore;
  readonly brokerConfigs: DynamicBrokerConfigs;
  /** Null on a standalone broker. */
  readonly nodes: NodeRegistry | null;
  /** Reports an invalid committed record. */
  readonly onError?: (error: SentinelError) => void;
}

/** The state that the metadata log describes. Each record type belongs to one table. */
class MetadataTables implements MetadataState {
  readonly #tables: Tables;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get size(): number {
    return this.#tables.table.size + this.#tables.security.size;
  }

  /** Returns why `apply` would reject the record in the current state, or null. Changes nothing. */
  validate(record: MetadataRecord): string | null {
    const { table, producerIds, security, nodes, brokerConfigs } = this.#tables;
    try {
      const isHandled = brokerConfigs.validate(record) || producerIds.validate(record) || security.validate(record) ||
        nodes?.validate(record) === true;
      if (!isHandled) table.validate(record);
      return null;
    } catch (thrown) {
      if (thrown instanceof SentinelError) return thrown.message;
      throw thrown;
    }
  }

  /** Applies committed records. Throws `storage_error` at an invalid record that has no safe fallback. */
  apply(records: readonly MetadataRecord[]): void {
    const { nodes, onError } = this.#tables;
    for (const record of records) {
      try {
        this.#applyRecord(record);
      } catch (thrown) {
        if (!(thrown instanceof SentinelError)) throw thrown;
        const fallback = this.#fallbackFor(record);
        if (fallback === null) throw thrown;
        for (const substitute of fallback.records) this.#applyRecord(substitute);
        onError?.(new SentinelError("storage_error", `${thrown.message}. ${fallback.consequence}`));
      }
    }
    nodes?.follow();
  }

  records(): readonly MetadataRecord[] {
    const { table, producerIds, security, nodes, brokerConfigs } = this.#tables;
    return [
      ...brokerConfigs.snapshot(),
      ...table.snapshot(),
      ...producerIds.snapshot(),
      ...security.snapshot(),
      ...nodes?.snapshot() ?? [],
    ];
  }

  /** The records that are valid in another cluster too: all except those about topics, producer ids and nodes. */
  portableRecords(): MetadataRecord[] {
    const { table, producerIds, nodes } = this.#tables;
    const local = new Set(
      [table, producerIds, nodes].flatMap((each) => each?.snapshot() ?? []).map(({ type }) => type),
    );
    return this.records().filter(({ type, node }) => !local.has(type) && typeof node !== "number");
  }

  #applyRecord(record: MetadataRecord): void {
    const { table, producerIds, security, nodes, brokerConfigs } = this.#tables;
    if (brokerConfigs.apply(record)) return table.markAllChanged();
    const isHandled = producerIds.apply(record) || security.apply(record) || nodes?.apply(record) === true;
    if (!isHandled) table.apply(record);
  }

  /**
   * Returns what to apply instead of an invalid record. The result depends only on the log, so all nodes agree.
   *
   * Returns null if continuing could lose data. Without the record that creates a topic, the node would delete the topic's
   * files; without a block of producer ids or a node record, it could assign an id twice; and an unknown record type comes
   * from a later version.
   */
  #fallbackFor(record: MetadataRecord): Fallback | null {
    if (record.type !== "change" && record.type !== "assign") return failClosed(record);
    const name = this.#tables.table.nameOf(String(record["id"]));
    if (name === undefined) return null;
    return { records: [], consequence: `The record is skipped, and topic ${name} is unchanged` };
  }
}
