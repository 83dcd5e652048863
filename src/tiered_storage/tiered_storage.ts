/**
 * Runs a node's tiered storage tasks (docs/tiered-storage.md), checking for work once per second. Partition leaders
 * upload and trim segments (`remote_partition.ts`) or back up their log (`log_backup.ts`), and the controller saves the
 * catalog and deletes orphaned objects. Producers never wait for any of this.
 *
 * Call `acquire`, pass the instance to `Broker.open`, and call `start`. `shutDown` closes the broker and the bucket.
 * Nothing in this folder runs unless the broker has `--bucket`.
 */
import { inParallel, Semaphore } from "../base/async.ts";
import { asSentinelError, SentinelError } from "../base/errors.ts";
import type { Offset } from "../base/ids.ts";
import type { Settings } from "../base/settings.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import type { Broker } from "../broker/broker.ts";
import type { LocalLog, RemoteLog } from "../cluster/remote_log.ts";
import type { Replica } from "../cluster/replica.ts";
import { hasBackup, isTiered } from "../metadata/topic_config.ts";
import type { TopicRegistry } from "../partitions/topic_registry.ts";
import type { BackupReport, BrokerCounters, BucketHooks } from "../partitions/types.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import type { Platform } from "../platform/platform.ts";
import type { Random } from "../platform/random.ts";
import { BucketCipher } from "./bucket_cipher.ts";
import { CatalogSync } from "./catalog_sync.ts";
import { CACHE_FILE, DiskImage, type DiskImageOptions, type UploadedLog } from "./disk_image.ts";
import { deleteOrphanedObjects } from "./garbage_collection.ts";
import { fillFromBackup, LogBackup } from "./log_backup.ts";
import { newNonce } from "./manifests.ts";
import { Ownership } from "./ownership.ts";
import { RangeCache } from "./range_cache.ts";
import { RemotePartition } from "./remote_partition.ts";
import { RemoteSegments } from "./remote_segments.ts";
import { UploadLag } from "./upload_lag.ts";

/** The backoff of a failed job doubles with each failure, up to this many check intervals. */
const BACKOFF_CHECKS_MAX = 16;
/** The check intervals between two polls of the owner. */
const POLL_CHECKS = 2;

type Log = (level: "info" | "warn" | "error", message: string) => void;
type Uploader = RemotePartition | LogBackup;
type Job = Uploader | "claim" | "catalog" | "gc" | "image" | "progress";

export interface TieredStorageHooks {
  /** The keys of `BucketCipher`. Omitted without a secret file. */
  readonly keys?: readonly Uint8Array[];
  /** Called once if the running broker hands the bucket over or has lost it. The caller must then call `shutDown`. */
  readonly onRelinquished?: ((reason: string) => void) | undefined;
}

export class TieredStorage implements BucketHooks {
  readonly platform: Platform;
  readonly bucket: ObjectStore;
  readonly clock: Clock;
  readonly random: Random;
  readonly settings: Settings;
  readonly log: Log;
  readonly segments: RemoteSegments;
  readonly cipher: BucketCipher;
  readonly images: DiskImage;
  readonly ownership: Ownership;
  /** Set while the broker opens. */
  topics!: TopicRegistry;
  /** Whether `start` has returned. */
  isStarted = false;
  /** Whether a shutdown has uploaded everything that a restore needs. */
  isFullyUploaded = false;
  readonly #cache: RangeCache;
  readonly #catalog: CatalogSync;
  readonly #catalogLag = new UploadLag();
  readonly #partitions = new Set<RemotePartition>();
  readonly #backups = new Map<Replica, LogBackup>();
  readonly #lags = new WeakMap<Uploader, UploadLag>();
  /** Partitions that must be sealed at this offset without waiting for the upload interval. */
  readonly #flushes = new WeakMap<Uploader, Offset>();
  readonly #uploads = new Semaphore(BUCKET_LIMITS.uploadsMax);
  readonly #running = new Map<Job, Promise<void>>();
  readonly #backoffs = new Map<Job, { readonly checks: number; readonly untilMs: number; readonly error: string }>();
  readonly #nextMs: Record<"gc" | "image" | "progress", number>;
  #onRelinquished: TieredStorageHooks["onRelinquished"];
  #broker: Broker | null = null;
  #timer: Cancel | null = null;
  #pollTimer: Cancel | null = null;
  #isProbed = false;
  /** The bucket belongs to this cluster. Only the probe and the claim write to it before this is set. */
  #isClaimed = false;
  #leaseEndMs: number | null = null;
  #reportedMs = -Infinity;
  /** When a wait for the object store last timed out. */
  #lastTimeoutMs = -Infinity;
  #isShuttingDown = false;
  /** No further job starts. */
  #isDrained = false;
  #isClosed = false;

