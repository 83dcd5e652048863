/**
 * The partition leader's part of a transaction. It admits a transactional batch only if the coordinator has the partition
 * in the producer's ongoing transaction (KIP-890), and makes sure that a marker closes only its own transaction.
 *
 * For one leader epoch, the leader remembers in memory which transaction it has verified for each producer. This replaces
 * Kafka's fencing of markers by coordinator epoch and producer epoch, which lets a repeated commit marker publish the next
 * transaction of a client that keeps its epoch.
 *
 * A response of the coordinator can arrive after the marker of the same transaction. It is then discarded, because a batch
 * would reopen the transaction with nothing left to close it, and a second marker could close the next one.
 */
import { Mutex, withTimeout } from "../../base/async.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { FairShare, type Owner } from "../../base/fair_share.ts";
import {
  type Epoch,
  type Offset,
  partitionName,
  type ProducerId,
  TRANSACTIONAL_PRODUCER_ID_MIN,
} from "../../base/ids.ts";
import { isSameTxn, type MarkerRequest, type TxnRef, type VerifyRequest } from "../../base/transaction.ts";
import { TRANSACTION_LIMITS } from "../../base/transaction_limits.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import { notLeader, type Replica, type ReplicaAppend } from "../../cluster/replica.ts";
import type { Clock } from "../../platform/clock.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { buildMarkerBatch } from "../../records/transaction_marker.ts";
import { sequenceAfter } from "../../storage/producer_states.ts";
import type { ProduceTransaction } from "../types.ts";

export interface TransactionVerifierOptions {
  readonly clock: Clock;
  /** These two call the transaction's coordinator, on whichever node it runs. */
  readonly verify: (transactionalId: string, request: VerifyRequest) => Promise<TxnRef>;
  readonly isPrepared: (ref: TxnRef) => Promise<boolean>;
}

export interface TransactionalAppend extends ProduceTransaction {
  readonly topicId: string;
  readonly batch: RecordBatch;
  readonly owner: Owner;
}

/** Exists while a producer has a verified transaction or a request in flight. */
interface ProducerEntry {
  verified: TxnRef | null;
  /** Keeps the producer's batches in order while one of them waits for the coordinator. */
  readonly appends: Mutex;
  /** For each call to the coordinator that is in flight, the markers that have been appended since it began. */
  readonly calls: Set<TxnRef[]>;
  requests: number;
  readonly owner: Owner;
}

/** The state of one partition for one leader epoch. */
interface Term {
  readonly epoch: Epoch;
  readonly producers: Map<ProducerId, ProducerEntry>;
  readonly share: FairShare;
}

export class TransactionVerifier {
  readonly #options: TransactionVerifierOptions;
  readonly #terms = new WeakMap<Replica, Term>();

  constructor(options: TransactionVerifierOptions) {
    this.#options = options;
  }

  /**
   * Calls `append` once the batch is verified and the log has capacity. A producer's batches are appended in the order of
   * the calls.
   *
   * Fails with `invalid_producer_epoch` or `invalid_producer_id_mapping` for a fenced producer, with
   * `transaction_abortable` if the partition is not in its transaction, and with `not_enough_replicas`, which producers
   * retry, if the coordinator is unavailable.
   */
  async append(replica: Replica, request: TransactionalAppend, append: () => ReplicaAppend): Promise<ReplicaAppend> {
    const { batch, transactionalId, owner } = request;
    const term = this.#termOf(replica);
    if (!term.producers.has(batch.producerId)) assertCapacity(replica, term, batch.producerId, owner);
    return await withEntry(term, batch.producerId, owner, (entry) =>
      entry.appends.run(async () => {
        while (true) {
          assertInTerm(replica, term);
          const { verified } = entry;
          const isVerified = verified?.epoch === batch.producerEpoch && verified.transactionalId === transactionalId;
          // A duplicate appends nothing, and its transaction may have ended.
          const wait = isVerified || isDuplicate(replica, batch)
            ? replica.waitForCapacity()
            : this.#verify(replica, entry, request);
          if (wait === null) return append();
          await wait;
        }
      }));
  }

