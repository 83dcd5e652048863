/**
 * Leases as protocols see them: reads records of the topics, has the group's machine give them out, and waits when there
 * are none. One call of a group reads at a time, so that no two read the same records; they wait for the log together.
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
import type { AcquiredLease, LeasesApi, PendingLeases, QuotaOwner, TakeRequest } from "./leases_api.ts";
import { readRange } from "./read_range.ts";

export interface LeaseServiceOptions extends DeadLettersOptions {
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly random: Random;
  readonly compression: Compression;
  readonly coordinator: GroupCoordinator;
  readonly counters: BrokerCounters;
  /** Resolves when the group's records are read. */
  readonly whenLoaded: (groupId: string) => Promise<void>;
  readonly onError: (error: SentinelError) => void;
}

interface Target extends TopicPartition {
  readonly topicId: string;
  readonly isReplicated: boolean;
  readonly log: ReadableLog;
}

interface Found extends ReadOffer {
  readonly records: readonly StoredRecord[];
}

/** What is left of a call's bounds. */
interface Room {
  recordsLeft: number;
  bytesLeft: number;
  /** A record on its last attempt is in the answer already. */
  hasLastAttempt: boolean;
}

/** A call that may have to wait. */
class Wait {
  #wake: (() => void) | null = null;
  #isWoken = false;
  isEnded = false;

  readonly wake = (): void => {
    this.#isWoken = true;
    this.#wake?.();
  };

  end(): void {
    this.isEnded = true;
    this.wake();
  }

  /** Until something has happened since the last time. */
  async woken(clock: Clock, msMax: number): Promise<void> {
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
  /** The last call of each group that reads or will. */
  readonly #turns = new Map<string, Promise<void>>();
  readonly #waits = new Map<string, Set<Wait>>();
  /** When a denied dead-letter move was last logged, by topic and group, oldest first. */
  readonly #loggedDenials = new Map<string, number>();
  /** The partition that the next call begins with, so that none is always last. */
  #first = 0;
  #isStopping = false;

  constructor(options: LeaseServiceOptions) {
    this.#options = options;
    this.#deadLetters = new DeadLetters(options);
  }

  take(groupId: string, request: TakeRequest): PendingLeases {
    const wait = new Wait();
    return { result: this.#acquire(groupId, request, wait), cancel: () => wait.end() };
  }

  async change(groupId: string, changes: readonly LeaseChange[]): Promise<readonly ChangeOutcome[]> {
    const machine = await this.#ready(groupId);
    // A group that is gone has no leases.
    if (machine.get(groupId) === undefined) return changes.map(() => ({ error: "lease_fenced" }));
    let outcomes: readonly ChangeOutcome[] = [];
    await this.#ask(machine, groupId, (group, ticket) => {
      outcomes = group.leases.change(changes, ticket, machine.now);
    });
    this.#wake(groupId);
    return outcomes;
  }

  async retryDeadLetters(groupId: string, topic: string, quotaOwner: QuotaOwner | null = null): Promise<number> {
    await this.#ready(groupId);
    return await this.#inTurn(groupId, () => this.#deadLetters.retry(groupId, topic, quotaOwner));
  }

