/** Brings the partitions that this node leads to where the metadata want them. Each leader does it for its own partitions. */
import type { NodeId, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import type { ClusterView } from "../cluster/cluster_view.ts";
import { assertLeads } from "../cluster/offline_replica.ts";
import type { Replica } from "../cluster/replica.ts";
import type { WantedMove } from "../metadata/topic_table.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import { replicaOf, type Topic } from "./topic_registry.ts";
import type { PreferredElection } from "../metadata/cluster_status.ts";

export interface ReassignmentReconcilerOptions {
  readonly topics: { values(): Iterable<Topic> };
  /** Undefined: this node is alone. */
  readonly view: Pick<ClusterView, "isStaying"> | undefined;
  readonly clock: Clock;
  /** How long a node must have been there before it gets back what it should lead. */
  readonly settings: Pick<Settings, "preferredLeaderMs">;
  /** Tells the controller that partitions of a topic have come to where they belong. */
  readonly finish: (topic: string, moves: readonly WantedMove[]) => Promise<void>;
}

export class ReassignmentReconciler {
  readonly #options: ReassignmentReconcilerOptions;
  /** Since when each node has been there, as far as somebody wants to know. */
  readonly #thereSinceMs = new Map<NodeId, number>();
  #cancel: Cancel = () => {};

  constructor(options: ReassignmentReconcilerOptions) {
    this.#options = options;
  }

  start(): void {
    this.#cancel = this.#options.clock.after(LIMITS.membershipCheckMs, () => {
      this.#handBack();
      this.#finishMoves();
      this.start();
    });
  }

  stop(): void {
    this.#cancel();
  }

  /** Hands some partitions to their preferred leaders, if these have been there for a while. */
  #handBack(): void {
    let left: number = LIMITS.leaderTransfersConcurrentMax;
    const steady = new Map<NodeId, boolean>();
    for (const topic of this.#options.topics.values()) {
      for (const replica of topic.replicas) {
        const preferred = preferredOf(topic, replica);
        if (left === 0 || preferred === null) continue;
        if (!steady.has(preferred)) steady.set(preferred, this.#isSteady(preferred));
        if (steady.get(preferred) === true && replica.handOverTo(preferred)) left -= 1;
      }
    }
  }

  #finishMoves(): void {
    for (const { entry: { name, assignment, moves }, replicas } of this.#options.topics.values()) {
      const finished = [...moves].flatMap(([partition, before]): WantedMove[] => {
        const nodes = assignment![partition]!;
        return before !== null && isComplete(replicas[partition]!, nodes) ? [[partition, nodes]] : [];
      });
      // A lost message is sent again.
      if (finished.length > 0) this.#options.finish(name, finished).catch(() => {});
    }
  }

  #isSteady(node: NodeId): boolean {
    const { view, clock, settings: { preferredLeaderMs } } = this.#options;
    const nowMs = clock.monotonicMs();
    if (view?.isStaying(node) !== true) this.#thereSinceMs.delete(node);
    else if (!this.#thereSinceMs.has(node)) this.#thereSinceMs.set(node, nowMs);
    return nowMs - (this.#thereSinceMs.get(node) ?? nowMs) >= preferredLeaderMs;
  }

  /** Does it now, for one partition that this node leads. `not_leader`. */
  async electPreferred(topic: Topic, partition: PartitionId): Promise<PreferredElection> {
    const replica = replicaOf(topic, partition);
    assertLeads(replica);
    const preferred = preferredOf(topic, replica);
    if (preferred === null) return "leads_already";
    const { view, clock } = this.#options;
    if (view?.isStaying(preferred) !== true || !replica.handOverTo(preferred)) return "not_available";
    return await isLedBy(preferred, replica, clock) ? "elected" : "not_available";
  }
}

/** Whether these nodes, and no others, vote on what is committed, as the partition's leader knows it. */
function isComplete({ isLeader, leader, members }: Replica, nodes: readonly NodeId[]): boolean {
  if (!isLeader || members?.isCommitted === false) return false;
  const voters = members?.voters.map(({ node }) => node) ?? [leader];
  return voters.length === nodes.length && nodes.every((node) => voters.includes(node));
}

/** The node that should lead a partition that this one leads; null: it is this one, or this one does not lead. */
function preferredOf({ entry }: Topic, { partition, isLeader, leader }: Replica): NodeId | null {
  const preferred = entry.assignment?.[partition]?.[0] ?? leader;
  return isLeader && preferred !== leader ? preferred : null;
}

/** Whether the node leads the partition before an election would have to be over. */
function isLedBy(node: NodeId, replica: Replica, clock: Clock): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (isLed: boolean): void => {
      cancel();
      replica.onRole.delete(look);
      resolve(isLed);
    };
    const look = (): void => {
      if (replica.leader === node) end(true);
    };
    const cancel = clock.after(2 * LIMITS.raftElectionMs, () => end(false));
    replica.onRole.add(look);
    look();
  });
}
