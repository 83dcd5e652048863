/**
 * Decides whether any one node can be stopped without losing a quorum. The decision is pure, and uses only what the
 * nodes have just reported: a replica about which nothing is known does not count.
 */
import type { Epoch, NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { ReplicaProblem, StopSafety } from "../metadata/cluster_status.ts";

/** A node's report about itself. Peers receive the fields by name, so they cannot be renamed. */
export interface NodeReport {
  readonly notReadyReasons: readonly string[];
  /** The nodes that this node cannot reach. */
  readonly down: readonly NodeId[];
  readonly problems: readonly ReplicaProblem[];
  /** The groups whose replica on this node is offline, corrupt, suspect, on a full disk or not a voter. */
  readonly impaired: readonly string[];
  readonly led: readonly LeaderReport[];
}

/** A leader's view of its Raft group. */
export interface LeaderReport {
  /** `<topic id>-<partition>`, or `METADATA_TOPIC` for the metadata log. */
  readonly group: string;
  readonly epoch: Epoch;
  readonly voters: readonly NodeId[];
  readonly isVoterSetCommitted: boolean;
  /** The voters that have responded since the request, and have stored everything that was committed before it. */
  readonly caughtUp: readonly NodeId[];
}

/** A Raft group that must keep its quorum. */
export interface RequiredGroup {
  readonly group: string;
  /** The name for operators. */
  readonly name: string;
  /** The number of voters that the group has when no reassignment is in progress. */
  readonly replicationFactor: number;
  /** The assigned nodes, which are the target of a reassignment. Null for the metadata log. */
  readonly assigned: readonly NodeId[] | null;
}

/** `reports` has an entry for each node that responded. `unknowns` are reasons why the input is incomplete. */
export function assessStopSafety(
  groups: readonly RequiredGroup[],
  reports: ReadonlyMap<NodeId, NodeReport>,
  unknowns: readonly string[],
): StopSafety {
  const leaders = newestLeaders(reports);
  const impaired = new Map([...reports].map(([node, report]) => [node, new Set(report.impaired)]));
  const risks = groups.flatMap((required) => {
    const risk = riskOf(
      required,
      leaders.get(required.group),
      (node) => impaired.get(node)?.has(required.group) ?? true,
    );
    return risk === null ? [] : [{ name: required.name, reason: risk }];
  });
  const downtime = groups.filter(({ replicationFactor }) => !toleratesFailure(replicationFactor, replicationFactor))
    .map(({ name, replicationFactor }) => ({
      name,
      reason: replicationFactor === 1 ? "Only one replica" : "Only two replicas, and a quorum needs both",
    }));
  const unsafeReasons = [...unknowns, ...nodeRisks(reports), ...summarize(risks)];
  const downtimeReasons = summarize(downtime);
  return { isSafeToStop: unsafeReasons.length + downtimeReasons.length === 0, unsafeReasons, downtimeReasons };
}

function newestLeaders(reports: ReadonlyMap<NodeId, NodeReport>): Map<string, LeaderReport> {
  const leaders = new Map<string, LeaderReport>();
  for (const { led } of reports.values()) {
    for (const leader of led) {
      if (leader.epoch >= (leaders.get(leader.group)?.epoch ?? -1)) leaders.set(leader.group, leader);
    }
  }
  return leaders;
}

/** Returns why the group tolerates fewer failures than it must, or null. */
function riskOf(
  { replicationFactor, assigned }: RequiredGroup,
  leader: LeaderReport | undefined,
  isImpaired: (node: NodeId) => boolean,
): string | null {
  if (leader === undefined) return "No leader";
  const { voters, isVoterSetCommitted, caughtUp } = leader;
  if (!isVoterSetCommitted) return "A change of voters is not committed yet";
  // A reassignment that only has voters left to remove can complete at any moment.
  const isShrinking = assigned?.every((node) => voters.includes(node)) === true;
  for (const nodes of isShrinking ? [voters, assigned] : [voters]) {
    const missing = nodes.filter((node) => !caughtUp.includes(node) || isImpaired(node));
    if (toleratesFailure(nodes.length - missing.length, nodes.length)) continue;
    if (missing.length > 0) {
      return `No replica to spare, because the replica on ${listNodes(missing)} is down, behind or unhealthy`;
    }
    if (nodes.length < replicationFactor) return "New replicas are not voters yet";
  }
  return null;
}

function toleratesFailure(healthy: number, voters: number): boolean {
  return healthy - 1 > voters / 2;
}

/** Any two of the remaining nodes may have to elect a leader together, so every link between them must work. */
function nodeRisks(reports: ReadonlyMap<NodeId, NodeReport>): string[] {
  return [...reports].flatMap(([node, { notReadyReasons, down }]) => {
    const unreachable = down.filter((other) => reports.has(other));
    return [
      ...notReadyReasons.map((reason) => `Node ${node} is not ready: ${reason}`),
      ...unreachable.length === 0 ? [] : [`Node ${node} cannot reach ${listNodes(unreachable)}`],
    ];
  });
}

/** Returns one sentence for each distinct reason, with the groups to which it applies. */
function summarize(findings: readonly { readonly name: string; readonly reason: string }[]): string[] {
  return [...Map.groupBy(findings, ({ reason }) => reason)]
    .map(([reason, found]) => `${reason}: ${abbreviate(found.map(({ name }) => name))}`);
}

/** Lists the first few names, and counts the rest. */
export function abbreviate(names: readonly string[]): string {
  const more = names.length - LIMITS.listedPartitionsMax;
  return names.slice(0, LIMITS.listedPartitionsMax).join(", ") + (more > 0 ? ` and ${more} more` : "");
}

export function listNodes(nodes: readonly NodeId[]): string {
  return `${nodes.length === 1 ? "node" : "nodes"} ${nodes.toSorted((one, other) => one - other).join(", ")}`;
}
