/**
 * The records of `__transactions`. The key is the transactional id in UTF-8. The value is its `TransactionState` as JSON,
 * with producer ids as decimal strings, or null if the id was deleted.
 */
import { TRANSACTION_STATUSES, type TxnProducer } from "../../base/transaction.ts";
import { decodeUtf8, encodeUtf8 } from "../../bytes/utf8.ts";
import type { InternalFormat, InvalidRecord } from "../../cluster/internal_batch.ts";
import type { RecordInput, StoredRecord } from "../../records/record.ts";
import { EPOCH_MAX, type OneShotState, type TransactionState } from "./transaction_state.ts";

export interface TransactionRecord {
  readonly transactionalId: string;
  readonly state: TransactionState | null;
}

export const TRANSACTION_FORMAT: InternalFormat<TransactionRecord> = { encode, decode };

function encode({ transactionalId, state }: TransactionRecord): RecordInput {
  const json = state && JSON.stringify({
    ...state,
    producer: withTextId(state.producer),
    previous: state.previous && withTextId(state.previous),
    txn: withTextId(state.txn),
  });
  return { key: encodeUtf8(transactionalId), value: json === null ? null : encodeUtf8(json), headers: [] };
}

function withTextId(producer: TxnProducer): object {
  return { ...producer, producerId: String(producer.producerId) };
}

function decode({ key, value }: StoredRecord): TransactionRecord | InvalidRecord {
  const transactionalId = key === null ? null : decodeUtf8(key);
  if (transactionalId === null) return { invalidReason: "The key is not a transactional id" };
  if (value === null) return { transactionalId, state: null };
  let state: TransactionState;
  try {
    const stored = JSON.parse(decodeUtf8(value) ?? "") as TransactionState;
    const previous = stored.previous === null ? null : parsed(stored.previous);
    state = { ...stored, producer: parsed(stored.producer), previous, txn: parsed(stored.txn) };
    if (isValid(state)) return { transactionalId, state };
  } catch {
    // The value is not JSON, or lacks a field.
  }
  return { invalidReason: `The state of transactional id ${JSON.stringify(transactionalId)} is malformed` };
}

function parsed<Producer extends TxnProducer>(stored: Producer): Producer {
  return { ...stored, producerId: BigInt(stored.producerId) };
}

function isValid(state: TransactionState): boolean {
  const { status, producer, previous, txn, partitions, groups, timeoutMs, startMs, updatedMs, owner } = state;
  const isText = (value: unknown): boolean => typeof value === "string";
  const isProducer = ({ producerId, epoch }: TxnProducer): boolean =>
    producerId >= 0n && producerId < 2n ** 63n && Number.isInteger(epoch) && epoch >= 0 && epoch <= EPOCH_MAX;
  return TRANSACTION_STATUSES.includes(status) && [producer, previous ?? producer, txn].every(isProducer) &&
    [txn.number, timeoutMs, startMs, updatedMs].every(Number.isSafeInteger) && (owner === null || isText(owner)) &&
    partitions.every(({ topic, topicId, partition }) =>
      isText(topic) && isText(topicId) && Number.isInteger(partition)
    ) &&
    groups.every(isText) && (state.oneShot === undefined || isValidOneShot(state.oneShot));
}

function isValidOneShot({ key, ranges }: OneShotState): boolean {
  return ranges.flat().every((range) => range.length === 3 && range.every(Number.isSafeInteger)) &&
    (key === null || (typeof key.fingerprint === "string" && [key.windowMs, key.weight].every(Number.isSafeInteger)));
}
