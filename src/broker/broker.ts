import type { NodeId, Offset, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import type { BufferPool } from "../bytes/buffer_pool.ts";
import { DiskMonitor } from "../cluster/disk_monitor.ts";
import type { PartitionClient } from "../coordinator/runtime/partition_client.ts";
import { type MetadataRecord, splitIntoParts } from "../metadata/metadata_log.ts";
import type { OpenReport } from "../partitions/topic_registry.ts";
import type { BrokerCounters, BrokerHooks, NodeDescription } from "../partitions/types.ts";
import type { Clock } from "../platform/clock.ts";
import type { Address } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import type { SecurityStore } from "../security/security_store.ts";
import { openDataDirectory } from "../storage/data_directory.ts";
import { BrokerNode } from "./broker_node.ts";
import { Dispatcher } from "./dispatcher.ts";
import { becomeFirstNode, type OpenStorage, openStorage } from "./open_storage.ts";

/**
 * A broker on one data directory, independent of any protocol. The server uses this class to open and close it, and to
 * create the dispatchers that protocols use.
 *
 * Its own `BrokerApi` methods skip authorization and do not forward requests to partition leaders or coordinators.
 */
export class Broker extends Dispatcher {
  /** The same broker for clients that connect to only one node. It forwards requests to leaders and coordinators. */
  readonly routed: Dispatcher;
  /** This node's copy of the users, tokens, ACLs and quotas. */
  readonly securityStore: SecurityStore;
  /** Buffers for incoming frames and for the batches that the broker builds. */
  readonly buffers: BufferPool;
  readonly counters: BrokerCounters;
  /** The clock for record timestamps and expiry. See `ClusterClock`. */
  readonly clusterClock: Clock;
  readonly #node: BrokerNode;

  private constructor(node: BrokerNode) {
    super(node, false);
    this.#node = node;
    this.routed = node.member === null ? this : new Dispatcher(node, true);
    this.securityStore = node.security;
    this.buffers = node.buffers;
    this.counters = node.counters;
    this.clusterClock = node.clusterClock;
  }

  /**
   * Locks the data directory, loads the metadata log and recovers every partition. Corrupt partitions stay offline and
   * are listed in the report. A cluster node passes its open directory in `hooks.cluster`, and starts serving its peers.
   */
  static async open(
    platform: Platform,
    given: Settings,
    hooks: BrokerHooks = {},
  ): Promise<{ broker: Broker; report: OpenReport }> {
    const directory = hooks.cluster?.directory ??
      await openDataDirectory(platform.disk, platform.random, given.data, given.nodeId);
    const settings = { ...given, nodeId: directory.nodeId };
    hooks.onDirectoryReady?.();
    const diskMonitor = hooks.cluster && new DiskMonitor(platform.disk, platform.clock);
    const monitored = diskMonitor === undefined ? platform : { ...platform, disk: diskMonitor.disk };
    let storage: OpenStorage | null = null;
    try {
      if (directory.wasStandalone === true) await becomeFirstNode(platform, settings, directory);
      storage = await openStorage(monitored, settings, directory, hooks, diskMonitor);
      const node = new BrokerNode(monitored, settings, directory, storage, hooks);
      await node.start();
      return { broker: new Broker(node), report: storage.report };
    } catch (thrown) {
      await storage?.member?.close();
      await directory.lock.release();
      throw thrown;
    }
  }

  /** Resolves when the broker is ready, or when it starts closing. */
  async whenReady(): Promise<void> {
    const node = this.#node;
    while (!node.isReady && !node.isClosing) {
      await new Promise<void>((resolve) => void node.platform.clock.after(LIMITS.raftTickMs, resolve));
    }
  }

  /** Sets the addresses that clients connect to. The server calls this once its listeners are bound. */
  setEndpoints(advertised: NodeDescription, bound: Address | null = null): void {
    this.#node.endpoints = { advertised, bound };
    this.#node.member?.view.setOwn(advertised);
  }

  /** This node has applied every metadata record before this offset. */
  get metadataOffset(): Offset {
    return this.#node.metadata.appliedOffset;
  }

  /** The users, ACLs and other metadata that a backup saves in addition to the topics. */
  portableMetadata(): MetadataRecord[] {
    return this.#node.metadataTables.portableRecords();
  }

  /** Appends the result of another cluster's `portableMetadata`. Idempotent. Runs only on the controller. */
  async importMetadata(records: readonly MetadataRecord[]): Promise<void> {
    const { metadata } = this.#node;
    await metadata.whenCurrent();
    for (const part of splitIntoParts(records)) if (part.length > 0) await metadata.append(part);
  }

  /** Stops publishing delayed records before a shutdown, so that the logs stop growing. */
  stopScheduler(): void {
    this.#node.scheduler.stop();
  }

  /** Resolves when the indexes that are derived from tiered topics no longer need the committed records. */
  flushIndexes(timeoutMs: number): Promise<void> {
    return this.#node.dedup.flush(timeoutMs);
  }

  /** Resolves when the partitions of a new topic have leaders, or after a timeout. */
  waitForLeaders(topic: string): Promise<void> {
    return this.#node.topics.waitForLeaders(topic);
  }

  /** Transfers this node's leaderships to other nodes before a shutdown. Resolves after `msMax` at the latest. */
  async transferLeadership(msMax: number): Promise<void> {
    await this.#node.member?.transferLeadership(msMax);
  }

  /** Stops push delivery before a shutdown, and waits up to `msMax` for the requests in flight. */
  drainPush(msMax: number): Promise<void> {
    return this.#node.push.drain(msMax);
  }

  /** See `BrokerNode.endWaits`. */
  endWaits(): void {
    this.#node.endWaits();
  }

  /** See `BrokerNode.close`. */
  close(): Promise<void> {
    return this.#node.close();
  }

  // -- For tests ------------------------------------------------------------------------------------------------------

  /** The client through which this node's coordinators reach partitions. Tests replace it to inject failures. */
  get partitionClient(): PartitionClient {
    return this.#node.partitionClient;
  }

  set partitionClient(client: PartitionClient) {
    this.#node.partitionClient = client;
  }

  /** See `BrokerNode.applyRetention`. */
  applyRetention(): Promise<void> {
    return this.#node.applyRetention();
  }

  /** Starts a leadership transfer. Returns false if this node is not the leader, or `to` cannot take over yet. */
  transferPartition(topic: string, partition: PartitionId, to: NodeId): boolean {
    return this.#node.topics.get(topic)?.replicas[partition]?.transferLeadershipTo(to) ?? false;
  }

  /** Resolves when this node has applied every metadata record before `offset`. */
  whenMetadata(offset: Offset): Promise<void> {
    return this.#node.metadata.whenApplied(offset);
  }
}
