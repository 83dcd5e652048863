/**
 * The state of one transactional id, and its transitions as pure functions (KIP-98, KIP-360, KIP-890).
 *
 * ```text
 * Empty, Complete* → Ongoing → PrepareCommit → CompleteCommit
 *                            → PrepareAbort  → CompleteAbort
 * ```
 *
 * A transition returns the next state, or the same object if nothing changes. It rejects a request by throwing. The rules
 * depend on each request's version and not on the transaction, because Flink commits with EndTxn v4 what it wrote with
 * Produce v12.
 */
import { SentinelError } from "../../base/errors.ts";
import type { Owner } from "../../base/fair_share.ts";
import type { Offset, PartitionId, ProducerId, TimestampMs } from "../../base/ids.ts";
import type {
  Participant,
  PartitionParticipant,
  TransactionStatus,
  TxnOutcome,
  TxnProducer,
  TxnRef,
} from "../../base/transaction.ts";
import { TRANSACTION_LIMITS } from "../../base/transaction_limits.ts";

/** The highest epoch that a producer gets. As in Kafka, the next one is reserved for its last markers. */
export const EPOCH_MAX = 32_766;

export interface TransactionState {
  readonly status: TransactionStatus;
  /** The only producer that may begin or continue a transaction. */
  readonly producer: TxnProducer;
  /**
   * The same client's id and epoch before the last epoch bump, of which it may not have learned. Null if the bump fenced
   * that client, and once `producer` has begun a transaction.
   */
  readonly previous: TxnProducer | null;
  /** The current or last transaction. Its number is 0 before the first one. */
  readonly txn: Omit<TxnRef, "transactionalId">;
  /** The participants. Empty unless the transaction is in progress. */
  readonly partitions: readonly PartitionParticipant[];
  readonly groups: readonly string[];
  readonly timeoutMs: number;
  /** When the current or last transaction began, or -1. */
  readonly startMs: TimestampMs;
  readonly updatedMs: TimestampMs;
  /** The principal that created the id. */
  readonly owner: Owner;
  /** Set if the id is used for one-shot transactions. */
  readonly oneShot?: OneShotState;
}

/** Consecutive records of one partition. */
export type OffsetRange = readonly [partition: PartitionId, first: Offset, count: number];

export interface OneShotState {
  /** The idempotency key, which is kept for `windowMs` after the commit and counts as `weight` keys. An abort frees it. */
  readonly key: { readonly fingerprint: string; readonly windowMs: number; readonly weight: number } | null;
  /** The result of a committed transaction with a key. */
  readonly ranges: readonly (readonly OffsetRange[])[];
}

export interface TransitionContext {
  readonly transactionalId: string;
  readonly nowMs: TimestampMs;
  /** Returns an unused producer id. If none is ready, it throws, and the transition is run again later. */
  newProducerId(): ProducerId;
}

export interface InitRequest {
  readonly timeoutMs: number;
  /** Set by a client that recovers from an error and must not fence its successor (KIP-360). */
  readonly producer: TxnProducer | null;
  /** Set by the dispatcher. */
  readonly owner?: string;
}

export interface EndRequest extends TxnProducer {
  readonly outcome: TxnOutcome;
  /** Transaction version 2 (EndTxn v5): every transaction gets its own epoch. */
  readonly bumpsEpoch: boolean;
}

export function isPrepared({ status }: Pick<TransactionState, "status">): boolean {
  return status === "PrepareCommit" || status === "PrepareAbort";
}

/** Whether the transaction has begun and some of its participants may not know its outcome. */
export function isInProgress(state: Pick<TransactionState, "status">): boolean {
  return state.status === "Ongoing" || isPrepared(state);
}

/** The size of a transaction's participants, in partitions. */
export function weightOf({ partitions, groups }: TransactionState): number {
  return partitions.length + groups.length * TRANSACTION_LIMITS.groupWeight;
}