  /**
   * Resolves when the transaction is durably closed in this partition. The call may be delayed or repeated. It bypasses
   * the produce queue, quotas and limits, so that an overloaded partition can still complete its transactions.
   */
  async writeMarker(replica: Replica, request: MarkerRequest): Promise<void> {
    const { ref } = request;
    const term = this.#termOf(replica);
    await withEntry(term, ref.producerId, null, async (entry) => {
      while (true) {
        assertInTerm(replica, term);
        const open = replica.openTransaction(ref.producerId);
        // The epoch check matters for a pooled producer id that has moved on to another transactional id. A coordinator
        // that has lost its record of the completion reports `ref` as prepared again.
        const isStale = entry.verified === null ? (open?.epoch ?? -1) > ref.epoch : !isSameTxn(entry.verified, ref);
        if (isStale) return await confirmLeadership(replica);
        // Without an open transaction the marker closes nothing, but committing it proves that no newer leader has one.
        if (entry.verified !== null || open === null) {
          return await this.#appendMarker(replica, entry, request);
        }
        // An earlier leader verified the open transaction. It can only be `ref` if that has not been completed.
        const markers: TxnRef[] = [];
        entry.calls.add(markers);
        try {
          if (!await this.#options.isPrepared(ref)) return;
        } finally {
          entry.calls.delete(markers);
        }
        assertInTerm(replica, term);
        if (entry.verified === null && !markers.some((marker) => isSameTxn(marker, ref))) {
          return await this.#appendMarker(replica, entry, request);
        }
      }
    });
  }

  /** Aborts the transaction that began at `firstOffset`, if it is still open. No coordinator may have it in progress. */
  async abortHanging(replica: Replica, producerId: ProducerId, firstOffset: Offset): Promise<void> {
    const term = this.#termOf(replica);
    const open = replica.openTransaction(producerId);
    if (open?.firstOffset !== firstOffset) return await confirmLeadership(replica);
    const marker = buildMarkerBatch(
      { producerId, producerEpoch: open.epoch, outcome: "abort" },
      this.#options.clock.nowMs(),
    );
    await withEntry(term, producerId, null, (entry) => {
      const { acknowledged } = replica.append([marker], { epoch: term.epoch });
      entry.verified = null;
      return acknowledged;
    });
  }

  #termOf(replica: Replica): Term {
    assertLeads(replica);
    const known = this.#terms.get(replica);
    if (known?.epoch === replica.epoch) return known;
    const share = new FairShare(TRANSACTION_LIMITS.partitionProducersMax, "transactions in this partition");
    const term = { epoch: replica.epoch, producers: new Map(), share };
    this.#terms.set(replica, term);
    return term;
  }

