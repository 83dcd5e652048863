/** The form in which the HTTP API and the native protocol show transactions. */
import { TRANSACTION_STATUSES } from "../../base/transaction.ts";
import { TRANSACTION_LIMITS } from "../../base/transaction_limits.ts";
import type { TransactionFilter, TransactionListing } from "./transaction_service.ts";
import { isInProgress } from "./transaction_state.ts";

const OPEN: TransactionFilter = { statuses: TRANSACTION_STATUSES.filter((status) => isInProgress({ status })) };

export function summaryOf({ transactionalId, status, producerId, epoch, timeoutMs, startMs }: TransactionListing) {
  const producer = { producerId: Number(producerId), producerEpoch: epoch };
  return { transactionalId, state: status, ...producer, timeoutMs, startedAt: startMs };
}

/** Lists open transactions, oldest first. With `includesIdle`, the other ids follow by name. */
export async function firstPageOf(
  source: { list(filter: TransactionFilter): Promise<TransactionListing[]> },
  includesIdle: boolean,
  limit: number = TRANSACTION_LIMITS.listedMax,
) {
  const listed = await source.list(includesIdle ? {} : OPEN);
  const startOf = ({ startMs }: TransactionListing): number => startMs ?? Number.MAX_SAFE_INTEGER;
  listed.sort((one, other) => startOf(one) - startOf(other) || (one.transactionalId < other.transactionalId ? -1 : 1));
  return { total: listed.length, transactions: listed.slice(0, limit).map(summaryOf) };
}
