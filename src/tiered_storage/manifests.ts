/**
 * What lies in a bucket, below its prefix:
 *
 *   cluster.json                                       the catalog: whose bucket it is, topics, groups' offsets
 *   topics/<id>/<partition>/manifest.json              which segments are the partition's past
 *   topics/<id>/<partition>/<base>-<epoch>-<nonce>.log a segment as it was on the disk, with .index and .timeindex
 *   probes/<nonce>                                     for a moment, when a broker starts
 *
 * A segment's name is never used for other bytes. The two documents change only by compare-and-swap. Each version has a
 * nonce: an ETag is the content's MD5, and equal contents would let a stale swap pass.
 */
import { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { type Epoch, type Offset, parseUuid, type PartitionId, randomUuid } from "../base/ids.ts";
import { crc32c } from "../bytes/crc32c.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import type { Random } from "../platform/random.ts";

const FORMAT = 1;
const count = z.int().min(0);

// Lazy: a broker without a bucket should not build them at its start.
const SEGMENT = z.lazy(() =>
  z.object({
    name: z.string().regex(/^[\w-]+$/),
    baseOffset: count,
    endOffset: count,
    sizeBytes: count,
    /** −1: its batches say none. */
    maxTimestamp: z.number(),
    uploadedMs: z.number(),
    /** CRC-32C of `.index` and of `.timeindex`. */
    indexCrcs: z.tuple([count, count]),
    /** The checksum that its last batch has: by it a leader knows its own log. */
    lastBatchCrc: count,
    /** The topic was a compacted one before. */
    hasGaps: z.literal(true).optional(),
    /** Set if the segment ends with Raft control batches: the offset of the first of them. */
    visibleEndOffset: count.optional(),
  })
);

export const MANIFEST = z.lazy(() =>
  z.object({
    /** Who may change it: a leader of this cluster, in this epoch or a later one. */
    clusterId: z.string(),
    epoch: count,
    startOffset: count,
    /** Replicas begin their segments at different offsets, so two may overlap. Then the earlier one counts. */
    segments: z.array(SEGMENT),
    epochs: z.array(z.object({ epoch: count, startOffset: count })),
  }).refine(({ startOffset, segments }) =>
    segments.every(({ baseOffset, endOffset }, at) => {
      const due = segments[at - 1]?.endOffset ?? startOffset;
      return baseOffset <= due && due < endOffset;
    }), "its segments do not follow each other")
);

export const CATALOG = z.lazy(() =>
  z.object({
    clusterId: z.string(),
    /** This cluster has taken the bucket over, and does not have all of it yet. */
    isRestoring: z.boolean(),
    /** The topics are those of the metadata below this offset. */
    metadataOffset: count,
    topics: z.array(z.object({
      name: z.string(),
      topicId: z.string().refine((id) => parseUuid(id) !== null),
      partitions: count,
      /** Null: the broker stood alone. */
      replicas: count.nullable(),
      config: z.record(z.string(), z.string()),
    })),
    groups: z.array(z.object({
      groupId: z.string(),
      offsets: z.array(z.object({ topicId: z.string(), partition: count, offset: count, metadata: z.string() })),
    })),
  })
);

export type UploadedSegment = z.output<typeof SEGMENT>;
export type Manifest = z.output<typeof MANIFEST>;
export type Catalog = z.output<typeof CATALOG>;

export const CATALOG_KEY = "cluster.json";
export const MANIFEST_NAME = "manifest.json";

export function folderOf(topicId: string, partition: PartitionId): string {
  return `topics/${topicId}/${partition}/`;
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

/** The manifest without what is below `startOffset`; the same one when there is nothing. */
export function trimmedBefore(manifest: Manifest, startOffset: Offset): Manifest {
  if (startOffset <= manifest.startOffset) return manifest;
  const segments = manifest.segments.filter(({ endOffset }) => endOffset > startOffset);
  const epochs = manifest.epochs.filter((_, at, all) => (all[at + 1]?.startOffset ?? Infinity) > startOffset);
  return { ...manifest, startOffset, segments, epochs };
}

const bytesOf = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));

/** JSON: `format`, `nonce`, `content`, and `crc`, the CRC-32C of the content's text. */
export function encodeDocument(content: unknown, nonce: string): Uint8Array {
  return bytesOf({ format: FORMAT, nonce, crc: crc32c(bytesOf(content)), content });
}

/** The content, or a text that says what is wrong. */
export function decodeDocument<Content extends object>(
  schema: z.ZodType<Content>,
  bytes: Uint8Array,
): Content | string {
  try {
    const { format, crc, content } = JSON.parse(new TextDecoder().decode(bytes));
    if (format !== FORMAT) return `it has format ${format}; this program reads ${FORMAT}`;
    if (crc !== crc32c(bytesOf(content))) return "its checksum is wrong";
    const parsed = schema.safeParse(content);
    return parsed.success ? parsed.data : parsed.error.issues[0]!.message;
  } catch {
    return "it is no JSON object";
  }
}

/** A catalog or a manifest, for one caller at a time. */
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

  /** Null: there is none. Fails with `storage_error` when it is damaged. */
  async load(): Promise<Content | null> {
    const found = await this.#bucket.get(this.#key);
    const content = found === null ? null : decodeDocument(this.#schema, found.bytes);
    if (typeof content === "string") {
      throw new SentinelError("storage_error", `${this.name} cannot be read: ${content}`);
    }
    this.#etag = found?.etag ?? null;
    return content;
  }

  /** Replaces the version that was loaded or stored last. False: somebody else has. */
  async swap(content: Content): Promise<boolean> {
    const etag = await this.#bucket.swap(this.#key, encodeDocument(content, newNonce(this.#random)), this.#etag);
    this.#etag = etag ?? this.#etag;
    return etag !== null;
  }

  /** The same; fails with `storage_error` in place of false. */
  async store(content: Content): Promise<void> {
    if (!await this.swap(content)) throw new SentinelError("storage_error", `${this.name} was changed meanwhile`);
  }
}
