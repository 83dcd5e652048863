/** Connects the CLI to the broker and storage code, for `serve`, `restore` and `log`. */
import { formatAddress } from "../base/address.ts";
import { SentinelError } from "../base/errors.ts";
import { partitionName } from "../base/ids.ts";
import type { Settings } from "../base/settings.ts";
import { METADATA_TOPIC } from "../cluster/partition_store.ts";
import type { Disk } from "../platform/disk.ts";
import type { Platform } from "../platform/platform.ts";
import { MetadataPush } from "../server/metadata_push.ts";
import { type ServerHooks, startServer, type StartStep } from "../server/server.ts";
import { dumpJournal } from "../storage/segments/dump_journal.ts";
import { JOURNAL_FILE } from "../storage/segments/journal_format.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { isTrimmedGap, markerOutcome } from "../records/transaction_marker.ts";
import { dumpSegment } from "../storage/segments/dump_segment.ts";
import { verifySharedLsmStore } from "../cluster/shared_lsm_store.ts";
import type { Finding } from "../storage/scrub.ts";
import { verifyDataDirectory } from "../storage/segments/verify_data_directory.ts";
import type { LogTools } from "./log_command.ts";
import type { CliParts } from "./main.ts";
import { counted } from "./output.ts";
import type { RunningServer, StartHooks } from "./serve_command.ts";

/** The production implementation of `CliParts`. `createMemoryDisk` creates the disk that `--memory` uses. */
export function serverCommands(createMemoryDisk: () => Disk, startNode: typeof startServer = startServer): CliParts {
  return {
    startServer: (platform, settings, hooks) => start(platform, settings, hooks, { createMemoryDisk, startNode }),
    logTools,
  };
}

async function start(
  platform: Platform,
  settings: Settings,
  hooks: StartHooks,
  { createMemoryDisk, startNode }: { createMemoryDisk: () => Disk; startNode: typeof startServer },
): Promise<RunningServer> {
  const used = settings.memory ? { ...platform, disk: createMemoryDisk() } : platform;
  const placed = settings.memory ? { ...settings, data: "/memory" } : settings;
  const push = await MetadataPush.open(platform, settings, hooks.log);
  const server = await startNode(used, placed, serverHooks(hooks));
  void push?.run(server.broker);
  const scheme = settings.tlsCert === undefined ? "http" : "https";
  return {
    addresses: {
      binary: formatAddress(server.binary),
      http: `${scheme}://${formatAddress({ host: server.binary.host, port: server.http.port })}`,
      ...Object.fromEntries([...server.listeners].map(([name, address]) => [`binary.${name}`, formatAddress(address)])),
      ...(server.peer === null ? {} : { peer: formatAddress(server.peer) }),
    },
    dashboardUrl: server.dashboardUrl,
    whenReady: () => server.whenReady(),
    stop(timeoutMs) {
      push?.stop();
      return server.stop(timeoutMs);
    },
  };
}

function serverHooks(hooks: StartHooks): ServerHooks {
  return {
    log: hooks.log,
    shutdownRequested: hooks.shutdownRequested,
    onRemoved: hooks.removed,
    onDuplicate: hooks.failed,
    onStep: (step: StartStep) => {
      if (step.step === "directory-ready") {
        hooks.dataDirectoryReady();
        hooks.loadingSegments();
      } else if (step.step === "recovered") {
        hooks.recovered({ segments: step.report.segments, highestOffset: step.report.offsetMax });
      }
    },
  };
}

function describeTransaction(batch: RecordBatch): string {
  if (!batch.isTransactional) return "";
  if (isTrimmedGap(batch)) return " trimmed (aborts open transactions)";
  const outcome = markerOutcome(batch);
  return ` transactional producerId: ${batch.producerId} producerEpoch: ${batch.producerEpoch}` +
    (outcome === null ? "" : ` marker: ${outcome}`);
}

const logTools: LogTools = {
  async dumpSegment(disk, path, onLine) {
    if (`/${path}`.endsWith(`/${JOURNAL_FILE}`)) return await dumpJournal(disk, path, onLine);
    const end = await dumpSegment(disk, path, {
      onBatch: (batch, position) =>
        onLine(
          `position: ${position} offsets: ${batch.baseOffset}-${batch.lastOffset} records: ${batch.recordCount} ` +
            `bytes: ${batch.sizeBytes} epoch: ${batch.leaderEpoch} codec: ${batch.codec} ` +
            `maxTimestamp: ${batch.maxTimestamp}${batch.isControl ? " control" : ""}${describeTransaction(batch)}`,
        ),
    });
    if (end.error === null) return true;
    onLine(`position: ${end.position} ${end.sizeBytes - end.position} bytes are not a valid batch: ${end.error}`);
    return false;
  },
  async verifyDataDirectory(disk, path, { onFinding, onProgress }) {
    // Every data directory has the metadata log. Without this check, a mistyped path would be reported as intact.
    const metadata = partitionName(METADATA_TOPIC, 0);
    if (await disk.status(`${path}/${metadata}`) === null) {
      throw new SentinelError("storage_error", `${path} is not a broker data directory: ${metadata} is missing`);
    }
    const report = ({ severity, path: file, position, detail }: Finding): void =>
      onFinding(`${severity}: ${file} at ${position}: ${detail}`);
    const summary = await verifyDataDirectory(disk, path, { onProgress, onFinding: report });
    const lsm = await verifySharedLsmStore(disk, path, {
      onProgress: (bytes) => onProgress(summary.bytes + bytes),
      onFinding: report,
    });
    const { partitions, segments, batches, records } = summary;
    const bytes = summary.bytes + (lsm?.bytes ?? 0);
    const corruptions = summary.corruptions + (lsm?.corruptions ?? 0);
    const counts = [
      counted(partitions, "partition"),
      counted(segments, "segment"),
      counted(batches, "batch", "batches"),
      counted(records, "record"),
      ...(lsm === null ? [] : [counted(lsm.tables, "LSM table"), counted(lsm.logs, "WAL file")]),
      counted(bytes, "byte"),
    ];
    return {
      isIntact: corruptions === 0,
      summary: `${counts.join(", ")}: ${corruptions === 0 ? "no corruption found" : `${corruptions} corrupt`}`,
    };
  },
};
