/**
 * The part of one partition's log that lies in the bucket. For Raft the log begins where the disk's does; for readers it
 * begins where the manifest says. The rules:
 *
 * - **Objects, then the manifest, then the disk.** Only what is committed is uploaded. The disks drop only what a manifest
 *   has, or has deleted. So a crash at any moment leaves at most objects that nobody names.
 * - **A new leader writes its epoch into the manifest first.** The swaps of an old one fail from then on, and it stops
 *   when it sees why. What a leader has read counts for its epoch alone.
 * - **After any failure the manifest is read again**: a swap whose answer was lost may have happened.
 * - **Not known is not empty.** While the manifest cannot be read, the past is an error that clients try again. "Out of
 *   range" would make them skip it.
 */
import { asSentinelError, SentinelError } from "../base/errors.ts";
import { type Epoch, type Offset, partitionName, type TimestampMs } from "../base/ids.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import type { LocalLog, RemoteLog } from "../cluster/remote_log.ts";
import { notLeader, outOfRange } from "../cluster/replica.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { Mutex } from "../base/async.ts";
import { isCorruption } from "../storage/corruption.ts";
import { retentionPoint } from "../storage/retention_point.ts";
import type { Segment } from "../storage/segments/segment.ts";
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
import { uploadSegment } from "./remote_segments.ts";

/** An upload that no manifest names yet. Another try takes it up, so that failures do not fill the bucket. */
interface Upload {
  readonly segment: Segment;
  readonly name: string;
  readonly begunMs: number;
  done: UploadedSegment | null;
}

export class RemotePartition implements RemoteLog {
  readonly name: string;
  readonly #tier: TieredStorage;
  readonly #present: LocalLog;
  readonly #folder: string;
  readonly #document: VersionedObject<Manifest>;
  readonly #mutex = new Mutex();
  /** The manifest, and the epoch in which this replica has read it. */
  #known: { readonly manifest: Manifest; readonly epoch: Epoch } | null = null;
  #isStale = false;
  #loading: Promise<void> | null = null;
  #upload: Upload | null = null;
  /** Since when the active segment, which begins there, has had records. */
  #filled: { readonly baseOffset: Offset; readonly sinceMs: number } | null = null;
  #isRetentionDue = true;
  /** The bucket has records that this log never had. It stays so when the log grows. */
  #divergence: SentinelError | null = null;
  #isClosed = false;

  constructor(tier: TieredStorage, present: LocalLog) {
    const { topicId, replica: { topic, partition } } = present;
    this.name = partitionName(topic, partition);
    this.#tier = tier;
    this.#present = present;
    this.#folder = folderOf(topicId, partition);
    this.#document = new VersionedObject(tier, this.#folder + MANIFEST_NAME, MANIFEST);
  }

  get leads(): boolean {
    return !this.#isClosed && this.#present.replica.isLeader;
  }

