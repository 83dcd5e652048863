import { asSentinelError, SentinelError } from "../base/errors.ts";
import { type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { METADATA_TOPIC } from "../cluster/partition_store.ts";
import type { WantedMove } from "../metadata/topic_table.ts";
import type { ControllerClient } from "./forwarding/controller_client.ts";
import type { Forwarder } from "./forwarding/forwarder.ts";
import { mustGet, replicaOf, type TopicRegistry } from "../partitions/topic_registry.ts";
import type { NodeController } from "../partitions/controller/node_controller.ts";
import type {
  ClusterStatus,
  OngoingReassignment,
  PlacementApi,
  PreferredElection,
} from "../metadata/cluster_status.ts";

export interface PlacementOptions {
  readonly topics: TopicRegistry;
  readonly calls: Forwarder;
  readonly changes: ControllerClient;
  /** Null: the broker is alone. */
  readonly nodeKeeper: NodeController | null;
}

/** `PlacementApi` on any node: leaders do what is asked. */
export class Placement implements PlacementApi {
  readonly #options: PlacementOptions;

  constructor(options: PlacementOptions) {
    this.#options = options;
  }

  async electPreferred(topic: string, partition: PartitionId): Promise<PreferredElection> {
    const { topics, calls } = this.#options;
    const leader = () => replicaOf(mustGet(topics, topic), partition).leader;
    if (leader() === null) return "not_available";
    const owner = { of: partitionName(topic, partition), node: leader };
    return await calls.forward(owner, "electPreferred", [topic, partition], { idempotent: true });
  }

  async reassign(topic: string, wanted: readonly WantedMove[]): Promise<void> {
    await this.#options.changes.change("reassign", [topic, wanted], true);
  }

  async removeNode(node: NodeId): Promise<void> {
    const { nodeKeeper, changes } = this.#options;
    if (nodeKeeper === null) {
      throw new SentinelError("invalid_parameter", "This broker stands alone: it has no node to remove");
    }
    await changes.change("removeNode", [node], true);
  }

  async balance(isDryRun: boolean): Promise<readonly OngoingReassignment[]> {
    const { nodeKeeper, changes } = this.#options;
    await changes.refresh();
    return await nodeKeeper?.balance(isDryRun) ?? [];
  }

  async status(): Promise<ClusterStatus> {
    const { nodeKeeper, calls } = this.#options;
    const seen = nodeKeeper?.look() ?? { nodes: [{ id: calls.node, downMs: null, isLeaving: false }], viewAgeMs: 0 };
    const troubles = await Promise.all(
      seen.nodes.filter(({ downMs }) => downMs === null).map(({ id }) =>
        calls.call(id, "ownTroubles", [id], LIMITS.statusRequestMsMax).result.catch((thrown: unknown) => {
          const detail = `the node did not report the state of its replicas: ${asSentinelError(thrown).message}`;
          return [{ topic: METADATA_TOPIC, partition: 0, node: id, detail }];
        })
      ),
    );
    return { ...seen, moves: this.moves(), troubles: troubles.flat() };
  }

  moves(): readonly OngoingReassignment[] {
    return [...this.#options.topics.values()].flatMap(({ entry: { name: topic, assignment, moves } }) =>
      [...moves].flatMap(([partition, before]) =>
        before === null ? [] : [{ topic, partition, nodes: assignment![partition]!, before }]
      )
    );
  }
}
