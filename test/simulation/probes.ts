/**
 * Coverage probes. Each `sometimes()` condition must occur in at least one run of a batch. A probe that never fires
 * means that the simulation does not exercise that case.
 */
export const PROBES = [
  "a record was acknowledged",
  "a produce request had an unknown outcome",
  "a segment was rolled",
  "recovery truncated a tail",
  "a power loss occurred with pending disk changes",
  "a power loss occurred with unsynced records",
  "a startup followed a clean shutdown",
  "a startup followed a kill",
  "a startup followed a power loss",
  "the broker crashed during startup",
  "a power loss occurred with a journal",
  "a power loss occurred after the journal wrapped around",
  "a sync failed",
  "a write failed",
  "a read failed",
  "a request failed on a full disk",
  "file descriptors ran out",
  "a network link was blocked",
  "a connection was lost with requests in flight",
  "a connection reached its in-flight request limit",
  "a long poll returned records",
  "an If-Match append succeeded",
  "an If-Match append was rejected",
  "an idempotent producer sent a batch",
  "a retried batch was acknowledged",
  "an idempotency key's response was replayed",
  "a request with an idempotency key completed on retry",
  "a trim advanced the log start offset",
  "retention advanced the log start offset",
  "compaction removed records",
  "a lookup found a record",
  "a lookup found nothing",
  "a lookup failed with key_index_behind",
  "a key index was rebuilt",
  "an LSM topic was created",
  "a topic was recreated",
  "a topic config was changed",
  "partitions were added",
  "a corrupt log was reported",
  "an index was corrupted",
  "a sector reverted to stale contents",
  "the scrubber found corruption",
  "the scrubber repaired an index",
  "a group committed",
  "a group's commit was fenced",
  "a group shared its partitions",
  "a worker acknowledged records",
  "a late acknowledgement was rejected",
  "a lease was redelivered",
  "a recovery was interrupted and repeated",
] as const;

export type Probe = typeof PROBES[number];

export class Probes<Name extends string> {
  readonly fired = new Map<Name, number>();
  readonly #all: readonly Name[];

  constructor(all: readonly Name[]) {
    this.#all = all;
  }

  sometimes(probe: Name, isTrue = true): void {
    if (isTrue) this.fired.set(probe, (this.fired.get(probe) ?? 0) + 1);
  }

  add(fired: Iterable<readonly [Name, number]>): void {
    for (const [probe, count] of fired) this.fired.set(probe, (this.fired.get(probe) ?? 0) + count);
  }

  get silent(): Name[] {
    return this.#all.filter((probe) => !this.fired.has(probe));
  }
}
