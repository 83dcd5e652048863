/**
 * Implements `LeasesApi`: reads records from the topics, leases them through the group's state machine, and long-polls
 * if there are none. Reads are serialized per group so that two requests never read the same records, but their log
 * writes can overlap.
 */
import { asSentinelError, SentinelError } from "../../../base/errors.ts";
import type { Offset } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { Replica } from "../../../cluster/replica.ts";
import type { Clock } from "../../../platform/clock.ts";
import type { Compression } from "../../../platform/compression.ts";
import type { Random } from "../../../platform/random.ts";
import type { StoredRecord } from "../../../records/record.ts";
import { leaderLogs, type ReadableLog, watchLeaderLogs } from "../../runtime/partition_client.ts";
import type { ClassicGroup } from "../classic_group.ts";
import type { GroupCoordinator } from "../group_coordinator.ts";
import type { GroupStateMachine } from "../group_state_machine.ts";
import { groupError, type TopicPartition } from "../types.ts";
import type { TopicRegistry } from "../../../partitions/topic_registry.ts";
import type { BrokerCounters } from "../../../partitions/types.ts";
import { DeadLetters, type DeadLettersOptions, isRejectedRecord } from "./dead_letters.ts";
import type { ChangeOutcome, Granted, ReadOffer } from "./group_leases.ts";
import type { Offer } from "./leased_partition.ts";
import { formatLeaseToken, type LeaseChange } from "./types.ts";
import type { AcquiredLease, AcquireRequest, LeasesApi, PendingLeases, QuotaOwner } from "./leases_api.ts";
import { readRange } from "./read_range.ts";

export interface LeaseServiceOptions extends DeadLettersOptions {
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly random: Random;
  readonly compression: Compression;
  readonly coordinator: GroupCoordinator;
  readonly counters: BrokerCounters;
  /** Resolves when the group's coordinator is no longer loading. */
  readonly whenLoaded: (groupId: string) => Promise<void>;
  readonly onError: (error: SentinelError) => void;
}

interface Target extends TopicPartition {
  readonly topicId: string;
  readonly isReplicated: boolean;
  readonly log: ReadableLog;
}

interface FetchedOffer extends ReadOffer {
  readonly records: readonly StoredRecord[];
}

/** The remaining record and byte limits of a request. */
interface ReadBudget {
  recordsLeft: number;
  bytesLeft: number;
  /** The response already includes a record on its last attempt. */
  hasLastAttempt: boolean;
}

/** The long poll of one request. */
class LongPoll {
  #wake: (() => void) | null = null;
  #isWoken = false;
  isCancelled = false;

  readonly wake = (): void => {
    this.#isWoken = true;
    this.#wake?.();
  };

  end(): void {
    this.isCancelled = true;
    this.wake();
  }

  /** Waits up to `msMax` for `wake`. Returns immediately if `wake` was called since the previous wait. */
  async waitForWake(clock: Clock, msMax: number): Promise<void> {
    if (!this.#isWoken) {
      const cancel = clock.after(msMax, this.wake);
      await new Promise<void>((resolve) => this.#wake = resolve);
      cancel();
    }
    this.#wake = null;
    this.#isWoken = false;
  }
}

export class LeaseService implements LeasesApi {
  readonly #options: LeaseServiceOptions;
  readonly #deadLetters: DeadLetters;
  /** The tail of each group's queue of serialized reads. */
  readonly #queueTails = new Map<string, Promise<void>>();
  readonly #waits = new Map<string, Set<LongPoll>>();
  /** When a denied dead-letter move was last logged, by topic and group, oldest first. */
  readonly #loggedDenials = new Map<string, number>();
  /** Rotates the partition that a request reads first, so that no partition is starved. */
  #nextFirstPartition = 0;
  #isStopping = false;

  constructor(options: LeaseServiceOptions) {
    this.#options = options;
    this.#deadLetters = new DeadLetters(options);
  }

