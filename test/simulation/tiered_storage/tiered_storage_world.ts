/**
 * The cluster world with tiered storage and very short local retention. In addition to the cluster faults, the object
 * store is slow, rejects requests, loses responses and applies requests late. At the end all disks are lost, and a new
 * cluster is restored while faults continue.
 */
import { SimulatedStore } from "../../../adapters/simulation/object_store.ts";
import type { Settings } from "../../../src/base/settings.ts";
import type { Broker } from "../../../src/broker/broker.ts";
import type { BrokerHooks } from "../../../src/partitions/types.ts";
import { CATALOG_KEY } from "../../../src/tiered_storage/manifests.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import { Membership } from "../cluster/checkers/membership.ts";
import { ReplicaLifecycle } from "../cluster/checkers/replica_lifecycle.ts";
import { finishCluster } from "../cluster/cluster_final_checks.ts";
import { ClusterActor } from "../cluster/cluster_actor.ts";
import { CLUSTER_FAULTS } from "../cluster/cluster_faults.ts";
import { ClusterWorld } from "../cluster/cluster_world.ts";
import { runCluster } from "../cluster/run_cluster.ts";
import { runNemesis } from "../hosts/host_faults.ts";
import { checkQuorumOrRemote, segmentsIn } from "./quorum_or_remote.ts";
import { STORE_PROBES, StoreFaults } from "./store_faults.ts";
import { TieredBrokers } from "./tiered_brokers.ts";

export const TIERED_STORAGE_PROBES = [
  ...STORE_PROBES,
  "a record was only in the object store",
  "segments of two leaders overlapped",
  "a cluster was restored",
];

const POLL_INTERVAL_MS = 250;
const RESTORE_FAULTS_MS = 6_000;

export class TieredStorageWorld extends ClusterWorld {
  readonly #store = new SimulatedStore(this.scheduler);
  readonly #random = this.random.stream("bucket");
  readonly #storeFaults = new StoreFaults(this, this.#random, this.#random.pick([8, 30, 100]));
  readonly #settings = {
    bucket: "s3://simulated",
    bucketCheckMs: 200,
    bucketUploadInterval: this.#random.pick([1, 3]),
    bucketBlockBytes: this.#random.pick([500, 4_000]),
    bucketChunkBytes: 4_000,
    bucketCacheBytes: 16_000,
    retentionCheckMs: 1_000,
    restore: false,
  };
  readonly #brokers: TieredBrokers = new TieredBrokers(this, this.#store);
  #nextRecordCheckMs = 0;
  override readonly topicConfig = {
    "storage.engine": "log",
    "local.retention.bytes": this.#random.pick(["0", "2000"]),
  };

  override async run(): Promise<void> {
    this.#store.outcomeOf = () => this.#storeFaults.draw();
    await runCluster(this);
    await this.eventually("not all records are uploaded", () => this.#isUploaded());
    await this.#restore();
    this.isDone = true;
  }

  override checkInvariants(): void {
    if (!this.#settings.restore) super.checkInvariants();
    if (this.nowMs < this.#nextRecordCheckMs) return;
    this.#nextRecordCheckMs = this.nowMs + POLL_INTERVAL_MS;
    const volumes = this.hosts.map(({ volume }) => volume);
    for (const partition of this.topics.flatMap(({ partitions }) => partitions)) {
      // One copy is a majority for a partition that was reassigned to a single node.
      const majority = this.reassigned.get(partition.name) === 1 ? 1 : 2;
      this.probes.sometimes(
        "a record was only in the object store",
        checkQuorumOrRemote(partition, volumes, majority, this.#store),
      );
    }
  }

  override openBroker(platform: Platform, given: Settings, hooks: BrokerHooks): ReturnType<typeof Broker.open> {
    return this.#brokers.open(platform, { ...given, ...this.#settings }, hooks);
  }

  override closeBroker(broker: Broker): Promise<void> {
    return this.#brokers.close(broker);
  }

  #isUploaded(): boolean {
    const catalog = new TextDecoder().decode(this.#store.objects.get(CATALOG_KEY)!.bytes);
    return this.topics.flatMap(({ partitions }) => partitions).every((partition) => {
      const segments = segmentsIn(this.#store, partition);
      const overlap = segments.some(({ baseOffset }, at) => at > 0 && baseOffset < segments[at - 1]!.endOffset);
      this.probes.sometimes("segments of two leaders overlapped", overlap);
      const endOffset = segments.at(-1)?.endOffset ?? 0;
      return catalog.includes(partition.topicId) && [...partition.records.keys()].every((offset) => offset < endOffset);
    });
  }

  async #restore(): Promise<void> {
    this.#settings.restore = true;
    this.membership = new Membership();
    this.replicaLifecycle = new ReplicaLifecycle();
    this.isEnding = false;
    for (const host of this.hosts) host.loseDisk();
    for (const host of this.hosts) host.start();
    const actor = new ClusterActor(this, "late client");
    this.spawn(() => runNemesis(this, CLUSTER_FAULTS));
    this.spawn(() => actor.run());
    await this.endActorsAfter(RESTORE_FAULTS_MS, () => this.heal());
    await finishCluster(this, [actor], []);
    this.probes.sometimes("a cluster was restored");
  }
}
