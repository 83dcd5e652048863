/** Updates the model and the probes with the outcome of a request. Shared by all actors. */
import { SentinelError } from "../../src/base/errors.ts";
import type { PartitionModel, SentRecord } from "./model.ts";
import type { World } from "./world.ts";

/** Records an acknowledgement whose offsets start at `ack.first`. */
export function recordAck(
  world: World,
  partition: PartitionModel,
  records: readonly SentRecord[],
  ack: {
    readonly partition: number;
    readonly first: number;
    readonly count: number;
    readonly isDurable: boolean;
    readonly powerLosses: number;
  },
): void {
  world.probes.sometimes("a record was acknowledged");
  if (ack.count !== records.length || ack.partition !== partition.partition) {
    world.violate(
      "I49",
      `${partition.name}: sent ${records.length} records, but partition ${ack.partition} acknowledged ${ack.count}`,
    );
  }
  for (const record of records) record.outcome = "acked";
  // A non-durable acknowledgement that was in flight during a power loss no longer guarantees anything.
  if (!ack.isDurable && world.node.powerLosses !== ack.powerLosses) return;
  world.observe({ kind: "acknowledged", partition, first: ack.first, records, isDurable: ack.isDurable });
}

/** Records an error that a client received. An internal error is always a bug, regardless of disk faults. */
export function recordError(world: World, thrown: unknown): void {
  const { probes } = world;
  if (thrown instanceof SentinelError) {
    if (thrown.code === "internal") world.violate("I48", `internal error: ${thrown.message}`);
    probes.sometimes("a request failed on a full disk", thrown.message.includes("no space"));
    probes.sometimes("file descriptors ran out", thrown.message.includes("too many open files"));
  } else {
    probes.sometimes("a connection was lost with requests in flight");
  }
}
