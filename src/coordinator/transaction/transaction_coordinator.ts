/**
 * The transactional ids of one partition of `__transactions`, for one leader epoch.
 *
 * Transitions of an id run in order. Those that queue up during an append share the next record. A state takes effect
 * only when its record is committed, and a result that needs no record waits for a confirmation of leadership, because a
 * deposed coordinator could otherwise verify a batch or fence a live producer.
 *
 * A committed state drives the rest: `Ongoing` starts the timeout, and `PrepareCommit` or `PrepareAbort` sends the outcome
 * to the participants. A new leader therefore resumes both by loading the log.
 */
import { Semaphore } from "../../base/async.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { FairShare, type Owner } from "../../base/fair_share.ts";
import type { ProducerId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { MarkerRequest, PartitionParticipant, TxnOutcome, TxnRef } from "../../base/transaction.ts";
import { TRANSACTION_LIMITS } from "../../base/transaction_limits.ts";
import { type Cancel, type Clock, expiryTimeOf } from "../../platform/clock.ts";
import type { CoordinatorStateMachine } from "../runtime/coordinator_shard.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import type { TransactionRecord } from "./transaction_records.ts";
import {
  aborted,
  completed,
  isInProgress,
  isPrepared,
  markerEpochOf,
  outcomeOf,
  type TransactionState,
  type TransitionContext,
  weightOf,
} from "./transaction_state.ts";

/** The transactions whose outcome this node has decided. */
export interface TransactionCounters {
  committed: number;
  /** Includes those that timed out. */
  aborted: number;
  timedOut: number;
}

export interface TransactionCoordinatorOptions {
  readonly clock: Clock;
  /** An id without a transaction in progress is deleted after this much inactivity. */
  readonly idExpirationMs: number;
  readonly counters: TransactionCounters;
  readonly allocateProducerId: () => Promise<ProducerId>;
  /** Resolves when the marker is durable or the topic has been deleted. Retried until it does. */
  readonly writeMarker: (partition: PartitionParticipant, request: MarkerRequest) => Promise<void>;
  /** Resolves when the group has durably applied or discarded what the transaction wrote. Retried until it does. */
  readonly completeGroup: (groupId: string, ref: TxnRef, outcome: TxnOutcome) => Promise<void>;
  readonly onError: (error: SentinelError) => void;
}

/** Returns the next state, `state` itself to change nothing, or null to delete the id. It may run more than once. */
export type Transition<Next extends TransactionState | null = TransactionState | null> = (
  state: TransactionState | null,
  context: TransitionContext,
) => Next;

interface QueuedTransition {
  readonly transition: Transition;
  /** For `TransitionContext.newProducerId`. */
  readonly producerId: ProducerId | null;
  /** The transition only records what the participants have already made durable, so its own record can wait. */
  readonly isDeferred: boolean;
  readonly resolve: (state: TransactionState | null) => void;
  readonly reject: (thrown: unknown) => void;
}

/** Thrown through a transition, so that the id's queue does not wait for the controller. */
const NEEDS_PRODUCER_ID = new Error("The transition needs a new producer id");

export class TransactionCoordinator implements CoordinatorStateMachine<TransactionRecord> {
  readonly #log: InternalLog<TransactionRecord>;
  readonly #options: TransactionCoordinatorOptions;
  /** Ordered by last update, oldest first. */
  readonly #states = new Map<string, TransactionState>();
  /** An id has a queue while its transitions are running or their record is being appended. */
  readonly #queues = new Map<string, QueuedTransition[]>();
  /** The timeout of an ongoing transaction, or the deferred record of a completed one. */
  readonly #timers = new Map<string, Cancel>();
  readonly #completionWaiters = new Map<string, Set<() => void>>();
  readonly #ids = new FairShare(TRANSACTION_LIMITS.idsMax, "transactional ids in one partition of __transactions");
  readonly #keys = new FairShare(
    TRANSACTION_LIMITS.oneShotKeysMax,
    "idempotency keys in one partition of __transactions",
  );
  readonly #participants = new FairShare(TRANSACTION_LIMITS.shardParticipantsMax, "partitions in open transactions");
  readonly #waits = new FairShare(TRANSACTION_LIMITS.waitsMax, "waiting transaction requests");
  #cancelExpiry: Cancel | null = null;
  #cancelKeyExpiry: Cancel | null = null;
  #reportedMs = -Infinity;
  #isUnloaded = false;

  constructor(log: InternalLog<TransactionRecord>, options: TransactionCoordinatorOptions) {
    this.#log = log;
    this.#options = options;
  }

  /** The state of each id. It is stale if this node has been deposed: see `confirmLeadership`. */
  get states(): ReadonlyMap<string, TransactionState> {
    return this.#states;
  }

  restore({ transactionalId, state }: TransactionRecord): void {
    this.#states.delete(transactionalId);
    if (state !== null) this.#states.set(transactionalId, state);
  }

  restoreInvalid(tombstone: TransactionRecord): string {
    this.restore(tombstone);
    return "The id is forgotten. If it had a transaction in progress, abort that with kafka-transactions.sh";
  }

  onLoaded(): void {
    for (const [id, state] of this.#states) {
      this.#charge(state, 1);
      // Only the request that began a one-shot transaction can commit it, and it ran on the previous coordinator.
      this.#resume(id, state.oneShot !== undefined && state.status === "Ongoing" ? { ...state, timeoutMs: 0 } : state);
    }
    this.#scheduleExpiry();
  }

  onUnloaded(): void {
    this.#isUnloaded = true;
    this.#cancelExpiry?.();
    this.#cancelKeyExpiry?.();
    for (const cancel of this.#timers.values()) cancel();
    this.#timers.clear();
    for (const id of [...this.#completionWaiters.keys()]) this.#notifyCompletion(id);
  }

  /** Appends the deferred records before a shutdown, so that the next startup does not repeat their markers. */
  flush(): void {
    this.#appendInBackground(
      [...this.#timers.keys()].filter((id) => !isInProgress(this.#states.get(id)!) && !this.#queues.has(id)),
    );
  }

  /**
   * Applies a transition, and returns its result once that is committed. If the transition throws
   * `concurrent_transactions`, it is retried when the previous transaction completes within `concurrentWaitMs`.
   *
   * Fails with the transition's error, or with `overloaded` at a limit. After `not_coordinator` or
   * `coordinator_unavailable`, the transition may or may not have been applied.
   */
  async update<Next extends TransactionState | null>(
    id: string,
    transition: Transition<Next>,
    owner: Owner = this.#states.get(id)?.owner ?? null,
  ): Promise<Next> {
    const { clock, allocateProducerId } = this.#options;
    if (!this.#waits.tryAdd(owner)) throw this.#waits.error(owner, "Retry later");
    const deadlineMs = clock.monotonicMs() + TRANSACTION_LIMITS.concurrentWaitMs;
    let producerId: ProducerId | null = null;
    try {
      while (true) {
        try {
          return await this.#enqueue(id, transition, producerId, false) as Next;
        } catch (thrown) {
          const remainingMs = deadlineMs - clock.monotonicMs();
          if (thrown === NEEDS_PRODUCER_ID) producerId = await allocateProducerId().catch(throwUnavailable);
          else if (!isConcurrent(thrown) || remainingMs <= 0) throw thrown;
          else await this.whenCompleted(id, remainingMs);
        }
      }
    } finally {
      this.#waits.release(owner);
    }
  }

  /** Resolves when the id has no prepared transaction, after `timeoutMs`, or when this coordinator is unloaded. */
  whenCompleted(id: string, timeoutMs: number): Promise<void> {
    const state = this.#states.get(id);
    if (state === undefined || !isPrepared(state) || this.#isUnloaded) return Promise.resolve();
    const waiters = this.#completionWaiters.get(id) ?? new Set();
    this.#completionWaiters.set(id, waiters);
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        waiters.delete(end);
        resolve();
      };
      const cancel = this.#options.clock.after(timeoutMs, end);
      waiters.add(end);
    });
  }

  /** Resolves if `states` was current at the time of the call. Fails with `not_coordinator`. */
  async confirmLeadership(): Promise<void> {
    await this.#log.confirmLeadership()?.catch(throwUnavailable);
    this.#assertLoaded();
  }

  // -- The queue of an id ---------------------------------------------------------------------------------------------

  #enqueue(
    id: string,
    transition: Transition,
    producerId: ProducerId | null,
    isDeferred: boolean,
  ): Promise<TransactionState | null> {
    return new Promise((resolve, reject) => {
      const queued = { transition, producerId, isDeferred, resolve, reject };
      const queue = this.#queues.get(id);
      if (queue !== undefined) queue.push(queued);
      else void this.#drain(id, [queued]);
    });
  }

  async #drain(id: string, queue: QueuedTransition[]): Promise<void> {
    this.#queues.set(id, queue);
    // The partitions of one Produce request are added in the same tick, and share a record.
    await Promise.resolve();
    while (queue.length > 0) {
      const batch = queue.splice(0);
      await this.#run(id, batch).catch((thrown: unknown) => {
        for (const { reject } of batch) reject(thrown);
      });
    }
    this.#queues.delete(id);
  }

  /** Applies the transitions in order, and appends one record for all of them. */
  async #run(id: string, batch: readonly QueuedTransition[]): Promise<void> {
    this.#assertLoaded();
    const before = this.#states.get(id) ?? null;
    const nowMs = this.#options.clock.nowMs();
    // Results that no client relies on need no confirmation of leadership.
    const [internal, external]: [(() => void)[], (() => void)[]] = [[], []];
    let [state, mustAppend] = [before, false];
    for (const { transition, producerId, isDeferred, resolve, reject } of batch) {
      const newProducerId = (): ProducerId => {
        if (producerId === null) throw NEEDS_PRODUCER_ID;
        return producerId;
      };
      try {
        const next = transition(state, { transactionalId: id, nowMs, newProducerId });
        if (next !== state) this.#admit(state, next);
        mustAppend ||= next !== state && !isDeferred;
        state = next;
        (isDeferred ? internal : external).push(() => resolve(next));
      } catch (thrown) {
        (thrown === NEEDS_PRODUCER_ID || isConcurrent(thrown) ? internal : external).push(() => reject(thrown));
      }
    }
    if (mustAppend) await this.#append(id, before, state);
    if (state !== before) this.#apply(id, before, state);
    if (state !== before && !mustAppend) this.#deferRecord(id, state);
    for (const respond of internal) respond();
    if (external.length === 0) return;
    (mustAppend ? Promise.resolve() : this.confirmLeadership()).then(
      () => external.forEach((respond) => respond()),
      (thrown: unknown) => batch.forEach(({ reject }) => reject(thrown)),
    );
  }

  async #append(id: string, before: TransactionState | null, state: TransactionState | null): Promise<void> {
    try {
      await this.#log.append([{ transactionalId: id, state }]);
    } catch (thrown) {
      // If the record is committed after all, the shard is reloaded.
      this.#charge(before, 1);
      this.#charge(state, -1);
      throwUnavailable(thrown);
    }
    this.#assertLoaded();
  }

  #apply(id: string, before: TransactionState | null, state: TransactionState | null): void {
    this.restore({ transactionalId: id, state });
    const isSamePhase = before !== null && state !== null && isInProgress(state) && before.status === state.status &&
      before.txn.number === state.txn.number;
    if (isSamePhase) return;
    this.#setTimer(id, null);
    this.#notifyCompletion(id);
    if (state === null) return;
    if (isPrepared(state)) this.#options.counters[state.status === "PrepareCommit" ? "committed" : "aborted"] += 1;
    this.#resume(id, state);
  }

  /** If this record is lost, the next coordinator repeats the markers, which changes nothing. */
  #deferRecord(id: string, state: TransactionState | null): void {
    const append = (): void => {
      this.#timers.delete(id);
      this.update(id, (current) => current !== null && current === state ? { ...current } : current).catch(() => {});
    };
    this.#setTimer(id, this.#options.clock.after(TRANSACTION_LIMITS.completionRecordDelayMs, append));
  }

  #setTimer(id: string, cancel: Cancel | null): void {
    this.#timers.get(id)?.();
    if (cancel === null) this.#timers.delete(id);
    else this.#timers.set(id, cancel);
  }

  #notifyCompletion(id: string): void {
    for (const end of this.#completionWaiters.get(id) ?? []) end();
    this.#completionWaiters.delete(id);
  }

  #assertLoaded(): void {
    if (this.#isUnloaded) throw new SentinelError("not_coordinator", "The transaction coordinator has changed");
  }

  // -- Timeouts and markers -------------------------------------------------------------------------------------------

  #resume(id: string, state: TransactionState): void {
    if (isPrepared(state)) return void this.#complete(id, state);
    if (state.status !== "Ongoing") return;
    const { clock } = this.#options;
    // The start time may come from another node's clock.
    const remainingMs = Math.min(Math.max(0, state.startMs + state.timeoutMs - clock.nowMs()), state.timeoutMs);
    this.#setTimer(id, clock.after(remainingMs, () => void this.#retry(() => this.#timeOut(id, state))));
  }

  async #timeOut(id: string, expired: TransactionState): Promise<void> {
    let hasAborted = false;
    await this.update(id, (state, context) => {
      hasAborted = state?.status === "Ongoing" && state.txn === expired.txn;
      return hasAborted ? aborted(state!, state!.producer, context) : state;
    }, null);
    if (hasAborted) this.#options.counters.timedOut += 1;
  }

  async #complete(transactionalId: string, state: TransactionState): Promise<void> {
    const { writeMarker, completeGroup } = this.#options;
    const ref = { transactionalId, ...state.txn };
    const outcome = outcomeOf(state)!;
    const marker = { ref, outcome, markerEpoch: markerEpochOf(state), coordinatorEpoch: this.#log.epoch };
    const calls = [
      ...state.partitions.map((each) => () => writeMarker(each, { ...marker, topicId: each.topicId })),
      ...state.groups.map((groupId) => () => completeGroup(groupId, ref, outcome)),
    ];
    const inFlight = new Semaphore(TRANSACTION_LIMITS.markersInFlightMax);
    await Promise.all(calls.map((call) => this.#retry(() => inFlight.run(call))));
    const finish: Transition = (current, context) =>
      current?.txn === state.txn && isPrepared(current) ? completed(current, context) : current;
    await this.#retry(() => this.#enqueue(transactionalId, finish, null, true));
  }

  /** Calls `attempt` until it succeeds or this coordinator is unloaded. */
  async #retry(attempt: () => Promise<unknown>): Promise<void> {
    const { retryMsMin, retryMsMax } = TRANSACTION_LIMITS;
    for (let delayMs: number = retryMsMin; !this.#isUnloaded; delayMs = Math.min(2 * delayMs, retryMsMax)) {
      try {
        await attempt();
        return;
      } catch (thrown) {
        const error = asSentinelError(thrown);
        if (error.code === "internal") this.#report(error);
      }
      await new Promise<void>((resolve) => void this.#options.clock.after(delayMs, resolve));
    }
  }

  // -- Limits and expiry ----------------------------------------------------------------------------------------------

  /** Charges the owner for a transition, or throws `overloaded`. */
  #admit(state: TransactionState | null, next: TransactionState | null): void {
    if (next !== null) {
      const { owner } = next;
      if (
        state === null && next.oneShot === undefined && this.#ids.available(owner) === 0 && !this.#evictIdleId(owner)
      ) {
        throw this.#report(
          this.#ids.error(owner, "Reuse transactional ids, or retry when some have been idle for an hour"),
        );
      }
      const addedKeys = (next.oneShot?.key?.weight ?? 0) - (state?.oneShot?.key?.weight ?? 0);
      if (addedKeys > 0 && addedKeys > this.#keys.available(owner)) {
        throw this.#keys.error(owner, "Retry when some have expired, or put more records in each transaction");
      }
      if (weightOf(next) - (state === null ? 0 : weightOf(state)) > this.#participants.available(owner)) {
        throw this.#report(this.#participants.error(owner, "End transactions sooner"));
      }
    }
    this.#charge(next, 1);
    this.#charge(state, -1);
  }

  #charge(state: TransactionState | null, sign: 1 | -1): void {
    if (state === null) return;
    // One-shot transactions without a key have a fixed number of ids.
    if (state.oneShot === undefined) this.#ids.add(state.owner, sign);
    else if (state.oneShot.key !== null) {
      this.#keys.add(state.owner, sign * state.oneShot.key.weight);
      this.#scheduleKeyExpiry();
    }
    this.#participants.add(state.owner, sign * weightOf(state));
  }

  /** Kafka's transaction responses carry only an error code, so the reason is logged. */
  #report(error: SentinelError): SentinelError {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#reportedMs >= LIMITS.auditIntervalMs) {
      this.#reportedMs = nowMs;
      this.#options.onError(error);
    }
    return error;
  }

  /** An eviction is fatal for the id's producer, so an owner evicts only its own ids. */
  #evictIdleId(owner: Owner): boolean {
    for (const [id, state] of this.#idleSince(TRANSACTION_LIMITS.idIdleMsMin)) {
      if (state.owner !== owner || state.oneShot !== undefined) continue;
      this.#delete([id]);
      return true;
    }
    return false;
  }

  #scheduleExpiry(): void {
    const { clock, idExpirationMs } = this.#options;
    this.#cancelExpiry = clock.after(Math.min(TRANSACTION_LIMITS.expiryCheckMs, idExpirationMs), () => {
      this.#delete([...this.#idleSince(idExpirationMs)].flatMap(([id, { oneShot }]) => oneShot?.key ? [] : [id]));
      this.#scheduleExpiry();
    });
  }

  #scheduleKeyExpiry(): void {
    if (this.#isUnloaded) return;
    const { clock } = this.#options;
    this.#cancelKeyExpiry ??= clock.after(TRANSACTION_LIMITS.oneShotKeyCheckMs, () => {
      const nowMs = expiryTimeOf(clock);
      const expired = [...this.#idleSince(0)].filter(([, { oneShot, status, updatedMs }]) =>
        oneShot?.key && (status === "CompleteAbort" || updatedMs + oneShot.key.windowMs <= nowMs)
      );
      this.#delete(expired.map(([id]) => id));
      this.#cancelKeyExpiry = null;
      if (this.#keys.used > 0) this.#scheduleKeyExpiry();
    });
  }

  /** Yields the ids that have no transaction in progress and have not changed for `idleMs`, longest idle first. */
  *#idleSince(idleMs: number): Generator<[string, TransactionState]> {
    const sinceMs: TimestampMs = expiryTimeOf(this.#options.clock) - idleMs;
    for (const [id, state] of this.#states) {
      if (state.updatedMs <= sinceMs && !isInProgress(state) && !this.#queues.has(id)) yield [id, state];
    }
  }

  /** Does not wait for the tombstones. If they are lost, the ids return with the next leader and are deleted again. */
  #delete(ids: readonly string[]): void {
    for (const id of ids) {
      const state = this.#states.get(id)!;
      this.#charge(state, -1);
      this.#apply(id, state, null);
    }
    this.#appendInBackground(ids);
  }

  #appendInBackground(ids: readonly string[]): void {
    const records = ids.map((id) => ({ transactionalId: id, state: this.#states.get(id) ?? null }));
    while (records.length > 0) this.#log.append(records.splice(0, TRANSACTION_LIMITS.batchRecordsMax)).catch(() => {});
  }
}

function isConcurrent(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "concurrent_transactions";
}

/** Clients retry these two errors. Most others are fatal to a transactional producer. */
export function throwUnavailable(thrown: unknown): never {
  const { code, message } = asSentinelError(thrown);
  if (code === "internal") throw thrown;
  const hasMoved = code === "not_leader" || code === "shutting_down";
  throw new SentinelError(hasMoved ? "not_coordinator" : "coordinator_unavailable", message, { cause: thrown });
}