  /** Sets `entry.verified`, unless the transaction's marker has arrived in the meantime. */
  async #verify({ topic, partition }: Replica, entry: ProducerEntry, request: TransactionalAppend): Promise<void> {
    const { clock, verify } = this.#options;
    const { transactionalId, topicId, adds, batch: { producerId, producerEpoch: epoch } } = request;
    const call = () => verify(transactionalId, { producerId, epoch, participant: { topic, topicId, partition }, adds });
    const markers: TxnRef[] = [];
    entry.calls.add(markers);
    try {
      const ref = await withTimeout(clock, TRANSACTION_LIMITS.verificationMsMax, call);
      if (!markers.some((marker) => isSameTxn(marker, ref))) entry.verified = ref;
    } catch (thrown) {
      throw produceErrorOf(asSentinelError(thrown));
    } finally {
      entry.calls.delete(markers);
    }
  }

  #appendMarker(replica: Replica, entry: ProducerEntry, request: MarkerRequest): Promise<void> {
    const { ref, outcome, markerEpoch: producerEpoch, coordinatorEpoch } = request;
    const marker = { producerId: ref.producerId, producerEpoch, outcome, coordinatorEpoch };
    const { acknowledged } = replica.append([buildMarkerBatch(marker, this.#options.clock.nowMs())]);
    entry.verified = null;
    for (const markers of entry.calls) markers.push(ref);
    return acknowledged;
  }
}

/**
 * Throws `invalid_txn_state` for a non-transactional batch with the id of a transactional producer. Nothing verifies the
 * sender of such a batch, so any writer of the topic could take the producer's next sequence number. The producer's own
 * batch would then be dropped as a duplicate, and its transaction would commit without it. A higher epoch would fence
 * the producer in this partition, even after InitProducerId. Kafka rejects the batch only during an open transaction.
 */
export function assertNotTransactionalProducer({ producerId }: RecordBatch): void {
  if (producerId < TRANSACTIONAL_PRODUCER_ID_MIN || producerId >= 2n * TRANSACTIONAL_PRODUCER_ID_MIN) return;
  const detail = `Producer ${producerId} is transactional, but sent a non-transactional batch. ` +
    "Begin a transaction, or use a producer without a transactional id";
  throw new SentinelError("invalid_txn_state", detail);
}

/**
 * Throws `transaction_abortable` if an earlier leader has stored only the first of a request's batches. The others would
 * skip verification along with the duplicate, and their offsets would not follow its offsets.
 */
export function assertNotPartlyStored(replica: Replica, batches: readonly RecordBatch[]): void {
  if (batches.length === 1 || !isDuplicate(replica, batches[0]!) || isDuplicate(replica, batches.at(-1)!)) return;
  const detail = `A failover of ${partitionName(replica.topic, replica.partition)} lost some of the records`;
  throw new SentinelError("transaction_abortable", detail);
}

/** Calls `work` synchronously, and keeps the producer's entry at least until it has finished. */
async function withEntry<Result>(
  { producers, share }: Term,
  producerId: ProducerId,
  owner: Owner,
  work: (entry: ProducerEntry) => Promise<Result>,
): Promise<Result> {
  let entry = producers.get(producerId);
  if (entry === undefined) {
    producers.set(producerId, entry = { verified: null, appends: new Mutex(), calls: new Set(), requests: 0, owner });
    share.add(owner);
  }
  entry.requests += 1;
  try {
    return await work(entry);
  } finally {
    entry.requests -= 1;
    if (entry.requests === 0 && entry.verified === null) {
      producers.delete(producerId);
      share.release(entry.owner);
    }
  }
}

/** A transaction from an earlier leader's epoch is always allowed to continue. */
function assertCapacity(replica: Replica, { share }: Term, producerId: ProducerId, owner: Owner): void {
  if (share.available(owner) > 0 || replica.openTransaction(producerId) !== null) return;
  throw share.error(owner, "Retry when some have ended");
}

function assertInTerm(replica: Replica, { epoch }: Term): void {
  if (replica.failure !== null) throw replica.failure;
  if (!replica.isLeader || replica.epoch !== epoch) throw notLeader(replica);
}

async function confirmLeadership(replica: Replica): Promise<void> {
  await replica.confirmLeadership?.();
}

function isDuplicate(replica: Replica, batch: RecordBatch): boolean {
  const producer = replica.producer(batch.producerId);
  if (producer?.epoch !== batch.producerEpoch) return false;
  const last = sequenceAfter(batch.baseSequence, batch.lastOffsetDelta);
  return producer.batches.some((each) => each.firstSequence === batch.baseSequence && each.lastSequence === last);
}

/** Producers do not expect a coordinator's errors in a Produce response. */
function produceErrorOf(error: SentinelError): SentinelError {
  const { code, message } = error;
  if (code === "producer_fenced") return new SentinelError("invalid_producer_epoch", message);
  if (code === "invalid_producer_id_mapping" || code === "transaction_abortable" || code === "internal") return error;
  return new SentinelError(
    "not_enough_replicas",
    `Cannot verify the batch with its transaction coordinator: ${message}`,
  );
}
