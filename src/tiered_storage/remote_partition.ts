/**
 * The remote log of one partition. For Raft, the log starts at the local log start offset; for consumers, it starts at
 * the manifest's start offset.
 *
 * - **Upload objects, then update the manifest, then delete local segments.** Only committed records are uploaded, and
 *   replicas delete only what the manifest contains or has trimmed. A crash at any point leaves at most orphaned
 *   objects.
 * - **Only segments below the last stable offset are uploaded**, so the remote log has no open transactions.
 * - **A new leader first writes its epoch to the manifest.** This fences the old leader, whose conditional writes then
 *   fail. A loaded manifest is valid only for the epoch in which it was read.
 * - **The manifest is reloaded after any failure**, because a write whose response was lost may have succeeded.
 * - **An unreadable manifest is not an empty one.** Reads fail with a retriable error, because OFFSET_OUT_OF_RANGE
 *   would make consumers skip the remote log.
 */
import { asSentinelError, SentinelError } from "../base/errors.ts";
import { type Epoch, type Offset, partitionName, type TimestampMs } from "../base/ids.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import type { LocalLog, RemoteLog } from "../cluster/remote_log.ts";
import { notLeader, outOfRange } from "../cluster/replica.ts";
import { expiryTimeOf } from "../platform/clock.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { Mutex } from "../base/async.ts";
import { omitAborted, type OmittedBytes } from "../storage/committed_reader.ts";
import { isCorruption } from "../storage/corruption.ts";
import { retentionPoint } from "../storage/retention_point.ts";
import type { Segment } from "../storage/segments/segment.ts";
import type { UploadedLog } from "./disk_image.ts";
import type { TieredStorage } from "./tiered_storage.ts";
import {
  emptyManifest,
  endOf,
  folderOf,
  MANIFEST,
  type Manifest,
  MANIFEST_NAME,
  newNonce,
  trimmedBefore,
  type UploadedSegment,
  VersionedObject,
} from "./manifests.ts";
import { type SegmentRead, uploadSegment, type UploadTarget } from "./remote_segments.ts";

/**
 * An upload that is not yet in the manifest. Retries reuse it, so that failures do not fill the bucket with orphans.
 */
interface Upload {
  readonly segment: Segment;
  readonly name: string;
  readonly startedMs: number;
  done: UploadedSegment | null;
}

export class RemotePartition implements RemoteLog {
  readonly name: string;
  readonly #tier: TieredStorage;
  readonly #local: LocalLog;
  readonly #folder: string;
  readonly #manifestObject: VersionedObject<Manifest>;
  readonly #mutex = new Mutex();
  /** The manifest, and the leader epoch in which this replica loaded it. */
  #loaded: { readonly manifest: Manifest; readonly epoch: Epoch } | null = null;
  #isStale = false;
  #loading: Promise<void> | null = null;
  #upload: Upload | null = null;
  /** The active segment's base offset, and when it was first seen to contain records. */
  #activeSegment: { readonly baseOffset: Offset; readonly sinceMs: number } | null = null;
  #isRetentionDue = true;
  /** Set if the remote log has records that the local log never had. Stays set even if the local log grows. */
  #divergence: SentinelError | null = null;
  #isClosed = false;

  constructor(tier: TieredStorage, local: LocalLog) {
    const { topicId, replica: { topic, partition } } = local;
    this.name = partitionName(topic, partition);
    this.#tier = tier;
    this.#local = local;
    this.#folder = folderOf(topicId, partition);
    this.#manifestObject = new VersionedObject(tier, this.#folder + MANIFEST_NAME, MANIFEST);
  }

  get isLeader(): boolean {
    return !this.#isClosed && this.#local.replica.isLeader;
  }

  get replica(): LocalLog["replica"] {
    return this.#local.replica;
  }

  /** Records below this offset are in the bucket. -1 while that is unknown. */
  get uploadedOffset(): Offset {
    return this.#manifest?.epoch === this.#local.replica.epoch ? this.endOffset : -1;
  }

