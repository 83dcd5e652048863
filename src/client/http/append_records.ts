/** Sends a produce request and retries it. An idempotency key ensures that retries do not duplicate records. */
import { ClientError, errorOfProblem } from "./client_error.ts";
import type { RecordMetadata } from "./client_interface.ts";
import { type HttpTransport, parseJson, pathWith, topicPath } from "./transport.ts";

export interface AppendOptions {
  readonly partition?: number | undefined;
  /** The caller's idempotency key. Defaults to a random one. */
  readonly idempotencyKey?: string | undefined;
  /** If false, no idempotency key is generated, so a retry after a lost response may duplicate the records. */
  readonly idempotent?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The broker remembers a generated key for 15 minutes, so a later retry could store the records again. */
const RETRY_KEY_MS_MAX = 600_000;

/** The result for one record. */
export type AppendOutcome = RecordMetadata | ClientError;

/**
 * Appends the encoded records and returns one result per record, in order. Throws if the broker rejected the entire
 * request, or if no attempt got a response before the retry timeout.
 */
export async function appendRecords(
  transport: HttpTransport,
  topic: string,
  encoded: readonly Uint8Array[],
  { partition, idempotencyKey, idempotent = true, signal }: AppendOptions,
): Promise<AppendOutcome[]> {
  const { codec } = transport;
  const { key, headers, retryForMs } = idempotencyOf(transport, idempotencyKey, idempotent);
  const request = {
    method: "POST",
    path: pathWith(`${topicPath(topic)}/records`, { partition }),
    headers: { "content-type": codec.bodyType, ...headers },
    body: codec.joinRecords(encoded),
    signal,
  };
  let partial: AppendOutcome[] | null = null;
  try {
    return await transport.retry(signal, async () => {
      const outcomes = outcomesOf(parseJson(await transport.once(request)), encoded.length);
      const failure = outcomes.find((outcome) => outcome instanceof ClientError && outcome.isTransient);
      if (failure === undefined || key === null) return outcomes;
      // A retry with the same idempotency key appends only the records that are still missing.
      partial = outcomes;
      throw failure;
    }, retryForMs);
  } catch (thrown) {
    if (partial !== null && thrown instanceof ClientError) return partial;
    throw thrown;
  }
}

/** Returns a request's idempotency key, its header, and how long the request can safely be retried. */
export function idempotencyOf(
  { keys, retryForMs }: HttpTransport,
  callerKey: string | undefined,
  generatesKey: boolean,
) {
  const key = callerKey ?? (generatesKey ? keys.next() : null);
  const isRetryKey = key !== null && callerKey === undefined;
  return {
    key,
    // A structured field string (RFC 9651 §3.3.3).
    headers: key === null ? {} : { "idempotency-key": `"${key}"${isRetryKey ? ";retry" : ""}` },
    retryForMs: isRetryKey ? Math.min(retryForMs, RETRY_KEY_MS_MAX) : retryForMs,
  };
}

interface ProduceResponse {
  readonly offsets?: readonly (readonly [partition: number, offset: number])[];
  readonly results?: readonly (RecordMetadata | { readonly problem: Readonly<Record<string, unknown>> })[];
}

function outcomesOf(response: unknown, count: number): AppendOutcome[] {
  const { offsets, results } = (response ?? {}) as ProduceResponse;
  // Only `results` reports duplicates and failures.
  const outcomes = results?.map((result) => "problem" in result ? errorOfProblem(result.problem) : result) ??
    offsets?.map(([partition, offset]) => ({ partition, offset }));
  if (outcomes?.length === count) return outcomes;
  throw new ClientError(
    "unexpected_response",
    `The response has results for ${outcomes?.length ?? 0} records, expected ${count}`,
  );
}
