/** A cluster of complete brokers in one process, each with its own disk. Runs in real time. */
import { Broker } from "../../src/broker/broker.ts";
import { SentinelError } from "../../src/base/errors.ts";
import type { NodeId } from "../../src/base/ids.ts";
import { type Settings, settingsWith } from "../../src/base/settings.ts";
import type { ClusterNode } from "../../src/cluster/peers.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { type InitialVoter, openDataDirectory } from "../../src/storage/data_directory.ts";
import { currentPlatform } from "../adapters/current.ts";
import type { SeededRandom } from "../seeded_random.ts";
import { type CrashMode, FaultyDisk } from "../storage/faulty_disk.ts";
import { MemoryPeers } from "./memory_peers.ts";
import { SteadyClock } from "./steady_clock.ts";

const CLUSTER_ID = "AAAAAAAAAAAAAAAAAAAAFQ";

export class TestCluster implements AsyncDisposable {
  readonly peers = new MemoryPeers();
  readonly #settings: Settings;
  #joinCount = 0;
  readonly #nodes: readonly NodeId[];
  readonly #disks = new Map<NodeId, FaultyDisk>();
  readonly #brokers = new Map<NodeId, Broker>();
  readonly #clock = new SteadyClock();

  private constructor(count: number, settings: Partial<Settings>) {
    this.#nodes = Array.from({ length: count }, (_, at) => at + 1);
    this.#settings = settingsWith({ data: "/data", scrubBytesPerSecond: 0, segmentBytesMin: 100, ...settings });
  }

  get #initialVoters(): readonly InitialVoter[] {
    return this.#nodes.map((id) => ({
      id,
      address: { host: "localhost", port: 9_000 + id },
      directoryId: `initial voter ${id}`,
    }));
  }

  /** Starts all nodes and resolves when they are ready. */
  static async start(count = 3, settings: Partial<Settings> = {}): Promise<TestCluster> {
    const cluster = new TestCluster(count, settings);
    await Promise.all(cluster.#nodes.map((node) => cluster.startNode(node)));
    await cluster.until(() => cluster.brokers.every(({ isReady }) => isReady));
    return cluster;
  }

  /** The running brokers, ordered by node id. */
  get brokers(): readonly Broker[] {
    return [...this.#brokers].sort(([one], [other]) => one - other).map(([, broker]) => broker);
  }

  /** Returns the node's broker, or undefined if the node is not running. */
  find(node: NodeId | null): Broker | undefined {
    return node === null ? undefined : this.#brokers.get(node);
  }

  broker(node: NodeId): Broker {
    const broker = this.find(node);
    if (broker === undefined) throw new Error(`Node ${node} is not running`);
    return broker;
  }

  /** The node's disk, whether or not the node is running. */
  diskOf(node: NodeId): FaultyDisk {
    return this.#disks.get(node)!;
  }

  get controller(): Broker {
    return this.broker(this.brokers[0]!.describeCluster().controller);
  }

  /** Starts an empty node and joins it to the cluster. */
  async joinNode(): Promise<NodeId> {
    this.#joinCount += 1;
    const address = { host: "localhost", port: 9_100 + this.#joinCount };
    const joiningNode = { directoryId: `joining node ${this.#joinCount}`, address };
    const { nodeId } = await this.peers.join(joiningNode);
    await this.startNode(nodeId);
    return nodeId;
  }

  async startNode(node: NodeId): Promise<Broker> {
    const disk = this.#disks.get(node) ?? new FaultyDisk();
    this.#disks.set(node, disk);
    const platform: Platform = { ...currentPlatform({ memory: true }), disk, clock: this.#clock };
    const found = await openDataDirectory(disk, platform.random, this.#settings.data, node);
    const cluster: ClusterNode = {
      directory: { ...found, clusterId: CLUSTER_ID, ...(node > this.#nodes.length ? { hasJoined: true } : {}) },
      initialVoters: this.#initialVoters,
      peers: this.peers.of(node),
      begin: (events) => this.peers.connect(node, events),
      setNodes: () => {},
      close: async () => {},
    };
    const { broker } = await Broker.open(platform, this.#settings, { cluster });
    this.#brokers.set(node, broker);
    broker.setEndpoints({ id: node, host: "localhost", port: 9_000 + node, http: null });
    return broker;
  }

  /** Resolves when all nodes know the topic. Retries across controller failovers. */
  async createTopic(name: string): Promise<void> {
    while (this.brokers.some((broker) => broker.describeTopic(name) === null)) {
      try {
        await this.controller.createTopic(name);
      } catch (thrown) {
        if (!(thrown instanceof SentinelError)) throw thrown;
      }
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }

  /** Shuts the node down cleanly. */
  async stopNode(node: NodeId): Promise<void> {
    const broker = this.broker(node);
    this.#brokers.delete(node);
    await broker.close();
    this.peers.disconnect(node);
  }

  /** Simulates a process kill or a power loss. The old broker closes on a disk that is then discarded. */
  async crashNode(node: NodeId, mode: CrashMode, random: SeededRandom, found?: FaultyDisk): Promise<void> {
    const broker = this.broker(node);
    this.#brokers.delete(node);
    this.peers.disconnect(node);
    this.#disks.set(node, found ?? this.#disks.get(node)!.crash(mode, random));
    await broker.close().catch(() => {});
  }

  /** Polls until the condition holds. Only the test's timeout limits the wait. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise((resolve) => setTimeout(resolve, 5));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of [...this.#brokers.keys()]) await this.stopNode(node);
    this.#clock[Symbol.dispose]();
  }
}
