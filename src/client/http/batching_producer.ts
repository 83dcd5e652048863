/**
 * Gathers records into requests. One request is under way at a time: records keep their order, and a fast source fills
 * the next request meanwhile, without a timer.
 */
import { type AppendOutcome, appendRecords } from "./append_records.ts";
import { ClientError } from "./client_error.ts";
import type { Producer, ProducerOptions, RecordInput, RecordMetadata } from "./client_interface.ts";
import { type HttpTransport, pause } from "./transport.ts";

/** Far below the broker's limits (`GET /v1/limits`), and large enough that one sync serves many records. */
export const BATCH_RECORDS_MAX = 5_000;
export const BATCH_BYTES_MAX = 1024 * 1024;
const BUFFER_BYTES = 8 * 1024 * 1024;
/** What a record costs besides its bytes. */
const RECORD_BYTES = 100;

interface Waiting {
  readonly encoded: Uint8Array;
  readonly settle: (outcome: AppendOutcome | { readonly reason: unknown }) => void;
}

export class BatchingProducer implements Producer {
  readonly #requests: HttpTransport;
  readonly #topic: string;
  readonly #options: ProducerOptions;
  readonly #bufferBytes: number;
  #waiting: Waiting[] = [];
  #heldBytes = 0;
  #sending: Promise<void> | null = null;
  #room = Promise.withResolvers<void>();
  /**
   * Resolved `ready` promises that no `send` has used yet. Concurrent senders resume together and the first may fill the
   * buffer, so each permit admits one record even then.
   */
  #permits = 0;
  #failure: { readonly reason: unknown } | null = null;
  #activeFlushes = 0;
  #isClosed = false;

  constructor(requests: HttpTransport, topic: string, options: ProducerOptions) {
    this.#requests = requests;
    this.#topic = topic;
    this.#options = options;
    this.#bufferBytes = options.bufferBytes ?? BUFFER_BYTES;
    this.#room.resolve();
  }

  get ready(): Promise<void> {
    return this.#room.promise.then(() => void (this.#permits += 1));
  }

  send(record: RecordInput): Promise<RecordMetadata> {
    // No later `flush` will report this error, so an ignored promise must surface as an unhandled rejection.
    if (this.#isClosed) return Promise.reject(new ClientError("closed", `The producer of ${this.#topic} is closed`));
    let stored: Promise<RecordMetadata>;
    try {
      stored = this.#add(record);
    } catch (reason) {
      this.#failure ??= { reason };
      stored = Promise.reject(reason);
    }
    // The caller may ignore the promise: `flush` and `close` report the first failure.
    stored.catch(() => {});
    return stored;
  }

  async flush(): Promise<void> {
    this.#activeFlushes += 1;
    while (this.#sending !== null) await this.#sending;
    this.#activeFlushes -= 1;
    const failure = this.#failure;
    // Concurrent calls cover the same records, so each of them reports the failure.
    if (this.#activeFlushes === 0) this.#failure = null;
    if (failure !== null) throw failure.reason;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.flush();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Queues the record. Throws synchronously if it cannot be queued. */
  #add(record: RecordInput): Promise<RecordMetadata> {
    this.#options.signal?.throwIfAborted();
    if (this.#permits > 0) this.#permits -= 1;
    else if (this.#heldBytes >= this.#bufferBytes) {
      const message = `Record not sent: the producer's buffer holds ${this.#heldBytes} bytes and bufferBytes is ` +
        `${this.#bufferBytes}. Await producer.ready before each send`;
      throw new ClientError("buffer_full", message);
    }
    const encoded = this.#requests.codec.encodeRecord(record);
    return new Promise((resolve, reject) => {
      this.#hold(encoded.length + RECORD_BYTES);
      this.#waiting.push({
        encoded,
        settle: (outcome) => {
          this.#hold(-encoded.length - RECORD_BYTES);
          if ("offset" in outcome) return resolve(outcome);
          const reason = "reason" in outcome ? outcome.reason : outcome;
          this.#failure ??= { reason };
          reject(reason);
        },
      });
      this.#sending ??= this.#sendAll();
    });
  }

  #hold(bytes: number): void {
    const wasFull = this.#heldBytes >= this.#bufferBytes;
    this.#heldBytes += bytes;
    const isFull = this.#heldBytes >= this.#bufferBytes;
    if (isFull && !wasFull) this.#room = Promise.withResolvers();
    if (wasFull && !isFull) this.#room.resolve();
  }

  async #sendAll(): Promise<void> {
    const { lingerMs = 0, signal } = this.#options;
    // What is sent in the same turn travels together.
    await null;
    while (this.#waiting.length > 0) {
      try {
        if (lingerMs > 0) await pause(this.#requests.world.clock, lingerMs, signal);
        await this.#sendBatch(this.#takeBatch());
      } catch (reason) {
        // The caller has given up.
        for (const { settle } of this.#waiting.splice(0)) settle({ reason });
      }
    }
    this.#sending = null;
  }

  #takeBatch(): Waiting[] {
    let bytes = 0;
    let count = 0;
    while (count < Math.min(this.#waiting.length, BATCH_RECORDS_MAX)) {
      bytes += this.#waiting[count]!.encoded.length + 1;
      if (bytes > BATCH_BYTES_MAX && count > 0) break;
      count += 1;
    }
    return this.#waiting.splice(0, count);
  }

  /** Never fails: each record is told what became of it. */
  async #sendBatch(batch: readonly Waiting[]): Promise<void> {
    try {
      const encoded = batch.map((waiting) => waiting.encoded);
      const outcomes = await appendRecords(this.#requests, this.#topic, encoded, this.#options);
      batch.forEach(({ settle }, at) => settle(outcomes[at]!));
    } catch (reason) {
      const refused = refusedRecords(reason, batch.length);
      const good = batch.filter((_, at) => !refused.has(at));
      batch.forEach(({ settle }, at) => refused.has(at) && settle({ reason }));
      // One bad record means that nothing was stored: the others are sent without it.
      if (good.length > 0) await this.#sendBatch(good);
    }
  }
}

/** The records that the answer points at (`/3/value`); without a pointer, all. */
function refusedRecords(reason: unknown, count: number): ReadonlySet<number> {
  const errors = reason instanceof ClientError ? reason.problem["errors"] : undefined;
  const places = Array.isArray(errors)
    ? errors.map((error) => Number(/^\/(\d+)(?:\/|$)/.exec(String(error?.pointer))?.[1] ?? NaN))
    : [];
  const isReported = places.length > 0 && places.every((place) => place < count);
  return new Set(isReported ? places : Array.from({ length: count }, (_, at) => at));
}
