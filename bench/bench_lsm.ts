/** LSM store helpers for the workloads. */
import { rm } from "node:fs/promises";
import { LsmStore } from "../src/storage/lsm/lsm_store.ts";
import type { LsmOptions } from "../src/storage/lsm/options.ts";
import { PairFormat } from "./pairs.ts";
import type { BenchContext } from "./workload.ts";

export function openLsmStore(
  { platform }: BenchContext,
  path: string,
  settings: Partial<LsmOptions> = {},
): Promise<LsmStore> {
  const { disk, clock } = platform;
  return LsmStore.open({ disk, clock, directory: path, identity: new Uint8Array(16) }, settings);
}

export async function removeLsmStore(store: LsmStore, path: string): Promise<void> {
  await store.close();
  await rm(path, { recursive: true });
}

/** Puts the key-value pairs numbered `numberAt(0)` to `numberAt(count - 1)`. Waits whenever `put` returns a promise. */
export async function fillLsmStore(store: LsmStore, count: number, numberAt: (at: number) => number): Promise<void> {
  const pairs = new PairFormat();
  for (let at = 0; at < count; at++) {
    const number = numberAt(at);
    const pending = store.put(pairs.formatKey(number), pairs.formatValue(number));
    if (pending !== undefined) await pending;
  }
}
