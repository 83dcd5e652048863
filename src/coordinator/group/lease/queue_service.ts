/** Implements `QueuesApi`: settings, depth, pausing, and redriving or purging dead letters. */
import { inParallel } from "../../../base/async.ts";
import { asSentinelError, SentinelError } from "../../../base/errors.ts";
import type { Offset, PartitionId } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import { assertNotInternal } from "../../../metadata/internal_topics.ts";
import { ADMIN_IDENTITY, type Identity } from "../../../security/identity.ts";
import type { GroupStateMachine } from "../group_state_machine.ts";
import { countDeadLetters } from "./dead_letter_count.ts";
import { deadLetterTopic } from "./dead_letters.ts";
import { chargedName } from "./group_leases.ts";
import type { LeaseService } from "./lease_service.ts";
import type { DeadLetterPage, DeadLetterQuery, DeadLetterRange, QueuesApi, QueueStatus } from "./leases_api.ts";
import { assertOffsetsFit } from "./poll.ts";
import { type OwnerApi, QueueHandle, type QueueOptions, type Target } from "./queue_context.ts";
import { isStoredQueue } from "./queue_record.ts";
import { MODE_OF_ORDERING, ORDERING_OF_MODE, type QueueSettings } from "./queue_settings.ts";
import { firstDeadLetter, readStatus, sourceTopics } from "./queue_status.ts";
import { readRange } from "./read_range.ts";

/** The topic config that makes retention ask the coordinators. */
const RETAIN_CONFIG = "retention.unfinished.enable";

export class QueueService implements QueuesApi {
  /**
   * Called with a group id after its settings or its paused state may have changed, after it was deleted, and when this
   * node starts or stops coordinating a group that has settings. `configured` returns the new state.
   */
  readonly onChange = new Set<(groupId: string) => void>();
  readonly #options: QueueOptions;
  readonly #leases: LeaseService;
  readonly #configured = new Map<string, QueueHandle>();
  #isSweeping = false;
  #isStopped = false;

  constructor(options: QueueOptions, leases: LeaseService) {
    this.#options = options;
    this.#leases = leases;
  }

  /** Returns the group if this node coordinates it and it has settings. `leases.queue` has its current state. */
  configured(groupId: string): QueueHandle | undefined {
    return this.#configured.get(groupId);
  }

