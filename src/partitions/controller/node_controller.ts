/**
 * Looks after the cluster's nodes. Each node notes whom it hears. The controller gives replicas to nodes that have come, and
 * takes them from those that leave. It goes by the metadata alone, so the next controller goes on where this one ends.
 */
import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ClusterMember } from "../../cluster/cluster_member.ts";
import type { MetadataLog } from "../../metadata/metadata_log.ts";
import type { WantedMove } from "../../metadata/topic_table.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Topic } from "../topic_registry.ts";
import type { NodeRegistry } from "../../metadata/node_registry.ts";
import type { ClusterStatus, OngoingReassignment } from "../../metadata/cluster_status.ts";
import { balancingReassignments, type Layout, removalFault, requiredReassignments } from "./reassignment_planner.ts";

export interface NodeControllerOptions {
  readonly topics: { values(): Iterable<Topic> };
  readonly nodes: NodeRegistry;
  readonly member: ClusterMember;
  readonly metadata: MetadataLog;
  readonly clock: Clock;
  /** See `PLACEMENT_OPERATIONS.reassign`. */
  readonly reassign: (topic: string, wanted: readonly WantedMove[]) => Promise<void>;
}

export class NodeController {
  readonly #options: NodeControllerOptions;
  /** When each node was last seen to be up, or first seen at all. */
  readonly #seenMs = new Map<NodeId, number>();
  #controllerSeenMs: number;
  #isWorking = false;
  #cancel: Cancel = () => {};

  constructor(options: NodeControllerOptions) {
    this.#options = options;
    this.#controllerSeenMs = options.clock.monotonicMs();
  }

  start(): void {
    const { clock, metadata, member } = this.#options;
    this.look();
    if (metadata.controller === member.node && !this.#isWorking) void this.#work();
    this.#cancel = clock.after(LIMITS.membershipCheckMs, () => this.start());
  }

  stop(): void {
    this.#cancel();
  }

  /** Whom this node hears now. */
  look(): Pick<ClusterStatus, "nodes" | "viewAgeMs"> {
    const { clock, nodes: { ids, leaving }, metadata: { controller }, member: { view } } = this.#options;
    const nowMs = clock.monotonicMs();
    if (controller !== null && view.isUp(controller)) this.#controllerSeenMs = nowMs;
    const nodes = ids.map((id) => {
      const isUp = view.isUp(id);
      if (isUp || !this.#seenMs.has(id)) this.#seenMs.set(id, nowMs);
      return { id, downMs: isUp ? null : Math.round(nowMs - this.#seenMs.get(id)!), isLeaving: leaving.includes(id) };
    });
    return { nodes, viewAgeMs: Math.round(nowMs - this.#controllerSeenMs) };
  }

  /** On the controller: see `PLACEMENT_OPERATIONS.removeNode`. */
  remove(node: NodeId): Promise<void> {
    return this.#options.nodes.leave(node, (staying) => {
      const fault = removalFault(node, { ...this.#layout, staying });
      if (fault !== null) throw new SentinelError("invalid_parameter", `Node ${node} cannot be removed: ${fault}`);
    });
  }

  /** See `PLACEMENT_OPERATIONS.balance`. */
  async balance(isDryRun: boolean): Promise<readonly OngoingReassignment[]> {
    const moves = balancingReassignments(this.#layout);
    if (!isDryRun) await this.#begin(moves);
    return moves;
  }

  get #layout(): Layout {
    const { topics, member } = this.#options;
    return { topics: [...topics.values()], staying: member.nodes, isUp: (node) => member.view.isUp(node) };
  }

  async #work(): Promise<void> {
    const { metadata, nodes } = this.#options;
    this.#isWorking = true;
    try {
      await metadata.whenCurrent();
      await nodes.forget(nodes.leaving.filter((node) => this.#isUnneeded(node)));
      await this.#begin(requiredReassignments(this.#layout));
    } catch (thrown) {
      // A leader has changed, or a topic is gone: the next round sees it.
      if (!(thrown instanceof SentinelError)) throw thrown;
    }
    this.#isWorking = false;
  }

  /** A partition whose goal has changed on its way may have voters that the metadata do not name. So all must have arrived. */
  #isUnneeded(node: NodeId): boolean {
    const { voters, isCommitted } = this.#options.metadata.members!;
    return isCommitted && voters.every((voter) => voter.node !== node) &&
      this.#layout.topics.every(({ entry: { assignment, moves } }) =>
        assignment!.every((nodes, partition) => !nodes.includes(node) && (moves.get(partition) ?? null) === null)
      );
  }

  async #begin(moves: readonly OngoingReassignment[]): Promise<void> {
    for (const [topic, some] of Map.groupBy(moves, (move) => move.topic)) {
      await this.#options.reassign(topic, some.map(({ partition, nodes }) => [partition, nodes]));
    }
  }
}
