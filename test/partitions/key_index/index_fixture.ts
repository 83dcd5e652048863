/** A key index over an in-memory replica and an in-memory store. */
import { nodeCompression } from "../../../adapters/node/compression.ts";
import type { SentinelError } from "../../../src/base/errors.ts";
import { emptyCounters } from "../../../src/partitions/counters.ts";
import { KeyIndexStore } from "../../../src/partitions/key_index/key_index_store.ts";
import { type FoundRecord, KeyLookupTask } from "../../../src/partitions/key_index/key_lookup.ts";
import { PartitionIndex } from "../../../src/partitions/key_index/partition_index.ts";
import { Semaphore } from "../../../src/base/async.ts";
import type { Clock } from "../../../src/platform/clock.ts";
import type { KeyValueStore } from "../../../src/storage/key_value_store.ts";
import { MemoryStore } from "../../storage/lsm/memory_store.ts";
import { PartitionKeys } from "../../../src/storage/lsm_log/partition_keys.ts";
import { bytes, type FakeReplica } from "./fake_replica.ts";

export const KEYS = new PartitionKeys(Uint8Array.from({ length: 16 }, (_, at) => at), 0);

export const memoryStore = (): MemoryStore => new MemoryStore(() => 0);

export interface IndexUnderTest {
  readonly index: PartitionIndex;
  readonly counters: ReturnType<typeof emptyCounters>;
  readonly failures: SentinelError[];
  readonly clock: Clock;
  find(key: string | Uint8Array, waitMs?: number): Promise<FoundRecord>;
  /** Returns the offset of the key's latest record, or null. */
  offsetOf(key: string): Promise<number | null>;
}

export function indexOver(replica: FakeReplica, store: KeyValueStore, clock: Clock): IndexUnderTest {
  const counters = emptyCounters();
  const failures: SentinelError[] = [];
  const index = new PartitionIndex({
    replica,
    openStore: () => Promise.resolve(new KeyIndexStore(store, KEYS)),
    clock,
    compression: nodeCompression,
    updateSlots: new Semaphore(4),
    counters,
    onFailure: (error) => failures.push(error),
  });
  const reads = new Semaphore(8);
  const find = (key: string | Uint8Array, waitMs = 10_000) => {
    const keyBytes = typeof key === "string" ? bytes(key) : key;
    return new KeyLookupTask({ index, key: keyBytes, waitMs, clock, compression: nodeCompression, reads }).run();
  };
  return {
    index,
    counters,
    failures,
    clock,
    find,
    offsetOf: async (key) => (await find(key)).record?.offset ?? null,
  };
}
