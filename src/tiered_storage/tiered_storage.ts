/**
 * Runs a node's tiered storage tasks (docs/tiered-storage.md), checking for work once per second. Partition leaders
 * upload and trim segments (`remote_partition.ts`), and the controller saves the catalog and deletes orphaned objects.
 * Producers never wait for any of this.
 *
 * Nothing in this folder runs unless the broker has `--bucket`.
 */
import { inParallel, Semaphore } from "../base/async.ts";
import { asSentinelError, SentinelError } from "../base/errors.ts";
import type { Settings } from "../base/settings.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import type { Broker } from "../broker/broker.ts";
import type { LocalLog, RemoteLog } from "../cluster/remote_log.ts";
import { isTiered } from "../metadata/topic_config.ts";
import type { TopicRegistry } from "../partitions/topic_registry.ts";
import type { BrokerCounters, BucketHooks } from "../partitions/types.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import type { Platform } from "../platform/platform.ts";
import type { Random } from "../platform/random.ts";
import { CatalogSync } from "./catalog_sync.ts";
import { deleteOrphanedObjects } from "./garbage_collection.ts";
import { newNonce } from "./manifests.ts";
import { RangeCache } from "./range_cache.ts";
import { RemotePartition } from "./remote_partition.ts";
import { RemoteSegments } from "./remote_segments.ts";

const CACHE_FILE = "bucket-cache";
/** The backoff of a failed job doubles with each failure, up to this many check intervals. */
const BACKOFF_CHECKS_MAX = 16;

type Log = (level: "info" | "warn" | "error", message: string) => void;
type Job = RemotePartition | "claim" | "catalog" | "gc";

export class TieredStorage implements BucketHooks {
  readonly bucket: ObjectStore;
  readonly clock: Clock;
  readonly random: Random;
  readonly settings: Settings;
  readonly log: Log;
  readonly segments: RemoteSegments;
  /** Set while the broker opens. */
  topics!: TopicRegistry;
  readonly #cache: RangeCache;
  readonly #catalog: CatalogSync;
  readonly #partitions = new Set<RemotePartition>();
  readonly #uploads = new Semaphore(BUCKET_LIMITS.uploadsMax);
  readonly #running = new Map<Job, Promise<void>>();
  readonly #backoffs = new Map<Job, { readonly checks: number; readonly untilMs: number }>();
  #broker: Broker | null = null;
  #timer: Cancel | null = null;
  #isProbed = false;
  /** The bucket belongs to this cluster. Only the probe and the claim write to it before this is set. */
  #isClaimed = false;
  #nextGcMs: number;
  #reportedMs = -Infinity;
  /** When a wait for the object store last timed out. */
  #lastTimeoutMs = -Infinity;
  #isClosed = false;

