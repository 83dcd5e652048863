/**
 * Reports what the coordinators grant and accept to the models. Clients cannot see all of it: responses get lost, and
 * push delivery acknowledges jobs inside the broker. The broker has no hook for this, so `LeaseService` is wrapped.
 */
import { LeaseService } from "../../../../src/coordinator/group/lease/lease_service.ts";
import type { AcquiredLease } from "../../../../src/coordinator/group/lease/leases_api.ts";
import type { PartitionLog } from "../../../../src/storage/partition_log.ts";
import type { ClusterWorld } from "../cluster_world.ts";
import type { HostedReplica } from "../node_host.ts";
import { JOBS_TOPIC, type LogPositions, type QueueModel } from "./queue_model.ts";

export function watchLeases(
  world: ClusterWorld,
  models: readonly QueueModel[],
  onGranted: (model: QueueModel, lease: AcquiredLease) => void,
): void {
  const { acquire, change } = LeaseService.prototype;
  world.atEnd(() => void Object.assign(LeaseService.prototype, { acquire, change }));
  const modelOf = (groupId: string) => models.find(({ group }) => group === groupId)!;
  LeaseService.prototype.acquire = function (groupId, request) {
    const pending = acquire.call(this, groupId, request);
    void world.guard(async () => {
      for (const lease of await pending.result.then(null, () => [])) onGranted(modelOf(groupId), lease);
    });
    return pending;
  };
  LeaseService.prototype.change = function (groupId, changes) {
    const outcomes = change.call(this, groupId, changes);
    void world.guard(async () => {
      const known = outcomes.then(null, () => []);
      const callbacks = changes.map((each) => modelOf(groupId).onChange(each));
      for (const [at, outcome] of (await known).entries()) callbacks[at]!(outcome);
    });
    return outcomes;
  };
}

/** Reads offsets from the hosts' logs. It keeps the logs of dead processes, which may have known more than any other. */
export class LogWatch {
  readonly #world: ClusterWorld;
  readonly #logs = new Map<PartitionLog, HostedReplica["place"]>();

  constructor(world: ClusterWorld) {
    this.#world = world;
  }

  /** Call this often enough to see every process. */
  collect(): void {
    for (const { replicas } of this.#world.hosts) {
      for (const { log, place } of replicas.values()) {
        if (place.topic.startsWith(JOBS_TOPIC)) this.#logs.set(log, place);
      }
    }
  }

  positionsOf({ lettersTopic }: QueueModel): LogPositions {
    this.collect();
    const starts: number[] = [];
    let lettersEnd = 0;
    for (const [log, { topic, partition }] of this.#logs) {
      if (topic === JOBS_TOPIC) starts[partition] = Math.max(starts[partition] ?? 0, log.startOffset);
      if (topic === lettersTopic) lettersEnd = Math.max(lettersEnd, log.committedOffset);
    }
    return { starts, lettersEnd };
  }
}
