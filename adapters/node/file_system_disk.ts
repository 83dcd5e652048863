/**
 * The `Disk` implementation shared by all runtimes: paths, error codes, retries and close ordering. `RawFileSystem`
 * abstracts what differs, such as which calls run off the event loop and which may run concurrently on one descriptor.
 * See each runtime's `disk.ts`.
 *
 * Related decisions in the I/O path:
 * - The newest 2 MiB of each partition (64 MiB per broker) stay in memory, so a caught-up consumer causes no disk I/O.
 * - A batch read from disk is verified once per process and region before it is served.
 * - Sockets are read in chunks of up to 512 KiB, so most batches remain views of the received chunk all the way to the
 *   file and the tail cache. The cache accounts for the full size of such buffers. Larger batches are reassembled once.
 * - A large fetch must not delay small requests. It is read in 1 MiB pieces, because read buffers are zeroed on the
 *   event loop, and Bun's socket yields after each large write. A small produce request alongside clients that produce
 *   0.9 MB and fetch 8 MB at a time is then no slower than in Kafka (`kafka-connections` benchmark).
 */
import { lstat, mkdir, readdir, rename, rmdir, statfs, unlink } from "node:fs/promises";
import { Semaphore } from "../../src/base/async.ts";
import { PlatformError } from "../../src/base/errors.ts";
import type { Disk, DiskFile, DiskLock, DiskSpace, FileStatus, OpenMode } from "../../src/platform/disk.ts";
import { errnoName, platformError } from "./errors.ts";
import { coalesceSlices } from "./coalesce.ts";

/** The mode of every created file. Other users must not be able to read a log. */
export const FILE_MODE = 0o600;
/** The writev limit on Linux and macOS (IOV_MAX). */
export const WRITEV_SLICES_MAX = 1024;

/** A runtime's open file. Calls fail with the runtime's own errors, and reads and writes may be short. */
export interface RawFile {
  read(position: number, into: Uint8Array): Promise<number>;
  write(position: number, slices: readonly Uint8Array[]): Promise<number>;
  /** fdatasync. */
  sync(): Promise<void>;
  truncate(sizeBytes: number): Promise<void>;
  sizeBytes(): Promise<number>;
  close(): Promise<void>;
}

/** The runtime-specific file system operations. */
export interface RawFileSystem {
  open(path: string, mode: OpenMode): Promise<RawFile>;
  syncDirectory(path: string): Promise<void>;
  /** Returns null if another process or another handle holds the lock. */
  lock(path: string): Promise<DiskLock | null>;
  /** The most concurrent syncs that still leave the runtime a thread for reads. */
  readonly concurrentSyncsMax: number;
}

/** Fault injection hooks for the conformance suite. Unused in production. */
export interface DiskFaults {
  /** Awaited inside every sync, before the real one. */
  readonly beforeSync?: (path: string) => Promise<void>;
  /** Limits each raw write to this size, simulating the short writes caused by a signal or a full disk. */
  readonly writeBytesMax?: number;
  /** Awaited before every raw write. If it throws, the write fails with that error. */
  readonly beforeWrite?: (path: string) => Promise<void>;
}

/** Creates a `Disk` on top of `raw`. */
export function createDisk(raw: RawFileSystem, faults: DiskFaults = {}): Disk {
  return new NodeDisk(raw, faults);
}

/** Retries a call on EINTR and converts any other failure to a `PlatformError`. */
async function attempt<Result>(operation: string, subject: string, call: () => Promise<Result>): Promise<Result> {
  while (true) {
    try {
      return await call();
    } catch (thrown) {
      if (errnoName(thrown) !== "EINTR") throw platformError(thrown, operation, subject);
    }
  }
}

/** A missing file is common at startup, and a `PlatformError` for it would capture a stack trace. */
function nullIfMissing(thrown: unknown): null {
  const name = errnoName(thrown);
  if (name === "ENOENT" || name === "ENOTDIR") return null;
  throw thrown;
}

class NodeDisk implements Disk {
  readonly #raw: RawFileSystem;
  readonly #faults: DiskFaults;
  readonly #syncs: Semaphore;

  constructor(raw: RawFileSystem, faults: DiskFaults) {
    this.#raw = raw;
    this.#faults = faults;
    this.#syncs = new Semaphore(raw.concurrentSyncsMax);
  }

