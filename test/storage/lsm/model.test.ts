/**
 * Verifies that an LSM store behaves like a map under random puts, deletes, batches, range deletes, reads, scans,
 * snapshots, flushes, compactions, restarts and crashes. A seed produces the same trace on both runtimes.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "../../../src/bytes/crc32.ts";
import type { StoreSnapshot } from "../../../src/storage/key_value_store.ts";
import type { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import type { SyncMode } from "../../../src/storage/lsm/options.ts";
import { WriteBatch } from "../../../src/storage/write_batch.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { bySize } from "../../test_size.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { bytesOf, openLsmStore, pairsOf, textOfBytes } from "../lsm_fixture.ts";

const SEEDS = bySize(4, 60, 1_000);
const SEEDS_PER_TEST = 4;
const STEPS = 120;
/**
 * A hash of all disk effects and scan results of the first four seeds. It may change with the code, but not the
 * runtime.
 */
const TRACE = 965_457_372;

type Pairs = ReadonlyMap<string, string>;

class Model {
  readonly #random: SeededRandom;
  readonly #settings;
  readonly #keys: number;
  #disk = new FaultyDisk();
  #store!: LsmStore;
  /**
   * The state after each write, newest last. A crash may roll back to any state that is not older than the durable one.
   */
  #states: Pairs[] = [new Map()];
  /** The index of the newest state that is known to be durable. */
  #durable = 0;
  #snapshots: { readonly snapshot: StoreSnapshot; readonly pairs: Pairs }[] = [];
  #number = 0;
  trace = 0;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    this.#keys = this.#random.pick([5, 40, 300]);
    this.#settings = {
      syncMode: this.#random.pick(["none", "batch", "written", "always"] as const satisfies readonly SyncMode[]),
      memtableBytes: this.#random.pick([4_096, 4_096, 20_000]),
      tableBytes: this.#random.pick([4_096, 10_000]),
      level0Trigger: this.#random.pick([2, 4]),
      levelsMax: this.#random.pick([2, 3, 7]),
      blockCacheBytes: this.#random.pick([0, 5_000, 1_000_000]),
    };
  }

  get #current(): Pairs {
    return this.#states.at(-1)!;
  }

  async run(): Promise<void> {
    this.#store = await openLsmStore(this.#disk, this.#settings);
    for (let step = 0; step < STEPS; step++) await this.#step(this.#random.below(100));
    await this.#compare(this.#current);
    this.#releaseAll();
    await this.#store.close();
    assert.equal(this.#disk.openFiles, 0);
    for (const { operation, path } of this.#disk.effects) this.#addToTrace(`${operation} ${path}`);
  }

  async #step(choice: number): Promise<void> {
    if (choice < 35) await this.#write(1 + this.#random.below(30));
    else if (choice < 42) await this.#writeBatch();
    else if (choice < 45) await this.#deleteRange();
    else if (choice < 60) await this.#get();
    else if (choice < 70) await this.#scan();
    else if (choice < 74) this.#snapshots.push({ snapshot: this.#store.snapshot(), pairs: this.#current });
    else if (choice < 78) {
      this.#snapshots.splice(this.#random.below(this.#snapshots.length + 1), 1)[0]?.snapshot.release();
    } else if (choice < 82) await this.#sync();
    else if (choice < 87) await this.#store.flush().then(() => this.#allDurable());
    else if (choice < 90) await this.#store.compact();
    else if (choice < 94) await this.#restart();
    else await this.#crash();
  }

  #key(): string {
    return `key ${this.#random.below(this.#keys)}`;
  }

  #value(): string {
    return `${this.#number++}`.padEnd(this.#random.pick([1, 10, 60, 700]), "v");
  }

  #recordState(change: (pairs: Map<string, string>) => void): void {
    const pairs = new Map(this.#current);
    change(pairs);
    this.#states.push(pairs);
    if (this.#settings.syncMode === "always") this.#allDurable();
  }

  #allDurable(): void {
    this.#durable = this.#states.length - 1;
  }

  async #write(count: number): Promise<void> {
    for (let time = 0; time < count; time++) {
      const key = this.#key();
      if (this.#random.below(4) === 0) {
        await this.#store.delete(bytesOf(key));
        this.#recordState((pairs) => pairs.delete(key));
      } else {
        const value = this.#value();
        await this.#store.put(bytesOf(key), bytesOf(value));
        this.#recordState((pairs) => pairs.set(key, value));
      }
    }
  }

  async #writeBatch(): Promise<void> {
    const batch = new WriteBatch();
    const changes: (readonly [string, string | null])[] = [];
    for (let count = this.#random.below(20); count > 0; count--) {
      const value = this.#random.below(3) === 0 ? null : this.#value();
      changes.push([this.#key(), value]);
    }
    for (const [key, value] of changes) {
      if (value === null) batch.delete(bytesOf(key));
      else batch.put(bytesOf(key), bytesOf(value));
    }
    await this.#store.write(batch);
    this.#recordState((pairs) => {
      for (const [key, value] of changes) {
        if (value === null) pairs.delete(key);
        else pairs.set(key, value);
      }
    });
  }

  async #deleteRange(): Promise<void> {
    const { from, to } = this.#range();
    const deleted = [...this.#current.keys()].filter((key) => key >= from && key < to);
    assert.equal(await this.#store.deleteRange({ from: bytesOf(from), to: bytesOf(to) }), deleted.length);
    if (deleted.length === 0) return;
    this.#recordState((pairs) => {
      for (const key of deleted) pairs.delete(key);
    });
  }

  #range(): { readonly from: string; readonly to: string } {
    return { from: this.#key(), to: this.#key() };
  }

  /** Picks the current state or one of the open snapshots. */
  #pickView(): { readonly pairs: Pairs; readonly snapshot?: StoreSnapshot } {
    const held = this.#snapshots[this.#random.below(2 * this.#snapshots.length + 1)];
    return held ?? { pairs: this.#current };
  }

  async #get(): Promise<void> {
    const { pairs, snapshot } = this.#pickView();
    const key = this.#key();
    assert.equal(textOfBytes(await this.#store.get(bytesOf(key), snapshot)), pairs.get(key) ?? null);
  }

  async #scan(): Promise<void> {
    const { pairs, snapshot } = this.#pickView();
    const { from, to } = this.#range();
    const reverse = this.#random.below(2) === 0;
    const expected = sorted(pairs).filter(([key]) => key >= from && key < to).map(([key, value]) => `${key}=${value}`);
    const found = await pairsOf(this.#store, {
      from: bytesOf(from),
      to: bytesOf(to),
      reverse,
      ...(snapshot === undefined ? {} : { snapshot }),
    });
    assert.deepEqual(found, reverse ? expected.reverse() : expected);
    this.#addToTrace(found.join());
  }

  async #sync(): Promise<void> {
    await this.#store.sync();
    this.#allDurable();
  }

  #releaseAll(): void {
    for (const { snapshot } of this.#snapshots) snapshot.release();
    this.#snapshots = [];
  }

  async #restart(): Promise<void> {
    this.#releaseAll();
    await this.#store.close();
    this.#allDurable();
    this.#store = await openLsmStore(this.#disk, this.#settings);
    assert.equal(this.#store.report.records, 0);
  }

  async #crash(): Promise<void> {
    this.#snapshots = [];
    const sequence = this.#store.stats().sequence;
    for (const { operation, path } of this.#disk.effects) this.#addToTrace(`${operation} ${path}`);
    this.#disk = this.#disk.crash(this.#random.pick(["kill", "lost", "some"] as const), this.#random);
    this.#store = await openLsmStore(this.#disk, this.#settings);
    assert.ok(this.#store.stats().sequence > sequence, "I38: a sequence number could be reused after a crash");
    const found = (await pairsOf(this.#store)).join("\n");
    const at = this.#states.findLastIndex((pairs) => textOf(pairs) === found);
    assert.ok(at >= this.#durable, `I37: recovered ${found}, which matches no state since ${this.#durable}`);
    this.#states = [this.#states[at]!];
    this.#durable = 0;
    await this.#compare(this.#current);
  }

  async #compare(pairs: Pairs): Promise<void> {
    assert.equal((await pairsOf(this.#store)).join("\n"), textOf(pairs));
    for (let key = 0; key < this.#keys; key++) {
      const name = `key ${key}`;
      assert.equal(textOfBytes(await this.#store.get(bytesOf(name))), pairs.get(name) ?? null, name);
    }
  }

  #addToTrace(text: string): void {
    this.trace = crc32(bytesOf(text), this.trace);
  }
}

function sorted(pairs: Pairs): (readonly [string, string])[] {
  return [...pairs].sort(([left], [right]) => (left < right ? -1 : left > right ? 1 : 0));
}

function textOf(pairs: Pairs): string {
  return sorted(pairs).map(([key, value]) => `${key}=${value}`).join("\n");
}

async function traceOf(seed: number): Promise<number> {
  const model = new Model(seed);
  try {
    await model.run();
  } catch (thrown) {
    throw new Error(`Seed ${seed}`, { cause: thrown });
  }
  return model.trace;
}

for (let first = 1; first <= SEEDS; first += SEEDS_PER_TEST) {
  test(`LsmStore matches a map model, starting at seed ${first}`, async () => {
    let trace = 0;
    for (let seed = first; seed < first + SEEDS_PER_TEST; seed++) {
      trace = (Math.imul(trace, 31) + await traceOf(seed)) >>> 0;
    }
    // A seed must produce the same run on every runtime.
    if (first === 1) assert.equal(trace, TRACE);
  });
}