  constructor(platform: Platform, bucket: ObjectStore, settings: Settings, log: Log, hooks: TieredStorageHooks = {}) {
    const { clock, random, disk } = platform;
    this.platform = platform;
    this.bucket = bucket;
    this.clock = clock;
    this.random = random;
    this.settings = settings;
    this.log = log;
    this.#onRelinquished = hooks.onRelinquished;
    const { data, bucketCacheBytes: bytesMax, bucketBlockBytes: blockBytes } = settings;
    const onDownloaded = (bytes: number): void => void (this.counters.bucketDownloadedBytes += bytes);
    this.#cache = new RangeCache({ bucket, disk, path: `${data}/${CACHE_FILE}`, bytesMax, blockBytes, onDownloaded });
    this.segments = new RemoteSegments(bucket, this.#cache);
    const cipher = this.cipher = new BucketCipher(platform, hooks.keys ?? []);
    const retry: DiskImageOptions["retry"] = (request) => this.retry(request);
    this.images = new DiskImage({ platform, bucket, cipher, path: data, blockBytes: settings.bucketChunkBytes, retry });
    this.ownership = new Ownership(this);
    this.#catalog = new CatalogSync(this);
    const nowMs = clock.monotonicMs();
    this.#nextMs = { gc: nowMs, image: nowMs + settings.bucketUploadInterval * 1_000, progress: nowMs };
  }

  get isStandalone(): boolean {
    return this.settings.cluster === undefined;
  }

  get isRestoring(): boolean {
    return this.#catalog.isRestoring;
  }

  get writeRejection(): SentinelError | null {
    return this.ownership.writeRejection;
  }

  readonly fillFromBackup: BucketHooks["fillFromBackup"] = (partition, log) => fillFromBackup(this, partition, log);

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

  /** Prepares the data directory before the broker opens it. See `Ownership.acquire`. */
  async acquire(): Promise<void> {
    this.#catalog.mayRestore = await this.ownership.acquire();
    this.#catalog.isRestoring ||= this.ownership.isRestoring;
  }

  /** Aborts a startup that is waiting. One that has reopened the bucket continues, so that it can close it again. */
  interrupt(): void {
    if (!this.isStarted && !this.ownership.isAcquiring) this.stop();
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
      get: () => this.#uploaders().reduce((sum, { pendingBytes }) => sum + pendingBytes, 0),
    });
    const hasUsedBucket = this.ownership.hasOwned || this.#catalog.entries.some(isTiered);
    let claiming: Promise<void> | null = null;
    for (let failures = 0; !this.#isClaimed;) {
      try {
        claiming = this.#claim({ concurrent: failures === 0 && !hasUsedBucket && !this.#catalog.mayRestore });
        await (hasUsedBucket ? this.withTimeout(claiming) : claiming);
      } catch (thrown) {
        const error = asSentinelError(thrown);
        const { isRestoring } = this.#catalog;
        failures += 1;
        const shouldRetry = hasUsedBucket || (isRestoring && this.#isProbed) ||
          failures < BUCKET_LIMITS.startupAttemptsMax;
        if (!this.#isClosed && !(error.definition.retryable && shouldRetry)) throw error;
        // An occasional error must not let a displaced broker serve clients.
        const isOutage = failures >= BUCKET_LIMITS.startupAttemptsMax || this.#lastTimeoutMs > -Infinity;
        const waits = isRestoring || !hasUsedBucket || !isOutage;
        this.report(waits ? "Startup is waiting for the object store" : "Starting without the object store", error);
        if (!waits) break;
        await claiming?.catch(() => {});
      }
      if (this.#isClosed) break;
      if (!this.#isClaimed) await this.sleep(this.settings.bucketCheckMs).catch(() => {});
    }
    if (this.#isClosed) throw new SentinelError("shutting_down", "The broker is shutting down");
    if (this.ownership.displacement !== null) throw this.ownership.displacement;
    this.isStarted = true;
    if (!this.#isClaimed) this.#run("claim", "Tiered storage is unavailable", () => claiming!);
    this.watchOwner();
    this.#check();
    // Load the manifests now, so that the first clients get the correct log start offsets. The jobs report failures.
    const partitions = this.#isClaimed ? [...this.#partitions] : [];
    await this.withTimeout(inParallel(partitions.length, async (at) => void await partitions[at]!.whenKnown())).catch(
      () => {},
    );
  }

  /**
   * Closes the broker, which must no longer serve clients. A single broker first uploads everything, and afterwards marks
   * the bucket as cleanly closed. Fails with `timed_out` if that takes longer than `timeoutMs`.
   */
  async shutDown(timeoutMs: number): Promise<void> {
    const { broker, bucket, ownership } = this;
    const closeBoth = async () => void await Promise.all([this.close(), broker.close()]);
    if (!this.isStandalone || ownership.displacement !== null) return await closeBoth();
    this.#isShuttingDown = true;
    const cancelDeadline = this.clock.after(timeoutMs, () => this.stop());
    try {
      broker.stopScheduler();
      // Whatever is not uploaded by then becomes part of the disk image.
      await this.#uploadAll(this.clock.monotonicMs() + timeoutMs / 2);
      while (!this.#isClaimed) await this.#pause();
      const partitions = [...this.#partitions];
      const logs: (UploadedLog | null)[] = [];
      await inParallel(partitions.length, async (at) => void (logs[at] = await partitions[at]!.prepareImage()));
      const areIndexed = await broker.flushIndexes(timeoutMs / 4).then(() => true, () => false);
      this.#isDrained = true;
      await broker.close();
      await ownership.close(areIndexed ? logs.filter((log) => log !== null) : []);
      this.log("info", `Uploaded everything, and marked ${bucket.name} as cleanly closed`);
    } catch (thrown) {
      if (ownership.displacement !== null) throw ownership.displacement;
      if (!this.#isClosed) throw asSentinelError(thrown);
      const detail = `${bucket.name} was not cleanly closed within ${Math.round(timeoutMs)} ms. Keep the data ` +
        "directory, which has the writes that are missing, or increase --shutdown-timeout-ms";
      throw new SentinelError("timed_out", detail);
    } finally {
      cancelDeadline();
      await closeBoth();
    }
  }

  /** Returns when nothing more can be uploaded, or at `endMs`. Records of open transactions cannot be uploaded. */
  async #uploadAll(endMs: number): Promise<void> {
    while (this.clock.monotonicMs() < endMs) {
      const report = this.backupReport(true);
      this.isFullyUploaded = report.behindMs === 0 && report.partitions === report.expectedPartitions;
      const isBusy = (each: Uploader): boolean => this.#flushes.has(each) || each.hasWork || this.#running.has(each);
      if (this.#isClaimed && !this.#catalog.isDue && !this.#uploaders().some(isBusy)) return;
      await this.#pause();
    }
  }

  async #pause(): Promise<void> {
    await this.sleep(BUCKET_LIMITS.shutdownCheckMs);
    if (this.ownership.displacement !== null) throw this.ownership.displacement;
  }

  /** See `BucketHooks`. */
  backupReport(upload: boolean): BackupReport {
    const uploaders = this.#uploaders().filter(({ isLeader }) => isLeader);
    if (upload && this.isStarted) {
      for (const each of uploaders) this.#flushes.set(each, each.replica.visibleHighWatermark);
      this.#startJobs();
    }
    const nowMs = this.clock.monotonicMs();
    const lags = this.#observe(uploaders, nowMs, upload ? 0 : Infinity);
    // A new leader does not know the age of the records that its predecessor left, but the bucket has a bound for it.
    const boundMs = nowMs - Math.max(1, this.broker.clusterClock.nowMs() - (this.ownership.savedMs ?? -Infinity));
    const oldestMs = lags.reduce((min, { uploadedMs }) => Math.min(min, uploadedMs ?? boundMs), nowMs);
    const saved = this.#catalog.entries.filter((entry) => isTiered(entry) || hasBackup(entry));
    return {
      partitions: uploaders.length,
      expectedPartitions: saved.reduce((sum, { partitions }) => sum + partitions, 0),
      pendingBytes: uploaders.reduce((sum, { pendingBytes }) => sum + pendingBytes, 0),
      behindMs: this.#isClaimed && oldestMs > -Infinity ? Math.ceil(nowMs - oldestMs) : null,
      errors: [...this.#backoffs.values()].slice(0, BUCKET_LIMITS.statusErrorsMax).map(({ error }) => error),
    };
  }

  /** Aborts all object store requests. Pending uploads resume after the next startup. Idempotent. */
  stop(): void {
    this.#isClosed = true;
    this.#timer?.();
    this.#pollTimer?.();
    this.bucket.close();
  }

  /** Must run concurrently with `Broker.close`, which cancels the jobs' waits on logs and on other nodes. */
  async close(): Promise<void> {
    this.stop();
    await Promise.all(this.#running.values());
    await this.#cache.close();
  }

  /** Reports the first reason for which the running broker gives up the bucket. */
  relinquish(reason: string): void {
    if (!this.isStarted || this.#isShuttingDown) return;
    this.#onRelinquished?.(reason);
    this.#onRelinquished = undefined;
  }

  /** Starts polling the owner. The poll has no backoff, because it bounds how long a takeover goes unnoticed. */
  watchOwner(): void {
    this.#pollTimer ??= this.clock.after(POLL_CHECKS * this.settings.bucketCheckMs, async () => {
      if (this.#isDrained || this.#isClosed || this.ownership.displacement !== null) return;
      await this.ownership.poll().catch((thrown: unknown) => this.report("Cannot confirm the bucket's owner", thrown));
      this.#pollTimer = null;
      if (!this.#isClosed) this.watchOwner();
    });
  }

  /** Waits until the lease of the displaced owner has ended. Only the first call starts the wait. */
  async waitForLease(leaseMs: number): Promise<void> {
    if (this.#leaseEndMs === null && leaseMs > 0) {
      this.log("info", `Waiting ${leaseMs} ms for the lease of the previous owner to end`);
    }
    this.#leaseEndMs ??= this.clock.monotonicMs() + leaseMs * BUCKET_LIMITS.leaseDriftFactor;
    while (this.clock.monotonicMs() < this.#leaseEndMs) await this.sleep(this.settings.bucketCheckMs);
  }

  /** Fails with `shutting_down` if `stop` has been called by then. */
  async sleep(durationMs: number): Promise<void> {
    if (!this.#isClosed) await new Promise<void>((resolve) => void this.clock.after(durationMs, resolve));
    if (this.#isClosed) throw new SentinelError("shutting_down", "The broker is shutting down");
  }

  /** Repeats a request after retriable errors, until `stop`. */
  async retry<Result>(request: () => Promise<Result>, attemptsMax = Infinity): Promise<Result> {
    for (let attempt = 1;; attempt += 1) {
      try {
        return await request();
      } catch (thrown) {
        const error = asSentinelError(thrown);
        if (!this.#isClosed && !(error.definition.retryable && attempt < attemptsMax)) throw error;
        this.report("Waiting for the object store", error);
        await this.sleep(this.settings.bucketCheckMs * Math.min(1, attempt / 4));
      }
    }
  }

  assertWritable(): void {
    if (this.ownership.displacement !== null) throw this.writeRejection;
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
    if (this.#broker !== null) this.counters.bucketFailures += 1;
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
    this.#timer = this.clock.after(this.settings.bucketCheckMs, () => this.#check());
    this.#startJobs();
    const spacingMs = 2_000 * this.settings.bucketUploadInterval / BUCKET_LIMITS.lagSamplesMax;
    this.#observe(this.#uploaders().filter(({ isLeader }) => isLeader), this.clock.monotonicMs(), spacingMs);
  }

  #startJobs(): void {
    if (this.#isDrained || this.#isClosed || this.ownership.displacement !== null) return;
    const nowMs = this.clock.monotonicMs();
    const intervalMs = this.settings.bucketUploadInterval * 1_000;
    for (const each of this.#uploaders()) {
      each.rollIfDue(nowMs, intervalMs);
      const offset = this.#flushes.get(each);
      if (offset !== undefined && !each.flush(offset)) this.#flushes.delete(each);
      if (this.#isClaimed && each.hasWork) this.#run(each, `Cannot upload ${each.name}`, () => this.#workOn(each));
      else if (!each.isLeader) this.#backoffs.delete(each);
    }
    if (!this.#isClaimed) return this.#run("claim", "Tiered storage is unavailable", () => this.#claim());
    if (!this.isController) return;
    if (this.#catalog.isDue) this.#run("catalog", "Cannot save the metadata", () => this.#catalog.save());
    if (this.#isShuttingDown) return;
    const every = (job: "gc" | "image" | "progress", periodMs: number, failure: string, work: () => Promise<void>) => {
      if (nowMs < this.#nextMs[job]) return;
      this.#run(job, failure, () => {
        this.#nextMs[job] = nowMs + periodMs;
        return work();
      });
    };
    const collect = () => deleteOrphanedObjects(this, () => this.#catalog.liveFolders());
    every("gc", BUCKET_LIMITS.gcIntervalMs, "Cannot delete orphaned objects", collect);
    const progressMs = Math.min(intervalMs, BUCKET_LIMITS.progressIntervalMs);
    every("progress", progressMs, "Cannot record the progress of the backup", () => this.#recordProgress());
    if (!this.isStandalone) return;
    const tiered = () => new Set([...this.#partitions].map(({ name }) => name));
    const prefill = () => this.images.prefill(this.ownership.image, tiered());
    every("image", intervalMs, "Cannot upload the disk image", prefill);
  }

  /** Stores the time up to which the bucket is complete, which bounds the loss of a restore. */
  async #recordProgress(): Promise<void> {
    const startedMs = this.broker.clusterClock.nowMs();
    const { behindMs } = await this.broker.backupStatus(false);
    if (behindMs === null) {
      // Manifests are being loaded after a startup or an election.
      this.#nextMs.progress = 0;
      return;
    }
    await this.ownership.poll(startedMs - behindMs);
    this.counters.bucketSavedMs = startedMs - behindMs;
  }

  /** The partitions on this node that are saved to the bucket. */
  #uploaders(): Uploader[] {
    const backups = new Map(this.#backups);
    for (const { entry, replicas } of this.topics.values()) {
      for (const replica of hasBackup(entry) ? replicas : []) {
        if (!replica.isLeader || backups.delete(replica)) continue;
        this.#backups.set(replica, new LogBackup(this, entry.topicId, replica));
      }
    }
    for (const [replica, backup] of backups) {
      this.#backups.delete(replica);
      this.#backoffs.delete(backup);
    }
    return [...this.#partitions, ...this.#backups.values()];
  }

  /** Updates and returns the lag of each uploader, and on the controller that of the catalog. */
  #observe(uploaders: readonly Uploader[], nowMs: number, spacingMs: number): UploadLag[] {
    const lags = uploaders.map((each) => {
      const lag = this.#lags.get(each) ?? new UploadLag();
      this.#lags.set(each, lag);
      lag.observe(each.uploadedOffset, each.replica.visibleHighWatermark, nowMs, spacingMs);
      return lag;
    });
    if (!this.isController) return lags;
    this.#catalogLag.observe(this.#catalog.savedOffset, this.broker.metadataOffset, nowMs, 0);
    return [...lags, this.#catalogLag];
  }

  /** Partitions share the upload slots round-robin, one segment or chunk at a time. */
  async #workOn(uploader: Uploader): Promise<void> {
    try {
      while (uploader.hasWork && !this.#isClosed && !this.#isDrained) await this.#uploads.run(() => uploader.work());
    } catch (thrown) {
      if (uploader.isLeader || asSentinelError(thrown).code === "internal") throw thrown;
    }
  }

  /** Starts a job unless it is already running or backing off. */
  #run(job: Job, failure: string, work: () => Promise<void>): void {
    const { clock, settings } = this;
    const backoff = this.#backoffs.get(job);
    // A shutdown has no time for a long backoff.
    const savedMs = this.#isShuttingDown ? ((backoff?.checks ?? 0) - 0.25) * settings.bucketCheckMs : 0;
    if (this.#running.has(job) || (backoff !== undefined && clock.monotonicMs() < backoff.untilMs - savedMs)) return;
    this.#backoffs.delete(job);
    const finished = work().catch((thrown: unknown) => {
      const checks = Math.min(BACKOFF_CHECKS_MAX, backoff === undefined ? 1 : 2 * backoff.checks);
      const error = `${failure}: ${asSentinelError(thrown).message}`;
      this.#backoffs.set(job, { checks, untilMs: clock.monotonicMs() + checks * settings.bucketCheckMs, error });
      if (!this.#isDrained) this.report(failure, thrown);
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
