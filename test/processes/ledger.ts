/** Records the outcome of every produce request and compares it with the log. */
import assert from "node:assert/strict";
import type { NativeClient } from "../../src/client/native/native_client.ts";
import type { StoredRecord } from "../../src/records/record.ts";

const FETCH_RECORDS = 10_000;
const FETCH_BYTES = 8 * 1024 * 1024;

interface SentPlace {
  readonly request: number;
  readonly index: number;
}

/** Values must be unique strings, so that each identifies one record. */
export class Ledger {
  /** The request number of each sent value and its index within that request. */
  readonly #sent: Map<string, SentPlace> = new Map();
  #requestCount = 0;
  readonly #rejected: Set<string> = new Set();
  /** By `topic-partition`, then offset. */
  readonly #acknowledged: Map<string, Map<number, string>> = new Map();
  #acknowledgedCount = 0;
  readonly #watchers: Set<() => void> = new Set();

  get acknowledgedCount(): number {
    return this.#acknowledgedCount;
  }

  get rejectedCount(): number {
    return this.#rejected.size;
  }

  /** Records the values of one request, in order. */
  sending(values: readonly string[]): void {
    this.#requestCount += 1;
    for (const [index, value] of values.entries()) {
      assert.ok(!this.#sent.has(value), `${value} was sent before`);
      this.#sent.set(value, { request: this.#requestCount, index });
    }
  }

  /** Returns the value acknowledged at an offset, or undefined. */
  acknowledgedAt(topic: string, partition: number, offset: number): string | undefined {
    return this.#acknowledged.get(`${topic}-${partition}`)?.get(offset);
  }

  /** Records that the broker rejected these values, so they must never appear. */
  rejected(values: readonly string[]): void {
    for (const value of values) this.#rejected.add(value);
  }

  acknowledged(topic: string, partition: number, offset: number, value: string): void {
    const name = `${topic}-${partition}`;
    let offsets = this.#acknowledged.get(name);
    if (offsets === undefined) this.#acknowledged.set(name, offsets = new Map());
    assert.equal(offsets.get(offset), undefined, `${name} offset ${offset} was acknowledged twice`);
    offsets.set(offset, value);
    this.#acknowledgedCount += 1;
    for (const watcher of [...this.#watchers]) watcher();
  }

  /** Resolves after `count` more records are acknowledged. */
  async moreAcknowledged(count: number): Promise<void> {
    const goal = this.#acknowledgedCount + count;
    await new Promise<void>((resolve) => {
      const look = (): void => {
        if (this.#acknowledgedCount < goal) return;
        this.#watchers.delete(look);
        resolve();
      };
      this.#watchers.add(look);
    });
  }

  /**
   * Reads an entire topic and returns its record count. Asserts that every acknowledged record is at its offset, that
   * offsets have no gaps, that each request kept its order, and that no record is rejected, duplicated or unknown. A
   * failure message starts with its kind: lost, changed, reordered, duplicate, rejected or phantom. `mayBeOffline` also
   * allows partitions that no longer accept writes.
   */
  async compare(client: NativeClient, topic: string, { mayBeOffline = false } = {}): Promise<number> {
    const { partitions } = await client.describeTopic(topic);
    const seen = new Set<string>();
    for (const { partition, offline } of partitions) {
      if (!mayBeOffline) assert.equal(offline, undefined, `${topic}-${partition} is offline: ${offline}`);
      const values = (await readPartition(client, topic, partition)).map((record) => textOf(record));
      for (const [offset, value] of this.#acknowledged.get(`${topic}-${partition}`) ?? []) {
        if (values[offset] === value) continue;
        const kind = values.includes(value) ? "reordered" : values[offset] === undefined ? "lost" : "changed";
        assert.fail(
          `${kind}: ${topic}-${partition} (${values.length} records) offset ${offset}: acknowledged was ${
            start(value)
          }, there is ${start(values[offset])}`,
        );
      }
      /** The index of the last value seen in this partition, by request. */
      const lastIndexes = new Map<number, number>();
      for (const value of values) {
        const place = this.#sent.get(value);
        if (place === undefined) {
          assert.fail(`phantom: ${topic}-${partition} has a record that was never sent: ${start(value)}`);
        }
        if (this.#rejected.has(value)) {
          assert.fail(`rejected: ${topic}-${partition} has a record that was rejected: ${start(value)}`);
        }
        if (seen.has(value)) assert.fail(`duplicate: ${topic} has twice: ${start(value)}`);
        seen.add(value);
        if (place.index < (lastIndexes.get(place.request) ?? -1)) {
          assert.fail(`reordered: ${topic}-${partition} has ${start(value)} behind what was sent after it`);
        }
        lastIndexes.set(place.request, place.index);
      }
    }
    return seen.size;
  }
}

/** Reads all records of a partition. Fails on a missing or duplicate offset. */
export async function readPartition(client: NativeClient, topic: string, partition: number): Promise<StoredRecord[]> {
  const records: StoredRecord[] = [];
  while (true) {
    const offset = records.length;
    const page = await client.fetch({ topic, partition, offset, maxRecords: FETCH_RECORDS, maxBytes: FETCH_BYTES });
    for (const record of page.records) {
      if (record.offset !== records.length) {
        assert.fail(`${topic}-${partition} has a hole: offset ${record.offset} comes after ${records.length} records`);
      }
      records.push(record);
    }
    if (page.records.length > 0) continue;
    assert.equal(records.length, page.highWatermark, `${topic}-${partition} ends before its high watermark`);
    return records;
  }
}

const decoder = new TextDecoder("utf-8", { fatal: true });

function textOf({ value }: StoredRecord): string {
  return value === null ? "(null)" : decoder.decode(value);
}

function start(value: string | undefined): string {
  return value === undefined ? "nothing" : `${value.slice(0, 40)} (${value.length} characters)`;
}

/** Compares these topics with the ledger and returns their total record count. */
export async function compareTopics(
  broker: { connect(): Promise<NativeClient> },
  ledger: Ledger,
  topics: readonly string[],
  options: { readonly mayBeOffline?: boolean } = {},
): Promise<number> {
  const client = await broker.connect();
  try {
    let count = 0;
    for (const topic of topics) count += await ledger.compare(client, topic, options);
    return count;
  } finally {
    client.close();
  }
}
