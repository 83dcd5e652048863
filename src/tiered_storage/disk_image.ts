/**
 * The disk image of a single broker: a copy of its closed data directory, without the segments that tiered storage
 * already has. A resume is therefore an ordinary restart, and keeps all state without knowing what that state is.
 *
 * Files are stored as blocks, which are immutable objects, and listed in an index. Small files share a block. A block
 * whose hash is known is not uploaded again, and a running broker uploads the blocks of large files in advance, so a
 * shutdown uploads only what has changed. Blocks and index are encrypted, because the metadata log has credentials.
 */
import { z } from "zod";
import { inParallel, Mutex, Semaphore } from "../base/async.ts";
import { isPlatformError, SentinelError } from "../base/errors.ts";
import type { NodeId, Offset, PartitionId } from "../base/ids.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import { concatBytes } from "../bytes/concat.ts";
import { identityOf, removeRecursively } from "../cluster/partition_store.ts";
import type { Disk } from "../platform/disk.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import type { Platform } from "../platform/platform.ts";
import { RecoveryPointFile } from "../storage/recovery_point.ts";
import { JOURNAL_FILE } from "../storage/segments/journal_format.ts";
import { parseSegmentFileName } from "../storage/segments/segment_file_name.ts";
import type { BucketCipher } from "./bucket_cipher.ts";
import { decodeDocument, encodeDocument, IMAGES, newNonce } from "./manifests.ts";
import { sourceOf } from "./remote_segments.ts";

/** Files in the data directory that belong to one process or one disk. */
export const CACHE_FILE = "bucket-cache";
export const OWNER_FILE = "bucket-owner";
const EXCLUDED_REGEXP = /^(?:\.lock|lost\+found|bucket-cache|bucket-owner)(?:\.tmp)?$/;

const INDEX = z.lazy(() => {
  const count = z.int().min(0);
  const path = z.string().refine((text) => text.split("/").every((name) => !/^\.{0,2}$/.test(name)), "invalid path");
  const block = z.object({ name: z.string().regex(/^[\w-]+$/), sha256: z.string() });
  return z.object({
    nodeId: count,
    keyId: z.string().nullable(),
    /** Parents come before their children. */
    directories: z.array(path),
    files: z.array(z.object({ path, blocks: z.array(block) })),
    /** The block is the concatenation of the files. */
    packs: z.array(z.object({ block, files: z.array(z.object({ path, sizeBytes: count })) })),
    logs: z.array(z.object({ directory: path, topicId: z.string(), partition: count, startOffset: count })),
  });
});

export type ImageIndex = z.output<typeof INDEX>;
type Block = ImageIndex["packs"][number]["block"];

/** A tiered log whose segments below `startOffset` are in the remote log. */
export interface UploadedLog {
  readonly directory: string;
  readonly topicId: string;
  readonly partition: PartitionId;
  readonly startOffset: Offset;
}

interface LocalFile {
  readonly path: string;
  readonly sizeBytes: number;
}

export interface DiskImageOptions {
  readonly platform: Pick<Platform, "disk" | "random" | "sha256">;
  readonly bucket: ObjectStore;
  readonly cipher: BucketCipher;
  /** The data directory. */
  readonly path: string;
  readonly blockBytes: number;
  /** Runs one request to the object store, and may repeat it. */
  readonly retry: <Result>(request: () => Promise<Result>) => Promise<Result>;
}

export class DiskImage {
  readonly #options: DiskImageOptions;
  readonly #mutex = new Mutex();
  /** Each transfer holds one block in memory. */
  readonly #transfers = new Semaphore(BUCKET_LIMITS.downloadsMax);
  /** The blocks of the large files, as they were last uploaded. Null until the previous image has been read. */
  #files: Map<string, { readonly sizeBytes: number; readonly blocks: readonly Block[] }> | null = null;
  #isFinal = false;

  constructor(options: DiskImageOptions) {
    this.#options = options;
  }

  // -- Uploading ------------------------------------------------------------------------------------------------------

