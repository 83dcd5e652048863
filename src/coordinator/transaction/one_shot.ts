/**
 * One-shot transactions: a single request appends records and acknowledges jobs. The coordinator acts as the producer, so
 * a client that dies cannot leave a transaction open.
 *
 * ```text
 * log Ongoing → pin the leases → append the records → log PrepareCommit with the result → complete the participants
 * ```
 *
 * With an idempotency key, the transactional id is derived from the key, and its state keeps the result for retries.
 * Other requests reuse a fixed set of ids, so that they leave nothing to expire or compact. In both cases the producer
 * id comes from a pool, because every partition remembers each producer id for a day.
 */
import { withTimeout } from "../../base/async.ts";
import { asSentinelError, type ErrorCode, SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId, ProducerId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { PartitionParticipant, TxnOutcome, TxnProducer } from "../../base/transaction.ts";
import { TRANSACTION_LIMITS } from "../../base/transaction_limits.ts";
import type { PartitionRecords } from "../../partitions/produce/batching.ts";
import type { ProduceAck, ProduceOptions, ProducerRecord } from "../../partitions/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { RecordInput } from "../../records/record.ts";
import type { TxnClaim } from "../group/group_transactions.ts";
import type { LeaseAck } from "../group/lease/types.ts";
import { throwUnavailable, type TransactionCoordinator } from "./transaction_coordinator.ts";
import {
  EPOCH_MAX,
  isInProgress,
  type OffsetRange,
  outcomeOf,
  prepared,
  type TransactionState,
  type TransitionContext,
} from "./transaction_state.ts";

export interface TransactionWrite {
  readonly topic: string;
  readonly records: readonly ProducerRecord[];
}

export interface OneShotKey {
  readonly key: string;
  /** Whether the key only protects the client's own retries, and so has the shorter window. */
  readonly isRetryKey: boolean;
  /** Differs for requests with different content. */
  readonly fingerprint: string;
}

export interface OneShotRequest {
  readonly writes: readonly TransactionWrite[];
  /** Null if there are no `acks`. */
  readonly groupId: string | null;
  readonly acks: readonly LeaseAck[];
  readonly key: OneShotKey | null;
  /** Set by the dispatcher: who is charged for the transaction, and whose idempotency keys it is compared with. */
  readonly owner?: string;
  readonly keyScope?: string;
}

export interface OneShotResult {
  /** Whether an earlier request with the same idempotency key committed the transaction. */
  readonly isReplay: boolean;
  /** For each write, the positions of its records in request order. */
  readonly ranges: readonly (readonly OffsetRange[])[];
}

export interface OneShotOptions {
  readonly clock: Clock;
  readonly allocateProducerId: () => Promise<ProducerId>;
  /** Validates the records and groups them by partition. */
  readonly route: (write: TransactionWrite) => { readonly topicId: string; readonly runs: readonly PartitionRecords[] };
  readonly append: (
    topic: string,
    partition: PartitionId,
    records: readonly RecordInput[],
    options: ProduceOptions,
  ) => Promise<ProduceAck>;
  readonly pinLeases: (groupId: string, transaction: TxnClaim, acks: readonly LeaseAck[]) => Promise<void>;
}

/** The records that one partition gets from all writes. */
interface Append {
  readonly participant: PartitionParticipant;
  readonly records: RecordInput[];
}

/** Consecutive records of a write, at position `start` of an append. */
interface Span {
  readonly append: Append;
  readonly start: number;
  count: number;
}

/** Errors that are about the internal producer or the routing. The client can only retry the whole transaction. */
const INTERNAL_FAILURES: readonly ErrorCode[] = [
  "producer_fenced",
  "invalid_producer_epoch",
  "invalid_producer_id_mapping",
  "invalid_txn_state",
  "transaction_abortable",
  "concurrent_transactions",
  "out_of_order_sequence",
  "not_leader",
  "not_coordinator",
  "coordinator_loading",
  "timed_out",
];

export class OneShotExecutor {
  readonly #options: OneShotOptions;
  /** Producers whose last transaction is complete, each with an epoch that has never been used. */
  readonly #pool: TxnProducer[] = [];

  constructor(options: OneShotOptions) {
    this.#options = options;
  }

  /**
   * Resolves once the commit is durable, and normally once it is visible. Fails with `request_in_flight` if another
   * request is using the id. After an error with the detail `outcome: "unknown"`, the transaction may still commit. After
   * any other error, it never will.
   */
  async execute(coordinator: TransactionCoordinator, id: string, request: OneShotRequest): Promise<OneShotResult> {
    const { appends, spans } = this.#plan(request.writes);
    const producer = this.#pool.pop() ??
      { producerId: await this.#options.allocateProducerId().catch(throwUnavailable), epoch: 0 };
    const isOwn = (state: TransactionState | null | undefined): state is TransactionState =>
      state?.txn.producerId === producer.producerId && state.txn.epoch === producer.epoch;
    const plan = { producer, partitions: appends.map(({ participant }) => participant), spans: spans.flat().length };
    try {
      const state = await coordinator.update(
        id,
        (state, context) => begun(state, request, plan, context),
        request.owner ?? null,
      );
      if (!isOwn(state as TransactionState | null)) return { isReplay: true, ranges: state.oneShot!.ranges };
      const decide = (outcome: TxnOutcome, ranges: OneShotResult["ranges"]) =>
        coordinator.update(id, (state, context) => {
          if (!isOwn(state) || state.status !== "Ongoing") return state;
          const { key } = state.oneShot!;
          return { ...prepared(state, outcome, context), oneShot: { key, ranges: key === null ? [] : ranges } };
        }, null);
      let firsts: ReadonlyMap<Append, Offset>;
      try {
        const write = () => this.#write(id, producer, request, appends);
        firsts = await withTimeout(this.#options.clock, TRANSACTION_LIMITS.oneShotTimeoutMs, write);
      } catch (thrown) {
        const error = asSentinelError(thrown);
        // If this fails, the timeout or the next coordinator aborts the transaction.
        await decide("abort", []).catch(() => {});
        throw abortError(error);
      }
      const ranges = spans.map((ofWrite) =>
        ofWrite.map((
          { append, start, count },
        ): OffsetRange => [append.participant.partition, firsts.get(append)! + start, count])
      );
      const decided = await decide("commit", ranges).catch(throwUnknownOutcome);
      if (!isOwn(decided) || outcomeOf(decided) !== "commit") {
        throw abortError(new SentinelError("timed_out", "It timed out"));
      }
      return { isReplay: false, ranges };
    } finally {
      // The caller can then read its writes or, after an abort, use its leases again. A random id that is busy belongs to
      // an unrelated transaction, which may be waiting for an offline partition.
      if (request.key !== null || isOwn(coordinator.states.get(id))) {
        await coordinator.whenCompleted(id, TRANSACTION_LIMITS.oneShotCompletionMsMax);
      }
      const state = coordinator.states.get(id);
      // A partition cannot have two open transactions of one producer id.
      if (!isOwn(state) || !isInProgress(state)) this.#release(producer);
    }
  }

  #plan(writes: readonly TransactionWrite[]): { readonly appends: Append[]; readonly spans: Span[][] } {
    const appends = new Map<string, Append>();
    const spans = writes.map((write, at) => {
      if (write.records.length === 0) return [];
      const { topicId, runs } = inWrite(at, () => this.#options.route(write));
      const positions = new Array<{ readonly append: Append; readonly start: number }>(write.records.length);
      for (const { topic, partition, records, indexes } of runs) {
        const name = `${partition} ${topicId}`;
        const append = appends.get(name) ?? { participant: { topic, topicId, partition }, records: [] };
        appends.set(name, append);
        records.forEach((record, at) => positions[indexes[at]!] = { append, start: append.records.push(record) - 1 });
      }
      const ofWrite: Span[] = [];
      for (const position of positions) {
        if (ofWrite.at(-1)?.append === position.append) ofWrite.at(-1)!.count += 1;
        else ofWrite.push({ ...position, count: 1 });
      }
      return ofWrite;
    });
    const limit = TRANSACTION_LIMITS.participantsMax - TRANSACTION_LIMITS.groupWeight;
    if (appends.size <= limit) return { appends: [...appends.values()], spans };
    const detail = `The transaction writes to ${appends.size} partitions, which exceeds the limit of ${limit}`;
    throw new SentinelError("too_large", detail, { details: { limit } });
  }

  /** Returns the first offset of each append. Pins first, so that a fenced worker leaves no aborted records. */
  async #write(
    transactionalId: string,
    producer: TxnProducer,
    { groupId, acks, owner }: OneShotRequest,
    appends: readonly Append[],
  ): Promise<ReadonlyMap<Append, Offset>> {
    const transaction = { transactionalId, adds: false };
    if (groupId !== null) await this.#options.pinLeases(groupId, { ...transaction, ...producer }, acks);
    const options: ProduceOptions = {
      acks: "all",
      producer: { ...producer, sequences: new Map() },
      transaction,
      ...(owner !== undefined && { owner }),
    };
    const firsts = appends.map(async (append) => {
      const { participant: { topic, partition }, records } = append;
      return [append, (await this.#options.append(topic, partition, records, options)).first] as const;
    });
    return new Map(await Promise.all(firsts));
  }

  #release({ producerId, epoch }: TxnProducer): void {
    if (epoch >= EPOCH_MAX - 1 || this.#pool.length >= TRANSACTION_LIMITS.oneShotIdsMax) return;
    this.#pool.push({ producerId, epoch: epoch + 1 });
  }
}

/** Runs `validate` for one write, and makes its error pointers relative to the request. */
export function inWrite<Result>(index: number, validate: () => Result): Result {
  try {
    return validate();
  } catch (thrown) {
    if (!(thrown instanceof SentinelError) || thrown.errors.length === 0) throw thrown;
    const errors = thrown.errors.map(({ pointer, detail }) => ({ pointer: `/writes/${index}${pointer}`, detail }));
    throw new SentinelError(thrown.code, thrown.message, { errors, details: thrown.details });
  }
}

/** Begins the transaction, or returns the state unchanged if the request's key has already committed. */
function begun(
  state: TransactionState | null,
  { key, groupId, owner }: OneShotRequest,
  { producer, partitions, spans }: {
    producer: TxnProducer;
    partitions: readonly PartitionParticipant[];
    spans: number;
  },
  { transactionalId, nowMs }: TransitionContext,
): TransactionState {
  const stored = state?.oneShot?.key ?? null;
  if (state !== null && stored !== null && key !== null && outcomeOf(state) !== "abort") {
    if (stored.fingerprint !== key.fingerprint) {
      throw new SentinelError(
        "idempotency_mismatch",
        "The idempotency key was used for a transaction with another body",
      );
    }
    if (state.status !== "Ongoing") return state;
  }
  if (state !== null && isInProgress(state)) {
    throw new SentinelError("request_in_flight", "A transaction with this idempotency key is in progress. Retry", {
      details: key === null ? { busyId: transactionalId } : {},
    });
  }
  const retained = key && {
    fingerprint: key.fingerprint,
    windowMs: key.isRetryKey ? LIMITS.dedupRetryWindowMs : LIMITS.dedupWindowMsDefault,
    weight: 1 + Math.floor(spans / TRANSACTION_LIMITS.oneShotRangesPerKey),
  };
  return {
    status: "Ongoing",
    producer,
    previous: null,
    txn: { ...producer, number: (state?.txn.number ?? 0) + 1 },
    partitions,
    groups: groupId === null ? [] : [groupId],
    timeoutMs: TRANSACTION_LIMITS.oneShotTimeoutMs,
    startMs: nowMs,
    updatedMs: nowMs,
    owner: owner ?? null,
    oneShot: { key: retained, ranges: [] },
  };
}

function abortError(cause: SentinelError): SentinelError {
  const { code, message, details: { outcome: _, ...details } } = cause;
  if (code === "internal") return cause;
  const detail = `The transaction was aborted and had no effect. ${message}`;
  return new SentinelError(INTERNAL_FAILURES.includes(code) ? "coordinator_unavailable" : code, detail, {
    details,
    cause,
  });
}

function throwUnknownOutcome(thrown: unknown): never {
  const cause = asSentinelError(thrown);
  const detail = `The transaction may or may not have committed: ${cause.message}`;
  throw new SentinelError("timed_out", detail, { details: { outcome: "unknown" }, cause });
}
