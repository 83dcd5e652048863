/**
 * Backs up a partition that cannot be tiered: one of a compacted, LSM or internal topic. Clients never read the backup.
 * A restore copies it into each replica.
 *
 * The leader appends the records that a `read_committed` consumer would see to a list of chunks, and commits them by
 * replacing the manifest. Batches keep their offsets and deduplication ids, and lose their producer, so a restored log
 * has no open transaction. The backup is rewritten when compaction has made the log much smaller, or may have removed a
 * tombstone that the backup lacks.
 */
import { SentinelError } from "../base/errors.ts";
import { type Epoch, type Offset, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import { concatBytes } from "../bytes/concat.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { notLeader, type Replica } from "../cluster/replica.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import type { Random } from "../platform/random.ts";
import { gapBatch, withoutProducer } from "../records/rebuild_batch.ts";
import { isBatchParseError, parseRecordBatch, type RecordBatch } from "../records/record_batch.ts";
import { NEW_LOG } from "../storage/log_snapshot.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import {
  BACKUP,
  type Backup,
  backupFolderOf,
  type Chunk,
  emptyBackup,
  MANIFEST_NAME,
  newNonce,
  VersionedObject,
} from "./manifests.ts";
import { sourceOf } from "./remote_segments.ts";
import type { TieredStorage } from "./tiered_storage.ts";

interface Store {
  readonly bucket: ObjectStore;
  readonly random: Random;
}

/** One pass over the log. It either extends the stored backup, or replaces it once it is complete. */
interface Pass {
  backup: Backup;
  readonly isRewrite: boolean;
  readonly startedMs: number;
}

export class LogBackup {
  readonly name: string;
  readonly replica: Replica;
  readonly #tier: TieredStorage;
  readonly #folder: string;
  readonly #object: VersionedObject<Backup>;
  /** The stored manifest. Null until it has been loaded, and after a failure. */
  #stored: Backup | null = null;
  #pass: Pass | null = null;
  #isDue = false;
  #pendingSinceMs: number | null = null;
  #savedSizeBytes = 0;
  /** Set if the backup has records that the local log never had. Stays set even if the local log grows. */
  #divergence: SentinelError | null = null;

  constructor(tier: TieredStorage, topicId: string, replica: Replica) {
    this.name = partitionName(replica.topic, replica.partition);
    this.replica = replica;
    this.#tier = tier;
    this.#folder = backupFolderOf(topicId, replica.partition);
    this.#object = new VersionedObject(tier, this.#folder + MANIFEST_NAME, BACKUP);
  }

  get isLeader(): boolean {
    const { topic, partition, isLeader } = this.replica;
    return isLeader && this.#tier.topics.get(topic)?.replicas[partition] === this.replica;
  }

