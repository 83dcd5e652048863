/** Computes a queue's depth from its lease counters and the high watermarks of its topics. */
import type { Offset } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { GroupLag } from "../groups_api.ts";
import { groupError } from "../types.ts";
import { countDeadLetters } from "./dead_letter_count.ts";
import { deadLetterTopic } from "./dead_letters.ts";
import type { GroupLeases } from "./group_leases.ts";
import type { QueueStatus, TopicDepth } from "./leases_api.ts";
import type { QueueHandle, Target } from "./queue_context.ts";

/** The topics that the queue consumes, without its dead-letter topics. */
export function sourceTopics({ group }: QueueHandle): readonly string[] {
  if (group === undefined) return [];
  const { leases, offsets } = group;
  const configured = leases.queue?.settings?.topics;
  if (configured !== undefined) return configured;
  const partitions = offsets.partitions().filter((each) => leases.partitionOf(each)?.redrive === undefined);
  return [...new Set(partitions.map(({ topic }) => topic))].sort();
}

/** The first dead letter that was neither redriven, purged nor deleted. `letters` is the dead-letter partition. */
export function firstDeadLetter(leases: GroupLeases | undefined, letters: Target): Offset {
  return Math.max(letters.log.startOffset, leases?.partitionOf(letters)?.redrive?.end ?? 0);
}

/** Also counts and logs the unfinished records that retention has deleted. Returns null unless the group is a queue. */
export async function readStatus(queue: QueueHandle): Promise<QueueStatus | null> {
  const { groupId } = queue;
  const sources = sourceTopics(queue);
  const letters = sources.flatMap((source) => queue.replicas([deadLetterTopic(source, groupId)]).slice(0, 1));
  const targets = await queue.targets([...new Set([...queue.replicas(sources), ...letters])]);
  if (queue.group?.validateLeaseRequest() === null) {
    await queue.submit((leases, requestId, now) => {
      for (const target of targets) queue.expireBelowStart(leases, target, now);
      leases.commitIfChanged(requestId, now);
      // The depth is still useful if the coordinator cannot write. The next write includes the change.
    }).catch(() => {});
  }
  // An unloaded coordinator has no groups, which must not be reported as a queue that no worker has polled.
  if (queue.machine.isUnloaded) throw groupError("not_coordinator", groupId);
  const { group } = queue;
  if (group?.isQueue !== true) return null;
  const { leases } = group;
  const byTopic = Map.groupBy(targets, ({ topic }) => topic);
  const lettersOf = (topic: string): Target | undefined => byTopic.get(deadLetterTopic(topic, groupId))?.[0];
  const measured = sources.map((topic) => measure(queue, leases, topic, byTopic.get(topic) ?? [], lettersOf(topic)));
  const problem = problemOf(queue, leases, targets);
  const { settings: stored = null, owner = null, isPaused = false } = leases.queue ?? {};
  const settings = stored?.push === undefined ? stored : { ...stored, push: { ...stored.push, secrets: [] } };
  const ages = await queue.options.leaderLagsMs(measured.flatMap(({ oldest }) => oldest));
  const letterCounts = await Promise.all(measured.map(async ({ depth: { topic, deadLettersFrom = 0 } }) => {
    const target = lettersOf(topic);
    return target ? await countDeadLetters(leases, target, deadLettersFrom, target.log.visibleLastStableOffset) : 0;
  }));
  const topics = measured.map(({ depth, oldest }, at): TopicDepth => {
    const known = ages.splice(0, oldest.length).filter((age) => age !== null);
    const oldestReadyMs = known.length === 0 && oldest.length > 0 ? null : known.reduce((a, b) => Math.max(a, b), 0);
    return { ...depth, dead: depth.dead + letterCounts[at]!, oldestReadyMs };
  });
  const name = owner === null || owner.kind === "anonymous" ? null : owner.name;
  return { groupId, settings, owner: name, isPaused, topics, deliveries: { ...leases.deliveries }, problem };
}

/** `oldest` has the lowest ready offset of each partition. `dead` omits the records in the dead-letter topic. */
function measure(
  { groupId, now }: QueueHandle,
  leases: GroupLeases,
  topic: string,
  partitions: readonly Target[],
  letters: Target | undefined,
): { readonly depth: Omit<TopicDepth, "oldestReadyMs">; readonly oldest: readonly GroupLag[] } {
  const depth = { topic, ready: 0, inFlight: 0, delayed: 0, dead: 0, expired: 0 };
  const oldest: GroupLag[] = [];
  const isRedriven = letters !== undefined && leases.partitionOf(letters)?.redrive !== undefined;
  for (const target of isRedriven ? [...partitions, letters] : partitions) {
    const { log, partition } = target;
    const leased = leases.partitionOf(target);
    const next = Math.max(leases.nextOffset(target), log.startOffset);
    const end = Math.min(log.visibleLastStableOffset, leased?.redrive?.end ?? Infinity);
    const { held = 0, delayed = 0, ready = 0, blocked = 0, dead = 0, parked = 0 } = leased?.counts(now) ?? {};
    depth.ready += ready + blocked + Math.max(0, end - next);
    depth.inFlight += held;
    depth.delayed += delayed;
    depth.dead += dead + parked;
    depth.expired += leased?.expired ?? 0;
    const offset = leased?.lowest("ready", 1, now)[0]?.offsets[0] ?? next;
    if (offset >= end) continue;
    oldest.push({ groupId, topic: target.topic, partition, offset, end, lag: end - offset, advancedMs: 0 });
  }
  if (letters === undefined) return { depth, oldest };
  return { depth: { ...depth, deadLettersFrom: firstDeadLetter(leases, letters) }, oldest };
}

function problemOf(queue: QueueHandle, leases: GroupLeases, targets: readonly Target[]): string | null {
  const problems = [...leases.problems.values()];
  if (leases.hasSettings && problems.length === 0) {
    const error = queue.asOwner().authorizer.authenticationError();
    if (error !== null) problems.push(`The owner is invalid: ${error.message}. Store the settings again`);
  }
  const waiting = leases.waitingRecords(queue.now);
  if (waiting >= LIMITS.queueWaitingRecordsMax) {
    problems.push(
      `${waiting} jobs are waiting for a retry or for their key, and the limit is ${LIMITS.queueWaitingRecordsMax}. ` +
        "No new jobs are read until some of them finish",
    );
  }
  const { leasedRecords } = queue.machine.totals.queues;
  if (leasedRecords.available(leases.chargedTo) === 0) {
    problems.push(leasedRecords.error(leases.chargedTo, "No new jobs are read until some of them finish").message);
  }
  const failure = targets.find(({ log }) => log.failure !== null)?.log.failure;
  if (failure != null) problems.push(`${failure.message}, so the depth may be too low`);
  return problems.length === 0 ? null : problems.join(". ");
}
