/**
 * A whole cluster with all its faults, whose disks keep little beside a bucket. The store is slow, refuses, loses answers
 * and does requests late. At the end all disks are lost, and a new cluster is restored while the faults go on.
 */
import {
  NOT_SERVED,
  type RequestOutcome,
  SERVED,
  SimulatedObjectStore,
  SimulatedStore,
} from "../../../adapters/simulation/object_store.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";
import { asSentinelError } from "../../../src/base/errors.ts";
import type { Settings } from "../../../src/base/settings.ts";
import { Broker } from "../../../src/broker/broker.ts";
import type { BrokerHooks } from "../../../src/partitions/types.ts";
import { TieredStorage } from "../../../src/tiered_storage/tiered_storage.ts";
import { CATALOG_KEY } from "../../../src/tiered_storage/manifests.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import { Membership } from "../cluster/checkers/membership.ts";
import { ReplicaLives } from "../cluster/checkers/replica_lifecycle.ts";
import { finishCluster } from "../cluster/cluster_final_checks.ts";
import { ClusterActor } from "../cluster/cluster_actor.ts";
import { CLUSTER_FAULTS } from "../cluster/cluster_faults.ts";
import { ClusterWorld } from "../cluster/cluster_world.ts";
import { playCluster } from "../cluster/run_cluster.ts";
import { strikeHosts } from "../hosts/host_faults.ts";
import { majorityOrBucket, segmentsIn } from "./quorum_or_remote.ts";

export const BUCKET_PROBES = [
  "the store refused",
  "the store was slow",
  "the store lost an answer",
  "the store did a request late",
  "the store was gone",
  "a record was only in the bucket",
  "segments of two leaders overlapped",
  "a cluster was restored",
];

const POLL_INTERVAL_MS = 250;
const RESTORE_FAULTS_MS = 6_000;

export class BucketWorld extends ClusterWorld {
  readonly #store = new SimulatedStore(this.scheduler);
  readonly #random = this.random.stream("bucket");
  readonly #faultOneIn = this.#random.pick([8, 30, 100]);
  readonly #settings = {
    ...{ bucket: "s3://simulated", bucketCheckMs: 200, bucketUploadInterval: this.#random.pick([1, 3]) },
    ...{ bucketBlockBytes: this.#random.pick([500, 4_000]), bucketCacheBytes: 16_000, retentionCheckMs: 1_000 },
    restore: false,
  };
  readonly #tiers = new WeakMap<Broker, TieredStorage>();
  #goneUntilMs = 0;
  #lookMs = 0;
  override readonly topicConfig = {
    "storage.engine": "log",
    "local.retention.bytes": this.#random.pick(["0", "2000"]),
  };

  override async play(): Promise<void> {
    this.#store.outcomeOf = () => this.#drawFate();
    await playCluster(this);
    await this.within("not all is uploaded", () => this.#isUploaded());
    await this.#restore();
    this.isDone = true;
  }

  override look(): void {
    if (!this.#settings.restore) super.look();
    if (this.nowMs < this.#lookMs) return;
    this.#lookMs = this.nowMs + POLL_INTERVAL_MS;
    const volumes = this.hosts.map(({ volume }) => volume);
    // A partition may be moved to a single node.
    const majority = this.probes.fired.has("move") ? 1 : 2;
    for (const partition of this.topics.flatMap(({ partitions }) => partitions)) {
      this.probes.sometimes(
        "a record was only in the bucket",
        majorityOrBucket(partition, volumes, majority, this.#store),
      );
    }
  }

  override async openBroker(platform: Platform, given: Settings, hooks: BrokerHooks): ReturnType<typeof Broker.open> {
    const settings = { ...given, ...this.#settings, nodeId: hooks.cluster!.directory.nodeId };
    const tier = new TieredStorage(
      platform,
      new SimulatedObjectStore(this.#store, platform.clock),
      settings,
      (level, line) => {
        if (level === "error" || line.includes("old copy")) this.violate("I48", `${settings.host} has a bug: ${line}`);
      },
    );
    const opened = await Broker.open(platform, settings, { ...hooks, tier });
    this.#tiers.set(opened.broker, tier);
    await tier.start(opened.broker).catch((thrown: unknown) => {
      // A broker ends when its bucket has never worked.
      this.hosts.find(({ name }) => name === settings.host)!.needsRestart ||=
        asSentinelError(thrown).definition.retryable;
      throw thrown;
    });
    return opened;
  }

  override async closeBroker(broker: Broker): Promise<void> {
    await Promise.all([this.#tiers.get(broker)!.close(), broker.close()]);
  }

  #drawFate(): RequestOutcome {
    const random = this.#random;
    if (this.isEnding) return SERVED;
    if (this.nowMs < this.#goneUntilMs) return NOT_SERVED;
    const [soonMs, lateMs] = [random.between(1, 20), 100 + random.skewed(1_000, 15_000)];
    if (!random.chance(1, this.#faultOneIn)) return { doneMs: soonMs, responseMs: 2 * soonMs };
    const [fault, fate] = random.pick(Object.entries<RequestOutcome>({
      "refused": NOT_SERVED,
      "was gone": NOT_SERVED,
      "was slow": { doneMs: random.pick([soonMs, lateMs]), responseMs: lateMs + soonMs },
      "lost an answer": { ...SERVED, isResponseLost: true },
      "did a request late": { doneMs: lateMs, responseMs: soonMs },
    }));
    if (fault === "was gone") this.#goneUntilMs = this.nowMs + lateMs;
    this.probes.sometimes(`the store ${fault}`);
    return fate;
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
    this.lives = new ReplicaLives();
    this.isEnding = false;
    for (const host of this.hosts) host.kill();
    for (const host of this.hosts) {
      host.volume = new Volume();
      host.start();
    }
    const actor = new ClusterActor(this, "late client");
    this.begin(() => strikeHosts(this, CLUSTER_FAULTS));
    this.begin(() => actor.run());
    await this.endActorsAfter(RESTORE_FAULTS_MS, () => this.heal());
    await finishCluster(this, [actor], []);
    this.probes.sometimes("a cluster was restored");
  }
}
