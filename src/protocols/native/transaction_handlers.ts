import { firstPageOf, summaryOf } from "../../coordinator/transaction/transaction_summary.ts";
import type { HandlerContext } from "./handler_context.ts";
import { type Payload, readPayload } from "./wire/payload.ts";
import { listTransactionsRequest, transactionRequest } from "./wire/transaction_messages.ts";

export async function handleListTransactions({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  return await firstPageOf(broker.transactions, readPayload(payload, listTransactionsRequest).all);
}

export async function handleDescribeTransaction({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const described = await broker.transactions.describe(readPayload(payload, transactionRequest).transactionalId);
  const partitions = described.partitions.map((each) => ({ ...each }));
  return { ...summaryOf(described), partitions, groups: described.groups.map(({ groupId }) => groupId) };
}

export async function handleAbortTransaction({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  return { aborted: await broker.transactions.abort(readPayload(payload, transactionRequest).transactionalId) };
}
