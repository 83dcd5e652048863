import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { SeededRandom } from "../../seeded_random.ts";

const RECORDS_MAX = 4;
const VALUE_CHARS = 200;
const RETRY_MS = 20;
/** A frozen or partitioned node never responds, so time out and retry on another node. */
const REQUEST_TIMEOUT_MS = 5_000;

export interface IdempotencyKeyTarget {
  readonly topic: string;
  readonly partition: number;
  /** Returns the current HTTP address of a random node, as `http://host:port`. */
  readonly url: () => string;
  readonly token?: string | undefined;
  readonly onAcknowledged: (offset: number) => void;
}

export interface ProducedRecord {
  readonly value: string;
  /** Null until the record is acknowledged. */
  offset: number | null;
}

/**
 * Posts records to a random node, and retries on other nodes with the same `Idempotency-Key` until they are
 * acknowledged.
 */
export class IdempotencyKeyProducer {
  readonly #name: string;
  readonly #target: IdempotencyKeyTarget;
  readonly #random: SeededRandom;
  readonly #stopped = new AbortController();
  #isStopping = false;
  /** In send order. */
  readonly records: ProducedRecord[] = [];

  constructor(name: string, target: IdempotencyKeyTarget, random: SeededRandom) {
    this.#name = name;
    this.#target = target;
    this.#random = random;
  }

  /**
   * Produces until stopped and all records are acknowledged. Throws on a non-retriable status or an incomplete
   * response.
   */
  async run(): Promise<void> {
    for (let request = 0; !this.#isStopping; request++) {
      const records = Array.from({ length: 1 + this.#random.below(RECORDS_MAX) }, (_, at): ProducedRecord => ({
        value: `${this.#name} ${request}.${at} `.padEnd(VALUE_CHARS, "."),
        offset: null,
      }));
      this.records.push(...records);
      while (records[0]!.offset === null && !this.#stopped.signal.aborted) {
        await this.#post(`${this.#name}-${request}`, records);
        await pause(RETRY_MS);
      }
    }
  }

  /** True once the producer is stopped and all records are acknowledged. */
  get isDone(): boolean {
    return this.#isStopping && this.records.at(-1)?.offset !== null;
  }

  /** Stops creating new requests. */
  stop(): void {
    this.#isStopping = true;
  }

  /** Stops, and abandons the unacknowledged request. */
  close(): void {
    this.stop();
    this.#stopped.abort();
  }

  async #post(key: string, records: readonly ProducedRecord[]): Promise<void> {
    const { topic, partition, url, token, onAcknowledged } = this.#target;
    const authHeaders = token === undefined ? {} : { authorization: `Bearer ${token}` };
    let status: number;
    let text: string;
    try {
      const response = await fetch(`${url()}/v1/topics/${topic}/records?partition=${partition}`, {
        method: "POST",
        headers: { "content-type": "application/json", "idempotency-key": `"${key}"`, ...authHeaders },
        body: JSON.stringify({ records: records.map(({ value }) => ({ value })) }),
        signal: AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]),
      });
      status = response.status;
      text = await response.text();
    } catch {
      return;
    }
    if (RETRIABLE.has(status)) return;
    assert.equal(status, 200, `rejected: ${key} got ${status} ${text}`);
    const { offsets } = JSON.parse(text) as { readonly offsets: readonly (readonly [number, number])[] };
    assert.equal(offsets.length, records.length, `lost: ${key} got ${text}`);
    for (const [at, [, offset]] of offsets.entries()) records[at]!.offset = offset;
    onAcknowledged(Math.max(...offsets.map(([, offset]) => offset)));
  }
}

/** The request is still in progress, the node is overloaded, or the node cannot reach a leader. */
const RETRIABLE: ReadonlySet<number> = new Set([207, 409, 429, 503, 504]);
