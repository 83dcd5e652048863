import { memoryDisk } from "../../../adapters/memory/disk.ts";
import type { Disk } from "../../../src/platform/disk.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { createLog } from "../../../src/storage/segments/create_log.ts";
import { openSegmentLog } from "../../../src/storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../../../src/storage/tail_cache.ts";
import { currentDisk, currentRuntime } from "../../adapters/current.ts";
import { createTemporaryDirectory } from "../../adapters/temporary_directory.ts";
import { describePartitionLog, type LogUnderTest } from "../../conformance/partition_log.ts";
import { ManualClock } from "../../manual_clock.ts";
import { IDENTITY, own, SETTINGS } from "../log_fixture.ts";

async function createTestLog(
  disk: Disk,
  root: string,
  cacheBytes: number,
  indexIntervalBytes: number,
): Promise<LogUnderTest> {
  const location = { disk, clock: new ManualClock(), directory: `${root}/orders-0`, identity: IDENTITY };
  await createLog(location);
  const settings = { ...SETTINGS, segmentBytes: 1_000, indexIntervalBytes };
  const open = async (): Promise<PartitionLog> =>
    own((await openSegmentLog(location, settings, new TailCacheBudget(cacheBytes))).log, false);
  let log = await open();
  return {
    log,
    reopen: async () => {
      await log.close();
      return log = await open();
    },
    [Symbol.asyncDispose]: () => log.close(),
  };
}

describePartitionLog("segments in memory", () => createTestLog(memoryDisk(), "/data", 0, 200));
describePartitionLog("segments in memory with a tail cache", () => createTestLog(memoryDisk(), "/data", 600, 0));
describePartitionLog(`segments on ${currentRuntime}'s disk`, async () => {
  const directory = await createTemporaryDirectory();
  const created = await createTestLog(currentDisk(), directory.path, 0, 4_096);
  return {
    ...created,
    [Symbol.asyncDispose]: async () => {
      await created[Symbol.asyncDispose]();
      await directory.remove();
    },
  };
});
