/**
 * Manages cluster membership. Every node tracks which of its peers are reachable. The controller also chooses the
 * voters of the metadata log, assigns replicas to nodes that have joined, moves replicas off nodes that are leaving,
 * and replaces dead nodes with empty ones at the same address. It keeps no state besides the metadata, so a new
 * controller continues where the previous one stopped.
 */
import { Mutex } from "../../base/async.ts";
import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Settings } from "../../base/settings.ts";
import type { ClusterMember } from "../../cluster/cluster_member.ts";
import type { MetadataLog } from "../../metadata/metadata_log.ts";
import type { ReassignmentRequest } from "../../metadata/topic_table.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Topic } from "../topic_registry.ts";
import type { NodeRegistry } from "../../metadata/node_registry.ts";
import type {
  ClusterStatus,
  OngoingReassignment,
  OngoingRemoval,
  ReplicaProblem,
} from "../../metadata/cluster_status.ts";
import { drainObstacles, replacementObstacle } from "./node_removal.ts";
import {
  balancingReassignments,
  internalRackReassignments,
  type Layout,
  requiredReassignments,
  validateNodeRemoval,
} from "./reassignment_planner.ts";
import { chooseVoters, type VoterCandidate } from "./voter_selection.ts";

export interface NodeControllerOptions {
  readonly topics: { values(): Iterable<Topic> };
  readonly nodes: NodeRegistry;
  readonly member: ClusterMember;
  readonly metadata: MetadataLog;
  readonly clock: Clock;
  readonly settings: Pick<Settings, "autoReplace" | "replaceNodeAfterMs" | "replaceVoterAfterMs" | "featureLevelMax">;
  readonly log?: ((level: "info" | "warn", message: string) => void) | undefined;
  /** See `PLACEMENT_OPERATIONS.reassign`. */
  readonly reassign: (topic: string, wanted: readonly ReassignmentRequest[]) => Promise<void>;
}

export class NodeController {
  readonly #options: NodeControllerOptions;
  /** The time at which each node was last seen up, or first became known if it has never been up. */
  readonly #lastSeenMs = new Map<NodeId, number>();
  /** Keeps a reconciliation round from draining or removing a node whose removal is being cancelled. */
  readonly #mutex = new Mutex();
  #controllerSeenMs: number;
  /** The committed voters of the metadata log at the last check. */
  #voters = "";
  #isReconciling = false;
  #cancel: Cancel = () => {};

  constructor(options: NodeControllerOptions) {
    this.#options = options;
    this.#controllerSeenMs = options.clock.monotonicMs();
  }

  start(): void {
    const { nodes, member } = this.#options;
    nodes.onChange = () => this.resetVoters();
    member.view.onChange.add(this.#raiseFeatureLevel);
    this.#tick();
  }

  stop(): void {
    this.#options.member.view.onChange.delete(this.#raiseFeatureLevel);
    this.#cancel();
  }

  #tick(): void {
    const { clock, metadata, member } = this.#options;
    this.checkLiveness();
    // A rebuild replaces the replica, so the listener is added in every round.
    metadata.replica.onAdvance.add(this.#logVoters);
    this.#logVoters();
    if (metadata.controller === member.node && !this.#isReconciling) void this.#reconcile();
    this.#cancel = clock.after(LIMITS.membershipCheckMs, () => this.#tick());
  }

  /** Does not wait for the next round: if a node of a new cluster died before then, it would hold the level back. */
  readonly #raiseFeatureLevel = (): void => {
    const { nodes, metadata, member, settings } = this.#options;
    if (metadata.controller !== member.node || member.featureLevel >= settings.featureLevelMax) return;
    nodes.raiseFeatureLevel().catch(ignoreExpected);
  };

  /** Discards the target voters, which may be stale. The controller chooses them again once its metadata is current. */
  resetVoters(): void {
    this.#raiseFeatureLevel();
    this.#options.metadata.setMembers([]);
    this.#reconcileVoters().catch(ignoreExpected);
  }

  async #reconcileVoters(): Promise<void> {
    const { metadata, nodes } = this.#options;
    await metadata.whenCurrent();
    const voters = this.#targetVoters();
    metadata.setMembers(voters, nodes.ids.filter((id) => !voters.includes(id)));
  }

