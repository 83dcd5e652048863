/** Routes that show transactions to operators and the dashboard. */
import { z } from "zod";
import { TRANSACTION_STATUSES } from "../base/transaction.ts";
import { TRANSACTION_LIMITS } from "../base/transaction_limits.ts";
import { firstPageOf, summaryOf } from "../coordinator/transaction/transaction_summary.ts";
import { type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { integerText, noQuerySchema } from "./schemas.ts";

export const transactionsQuerySchema = z.lazy(() =>
  z.strictObject({
    state: z.enum(["open", "all"]).default("open").describe("all: also the ids without a transaction in progress"),
    limit: integerText(1, TRANSACTION_LIMITS.listedMax).optional(),
  })
);

const summarySchema = z.lazy(() =>
  z.object({
    transactionalId: z.string(),
    state: z.enum(TRANSACTION_STATUSES),
    producerId: z.number().int(),
    producerEpoch: z.number().int(),
    timeoutMs: z.number().int(),
    startedAt: z.number().int().nullable().describe("Unix time in milliseconds. Null unless a transaction is open"),
  }).meta({ id: "TransactionSummary" })
);

export const transactionListSchema = z.lazy(() =>
  z.object({
    total: z.number().int().describe("The number of matching ids, including those beyond the limit"),
    transactions: z.array(summarySchema).describe("Open transactions come first, oldest first"),
  })
);

export const transactionDescriptionSchema = z.lazy(() =>
  summarySchema.unwrap().extend({
    partitions: z.array(z.object({ topic: z.string(), partition: z.number().int() })),
    groups: z.array(z.string()),
  })
);

const readTransactionsQuery = queryReader(transactionsQuerySchema);
const readNoQuery = queryReader(noQuerySchema);

export async function listTransactions(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const { state, limit } = readTransactionsQuery(exchange.request.url);
  return respond(exchange, 200, await firstPageOf(app.broker.transactions, state === "all", limit));
}

export async function getTransaction(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  readNoQuery(exchange.request.url);
  const described = await app.broker.transactions.describe(path["id"] ?? "");
  const partitions = described.partitions.map((each) => ({ ...each }));
  const groups = described.groups.map(({ groupId }) => groupId);
  return respond(exchange, 200, { ...summaryOf(described), partitions, groups });
}
