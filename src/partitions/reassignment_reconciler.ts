/**
 * Reconciles the partitions that this node leads with their assignment in the metadata: transfers leadership to
 * preferred leaders, and reports completed reassignments.
 */
import type { NodeId, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import type { ClusterView } from "../cluster/cluster_view.ts";
import { assertLeads } from "../cluster/offline_replica.ts";
import type { Replica } from "../cluster/replica.ts";
import type { ReassignmentRequest } from "../metadata/topic_table.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import { replicaOf, type Topic } from "./topic_registry.ts";
import type { PreferredElection } from "../metadata/cluster_status.ts";

export interface ReassignmentReconcilerOptions {
  readonly topics: { values(): Iterable<Topic> };
  /** Undefined on a standalone broker. */
  readonly view: Pick<ClusterView, "isEligibleLeader"> | undefined;
  readonly clock: Clock;
  /** The time for which a node must be up before it regains its preferred leaderships. */
  readonly settings: Pick<Settings, "preferredLeaderMs">;
  /** Reports completed reassignments of a topic to the controller. */
  readonly finish: (topic: string, moves: readonly ReassignmentRequest[]) => Promise<void>;
}

export class ReassignmentReconciler {
  readonly #options: ReassignmentReconcilerOptions;
  /**
   * The time since which each preferred leader has been available. Tracked only for nodes that should regain a
   * leadership.
   */
  readonly #availableSinceMs = new Map<NodeId, number>();
  #cancel: Cancel = () => {};

  constructor(options: ReassignmentReconcilerOptions) {
    this.#options = options;
  }

  start(): void {
    this.#cancel = this.#options.clock.after(LIMITS.membershipCheckMs, () => {
      this.#transferToPreferred();
      this.#reportCompleted();
      this.start();
    });
  }

  stop(): void {
    this.#cancel();
  }

  /**
   * Transfers a limited number of partitions to their preferred leaders, if those have been available for long enough.
   */
  #transferToPreferred(): void {
    let remaining: number = LIMITS.leaderTransfersConcurrentMax;
    const stable = new Map<NodeId, boolean>();
    for (const topic of this.#options.topics.values()) {
      for (const replica of topic.replicas) {
        const preferred = preferredOf(topic, replica);
        if (remaining === 0 || preferred === null) continue;
        if (!stable.has(preferred)) stable.set(preferred, this.#isStable(preferred));
        if (stable.get(preferred) === true && replica.transferLeadershipTo(preferred)) remaining -= 1;
      }
    }
  }

  #reportCompleted(): void {
    for (const { entry: { name, assignment, moves }, replicas } of this.#options.topics.values()) {
      const finished = [...moves].flatMap(([partition, before]): ReassignmentRequest[] => {
        const nodes = assignment![partition]!;
        return before !== null && isComplete(replicas[partition]!, nodes) ? [[partition, nodes]] : [];
      });
      // If the report is lost, the next round sends it again.
      if (finished.length > 0) this.#options.finish(name, finished).catch(() => {});
    }
  }

  #isStable(node: NodeId): boolean {
    const { view, clock, settings: { preferredLeaderMs } } = this.#options;
    const nowMs = clock.monotonicMs();
    if (view?.isEligibleLeader(node) !== true) this.#availableSinceMs.delete(node);
    else if (!this.#availableSinceMs.has(node)) this.#availableSinceMs.set(node, nowMs);
    return nowMs - (this.#availableSinceMs.get(node) ?? nowMs) >= preferredLeaderMs;
  }

  /** Immediately transfers a partition to its preferred leader. Fails with `not_leader` unless this node leads it. */
  async electPreferred(topic: Topic, partition: PartitionId): Promise<PreferredElection> {
    const replica = replicaOf(topic, partition);
    assertLeads(replica);
    const preferred = preferredOf(topic, replica);
    if (preferred === null) return "leads_already";
    const { view, clock } = this.#options;
    if (view?.isEligibleLeader(preferred) !== true || !replica.transferLeadershipTo(preferred)) return "not_available";
    return await waitForLeader(preferred, replica, clock) ? "elected" : "not_available";
  }
}

/** Whether this replica is the leader and its committed voter set is exactly `nodes`. */
function isComplete({ isLeader, leader, members }: Replica, nodes: readonly NodeId[]): boolean {
  if (!isLeader || members?.isCommitted === false) return false;
  const voters = members?.voters.map(({ node }) => node) ?? [leader];
  return voters.length === nodes.length && nodes.every((node) => voters.includes(node));
}

/** Returns the preferred leader if this node leads the partition in its place, otherwise null. */
function preferredOf({ entry }: Topic, { partition, isLeader, leader }: Replica): NodeId | null {
  const preferred = entry.assignment?.[partition]?.[0] ?? leader;
  return isLeader && preferred !== leader ? preferred : null;
}

/** Resolves to true if `node` becomes the leader within two election timeouts. */
function waitForLeader(node: NodeId, replica: Replica, clock: Clock): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (isElected: boolean): void => {
      cancel();
      replica.onRole.delete(check);
      resolve(isElected);
    };
    const check = (): void => {
      if (replica.leader === node) end(true);
    };
    const cancel = clock.after(2 * LIMITS.raftElectionMs, () => end(false));
    replica.onRole.add(check);
    check();
  });
}
