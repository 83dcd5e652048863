import { LIMITS } from "../base/limits.ts";
import type { Disk, DiskFile } from "../platform/disk.ts";

/**
 * Reads an entire file. Returns null if it is missing or larger than `bytesMax`, so that a corrupt file cannot exhaust
 * memory.
 */
export async function readSmallFile(disk: Disk, path: string, bytesMax: number): Promise<Uint8Array | null> {
  const status = await disk.status(path);
  if (status === null || status.kind !== "file" || status.sizeBytes > bytesMax) return null;
  const file = await disk.open(path, "read");
  try {
    const bytes = new Uint8Array(status.sizeBytes);
    return bytes.subarray(0, await file.readAt(0, bytes));
  } finally {
    await file.close();
  }
}

/** Replaces a file atomically and durably. After a crash, the file has either its old or its new contents. */
export async function replaceFile(disk: Disk, directory: string, name: string, bytes: Uint8Array): Promise<void> {
  const temporary = `${directory}/${name}.tmp`;
  const file: DiskFile = await disk.open(temporary, "write");
  try {
    await file.truncate(0);
    await file.writeAt(0, [bytes]);
    await file.sync();
  } finally {
    await file.close();
  }
  await disk.rename(temporary, `${directory}/${name}`);
  await disk.syncDirectory(directory);
}

/**
 * Writes the bytes in [from, to) back in place, because the page cache may hold bytes that never reached the disk. Does
 * not sync.
 */
export async function rewriteRange(file: DiskFile, from: number, to: number): Promise<void> {
  const chunk = new Uint8Array(Math.min(LIMITS.segmentReadBytes, Math.max(1, to - from)));
  for (let position = from; position < to; position += chunk.length) {
    const part = chunk.subarray(0, Math.min(chunk.length, to - position));
    await file.readAt(position, part);
    await file.writeAt(position, [part]);
  }
}
