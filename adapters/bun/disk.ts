/**
 * The `Disk` for Bun. Bun's file I/O pool has one thread per core, unless `UV_THREADPOOL_SIZE` is set or
 * `enlargeThreadPool` is called. A stalled sync occupies its thread, so at most pool − 1 syncs run concurrently, which
 * leaves a thread for reads, DNS lookups and compression. With a single thread, a stalled sync does block reads.
 */
import { dlopen, type FFIFunction, type Library } from "bun:ffi";
import { availableParallelism } from "node:os";
import { LIMITS } from "../../src/base/limits.ts";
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
  return createDisk({ ...rawFileSystem, concurrentSyncsMax: Math.max(1, poolThreads - 1) }, faults);
}

/** Bun sizes its pool from the first of these variables that is set. */
let poolThreads = threadsFromEnvironment(["UV_THREADPOOL_SIZE", "GOMAXPROCS"]) ?? availableParallelism();

/**
 * Raises the pool to `LIMITS.ioThreadsMin` threads, unless `UV_THREADPOOL_SIZE` is set. Call it before the first file
 * operation, and only in a compiled binary: from source, loading the modules has already started the pool.
 */
export function enlargeThreadPool(): void {
  if (process.env["UV_THREADPOOL_SIZE"] !== undefined || poolThreads >= LIMITS.ioThreadsMin) return;
  // The pool reads the C environment, which `process.env` does not change.
  const { setenv } = openLibc({ setenv: { args: ["ptr", "ptr", "i32"], returns: "i32" } });
  const [name, value] = ["UV_THREADPOOL_SIZE", LIMITS.ioThreadsMin].map((text) =>
    new TextEncoder().encode(`${text}\0`)
  );
  if (setenv(name!, value!, 0) === 0) poolThreads = LIMITS.ioThreadsMin;
}

const LOCK_EXCLUSIVE = 2;
const LOCK_NON_BLOCKING = 4;

let flock: ((descriptor: number, operation: number) => number) | null = null;

/** Loads flock(2), which node:fs does not expose. The kernel releases such a lock however the process exits. */
function loadFlock(): (descriptor: number, operation: number) => number {
  return flock ??= openLibc({ flock: { args: ["i32", "i32"], returns: "i32" } }).flock;
}

function openLibc<const Symbols extends Record<string, FFIFunction>>(symbols: Symbols): Library<Symbols>["symbols"] {
  const names = process.platform === "darwin"
    ? ["libSystem.B.dylib"]
    : ["libc.so.6", `libc.musl-${process.arch === "x64" ? "x86_64" : "aarch64"}.so.1`, "libc.so"];
  let failure: unknown;
  for (const name of names) {
    try {
      return dlopen(name, symbols).symbols;
    } catch (thrown) {
      failure = thrown;
    }
  }
  throw failure;
}

const rawFileSystem: Omit<RawFileSystem, "concurrentSyncsMax"> = {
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
