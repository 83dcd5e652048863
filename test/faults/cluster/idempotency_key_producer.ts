import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { SeededRandom } from "../../seeded_random.ts";

const RECORDS_MAX = 4;
const VALUE_CHARS = 200;
const RETRY_MS = 20;
/** A node that is frozen or cut off does not answer; another one does. */
const REQUEST_TIMEOUT_MS = 5_000;

export interface KeyedTarget {
  readonly topic: string;
  readonly partition: number;
  /** Where some node has its HTTP API now, `http://host:port`. */
  readonly url: () => string;
  readonly token?: string | undefined;
  readonly onAcknowledged: (offset: number) => void;
}

export interface KeyedRecord {
  readonly value: string;
  /** Null: there is no answer yet. */
  offset: number | null;
}

/** Posts records to any node, and the same again with the same `Idempotency-Key` to another until it is answered. */
export class KeyedProducer {
  readonly #name: string;
  readonly #target: KeyedTarget;
  readonly #random: SeededRandom;
  readonly #stopped = new AbortController();
  #isStopping = false;
  /** In the order of sending. */
  readonly records: KeyedRecord[] = [];

  constructor(name: string, target: KeyedTarget, random: SeededRandom) {
    this.#name = name;
    this.#target = target;
    this.#random = random;
  }

  /** Produces until it is stopped and everything has its answer. Fails when a node breaks its promise. */
  async run(): Promise<void> {
    for (let request = 0; !this.#isStopping; request++) {
      const records = Array.from({ length: 1 + this.#random.below(RECORDS_MAX) }, (_, at): KeyedRecord => ({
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

  /** It is stopped, and everything has its answer. */
  get isDone(): boolean {
    return this.#isStopping && this.records.at(-1)?.offset !== null;
  }

  /** No new requests from now on. */
  stop(): void {
    this.#isStopping = true;
  }

  /** Gives up what has no answer yet. */
  close(): void {
    this.stop();
    this.#stopped.abort();
  }

  async #post(key: string, records: readonly KeyedRecord[]): Promise<void> {
    const { topic, partition, url, token, onAcknowledged } = this.#target;
    const signed = token === undefined ? {} : { authorization: `Bearer ${token}` };
    let status: number;
    let text: string;
    try {
      const response = await fetch(`${url()}/v1/topics/${topic}/records?partition=${partition}`, {
        method: "POST",
        headers: { "content-type": "application/json", "idempotency-key": `"${key}"`, ...signed },
        body: JSON.stringify({ records: records.map(({ value }) => ({ value })) }),
        signal: AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]),
      });
      status = response.status;
      text = await response.text();
    } catch {
      return;
    }
    if (RETRIABLE.has(status)) return;
    assert.equal(status, 200, `refused: ${key} got ${status} ${text}`);
    const { offsets } = JSON.parse(text) as { readonly offsets: readonly (readonly [number, number])[] };
    assert.equal(offsets.length, records.length, `lost: ${key} got ${text}`);
    for (const [at, [, offset]] of offsets.entries()) records[at]!.offset = offset;
    onAcknowledged(Math.max(...offsets.map(([, offset]) => offset)));
  }
}

/** The request is still in work, the node is busy, or it knows no leader that answers. */
const RETRIABLE: ReadonlySet<number> = new Set([207, 409, 429, 503, 504]);
