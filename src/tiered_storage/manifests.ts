/**
 * The layout of a bucket, relative to its prefix:
 *
 *   owner.json                                         who may write, and whether the bucket is cleanly closed
 *   cluster.json                                       the catalog: topics, and the other metadata in encrypted form
 *   topics/<id>/<partition>/manifest.json              the segments of the partition's remote log
 *   topics/<id>/<partition>/<base>-<epoch>-<nonce>.log a copy of a local segment, with its .index and .timeindex,
 *                                                      and .aborted if it has aborted transactions
 *   backups/<id>/<partition>/manifest.json             the chunks of a compacted, LSM or internal partition
 *   backups/<id>/<partition>/<nonce>.log               a chunk: record batches, with gaps between their offsets
 *   images/<nonce>                                     a block or the index of a single broker's disk image
 *   probes/<nonce>                                     a temporary object, written at broker startup
 *
 * The JSON objects change only by compare-and-swap, and all others are immutable. Each version includes a
 * nonce, because an ETag is the MD5 of the content, and identical content would let a stale write succeed.
 */
import { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { type Epoch, type Offset, parseUuid, type PartitionId, randomUuid } from "../base/ids.ts";
import { crc32c } from "../bytes/crc32c.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import type { Random } from "../platform/random.ts";

const FORMAT = 1;
/** A manifest that lists `.aborted` objects. An older version would ignore them and expose the aborted records. */
const FORMAT_WITH_ABORTED = 2;
const count = z.int().min(0);

// Lazy, so that a broker without tiered storage does not build these schemas at startup.
const SEGMENT = z.lazy(() =>
  z.object({
    name: z.string().regex(/^[\w-]+$/),
    baseOffset: count,
    endOffset: count,
    sizeBytes: count,
    /** −1 if the batches have no timestamps. */
    maxTimestamp: z.number(),
    uploadedMs: z.number(),
    /** CRC-32C of `.index` and of `.timeindex`. */
    indexCrcs: z.tuple([count, count]),
    /** The CRC of the last batch. A leader uses it to verify that the manifest matches its own log. */
    lastBatchCrc: count,
    /** Set if the segment may have offset gaps, because the topic used to be compacted. */
    hasGaps: z.literal(true).optional(),
    /** Set if the segment ends with Raft control batches: the offset of the first of them. */
    visibleEndOffset: count.optional(),
    /** Set if the segment has aborted batches: the number of ranges in `.aborted`, and its CRC-32C. */
    aborted: z.object({ count, crc: count }).optional(),
  })
);

export const MANIFEST = z.lazy(() =>
  z.object({
    /** Only a leader of this cluster, in this epoch or a later one, may update the manifest. */
    clusterId: z.string(),
    epoch: count,
    startOffset: count,
    /** Replicas roll segments at different offsets, so segments can overlap. The earlier segment takes precedence. */
    segments: z.array(SEGMENT),
    epochs: z.array(z.object({ epoch: count, startOffset: count })),
  }).refine(({ startOffset, segments }) =>
    segments.every(({ baseOffset, endOffset }, at) => {
      const expected = segments[at - 1]?.endOffset ?? startOffset;
      return baseOffset <= expected && expected < endOffset;
    }), "its segments are not contiguous")
);

export const CATALOG = z.lazy(() =>
  z.object({
    clusterId: z.string(),
    /** This cluster has taken over the bucket, but the restore is not complete. */
    isRestoring: z.boolean(),
    /** `topics` reflects the metadata log up to this offset (exclusive). */
    metadataOffset: count,
    topics: z.array(z.object({
      name: z.string(),
      topicId: z.string().refine((id) => parseUuid(id) !== null),
      partitions: count,
      /** Null for a standalone broker. */
      replicas: count.nullable(),
      config: z.record(z.string(), z.string()),
      owner: z.string().optional(),
      /** Set if the topic's records are under `backups/`. */
      hasBackup: z.literal(true).optional(),
    })),
    /** The records of `Broker.portableMetadata`, encrypted and in base64. Absent in a catalog of version 0.2. */
    metadata: z.string().optional(),
    /** The committed offsets that version 0.2 saved. Emptied once `__consumer_offsets` has a backup. */
    groups: z.array(z.object({
      groupId: z.string(),
      offsets: z.array(z.object({ topicId: z.string(), partition: count, offset: count, metadata: z.string() })),
    })),
  })
);

export const BACKUP = z.lazy(() =>
  z.object({
    /** See `MANIFEST`. */
    clusterId: z.string(),
    epoch: count,
    /** Set from a restore until the partition has its first leader. New replicas copy the chunks meanwhile. */
    isRestored: z.boolean(),
    startOffset: count,
    /** The log is backed up below this offset. It is above the last chunk if the log ends with control batches. */
    endOffset: count,
    /** When the backup last reached the end of the log. */
    savedMs: z.number(),
    chunks: z.array(z.object({ name: z.string().regex(/^[\w-]+$/), endOffset: count, sizeBytes: count, crc: count })),
  })
);

/** See `ownership.ts`. */
export const OWNER = z.lazy(() =>
  z.object({
    clusterId: z.string(),
    /** Identifies a single broker's disk. Empty until the first resume. */
    holder: z.string(),
    generation: count,
    isCluster: z.boolean(),
    /** The clean mark. */
    isClosed: z.boolean(),
    /** The index of the last disk image. It is current only while the bucket is closed. */
    image: z.string().regex(/^[\w-]+$/).nullable(),
    /** Every write that was acknowledged before this time is in the bucket. Null until there is such a time. */
    savedMs: z.number().nullable(),
    /** The owner's `BucketCipher.keyId` and `--bucket-lease`. */
    keyId: z.string().nullable(),
    leaseMs: count,
    /** How long the previous owner may acknowledge writes after a takeover. */
    displacedLeaseMs: count,
    /** A request to close the bucket. The owner accepts it by setting `closesWithinMs`. */
    handover: z.object({ proof: z.string(), closesWithinMs: count.nullable() }).nullable(),
  }).refine(({ isClosed, image }) => !isClosed || image !== null, "it is closed but has no disk image")
);

export type Backup = z.output<typeof BACKUP>;
export type Chunk = Backup["chunks"][number];
export type Owner = z.output<typeof OWNER>;
export type UploadedSegment = z.output<typeof SEGMENT>;
export type Manifest = z.output<typeof MANIFEST>;
export type Catalog = z.output<typeof CATALOG>;

export const CATALOG_KEY = "cluster.json";
export const OWNER_KEY = "owner.json";
export const IMAGES = "images/";
export const MANIFEST_NAME = "manifest.json";

export function folderOf(topicId: string, partition: PartitionId): string {
  return `topics/${topicId}/${partition}/`;
}

export function backupFolderOf(topicId: string, partition: PartitionId): string {
  return `backups/${topicId}/${partition}/`;
}

export function emptyBackup(clusterId: string): Backup {
  return { clusterId, epoch: 0, isRestored: false, startOffset: 0, endOffset: 0, savedMs: 0, chunks: [] };
}

export function newNonce(random: Random): string {
  return randomUuid((into) => random.fill(into));
}

export function emptyManifest(clusterId: string, epoch: Epoch): Manifest {
  return { clusterId, epoch, startOffset: 0, segments: [], epochs: [] };
}

export function endOf({ segments, startOffset }: Manifest): Offset {
  return segments.at(-1)?.endOffset ?? startOffset;
}

/** Advances the manifest's log start offset. Returns the same object if nothing changes. */
export function trimmedBefore(manifest: Manifest, startOffset: Offset): Manifest {
  if (startOffset <= manifest.startOffset) return manifest;
  const segments = manifest.segments.filter(({ endOffset }) => endOffset > startOffset);
  const epochs = manifest.epochs.filter((_, at, all) => (all[at + 1]?.startOffset ?? Infinity) > startOffset);
  return { ...manifest, startOffset, segments, epochs };
}

const bytesOf = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));

