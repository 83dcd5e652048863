/** The types that the transaction coordinator shares with the participants of a transaction (KIP-98, KIP-890). */
import type { PartitionId, ProducerId } from "./ids.ts";

/**
 * Identifies one transaction. Participants use it to recognize a delayed or repeated marker. The epoch is not enough,
 * because clients before transaction version 2 keep one epoch across many transactions. It is stored and sent to peers.
 */
export interface TxnRef {
  readonly transactionalId: string;
  readonly producerId: ProducerId;
  /** The producer epoch at the start of the transaction. */
  readonly epoch: number;
  /** Increases with each transaction of the transactional id. */
  readonly number: number;
}

export function isSameTxn(one: Omit<TxnRef, "transactionalId">, other: typeof one): boolean {
  return one.producerId === other.producerId && one.epoch === other.epoch && one.number === other.number;
}

export type TxnOutcome = "commit" | "abort";

/** A partition that a transaction writes to. The id distinguishes it from a later topic with the same name. */
export interface PartitionParticipant {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: PartitionId;
}

/** A consumer group whose offsets a transaction commits. */
export interface GroupParticipant {
  readonly groupId: string;
}

export type Participant = PartitionParticipant | GroupParticipant;

/** The producer id and epoch that a client sends with a transactional request. */
export interface TxnProducer {
  readonly producerId: ProducerId;
  readonly epoch: number;
}

/** Asks the coordinator whether a producer's ongoing transaction includes a participant. */
export interface VerifyRequest extends TxnProducer {
  readonly participant: Participant;
  /** Transaction version 2: adds the participant, and begins a transaction if none is ongoing. */
  readonly adds: boolean;
}

/** The states of a transactional id, with Kafka's names. */
export const TRANSACTION_STATUSES = [
  "Empty",
  "Ongoing",
  "PrepareCommit",
  "PrepareAbort",
  "CompleteCommit",
  "CompleteAbort",
] as const;
export type TransactionStatus = (typeof TRANSACTION_STATUSES)[number];

/** Notifies a partition leader of the outcome of a transaction. */
export interface MarkerRequest {
  readonly topicId: string;
  readonly ref: TxnRef;
  readonly outcome: TxnOutcome;
  /** These two are stored in the marker for Kafka's tools. Sentinel fences markers by `ref` instead. */
  readonly markerEpoch: number;
  readonly coordinatorEpoch: number;
}
