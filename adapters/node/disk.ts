/**
 * The `Disk` for Node.js. The file I/O pool has four threads unless `UV_THREADPOOL_SIZE` is set, as the npm
 * package's launcher does (`launcher.cjs`). A stalled sync occupies its thread, so one thread is always left for reads,
 * DNS lookups and compression.
 */
import { spawn } from "node:child_process";
import { PlatformError } from "../../src/base/errors.ts";
import type { Disk, DiskLock } from "../../src/platform/disk.ts";
import { closeDescriptor, openDescriptor, openFile, syncDirectory, threadsFromEnvironment } from "./descriptor_file.ts";
import { errnoName } from "./errors.ts";
import { createDisk, type DiskFaults, type RawFileSystem } from "./file_system_disk.ts";

/** Returns the host's file system. */
export function nodeDisk(faults: DiskFaults = {}): Disk {
  return createDisk(rawFileSystem, faults);
}

/** The libuv default. */
const POOL_THREADS_DEFAULT = 4;
const poolThreads = threadsFromEnvironment(["UV_THREADPOOL_SIZE"]) ?? POOL_THREADS_DEFAULT;

/** macOS can lock a file as part of open(2). node:fs has no constants for these flags. */
const DARWIN_LOCK_FLAGS = 0x20 /* O_EXLOCK */ | 0x4 /* O_NONBLOCK */;

/** The exit code of util-linux and BusyBox `flock` when the lock is already held. */
const FLOCK_LOCKED = 1;

/**
 * Acquires flock(2), which Node.js does not expose, by running the `flock` command. The lock belongs to the open file
 * description shared with the child, so it outlives the command and is released when this process closes the file or
 * exits.
 */
function lockByCommand(path: string, descriptor: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const fail = (detail: string, cause?: unknown): void =>
      reject(new PlatformError("io", "lock", path, { detail, cause }));
    const child = spawn("flock", ["-x", "-n", "3"], { stdio: ["ignore", "ignore", "ignore", descriptor] });
    child.on(
      "error",
      (thrown) => fail("file locking on Node.js requires the flock command; install util-linux", thrown),
    );
    child.on("close", (code, signal) => {
      if (code === 0 || code === FLOCK_LOCKED) resolve(code === 0);
      else fail(`the flock command exited with ${code ?? signal}`);
    });
  });
}

async function openLocked(path: string): Promise<number | null> {
  if (process.platform === "darwin") {
    try {
      return await openDescriptor(path, "write", DARWIN_LOCK_FLAGS);
    } catch (thrown) {
      if (errnoName(thrown) === "EAGAIN") return null;
      throw thrown;
    }
  }
  const descriptor = await openDescriptor(path, "write");
  try {
    if (await lockByCommand(path, descriptor)) return descriptor;
  } catch (thrown) {
    await closeDescriptor(descriptor);
    throw thrown;
  }
  await closeDescriptor(descriptor);
  return null;
}

const rawFileSystem: RawFileSystem = {
  concurrentSyncsMax: Math.max(1, poolThreads - 1),
  open: openFile,
  syncDirectory,

  async lock(path): Promise<DiskLock | null> {
    const descriptor = await openLocked(path);
    if (descriptor === null) return null;
    let released: Promise<void> | null = null;
    return { release: () => released ??= closeDescriptor(descriptor) };
  },
};