  get #manifest(): Manifest | null {
    return this.leads && this.#known?.epoch === this.#present.replica.epoch ? this.#known.manifest : null;
  }

  get localStartOffset(): Offset {
    return this.#present.replica.localStartOffset;
  }

  get startOffset(): Offset {
    return this.leads ? this.#manifest?.startOffset ?? 0 : this.localStartOffset;
  }

  get endOffset(): Offset {
    return this.#manifest === null ? 0 : endOf(this.#manifest);
  }

  /** Bytes of the segments that have something which is not known to be in the bucket. */
  get pendingBytes(): number {
    const { endOffset, leads } = this;
    const { storage: { segments }, replica } = this.#present;
    if (endOffset >= replica.visibleEndOffset) return 0;
    let bytes = 0;
    for (let at = segments.length - 1; leads && at >= 0 && segments[at]!.endOffset > endOffset; at -= 1) {
      bytes += segments[at]!.sizeBytes;
    }
    return bytes;
  }

  close(): void {
    this.#isClosed = true;
    this.#tier.forget(this);
  }

  // -- Reading ------------------------------------------------------------------------------------------------------

  whenKnown(): Promise<void> | null {
    if (!this.leads || this.#manifest !== null || this.localStartOffset === 0) return null;
    return this.#tier.withBodyTimeout(
      this.#loading ??= this.#mutex.run(async () => {
        try {
          await this.#load(this.#present.replica.epoch);
        } finally {
          this.#loading = null;
        }
      }),
    );
  }

  async read(from: Offset, maxBytes: number): Promise<RecordBatch[]> {
    const manifest = await this.#readable();
    if (from < manifest.startOffset) throw outOfRange(this.#present.replica, from);
    const at = this.#segmentOf(manifest, from);
    const { endOffset } = manifest.segments[at]!;
    return await this.#inSegment(manifest, at, (reader) => reader.read(from, maxBytes, endOffset));
  }

  async batchForTimestamp(timestamp: TimestampMs, from: Offset): Promise<RecordBatch | null> {
    const { log } = this.#present;
    for (let next = from;;) {
      if (next >= this.localStartOffset) {
        const found = await log.batchForTimestamp(timestamp, log.committedOffset, next);
        // The disk may have dropped a part meanwhile, and the search has passed over it.
        if (next >= this.localStartOffset) return found;
      }
      const manifest = await this.#readable();
      next = Math.max(next, manifest.startOffset);
      while (next < this.localStartOffset && manifest === this.#manifest) {
        const at = this.#segmentOf(manifest, next);
        const { endOffset, maxTimestamp } = manifest.segments[at]!;
        const [found] = maxTimestamp < timestamp ? [] : await this.#inSegment(manifest, at, async (reader) => {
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
    if (this.#manifest === null) throw notLeader(this.#present.replica);
    return this.#manifest;
  }

  /** The number of the first segment that ends above `offset`. */
  #segmentOf({ segments }: Manifest, offset: Offset): number {
    let [low, high] = [0, segments.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (segments[middle]!.endOffset > offset) high = middle;
      else low = middle + 1;
    }
    if (low < segments.length) return low;
    throw new SentinelError("storage_error", `${this.#document.name} does not have offset ${offset} of ${this.name}`);
  }

  async #inSegment(
    manifest: Manifest,
    at: number,
    read: (reader: Segment["reader"]) => Promise<RecordBatch[]>,
  ): Promise<RecordBatch[]> {
    try {
      const batches = await this.#tier.withBodyTimeout(
        this.#tier.segments.withReader(this.#folder, manifest.segments, at, read),
      );
      // The epochs of the cluster before a restore mean nothing in this one.
      for (const batch of batches) batch.stamp(batch.baseOffset, epochIn(manifest, batch.lastOffset));
      return batches;
    } catch (thrown) {
      this.#isStale = true;
      this.#tier.report(`${this.name} cannot be read from the bucket`, thrown);
      throw thrown;
    }
  }

  // -- Uploading and trimming -----------------------------------------------------------------------------------------

  /** Followers seal, too: else a new leader would upload much that is there already. */
  sealWhenDue(nowMs: number, intervalMs: number): void {
    const active = this.#present.storage.segments.at(-1);
    if (active === undefined || active.sizeBytes === 0) return;
    // Raft control batches alone are not worth an upload.
    if (active.baseOffset >= this.#present.replica.visibleEndOffset) return;
    if (this.#filled?.baseOffset !== active.baseOffset) {
      this.#filled = { baseOffset: active.baseOffset, sinceMs: nowMs };
    }
    if (nowMs - this.#filled.sinceMs >= intervalMs) this.#present.log.seal();
  }

  requestRetention(): void {
    this.#isRetentionDue = true;
  }

  get hasWork(): boolean {
    if (!this.leads || this.#present.log.failure !== null) return false;
    const isOurs = !this.#isStale && this.#manifest?.epoch === this.#present.replica.epoch;
    return !isOurs || this.#isRetentionDue || this.#nextSealed() !== null;
  }

  /** Uploads one segment, if there is one. Retention comes first: a bucket that is full needs it. */
  async work(): Promise<void> {
    const { replica } = this.#present;
    const { localStartOffset } = this;
    // A topic that is older than its bucket does not begin at 0.
    await this.#change((manifest) => trimmedBefore(manifest, manifest.segments.length === 0 ? localStartOffset : 0));
    if (this.#isRetentionDue) {
      const offset = await this.#retainedFrom(await this.#readable());
      await this.#change((manifest) => this.#trimmed(manifest, offset));
    }
    if (this.leads) await replica.trimLocalBefore(this.startOffset);
    await replica.applyRetention(this.#tier.clock.nowMs());
    if (this.endOffset < localStartOffset) {
      const lacks = `${this.#document.name} lacks the offsets from ${this.endOffset} to ${localStartOffset}`;
      throw new SentinelError("storage_error", `${lacks}: the bucket is an old copy`);
    }
    this.#isRetentionDue = false;
    const segment = this.#nextSealed();
    if (segment !== null) await this.#send(segment);
  }

  async trimBefore(offset: Offset): Promise<void> {
    const { log, replica } = this.#present;
    // A power loss must not leave a log that ends before its manifest begins.
    await log.checkpointAt(offset);
    await this.#tier.withBodyTimeout(this.#change((manifest) => this.#trimmed(manifest, offset)));
    if (!this.leads) throw notLeader(replica);
    await replica.trimLocalBefore(offset);
  }

  /**
   * The manifest without the records below `offset`. The log start offset never passes the visible end. Once it is there,
   * the remaining segments hold only Raft control batches, which the local log still has, so they are dropped too.
   */
  #trimmed(manifest: Manifest, offset: Offset): Manifest {
    const { visibleHighWatermark } = this.#present.replica;
    const trimmed = trimmedBefore(manifest, Math.min(offset, visibleHighWatermark));
    return offset >= visibleHighWatermark && trimmed.segments.length > 0 ? { ...trimmed, segments: [] } : trimmed;
  }

  #nextSealed(): Segment | null {
    const { log, storage: { segments }, replica } = this.#present;
    const { endOffset } = this;
    if (endOffset >= replica.visibleHighWatermark) return null;
    const at = segments.findLastIndex((segment) => segment.endOffset <= endOffset) + 1;
    if (this.#manifest === null || at >= segments.length - 1) return null;
    return segments[at]!.endOffset <= Math.min(log.committedOffset, log.durableOffset) ? segments[at]! : null;
  }

  async #send(segment: Segment): Promise<void> {
    const { bucket, clock, random } = this.#tier;
    const { storage, log, replica } = this.#present;
    if (this.#manifest!.segments.length >= BUCKET_LIMITS.segmentsMax) {
      throw new SentinelError(
        "storage_error",
        `It has ${BUCKET_LIMITS.segmentsMax} segments there, which is the limit`,
      );
    }
    // What nobody has named for a day is removed. Nothing that is nearly as old may get into a manifest.
    const isYoung = ({ begunMs }: Upload): boolean => clock.monotonicMs() - begunMs < BUCKET_LIMITS.orphanMs / 2;
    if (this.#upload?.segment !== segment || !isYoung(this.#upload)) {
      const name = `${String(segment.baseOffset).padStart(20, "0")}-${replica.epoch}-${newNonce(random)}`;
      this.#upload = { segment, name, begunMs: clock.monotonicMs(), done: null };
    }
    const upload = this.#upload;
    const { starts } = log.epochs.below(segment.endOffset);
    const target = { bucket, folder: this.#folder, name: upload.name, nowMs: clock.nowMs() };
    const done = upload.done ??= await uploadSegment(storage, segment, target).catch((thrown: unknown) => {
      if (isCorruption(thrown) && storage.segments.includes(segment)) replica.onCorruption(thrown);
      throw thrown;
    });
    await this.#change((manifest) => {
      const due = endOf(manifest);
      if (!isYoung(upload) || due < this.localStartOffset || due >= done.endOffset) return manifest;
      const later = starts.filter(({ epoch }) => epoch > (manifest.epochs.at(-1)?.epoch ?? -1));
      return { ...manifest, segments: [...manifest.segments, done], epochs: [...manifest.epochs, ...later] };
    });
    this.#tier.counters.bucketUploadedBytes += done.sizeBytes;
    this.#upload = null;
    this.#isRetentionDue = true;
  }

  /** What is not uploaded counts into `retention.bytes`, and stays. */
  async #retainedFrom(manifest: Manifest): Promise<Offset> {
    const { log, replica: { retention }, storage } = this.#present;
    const upTo = endOf(manifest);
    const pending = storage.segments.filter(({ endOffset }) => endOffset > upTo);
    const segments = [...manifest.segments, ...pending].map((segment, at, all) => {
      const { baseOffset, endOffset, sizeBytes, maxTimestamp } = segment;
      // What two segments have counts once.
      const share = (endOffset - (all[at - 1]?.endOffset ?? baseOffset)) / Math.max(1, endOffset - baseOffset);
      const newest = maxTimestamp >= 0 ? maxTimestamp : manifest.segments[at]?.uploadedMs ?? null;
      return { baseOffset, endOffset, sizeBytes: Math.floor(sizeBytes * share), newest };
    });
    const point = await retentionPoint({
      ...{ settings: retention, segments, startOffset: manifest.startOffset, upTo, seen: new Map() },
      maxTimestampOf: async ({ newest }) => newest,
      batchAt: async () => undefined,
    }, log.clock.nowMs());
    // Raft control batches after the last deleted record stay, so that a consumer positioned there is still in range.
    return manifest.segments.reduceRight(
      (offset, { endOffset, visibleEndOffset = endOffset }) =>
        offset <= endOffset ? Math.min(offset, visibleEndOffset) : offset,
      point.trimTo,
    );
  }

  // -- The manifest -------------------------------------------------------------------------------------------------

  /** Swaps the manifest for what `change` makes of it, unless that is the same one and of this epoch. */
  #change(change: (manifest: Manifest) => Manifest): Promise<void> {
    const { epoch } = this.#present.replica;
    return this.#mutex.run(async () => {
      try {
        this.#tier.assertWritable();
        const before = await this.#load(epoch);
        const changed = change(before);
        if (changed === before && before.epoch === epoch) return;
        const manifest = { ...changed, epoch };
        await this.#document.store(manifest);
        this.#known = { manifest, epoch };
      } catch (thrown) {
        this.#isStale = true;
        throw asSentinelError(thrown);
      }
    });
  }

  /** The manifest, for the leader of `epoch`. One that is not in the bucket yet has epoch −1. */
  async #load(epoch: Epoch): Promise<Manifest> {
    const { replica } = this.#present;
    const isDeposed = (): boolean => !this.leads || replica.epoch !== epoch;
    if (this.#divergence !== null) throw this.#divergence;
    if (isDeposed()) throw notLeader(replica);
    if (this.#manifest !== null && !this.#isStale) return this.#manifest;
    const { clusterId } = this.#tier;
    let manifest = await this.#document.load();
    if (manifest === null) {
      // In a wrong bucket all manifests are missing.
      this.#tier.assertWritable();
      manifest = { ...emptyManifest(clusterId, -1), startOffset: this.localStartOffset };
    }
    const isOfThisLog = await this.#isOfThisLog(manifest);
    const refusal = (detail: string) => new SentinelError("storage_error", `${this.#document.name} ${detail}`);
    if (isDeposed()) throw notLeader(replica);
    if (manifest.clusterId !== clusterId) throw refusal(`was taken over by the cluster ${manifest.clusterId}`);
    if (manifest.epoch > epoch) throw refusal(`is of epoch ${manifest.epoch}, and this leader of ${epoch}`);
    if (!isOfThisLog) {
      throw this.#divergence = refusal(`has records that ${this.name} never had: the data directory is an old copy`);
    }
    this.#known = { manifest, epoch };
    this.#isStale = false;
    return manifest;
  }

  /** A log that was set back and has grown again has other records at the same offsets. */
  async #isOfThisLog(manifest: Manifest): Promise<boolean> {
    const { log, storage } = this.#present;
    const last = manifest.segments.at(-1);
    if (endOf(manifest) > log.committedOffset) return false;
    if (last === undefined || last.endOffset <= this.localStartOffset) return true;
    // Each replica has compacted its own files.
    if (last.hasGaps || storage.segments.some(({ compacted }) => compacted !== null)) return true;
    const [batch] = await log.read(last.endOffset - 1, { maxBytes: 1, upTo: log.committedOffset });
    return batch?.crc === last.lastBatchCrc;
  }
}

function epochIn({ epochs }: Manifest, offset: Offset): Epoch {
  return epochs.findLast(({ startOffset }) => startOffset <= offset)?.epoch ?? -1;
}
