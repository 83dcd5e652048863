/**
 * Batches records into produce requests. Only one request is in flight at a time, which preserves record order and lets
 * the next batch fill up without a timer.
 */
import { type AppendOutcome, appendRecords } from "./append_records.ts";
import { ClientError } from "./client_error.ts";
import type { Producer, ProducerOptions, RecordInput, RecordMetadata } from "./client_interface.ts";
import type { Schedule } from "./record_codec.ts";
import { type HttpTransport, pause } from "./transport.ts";

/** Well below the broker's limits (`GET /v1/limits`), but large enough to amortize one fsync over many records. */
export const BATCH_RECORDS_MAX = 5_000;
export const BATCH_BYTES_MAX = 1024 * 1024;
const BUFFER_BYTES = 8 * 1024 * 1024;
/** The estimated memory overhead of a buffered record. */
const RECORD_BYTES = 100;

interface PendingRecord {
  readonly encoded: Uint8Array;
  readonly settle: (outcome: AppendOutcome | { readonly reason: unknown }) => void;
}

export class BatchingProducer implements Producer {
  readonly #transport: HttpTransport;
  readonly #topic: string;
  readonly #options: ProducerOptions;
  readonly #bufferBytes: number;
  #waiting: PendingRecord[] = [];
  #heldBytes = 0;
  #sending: Promise<void> | null = null;
  /** Pending while the buffer is full. */
  #capacity = Promise.resolve();
  #resolveCapacity = (): void => {};
  /**
   * Resolved `ready` promises that no `send` has used yet. Concurrent senders resume together and the first may fill the
   * buffer, so each permit admits one record even then.
   */
  #permits = 0;
  #failure: { readonly reason: unknown } | null = null;
  #activeFlushes = 0;
  #isClosed = false;

  constructor(transport: HttpTransport, topic: string, options: ProducerOptions) {
    this.#transport = transport;
    this.#topic = topic;
    this.#options = options;
    this.#bufferBytes = options.bufferBytes ?? BUFFER_BYTES;
  }

  get ready(): Promise<void> {
    return this.#capacity.then(() => void (this.#permits += 1));
  }

  /** With a `schedule`, the result has the scheduled record's id and due time instead of a position. */
  send(record: RecordInput, schedule?: Schedule): Promise<RecordMetadata> {
    // No later `flush` will report this error, so an ignored promise must surface as an unhandled rejection.
    if (this.#isClosed) return Promise.reject(new ClientError("closed", `The producer of ${this.#topic} is closed`));
    let stored: Promise<RecordMetadata>;
    try {
      stored = this.#add(record, schedule);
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
  #add(record: RecordInput, schedule: Schedule | undefined): Promise<RecordMetadata> {
    this.#options.signal?.throwIfAborted();
    if (this.#permits > 0) this.#permits -= 1;
    else if (this.#heldBytes >= this.#bufferBytes) {
      const message = `Record not sent: the producer's buffer holds ${this.#heldBytes} bytes and bufferBytes is ` +
        `${this.#bufferBytes}. Await producer.ready before each send`;
      throw new ClientError("buffer_full", message);
    }
    const encoded = this.#transport.codec.encodeRecord(record, schedule);
    return new Promise((resolve, reject) => {
      this.#hold(encoded.length + RECORD_BYTES);
      this.#waiting.push({
        encoded,
        settle: (outcome) => {
          this.#hold(-encoded.length - RECORD_BYTES);
          if (!(outcome instanceof ClientError) && !("reason" in outcome)) return resolve(outcome);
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
    if (isFull && !wasFull) this.#capacity = new Promise((resolve) => this.#resolveCapacity = resolve);
    if (wasFull && !isFull) this.#resolveCapacity();
  }

  async #sendAll(): Promise<void> {
    const { lingerMs = 0, signal } = this.#options;
    // Yield once, so that records sent synchronously one after another share a request.
    await null;
    while (this.#waiting.length > 0) {
      try {
        if (lingerMs > 0) await pause(this.#transport.platform.clock, lingerMs, signal);
        await this.#sendBatch(this.#takeBatch());
      } catch (reason) {
        // The caller aborted the signal.
        for (const { settle } of this.#waiting.splice(0)) settle({ reason });
      }
    }
    this.#sending = null;
  }

  #takeBatch(): PendingRecord[] {
    let bytes = 0;
    let count = 0;
    while (count < Math.min(this.#waiting.length, BATCH_RECORDS_MAX)) {
      bytes += this.#waiting[count]!.encoded.length + 1;
      if (bytes > BATCH_BYTES_MAX && count > 0) break;
      count += 1;
    }
    return this.#waiting.splice(0, count);
  }

  /** Sends a batch and settles each record's promise. Never rejects. */
  async #sendBatch(batch: readonly PendingRecord[]): Promise<void> {
    try {
      const encoded = batch.map((waiting) => waiting.encoded);
      const outcomes = await appendRecords(this.#transport, this.#topic, encoded, this.#options);
      batch.forEach(({ settle }, at) => settle(outcomes[at]!));
    } catch (reason) {
      const rejected = rejectedRecords(reason, batch.length);
      const valid = batch.filter((_, at) => !rejected.has(at));
      batch.forEach(({ settle }, at) => rejected.has(at) && settle({ reason }));
      // The broker stores nothing if any record is invalid, so resend the valid ones.
      if (valid.length > 0) await this.#sendBatch(valid);
    }
  }
}

/** Returns the indexes that the error's JSON pointers (`/3/value`) refer to, or all indexes if there are none. */
function rejectedRecords(reason: unknown, count: number): ReadonlySet<number> {
  const errors = reason instanceof ClientError ? reason.problem["errors"] : undefined;
  const indexes = Array.isArray(errors)
    ? errors.map((error) => Number(/^\/(\d+)(?:\/|$)/.exec(String(error?.pointer))?.[1] ?? NaN))
    : [];
  const isReported = indexes.length > 0 && indexes.every((index) => index < count);
  return new Set(isReported ? indexes : Array.from({ length: count }, (_, at) => at));
}