  /** Pass the instance to `Broker.open`, then call `start`. */
  constructor({ clock, random, disk }: Platform, bucket: ObjectStore, settings: Settings, log: Log) {
    this.bucket = bucket;
    this.clock = clock;
    this.random = random;
    this.settings = settings;
    this.log = log;
    const { data, bucketCacheBytes: bytesMax, bucketBlockBytes: blockBytes } = settings;
    const onDownloaded = (bytes: number): void => void (this.counters.bucketDownloadedBytes += bytes);
    this.#cache = new RangeCache({ bucket, disk, path: `${data}/${CACHE_FILE}`, bytesMax, blockBytes, onDownloaded });
    this.segments = new RemoteSegments(bucket, this.#cache);
    this.#catalog = new CatalogSync(this);
    this.#nextGcMs = clock.monotonicMs();
  }

  get broker(): Broker {
    // Another node may request remote data while this node is starting.
    if (this.#broker === null) throw new SentinelError("storage_error", `${this.bucket.name} is not open yet`);
    return this.#broker;
  }

  get counters(): BrokerCounters {
    return this.broker.counters;
  }

  get clusterId(): string {
    return this.broker.describeCluster().clusterId;
  }

  get isController(): boolean {
    return this.broker.describeCluster().controller === this.settings.nodeId;
  }

  readonly createRemoteLog = (local: LocalLog): RemoteLog => {
    const remote = new RemotePartition(this, local);
    this.#partitions.add(remote);
    return remote;
  };

  unregister(remote: RemotePartition): void {
    this.#partitions.delete(remote);
    this.#backoffs.delete(remote);
  }

  /**
   * Probes and claims the bucket, and runs a restore if needed. Fails if the bucket is the wrong one, or is unreachable
   * and has never been used. A broker that has used it before starts even if it is unreachable, because producers must
   * not depend on the object store.
   */
  async start(broker: Broker): Promise<void> {
    this.#broker = broker;
    // Computed on demand, so that a caller waiting for 0 never sees a stale 0.
    Object.defineProperty(broker.counters, "bucketPendingBytes", {
      get: () => [...this.#partitions].reduce((sum, remote) => sum + remote.pendingBytes, 0),
    });
    const hasUsedBucket = this.#catalog.entries.some(isTiered);
    let claiming: Promise<void> | null = null;
    for (let failures = 0; !this.#isClaimed;) {
      try {
        claiming = this.#claim({ concurrent: failures === 0 && !hasUsedBucket && !this.settings.restore });
        await (hasUsedBucket ? this.withTimeout(claiming) : claiming);
      } catch (thrown) {
        const error = asSentinelError(thrown);
        const { isRestoring } = this.#catalog;
        failures += 1;
        const shouldRetry = hasUsedBucket || (isRestoring && this.#isProbed) ||
          failures < BUCKET_LIMITS.startupAttemptsMax;
        if (!this.#isClosed && !(error.definition.retryable && shouldRetry)) throw error;
        const waits = isRestoring || !hasUsedBucket;
        this.report(waits ? "Startup is waiting for the object store" : "Starting without the object store", error);
        if (!waits) break;
        await claiming?.catch(() => {});
      }
      if (this.#isClosed) break;
      if (!this.#isClaimed) {
        await new Promise<void>((resolve) => void this.clock.after(this.settings.bucketCheckMs, resolve));
      }
    }
    if (this.#isClosed) throw new SentinelError("shutting_down", "The broker is shutting down");
    if (!this.#isClaimed) this.#run("claim", "Tiered storage is unavailable", () => claiming!);
    this.#check();
    // Load the manifests now, so that the first clients get the correct log start offsets. The jobs report failures.
    const partitions = this.#isClaimed ? [...this.#partitions] : [];
    await this.withTimeout(inParallel(partitions.length, async (at) => void await partitions[at]!.whenKnown())).catch(
      () => {},
    );
  }

  /** Aborts all object store requests. Pending uploads resume after the next startup. Idempotent. */
  stop(): void {
    this.#isClosed = true;
    this.#timer?.();
    this.bucket.close();
  }

  /** Must run concurrently with `Broker.close`, which cancels the jobs' waits on logs and on other nodes. */
  async close(): Promise<void> {
    this.stop();
    await Promise.all(this.#running.values());
    await this.#cache.close();
  }

  assertWritable(): void {
    if (!this.#isClaimed) throw new SentinelError("storage_error", `${this.bucket.name} has not passed its probe yet`);
  }

  /**
   * Limits how long a client waits for `work`. A timeout fails with `storage_error` but does not cancel the work. Waits
   * shortly after a timeout use a shorter limit, so that a fetch does not wait the full time for each of its
   * partitions.
   */
  withTimeout<Result>(work: Promise<Result>): Promise<Result> {
    const { clock } = this;
    const timedOutRecently = clock.monotonicMs() - this.#lastTimeoutMs < BUCKET_LIMITS.waitMsMax;
    const waitMs = timedOutRecently ? BUCKET_LIMITS.lateWaitMsMax : BUCKET_LIMITS.waitMsMax;
    return new Promise((resolve, reject) => {
      const cancel = clock.after(waitMs, () => {
        if (!timedOutRecently) this.#lastTimeoutMs = clock.monotonicMs();
        reject(new SentinelError("storage_error", `Request to ${this.bucket.name} timed out after ${waitMs} ms`));
      });
      work.then(resolve, (thrown: unknown) => reject(asSentinelError(thrown))).then(cancel);
    });
  }

  /** Counts a failure and logs it. Warnings are rate-limited; internal errors are always logged. */
  report(context: string, thrown: unknown): void {
    if (this.#isClosed) return;
    const { code, message, cause } = asSentinelError(thrown);
    this.counters.bucketFailures += 1;
    if (code === "internal") return this.log("error", `${context}: ${cause instanceof Error ? cause.stack : cause}`);
    if (this.clock.monotonicMs() - this.#reportedMs < BUCKET_LIMITS.reportMs) return;
    this.#reportedMs = this.clock.monotonicMs();
    this.log("warn", `${context}: ${message}`);
  }

  async #claim(probe = { concurrent: false }): Promise<void> {
    if (!this.#isProbed) await probeBucket(this.bucket, this.random, probe);
    this.#isProbed = true;
    this.#isClaimed = await this.#catalog.claim();
  }

  #check(): void {
    const { clock, settings } = this;
    this.#timer = clock.after(settings.bucketCheckMs, () => this.#check());
    const nowMs = clock.monotonicMs();
    for (const remote of this.#partitions) {
      remote.rollIfDue(nowMs, settings.bucketUploadInterval * 1_000);
      if (this.#isClaimed && remote.hasWork) {
        this.#run(remote, `Cannot upload ${remote.name}`, () => this.#workOn(remote));
      }
    }
    if (!this.#isClaimed) return this.#run("claim", "Tiered storage is unavailable", () => this.#claim());
    if (!this.isController) return;
    if (this.#catalog.isDue) {
      this.#run("catalog", "Cannot save topics and offsets to the catalog", () => this.#catalog.save());
    }
    if (nowMs < this.#nextGcMs) return;
    this.#run("gc", "Cannot delete orphaned objects", () => {
      this.#nextGcMs = nowMs + BUCKET_LIMITS.gcIntervalMs;
      return deleteOrphanedObjects(this, () => this.#catalog.liveTopics());
    });
  }

  /** Partitions share the upload slots round-robin, one segment at a time. */
  async #workOn(remote: RemotePartition): Promise<void> {
    try {
      while (remote.hasWork && !this.#isClosed) await this.#uploads.run(() => remote.work());
    } catch (thrown) {
      if (remote.isLeader || asSentinelError(thrown).code === "internal") throw thrown;
    }
  }

  /** Starts a job unless it is already running or backing off. */
  #run(job: Job, failure: string, work: () => Promise<void>): void {
    const { clock, settings } = this;
    const backoff = this.#backoffs.get(job);
    if (this.#running.has(job) || (backoff !== undefined && clock.monotonicMs() < backoff.untilMs)) return;
    this.#backoffs.delete(job);
    const finished = work().catch((thrown: unknown) => {
      const checks = Math.min(BACKOFF_CHECKS_MAX, backoff === undefined ? 1 : 2 * backoff.checks);
      this.#backoffs.set(job, { checks, untilMs: clock.monotonicMs() + checks * settings.bucketCheckMs });
      this.report(failure, thrown);
    });
    this.#running.set(job, finished.then(() => void this.#running.delete(job)));
  }
}

/**
 * Verifies that the store supports conditional writes. Two writes race to create an object, then two race to replace
 * it, and exactly one of each pair must succeed. Fails with `invalid_config` if both do, because a deposed leader could
 * then overwrite its successor's manifest.
 *
 * `concurrent` also detects a store whose check and write are not atomic, but a correct store may delay the losing
 * write by seconds.
 */
async function probeBucket(
  bucket: ObjectStore,
  random: Random,
  { concurrent }: { concurrent: boolean },
): Promise<void> {
  const key = `probes/${newNonce(random)}`;
  const race = async (header: string, etag: string | null): Promise<string> => {
    const write = () => bucket.swap(key, new TextEncoder().encode(newNonce(random)), etag);
    const etags = concurrent ? await Promise.all([write(), write()]) : [await write(), await write()];
    const won = etags.filter((result) => result !== null);
    if (won.length === 1) return won[0]!;
    const detail =
      `${bucket.name} cannot be used: ${won.length} of 2 writes with the same ${header} succeeded, expected 1`;
    throw new SentinelError(won.length === 0 ? "storage_error" : "invalid_config", detail);
  };
  await race("If-Match", await race("If-None-Match", null));
  await bucket.remove(key);
}
