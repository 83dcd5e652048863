/** Helpers for opening partition logs in a key-value store. */
import type { Clock } from "../../../src/platform/clock.ts";
import type { KeyValueStore } from "../../../src/storage/key_value_store.ts";
import { TailCacheBudget } from "../../../src/storage/tail_cache.ts";
import type { LogSettings, PartitionLog } from "../../../src/storage/partition_log.ts";
import { ProducerBudget } from "../../../src/storage/producer_states.ts";
import { type LsmLogLocation, openLsmLog as openOwnerless } from "../../../src/storage/lsm_log/lsm_log_storage.ts";
import { ManualClock } from "../../manual_clock.ts";
import { own, SETTINGS } from "../log_fixture.ts";

export const SMALL_SEGMENTS: LogSettings = { ...SETTINGS, segmentBytes: 1_000 };

export interface LsmLogOptions {
  readonly partition?: number;
  readonly cacheBytes?: number;
  readonly clock?: Clock;
  /** See `own`. */
  readonly commits?: boolean;
}

export function locationOf(
  store: KeyValueStore,
  { partition = 0, clock = new ManualClock() }: LsmLogOptions = {},
): LsmLogLocation {
  const topicId = Uint8Array.from({ length: 16 }, (_, index) => index);
  return { store, clock, name: `orders-${partition}`, topicId, partition };
}

export async function openLsmLog(
  store: KeyValueStore,
  settings: LogSettings = SMALL_SEGMENTS,
  options: LsmLogOptions = {},
): Promise<PartitionLog> {
  const budgets = { tail: new TailCacheBudget(options.cacheBytes ?? 0), producers: new ProducerBudget() };
  return own(await openOwnerless(locationOf(store, options), settings, budgets), options.commits);
}
