/**
 * The `Disk` for Deno. It works around three limitations:
 * - `Deno.FsFile` has no positional read, and concurrent seeks and reads would interfere. Reads therefore use node:fs.
 * - Writes and truncates in node:fs run on the event loop, so a write that the kernel delays (dirty page limit, journal
 *   commit) would block the broker. They therefore use `FsFile`, where seeking is safe because only one write runs at a
 *   time.
 * - Calls on one descriptor are serialized, so a read would wait for a sync. Reads, writes and syncs therefore each
 *   have their own descriptor.
 *
 * Deno's blocking pool has up to 512 threads, so stalled syncs do not starve reads.
 */
import * as fs from "node:fs";
import { AssertionError } from "../../src/base/assert.ts";
import type { Disk, DiskLock, OpenMode } from "../../src/platform/disk.ts";
import { createDisk, type DiskFaults, FILE_MODE, type RawFile, type RawFileSystem } from "../node/file_system_disk.ts";

/** Returns the host's file system. */
export function denoDisk(faults: DiskFaults = {}): Disk {
  return createDisk(rawFileSystem, faults);
}

/** Slices are coalesced up to this size, because a write call costs more than the copy. */
const GATHER_BYTES_MAX = 256 * 1024;
/** Enough for any device's queue, while leaving most of Deno's 512 threads for reads. */
const CONCURRENT_SYNCS_MAX = 64;

function openForRead(path: string): Promise<number> {
  return new Promise((resolve, reject) => {
    fs.open(path, fs.constants.O_RDONLY, (error, descriptor) => (error ? reject(error) : resolve(descriptor!)));
  });
}

function closeDescriptor(descriptor: number): Promise<void> {
  return new Promise((resolve, reject) => fs.close(descriptor, (error) => (error ? reject(error) : resolve())));
}

function readDescriptor(descriptor: number, position: number, into: Uint8Array): Promise<number> {
  return new Promise((resolve, reject) => {
    fs.read(descriptor, into, 0, into.length, position, (error, count) => (error ? reject(error) : resolve(count!)));
  });
}

/**
 * Coalesces the leading slices into one buffer of at most `GATHER_BYTES_MAX`. A larger first slice is returned as is.
 */
function gather(slices: readonly Uint8Array[]): Uint8Array {
  const first = slices[0]!;
  if (slices.length === 1 || first.length >= GATHER_BYTES_MAX) return first;
  let total = 0;
  let count = 0;
  while (count < slices.length && total + slices[count]!.length <= GATHER_BYTES_MAX) total += slices[count++]!.length;
  const gathered = new Uint8Array(total);
  let at = 0;
  for (const slice of slices.slice(0, count)) {
    gathered.set(slice, at);
    at += slice.length;
  }
  return gathered;
}

/** The wrapper from `createDisk` rejects such calls before they get here. */
function unreachableForReaders(): never {
  throw new AssertionError("Cannot write to a file that was opened for reading");
}

class DenoReadFile implements RawFile {
  readonly #reader: number;

  constructor(reader: number) {
    this.#reader = reader;
  }

  read(position: number, into: Uint8Array): Promise<number> {
    return readDescriptor(this.#reader, position, into);
  }

  write(): Promise<number> {
    return unreachableForReaders();
  }

  sync(): Promise<void> {
    return new Promise((resolve, reject) => fs.fdatasync(this.#reader, (error) => (error ? reject(error) : resolve())));
  }

  truncate(): Promise<void> {
    return unreachableForReaders();
  }

  sizeBytes(): Promise<number> {
    return new Promise((resolve, reject) => {
      fs.fstat(this.#reader, (error, status) => (error ? reject(error) : resolve(status!.size)));
    });
  }

  close(): Promise<void> {
    return closeDescriptor(this.#reader);
  }
}

class DenoFile implements RawFile {
  readonly #reader: number;
  readonly #writer: Deno.FsFile;
  readonly #syncer: Deno.FsFile;
  /** The writer's file position, tracked so that appends need no seek. */
  #writerAt = 0;

  constructor(reader: number, writer: Deno.FsFile, syncer: Deno.FsFile) {
    this.#reader = reader;
    this.#writer = writer;
    this.#syncer = syncer;
  }

  read(position: number, into: Uint8Array): Promise<number> {
    return readDescriptor(this.#reader, position, into);
  }

  async write(position: number, slices: readonly Uint8Array[]): Promise<number> {
    if (position !== this.#writerAt) this.#writerAt = this.#writer.seekSync(position, Deno.SeekMode.Start);
    try {
      const count = await this.#writer.write(gather(slices));
      this.#writerAt += count;
      return count;
    } catch (thrown) {
      this.#writerAt = -1;
      throw thrown;
    }
  }

  sync(): Promise<void> {
    return this.#syncer.syncData();
  }

  truncate(sizeBytes: number): Promise<void> {
    return this.#writer.truncate(sizeBytes);
  }

  async sizeBytes(): Promise<number> {
    return (await this.#writer.stat()).size;
  }

  async close(): Promise<void> {
    this.#writer.close();
    this.#syncer.close();
    await closeDescriptor(this.#reader);
  }
}

async function openForWrite(path: string, mode: "write" | "create"): Promise<RawFile> {
  const options = mode === "create" ? { createNew: true } : { create: true };
  const writer = await Deno.open(path, { read: true, write: true, mode: FILE_MODE, ...options });
  try {
    // Open all three before the first write. The path may later refer to another file, and a writeback error is
    // reported only to descriptors that were open when it occurred.
    const syncer = await Deno.open(path, { read: true, write: true });
    try {
      return new DenoFile(await openForRead(path), writer, syncer);
    } catch (thrown) {
      syncer.close();
      throw thrown;
    }
  } catch (thrown) {
    writer.close();
    throw thrown;
  }
}

const rawFileSystem: RawFileSystem = {
  concurrentSyncsMax: CONCURRENT_SYNCS_MAX,

  async open(path: string, mode: OpenMode) {
    return mode === "read" ? new DenoReadFile(await openForRead(path)) : await openForWrite(path, mode);
  },

  async syncDirectory(path) {
    const directory = await Deno.open(path, { read: true });
    try {
      if (!(await directory.stat()).isDirectory) throw new Deno.errors.NotADirectory(path);
      await directory.sync();
    } finally {
      directory.close();
    }
  },

  async lock(path): Promise<DiskLock | null> {
    const file = await Deno.open(path, { read: true, write: true, create: true, mode: FILE_MODE });
    if (!(await file.tryLock(true))) {
      file.close();
      return null;
    }
    let released = false;
    return {
      release() {
        if (!released) file.close();
        released = true;
        return Promise.resolve();
      },
    };
  },
};
