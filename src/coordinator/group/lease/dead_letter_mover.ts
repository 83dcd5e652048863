/**
 * Appends a group's exhausted records to its dead-letter topics, as the group's owner. Each step fences the records'
 * workers durably, appends the dead letters, and then finishes the offsets. A crash can therefore store a dead letter
 * twice, but a record is never both acknowledged and dead-lettered.
 */
import { asSentinelError, SentinelError } from "../../../base/errors.ts";
import { type Offset, partitionName } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { ProducerRecord } from "../../../partitions/types.ts";
import { authorizationError } from "../../../security/authorizer.ts";
import { deadLetterConfig, deadLetterTopic, isRejectedRecord, toDeadLetter } from "./dead_letters.ts";
import type { Lease } from "./lease_table.ts";
import type { LeasedPartition } from "./leased_partition.ts";
import { isBehind, type OwnerApi, type QueueHandle, type Target } from "./queue_context.ts";
import { contentBytes, readRange, withReadCache } from "./read_range.ts";

/** The dead letters of one append. Each lease's offsets below its `end` are then finished. */
interface Step {
  readonly letters: ProducerRecord[];
  readonly sources: { readonly lease: Lease; readonly offset: Offset }[];
  readonly ends: { readonly lease: Lease; readonly end: Offset }[];
}

/** Moves the partition's dead records until there are none. Calls `onProgress` after each step. */
export async function moveDeadLetters(
  queue: QueueHandle,
  leased: LeasedPartition,
  onProgress: () => void,
): Promise<void> {
  const source = leased.redrive?.source ?? leased.topic;
  const name = deadLetterTopic(source, queue.groupId);
  let recordsMax: number = LIMITS.leaseRecordsMax;
  while (leased.counts(queue.now).dead > 0) {
    const owner = queue.asOwner();
    await prepareTopic(queue, owner, source, name);
    const replica = queue.replicas([leased.topic])[leased.partition];
    const [target] = await queue.targets(replica === undefined ? [] : [replica]);
    if (target === undefined) throw new SentinelError("unknown_topic", `Topic ${leased.topic} does not exist`);
    if (target.log.failure !== null) throw target.log.failure;
    if (queue.leases?.partitionOf(leased) !== leased) return;
    const dead = await queue.commit((leases, now) => {
      queue.expireBelowStart(leases, target, now);
      const found = leased.lowest("dead", recordsMax, now);
      for (const lease of found) leases.modify(target).seal(lease);
      return found;
    });
    const step = await readStep(queue, leased, target, dead, recordsMax);
    const rejection = await append(owner, name, step.letters);
    if (queue.leases?.partitionOf(leased) !== leased) return;
    // Find the rejected records by continuing with one at a time.
    if (rejection !== null && step.letters.length > 1) recordsMax = 1;
    else if (rejection !== null) await park(queue, target, name, step.sources[0]!, rejection);
    else {
      await queue.commit((leases) => {
        for (const { lease, end } of step.ends) leases.modify(target).markDeadLettered(lease, end);
        leases.deliveries.deadLettered += step.letters.length;
      });
    }
    onProgress();
  }
}

/** Checks the owner's permissions before any worker is fenced, and creates the dead-letter topic if needed. */
async function prepareTopic(queue: QueueHandle, owner: OwnerApi, source: string, name: string): Promise<void> {
  const { authorizer } = owner;
  const needed = [["read", "group", queue.groupId], ["read", "topic", source], ["write", "topic", name]] as const;
  for (const [operation, resource, resourceName] of needed) {
    if (authorizer.allows(operation, resource, resourceName)) continue;
    throw authorizationError(authorizer, operation, resource, resourceName);
  }
  const { topics } = queue.options;
  if (topics.get(name) !== undefined) return;
  const topic = topics.get(source);
  if (topic === undefined) throw new SentinelError("unknown_topic", `Topic ${source} does not exist`);
  await owner.createTopic(name, { partitions: 1, config: deadLetterConfig(topic) }).catch((thrown: unknown) => {
    if (asSentinelError(thrown).code !== "topic_exists") throw thrown;
  });
}

async function readStep(
  queue: QueueHandle,
  { topic, partition, redrive }: LeasedPartition,
  target: Target,
  dead: readonly Lease[],
  recordsMax: number,
): Promise<Step> {
  const step: Step = { letters: [], sources: [], ends: [] };
  const log = withReadCache(target.log);
  let bytesLeft: number = LIMITS.deadLetterStepBytes;
  for (const lease of dead) {
    if (bytesLeft <= 0 || step.letters.length >= recordsMax) break;
    const { offsets, attempt, isLive, reason = isLive ? "The lease expired" : "The worker rejected the record" } =
      lease;
    const to = offsets.at(-1)! + 1;
    if (isBehind(target, to)) {
      throw new SentinelError("not_leader", `The leader of ${partitionName(topic, partition)} is catching up`);
    }
    const wanted = new Set(offsets);
    const { records, end } = await readRange(log, queue.options.compression, {
      from: offsets[0]!,
      to,
      isWanted: ({ offset }) => wanted.has(offset),
      recordsMax: recordsMax - step.letters.length,
      bytesMax: bytesLeft,
      minOneRecord: true,
    });
    // Retention has just deleted records. The next step counts them as expired.
    if (log.startOffset > offsets[0]!) break;
    const origin = { reason, group: queue.groupId, topic: redrive?.source ?? topic, partition, attempts: attempt };
    for (const record of records) {
      step.letters.push(toDeadLetter(record, { ...origin, offset: record.offset }, redrive !== undefined));
      step.sources.push({ lease, offset: record.offset });
      bytesLeft -= contentBytes(record);
    }
    step.ends.push({ lease, end });
  }
  return step;
}

/** Returns the error if the topic rejects one of the records, and throws any other. */
async function append(
  owner: OwnerApi,
  name: string,
  letters: readonly ProducerRecord[],
): Promise<SentinelError | null> {
  if (letters.length === 0) return null;
  try {
    // The topic's config determines the durability.
    for (const outcome of await owner.produceRecords(name, letters, { acks: "all" })) {
      if (!outcome.ok) throw outcome.error;
    }
    return null;
  } catch (thrown) {
    if (isRejectedRecord(thrown)) return thrown;
    throw thrown;
  }
}

async function park(
  queue: QueueHandle,
  target: Target,
  name: string,
  { lease, offset }: Step["sources"][number],
  rejection: SentinelError,
): Promise<void> {
  const remedy = rejection.code === "too_large" ? "Raise max.message.bytes" : "Set cleanup.policy=delete";
  const detail = `Cannot move offset ${offset} of ${partitionName(target.topic, target.partition)} to dead-letter ` +
    `topic ${name} of group ${queue.name}: ${rejection.message}. ${remedy} on ${name}, or purge the dead letters. ` +
    `Until then the record stays in ${target.topic}, and later records are delivered`;
  await queue.commit((leases, now) => {
    const leased = leases.modify(target);
    // Only the first is logged, because a topic that rejects one record usually rejects many.
    if (leased.counts(now).parked === 0) {
      queue.options.onError(new SentinelError(rejection.code, detail, { cause: rejection }));
      leases.problems.set("rejected", detail);
    }
    leased.park(lease, offset);
  });
}