  acquire(groupId: string, request: AcquireRequest): PendingLeases {
    const wait = new LongPoll();
    return { result: this.#acquire(groupId, request, wait), cancel: () => wait.end() };
  }

  async change(groupId: string, changes: readonly LeaseChange[]): Promise<readonly ChangeOutcome[]> {
    const machine = await this.#ready(groupId);
    // An unknown group has no leases.
    if (machine.get(groupId) === undefined) return changes.map(() => ({ error: "lease_fenced" }));
    let outcomes: readonly ChangeOutcome[] = [];
    await this.#submit(machine, groupId, (group, requestId) => {
      outcomes = group.leases.change(changes, requestId, machine.now);
    });
    this.#wake(groupId);
    return outcomes;
  }

  async retryDeadLetters(groupId: string, topic: string, quotaOwner: QuotaOwner | null = null): Promise<number> {
    await this.#ready(groupId);
    return await this.#serialized(groupId, () => this.#deadLetters.retry(groupId, topic, quotaOwner));
  }

  /** Completes all long polls. Later requests return without waiting. */
  stop(): void {
    this.#isStopping = true;
    for (const waits of this.#waits.values()) for (const wait of waits) wait.end();
  }

  // -- Long polling ---------------------------------------------------------------------------------------------------

  async #acquire(groupId: string, request: AcquireRequest, wait: LongPoll): Promise<readonly AcquiredLease[]> {
    const { clock } = this.#options;
    const machine = await this.#ready(groupId);
    const deadlineMs = clock.monotonicMs() + request.waitMs;
    let replicas: readonly Replica[] = [];
    let unwatch: (() => void) | null = null;
    try {
      while (true) {
        const acquired = await this.#tryAcquire(machine, groupId, request);
        const now = machine.now;
        if (acquired.length > 0 || wait.isCancelled || this.#isStopping || now.monotonicMs >= deadlineMs) {
          return acquired;
        }
        if (unwatch !== null) {
          const next = machine.get(groupId)?.leases.nextChangeMs(request.topics, now) ?? Infinity;
          await wait.waitForWake(clock, Math.max(1, Math.min(deadlineMs, next) - now.monotonicMs));
          if (wait.isCancelled) return [];
          continue;
        }
        // Check once more before sleeping, because records may have arrived before the listeners were registered.
        replicas = this.#replicas(request.topics);
        for (const replica of replicas) replica.onAdvance.add(wait.wake);
        const partitionClient = this.#options.partitionClient();
        const logs = await leaderLogs(partitionClient, replicas);
        unwatch = watchLeaderLogs(partitionClient, logs, deadlineMs - now.monotonicMs, wait.wake);
        machine.unloadListeners.add(wait.wake);
        this.#listen(groupId, wait);
      }
    } finally {
      unwatch?.();
      for (const replica of replicas) replica.onAdvance.delete(wait.wake);
      machine.unloadListeners.delete(wait.wake);
      this.#unlisten(groupId, wait);
    }
  }