  async open(path: string, mode: OpenMode): Promise<DiskFile> {
    const file = await attempt("open", path, () => this.#raw.open(path, mode));
    return new NodeDiskFile({ path, isReadOnly: mode === "read" }, file, this.#syncs, this.#faults);
  }

  async list(directory: string): Promise<string[]> {
    const names = await attempt("list", directory, () => readdir(directory));
    return names.sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  }

  async status(path: string): Promise<FileStatus | null> {
    const found = await attempt("stat", path, () => lstat(path).catch(nullIfMissing));
    if (found === null) return null;
    const kind = found.isFile() ? "file" : found.isDirectory() ? "directory" : "other";
    return { kind, sizeBytes: kind === "file" ? found.size : 0 };
  }

  async createDirectory(path: string): Promise<void> {
    try {
      await attempt("create directory", path, () => mkdir(path, { recursive: true, mode: 0o700 }));
    } catch (thrown) {
      // A path that is not a directory yields one of two codes, depending on the runtime and on whether it is the path
      // itself or a parent.
      if (!(thrown instanceof PlatformError) || thrown.code !== "already_exists") throw thrown;
      throw new PlatformError("not_a_directory", "create directory", path, { cause: thrown.cause });
    }
  }

  async rename(from: string, to: string): Promise<void> {
    await attempt("rename", from, () => rename(from, to));
  }

  async remove(path: string): Promise<void> {
    const found = await attempt("remove", path, () => lstat(path));
    await attempt("remove", path, () => (found.isDirectory() ? rmdir(path) : unlink(path)));
  }

  async syncDirectory(path: string): Promise<void> {
    await this.#syncs.run(async () => {
      await this.#faults.beforeSync?.(path);
      await attempt("sync directory", path, () => this.#raw.syncDirectory(path));
    });
  }

  async lock(path: string): Promise<DiskLock> {
    const lock = await attempt("lock", path, () => this.#raw.lock(path));
    if (lock === null) throw new PlatformError("locked", "lock", path);
    return lock;
  }

  async space(path: string): Promise<DiskSpace> {
    const found = await attempt("stat", path, () => statfs(path));
    return { totalBytes: found.blocks * found.bsize, freeBytes: found.bavail * found.bsize };
  }
}

class NodeDiskFile implements DiskFile {
  readonly #path: string;
  readonly #isReadOnly: boolean;
  readonly #raw: RawFile;
  readonly #syncs: Semaphore;
  readonly #faults: DiskFaults;
  #running = 0;
  #idle: (() => void) | null = null;
  #closing: Promise<void> | null = null;

  constructor(opened: { path: string; isReadOnly: boolean }, raw: RawFile, syncs: Semaphore, faults: DiskFaults) {
    this.#path = opened.path;
    this.#isReadOnly = opened.isReadOnly;
    this.#raw = raw;
    this.#syncs = syncs;
    this.#faults = faults;
  }

  readAt(position: number, into: Uint8Array): Promise<number> {
    return this.#run("read", async () => {
      let filled = 0;
      while (filled < into.length) {
        const rest = filled === 0 ? into : into.subarray(filled);
        const count = await attempt("read", this.#path, () => this.#raw.read(position + filled, rest));
        if (count === 0) break;
        filled += count;
      }
      return filled;
    });
  }

  /** Every small append comes through here, so it avoids the closures and promises of `#run` and `attempt`. */
  async writeAt(position: number, slices: readonly Uint8Array[]): Promise<void> {
    this.#begin("write");
    try {
      this.#mustBeWritable("write");
      let at = position;
      let rest = slices.length === 1 && slices[0]!.length > 0 ? slices : [...coalesceSlices(slices)];
      while (rest.length > 0) {
        let count: number;
        try {
          if (this.#faults.beforeWrite !== undefined) await this.#faults.beforeWrite(this.#path);
          count = await this.#raw.write(at, this.#injectShortWrite(rest.slice(0, WRITEV_SLICES_MAX)));
        } catch (thrown) {
          if (errnoName(thrown) === "EINTR") continue;
          throw platformError(thrown, "write", this.#path);
        }
        if (count <= 0) throw new PlatformError("io", "write", this.#path, { detail: "no bytes were written" });
        at += count;
        rest = withoutFirst(rest, count);
      }
    } finally {
      this.#end();
    }
  }

  sync(): Promise<void> {
    return this.#run("sync", () =>
      this.#syncs.run(async () => {
        await this.#faults.beforeSync?.(this.#path);
        await attempt("sync", this.#path, () => this.#raw.sync());
      }));
  }

  truncate(sizeBytes: number): Promise<void> {
    return this.#run("truncate", async () => {
      this.#mustBeWritable("truncate");
      await attempt("truncate", this.#path, () => this.#raw.truncate(sizeBytes));
    });
  }

  sizeBytes(): Promise<number> {
    return this.#run("stat", () => attempt("stat", this.#path, () => this.#raw.sizeBytes()));
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    // Descriptor numbers are reused, so a call that is still running could hit the next file to be opened.
    if (this.#running > 0) await new Promise<void>((resolve) => this.#idle = resolve);
    await attempt("close", this.#path, () => this.#raw.close());
  }

  async #run<Result>(operation: string, work: () => Promise<Result>): Promise<Result> {
    this.#begin(operation);
    try {
      return await work();
    } finally {
      this.#end();
    }
  }

  #begin(operation: string): void {
    if (this.#closing !== null) throw new PlatformError("closed", operation, this.#path);
    this.#running++;
  }

  #end(): void {
    if (--this.#running === 0) this.#idle?.();
  }

  /** The kernel would return EBADF, which maps to `closed`. */
  #mustBeWritable(operation: string): void {
    if (this.#isReadOnly) {
      throw new PlatformError("permission_denied", operation, this.#path, { detail: "opened for reading" });
    }
  }

  #injectShortWrite(slices: readonly Uint8Array[]): readonly Uint8Array[] {
    const bytesMax = this.#faults.writeBytesMax;
    return bytesMax === undefined ? slices : [slices[0]!.subarray(0, bytesMax)];
  }
}

/** Returns `slices` without their first `count` bytes. */
function withoutFirst(slices: readonly Uint8Array[], count: number): Uint8Array[] {
  let index = 0;
  let left = count;
  while (index < slices.length && left >= slices[index]!.length) left -= slices[index++]!.length;
  const rest = slices.slice(index);
  if (left > 0) rest[0] = rest[0]!.subarray(left);
  return rest;
}
