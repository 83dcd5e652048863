/** Implements `sentinel log dump` for the journal. */
import { SentinelError } from "../../base/errors.ts";
import type { Disk } from "../../platform/disk.ts";
import { readIdentity } from "../data_directory.ts";
import { JOURNAL_FILE, readJournal } from "./journal_format.ts";
import { topicIdOf } from "./replay_journal.ts";

/** Reports one line per entry that has not been checkpointed. Returns false if a group is invalid. */
export async function dumpJournal(disk: Disk, file: string, onLine: (line: string) => void): Promise<boolean> {
  const path = file.slice(0, -JOURNAL_FILE.length - 1) || ".";
  const identity = await readIdentity(disk, path);
  if (identity === null) {
    throw new SentinelError("storage_error", `${file} can be read only in its data directory, with meta.properties`);
  }
  const { entries, tornPosition, corruption } = await readJournal({ disk, path, ...identity });
  for (const entry of entries) {
    const { groupPosition, name, generation, baseOffset, position, bytes } = entry;
    const firstOffset = new DataView(bytes.buffer, bytes.byteOffset).getBigInt64(0);
    onLine(
      `position: ${groupPosition} log: ${name} topicId: ${topicIdOf(entry)} generation: ${generation} ` +
        `segment: ${baseOffset} segmentPosition: ${position} firstOffset: ${firstOffset} bytes: ${bytes.length}`,
    );
  }
  if (corruption !== null) onLine(corruption.message);
  if (tornPosition !== null) onLine(`position: ${tornPosition} the last group is invalid, as after a torn write`);
  return corruption === null && tornPosition === null;
}
