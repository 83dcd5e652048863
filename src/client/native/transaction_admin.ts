import {
  abortTransactionReply,
  type DescribeTransactionReply,
  describeTransactionReply,
  type ListTransactionsReply,
  listTransactionsReply,
} from "../../protocols/native/wire/transaction_messages.ts";
import type { SendRequest } from "./group_client.ts";

/** Inspects and aborts Kafka transactions. */
export class TransactionAdmin {
  readonly #request: SendRequest;

  constructor(request: SendRequest) {
    this.#request = request;
  }

  /** Lists open transactions, oldest first. With `all`, the other transactional ids follow. */
  list(all: boolean): Promise<ListTransactionsReply> {
    return this.#request("listTransactions", { all }, listTransactionsReply);
  }

  /** Rejects with `unknown_transactional_id`. */
  describe(transactionalId: string): Promise<DescribeTransactionReply> {
    return this.#request("describeTransaction", { transactionalId }, describeTransactionReply);
  }

  /** Aborts the ongoing transaction and fences its producer. Returns false if no transaction was ongoing. */
  async abort(transactionalId: string): Promise<boolean> {
    return (await this.#request("abortTransaction", { transactionalId }, abortTransactionReply)).aborted;
  }
}