/** InitProducerId. If the result is not `Empty`, it has aborted a transaction and must be applied again. */
export function initialized(
  state: TransactionState | null,
  { timeoutMs, producer: claimed, owner }: InitRequest,
  context: TransitionContext,
): TransactionState {
  const empty = {
    status: "Empty",
    partitions: [],
    groups: [],
    timeoutMs,
    startMs: -1,
    updatedMs: context.nowMs,
  } as const;
  if (state === null) {
    // Flink recognizes an unused id by its epoch of 0.
    const producer = { producerId: context.newProducerId(), epoch: 0 };
    return { ...empty, producer, previous: null, txn: { ...producer, number: 0 }, owner: owner ?? null };
  }
  const isRetry = isSameProducer(claimed, state.previous);
  if (claimed !== null && !isRetry && !isSameProducer(claimed, state.producer)) throw fenced(claimed, context);
  if (isPrepared(state)) throw concurrent(context);
  if (state.status === "Ongoing") return aborted(state, claimed, context);
  return { ...state, ...empty, producer: isRetry ? state.producer : bumped(state, context), previous: claimed };
}

/** AddPartitionsToTxn and AddOffsetsToTxn. Begins a transaction if none is ongoing. */
export function withParticipants(
  stored: TransactionState | null,
  producer: TxnProducer,
  participants: readonly Participant[],
  context: TransitionContext,
): TransactionState {
  const state = ownedBy(stored, producer, context);
  const added = missingFrom(state, participants);
  if (added.length === 0) return state;
  const { nowMs } = context;
  const begun: Partial<TransactionState> = state.status === "Ongoing"
    ? {}
    : { status: "Ongoing", previous: null, txn: { ...state.producer, number: state.txn.number + 1 }, startMs: nowMs };
  const next = {
    ...state,
    ...begun,
    partitions: state.partitions.concat(added.filter((each) => "topicId" in each)),
    groups: state.groups.concat(added.flatMap((each) => "groupId" in each ? [each.groupId] : [])),
    updatedMs: nowMs,
  };
  const { participantsMax, groupWeight } = TRANSACTION_LIMITS;
  if (weightOf(next) <= participantsMax) return next;
  const detail =
    `The transaction would have ${weightOf(next)} partitions, counting ${groupWeight} for each group, and ` +
    `the limit is ${participantsMax}. Abort it and use smaller transactions`;
  throw new SentinelError("transaction_abortable", detail);
}

/** Returns the state unchanged if the producer's ongoing transaction has all the participants (KIP-890, part 1). */
export function verified(
  stored: TransactionState | null,
  producer: TxnProducer,
  participants: readonly Participant[],
  context: TransitionContext,
): TransactionState {
  const state = ownedBy(stored, producer, context);
  const [missing] = missingFrom(state, participants);
  if (missing === undefined) return state;
  const name = "groupId" in missing ? `Group ${missing.groupId}` : `Partition ${missing.topic}-${missing.partition}`;
  throw new SentinelError("transaction_abortable", `${name} is not in an ongoing transaction of ${nameOf(context)}`);
}

/** EndTxn. The client continues as the result's `producer`. */
export function ended(
  stored: TransactionState | null,
  request: EndRequest,
  context: TransitionContext,
): TransactionState {
  const { outcome, bumpsEpoch } = request;
  if (stored !== null && stored.status !== "Empty" && isSameProducer(request, stored.previous)) {
    // Below version 5, only a repeated commit succeeds: the client could not learn its new epoch from the response.
    if (outcomeOf(stored) === outcome && (bumpsEpoch || outcome === "commit")) return stored;
    if (bumpsEpoch) throw cannotEnd(stored, outcome, context);
  }
  const state = currentOf(stored, request, context);
  if (!bumpsEpoch) {
    if (state.status === "Ongoing") return prepared(state, outcome, context);
    if (outcomeOf(state) === outcome) return state;
    throw cannotEnd(state, outcome, context);
  }
  if (isPrepared(state)) throw concurrent(context);
  if (state.status !== "Ongoing" && outcome === "commit") throw cannotEnd(state, outcome, context);
  // A client aborts without a transaction if it does not know whether its first write arrived. The bump fences that write.
  const next = prepared(state, outcome, context);
  const identity = { producer: bumped(state, context), previous: state.producer };
  return { ...state.status === "Ongoing" ? next : completed(next, context), ...identity };
}

/** Decides the outcome of an ongoing transaction. */
export function prepared(state: TransactionState, outcome: TxnOutcome, { nowMs }: TransitionContext): TransactionState {
  return { ...state, status: outcome === "commit" ? "PrepareCommit" : "PrepareAbort", updatedMs: nowMs };
}