  #listen(groupId: string, wait: LongPoll): void {
    const waits = this.#waits.get(groupId);
    if (waits === undefined) this.#waits.set(groupId, new Set([wait]));
    else waits.add(wait);
  }

  #unlisten(groupId: string, wait: LongPoll): void {
    const waits = this.#waits.get(groupId);
    if (waits?.delete(wait) === true && waits.size === 0) this.#waits.delete(groupId);
  }

  #wake(groupId: string): void {
    for (const wait of this.#waits.get(groupId) ?? []) wait.wake();
  }

  // -- Acquiring ------------------------------------------------------------------------------------------------------

  async #tryAcquire(
    machine: GroupStateMachine,
    groupId: string,
    request: AcquireRequest,
  ): Promise<readonly AcquiredLease[]> {
    const { found, granted, stored } = await this.#serialized(groupId, async () => {
      const read = await this.#readOffers(machine, groupId, request);
      if (machine.isUnloaded) throw groupError("not_coordinator", groupId);
      let leases: readonly Granted[] = [];
      const committed = read.length === 0 ? Promise.resolve() : this.#submit(machine, groupId, (group, requestId) => {
        leases = group.leases.grant(read, request, requestId, machine.now);
      });
      // Wrap the promise in an object, so that the next queued request does not wait for this log write.
      return { found: read, granted: leases, stored: committed };
    });
    await stored;
    const acquired = found.flatMap(({ topic, partition, secret, records }, at): AcquiredLease[] => {
      const lease = granted[at] ?? null;
      if (lease === null) return [];
      const token = formatLeaseToken({ topic, partition, secret, generation: lease.generation });
      return [{ token, topic, partition, attempt: lease.attempt, expiresMs: lease.expiresMs, records }];
    });
    const { counters } = this.#options;
    for (const { records } of acquired) counters.recordsConsumed += records.length;
    // Only offset gaps were found, and records may follow them.
    return acquired.length === 0 && found.length > 0 ? await this.#tryAcquire(machine, groupId, request) : acquired;
  }

  async #readOffers(
    machine: GroupStateMachine,
    groupId: string,
    request: AcquireRequest,
  ): Promise<readonly FetchedOffer[]> {
    assertLeasable(machine, groupId);
    const targets = await this.#targets(request.topics);
    this.#assertCapacity(machine, groupId, targets);
    const bytesMax = request.memory?.reserve(request.bytesMax) ?? request.bytesMax;
    const budget: ReadBudget = { recordsLeft: request.recordsMax, bytesLeft: bytesMax, hasLastAttempt: false };
    const found: FetchedOffer[] = [];
    const failures: SentinelError[] = [];
    const first = this.#nextFirstPartition++;
    try {
      for (let at = 0; at < targets.length && budget.recordsLeft > 0 && budget.bytesLeft > 0; at++) {
        const target = targets[(first + at) % targets.length]!;
        try {
          await this.#moveDeadLetters(machine, groupId, target, request);
          const offers = machine.get(groupId)?.leases
            .offers(target.topic, target.partition, request.mode, machine.now);
          if (offers === "conflict") throw modeConflict(groupId, target, request);
          const all = offers ?? [{ kind: "new", from: 0, recordsMax: LIMITS.leasedPartitionRecordsMax }];
          for (const offer of all) {
            const read = await this.#readOffer(target, offer, budget, found.length === 0);
            if (read !== null) found.push(read);
          }
        } catch (thrown) {
          const error = asSentinelError(thrown);
          if (error.code === "inconsistent_group_protocol") throw error;
          failures.push(error);
        }
      }
    } finally {
      request.memory?.release(bytesMax);
    }
    // One corrupt partition must not block the others.
    if (found.length === 0 && failures.length > 0 && failures.length === targets.length) throw failures[0]!;
    return found;
  }

  async #readOffer(
    target: Target,
    offer: Offer,
    budget: ReadBudget,
    minOneRecord: boolean,
  ): Promise<FetchedOffer | null> {
    if (budget.recordsLeft === 0 || budget.bytesLeft <= 0 || offer.kind === "dead") return null;
    if (offer.kind === "again" && offer.isLastAttempt) {
      if (budget.hasLastAttempt) return null;
      budget.hasLastAttempt = true;
    }
    const { log, topic, partition, topicId } = target;
    if (log.failure !== null) throw log.failure;
    const base = { topic, partition, topicId, offer, secret: this.#secret() };
    const wanted = offer.kind === "new" ? null : new Set(offer.offsets);
    const from = offer.kind === "new" ? offer.from : offer.offsets[0]!;
    const to = offer.kind === "new" ? log.visibleHighWatermark : offer.offsets.at(-1)! + 1;
    if (isBehind(target, Math.max(from, to))) return null;
    // The log was truncated, so new records will reuse these offsets.
    if (offer.kind === "new" && from > to) return { ...base, read: { offsets: [], end: to }, records: [] };
    if (from >= to) return null;
    const { records, end } = await readRange(log, this.#options.compression, {
      from,
      to,
      isWanted: (offset) => wanted === null || wanted.has(offset),
      recordsMax: Math.min(budget.recordsLeft, offer.kind === "new" ? offer.recordsMax : Infinity),
      bytesMax: budget.bytesLeft,
      minOneRecord,
    });
    if (records.length === 0 && end === from) return null;
    budget.recordsLeft -= records.length;
    for (const { key, value } of records) budget.bytesLeft -= (key?.length ?? 0) + (value?.length ?? 0);
    return { ...base, read: { offsets: records.map(({ offset }) => offset), end }, records };
  }

  /** Moves records that exhausted their attempts to the dead-letter topic. A failed move is retried later. */
  async #moveDeadLetters(
    machine: GroupStateMachine,
    groupId: string,
    target: Target,
    { mode, caller }: AcquireRequest,
  ): Promise<void> {
    const { compression, onError } = this.#options;
    const { topic, partition, log } = target;
    if (log.failure !== null) return;
    while (true) {
      const offers = machine.get(groupId)?.leases.offers(topic, partition, mode, machine.now) ?? [];
      const dead = offers === "conflict" ? undefined : offers.find((offer) => offer.kind === "dead");
      if (dead?.kind !== "dead" || isBehind(target, dead.offsets.at(-1)! + 1)) return;
      // A denial concerns only this caller, so the leases are not postponed: another worker may move them immediately.
      const denial = this.#deadLetters.authorize(groupId, topic, caller);
      if (denial !== null) return this.#logDenial(groupId, topic, denial);
      const { generation, offsets, attempt } = dead;
      const wanted = new Set(offsets);
      try {
        const { records, end } = await readRange(log, compression, {
          from: offsets[0]!,
          to: offsets.at(-1)! + 1,
          isWanted: (offset) => wanted.has(offset),
          recordsMax: Infinity,
          bytesMax: LIMITS.deadLetterStepBytes,
          minOneRecord: true,
        });
        await this.#deadLetters.move(groupId, target, attempt, records, caller?.quotaOwner ?? null);
        await this.#submit(
          machine,
          groupId,
          (group, requestId) => group.leases.markDeadLettered(target, generation, end, requestId, machine.now),
        );
      } catch (thrown) {
        // The next coordinator moves them again.
        if (machine.isUnloaded) return;
        const error = asSentinelError(thrown);
        onError(error);
        const untilMs = machine.now.monotonicMs + LIMITS.deadLetterRetryMs;
        // An overloaded broker would fail for every other lease too, and log a line for each.
        const affectsAll = error.code === "overloaded";
        for (const offer of affectsAll && offers !== "conflict" ? offers : [dead]) {
          if (offer.kind === "dead") machine.get(groupId)?.leases.postpone(target, offer.generation, untilMs);
        }
        // The partition is blocked until an operator acts, so report it to the worker like a corrupt partition.
        if (mode === "ordered" && isRejectedRecord(error)) throw error;
      }
    }
  }

  /** Logs at most one denial per group and topic every `deadLetterRetryMs`, however often workers poll. */
  #logDenial(groupId: string, topic: string, denial: SentinelError): void {
    const nowMs = this.#options.clock.monotonicMs();
    for (const [key, loggedMs] of this.#loggedDenials) {
      if (nowMs - loggedMs < LIMITS.deadLetterRetryMs) break;
      this.#loggedDenials.delete(key);
    }
    const key = `${topic}/${groupId}`;
    if (this.#loggedDenials.has(key)) return;
    this.#loggedDenials.set(key, nowMs);
    this.#options.onError(denial);
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  /**
   * Returns the group's state machine once it is loaded. A request must use the same instance throughout, because a
   * successor has different state.
   */
  async #ready(groupId: string): Promise<GroupStateMachine> {
    await this.#options.whenLoaded(groupId);
    const machine = this.#options.coordinator.of(groupId);
    if (typeof machine === "string") throw groupError(machine, groupId);
    return machine;
  }

  /** Runs `operation` on the group. Resolves when its changes are committed. */
  async #submit(
    machine: GroupStateMachine,
    groupId: string,
    operation: (group: ClassicGroup, requestId: number) => void,
  ): Promise<void> {
    const { error } = await machine.change(groupId, true, (group, requestId) => {
      const rejection = group.validateLeaseRequest();
      if (rejection === null) operation(group, requestId);
      else group.reject(requestId, rejection);
    });
    if (error === null) return;
    assertLeasable(machine, groupId);
    throw groupError(error, groupId);
  }

  #replicas(names: readonly string[]): readonly Replica[] {
    return [...new Set(names)].flatMap((name) => {
      const topic = this.#options.topics.get(name);
      if (topic === undefined) throw new SentinelError("unknown_topic", `Topic ${name} does not exist`);
      return topic.replicas;
    });
  }

  async #targets(names: readonly string[]): Promise<Target[]> {
    const logs = await leaderLogs(this.#options.partitionClient(), this.#replicas(names));
    return logs.flatMap((log): Target[] => {
      const { topic, partition } = log;
      const entry = this.#options.topics.get(topic)?.entry;
      if (entry === undefined) return [];
      const isReplicated = (entry.assignment?.[partition]?.length ?? 1) > 1;
      return [{ topic, partition, topicId: entry.topicId, isReplicated, log }];
    });
  }

  #assertCapacity(machine: GroupStateMachine, groupId: string, targets: readonly Target[]): void {
    const { totals } = this.#options.coordinator;
    if (totals.leasedRecords >= LIMITS.leasedRecordsMax) {
      const detail = `Too many unacknowledged leased records: ${totals.leasedRecords}, and the limit is`;
      throw new SentinelError("overloaded", `${detail} ${LIMITS.leasedRecordsMax}`);
    }
    const offsets = machine.get(groupId)?.offsets;
    const added = targets.filter(({ topic, partition }) => offsets?.get(topic, partition) == null).length;
    if (added > 0 && totals.committedOffsets + added > LIMITS.committedOffsetsMax) {
      const detail = `Too many committed offsets on this node: ${totals.committedOffsets}, and the limit is`;
      throw new SentinelError("overloaded", `${detail} ${LIMITS.committedOffsetsMax}`);
    }
  }

  #secret(): string {
    const bytes = new Uint8Array(8);
    this.#options.random.fill(bytes);
    return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  }

  /** Runs `work` after all earlier serialized calls for the group have finished. */
  async #serialized<Result>(groupId: string, work: () => Promise<Result>): Promise<Result> {
    const before = this.#queueTails.get(groupId) ?? Promise.resolve();
    const result = before.then(work);
    const settled = result.then(() => {}, () => {});
    this.#queueTails.set(groupId, settled);
    try {
      return await result;
    } finally {
      if (this.#queueTails.get(groupId) === settled) this.#queueTails.delete(groupId);
    }
  }
}

