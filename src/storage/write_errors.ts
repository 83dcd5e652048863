/** Classifies and wraps the write errors of a log. */
import { AssertionError } from "../base/assert.ts";
import { isPlatformError, PlatformError, SentinelError } from "../base/errors.ts";

/** Whether the disk is full or the process is out of file descriptors. The operation may succeed later. */
export function isFull(thrown: unknown): boolean {
  return isPlatformError(thrown, "no_space") || isPlatformError(thrown, "too_many_open_files");
}

/** Whether opening a log failed for a reason that can pass. A failed fsync never does: the file's content is unknown. */
export function isTransient(thrown: unknown): boolean {
  if (thrown instanceof SentinelError) return isTransient(thrown.cause);
  if (!(thrown instanceof PlatformError)) return false;
  // A directory must be opened to be synced. If that fails, no fsync has been attempted.
  if (thrown.code === "too_many_open_files") return true;
  return (thrown.code === "no_space" || thrown.code === "permission_denied") && !thrown.operation.startsWith("sync");
}

/** Runs an optional write and ignores a full disk. The next append reports that condition. */
export async function ignoreDiskFull(work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (thrown) {
    if (!isFull(thrown)) throw thrown;
  }
}

/**
 * Creates the error for appends that are rolled back. Rethrows an `AssertionError`, so that a bug is not mistaken for a
 * full disk.
 */
export function appendError(directory: string, thrown: unknown): SentinelError {
  if (thrown instanceof AssertionError) throw thrown;
  return new SentinelError("storage_error", `Cannot write to log ${directory}: ${textOf(thrown)}`, {
    cause: thrown,
  });
}

/** Creates the error that a failed log returns for all later writes. */
export function logFailedError(directory: string, thrown: unknown): SentinelError {
  if (thrown instanceof SentinelError) return thrown;
  const detail = `The log ${directory} has failed and rejects writes until the broker restarts: ${textOf(thrown)}`;
  return new SentinelError("storage_error", detail, { cause: thrown });
}

function textOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}
