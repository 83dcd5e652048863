/** Helpers for LSM stores on in-memory disks, with string keys and values. */
import type { Clock } from "../../src/platform/clock.ts";
import type { Disk } from "../../src/platform/disk.ts";
import type { KeyValueStore, ScanOptions } from "../../src/storage/key_value_store.ts";
import { LsmStore } from "../../src/storage/lsm/lsm_store.ts";
import type { LsmLocation } from "../../src/storage/lsm/state.ts";
import type { LsmOptions } from "../../src/storage/lsm/options.ts";
import type { RecoveryGuard } from "../../src/storage/recovery_guard.ts";
import { ManualClock } from "../manual_clock.ts";

export const LSM_DIRECTORY = "/data/tree";
export const LSM_IDENTITY = Uint8Array.from({ length: 16 }, (_, index) => index + 1);
/** Tiny sizes, so that memtables, tables and levels fill quickly. */
export const SMALL_LSM_OPTIONS: Partial<LsmOptions> = {
  memtableBytes: 4_096,
  tableBytes: 4_096,
  levelBytesBase: 8_192,
  levelMultiplier: 2,
  blockCacheBytes: 16_384,
};

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export const bytesOf = (text: string): Uint8Array => encoder.encode(text);
export const textOfBytes = (bytes: Uint8Array | null): string | null => bytes === null ? null : decoder.decode(bytes);

export function lsmLocation(disk: Disk, clock: Clock = new ManualClock()): LsmLocation {
  return { disk, clock, directory: LSM_DIRECTORY, identity: LSM_IDENTITY };
}

export async function openLsmStore(
  disk: Disk,
  settings: Partial<LsmOptions> = {},
  clock?: Clock,
  guard?: RecoveryGuard,
): Promise<LsmStore> {
  await disk.createDirectory("/data");
  await disk.syncDirectory("/");
  return await LsmStore.open({ ...lsmLocation(disk, clock), guard }, { ...SMALL_LSM_OPTIONS, ...settings });
}

/** Returns all entries of a range as `key=value` strings. */
export async function pairsOf(store: KeyValueStore, options: ScanOptions = {}): Promise<string[]> {
  const scan = store.scan(options);
  const pairs: string[] = [];
  try {
    for (let pair = await scan.next(); pair !== null; pair = await scan.next()) {
      pairs.push(`${decoder.decode(pair.key)}=${decoder.decode(pair.value)}`);
    }
  } finally {
    scan.close();
  }
  return pairs;
}

export async function valueOf(store: KeyValueStore, key: string): Promise<string | null> {
  return textOfBytes(await store.get(bytesOf(key)));
}

export async function putText(store: KeyValueStore, key: string, value: string): Promise<void> {
  await store.put(bytesOf(key), bytesOf(value));
}
