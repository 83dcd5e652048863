/**
 * The `Disk` for Bun. Bun's file I/O pool has one thread per core. A stalled sync occupies its thread, so at most pool
 * − 1 syncs run concurrently, which leaves a thread for reads, DNS lookups and compression. With a single thread, a
 * stalled sync does block reads. Set `UV_THREADPOOL_SIZE` to enlarge the pool.
 */
import { dlopen } from "bun:ffi";
import { availableParallelism } from "node:os";
import type { Disk, DiskLock } from "../../src/platform/disk.ts";
import {
  closeDescriptor,
  openDescriptor,
  openFile,
  syncDirectory,
  threadsFromEnvironment,
} from "../node/descriptor_file.ts";
import { createDisk, type DiskFaults, type RawFileSystem } from "../node/file_system_disk.ts";

/** Returns the host's file system. */
export function bunDisk(faults: DiskFaults = {}): Disk {
  return createDisk(rawFileSystem, faults);
}

/** Bun sizes its pool at startup from the first of these variables that is set. */
const poolThreads = threadsFromEnvironment(["UV_THREADPOOL_SIZE", "GOMAXPROCS"]) ?? availableParallelism();

const LOCK_EXCLUSIVE = 2;
const LOCK_NON_BLOCKING = 4;

let flock: ((descriptor: number, operation: number) => number) | null = null;

/** Loads flock(2), which node:fs does not expose. The kernel releases such a lock however the process exits. */
function loadFlock(): (descriptor: number, operation: number) => number {
  if (flock !== null) return flock;
  const names = process.platform === "darwin"
    ? ["libSystem.B.dylib"]
    : ["libc.so.6", `libc.musl-${process.arch === "x64" ? "x86_64" : "aarch64"}.so.1`, "libc.so"];
  let failure: unknown;
  for (const name of names) {
    try {
      flock = dlopen(name, { flock: { args: ["i32", "i32"], returns: "i32" } }).symbols.flock;
      return flock;
    } catch (thrown) {
      failure = thrown;
    }
  }
  throw failure;
}

const rawFileSystem: RawFileSystem = {
  concurrentSyncsMax: Math.max(1, poolThreads - 1),
  open: openFile,
  syncDirectory,

  async lock(path): Promise<DiskLock | null> {
    const descriptor = await openDescriptor(path, "write");
    if (loadFlock()(descriptor, LOCK_EXCLUSIVE | LOCK_NON_BLOCKING) !== 0) {
      await closeDescriptor(descriptor);
      return null;
    }
    let released: Promise<void> | null = null;
    return { release: () => released ??= closeDescriptor(descriptor) };
  },
};
