import type { Clock } from "../src/platform/clock.ts";

/** A load-generating client that has one request in flight at a time. */
export interface LoadClient {
  /** Sends one request and waits for the complete response. Rejects on an error response. */
  exchange(): Promise<void>;
  close(): void;
}

export interface LoadResult {
  readonly requests: number;
  readonly perSecond: number;
}

/**
 * Runs a closed-loop load: each client sends its next request as soon as it has a response, until `durationMs` has
 * elapsed. Requests that are still in flight then are awaited, and count toward both the total and the elapsed time.
 */
export async function runLoad(clock: Clock, clients: readonly LoadClient[], durationMs: number): Promise<LoadResult> {
  const startMs = clock.monotonicMs();
  const endMs = startMs + durationMs;
  let count = 0;
  const run = async (client: LoadClient) => {
    do {
      await client.exchange();
      count += 1;
    } while (clock.monotonicMs() < endMs);
  };
  await Promise.all(clients.map(run));
  return { requests: count, perSecond: count / (clock.monotonicMs() - startMs) * 1_000 };
}