  async configure(groupId: string, settings: QueueSettings, owner: Identity = ADMIN_IDENTITY): Promise<void> {
    const queue = await QueueHandle.open(this.#options, groupId);
    validateSettings(queue, settings, owner);
    if (settings.retainUnfinished) await this.#enableRetention(this.#options.actAs(owner), settings.topics, true);
    const targets = await queue.targets(queue.replicas(settings.topics));
    // The group may have changed in the meantime.
    validateSettings(queue, settings, owner);
    assertOffsetsFit(queue, targets, chargedName(owner));
    const started = new Set(targets.filter((each) => queue.leases?.hasStarted(each)).map(({ topic }) => topic));
    const skipsBacklog = ({ topic }: Target): boolean => settings.start === "latest" && !started.has(topic);
    for (const target of targets) {
      const hasStart = queue.leases?.hasStarted(target) || queue.leases?.isConfiguredFor(target.topic);
      if (target.log.failure !== null && (skipsBacklog(target) || !hasStart)) throw target.log.failure;
    }
    try {
      await queue.commit((leases, now) => {
        for (const target of targets) if (!skipsBacklog(target)) queue.expireBelowStart(leases, target, now);
        leases.updateQueue({ settings, owner });
        leases.problems.delete("retention");
        for (const target of targets) {
          const { failure, startOffset, visibleLastStableOffset } = target.log;
          if (failure === null) {
            leases.keepOffset(target, skipsBacklog(target) ? visibleLastStableOffset : startOffset, now);
          }
        }
      }, chargedName(owner));
    } finally {
      this.onChanged(queue.machine, groupId);
    }
  }

  async status(groupId: string): Promise<QueueStatus | null> {
    const queue = await QueueHandle.open(this.#options, groupId);
    return queue.group?.isQueue === true ? await this.#statusOf(queue) : null;
  }

  async ownStatuses(countMax: number): Promise<readonly QueueStatus[]> {
    const queues = [...this.#options.coordinator.machines()].flatMap((machine) =>
      [...machine.groups()].filter(({ isQueue }) => isQueue)
        .map(({ groupId }) => new QueueHandle(this.#options, machine, groupId))
    ).slice(0, countMax);
    const statuses: (QueueStatus | null)[] = queues.map(() => null);
    await inParallel(queues.length, async (at) => {
      if (!this.#isStopped) statuses[at] = await this.#statusOf(queues[at]!).catch(() => null);
    });
    return statuses.filter((status) => status !== null);
  }

  async setPaused(groupId: string, isPaused: boolean): Promise<void> {
    const queue = await QueueHandle.open(this.#options, groupId);
    queue.mustBeQueue();
    try {
      await queue.commit((leases) => leases.updateQueue({ isPaused }));
    } finally {
      this.onChanged(queue.machine, groupId);
    }
  }

  async deadLetters(groupId: string, { topic, from, recordsMax }: DeadLetterQuery): Promise<DeadLetterPage> {
    const { queue, letters } = await this.#openDeadLetters(groupId, topic);
    const name = deadLetterTopic(topic, groupId);
    if (letters === undefined) return { topic: name, records: [], next: 0, end: 0 };
    const to = letters.log.visibleLastStableOffset;
    const first = Math.min(to, Math.max(from, firstDeadLetter(queue.leases, letters)));
    const limits = { from: first, to, recordsMax, bytesMax: LIMITS.deadLetterStepBytes, minOneRecord: true };
    const { records, end } = await readRange(letters.log, this.#options.compression, limits);
    return { topic: name, records, next: end, end: to };
  }

  async redrive(groupId: string, { topic, upTo = Infinity }: DeadLetterRange): Promise<number> {
    const { queue, letters } = await this.#openDeadLetters(groupId, topic);
    if (letters === undefined) return 0;
    assertNotConsumed(queue, letters);
    const { leases, first, end } = await queue.commit((leases, now) => {
      queue.expireBelowStart(leases, letters, now);
      const first = firstDeadLetter(leases, letters);
      const end = Math.min(upTo + 1, letters.log.visibleLastStableOffset);
      if (end <= first) return { leases, first, end };
      const leased = leases.modify(letters, first);
      const isInProgress = leased.redrive !== undefined && leased.next < leased.redrive.end;
      leased.setRedrive(isInProgress ? leased.next : first, { source: topic, end });
      return { leases, first, end };
    });
    this.#leases.wake(groupId);
    return await countDeadLetters(leases, letters, first, end);
  }

  async purge(groupId: string, { topic, upTo = Infinity }: DeadLetterRange): Promise<number> {
    const { queue, letters } = await this.#openDeadLetters(groupId, topic);
    if (letters === undefined) return 0;
    assertNotConsumed(queue, letters);
    const { next = 0, redrive } = queue.leases?.partitionOf(letters) ?? {};
    const undelivered = (redrive?.end ?? 0) - Math.max(next, letters.log.startOffset);
    if (undelivered > 0) {
      const detail =
        `Cannot purge the dead letters of group ${queue.name}: ${undelivered} redriven jobs have not been ` +
        "delivered yet. Wait until workers have received them";
      throw new SentinelError("group_not_empty", detail);
    }
    const stored = queue.commit((leases, now) => {
      queue.expireBelowStart(leases, letters, now);
      const first = firstDeadLetter(leases, letters);
      const end = Math.max(first, Math.min(upTo + 1, letters.log.visibleLastStableOffset));
      if (end > first) leases.modify(letters, first).setRedrive(end, { source: topic, end });
      let rejected = 0;
      // Records that the dead-letter topic rejected have no offset in it, so only a complete purge includes them.
      for (const leased of upTo === Infinity ? [...leases.all()] : []) {
        const { parked } = leased.counts(now);
        const topicId = this.#options.topics.get(leased.topic)?.entry.topicId;
        if (parked === 0 || topicId === undefined || (leased.redrive?.source ?? leased.topic) !== topic) continue;
        leases.modify({ topic: leased.topic, partition: leased.partition, topicId }).unpark(false);
        rejected += parked;
      }
      return { leases, first, end, rejected };
    });
    this.#leases.timers.schedule(queue);
    const { leases, first, end, rejected } = await stored;
    return rejected + await countDeadLetters(leases, letters, first, end);
  }

  /**
   * Returns, for each partition of a topic, the lowest committed offset of the queues that retain its unfinished
   * records, or null if none does. Covers the given partitions of the offsets topic, and fails unless this node
   * coordinates all of them.
   */
  async retainedOffsets(topic: string, shards: readonly PartitionId[]): Promise<readonly Offset[] | null> {
    const machines = await Promise.all(shards.map((shard) => this.#options.coordinator.confirmedMachine(shard)));
    let floors: Offset[] | null = null;
    for (const machine of machines) {
      if (typeof machine === "string" || machine.isUnloaded) {
        throw new SentinelError("coordinator_unavailable", "A group coordinator is not available on this node");
      }
      for (const { leases, offsets, invalidRecords } of machine.groups()) {
        const settings = leases.queue?.settings;
        const isRetaining = settings?.retainUnfinished === true && settings.topics.includes(topic);
        // The settings or the offsets may be among the records that cannot be decoded.
        const isUnknown = !invalidRecords.isEmpty && (isRetaining || invalidRecords.tombstones.some(isQueueRecord));
        if (!isRetaining && !isUnknown) continue;
        floors = (this.#options.topics.get(topic)?.replicas ?? []).map((_, partition) => {
          const committed = isUnknown ? 0 : Math.max(0, offsets.get(topic, partition)?.offset ?? 0);
          return Math.min(floors?.[partition] ?? Infinity, committed);
        });
      }
    }
    return floors;
  }

  // -- Events ---------------------------------------------------------------------------------------------------------

  onLoaded(machine: GroupStateMachine): void {
    machine.unloadListeners.add(() => {
      this.#leases.timers.onUnloaded(machine);
      for (const queue of [...this.#configured.values()]) {
        if (queue.machine !== machine) continue;
        this.#configured.delete(queue.groupId);
        for (const listener of this.onChange) listener(queue.groupId);
      }
    });
    for (const { groupId, isQueue } of [...machine.groups()]) if (isQueue) this.onChanged(machine, groupId);
  }

  /** Updates the background work of a group after it was loaded, configured, paused, resumed or deleted. */
  onChanged(machine: GroupStateMachine, groupId: string): void {
    if (machine.isUnloaded) return;
    const queue = this.#configured.get(groupId) ?? new QueueHandle(this.#options, machine, groupId);
    if (queue.leases?.hasSettings === true) this.#configured.set(groupId, queue);
    else this.#configured.delete(groupId);
    this.#leases.timers.retryNow(queue);
    this.#leases.wake(groupId);
    void this.#maintainRetention(queue);
    for (const listener of this.onChange) listener(groupId);
  }

  onTopicChanged(name: string): void {
    for (const queue of this.#configured.values()) {
      const settings = queue.leases?.queue?.settings;
      if (settings?.retainUnfinished && settings.topics.includes(name)) void this.#maintainRetention(queue);
    }
  }

  /** Notices records that retention deleted from queues that no worker polls, and retries failed config changes. */
  async sweep(): Promise<void> {
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    for (const queue of [...this.#configured.values()]) await this.#maintainRetention(queue);
    await this.ownStatuses(Infinity);
    this.#isSweeping = false;
  }

  stop(): void {
    this.#isStopped = true;
  }

  // -- Internals ------------------------------------------------------------------------------------------------------

  async #statusOf(queue: QueueHandle): Promise<QueueStatus | null> {
    const status = await readStatus(queue);
    this.#leases.timers.schedule(queue);
    return status;
  }

  /** `letters` is undefined if no record of the topic has been dead-lettered. */
  async #openDeadLetters(
    groupId: string,
    topic: string,
  ): Promise<{ readonly queue: QueueHandle; readonly letters: Target | undefined }> {
    assertNotInternal(topic);
    const queue = await QueueHandle.open(this.#options, groupId);
    // A caller whose nack was acknowledged expects to find that dead letter.
    await this.#leases.timers.whenMoved(queue);
    const [letters] = await queue.targets(queue.replicas([deadLetterTopic(topic, groupId)]).slice(0, 1));
    if (letters?.log.failure != null) throw letters.log.failure;
    if (queue.group === undefined) queue.mustBeQueue();
    if (letters === undefined && !sourceTopics(queue).includes(topic)) {
      throw new SentinelError("unknown_topic", `Group ${queue.name} does not consume topic ${topic}`);
    }
    return { queue, letters };
  }

  /** Sets the topic config on the topics that exist. Only `overwrites` replaces an explicit `false`. */
  async #enableRetention(owner: OwnerApi, names: readonly string[], overwrites: boolean): Promise<void> {
    for (const name of names) {
      const config = this.#options.topics.get(name)?.entry.config;
      if (config === undefined || config[RETAIN_CONFIG]?.toLowerCase() === "true") continue;
      if (config[RETAIN_CONFIG] !== undefined && !overwrites) {
        throw new SentinelError("invalid_config", `Topic ${name} has ${RETAIN_CONFIG}=false`);
      }
      await owner.alterTopic(name, { config: { [RETAIN_CONFIG]: "true" } });
    }
  }

  /** Covers topics that are created, or whose configs are replaced, after the settings were stored. */
  async #maintainRetention(queue: QueueHandle): Promise<void> {
    const { leases } = queue;
    const settings = leases?.queue?.settings;
    if (this.#isStopped || leases === undefined || settings?.retainUnfinished !== true) return;
    try {
      await this.#enableRetention(queue.asOwner(), settings.topics, false);
      leases.problems.delete("retention");
    } catch (thrown) {
      leases.problems.set("retention", `Cannot retain unfinished jobs: ${asSentinelError(thrown).message}`);
    }
  }
}

function isQueueRecord({ type }: { readonly type: string }): boolean {
  return type === "queue";
}

/** A group that reads its dead-letter topic as an ordinary topic cannot also keep a redrive position in it. */
function assertNotConsumed(queue: QueueHandle, letters: Target): void {
  const leased = queue.leases?.partitionOf(letters);
  if (leased === undefined || leased.redrive !== undefined || leased.unfinished === 0) return;
  const detail = `Group ${queue.name} has unfinished leases on ${letters.topic} itself: acknowledge them first`;
  throw new SentinelError("group_not_empty", detail);
}

function validateSettings(queue: QueueHandle, settings: QueueSettings, owner: Identity): void {
  queue.assertLeasable();
  if (!isStoredQueue({ settings, owner, isPaused: false, isOrdered: false })) {
    throw new SentinelError("invalid_parameter", "The queue settings have an invalid field");
  }
  for (const topic of settings.topics) {
    assertNotInternal(topic);
    const name = deadLetterTopic(topic, queue.groupId);
    if (!settings.topics.includes(name)) continue;
    throw new SentinelError("invalid_parameter", `Topic ${name} is this group's dead-letter topic: redrive it instead`);
  }
  const { leases } = queue;
  for (const { mode, unfinished, topic } of leases?.all() ?? []) {
    if (unfinished === 0 || mode === MODE_OF_ORDERING[settings.ordering]) continue;
    const detail = `Cannot change the ordering of group ${queue.name} from ${ORDERING_OF_MODE[mode]} to ` +
      `${settings.ordering}: it has ${unfinished} unfinished jobs in ${topic}. Let them finish, or reset the offsets`;
    throw new SentinelError("inconsistent_group_protocol", detail);
  }
  const share = queue.machine.totals.queues.settings;
  const name = chargedName(owner);
  const isCharged = leases?.hasSettings === true && leases.chargedTo === name;
  if (!isCharged && share.available(name) === 0) throw share.error(name, "Delete unused groups");
}
