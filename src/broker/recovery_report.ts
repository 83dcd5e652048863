/**
 * What a node that survived a quorum loss has on its disk. Every survivor receives the reports of all survivors, so all
 * of them choose the same replica of each partition without talking to each other. A report is one line of JSON.
 */
import { SentinelError } from "../base/errors.ts";
import type { Epoch, NodeId, Offset } from "../base/ids.ts";
import { METADATA_GROUP } from "../cluster/partition_store.ts";
import type { InitialVoter } from "../storage/data_directory.ts";

export interface LogState {
  readonly isCorrupt: boolean;
  /** The epoch of the last record, or -1 if the log cannot be opened. */
  readonly lastEpoch: Epoch;
  readonly endOffset: Offset;
}

export interface RecoveryReport extends InitialVoter {
  readonly clusterId: string;
  /** Keyed by `<topic id>-<partition>`. Includes the metadata log. */
  readonly logs: Readonly<Record<string, LogState>>;
}

/** Parses the concatenated reports of the survivors. Throws `invalid_parameter` unless they are from one cluster. */
export function parseReports(text: string, clusterId: string): RecoveryReport[] {
  const reports = text.split("\n").filter((line) => line.trim() !== "").map(parseReport);
  for (const [at, { id, clusterId: other }] of reports.entries()) {
    if (other !== clusterId) {
      throw new SentinelError("invalid_parameter", `Report ${at + 1} is from cluster ${other}, not from ${clusterId}`);
    }
    if (reports.findIndex((each) => each.id === id) < at) {
      throw new SentinelError("invalid_parameter", `There are two reports of node ${id}. Keep only the latest`);
    }
  }
  return reports.sort((one, other) => one.id - other.id);
}

function parseReport(line: string, at: number): RecoveryReport {
  try {
    const report = JSON.parse(line) as RecoveryReport;
    if (isValid(report)) return report;
  } catch {
    // The line is not JSON, or lacks one of the nested objects.
  }
  const detail = `Report ${at + 1} is invalid. Each line must be the output of sentinel cluster recover --prepare`;
  throw new SentinelError("invalid_parameter", detail);
}

function isValid({ clusterId, id, directoryId, address, logs }: RecoveryReport): boolean {
  const states = Object.values(logs);
  return [clusterId, directoryId, address.host].every((value) => typeof value === "string") &&
    [id, address.port, ...states.flatMap((log) => [log.lastEpoch, log.endOffset])].every(Number.isSafeInteger) &&
    states.every((log) => typeof log.isCorrupt === "boolean") && METADATA_GROUP in logs;
}

/**
 * Returns the survivors that have a replica of the group, most complete first. Logs are compared as in a Raft election,
 * so the first has every committed record that any of the others has. A corrupt log cannot be replicated, so it is
 * preferred only to an empty one.
 */
export function holdersOf(reports: readonly RecoveryReport[], group: string): (LogState & { node: NodeId })[] {
  const tierOf = ({ isCorrupt, endOffset }: LogState): number => isCorrupt ? 1 : endOffset > 0 ? 2 : 0;
  return reports.flatMap(({ id, logs }) => logs[group] === undefined ? [] : [{ ...logs[group], node: id }])
    .sort((one, other) =>
      tierOf(other) - tierOf(one) || other.lastEpoch - one.lastEpoch || other.endOffset - one.endOffset ||
      one.node - other.node
    );
}