  /** Ends all waits; later calls do not wait. */
  stop(): void {
    this.#isStopping = true;
    for (const waits of this.#waits.values()) for (const wait of waits) wait.end();
  }

  // -- Waiting --------------------------------------------------------------------------------------------------------

  async #acquire(groupId: string, request: TakeRequest, wait: Wait): Promise<readonly AcquiredLease[]> {
    const { clock } = this.#options;
    const machine = await this.#ready(groupId);
    const deadlineMs = clock.monotonicMs() + request.waitMs;
    let replicas: readonly Replica[] = [];
    let unwatch: (() => void) | null = null;
    try {
      while (true) {
        const taken = await this.#takeNow(machine, groupId, request);
        const now = machine.now;
        if (taken.length > 0 || wait.isEnded || this.#isStopping || now.monotonicMs >= deadlineMs) return taken;
        if (unwatch !== null) {
          const next = machine.get(groupId)?.leases.nextChangeMs(request.topics, now) ?? Infinity;
          await wait.woken(clock, Math.max(1, Math.min(deadlineMs, next) - now.monotonicMs));
          if (wait.isEnded) return [];
          continue;
        }
        // Looks once more before it sleeps: something may have come before it listened.
        replicas = this.#replicas(request.topics);
        for (const replica of replicas) replica.onAdvance.add(wait.wake);
        const leaders = this.#options.leaders();
        const logs = await leaderLogs(leaders, replicas);
        unwatch = watchLeaderLogs(leaders, logs, deadlineMs - now.monotonicMs, wait.wake);
        machine.onEnd.add(wait.wake);
        this.#listen(groupId, wait);
      }
    } finally {
      unwatch?.();
      for (const replica of replicas) replica.onAdvance.delete(wait.wake);
      machine.onEnd.delete(wait.wake);
      this.#unlisten(groupId, wait);
    }
  }

  #listen(groupId: string, wait: Wait): void {
    const waits = this.#waits.get(groupId);
    if (waits === undefined) this.#waits.set(groupId, new Set([wait]));
    else waits.add(wait);
  }

