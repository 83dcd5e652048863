/**
 * Verifies that a key index matches its log under random puts, tombstones, compaction, trims, and crashes that lose the
 * tail of the store, the log or both. A lookup must return a result that was correct at some time between its start and
 * its end, and an idle index must match the log exactly.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import type { WriteBatch } from "../../../src/storage/write_batch.ts";
import type { KeyValueStore } from "../../../src/storage/key_value_store.ts";
import { forEachOperation } from "../../../src/storage/lsm/wal_format.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { YieldingClock } from "../../storage/compaction/compaction_fixture.ts";
import { bySize } from "../../test_size.ts";
import { indexOver, type IndexUnderTest, memoryStore } from "./index_fixture.ts";
import { FakeReplica, record } from "./fake_replica.ts";

const CLOSED = new SentinelError("shutting_down", "The test run has finished");
const KEYS = Array.from({ length: 12 }, (_, at) => `key-${at}`);
const ROUNDS = 250;
const SEEDS = bySize(4, 60, 600);

/** A store that can revert to its state after any write, like an unsynced store in a crash. */
class LossyStore {
  readonly #writes: { readonly key: Uint8Array; readonly value: Uint8Array | null }[][] = [];
  store: KeyValueStore = this.#recording();

  /** Drops a random number of the latest writes. */
  crash(random: SeededRandom): void {
    const kept = Math.max(0, this.#writes.length - random.below(4));
    this.#writes.length = kept;
    this.store = this.#recording();
  }

  #recording(): KeyValueStore {
    const inner = memoryStore();
    for (const write of this.#writes) {
      for (const { key, value } of write) {
        if (value === null) inner.delete(key);
        else inner.put(key, value);
      }
    }
    const writes = this.#writes;
    const write = inner.write.bind(inner);
    inner.write = (batch: WriteBatch) => {
      const operations: { key: Uint8Array; value: Uint8Array | null }[] = [];
      const { bytes } = batch;
      forEachOperation(bytes, 0, bytes.length, (at, keyBytes, valueBytes) => {
        const end = at + keyBytes;
        const value = valueBytes < 0 ? null : bytes.slice(end, end + valueBytes);
        operations.push({ key: bytes.slice(at, end), value });
      });
      writes.push(operations);
      write(batch);
    };
    inner.deleteRange = (range) => {
      const scan = inner.scan(range);
      let count = 0;
      // Record one write per key, so that a crash can occur between any two.
      for (let pair = scan.next(); pair !== null && !(pair instanceof Promise); pair = scan.next(), count += 1) {
        writes.push([{ key: pair.key, value: null }]);
        inner.delete(pair.key);
      }
      scan.close();
      return count;
    };
    return inner;
  }
}

class Run {
  readonly #random: SeededRandom;
  readonly #replica = new FakeReplica();
  readonly #lossyStore = new LossyStore();
  #fixture: IndexUnderTest;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    this.#fixture = this.#start();
  }

  async run(): Promise<void> {
    for (let round = 0; round < ROUNDS; round += 1) {
      await this.#act();
      if (this.#random.below(4) === 0) await this.#lookUpConcurrently();
    }
    await this.#checkAll();
    await this.#fixture.index.close(CLOSED);
  }

  #start(): IndexUnderTest {
    const fixture = indexOver(this.#replica, this.#lossyStore.store, new YieldingClock());
    fixture.index.start();
    return fixture;
  }

  async #act(): Promise<void> {
    switch (this.#random.below(16)) {
      case 0:
        this.#replica.compact({ keepsTombstones: this.#random.below(2) === 0 });
        break;
      case 1:
        this.#replica.trim(this.#random.below(this.#replica.highWatermark + 1));
        break;
      case 2:
        await this.#checkAll();
        break;
      case 3:
        await this.#restart();
        break;
      case 4:
        await this.#crash();
        break;
      default:
        this.#put();
    }
  }

  #put(): void {
    const count = 1 + this.#random.below(4);
    this.#replica.put(
      Array.from({ length: count }, () => {
        const key = this.#random.below(20) === 0 ? null : this.#random.pick(KEYS);
        return record(key, this.#random.below(3) === 0 ? null : String(this.#random.uint32()));
      }),
    );
  }

  async #restart(): Promise<void> {
    await this.#fixture.index.close(CLOSED);
    this.#fixture = this.#start();
  }

  /** The store and the log independently lose their latest writes. The log may then grow before the index restarts. */
  async #crash(): Promise<void> {
    await this.#fixture.index.close(CLOSED);
    this.#lossyStore.crash(this.#random);
    if (this.#random.below(2) === 0) {
      const ends = this.#replica.batches.map(({ endOffset }) => endOffset).slice(-3);
      if (ends.length > 0) this.#replica.truncate(this.#random.pick(ends));
    }
    if (this.#random.below(3) === 0) this.#put();
    this.#fixture = this.#start();
  }

  /** Runs a lookup while the log changes concurrently. */
  async #lookUpConcurrently(): Promise<void> {
    const key = this.#random.pick(KEYS);
    const allowed = [this.#replica.table().get(key) ?? null];
    this.#replica.beforeRead = () => {
      if (this.#random.below(3) !== 0) return;
      this.#put();
      allowed.push(this.#replica.table().get(key) ?? null);
      if (this.#random.below(3) === 0) this.#replica.compact({ keepsTombstones: false });
      if (this.#random.below(8) === 0) this.#replica.trim(this.#random.below(this.#replica.highWatermark));
      allowed.push(this.#replica.table().get(key) ?? null);
    };
    const startedAt = this.#replica.highWatermark;
    const { record: found, highWatermark } = await this.#fixture.find(key);
    this.#replica.beforeRead = null;
    assert.ok(
      allowed.includes(found?.offset ?? null),
      `${key}: got offset ${found?.offset}, expected one of ${allowed.join(" ")}`,
    );
    assert.ok(highWatermark >= startedAt);
  }

  async #checkAll(): Promise<void> {
    const table = this.#replica.table();
    for (const key of KEYS) assert.equal(await this.#fixture.offsetOf(key), table.get(key) ?? null, key);
  }
}

for (let seed = 1; seed <= SEEDS; seed += 1) {
  test(`PartitionIndex matches the log under random operations, seed ${seed}`, () => new Run(seed).run());
}
