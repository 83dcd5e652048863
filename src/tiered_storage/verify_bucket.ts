/** Checks that a bucket can be restored and resumed, by reading everything that those would read. It writes nothing. */
import { inParallel } from "../base/async.ts";
import { asSentinelError, SentinelError } from "../base/errors.ts";
import { partitionName } from "../base/ids.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { isTiered } from "../metadata/topic_config.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import type { Platform } from "../platform/platform.ts";
import { scanSegment } from "../storage/segments/scan_segment.ts";
import { BucketCipher } from "./bucket_cipher.ts";
import { decryptMetadata } from "./catalog_sync.ts";
import { DiskImage } from "./disk_image.ts";
import { readChunk } from "./log_backup.ts";
import {
  BACKUP,
  backupFolderOf,
  CATALOG,
  CATALOG_KEY,
  folderOf,
  MANIFEST,
  MANIFEST_NAME,
  OWNER,
  OWNER_KEY,
  type UploadedSegment,
  VersionedObject,
} from "./manifests.ts";
import { describeLoss } from "./ownership.ts";

export interface BucketReport {
  readonly topics: number;
  readonly partitions: number;
  /** The bytes of records and of the disk image that were read and checked. */
  readonly bytes: number;
  /** Facts that an operator should know before relying on the bucket. */
  readonly notes: readonly string[];
  /** Objects that are missing or corrupt. Empty if a restore would work. */
  readonly problems: readonly string[];
}

type Store = ConstructorParameters<typeof VersionedObject>[0];

/** `keys` are derived from the secret file. Fails with `storage_error` if the bucket has no readable catalog. */
export async function verifyBucket(
  platform: Pick<Platform, "cipher" | "disk" | "random" | "sha256">,
  bucket: ObjectStore,
  keys: readonly Uint8Array[],
): Promise<BucketReport> {
  const store = { bucket, random: platform.random };
  const cipher = new BucketCipher(platform, keys);
  const catalog = await retry(() => load(new VersionedObject(store, CATALOG_KEY, CATALOG)));
  const [notes, problems]: [string[], string[]] = [[], []];
  let bytes = 0;
  const check = async (subject: string, read: () => Promise<number>): Promise<void> => {
    await retry(read).then((count) => bytes += count, (thrown: unknown) => {
      if (asSentinelError(thrown).code === "internal") throw thrown;
      problems.push(`${subject}: ${asSentinelError(thrown).message}`);
    });
  };
  await check("Users and ACLs", async () => {
    if (decryptMetadata(bucket, cipher, catalog) === null) notes.push("The backup has no users, tokens or ACLs");
    return 0;
  });
  await check("Disk image", async () => {
    const owner = await new VersionedObject(store, OWNER_KEY, OWNER).load();
    const count = owner?.isClosed === true ? await verifyImage(platform, bucket, cipher, owner.image!) : 0;
    notes.push(
      owner?.isClosed === true ? "The bucket is cleanly closed" : `The bucket is open. ${describeLoss(owner)}`,
    );
    return count;
  });
  const saved = catalog.topics.filter((topic) => isTiered(topic) || topic.hasBackup);
  for (const { name } of catalog.topics.filter((topic) => !saved.includes(topic))) {
    notes.push(`Topic ${name} is excluded from the backup, and would be restored without records`);
  }
  const partitions = saved.flatMap((topic) => Array.from({ length: topic.partitions }, (_, at) => ({ topic, at })));
  await inParallel(partitions.length, (index) => {
    const { topic, at } = partitions[index]!;
    const verify = isTiered(topic) ? verifyRemoteLog : verifyBackup;
    return check(partitionName(topic.name, at), () => verify(store, topic.topicId, at));
  });
  return { topics: catalog.topics.length, partitions: partitions.length, bytes, notes, problems: problems.sort() };
}

async function verifyImage(
  platform: Pick<Platform, "disk" | "random" | "sha256">,
  bucket: ObjectStore,
  cipher: BucketCipher,
  name: string,
): Promise<number> {
  const images = new DiskImage({ platform, bucket, cipher, path: "", blockBytes: 0, retry });
  const { files, packs } = await images.loadIndex(name);
  const blocks = [...files.flatMap((file) => file.blocks), ...packs.map(({ block }) => block)];
  let bytes = 0;
  await inParallel(blocks.length, async (at) => {
    const { length } = await images.loadBlock(blocks[at]!);
    bytes += length;
  });
  return bytes;
}

async function verifyBackup(store: Store, topicId: string, partition: number): Promise<number> {
  const folder = backupFolderOf(topicId, partition);
  const { chunks } = await load(new VersionedObject(store, folder + MANIFEST_NAME, BACKUP));
  for (const chunk of chunks) await retry(() => readChunk(store.bucket, folder, chunk));
  return chunks.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

async function verifyRemoteLog(store: Store, topicId: string, partition: number): Promise<number> {
  const folder = folderOf(topicId, partition);
  const { segments } = await load(new VersionedObject(store, folder + MANIFEST_NAME, MANIFEST));
  for (const segment of segments) await verifySegment(store.bucket, folder, segment);
  return segments.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

/** Offset and time indexes are not checked, because reads work without them. */
async function verifySegment(bucket: ObjectStore, folder: string, segment: UploadedSegment): Promise<void> {
  const { name, baseOffset, endOffset, sizeBytes, hasGaps, aborted } = segment;
  if (aborted !== undefined) {
    const key = `${folder}${name}.aborted`;
    const found = await retry(() => bucket.get(key));
    if (found === null || crc32c(found.bytes) !== aborted.crc) {
      throw new SentinelError("storage_error", `${bucket.name}/${key} is missing or corrupt`);
    }
  }
  const key = `${folder}${name}.log`;
  const readAt = async (position: number, into: Uint8Array): Promise<number> => {
    const part = into.subarray(0, Math.max(0, sizeBytes - position));
    if (part.length > 0) await retry(() => bucket.getRange(key, position, part));
    return part.length;
  };
  const range = { from: 0, to: sizeBytes, expectedOffset: baseOffset, epochMin: -1, contiguous: hasGaps !== true };
  const end = await scanSegment({ readAt }, range, () => null);
  const error = end.error ?? ((end.nextOffset ?? 0) >= endOffset ? null : `it ends before offset ${endOffset}`);
  if (error === null) return;
  throw new SentinelError("storage_error", `${bucket.name}/${key} is corrupt at position ${end.position}: ${error}`);
}

async function load<Content extends object>(object: VersionedObject<Content>): Promise<Content> {
  const content = await object.load();
  if (content === null) throw new SentinelError("storage_error", `${object.name} is missing`);
  return content;
}

/** Healthy stores return an occasional 500. A `SentinelError` is a finding, which another attempt would repeat. */
async function retry<Result>(request: () => Promise<Result>): Promise<Result> {
  for (let attempt = 1;; attempt += 1) {
    try {
      return await request();
    } catch (thrown) {
      if (thrown instanceof SentinelError || attempt >= BUCKET_LIMITS.startupAttemptsMax) throw asSentinelError(thrown);
    }
  }
}