/** Throws if the group cannot serve leases, for example because it has members or its offsets are being reset. */
function assertLeasable(machine: GroupStateMachine, groupId: string): void {
  const group = machine.get(groupId);
  const rejection = group?.validateLeaseRequest() ?? null;
  if (group === undefined || rejection === null) return;
  if (rejection !== "inconsistent_group_protocol") throw groupError(rejection, groupId);
  const { state, members } = group.describe(machine.now);
  const name = JSON.stringify(groupId.slice(0, 100));
  const holders = `${members.length} Kafka protocol member${members.length === 1 ? "" : "s"} (${state})`;
  throw new SentinelError(
    rejection,
    `Group ${name} is in use by ${holders}: stop them, or use another group for leases`,
  );
}

/** Whether a replicated log's high watermark has yet to reach `end`. Such a log never loses committed records. */
function isBehind({ isReplicated, log }: Target, end: Offset): boolean {
  return isReplicated && log.visibleHighWatermark < end;
}

function modeConflict(groupId: string, { topic, partition }: TopicPartition, { mode }: AcquireRequest): SentinelError {
  const other = mode === "ordered" ? "share" : "ordered";
  const name = JSON.stringify(groupId.slice(0, 100));
  const detail = `Group ${name} has leases on ${topic}-${partition} in mode ${other}, not ${mode}`;
  return new SentinelError("inconsistent_group_protocol", `${detail}: wait until they are released, or use that mode`);
}
