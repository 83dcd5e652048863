/** Creates, locks and validates the directory of an LSM store. */
import { isPlatformError, SentinelError } from "../../base/errors.ts";
import type { DiskLock } from "../../platform/disk.ts";
import { corruption } from "../corruption.ts";
import { LOCK_FILE, MANIFEST_FILE, TEMPORARY_SUFFIX } from "./file_names.ts";
import type { LsmLocation } from "./state.ts";

/** File names of format version 0. */
const VERSION_ZERO_REGEXP = /^(?:wal\.log|L\d_\d{1,9}\.sst)$/;

/** Creates the directory durably if it does not exist. */
export async function createLsmDirectory({ disk, directory }: LsmLocation): Promise<void> {
  // Parent directories that are created along with it must survive a power loss too.
  const parents: string[] = [];
  for (let missing = directory; await disk.status(missing) === null; missing = parentOf(missing)) {
    parents.push(parentOf(missing));
  }
  if (parents.length === 0) return;
  await disk.createDirectory(directory);
  for (const parent of parents) await disk.syncDirectory(parent);
}

function parentOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash < 0 ? "." : slash === 0 ? "/" : path.slice(0, slash);
}

/** Throws `storage_error` if the store is already open, in this process or another. */
export async function lockLsmDirectory(
  { disk, directory }: Pick<LsmLocation, "disk" | "directory">,
): Promise<DiskLock> {
  try {
    return await disk.lock(`${directory}/${LOCK_FILE}`);
  } catch (thrown) {
    if (!isPlatformError(thrown, "locked")) throw thrown;
    throw new SentinelError("storage_error", `The LSM store ${directory} is in use by another process`, {
      cause: thrown,
    });
  }
}

/**
 * Checks that a directory without a manifest is empty. Any other file belongs to a corrupt store or to another program.
 */
export function requireEmptyDirectory(directory: string, names: readonly string[]): void {
  for (const name of names) {
    if (VERSION_ZERO_REGEXP.test(name)) {
      const detail = `The directory ${directory} contains ${name}, a file of unsupported format version 0`;
      throw new SentinelError("storage_error", detail);
    }
    if (name === LOCK_FILE || name === "lost+found" || name.endsWith(TEMPORARY_SUFFIX)) continue;
    throw corruption(`${directory}/${MANIFEST_FILE}`, 0, `the manifest is missing, but the directory contains ${name}`);
  }
}
