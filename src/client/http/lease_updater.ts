/**
 * Sends a worker's acks, nacks, extends and releases. One request is in flight at a time, which keeps the updates of a
 * lease in order and lets the next batch fill up without a timer.
 */
import { ClientError, errorOfProblem } from "./client_error.ts";
import type { JobFailure } from "./job.ts";
import { type HttpTransport, jsonRequest, parseJson } from "./transport.ts";

/** The broker's limit on entries per request. */
export const UPDATES_MAX = 1_000;
/** The lists of a request, in the order of their results. */
const KINDS = ["acks", "nacks", "extends", "releases"] as const;

export interface LeaseUpdate {
  readonly kind: typeof KINDS[number];
  readonly lease: string;
  /** Omitted for an extend, which covers the entire lease. */
  readonly offsets?: readonly number[];
  readonly failure?: JobFailure;
  /** For an extend: the new duration. The default is the queue's current setting, which the worker does not know. */
  readonly ms?: number;
  /** Called once, with null on success. The error `lease_fenced` means that the worker has lost the lease. */
  readonly settle: (error: unknown) => void;
}

interface Result {
  /** The acknowledged records were already finished. */
  readonly duplicate?: boolean;
  readonly problem?: Readonly<Record<string, unknown>>;
}

export class LeaseUpdater {
  readonly #transport: HttpTransport;
  readonly #path: string;
  readonly #signal: AbortSignal;
  readonly #onProgress: () => void;
  #waiting: LeaseUpdate[] = [];
  #pending = 0;

  /** `onProgress` is called after each batch has been settled. Aborting `signal` fails all updates. */
  constructor(transport: HttpTransport, groupPath: string, signal: AbortSignal, onProgress: () => void) {
    this.#transport = transport;
    this.#path = `${groupPath}/ack`;
    this.#signal = signal;
    this.#onProgress = onProgress;
  }

  /** The number of updates that are not settled yet. */
  get pending(): number {
    return this.#pending;
  }

  add(update: LeaseUpdate): void {
    this.#waiting.push(update);
    if (++this.#pending === 1) void this.#sendAll();
  }

  async #sendAll(): Promise<void> {
    // Yield once, so that handlers that finish together share a request.
    await null;
    while (this.#pending > 0) {
      const batch = this.#waiting.splice(0, UPDATES_MAX);
      await this.#send(batch);
      this.#pending -= batch.length;
      this.#onProgress();
    }
  }

  /** Settles every update of the batch. Never rejects. */
  async #send(batch: readonly LeaseUpdate[]): Promise<void> {
    const entries = entriesOf(batch);
    let errors: readonly (ClientError | null)[];
    try {
      errors = await this.#post(entries);
    } catch (thrown) {
      // Dead-lettering needs extra permissions. A worker that lacks them must not lose the other updates too.
      const isDenied = thrown instanceof ClientError && thrown.status === 403;
      const others = isDenied ? batch.filter(({ failure }) => failure?.deadLetter !== true) : [];
      const retried = new Set(others.length < batch.length ? others : []);
      for (const update of batch) if (!retried.has(update)) update.settle(thrown);
      if (retried.size > 0) await this.#send(others);
      return;
    }
    entries.forEach((updates, at) => updates.forEach(({ settle }) => settle(errors[at])));
  }

  #post(entries: readonly (readonly LeaseUpdate[])[]): Promise<(ClientError | null)[]> {
    const body: Record<string, object[]> = {};
    for (const updates of entries) {
      const { kind, lease, ms, failure } = updates[0]!;
      const offsets = kind === "extends" ? undefined : updates.flatMap((update) => update.offsets!);
      (body[kind] ??= []).push({ lease, offsets, ms, ...failure });
    }
    const request = jsonRequest("POST", this.#path, body, this.#signal);
    return this.#transport.retry(this.#signal, async (attempt) => {
      const { results } = Object(parseJson(await this.#transport.once(request))) as { results?: Result[] };
      if (results?.length !== entries.length) {
        throw new ClientError("unexpected_response", `Got ${results?.length} results for ${entries.length} updates`);
      }
      return results.map((result, at) => {
        const error = errorOf(result);
        if (error?.isTransient === true) throw error;
        if (attempt === 0 || error?.code !== "lease_fenced") return error;
        // An earlier attempt may have succeeded although its response was lost. Its effect is not a lost lease.
        const { kind } = entries[at]![0]!;
        return result.duplicate === true || kind === "nacks" || kind === "releases" ? null : error;
      });
    });
  }
}

/** Groups updates into the entries of a request, in the order of their results. The acks of a lease share an entry. */
function entriesOf(batch: readonly LeaseUpdate[]): LeaseUpdate[][] {
  const entries = new Map<string | LeaseUpdate, LeaseUpdate[]>();
  for (const kind of KINDS) {
    for (const update of batch) {
      if (update.kind !== kind) continue;
      const key = kind === "acks" ? update.lease : update;
      if (entries.get(key)?.push(update) === undefined) entries.set(key, [update]);
    }
  }
  return [...entries.values()];
}

function errorOf({ problem, duplicate }: Result): ClientError | null {
  if (problem !== undefined) return errorOfProblem(problem);
  return duplicate === true
    ? new ClientError("lease_fenced", "The lease expired, and the job was finished elsewhere")
    : null;
}