  /**
   * Uploads the large files of the open data directory, except those in the `skipped` directories. They may change
   * meanwhile, which only wastes a block: `upload` hashes everything again. `previous` is the last image, or null.
   */
  prefill(previous: string | null, skipped: ReadonlySet<string>): Promise<void> {
    return this.#mutex.run(async () => {
      const known = await this.#knownFiles(previous);
      const reusable = this.#reusableBlocks();
      const listed = await this.#list((path) => path === JOURNAL_FILE || skipped.has(path)).catch(unlessMissing(null));
      if (listed === null) return;
      const { files } = listed;
      const large = files.filter(({ sizeBytes }) => sizeBytes >= this.#options.blockBytes);
      for (const { path, sizeBytes } of large) {
        if (this.#isFinal) return;
        if (known.get(path)?.sizeBytes === sizeBytes) continue;
        const blocks = await this.#uploadFile({ path, sizeBytes }, reusable, () => this.#isFinal)
          .catch(unlessMissing([]));
        known.set(path, { sizeBytes, blocks });
      }
      const present = new Set(files.map(({ path }) => path));
      for (const path of known.keys()) if (!present.has(path)) known.delete(path);
    });
  }

  /** Returns a test for the objects that the next image may reuse, which garbage collection must keep. */
  async reusedObjects(previous: string | null): Promise<(name: string) => boolean> {
    return await this.#mutex.run(async () => {
      await this.#knownFiles(previous);
      const names = new Set([...this.#reusableBlocks().values()].map(({ name }) => name));
      return (name) => name === previous || names.has(name);
    });
  }