/** Aborts an ongoing transaction and bumps the epoch. Only `previous`, if given, can recover from this. */
export function aborted(
  state: TransactionState,
  previous: TxnProducer | null,
  context: TransitionContext,
): TransactionState {
  return { ...prepared(state, "abort", context), producer: bumped(state, context), previous };
}

/** Every participant has durably stored the outcome. */
export function completed(state: TransactionState, { nowMs }: TransitionContext): TransactionState {
  const status = state.status === "PrepareCommit" ? "CompleteCommit" : "CompleteAbort";
  return { ...state, status, partitions: [], groups: [], updatedMs: nowMs };
}

/** Null if the outcome is undecided or there has been no transaction. */
export function outcomeOf({ status }: TransactionState): TxnOutcome | null {
  if (status === "PrepareCommit" || status === "CompleteCommit") return "commit";
  return status === "PrepareAbort" || status === "CompleteAbort" ? "abort" : null;
}

/** As in Kafka, the markers of a transaction that ended with an epoch bump carry the bumped epoch. */
export function markerEpochOf({ txn, producer }: TransactionState): number {
  return isSameProducer(txn, producer) ? txn.epoch : txn.epoch + 1;
}

function bumped({ producer: { producerId, epoch } }: TransactionState, context: TransitionContext): TxnProducer {
  return epoch < EPOCH_MAX ? { producerId, epoch: epoch + 1 } : { producerId: context.newProducerId(), epoch: 0 };
}

function isSameProducer(one: TxnProducer | null, other: TxnProducer | null): boolean {
  return one !== null && other !== null && one.producerId === other.producerId && one.epoch === other.epoch;
}

/** Returns the state, and throws unless `claimed` is its current producer. */
function currentOf(state: TransactionState | null, claimed: TxnProducer, context: TransitionContext): TransactionState {
  if (state !== null && isSameProducer(claimed, state.producer)) return state;
  const { producerId } = claimed;
  if (producerId === state?.producer.producerId || producerId === state?.txn.producerId) throw fenced(claimed, context);
  const detail = `Producer id ${producerId} does not belong to ${nameOf(context)}, which may have expired. ` +
    "Create a new producer";
  throw new SentinelError("invalid_producer_id_mapping", detail);
}

/** Like `currentOf`, and also throws while the previous transaction is being completed. */
function ownedBy(stored: TransactionState | null, claimed: TxnProducer, context: TransitionContext): TransactionState {
  const state = currentOf(stored, claimed, context);
  if (isPrepared(state)) throw concurrent(context);
  return state;
}

/** Returns the participants that the state lacks, without duplicates. */
function missingFrom({ partitions, groups }: TransactionState, wanted: readonly Participant[]): readonly Participant[] {
  // Verification asks for one participant at a time, and must not index a large transaction for each.
  if (wanted.length === 1) {
    const only = wanted[0]!;
    const isKnown = "groupId" in only
      ? groups.includes(only.groupId)
      : partitions.some(({ partition, topicId }) => partition === only.partition && topicId === only.topicId);
    return isKnown ? [] : wanted;
  }
  const keyOf = (each: Participant) => "groupId" in each ? ` ${each.groupId}` : `${each.partition} ${each.topicId}`;
  const missing = new Map(wanted.map((each) => [keyOf(each), each]));
  for (const each of partitions) missing.delete(keyOf(each));
  for (const groupId of groups) missing.delete(keyOf({ groupId }));
  return [...missing.values()];
}

function nameOf({ transactionalId }: TransitionContext): string {
  return `transactional id ${JSON.stringify(transactionalId)}`;
}

function fenced({ producerId, epoch }: TxnProducer, context: TransitionContext): SentinelError {
  const detail =
    `Producer ${producerId} with epoch ${epoch} is fenced: its transaction timed out, or another producer ` +
    `has initialized ${nameOf(context)}`;
  return new SentinelError("producer_fenced", detail);
}

function concurrent(context: TransitionContext): SentinelError {
  const detail = `The last transaction of ${nameOf(context)} is still being completed. Retry`;
  return new SentinelError("concurrent_transactions", detail);
}

function cannotEnd({ status }: TransactionState, outcome: TxnOutcome, context: TransitionContext): SentinelError {
  return new SentinelError("invalid_txn_state", `Cannot ${outcome}, because ${nameOf(context)} is in state ${status}`);
}
