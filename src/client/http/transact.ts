/** Sends a transaction. Its body is JSON with either codec. */
import { idempotencyOf } from "./append_records.ts";
import { checkOptions, ClientError } from "./client_error.ts";
import type { RecordMetadata, Transaction, TransactOptions } from "./client_interface.ts";
import { recordJson } from "./json_codec.ts";
import { decoded, type HttpTransport, jsonRequest, parseJson } from "./transport.ts";

interface TransactionResponse {
  readonly writes: readonly { readonly offsets: readonly (readonly [partition: number, offset: number])[] }[];
}

export async function transact(
  transport: HttpTransport,
  transaction: Transaction,
  options: TransactOptions,
): Promise<RecordMetadata[][]> {
  checkOptions("transact", transaction, ["writes", "acks"]);
  checkOptions("transact", options, ["idempotencyKey", "signal"]);
  const { signal, idempotencyKey } = options;
  const receipts = (transaction.acks ?? []).map((job) => job?.receipt);
  const group = receipts[0]?.group;
  if (receipts.some((receipt) => !receipt?.lease || receipt.group !== group)) {
    throw new ClientError("invalid_parameter", "acks must be jobs of one group, as the handler received them");
  }
  const writes = transaction.writes?.map(({ topic, records }) => ({
    topic,
    records: records.map((each) => recordJson(each)),
  }));
  const acks = receipts.map(({ lease, offset }) => ({ lease, offsets: [offset] }));
  const request = jsonRequest("POST", "/v1/transactions", { writes, group, acks }, signal);
  // A job can be acknowledged only once, so the broker need not remember a key to reject a repeat.
  const { headers, retryForMs } = idempotencyOf(transport, idempotencyKey, acks.length === 0);
  const keyed = { ...request, headers: { ...request.headers, ...headers } };
  const committed = transport.retry(signal, () => transport.once(keyed), retryForMs);
  for (const receipt of receipts) receipt.track?.(committed);
  const response = parseJson(await committed) as TransactionResponse;
  return decoded(() =>
    response.writes.map(({ offsets }) => offsets.map(([partition, offset]) => ({ partition, offset })))
  );
}