  #unlisten(groupId: string, wait: Wait): void {
    const waits = this.#waits.get(groupId);
    if (waits?.delete(wait) === true && waits.size === 0) this.#waits.delete(groupId);
  }

  #wake(groupId: string): void {
    for (const wait of this.#waits.get(groupId) ?? []) wait.wake();
  }

  // -- Taking ---------------------------------------------------------------------------------------------------------

  async #takeNow(machine: GroupStateMachine, groupId: string, request: TakeRequest): Promise<readonly AcquiredLease[]> {
    const { found, granted, stored } = await this.#inTurn(groupId, async () => {
      const read = await this.#readOffers(machine, groupId, request);
      if (machine.isEnded) throw groupError("not_coordinator", groupId);
      let leases: readonly Granted[] = [];
      const asked = read.length === 0 ? Promise.resolve() : this.#ask(machine, groupId, (group, ticket) => {
        leases = group.leases.grant(read, request, ticket, machine.now);
      });
      // In an object: the next call need not wait for the log.
      return { found: read, granted: leases, stored: asked };
    });
    await stored;
    const taken = found.flatMap(({ topic, partition, secret, records }, at): AcquiredLease[] => {
      const lease = granted[at] ?? null;
      if (lease === null) return [];
      const token = formatLeaseToken({ topic, partition, secret, generation: lease.generation });
      return [{ token, topic, partition, attempt: lease.attempt, expiresMs: lease.expiresMs, records }];
    });
    const { counters } = this.#options;
    for (const { records } of taken) counters.recordsConsumed += records.length;
    // Only gaps were found: more may stand behind them.
    return taken.length === 0 && found.length > 0 ? await this.#takeNow(machine, groupId, request) : taken;
  }

  async #readOffers(machine: GroupStateMachine, groupId: string, request: TakeRequest): Promise<readonly Found[]> {
    assertFree(machine, groupId);
    const targets = await this.#targets(request.topics);
    this.#assertRoom(machine, groupId, targets);
    const bytesMax = request.memory?.handleFrame(request.bytesMax) ?? request.bytesMax;
    const room: Room = { recordsLeft: request.recordsMax, bytesLeft: bytesMax, hasLastAttempt: false };
    const found: Found[] = [];
    const failures: SentinelError[] = [];
    const first = this.#first++;
    try {
      for (let at = 0; at < targets.length && room.recordsLeft > 0 && room.bytesLeft > 0; at++) {
        const target = targets[(first + at) % targets.length]!;
        try {
          await this.#buryDead(machine, groupId, target, request);
          const offers = machine.get(groupId)?.leases
            .offers(target.topic, target.partition, request.mode, machine.now);
          if (offers === "conflict") throw modeConflict(groupId, target, request);
          const all = offers ?? [{ kind: "new", from: 0, recordsMax: LIMITS.leasedPartitionRecordsMax }];
          for (const offer of all) {
            const read = await this.#readOffer(target, offer, room, found.length === 0);
            if (read !== null) found.push(read);
          }
        } catch (thrown) {
          const error = asSentinelError(thrown);
          if (error.code === "inconsistent_group_protocol") throw error;
          failures.push(error);
        }
      }
    } finally {
      request.memory?.giveBack(bytesMax);
    }
    // One damaged partition must not block the others.
    if (found.length === 0 && failures.length > 0 && failures.length === targets.length) throw failures[0]!;
    return found;
  }

  async #readOffer(target: Target, offer: Offer, room: Room, takesFirst: boolean): Promise<Found | null> {
    if (room.recordsLeft === 0 || room.bytesLeft <= 0 || offer.kind === "dead") return null;
    if (offer.kind === "again" && offer.isLastAttempt) {
      if (room.hasLastAttempt) return null;
      room.hasLastAttempt = true;
    }
    const { log, topic, partition, topicId } = target;
    if (log.failure !== null) throw log.failure;
    const place = { topic, partition, topicId, offer, secret: this.#secret() };
    const wanted = offer.kind === "new" ? null : new Set(offer.offsets);
    const from = offer.kind === "new" ? offer.from : offer.offsets[0]!;
    const to = offer.kind === "new" ? log.visibleHighWatermark : offer.offsets.at(-1)! + 1;
    if (isBehind(target, Math.max(from, to))) return null;
    // A log that lost its end: new records get these offsets again.
    if (offer.kind === "new" && from > to) return { ...place, read: { offsets: [], end: to }, records: [] };
    if (from >= to) return null;
    const { records, end } = await readRange(log, this.#options.compression, {
      from,
      to,
      isWanted: (offset) => wanted === null || wanted.has(offset),
      recordsMax: Math.min(room.recordsLeft, offer.kind === "new" ? offer.recordsMax : Infinity),
      bytesMax: room.bytesLeft,
      takesFirst,
    });
    if (records.length === 0 && end === from) return null;
    room.recordsLeft -= records.length;
    for (const { key, value } of records) room.bytesLeft -= (key?.length ?? 0) + (value?.length ?? 0);
    return { ...place, read: { offsets: records.map(({ offset }) => offset), end }, records };
  }

  /** Moves what was tried too often to the dead-letter topic. A failed move is tried again later. */
  async #buryDead(
    machine: GroupStateMachine,
    groupId: string,
    target: Target,
    { mode, caller }: TakeRequest,
  ): Promise<void> {
    const { compression, onError } = this.#options;
    const { topic, partition, log } = target;
    if (log.failure !== null) return;
    while (true) {
      const offers = machine.get(groupId)?.leases.offers(topic, partition, mode, machine.now) ?? [];
      const dead = offers === "conflict" ? undefined : offers.find((offer) => offer.kind === "dead");
      if (dead?.kind !== "dead" || isBehind(target, dead.offsets.at(-1)! + 1)) return;
      // A denial concerns only this caller, so the leases are not postponed: another worker may move them at once.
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
          takesFirst: true,
        });
        await this.#deadLetters.bury(groupId, target, attempt, records, caller?.quotaOwner ?? null);
        await this.#ask(
          machine,
          groupId,
          (group, ticket) => group.leases.bury(target, generation, end, ticket, machine.now),
        );
      } catch (thrown) {
        // The next coordinator moves them again.
        if (machine.isEnded) return;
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

  // -- Inside -------------------------------------------------------------------------------------------------------

  /** What coordinates the group, when its records are read. A call keeps it to its end: the next one has a different state. */
  async #ready(groupId: string): Promise<GroupStateMachine> {
    await this.#options.whenLoaded(groupId);
    const machine = this.#options.coordinator.of(groupId);
    if (typeof machine === "string") throw groupError(machine, groupId);
    return machine;
  }

  /** Runs `ask` on the group. Resolves when the log has what it changed. */
  async #ask(
    machine: GroupStateMachine,
    groupId: string,
    ask: (group: ClassicGroup, ticket: number) => void,
  ): Promise<void> {
    const { error } = await machine.change(groupId, true, (group, ticket) => {
      const fault = group.leaseFault();
      if (fault === null) ask(group, ticket);
      else group.refuse(ticket, fault);
    });
    if (error === null) return;
    assertFree(machine, groupId);
    throw groupError(error, groupId);
  }

  #replicas(names: readonly string[]): readonly Replica[] {
    return [...new Set(names)].flatMap((name) => {
      const topic = this.#options.topics.get(name);
      if (topic === undefined) throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
      return topic.replicas;
    });
  }

  async #targets(names: readonly string[]): Promise<Target[]> {
    const logs = await leaderLogs(this.#options.leaders(), this.#replicas(names));
    return logs.flatMap((log): Target[] => {
      const { topic, partition } = log;
      const entry = this.#options.topics.get(topic)?.entry;
      if (entry === undefined) return [];
      const isReplicated = (entry.assignment?.[partition]?.length ?? 1) > 1;
      return [{ topic, partition, topicId: entry.topicId, isReplicated, log }];
    });
  }

  #assertRoom(machine: GroupStateMachine, groupId: string, targets: readonly Target[]): void {
    const { totals } = this.#options.coordinator;
    if (totals.leasedRecords >= LIMITS.leasedRecordsMax) {
      const detail = `${totals.leasedRecords} records are given out and not acknowledged, and the limit is`;
      throw new SentinelError("overloaded", `${detail} ${LIMITS.leasedRecordsMax}`);
    }
    const offsets = machine.get(groupId)?.offsets;
    const added = targets.filter(({ topic, partition }) => offsets?.get(topic, partition) == null).length;
    if (added > 0 && totals.positions + added > LIMITS.committedOffsetsMax) {
      const detail = `${totals.positions} offsets of groups are kept, and the limit is`;
      throw new SentinelError("overloaded", `${detail} ${LIMITS.committedOffsetsMax}`);
    }
  }

  #secret(): string {
    const bytes = new Uint8Array(8);
    this.#options.random.fill(bytes);
    return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  }

  /** After all of the group's calls that came before. */
  async #inTurn<Result>(groupId: string, work: () => Promise<Result>): Promise<Result> {
    const before = this.#turns.get(groupId) ?? Promise.resolve();
    const mine = before.then(work);
    const settled = mine.then(() => {}, () => {});
    this.#turns.set(groupId, settled);
    try {
      return await mine;
    } finally {
      if (this.#turns.get(groupId) === settled) this.#turns.delete(groupId);
    }
  }
}

