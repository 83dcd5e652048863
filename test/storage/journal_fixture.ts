/** Helpers that give logs a journal in `/data`, without a broker. */
import type { Clock } from "../../src/platform/clock.ts";
import type { Disk } from "../../src/platform/disk.ts";
import { formatUuid } from "../../src/base/ids.ts";
import { storeIdentity } from "../../src/storage/data_directory.ts";
import { storePartitionMetadata } from "../../src/storage/partition_metadata.ts";
import type { RecoveryGuard } from "../../src/storage/recovery_guard.ts";
import { createLog, type LogLocation } from "../../src/storage/segments/create_log.ts";
import { Journal, type JournalOptions } from "../../src/storage/segments/journal.ts";

export const JOURNAL_DIRECTORY = { path: "/data", directoryId: "AAAAAAAAAAAAAAAAAAAAAg" };
export const JOURNAL_PATH = "/data/journal";

export async function createJournalDirectory(disk: Disk): Promise<void> {
  const { path, directoryId } = JOURNAL_DIRECTORY;
  await disk.createDirectory(path);
  await storeIdentity(disk, path, { clusterId: directoryId, nodeId: 1, directoryId });
  await disk.syncDirectory("/");
}

/** Replays the journal. Without a guard, rejects if it is corrupt. */
export async function openJournal(
  disk: Disk,
  clock: Clock,
  { guard, ...options }: Partial<JournalOptions> & { readonly guard?: RecoveryGuard | undefined } = {},
): Promise<Journal> {
  const journal = new Journal({
    ...JOURNAL_DIRECTORY,
    disk,
    clock,
    // Every ring has the same salt, which must not matter.
    random: { uint32: () => 7 },
    sizeBytes: 32_768,
    isEnabled: () => true,
    hasReplica: () => false,
    ...options,
  });
  await journal.recover(async (corruption) => {
    if (guard !== undefined) await guard.onSuspectedLoss();
    else if (corruption !== null) throw corruption;
  });
  return journal;
}

export async function createDurableLog(location: LogLocation): Promise<void> {
  const { disk, directory, identity } = location;
  await createLog(location);
  await storePartitionMetadata(disk, directory, formatUuid(identity.subarray(0, 16)));
  await disk.syncDirectory(JOURNAL_DIRECTORY.path);
}
