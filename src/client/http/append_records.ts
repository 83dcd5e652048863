/** Appending records: one request that is sent until it is answered, and stored once however often it is sent. */
import { ClientError, errorOfProblem } from "./client_error.ts";
import type { RecordMetadata } from "./client_interface.ts";
import { type HttpTransport, parseJson, pathWith, topicPath } from "./transport.ts";

export interface AppendOptions {
  readonly partition?: number | undefined;
  /** A key that the caller knows the request by. Default: one of its own. */
  readonly idempotencyKey?: string | undefined;
  /** false: no key at all. A lost answer may then store the records twice. */
  readonly idempotent?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** What became of one record. */
export type AppendOutcome = RecordMetadata | ClientError;

/**
 * Stores the encoded records; an outcome for each, in order. Fails when the request as a whole was refused (nothing is
 * stored then), or was not answered until the end.
 */
export async function appendRecords(
  requests: HttpTransport,
  topic: string,
  encoded: readonly Uint8Array[],
  { partition, idempotencyKey, idempotent = true, signal }: AppendOptions,
): Promise<AppendOutcome[]> {
  const { codec, keys } = requests;
  const key = idempotencyKey ?? (idempotent ? keys.next() : null);
  const done = key === null ? [] : keys.takeDone(topic);
  const request = {
    method: "POST",
    path: pathWith(`${topicPath(topic)}/records`, { partition }),
    headers: {
      "content-type": codec.bodyType,
      ...(key === null ? {} : { "idempotency-key": quoted(key) }),
      ...(done.length === 0 ? {} : { "idempotency-done": done.map(quoted).join(", ") }),
    },
    body: codec.joinRecords(encoded),
    signal,
  };
  let partial: AppendOutcome[] | null = null;
  try {
    return await requests.retry(signal, async (attempt) => {
      const outcomes = outcomesOf(parseJson(await requests.once(request)), encoded.length);
      const failure = outcomes.find((outcome) => outcome instanceof ClientError && outcome.isPassing);
      if (failure === undefined && key !== null && idempotencyKey === undefined && attempt === 0) {
        keys.finish(topic, key);
      }
      if (failure === undefined || key === null) return outcomes;
      // Sent again with its key, the request stores what is missing, and nothing else.
      partial = outcomes;
      throw failure;
    });
  } catch (thrown) {
    if (partial !== null && thrown instanceof ClientError) return partial;
    throw thrown;
  }
}

/** A string of structured fields (RFC 9651 §3.3.3). */
function quoted(key: string): string {
  return `"${key}"`;
}

interface ProduceAnswer {
  readonly offsets?: readonly (readonly [partition: number, offset: number])[];
  readonly results?: readonly (RecordMetadata | { readonly problem: Readonly<Record<string, unknown>> })[];
}

function outcomesOf(answer: unknown, count: number): AppendOutcome[] {
  const { offsets, results } = (answer ?? {}) as ProduceAnswer;
  const outcomes = offsets?.map(([partition, offset]) => ({ partition, offset })) ??
    results?.map((result) => "problem" in result ? errorOfProblem(result.problem) : result);
  if (outcomes?.length === count) return outcomes;
  throw new ClientError(
    "unexpected_answer",
    `The answer tells of ${outcomes?.length ?? 0} records in place of ${count}`,
  );
}
