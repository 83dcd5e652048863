/** A lock between processes, for installations that several of them may need at the same time. */
import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";

/** A lock without a pid file is still being created, or its creator died. It counts as abandoned after this long. */
const UNOWNED_MS_MAX = 10_000;
const POLL_MS = 100;
/** The interval between messages while waiting. They also tell the test runner that the process is not hung. */
const REPORT_EVERY_MS = 30_000;

/**
 * Runs the synchronous function `work` while this process holds the lock for `path`, which is the directory
 * `PATH.lock`. Blocks until the lock is free or its owner has died. The lock is not reentrant.
 * @template T
 * @param {string} path
 * @param {() => T} work
 * @returns {T}
 */
export function withLock(path, work) {
  const lock = `${path}.lock`;
  acquireLock(lock);
  try {
    return work();
  } finally {
    releaseLock(lock);
  }
}

/** Creates the directory `lock`, and blocks while a live process owns it. */
export function acquireLock(lock) {
  mkdirSync(dirname(lock), { recursive: true });
  for (let waitedMs = POLL_MS; !tryCreate(lock); waitedMs += POLL_MS) {
    // The check is repeated under a second lock. Otherwise one waiter could remove the lock that another just took.
    if (isAbandoned(lock)) withLock(lock, () => isAbandoned(lock) && rmSync(lock, { recursive: true, force: true }));
    if (waitedMs % REPORT_EVERY_MS === 0) console.error(`Waiting for process ${ownerOf(lock)} to release ${lock}`);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, POLL_MS);
  }
}

/** Releases the lock if this process owns it. */
export function releaseLock(lock) {
  if (ownerOf(lock) === process.pid) rmSync(lock, { recursive: true, force: true });
}

function tryCreate(lock) {
  try {
    mkdirSync(lock);
  } catch (error) {
    if (error.code === "EEXIST") return false;
    throw error;
  }
  writeFileSync(join(lock, "pid"), String(process.pid));
  return true;
}

/** Returns the owner's process id, or 0 if there is none. */
function ownerOf(lock) {
  try {
    return Number(readFileSync(join(lock, "pid"), "utf8"));
  } catch {
    return 0;
  }
}

function isAbandoned(lock) {
  const owner = ownerOf(lock);
  if (owner === 0) {
    const status = statSync(lock, { throwIfNoEntry: false });
    return status !== undefined && Date.now() - status.mtimeMs > UNOWNED_MS_MAX;
  }
  try {
    process.kill(owner, 0);
    return false;
  } catch (error) {
    // The owner may have released the lock and exited since its id was read.
    return error.code === "ESRCH" && ownerOf(lock) === owner;
  }
}
