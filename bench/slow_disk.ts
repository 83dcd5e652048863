import { setTimeout as pause } from "node:timers/promises";
import type { Disk } from "../src/platform/disk.ts";

/** Patches `disk` to limit the write rate of each file of `topic`. */
export function throttleTopic(disk: Disk, topic: string, bytesPerSecond: number): void {
  const open = disk.open.bind(disk);
  disk.open = async (path, mode) => {
    const file = await open(path, mode);
    if (!path.includes(`/${topic}-`)) return file;
    const writeAt = file.writeAt.bind(file);
    file.writeAt = async (position, slices) => {
      await pause(1_000 * slices.reduce((sum, { length }) => sum + length, 0) / bytesPerSecond);
      await writeAt(position, slices);
    };
    return file;
  };
}
