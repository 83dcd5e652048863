import { readFile, stat } from "node:fs/promises";

/**
 * Returns the number of flush requests that the block device under `path` has completed, for all processes. Returns NaN
 * if Linux reports none, as for an overlay file system. The fields are described in Documentation/block/stat.rst.
 */
export async function deviceFlushes(path: string): Promise<number> {
  const { dev } = await stat(path);
  const [major, minor] = [dev >>> 8 & 0xfff, dev & 0xff | dev >>> 12 & 0xfff00];
  const device = `/sys/dev/block/${major}:${minor}`;
  try {
    // Flushes are counted for the whole disk, which is the parent of a partition.
    const isPartition = await stat(`${device}/partition`).then(() => true, () => false);
    const fields = await readFile(`${device}${isPartition ? "/.." : ""}/stat`, "utf8");
    return Number(fields.trim().split(/\s+/)[15]);
  } catch {
    return NaN;
  }
}