  /** Uploads an image of the data directory, which must be closed and locked. Returns the name of its index. */
  upload(previous: string | null, nodeId: NodeId, logs: readonly UploadedLog[]): Promise<string> {
    this.#isFinal = true;
    return this.#mutex.run(async () => {
      await this.#options.retry(() => this.#knownFiles(previous));
      const reusable = this.#reusableBlocks();
      const starts = new Map(logs.map(({ directory, startOffset }) => [directory, startOffset]));
      const { directories, files } = await this.#list((path) => {
        const [directory = "", name = ""] = path.split("/");
        return (parseSegmentFileName(name)?.baseOffset ?? Infinity) < (starts.get(directory) ?? 0);
      });
      const smallBytesMax = Math.min(BUCKET_LIMITS.packedFileBytesMax, this.#options.blockBytes);
      const large = files.filter(({ sizeBytes }) => sizeBytes > smallBytesMax);
      const groups = packed(files.filter(({ sizeBytes }) => sizeBytes <= smallBytesMax), this.#options.blockBytes);
      const { keyId } = this.#options.cipher;
      const index: ImageIndex = { nodeId, keyId, directories, files: [], packs: [], logs: [...logs] };
      await inParallel(large.length, async (at) => {
        index.files[at] = { path: large[at]!.path, blocks: await this.#uploadFile(large[at]!, reusable) };
      });
      await inParallel(groups.length, async (at) => void (index.packs[at] = await this.#uploadPack(groups[at]!)));
      return await this.#put(encodeDocument(index, ""));
    });
  }

  async #knownFiles(previous: string | null): Promise<Map<string, { sizeBytes: number; blocks: readonly Block[] }>> {
    if (this.#files !== null) return this.#files;
    const { bucket, cipher } = this.#options;
    const index = previous === null ? "" : await this.#readIndex(previous);
    // After a key rotation every block is encrypted again, so that the old secret can be retired.
    if (typeof index === "string" || index.keyId !== cipher.keyId) return this.#files = new Map();
    // An earlier process may have collected the blocks of files that it had deleted.
    const stored = new Set<string>();
    let from: string | null = null;
    do {
      const page = await bucket.list(IMAGES, from);
      for (const { key } of page.objects) stored.add(key.slice(IMAGES.length));
      from = page.next;
    } while (from !== null);
    return this.#files = new Map(index.files.map(({ path, blocks }) => {
      return [path, { sizeBytes: -1, blocks: blocks.filter(({ name }) => stored.has(name)) }];
    }));
  }

  /** Keyed by hash. */
  #reusableBlocks(): Map<string, Block> {
    return new Map([...this.#files!.values()].flatMap(({ blocks }) => blocks.map((block) => [block.sha256, block])));
  }

  async #list(isSkipped: (path: string) => boolean): Promise<{ directories: string[]; files: LocalFile[] }> {
    const { platform: { disk }, path: root } = this.#options;
    const [directories, files]: [string[], LocalFile[]] = [[], []];
    const visit = async (prefix: string): Promise<void> => {
      for (const name of await disk.list(`${root}/${prefix}`.slice(0, -1))) {
        const path = prefix + name;
        const status = EXCLUDED_REGEXP.test(path) || isSkipped(path) ? null : await disk.status(`${root}/${path}`);
        if (status?.kind === "file") files.push({ path, sizeBytes: status.sizeBytes });
        if (status?.kind === "other") {
          throw new SentinelError("storage_error", `Cannot upload ${root}/${path}: it is not a file or directory`);
        }
        if (status?.kind !== "directory") continue;
        directories.push(path);
        await visit(`${path}/`);
      }
    };
    await visit("");
    return { directories, files };
  }

  async #uploadFile(file: LocalFile, reusable: Map<string, Block>, isCanceled = () => false): Promise<Block[]> {
    const { blockBytes, platform: { sha256 } } = this.#options;
    const blocks: Block[] = [];
    await inParallel(Math.ceil(file.sizeBytes / blockBytes), (at) =>
      this.#transfers.run(async () => {
        if (isCanceled()) return;
        const bytes = await this.#read(file, at * blockBytes, blockBytes);
        const hash = sha256(bytes);
        blocks[at] = reusable.get(hash) ?? { name: await this.#put(bytes), sha256: hash };
      }));
    return blocks.filter((block) => block !== undefined);
  }

  #uploadPack(files: LocalFile[]): Promise<ImageIndex["packs"][number]> {
    return this.#transfers.run(async () => {
      const parts: Uint8Array[] = [];
      await inParallel(files.length, async (at) => void (parts[at] = await this.#read(files[at]!, 0, Infinity)));
      const bytes = concatBytes(parts);
      return { block: { name: await this.#put(bytes), sha256: this.#options.platform.sha256(bytes) }, files };
    });
  }

  async #read({ path, sizeBytes }: LocalFile, position: number, bytesMax: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(Math.min(bytesMax, sizeBytes - position));
    const file = await this.#options.platform.disk.open(`${this.#options.path}/${path}`, "read");
    try {
      return bytes.subarray(0, await file.readAt(position, bytes));
    } finally {
      await file.close();
    }
  }

  async #put(plaintext: Uint8Array): Promise<string> {
    const { bucket, cipher, platform, retry } = this.#options;
    const name = newNonce(platform.random);
    const bytes = cipher.encrypt(plaintext, name);
    const put = () => bucket.put(IMAGES + name, sourceOf(bytes), bytes.length);
    await (this.#isFinal ? retry(put) : put());
    return name;
  }

  // -- Downloading ----------------------------------------------------------------------------------------------------

  /** Fails with `invalid_config` if the index is missing, corrupt, or encrypted with another secret. */
  async loadIndex(name: string): Promise<ImageIndex> {
    const index = await this.#options.retry(() => this.#readIndex(name));
    if (typeof index === "string") throw this.#unreadable(name, index);
    return index;
  }

  /** Fails like `loadIndex`. */
  async loadBlock({ name, sha256 }: Block): Promise<Uint8Array> {
    const bytes = await this.#options.retry(() => this.#get(name));
    if (typeof bytes === "string") throw this.#unreadable(name, bytes);
    if (this.#options.platform.sha256(bytes) !== sha256) throw this.#unreadable(name, "checksum mismatch");
    return bytes;
  }

  /** Durably writes the image to the empty data directory. */
  async download(index: ImageIndex): Promise<void> {
    const { platform: { disk }, path: root } = this.#options;
    for (const directory of index.directories) await disk.createDirectory(`${root}/${directory}`);
    await inParallel(index.packs.length, (at) => this.#transfers.run(() => this.#downloadPack(index.packs[at]!)));
    await inParallel(index.files.length, (at) => this.#downloadFile(index.files[at]!));
    await inParallel(index.logs.length, (at) => this.#trim(index.logs[at]!));
    await inParallel(index.directories.length, (at) => disk.syncDirectory(`${root}/${index.directories[at]}`));
    await disk.syncDirectory(root);
  }

  async #downloadPack({ block, files }: ImageIndex["packs"][number]): Promise<void> {
    const bytes = await this.loadBlock(block);
    let position = 0;
    const contents = files.map(({ sizeBytes }) => bytes.subarray(position, position += sizeBytes));
    await inParallel(files.length, (at) => this.#create(files[at]!.path, (append) => append(contents[at]!)));
  }

  #downloadFile({ path, blocks }: ImageIndex["files"][number]): Promise<void> {
    return this.#create(path, async (append) => {
      // Downloads overlap, and each waits for the previous block to be written. Slots are granted in order.
      const turns = blocks.map(() => Promise.withResolvers<void>());
      await inParallel(blocks.length, (at) =>
        this.#transfers.run(async () => {
          try {
            const bytes = await this.loadBlock(blocks[at]!);
            await turns[at - 1]?.promise;
            await append(bytes);
          } finally {
            await turns[at - 1]?.promise;
            turns[at]!.resolve();
          }
        }));
    });
  }

  async #create(path: string, fill: (append: (bytes: Uint8Array) => Promise<void>) => Promise<void>): Promise<void> {
    const file = await this.#options.platform.disk.open(`${this.#options.path}/${path}`, "create");
    try {
      let sizeBytes = 0;
      await fill(async (bytes) => {
        if (bytes.length > 0) await file.writeAt(sizeBytes, [bytes]);
        sizeBytes += bytes.length;
      });
      await file.sync();
    } finally {
      await file.close();
    }
  }

  /** Leaves the log as if local retention had deleted the segments that the image omits. */
  async #trim({ directory, topicId, partition, startOffset }: UploadedLog): Promise<void> {
    const { platform: { disk }, path } = this.#options;
    const { file, point } = await RecoveryPointFile.open(disk, `${path}/${directory}`, identityOf(topicId, partition));
    try {
      if (point !== null && point.logStartOffset < startOffset) {
        await file.writeBoth({ ...point, logStartOffset: startOffset });
      }
    } finally {
      await file.close();
    }
  }

  /** The next two methods return a string if the object is unusable. */
  async #readIndex(name: string): Promise<ImageIndex | string> {
    const bytes = await this.#get(name);
    return typeof bytes === "string" ? bytes : decodeDocument(INDEX, bytes);
  }

  async #get(name: string): Promise<Uint8Array | string> {
    const found = await this.#options.bucket.get(IMAGES + name);
    if (found === null) return "it is missing";
    return this.#options.cipher.decrypt(found.bytes, name) ?? "it is corrupt, or encrypted with another secret file";
  }

  #unreadable(name: string, reason: string): SentinelError {
    const detail = `Cannot read the disk image ${this.#options.bucket.name}/${IMAGES}${name}: ${reason}. ` +
      "sentinel restore does not need the image";
    return new SentinelError("invalid_config", detail);
  }
}

/** Groups the files so that each group fits into a block. */
function packed(files: readonly LocalFile[], blockBytes: number): LocalFile[][] {
  const groups: LocalFile[][] = [];
  let freeBytes = -1;
  for (const file of files) {
    if (file.sizeBytes > freeBytes) {
      groups.push([]);
      freeBytes = blockBytes;
    }
    groups.at(-1)!.push(file);
    freeBytes -= file.sizeBytes;
  }
  return groups;
}

/** A running broker deletes files at any time. */
function unlessMissing<Value>(fallback: Value): (thrown: unknown) => Value {
  return (thrown) => {
    if (isPlatformError(thrown, "not_found")) return fallback;
    throw thrown;
  };
}

/** Durably deletes everything in the data directory that an image can contain. */
export async function clearDirectory(disk: Disk, root: string): Promise<void> {
  for (const name of await disk.list(root)) {
    if (!EXCLUDED_REGEXP.test(name)) await removeRecursively(disk, `${root}/${name}`);
  }
  await disk.syncDirectory(root);
}
