/** The messages that inspect and abort Kafka transactions. */
import { z } from "zod";
import { partitionIndex, text } from "./fields.ts";

const summary = z.object({
  transactionalId: text,
  state: text,
  producerId: z.number(),
  producerEpoch: z.number(),
  timeoutMs: z.number(),
  startedAt: z.number().nullable(),
});

export const listTransactionsRequest = z.object({ all: z.boolean().default(false) });
export const listTransactionsReply = z.object({ total: z.number(), transactions: z.array(summary) });

export const transactionRequest = z.object({ transactionalId: text });
export const describeTransactionReply = summary.extend({
  partitions: z.array(z.object({ topic: text, partition: partitionIndex })),
  groups: z.array(text),
});
export const abortTransactionReply = z.object({ aborted: z.boolean() });

export type TransactionSummary = z.output<typeof summary>;
export type ListTransactionsReply = z.output<typeof listTransactionsReply>;
export type DescribeTransactionReply = z.output<typeof describeTransactionReply>;