/** Encodes a JSON object with `format`, `nonce`, `content` and `crc`, the CRC-32C of the serialized content. */
export function encodeDocument(content: unknown, nonce: string): Uint8Array {
  const hasAborted = (content as Partial<Manifest>).segments?.some(({ aborted }) => aborted !== undefined);
  return bytesOf({ format: hasAborted ? FORMAT_WITH_ABORTED : FORMAT, nonce, crc: crc32c(bytesOf(content)), content });
}

/** Returns the content, or an error message. */
export function decodeDocument<Content extends object>(
  schema: z.ZodType<Content>,
  bytes: Uint8Array,
): Content | string {
  try {
    const { format, crc, content } = JSON.parse(new TextDecoder().decode(bytes));
    if (format !== FORMAT && format !== FORMAT_WITH_ABORTED) {
      return `unsupported format version ${format}, expected ${FORMAT} or ${FORMAT_WITH_ABORTED}`;
    }
    if (crc !== crc32c(bytesOf(content))) return "checksum mismatch";
    const parsed = schema.safeParse(content);
    return parsed.success ? parsed.data : parsed.error.issues[0]!.message;
  } catch {
    return "not a JSON object";
  }
}

/** A catalog or manifest that is updated by compare-and-swap. Not safe for concurrent use. */
export class VersionedObject<Content extends object> {
  readonly name: string;
  readonly #bucket: ObjectStore;
  readonly #random: Random;
  readonly #key: string;
  readonly #schema: z.ZodType<Content>;
  #etag: string | null = null;

  constructor({ bucket, random }: { bucket: ObjectStore; random: Random }, key: string, schema: z.ZodType<Content>) {
    this.name = `${bucket.name}/${key}`;
    this.#bucket = bucket;
    this.#random = random;
    this.#key = key;
    this.#schema = schema;
  }

  /** Returns null if the object does not exist. Fails with `storage_error` if it is corrupt. */
  async load(): Promise<Content | null> {
    const found = await this.#bucket.get(this.#key);
    const content = found === null ? null : decodeDocument(this.#schema, found.bytes);
    if (typeof content === "string") {
      throw new SentinelError("storage_error", `${this.name} cannot be read: ${content}`);
    }
    this.#etag = found?.etag ?? null;
    return content;
  }

  /** Replaces the version that was last loaded or stored. Returns false if another writer has replaced it. */
  async swap(content: Content): Promise<boolean> {
    const etag = await this.#bucket.swap(this.#key, encodeDocument(content, newNonce(this.#random)), this.#etag);
    this.#etag = etag ?? this.#etag;
    return etag !== null;
  }

  /** Like `swap`, but fails with `storage_error` on a conflict. */
  async store(content: Content): Promise<void> {
    if (!await this.swap(content)) throw new SentinelError("storage_error", `${this.name} was modified concurrently`);
  }
}