  get #current(): Backup | null {
    return this.#stored?.epoch === this.replica.epoch ? this.#stored : null;
  }

  /** Records below this offset are in the backup. -1 while that is unknown. */
  get uploadedOffset(): Offset {
    return this.#current?.endOffset ?? -1;
  }

  get #isBehind(): boolean {
    const { replica } = this;
    return this.uploadedOffset < replica.visibleLastStableOffset || this.#current!.startOffset < replica.startOffset;
  }

  /** An estimate, because compaction and retention also change the size of the log. */
  get pendingBytes(): number {
    if (!this.isLeader || Math.max(0, this.uploadedOffset) >= this.replica.visibleEndOffset) return 0;
    return Math.max(1, this.replica.sizeBytes - this.#savedSizeBytes);
  }

  /** Schedules an upload if the backup has been behind for `intervalMs`, or is far behind. */
  rollIfDue(nowMs: number, intervalMs: number): void {
    this.#pendingSinceMs = this.isLeader && this.#isBehind ? this.#pendingSinceMs ?? nowMs : null;
    if (this.#pendingSinceMs === null) return;
    this.#isDue ||= nowMs - this.#pendingSinceMs >= intervalMs || this.pendingBytes >= BUCKET_LIMITS.backupLagBytesMax;
  }

  /** Schedules an upload of everything. Returns false, like `RemotePartition.flush` once nothing needs sealing. */
  flush(): boolean {
    this.#isDue ||= this.isLeader && this.#isBehind;
    return false;
  }

  get hasWork(): boolean {
    return this.isLeader && this.replica.failure === null && (this.#current === null || this.#isDue);
  }

  /** Loads the manifest, or uploads the next chunk. */
  async work(): Promise<void> {
    const { epoch } = this.replica;
    try {
      this.#tier.assertWritable();
      if (this.#current === null) await this.#load(epoch);
      else await this.#uploadChunk(this.#current, epoch);
    } catch (thrown) {
      // A write whose response was lost may have succeeded. A rewrite does not depend on that.
      this.#stored = null;
      if (this.#pass?.isRewrite !== true) this.#pass = null;
      throw thrown;
    }
  }

  /** Like a tiered partition's leader, it fences its predecessor by writing its epoch to the manifest. */
  async #load(epoch: Epoch): Promise<void> {
    if (this.#divergence !== null) throw this.#divergence;
    const { clusterId } = this.#tier;
    const found = await this.#object.load();
    const backup = found ?? emptyBackup(clusterId);
    const manifestError = (detail: string) => new SentinelError("storage_error", `${this.#object.name} ${detail}`);
    this.#assertLeader(epoch);
    if (backup.clusterId !== clusterId) throw manifestError(`was taken over by cluster ${backup.clusterId}`);
    if (backup.epoch > epoch) throw manifestError(`has epoch ${backup.epoch}, above this leader's epoch ${epoch}`);
    if (backup.endOffset > this.replica.highWatermark) {
      throw this.#divergence = manifestError(
        `has records that ${this.name} never had: the data directory is an outdated copy`,
      );
    }
    if (this.#pass?.backup.epoch !== epoch) this.#pass = null;
    if (found?.epoch === epoch && !found.isRestored) this.#stored = found;
    else await this.#store({ ...backup, epoch, isRestored: false });
    if (backup.endOffset > 0) this.#savedSizeBytes = this.replica.sizeBytes;
  }

  async #uploadChunk(stored: Backup, epoch: Epoch): Promise<void> {
    const { clock, broker, counters } = this.#tier;
    // Garbage collection deletes day-old chunks that are in no manifest.
    const isRecent = ({ startedMs }: Pass): boolean => clock.monotonicMs() - startedMs < BUCKET_LIMITS.orphanMs / 2;
    const storedBytes = stored.chunks.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    const isWasteful = storedBytes > 2 * this.replica.sizeBytes + this.#tier.settings.bucketChunkBytes;
    const pass = this.#pass ??= this.#newPass(stored, isWasteful);
    const nowMs = broker.clusterClock.nowMs();
    const { batches, endOffset, hasGaps, isComplete } = await this.#read(pass.backup.endOffset);
    if (hasGaps && !pass.isRewrite && this.#mayLackTombstones(stored)) {
      return void (this.#pass = this.#newPass(stored, true));
    }
    // A power loss must not leave the local log ending before the backup.
    await this.replica.flush?.();
    const { startOffset } = this.replica;
    const kept = pass.backup.chunks.filter((chunk) => chunk.endOffset > startOffset);
    const chunks = await appendChunk(this.#tier, this.#folder, kept, batches, this.#tier.settings.bucketChunkBytes);
    counters.bucketUploadedBytes += batches.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    this.#assertLeader(epoch);
    if (!isRecent(pass)) return void (this.#pass = null);
    const savedMs = isComplete ? nowMs : pass.backup.savedMs;
    pass.backup = { ...pass.backup, startOffset, endOffset: Math.max(endOffset, startOffset), chunks, savedMs };
    if (isComplete || !pass.isRewrite) this.#pass = null;
    if (this.#pass === null) await this.#store(pass.backup);
    if (!isComplete) return;
    this.#isDue = false;
    this.#pendingSinceMs = null;
    this.#savedSizeBytes = this.replica.sizeBytes;
  }

  #newPass(stored: Backup, isRewrite: boolean): Pass {
    const backup = isRewrite ? { ...stored, endOffset: 0, chunks: [] } : stored;
    return { backup, isRewrite, startedMs: this.#tier.clock.monotonicMs() };
  }

  /**
   * Compaction keeps a tombstone for `delete.retention.ms`. If the backup missed one, a restore would bring the key
   * back. Half of the time is a margin for clock differences.
   */
  #mayLackTombstones({ chunks, savedMs }: Backup): boolean {
    const compaction = this.#tier.topics.get(this.replica.topic)?.settings.replica.log.compaction;
    if (compaction === undefined || chunks.length === 0) return false;
    return this.#tier.broker.clusterClock.nowMs() - savedMs >= compaction.deleteRetentionMs / 2;
  }

  /**
   * Reads about one chunk. A pass ends only at the current last stable offset, because compaction may remove a record
   * in favor of any later one.
   */
  async #read(from: Offset) {
    const { replica } = this;
    const batches: RecordBatch[] = [];
    let [next, sizeBytes, hasGaps] = [from, 0, false];
    while (sizeBytes < this.#tier.settings.bucketChunkBytes) {
      next = Math.max(next, replica.startOffset);
      const end = replica.lastStableOffset;
      if (next >= end) break;
      const bytesMax = Math.min(LIMITS.segmentReadBytes, this.#tier.settings.bucketChunkBytes);
      const read = await replica.readCommitted(next, bytesMax);
      hasGaps ||= read.length === 0;
      for (const batch of read) {
        hasGaps ||= batch.baseOffset > next || batch.recordCount <= batch.lastOffsetDelta;
        if (!batch.isControl && batch.recordCount > 0) batches.push(withoutProducer(batch));
        sizeBytes += batch.sizeBytes;
        next = batch.endOffset;
        batch.refCount?.release();
      }
      if (read.length === 0) next = end;
    }
    return { batches, endOffset: next, hasGaps, isComplete: next >= replica.lastStableOffset };
  }

  async #store(backup: Backup): Promise<void> {
    await this.#object.store(backup);
    this.#stored = backup;
  }

  #assertLeader(epoch: Epoch): void {
    if (!this.isLeader || this.replica.epoch !== epoch) throw notLeader(this.replica);
  }
}

/** Uploads the batches and returns the extended list. A small last chunk is replaced, which bounds the list's length. */
export async function appendChunk(
  store: Store,
  folder: string,
  chunks: readonly Chunk[],
  batches: readonly RecordBatch[],
  chunkBytes: number,
): Promise<Chunk[]> {
  if (batches.length === 0) return [...chunks];
  const last = chunks.at(-1);
  const isMerged = last !== undefined && last.sizeBytes < chunkBytes / 8;
  const all = isMerged ? [...await readChunk(store.bucket, folder, last), ...batches] : batches;
  const bytes = concatBytes(all.map((batch) => batch.bytes));
  const name = newNonce(store.random);
  await store.bucket.put(`${folder}${name}.log`, sourceOf(bytes), bytes.length);
  const chunk = { name, endOffset: batches.at(-1)!.endOffset, sizeBytes: bytes.length, crc: crc32c(bytes) };
  return [...isMerged ? chunks.slice(0, -1) : chunks, chunk];
}

/** Fails with `storage_error` if the chunk is missing or corrupt. */
export async function readChunk(bucket: ObjectStore, folder: string, { name, crc }: Chunk): Promise<RecordBatch[]> {
  const key = `${folder}${name}.log`;
  const found = await bucket.get(key);
  const unreadable = (reason: string) => new SentinelError("storage_error", `${bucket.name}/${key} ${reason}`);
  if (found === null) throw unreadable("is missing");
  if (crc32c(found.bytes) !== crc) throw unreadable("is corrupt: checksum mismatch");
  const batches: RecordBatch[] = [];
  for (let at = 0; at < found.bytes.length; at += batches.at(-1)!.sizeBytes) {
    const batch = parseRecordBatch(found.bytes, at, { verifyCrc: true, batchBytesMax: found.bytes.length });
    if (isBatchParseError(batch)) throw unreadable(`has an invalid batch at position ${at}`);
    batches.push(batch);
  }
  return batches;
}

/** Maps the batches of a backup to those of the restored log, which gets new offsets from 0. */
export type Rewrite = (batch: RecordBatch) => Promise<RecordBatch | null>;

/** Adopts a backup for a restore, which fences the old cluster. Returns the end offset of the restored log. */
export async function adoptBackup(
  tier: TieredStorage,
  topicId: string,
  partition: PartitionId,
  rewrite: Rewrite | null,
): Promise<Offset> {
  const { clusterId } = tier;
  const folder = backupFolderOf(topicId, partition);
  const object = new VersionedObject(tier, folder + MANIFEST_NAME, BACKUP);
  let backup = await object.load() ?? emptyBackup("");
  if (backup.clusterId === clusterId) return backup.endOffset;
  if (rewrite !== null) {
    let [chunks, next]: [Chunk[], Offset] = [[], 0];
    for (const chunk of backup.chunks) {
      const batches: RecordBatch[] = [];
      for (const batch of await readChunk(tier.bucket, folder, chunk)) {
        const rewritten = await rewrite(batch);
        if (rewritten === null) continue;
        rewritten.stamp(next, 0);
        next = rewritten.endOffset;
        batches.push(rewritten);
      }
      chunks = await appendChunk(tier, folder, chunks, batches, tier.settings.bucketChunkBytes);
    }
    backup = { ...backup, startOffset: 0, chunks };
  }
  const endOffset = backup.chunks.at(-1)?.endOffset ?? backup.startOffset;
  await object.store({ ...backup, clusterId, epoch: 0, isRestored: true, endOffset });
  return endOffset;
}

/**
 * Copies an adopted backup into a new replica's log. It does nothing once a leader has updated the manifest: a quorum
 * has the records by then, and the replica gets them from the leader.
 */
export async function fillFromBackup(
  store: Store,
  { clusterId, topicId, partition }: { clusterId: string; topicId: string; partition: PartitionId },
  log: PartitionLog,
): Promise<void> {
  const folder = backupFolderOf(topicId, partition);
  const backup = await new VersionedObject(store, folder + MANIFEST_NAME, BACKUP).load();
  if (backup?.clusterId !== clusterId || !backup.isRestored) return;
  const { startOffset } = backup;
  const startAt = (offset: Offset): void => {
    if (log.endOffset === 0 && offset > 0) log.resetTo({ ...NEW_LOG, startOffset: offset });
  };
  for (const chunk of backup.chunks) {
    for (const batch of await readChunk(store.bucket, folder, chunk)) {
      if (batch.endOffset <= startOffset) continue;
      startAt(Math.min(startOffset, batch.baseOffset));
      while (log.endOffset < batch.baseOffset) {
        const endOffset = Math.min(batch.baseOffset, log.endOffset + GAP_OFFSETS_MAX);
        log.appendAsFollower([gapBatch({ baseOffset: log.endOffset, endOffset, leaderEpoch: 0 }, batch.maxTimestamp)]);
      }
      log.appendAsFollower([batch]);
    }
    await log.flush();
    log.commitTo(log.endOffset);
  }
  startAt(startOffset);
  await log.flush();
  await log.trimBefore(startOffset);
}

/** A batch's last offset delta is an int32. */
const GAP_OFFSETS_MAX = 2 ** 30;