/** Fails while the group has members, with who they are, and while its positions are being set. */
function assertFree(machine: GroupStateMachine, groupId: string): void {
  const group = machine.get(groupId);
  const fault = group?.leaseFault() ?? null;
  if (group === undefined || fault === null) return;
  if (fault !== "inconsistent_group_protocol") throw groupError(fault, groupId);
  const { state, members } = group.describe(machine.now);
  const name = JSON.stringify(groupId.slice(0, 100));
  const holders = `${members.length} member${members.length === 1 ? "" : "s"} of Kafka's protocol (${state})`;
  throw new SentinelError(fault, `Group ${name} is used by ${holders}: stop them, or take leases as another group`);
}

/** Whether the log has yet to learn of records below `end`. One on several nodes does not lose them. */
function isBehind({ isReplicated, log }: Target, end: Offset): boolean {
  return isReplicated && log.visibleHighWatermark < end;
}

function modeConflict(groupId: string, { topic, partition }: TopicPartition, { mode }: TakeRequest): SentinelError {
  const other = mode === "ordered" ? "share" : "ordered";
  const name = JSON.stringify(groupId.slice(0, 100));
  const detail = `Group ${name} has leases of ${topic}-${partition} in mode ${other}, not ${mode}`;
  return new SentinelError("inconsistent_group_protocol", `${detail}: wait until they end, or use that mode`);
}
