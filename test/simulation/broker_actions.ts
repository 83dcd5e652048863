/** Operations that the native protocol lacks, called directly on the broker: If-Match appends and DeleteRecords. */
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { type ClientActor, isDefiniteFailure } from "./client_actor.ts";
import type { PartitionModel } from "./model.ts";
import { recordAck, recordError } from "./outcomes.ts";

export const HALTED = Symbol("process halted");

/** Returns the result of a call into a simulated process, or `HALTED` if the process dies first. */
export async function unlessHalted<Result>(
  work: Promise<Result>,
  halted: Promise<void>,
): Promise<Result | typeof HALTED> {
  return await Promise.race([work, halted.then((): typeof HALTED => HALTED)]);
}

export async function trim(actor: ClientActor, partition: PartitionModel, random: SimulatedRandom): Promise<void> {
  const { world } = actor;
  const { running } = world.node;
  if (running === null) return;
  const offset = random.between(partition.logStart, Math.max(partition.logStart, partition.highWatermark));
  partition.trimRequestedMax = Math.max(partition.trimRequestedMax, offset);
  try {
    const { topic } = partition;
    const start = await unlessHalted(
      running.broker.deleteRecordsBefore(topic.name, partition.partition, offset),
      running.process.disk.halted,
    );
    if (start === HALTED) return;
    if (start < offset) world.violate("I26", `${partition.name} was trimmed to ${offset} but starts at ${start}`);
    world.probes.sometimes("a trim advanced the log start offset", start > partition.logStart);
    partition.logStart = Math.max(partition.logStart, start);
  } catch (thrown) {
    recordError(world, thrown);
  }
}

export async function appendIfMatch(
  actor: ClientActor,
  partition: PartitionModel,
  random: SimulatedRandom,
): Promise<void> {
  const { world } = actor;
  const { running } = world.node;
  if (running === null) return;
  const { topic } = partition;
  const end = running.broker.ownPartitions(topic.name)[partition.partition]?.end ?? 0;
  const expectedOffset = random.chance(2, 3) ? end : random.below(end + 3);
  // The call bypasses the client's connection, so it is not ordered with the requests on that connection.
  const { sent, record } = world.model.newRecord(
    random,
    {
      topicName: topic.name,
      partition: partition.partition,
      session: `if-match ${world.model.records.size}`,
      order: actor.nextOrder(),
    },
    {
      nowMs: actor.clock.nowMs(),
      bytesMean: world.configuration.recordBytesMean,
      isCompacted: topic.isCompacted,
    },
  );
  const isDurable = topic.durability === "fsync";
  const { powerLosses } = world.node;
  try {
    const outcomes = await unlessHalted(
      running.broker.produceRecords(topic.name, [{ record, partition: partition.partition }], {
        acks: "all",
        expectedOffset,
      }),
      running.process.disk.halted,
    );
    if (outcomes === HALTED) return;
    const outcome = outcomes[0]!;
    if (!outcome.ok) throw outcome.error;
    if (outcome.ack.first !== expectedOffset) {
      world.violate("I15", `${partition.name}: If-Match ${expectedOffset} was appended at ${outcome.ack.first}`);
    }
    world.probes.sometimes("an If-Match append succeeded");
    recordAck(world, partition, [sent], {
      ...outcome.ack,
      isDurable: isDurable && topic.durability === "fsync",
      powerLosses,
    });
  } catch (thrown) {
    if (isDefiniteFailure(thrown, 1)) sent.outcome = "rejected";
    world.probes.sometimes(
      "an If-Match append was rejected",
      thrown instanceof SentinelError && thrown.code === "offset_mismatch",
    );
    recordError(world, thrown);
  }
}