  get #manifest(): Manifest | null {
    return this.isLeader && this.#loaded?.epoch === this.#local.replica.epoch ? this.#loaded.manifest : null;
  }

  get localStartOffset(): Offset {
    return this.#local.replica.localStartOffset;
  }

  get startOffset(): Offset {
    return this.isLeader ? this.#manifest?.startOffset ?? 0 : this.localStartOffset;
  }

  get endOffset(): Offset {
    return this.#manifest === null ? 0 : endOf(this.#manifest);
  }

  /** The size of the segments that contain records not known to be uploaded. */
  get pendingBytes(): number {
    const { endOffset, isLeader } = this;
    const { storage: { segments }, replica } = this.#local;
    if (endOffset >= replica.visibleEndOffset) return 0;
    let bytes = 0;
    for (let at = segments.length - 1; isLeader && at >= 0 && segments[at]!.endOffset > endOffset; at -= 1) {
      bytes += segments[at]!.sizeBytes;
    }
    return bytes;
  }

  close(): void {
    this.#isClosed = true;
    this.#tier.unregister(this);
  }

  // -- Reading ------------------------------------------------------------------------------------------------------

  whenKnown(): Promise<void> | null {
    if (!this.isLeader || this.#manifest !== null || this.localStartOffset === 0) return null;
    return this.#tier.withTimeout(
      this.#loading ??= this.#mutex.run(async () => {
        try {
          await this.#load(this.#local.replica.epoch);
        } finally {
          this.#loading = null;
        }
      }),
    );
  }

  read(from: Offset, maxBytes: number): Promise<RecordBatch[]> {
    return this.#read(from, maxBytes, null);
  }

  readCommitted(from: Offset, maxBytes: number, counter = { omittedBytes: 0 }): Promise<RecordBatch[]> {
    return this.#read(from, maxBytes, counter);
  }

  /** Omits aborted batches unless `counter` is null. */
  async #read(from: Offset, maxBytes: number, counter: OmittedBytes | null): Promise<RecordBatch[]> {
    const manifest = await this.#readable();
    if (from < manifest.startOffset) throw outOfRange(this.#local.replica, from);
    const at = this.#segmentOf(manifest, from);
    const { endOffset } = manifest.segments[at]!;
    return await this.#readSegment(manifest, at, async (reader, abortedRanges) => {
      const aborted = counter && await abortedRanges();
      const batches = await reader.read(from, maxBytes, endOffset);
      if (!aborted) return batches;
      return omitAborted(batches, (batch) => aborted.find(batch.producerId, batch.baseOffset) !== null, counter!);
    });
  }

  async batchForTimestamp(timestamp: TimestampMs, from: Offset): Promise<RecordBatch | null> {
    const { log } = this.#local;
    for (let next = from;;) {
      if (next >= this.localStartOffset) {
        const found = await log.batchForTimestamp(timestamp, log.committedOffset, next);
        // The local log may have been trimmed during the search, in which case the search skipped those records.
        if (next >= this.localStartOffset) return found;
      }
      const manifest = await this.#readable();
      next = Math.max(next, manifest.startOffset);
      while (next < this.localStartOffset && manifest === this.#manifest) {
        const at = this.#segmentOf(manifest, next);
        const { endOffset, maxTimestamp } = manifest.segments[at]!;
        const [found] = maxTimestamp < timestamp ? [] : await this.#readSegment(manifest, at, async (reader) => {
          const batch = await reader.batchForTimestamp(timestamp, next, endOffset);
          return batch === null ? [] : [batch];
        });
        if (found !== undefined) return found;
        next = endOffset;
      }
    }
  }

  timestampNear(offset: Offset): TimestampMs | null {
    const manifest = this.#manifest;
    if (manifest === null || offset < manifest.startOffset || offset >= endOf(manifest)) return null;
    const { maxTimestamp } = manifest.segments[this.#segmentOf(manifest, offset)]!;
    return maxTimestamp < 0 ? null : maxTimestamp;
  }

  epochAt(offset: Offset): Epoch {
    return this.#manifest === null ? -1 : epochIn(this.#manifest, offset);
  }

  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null {
    const epochs = this.#manifest?.epochs ?? [];
    const at = epochs.findIndex((start) => start.epoch > epoch);
    if (at < 0) return null;
    return { epoch: epochs[at - 1]?.epoch ?? epoch, endOffset: Math.max(epochs[at]!.startOffset, this.startOffset) };
  }

  async #readable(): Promise<Manifest> {
    await this.whenKnown();
    if (this.#manifest === null) throw notLeader(this.#local.replica);
    return this.#manifest;
  }

  /** The index of the first segment that ends above `offset`. */
  #segmentOf({ segments }: Manifest, offset: Offset): number {
    let [low, high] = [0, segments.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (segments[middle]!.endOffset > offset) high = middle;
      else low = middle + 1;
    }
    if (low < segments.length) return low;
    throw new SentinelError(
      "storage_error",
      `${this.#manifestObject.name} does not contain offset ${offset} of ${this.name}`,
    );
  }

  async #readSegment(
    manifest: Manifest,
    at: number,
    read: SegmentRead<RecordBatch[]>,
  ): Promise<RecordBatch[]> {
    try {
      const batches = await this.#tier.withTimeout(
        this.#tier.segments.withReader(this.#folder, manifest.segments, at, read),
      );
      // Overwrite the leader epochs, because those written before a restore are meaningless in this cluster.
      for (const batch of batches) batch.stamp(batch.baseOffset, epochIn(manifest, batch.lastOffset));
      return batches;
    } catch (thrown) {
      this.#isStale = true;
      this.#tier.report(`Cannot read ${this.name} from tiered storage`, thrown);
      throw thrown;
    }
  }

  // -- Uploading and trimming -----------------------------------------------------------------------------------------

  /** Followers roll their segments too. Otherwise a new leader would upload many records again. */
  rollIfDue(nowMs: number, intervalMs: number): void {
    const active = this.#local.storage.segments.at(-1);
    if (active === undefined || active.sizeBytes === 0) return;
    // Raft control batches alone are not worth an upload.
    if (active.baseOffset >= this.#local.replica.visibleEndOffset) return;
    if (this.#activeSegment?.baseOffset !== active.baseOffset) {
      this.#activeSegment = { baseOffset: active.baseOffset, sinceMs: nowMs };
    }
    if (nowMs - this.#activeSegment.sinceMs >= intervalMs) this.#local.log.seal();
  }

  /** Seals the active segment if it has records below `offset`. Returns false once it has none. */
  flush(offset: Offset): boolean {
    const { storage, log } = this.#local;
    const isActive = log.failure === null && (storage.segments.at(-1)?.baseOffset ?? offset) < offset;
    if (isActive) log.seal();
    return isActive;
  }

  /** Makes the local log recoverable without its uploaded segments. Returns null if a disk image must have all of it. */
  async prepareImage(): Promise<UploadedLog | null> {
    const { topicId, log, storage: { segments }, replica: { partition } } = this.#local;
    const first = segments.findLast(({ baseOffset }) => baseOffset <= this.endOffset);
    if (first === undefined || first === segments[0]) return null;
    const uploaded = { directory: this.name, topicId, partition, startOffset: first.baseOffset };
    // Recovery rebuilds the producer state from the last snapshot and the batches above it.
    return await log.checkpointAt(first.baseOffset).then(() => uploaded, () => null);
  }

  scheduleRetention(): void {
    this.#isRetentionDue = true;
  }

  get hasWork(): boolean {
    if (!this.isLeader || this.#local.log.failure !== null) return false;
    const isCurrent = !this.#isStale && this.#manifest?.epoch === this.#local.replica.epoch;
    return !isCurrent || this.#isRetentionDue || this.#nextSealed() !== null;
  }

  /** Uploads the next sealed segment, if any. Applies retention first, which lets a full bucket recover. */
  async work(): Promise<void> {
    const { replica } = this.#local;
    const { localStartOffset } = this;
    // If the topic predates tiered storage, its remote log may start above offset 0.
    await this.#updateManifest((manifest) =>
      trimmedBefore(manifest, manifest.segments.length === 0 ? localStartOffset : 0)
    );
    if (this.#isRetentionDue) {
      const offset = await this.#retainedFrom(await this.#readable());
      await this.#updateManifest((manifest) => this.#trimmed(manifest, offset));
    }
    if (this.isLeader) await replica.trimLocalBefore(this.startOffset);
    await replica.applyRetention(expiryTimeOf(this.#tier.broker.clusterClock));
    if (this.endOffset < localStartOffset) {
      const gap = `${this.#manifestObject.name} is missing offsets ${this.endOffset} to ${localStartOffset}`;
      throw new SentinelError("storage_error", `${gap}: the bucket is an outdated copy`);
    }
    this.#isRetentionDue = false;
    const segment = this.#nextSealed();
    if (segment !== null) await this.#copySegment(segment);
  }

  async trimBefore(offset: Offset): Promise<void> {
    const { log, replica } = this.#local;
    // A power loss must not leave the local log ending before the manifest's start offset.
    await log.checkpointAt(offset);
    await this.#tier.withTimeout(this.#updateManifest((manifest) => this.#trimmed(manifest, offset)));
    if (!this.isLeader) throw notLeader(replica);
    await replica.trimLocalBefore(offset);
  }

  /**
   * Returns the manifest without the records below `offset`. The log start offset never passes the visible end. Once it
   * is there, the remaining segments hold only Raft control batches, which the local log still has, so they are dropped
   * too.
   */
  #trimmed(manifest: Manifest, offset: Offset): Manifest {
    const { visibleHighWatermark } = this.#local.replica;
    const trimmed = trimmedBefore(manifest, Math.min(offset, visibleHighWatermark));
    return offset >= visibleHighWatermark && trimmed.segments.length > 0 ? { ...trimmed, segments: [] } : trimmed;
  }

  #nextSealed(): Segment | null {
    const { log, storage: { segments }, replica } = this.#local;
    const { endOffset } = this;
    if (endOffset >= replica.visibleHighWatermark) return null;
    const at = segments.findLastIndex((segment) => segment.endOffset <= endOffset) + 1;
    if (this.#manifest === null || at >= segments.length - 1) return null;
    return segments[at]!.endOffset <= Math.min(log.lastStableOffset, log.durableOffset) ? segments[at]! : null;
  }

  async #copySegment(segment: Segment): Promise<void> {
    const { broker, bucket, clock, random } = this.#tier;
    const { storage, log, replica } = this.#local;
    if (this.#manifest!.segments.length >= BUCKET_LIMITS.segmentsMax) {
      throw new SentinelError(
        "storage_error",
        `The partition has reached the limit of ${BUCKET_LIMITS.segmentsMax} remote segments`,
      );
    }
    // Garbage collection deletes day-old unreferenced objects, so an upload near that age must not enter the manifest.
    const isRecent = ({ startedMs }: Upload): boolean => clock.monotonicMs() - startedMs < BUCKET_LIMITS.orphanMs / 2;
    if (this.#upload?.segment !== segment || !isRecent(this.#upload)) {
      const name = `${String(segment.baseOffset).padStart(20, "0")}-${replica.epoch}-${newNonce(random)}`;
      this.#upload = { segment, name, startedMs: clock.monotonicMs(), done: null };
    }
    const upload = this.#upload;
    const { starts } = log.epochs.below(segment.endOffset);
    const target: UploadTarget = {
      bucket,
      folder: this.#folder,
      name: upload.name,
      nowMs: broker.clusterClock.nowMs(),
      isAborted: (producerId, lastOffset) => log.committed.isAborted(producerId, lastOffset),
    };
    const done = upload.done ??= await uploadSegment(storage, segment, target).catch((thrown: unknown) => {
      if (isCorruption(thrown) && storage.segments.includes(segment)) replica.onCorruption(thrown);
      throw thrown;
    });
    await this.#updateManifest((manifest) => {
      const remoteEnd = endOf(manifest);
      if (!isRecent(upload) || remoteEnd < this.localStartOffset || remoteEnd >= done.endOffset) return manifest;
      const later = starts.filter(({ epoch }) => epoch > (manifest.epochs.at(-1)?.epoch ?? -1));
      return { ...manifest, segments: [...manifest.segments, done], epochs: [...manifest.epochs, ...later] };
    });
    this.#tier.counters.bucketUploadedBytes += done.sizeBytes;
    this.#upload = null;
    this.#isRetentionDue = true;
  }

  /**
   * Returns the log start offset after retention. Segments not yet uploaded count toward `retention.bytes` but are
   * kept.
   */
  async #retainedFrom(manifest: Manifest): Promise<Offset> {
    const { replica: { retention, retainedFrom }, storage } = this.#local;
    const upTo = endOf(manifest);
    const pending = storage.segments.filter(({ endOffset }) => endOffset > upTo);
    const segments = [...manifest.segments, ...pending].map((segment, at, all) => {
      const { baseOffset, endOffset, sizeBytes, maxTimestamp } = segment;
      // Count the overlap between two segments only once.
      const share = (endOffset - (all[at - 1]?.endOffset ?? baseOffset)) / Math.max(1, endOffset - baseOffset);
      const newest = maxTimestamp >= 0 ? maxTimestamp : manifest.segments[at]?.uploadedMs ?? null;
      return { baseOffset, endOffset, sizeBytes: Math.floor(sizeBytes * share), newest };
    });
    const point = await retentionPoint({
      settings: retention,
      segments,
      startOffset: manifest.startOffset,
      upTo,
      retainedFrom,
      seen: new Map(),
      maxTimestampOf: async ({ newest }) => newest,
      batchAt: async () => undefined,
    }, expiryTimeOf(this.#tier.broker.clusterClock));
    // Raft control batches after the last deleted record stay, so that a consumer positioned there is still in range.
    return manifest.segments.reduceRight(
      (offset, { endOffset, visibleEndOffset = endOffset }) =>
        offset <= endOffset ? Math.min(offset, visibleEndOffset) : offset,
      point.trimTo,
    );
  }

  // -- The manifest -------------------------------------------------------------------------------------------------

  /**
   * Applies `change` to the manifest and stores it. Skips the write if it is unchanged and already has the current
   * epoch.
   */
  #updateManifest(change: (manifest: Manifest) => Manifest): Promise<void> {
    const { epoch } = this.#local.replica;
    return this.#mutex.run(async () => {
      try {
        this.#tier.assertWritable();
        const before = await this.#load(epoch);
        const changed = change(before);
        if (changed === before && before.epoch === epoch) return;
        const manifest = { ...changed, epoch };
        await this.#manifestObject.store(manifest);
        this.#loaded = { manifest, epoch };
      } catch (thrown) {
        this.#isStale = true;
        throw asSentinelError(thrown);
      }
    });
  }

  /** Loads the manifest for the leader of `epoch`. If none exists yet, returns an empty one with epoch −1. */
  async #load(epoch: Epoch): Promise<Manifest> {
    const { replica } = this.#local;
    const isDeposed = (): boolean => !this.isLeader || replica.epoch !== epoch;
    if (this.#divergence !== null) throw this.#divergence;
    if (isDeposed()) throw notLeader(replica);
    if (this.#manifest !== null && !this.#isStale) return this.#manifest;
    const { clusterId } = this.#tier;
    let manifest = await this.#manifestObject.load();
    if (manifest === null) {
      // Verify ownership first, because every manifest is missing in the wrong bucket.
      this.#tier.assertWritable();
      manifest = { ...emptyManifest(clusterId, -1), startOffset: this.localStartOffset };
    }
    const matchesLocalLog = await this.#matchesLocalLog(manifest);
    const manifestError = (detail: string) =>
      new SentinelError("storage_error", `${this.#manifestObject.name} ${detail}`);
    if (isDeposed()) throw notLeader(replica);
    if (manifest.clusterId !== clusterId) throw manifestError(`was taken over by cluster ${manifest.clusterId}`);
    if (manifest.epoch > epoch) throw manifestError(`has epoch ${manifest.epoch}, above this leader's epoch ${epoch}`);
    if (!matchesLocalLog) {
      throw this.#divergence = manifestError(
        `has records that ${this.name} never had: the data directory is an outdated copy`,
      );
    }
    this.#loaded = { manifest, epoch };
    this.#isStale = false;
    return manifest;
  }

  /** Detects divergence: a log that was rolled back and has grown again has different records at the same offsets. */
  async #matchesLocalLog(manifest: Manifest): Promise<boolean> {
    const { log, storage } = this.#local;
    const last = manifest.segments.at(-1);
    if (endOf(manifest) > log.committedOffset) return false;
    if (last === undefined || last.endOffset <= this.localStartOffset) return true;
    // Replicas compact independently, so their batch CRCs cannot be compared.
    if (last.hasGaps || storage.segments.some(({ compacted }) => compacted !== null)) return true;
    const [batch] = await log.read(last.endOffset - 1, { maxBytes: 1, upTo: log.committedOffset });
    return batch?.crc === last.lastBatchCrc;
  }
}

function epochIn({ epochs }: Manifest, offset: Offset): Epoch {
  return epochs.findLast(({ startOffset }) => startOffset <= offset)?.epoch ?? -1;
}
