/**
 * Recovers from permanent quorum loss, as a last resort, on stopped nodes. Records that only the lost nodes had are lost,
 * and their offsets are reused. Every step is safe to run again after a crash.
 *
 * 1. `prepareRecovery` writes each survivor's report. The node cannot start while that exists, so it stays accurate.
 * 2. `recoverUnsafely` runs on each survivor with all reports. The most complete replica of each partition becomes its
 *    only voter. All other replicas get a new incarnation, so they can never elect a second leader, and rejoin as
 *    learners. The node with the most complete metadata log also records the new assignments and removes the lost nodes.
 *
 * A single survivor needs no first step. If the metadata log has kept its quorum, nodes can instead be recovered one at
 * a time by naming the lost nodes, which covers only the partitions that have exactly one voter left. The lost nodes
 * must have been fenced first, because they could otherwise return and form a second quorum of those partitions.
 */
import { SentinelError } from "../base/errors.ts";
import { type NodeId, type Offset, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import { type ClusterNode, type Peers, RpcError } from "../cluster/peers.ts";
import { METADATA_GROUP } from "../cluster/partition_store.ts";
import type { Replica } from "../cluster/replica.ts";
import { newReplica } from "../cluster/vote_store.ts";
import { type TopicEntry, topicRecord } from "../metadata/topic_table.ts";
import type { Platform } from "../platform/platform.ts";
import { openNodeDirectory, readIdentity, RECOVERY_REPORT_FILE } from "../storage/data_directory.ts";
import { readSmallFile, replaceFile } from "../storage/file_io.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import { closeStorage, type OpenStorage, openStorage } from "./open_storage.ts";
import { holdersOf, type LogState, parseReports, type RecoveryReport } from "./recovery_report.ts";

export interface RecoveryPlan {
  readonly clusterId: string;
  readonly node: NodeId;
  readonly lost: readonly NodeId[];
  /** The nodes that remain, starting with the next controller. Empty if only some partitions are recovered. */
  readonly survivors: readonly NodeId[];
  /** False if this node's metadata may be stale, as after a crash. Recent topics are then not listed. */
  readonly isListComplete: boolean;
  /** The partitions that may lose records. `kept` is the end offset of the chosen log, or why there is none. */
  readonly partitions: readonly {
    readonly topic: string;
    readonly partition: PartitionId;
    readonly kept: Offset | "no_replica" | "corrupt";
    /** The node whose replica is kept. */
    readonly node: NodeId;
  }[];
  /** The partitions that have lost their quorum, but need the reports of all survivors. */
  readonly skipped: readonly string[];
}

export interface RecoveryOptions {
  /** The nodes that are permanently lost. An empty list means all nodes without a report. */
  readonly lost: readonly NodeId[];
  /** The concatenated results of `prepareRecovery` on all survivors. Without it, this node is the only survivor. */
  readonly reports?: string | undefined;
  /** Nothing is changed unless this resolves to true. */
  readonly confirm: (plan: RecoveryPlan) => Promise<boolean>;
}

const NO_PEERS: Peers = {
  hasCapacity: () => false,
  send: () => {},
  call: () => ({
    result: Promise.reject(new RpcError("Other nodes are not contacted during recovery", false)),
    cancel: () => {},
  }),
  isUp: () => false,
  featureLevelOf: () => null,
};

const PROCEDURE = "Stop all surviving nodes, and recover them together with --prepare and --survivors";

/** Returns the report of the directory `settings.data`, and keeps the node from starting until it is recovered. */
export function prepareRecovery(platform: Platform, settings: Settings): Promise<string> {
  return StoppedNode.use(platform, settings, async (node) => {
    const stored = await node.storedReport();
    if (stored !== null) return stored;
    const text = JSON.stringify(await node.inspect((_, report) => report));
    await replaceFile(platform.disk, settings.data, RECOVERY_REPORT_FILE, new TextEncoder().encode(text));
    return text;
  });
}

/**
 * Recovers the directory `settings.data` and returns the applied plan, or null if it was not confirmed. Fails with
 * `storage_error` if the directory is in use or is not a cluster node's, and with `invalid_parameter` if `lost` or
 * `reports` is invalid.
 */
export function recoverUnsafely(
  platform: Platform,
  settings: Settings,
  { lost, reports: text, confirm }: RecoveryOptions,
): Promise<RecoveryPlan | null> {
  return StoppedNode.use(platform, settings, async (node) => {
    const given = await node.validateReports(text);
    const { plan, reports, recovered } = await node.inspect((storage, own) => {
      const reports = given ?? [own];
      const others = peersOf(storage, own.id, lost);
      if (given === null && lost.length > 0 && others.some((id) => !lost.includes(id))) {
        return { reports, ...partialPlan(storage, own, lost) };
      }
      return { reports, plan: fullPlan(storage, own, reports), recovered: null };
    });
    if (!await confirm(plan)) return null;
    if (recovered !== null) await node.takeOver((group) => recovered.has(group), async () => {});
    else await applyFullPlan(platform, node, plan, reports);
    if (given !== null) await node.removeReport();
    return plan;
  });
}

/** A locked data directory, which is opened as at a startup with no reachable peer. */
class StoppedNode {
  readonly #platform: Platform;
  readonly #settings: Settings;
  readonly #cluster: ClusterNode;

  private constructor(platform: Platform, settings: Settings, cluster: ClusterNode) {
    this.#platform = platform;
    this.#settings = settings;
    this.#cluster = cluster;
  }

  static async use<Result>(
    platform: Platform,
    settings: Settings,
    work: (node: StoppedNode) => Promise<Result>,
  ): Promise<Result> {
    const { disk, random } = platform;
    if ((await readIdentity(disk, settings.data))?.founders === undefined) {
      throw new SentinelError("storage_error", `${settings.data} is not the data directory of a cluster node`);
    }
    const { identity, lock, path } = await openNodeDirectory(disk, random, settings.data);
    const cluster: ClusterNode = {
      directory: { ...identity!, lock, path, isNew: false },
      initialVoters: identity!.founders,
      peers: NO_PEERS,
      isRecovering: true,
      begin: () => {},
      setNodes: () => {},
      close: async () => {},
    };
    try {
      return await work(new StoppedNode(platform, { ...settings, nodeId: identity!.nodeId }, cluster));
    } finally {
      await lock.release();
    }
  }

  get #reportPath(): string {
    return `${this.#settings.data}/${RECOVERY_REPORT_FILE}`;
  }

  async storedReport(): Promise<string | null> {
    const bytes = await readSmallFile(this.#platform.disk, this.#reportPath, LIMITS.recoveryReportsBytesMax);
    return bytes && new TextDecoder().decode(bytes);
  }

  async removeReport(): Promise<void> {
    await this.#platform.disk.remove(this.#reportPath);
    await this.#platform.disk.syncDirectory(this.#settings.data);
  }

  /** Parses the survivors' reports, which must include the one in this directory. Returns null if there are none. */
  async validateReports(text: string | undefined): Promise<RecoveryReport[] | null> {
    const { clusterId, nodeId } = this.#cluster.directory;
    const stored = await this.storedReport();
    const invalid = (detail: string): SentinelError =>
      new SentinelError("invalid_parameter", `Node ${nodeId} ${detail}`);
    if (text === undefined && stored === null) return null;
    if (text === undefined) {
      throw invalid(`was prepared for a recovery with other nodes. Add --survivors, or delete ${this.#reportPath}`);
    }
    if (stored === null) throw invalid("has already been recovered, or was not prepared with --prepare");
    const reports = parseReports(text, clusterId);
    const own = JSON.stringify(parseReports(stored, clusterId)[0]);
    if (reports.some((report) => JSON.stringify(report) === own)) return reports;
    throw invalid(
      `has no current report in the --survivors file. Add the output of --prepare, and use it on all nodes`,
    );
  }

  /** Calls `use` with the open storage and the state that its logs had on disk. */
  inspect<Result>(use: (storage: OpenStorage, report: RecoveryReport) => Result): Promise<Result> {
    const opened = new Map<string, Omit<LogState, "isCorrupt">>();
    const onLogOpened = (group: string, { endOffset, epochs }: PartitionLog): void =>
      void opened.set(group, { lastEpoch: Math.max(0, epochs.latest), endOffset });
    return this.#withStorage({ onLogOpened }, async (storage) => {
      const { topics, state, nodes } = storage;
      if (isMetadataUsable(storage)) await Promise.all(topics.names().map((name) => topics.local.whenSettled(name)));
      const logs = state.rows().filter(({ isRemoved }) => !isRemoved).map(({ group, integrity }) => {
        const isCorrupt = integrity === "corrupt" || !opened.has(group);
        return [group, { isCorrupt, lastEpoch: -1, endOffset: 0, ...opened.get(group) }] as const;
      });
      const { directory: { clusterId, nodeId: id, directoryId }, initialVoters } = this.#cluster;
      const { address } = nodes!.find(id) ?? initialVoters.find((node) => node.id === id)!;
      return use(storage, { clusterId, id, directoryId, address, logs: Object.fromEntries(logs) });
    });
  }

  /**
   * Makes this node the only voter of the groups that `isMine` selects, and runs `work`. With `resignsOthers`, the node
   * also gives up its vote in every other group.
   */
  takeOver(
    isMine: (group: string) => boolean,
    work: (storage: OpenStorage) => Promise<void>,
    { resignsOthers = false } = {},
  ): Promise<void> {
    return this.#withStorage({ becomesSoleVoter: isMine }, async (storage) => {
      const { topics, state } = storage;
      await work(storage);
      const isDone = ({ topicId }: TopicEntry, replica: Replica): boolean =>
        replica.isLeader || replica.failure !== null || !isMine(partitionName(topicId, replica.partition)) ||
        String(votersOf(replica)) !== String(this.#settings.nodeId);
      await until(this.#platform, () =>
        (topics.isSettled || !isMetadataUsable(storage)) &&
        [...topics.values()].every(({ entry, replicas }) => replicas.every((replica) => isDone(entry, replica))));
      if (!resignsOthers) return;
      // An open replica would overwrite its row.
      await topics.close(new SentinelError("shutting_down", "The recovery is complete"));
      await state.putRows(
        state.rows().filter(({ group, isRemoved }) => !isRemoved && !isMine(group))
          .map((row) => ({ ...row, ...newReplica(this.#platform.random), epoch: row.epoch, minEndOffset: 0 })),
      );
    });
  }

  async #withStorage<Result>(
    hooks: Pick<ClusterNode, "becomesSoleVoter" | "onLogOpened">,
    use: (storage: OpenStorage) => Promise<Result>,
  ): Promise<Result> {
    const cluster = { ...this.#cluster, ...hooks };
    const storage = await openStorage(this.#platform, this.#settings, cluster.directory, { cluster });
    try {
      return await use(storage);
    } finally {
      await closeStorage(storage);
    }
  }
}

/** Replicas are neither created nor removed while the metadata is older than they are. */
function isMetadataUsable({ metadata, state }: OpenStorage): boolean {
  return metadata.appliedOffset >= state.metadataOffset;
}

/** Returns the other nodes, and throws unless they include all of `named`. */
function peersOf({ nodes, metadata }: OpenStorage, node: NodeId, named: readonly NodeId[] = []): NodeId[] {
  const others = [...new Set([...nodes!.ids, ...votersOf(metadata)])].filter((id) => id !== node);
  const unknown = named.find((id) => !others.includes(id));
  if (unknown === undefined) return others;
  const detail = `Node ${unknown} is not a peer of node ${node}. Its peers are ${others.join(", ")}`;
  throw new SentinelError("invalid_parameter", detail);
}

function votersOf({ members }: Pick<Replica, "members">): NodeId[] {
  return members?.voters.map(({ node }) => node) ?? [];
}

function keptOf(log: LogState | undefined): Offset | "no_replica" | "corrupt" {
  return log === undefined ? "no_replica" : log.lastEpoch < 0 ? "corrupt" : log.endOffset;
}

function assertMetadataComplete({ metadata: { replica: { endOffset } }, state }: OpenStorage): void {
  const { minEndOffset = 0, integrity } = state.get(METADATA_GROUP) ?? {};
  if (integrity === undefined || endOffset >= minEndOffset) return;
  const detail = `This node's metadata log is incomplete: it ends at offset ${endOffset}, and ` +
    `${minEndOffset} records were committed. Recover on another node, or restore the directory of the metadata log`;
  throw new SentinelError("storage_error", detail);
}

function fullPlan(storage: OpenStorage, own: RecoveryReport, reports: readonly RecoveryReport[]): RecoveryPlan {
  const { clusterId, id: node } = own;
  const byMetadata = holdersOf(reports, METADATA_GROUP);
  const survivors = byMetadata.map((holder) => holder.node);
  if (survivors[0] === node) assertMetadataComplete(storage);
  const partitions = [...storage.topics.values()].flatMap(({ entry, replicas }) =>
    replicas.filter(({ isLeader }) => !isLeader).map(({ topic, partition }) => {
      const [best] = holdersOf(reports, partitionName(entry.topicId, partition));
      return { topic, partition, kept: keptOf(best), node: best?.node ?? survivors[0]! };
    })
  );
  const lost = peersOf(storage, node).filter((id) => !survivors.includes(id));
  const isListComplete = storage.metadata.appliedOffset >= byMetadata[0]!.endOffset;
  return { clusterId, node, lost, survivors, isListComplete, partitions, skipped: [] };
}

/**
 * Plans the recovery of the groups in which this node is the only surviving voter. The assignment must agree, because
 * during a reassignment two survivors can each believe that they are the only one.
 */
function partialPlan(
  storage: OpenStorage,
  { clusterId, id: node, logs }: RecoveryReport,
  lost: readonly NodeId[],
): { readonly plan: RecoveryPlan; readonly recovered: ReadonlySet<string> } {
  const left = (nodes: readonly NodeId[]): NodeId[] => [...new Set(nodes)].filter((id) => !lost.includes(id));
  const hasQuorum = (voters: readonly NodeId[]): boolean => 2 * left(voters).length > voters.length;
  assertMetadataComplete(storage);
  // An observer does not know the initial voters, which are not in the log.
  const metadataVoters = votersOf(storage.metadata);
  if (metadataVoters.length > 0 && !hasQuorum(metadataVoters)) {
    const detail = `Without nodes ${lost.join(", ")} the metadata log has no quorum. ${PROCEDURE}`;
    throw new SentinelError("invalid_parameter", detail);
  }
  const withoutQuorum = [...storage.topics.values()].flatMap(({ entry: { topicId, assignment, moves }, replicas }) =>
    replicas.flatMap((replica) => {
      const { topic, partition } = replica;
      const [assigned, before, voters] = [assignment![partition]!, moves.get(partition), votersOf(replica)];
      if (hasQuorum(voters.length > 0 ? voters : before ?? assigned)) return [];
      const candidates = left([...assigned, ...before ?? [], ...voters]);
      return [{ topic, partition, group: partitionName(topicId, partition), candidates }];
    })
  );
  const recoverable = withoutQuorum.filter(({ candidates }) => String(candidates) === String(node));
  const isFenced = lost.every((id) => storage.nodes!.isFenced(id));
  // Fencing needs a controller, whose election may be waiting for this command to accept a suspect metadata replica.
  if (recoverable.length > 0 && !isFenced && storage.state.get(METADATA_GROUP)?.integrity !== "suspect") {
    const detail =
      "The lost nodes must be fenced first, so that they cannot return and accept writes. Start this node, " +
      `run "sentinel cluster fence ${lost.join(" ")}", and stop it again`;
    throw new SentinelError("invalid_parameter", detail);
  }
  const mine = isFenced ? recoverable : [];
  const partitions = mine.map(({ topic, partition, group }) => ({ topic, partition, kept: keptOf(logs[group]), node }));
  const skipped = withoutQuorum.filter((each) =>
    each.candidates.length !== 1 || (!isFenced && recoverable.includes(each))
  )
    .map(({ topic, partition }) => partitionName(topic, partition));
  const isListComplete = storage.metadata.uncommittedRecords === 0;
  const plan = { clusterId, node, lost, survivors: [], isListComplete, partitions, skipped };
  return { plan, recovered: new Set(mine.map(({ group }) => group)) };
}

function applyFullPlan(
  platform: Platform,
  stopped: StoppedNode,
  { node, survivors: [controller] }: RecoveryPlan,
  reports: readonly RecoveryReport[],
): Promise<void> {
  // A partition without a surviving replica starts empty on the controller.
  const holders = (group: string): NodeId[] => {
    const found = holdersOf(reports, group).map((holder) => holder.node);
    return found.length > 0 ? found : [controller!];
  };
  const rewriteMetadata = async ({ metadata, topics, nodes, producerIds }: OpenStorage): Promise<void> => {
    if (node !== controller) return;
    await until(platform, () => metadata.members!.isCommitted);
    await metadata.whenCurrent();
    await producerIds.skipLost();
    for (const { entry } of [...topics.values()]) await metadata.append([topicRecord(onSurvivors(entry, holders))]);
    await nodes!.keepOnly(reports);
  };
  return stopped.takeOver((group) => holders(group)[0] === node, rewriteMetadata, { resignsOthers: true });
}

/** Assigns each partition to its most complete replica and its other surviving ones. Missing replicas are added later. */
function onSurvivors(entry: TopicEntry, holders: (group: string) => readonly NodeId[]): TopicEntry {
  const placed = entry.assignment!.map((assigned, partition) => {
    const [best, ...others] = holders(partitionName(entry.topicId, partition)) as [NodeId, ...NodeId[]];
    const kept = assigned.filter((id) => id === best || others.includes(id));
    const nodes = kept.includes(best) ? kept : [best, ...kept].slice(0, assigned.length);
    return { nodes, before: nodes.length > 1 ? [best] : null };
  });
  return {
    ...entry,
    assignment: placed.map(({ nodes }) => nodes),
    moves: new Map(placed.map(({ before }, partition) => [partition, before])),
    growsTo: Math.max(entry.growsTo ?? 1, ...entry.assignment!.map(({ length }) => length)),
  };
}

/** Polls until `condition` holds. A sole voter elects itself as soon as its vote is on disk, so the wait is short. */
async function until({ clock }: Platform, condition: () => boolean): Promise<void> {
  for (let waitedMs = 0; !condition(); waitedMs += LIMITS.raftTickMs) {
    if (waitedMs >= LIMITS.recoveryMsMax) {
      throw new SentinelError(
        "storage_error",
        `Recovery was not written to disk within ${LIMITS.recoveryMsMax} ms. If the disk is full, free space and retry`,
      );
    }
    await new Promise<void>((resolve) => void clock.after(LIMITS.raftTickMs, resolve));
  }
}
