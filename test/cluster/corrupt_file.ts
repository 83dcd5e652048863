import assert from "node:assert/strict";
import type { Disk } from "../../src/platform/disk.ts";

/** Flips a bit in the last occurrence of `text` in the first file of the directory that has it. */
export async function corrupt(disk: Disk, directory: string, text: string): Promise<void> {
  for (const name of await disk.list(directory)) {
    const file = await disk.open(`${directory}/${name}`, "write");
    const bytes = new Uint8Array(await file.sizeBytes());
    await file.readAt(0, bytes);
    const at = Array.from(bytes, (byte) => String.fromCharCode(byte)).join("").lastIndexOf(text);
    if (at >= 0) {
      await file.writeAt(at, [Uint8Array.of(bytes[at]! ^ 1)]);
      await file.sync();
    }
    await file.close();
    if (at >= 0) return;
  }
  assert.fail(`No file in ${directory} contains ${text}`);
}
