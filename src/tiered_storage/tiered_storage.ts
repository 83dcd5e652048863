/**
 * A node's work with its bucket (docs/tiered-storage.md). Once a second it looks what there is to do: leaders upload and trim
 * (`partition_past.ts`), the controller keeps the catalog and removes what nobody names. No producer waits for any of it.
 *
 * A broker without `--bucket` runs nothing of this folder.
 */
import { inParallel, Semaphore } from "../base/async.ts";
import { asSentinelError, SentinelError } from "../base/errors.ts";
import type { Settings } from "../base/settings.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import type { Broker } from "../broker/broker.ts";
import type { LocalLog, RemoteLog } from "../cluster/remote_log.ts";
import { isInBucket } from "../metadata/topic_config.ts";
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
/** After a failure the same work rests for twice as many looks as before, up to so many. */
const REST_LOOKS_MAX = 16;

type Log = (level: "info" | "warn" | "error", message: string) => void;
type Job = RemotePartition | "claim" | "catalog" | "sweep";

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
  readonly #pasts = new Set<RemotePartition>();
  readonly #uploads = new Semaphore(BUCKET_LIMITS.uploadsMax);
  readonly #running = new Map<Job, Promise<void>>();
  readonly #resting = new Map<Job, { readonly looks: number; readonly untilMs: number }>();
  #broker: Broker | null = null;
  #timer: Cancel | null = null;
  #isProbed = false;
  /** The bucket is this cluster's. Nothing is written before. */
  #isClaimed = false;
  #gcIntervalMs: number;
  #reportedMs = -Infinity;
  /** When somebody last waited in vain. */
  #lateMs = -Infinity;
  #isClosed = false;

  /** To be given to `Broker.open`, and then started. */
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
    this.#gcIntervalMs = clock.monotonicMs();
  }

  get broker(): Broker {
    // Another node may ask for a past while this one starts.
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

  readonly pastOf = (present: LocalLog): RemoteLog => {
    const past = new RemotePartition(this, present);
    this.#pasts.add(past);
    return past;
  };

  forget(past: RemotePartition): void {
    this.#pasts.delete(past);
    this.#resting.delete(past);
  }

  /**
   * Probes the bucket, makes it this cluster's, and restores what should be. Fails when it is a wrong one, or has never
   * worked. A broker that has used it before starts without an answer, too: producers must not depend on it.
   */
  async start(broker: Broker): Promise<void> {
    this.#broker = broker;
    // Whoever waits for 0 must not see the one of a moment ago.
    Object.defineProperty(broker.counters, "bucketPendingBytes", {
      get: () => [...this.#pasts].reduce((sum, past) => sum + past.pendingBytes, 0),
    });
    const hasUsedIt = this.#catalog.entries.some(isInBucket);
    let claiming: Promise<void> | null = null;
    for (let failures = 0; !this.#isClaimed;) {
      try {
        claiming = this.#claim({ atOnce: failures === 0 && !hasUsedIt && !this.settings.restore });
        await (hasUsedIt ? this.withBodyTimeout(claiming) : claiming);
      } catch (thrown) {
        const error = asSentinelError(thrown);
        const { isRestoring } = this.#catalog;
        failures += 1;
        const goesOn = hasUsedIt || (isRestoring && this.#isProbed) || failures < BUCKET_LIMITS.startupAttemptsMax;
        if (!this.#isClosed && !(error.definition.retryable && goesOn)) throw error;
        const waits = isRestoring || !hasUsedIt;
        this.report(waits ? "The start waits" : "The broker starts without its bucket", error);
        if (!waits) break;
        await claiming?.catch(() => {});
      }
      if (this.#isClosed) break;
      if (!this.#isClaimed) await new Promise<void>((go) => void this.clock.after(this.settings.bucketCheckMs, go));
    }
    if (this.#isClosed) throw new SentinelError("shutting_down", "The broker is stopping");
    if (!this.#isClaimed) this.#run("claim", "The bucket is not in use", () => claiming!);
    this.#look();
    // Clients that ask where a log begins should hear it from the first moment on. Failures are told by the jobs.
    const pasts = this.#isClaimed ? [...this.#pasts] : [];
    await this.withBodyTimeout(inParallel(pasts.length, async (at) => void await pasts[at]!.whenKnown())).catch(
      () => {},
    );
  }

  /** Ends all requests. What is not uploaded is on the disk for the next start. Idempotent. */
  stop(): void {
    this.#isClosed = true;
    this.#timer?.();
    this.bucket.close();
  }

  /** Beside the broker's own `close`, which ends what waits for logs and for other nodes. */
  async close(): Promise<void> {
    this.stop();
    await Promise.all(this.#running.values());
    await this.#cache.close();
  }

  assertWritable(): void {
    if (!this.#isClaimed) throw new SentinelError("storage_error", `${this.bucket.name} has not passed its probe yet`);
  }

  /**
   * For work that a client waits for: fails with `storage_error` when it takes long, and the work goes on. Who comes just
   * after that waits less, or one fetch would wait once for each of its partitions.
   */
  withBodyTimeout<Result>(work: Promise<Result>): Promise<Result> {
    const { clock } = this;
    const isLate = clock.monotonicMs() - this.#lateMs < BUCKET_LIMITS.waitMsMax;
    const waitMs = isLate ? BUCKET_LIMITS.lateWaitMsMax : BUCKET_LIMITS.waitMsMax;
    return new Promise((resolve, reject) => {
      const cancel = clock.after(waitMs, () => {
        if (!isLate) this.#lateMs = clock.monotonicMs();
        reject(new SentinelError("storage_error", `${this.bucket.name} has not answered within ${waitMs} ms`));
      });
      work.then(resolve, (thrown: unknown) => reject(asSentinelError(thrown))).then(cancel);
    });
  }

  /** Counts a failure. The log gets a line now and then, and one for each bug. */
  report(what: string, thrown: unknown): void {
    if (this.#isClosed) return;
    const { code, message, cause } = asSentinelError(thrown);
    this.counters.bucketFailures += 1;
    if (code === "internal") return this.log("error", `${what}: ${cause instanceof Error ? cause.stack : cause}`);
    if (this.clock.monotonicMs() - this.#reportedMs < BUCKET_LIMITS.reportMs) return;
    this.#reportedMs = this.clock.monotonicMs();
    this.log("warn", `${what}: ${message}`);
  }

  async #claim(probe = { atOnce: false }): Promise<void> {
    if (!this.#isProbed) await probeBucket(this.bucket, this.random, probe);
    this.#isProbed = true;
    this.#isClaimed = await this.#catalog.claim();
  }

  #look(): void {
    const { clock, settings } = this;
    this.#timer = clock.after(settings.bucketCheckMs, () => this.#look());
    const nowMs = clock.monotonicMs();
    for (const past of this.#pasts) {
      past.sealWhenDue(nowMs, settings.bucketUploadInterval * 1_000);
      if (this.#isClaimed && past.hasWork) this.#run(past, `${past.name} is not uploaded`, () => this.#workOn(past));
    }
    if (!this.#isClaimed) return this.#run("claim", "The bucket is not in use", () => this.#claim());
    if (!this.isController) return;
    if (this.#catalog.isDue) this.#run("catalog", "Topics and offsets are not saved", () => this.#catalog.save());
    if (nowMs < this.#gcIntervalMs) return;
    this.#run("sweep", "Old objects are not removed", () => {
      this.#gcIntervalMs = nowMs + BUCKET_LIMITS.gcIntervalMs;
      return deleteOrphanedObjects(this, () => this.#catalog.liveTopics());
    });
  }

  /** Partitions take turns, segment by segment. */
  async #workOn(past: RemotePartition): Promise<void> {
    try {
      while (past.hasWork && !this.#isClosed) await this.#uploads.run(() => past.work());
    } catch (thrown) {
      if (past.leads || asSentinelError(thrown).code === "internal") throw thrown;
    }
  }

  /** Begins a job, unless it runs or rests. */
  #run(job: Job, failure: string, work: () => Promise<void>): void {
    const { clock, settings } = this;
    const rest = this.#resting.get(job);
    if (this.#running.has(job) || (rest !== undefined && clock.monotonicMs() < rest.untilMs)) return;
    this.#resting.delete(job);
    const ended = work().catch((thrown: unknown) => {
      const looks = Math.min(REST_LOOKS_MAX, rest === undefined ? 1 : 2 * rest.looks);
      this.#resting.set(job, { looks, untilMs: clock.monotonicMs() + looks * settings.bucketCheckMs });
      this.report(failure, thrown);
    });
    this.#running.set(job, ended.then(() => void this.#running.delete(job)));
  }
}

/**
 * Four conditional writes: two make one object, then two replace it. One of each pair must win. Fails
 * with `invalid_config` when both do: in such a store an old leader could overwrite what a new one has written.
 *
 * `atOnce` may also find a store that checks first and writes later. A good one may let the loser wait for seconds.
 */
async function probeBucket(bucket: ObjectStore, random: Random, { atOnce }: { atOnce: boolean }): Promise<void> {
  const key = `probes/${newNonce(random)}`;
  const race = async (header: string, etag: string | null): Promise<string> => {
    const write = () => bucket.swap(key, new TextEncoder().encode(newNonce(random)), etag);
    const answers = atOnce ? await Promise.all([write(), write()]) : [await write(), await write()];
    const won = answers.filter((answer) => answer !== null);
    if (won.length === 1) return won[0]!;
    const detail =
      `${bucket.name} cannot be used: ${won.length} of 2 writes with the same ${header} passed, and 1 must`;
    throw new SentinelError(won.length === 0 ? "storage_error" : "invalid_config", detail);
  };
  await race("If-Match", await race("If-None-Match", null));
  await bucket.remove(key);
}