  #targetVoters(): readonly NodeId[] {
    const { metadata, member, settings } = this.#options;
    const { length } = member.nodes;
    // An older controller makes every node a voter, and would undo any other choice.
    if (!member.isEnabled("metadataObservers") && length > 2 && length <= LIMITS.votersMax) return member.nodes;
    const candidates = this.checkLiveness().nodes.filter(({ id }) => member.nodes.includes(id)).map((
      { id, downMs },
    ): VoterCandidate => ({
      id,
      state: downMs === null ? "up" : downMs < settings.replaceVoterAfterMs ? "down" : "dead",
      rack: member.rackOf(id),
    }));
    const voters = metadata.members?.voters.map(({ node }) => node) ?? [];
    return chooseVoters({ candidates, voters, controller: member.node });
  }

  readonly #logVoters = (): void => {
    const { metadata: { members }, log } = this.#options;
    if (members?.isCommitted !== true) return;
    const before = this.#voters;
    this.#voters = members.voters.map(({ node }) => node).sort((one, other) => one - other).join(", ");
    if (before === "" || before === this.#voters) return;
    log?.("info", `The voters of the metadata log changed from nodes ${before} to nodes ${this.#voters}`);
  };

  /** Updates and returns the liveness of every node, as seen from this one. */
  checkLiveness(): Pick<ClusterStatus, "nodes" | "viewAgeMs"> {
    const { clock, nodes: { ids, leaving }, metadata: { controller }, member: { view } } = this.#options;
    const nowMs = clock.monotonicMs();
    if (controller !== null && view.isUp(controller)) this.#controllerSeenMs = nowMs;
    const skews = this.#options.member.clusterClock.skews.filter(({ skewMs }) =>
      Math.abs(skewMs) > LIMITS.clockSkewMsMax
    );
    for (const id of this.#lastSeenMs.keys()) if (!ids.includes(id)) this.#lastSeenMs.delete(id);
    const nodes = ids.map((id) => {
      const skew = skews.find(({ node }) => node === id);
      const isUp = view.isUp(id);
      if (isUp || !this.#lastSeenMs.has(id)) this.#lastSeenMs.set(id, nowMs);
      return {
        id,
        downMs: isUp ? null : Math.round(nowMs - this.#lastSeenMs.get(id)!),
        isLeaving: leaving.includes(id),
        ...skew && { clockSkewMs: skew.skewMs },
      };
    });
    return { nodes, viewAgeMs: Math.round(nowMs - this.#controllerSeenMs) };
  }

  /** Runs on the controller. See `PLACEMENT_OPERATIONS.removeNode`. */
  remove(node: NodeId): Promise<void> {
    return this.#options.nodes.leave(node, (staying) => {
      const reason = validateNodeRemoval(node, { ...this.#layout, staying });
      if (reason !== null) {
        throw new SentinelError("invalid_parameter", `Node ${node} cannot be removed: ${reason}`);
      }
    });
  }

  /** Runs on the controller. See `PLACEMENT_OPERATIONS.cancelRemoval`. */
  cancelRemoval(node: NodeId): Promise<void> {
    const { nodes, member } = this.#options;
    return this.#mutex.run(async () => {
      const wasLeaving = nodes.leaving.includes(node);
      await nodes.stay(node);
      if (!wasLeaving) return;
      const undone = this.#layout.topics.flatMap(({ entry: { name: topic, assignment, moves }, replicas }) =>
        [...moves].flatMap(([partition, before]) => {
          const target = assignment![partition]!;
          const isDrain = before?.includes(node) === true && !target.includes(node);
          const canUndo = isDrain && before.every((id) => member.nodes.includes(id)) &&
            replicas[partition]!.leader !== null;
          return canUndo ? [{ topic, partition, nodes: before, before: target }] : [];
        })
      );
      await this.#startReassignments(undone);
    });
  }

  /** Describes the removals in progress. `problems` are the replica problems that the nodes have reported. */
  removals(problems: readonly ReplicaProblem[]): OngoingRemoval[] {
    return this.#options.nodes.leaving.map((node) => ({ node, waitingFor: this.#removalObstacles(node, problems) }));
  }

  /** A node that has taken over the address of a member is not ready until it has that member's replicas and vote. */
  get notReadyReasons(): string[] {
    const { nodes, member } = this.#options;
    if (!nodes.hasAppliedJoin) return ["The metadata log is being copied from the controller"];
    return nodes.replacements.predecessorsOf(member.node).map((id) =>
      nodes.leaving.includes(id)
        ? `This node is replacing node ${id}: ${this.#removalObstacles(id).join(". ") || "that node is being removed"}`
        : `This node is empty and is waiting to replace node ${id}: ${this.#standbyReason(id)}`
    );
  }

  #standbyReason(id: NodeId): string {
    const { nodes, metadata, settings } = this.#options;
    const obstacle = metadata.controller === null
      ? "the metadata log has no live quorum"
      : replacementObstacle(id, { ...this.#layout, staying: nodes.remainingWithout(id) });
    if (obstacle !== null) return obstacle;
    const when = settings.autoReplace
      ? `that node must have been down for ${settings.replaceNodeAfterMs} ms (--replace-node-after-ms)`
      : "automatic replacement is disabled (--auto-replace)";
    return `${when}. Restart with its data directory, or replace it now with: sentinel cluster remove ${id}`;
  }

  /** See `PLACEMENT_OPERATIONS.balance`. */
  async balance(isDryRun: boolean): Promise<readonly OngoingReassignment[]> {
    const moves = balancingReassignments(this.#layout);
    if (!isDryRun) await this.#startReassignments(moves);
    return moves;
  }

  get #layout(): Layout {
    const { topics, member, nodes } = this.#options;
    return {
      topics: [...topics.values()],
      staying: member.nodes,
      isUp: (node) => member.view.isUp(node),
      rackOf: (node) => member.rackOf(node),
      successorOf: (node) => nodes.replacements.successorOf(node),
    };
  }

  get #isReassigning(): boolean {
    return this.#layout.topics.some(({ entry }) => [...entry.moves.values()].some((before) => before !== null));
  }

  async #reconcile(): Promise<void> {
    const { nodes } = this.#options;
    this.#isReconciling = true;
    try {
      await nodes.raiseFeatureLevel();
      await this.#reconcileVoters();
      await nodes.storeAddresses();
      await nodes.racks.store(nodes.ids);
      await this.#mutex.run(async () => {
        await this.#reconcileReplacements();
        await nodes.completeRemovals((node) => this.#removalObstacles(node).length === 0);
        await this.#startReassignments(requiredReassignments(this.#layout));
      });
      await this.#startReassignments(internalRackReassignments(this.#layout));
      await nodes.throttle.expire(() => nodes.leaving.length === 0 && !this.#isReassigning);
    } catch (thrown) {
      ignoreExpected(thrown);
    }
    this.#isReconciling = false;
  }

  /** Starts the replacements that are due, and abandons those whose predecessor has returned. */
  async #reconcileReplacements(): Promise<void> {
    const { nodes, settings } = this.#options;
    await nodes.unlinkMoved();
    const downMsOf = new Map(this.checkLiveness().nodes.map(({ id, downMs }) => [id, downMs]));
    for (const [id, downMs] of downMsOf) {
      const successor = nodes.replacements.successorOf(id);
      if (successor === null || nodes.leaving.includes(successor)) continue;
      const successorDownMs = downMsOf.get(successor) ?? null;
      if (downMs === null && (successorDownMs ?? 0) >= LIMITS.replacementAbandonMs) {
        return await nodes.abandonReplacement(id, successor);
      }
      const isDue = settings.autoReplace && downMs !== null && downMs >= settings.replaceNodeAfterMs;
      if (!isDue || successorDownMs !== null || nodes.leaving.includes(id)) continue;
      // Committing the record proves that the metadata log has a live quorum.
      if (replacementObstacle(id, { ...this.#layout, staying: nodes.remainingWithout(id) }) === null) {
        await this.remove(id);
      }
    }
  }

  /** What must happen before a leaving node can be removed. */
  #removalObstacles(node: NodeId, problems: readonly ReplicaProblem[] = []): string[] {
    const { metadata: { members }, nodes, member: { view } } = this.#options;
    const obstacles = drainObstacles(node, this.#layout, problems);
    const voters = members?.voters.map((voter) => voter.node) ?? [];
    // A dead voter is removed before its successor is added. The quorum is weaker until both have happened.
    const missing = this.#targetVoters().filter((id) =>
      !voters.includes(id) && (voters.includes(node) || view.isUp(id) || id === nodes.replacements.successorOf(node))
    );
    for (const id of missing) {
      obstacles.push(`Node ${id} must become a voter of the metadata log${view.isUp(id) ? "" : ", but it is down"}`);
    }
    if (missing.length === 0 && (members?.isCommitted !== true || voters.includes(node))) {
      obstacles.push("The voters of the metadata log are being changed");
    }
    return obstacles;
  }

  async #startReassignments(moves: readonly OngoingReassignment[]): Promise<void> {
    for (const [topic, topicMoves] of Map.groupBy(moves, (move) => move.topic)) {
      await this.#options.reassign(topic, topicMoves.map(({ partition, nodes }) => [partition, nodes]));
    }
  }
}

/** Ignores errors such as a leader change or a deleted topic. The next round works from the new state. */
function ignoreExpected(thrown: unknown): void {
  if (!(thrown instanceof SentinelError)) throw thrown;
}
