/** Segment log helpers for the workloads that measure storage without a broker. */
import { type RecoveryReport } from "../src/storage/segments/recover_segments.ts";
import { createLog, type LogLocation } from "../src/storage/segments/create_log.ts";
import { openSegmentLog } from "../src/storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../src/storage/tail_cache.ts";
import type { LogSettings, PartitionLog } from "../src/storage/partition_log.ts";
import type { Platform } from "../src/platform/platform.ts";
import { own } from "../test/storage/log_fixture.ts";

/** The default log settings of a topic. */
export const LOG_SETTINGS: LogSettings = {
  segmentBytes: 1_073_741_824,
  segmentMs: 604_800_000,
  indexIntervalBytes: 4_096,
  retentionMs: -1,
  retentionBytes: -1,
  batchBytesMax: 1_048_588,
};

export function logLocation(platform: Platform, directory: string): LogLocation {
  return { disk: platform.disk, clock: platform.clock, directory, identity: new Uint8Array(20) };
}

/** Opens a log and takes ownership of it in the same way as a partition with one replica. */
export async function openLog(
  platform: Platform,
  directory: string,
  settings = LOG_SETTINGS,
): Promise<{ readonly log: PartitionLog; readonly report: RecoveryReport }> {
  const { log, report } = await openSegmentLog(logLocation(platform, directory), settings, new TailCacheBudget());
  return { log: own(log), report };
}

export async function createBenchLog(platform: Platform, directory: string): Promise<PartitionLog> {
  await createLog(logLocation(platform, directory));
  return (await openLog(platform, directory)).log;
}

/** Returns the path of the segment file with base offset 0. */
export function firstSegmentPath(directory: string): string {
  return `${directory}/${"0".repeat(20)}.log`;
}
