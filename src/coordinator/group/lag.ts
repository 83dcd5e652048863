/** Consumer lag, measured in time and in offsets. */
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Replica } from "../../cluster/replica.ts";
import { readVisible } from "../../partitions/fetch/read_visible.ts";
import type { TopicRegistry } from "../../partitions/topic_registry.ts";
import type { PartitionStateSource } from "../../partitions/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { GroupLag } from "./groups_api.ts";

/** The number of cached offset timestamps per partition. Each consuming group needs about one. */
const CACHED_OFFSETS_MAX = 64;

/** The time of the first record at or after an offset, or the high watermark up to which there is no such record. */
type FirstRecord = { readonly timestamp: TimestampMs } | { readonly noneBelow: Offset };

/**
 * Looks up the time of a group's first uncommitted record, using the max timestamp of its batch. Transaction markers and
 * aborted records do not count, because most clients never commit past those at the end of a partition.
 */
export class TimeLag {
  readonly #topics: TopicRegistry;
  readonly #clock: Clock;
  /** Caches timestamps, because the same offset is looked up repeatedly while a group is stalled. */
  readonly #timestampCache = new WeakMap<Replica, Map<Offset, FirstRecord>>();

  constructor(topics: TopicRegistry, clock: Clock) {
    this.#topics = topics;
    this.#clock = clock;
  }

  /** See `GroupsApi.lagsMs`. */
  async read(lags: readonly GroupLag[]): Promise<(number | null)[]> {
    const found: (number | null)[] = [];
    let readsLeft = LIMITS.groupLagReadsMax;
    for (const { topic, partition, offset, lag } of lags) {
      const replica = this.#topics.get(topic)?.replicas[partition];
      if (lag === 0 || replica === undefined) {
        found.push(lag === 0 ? 0 : null);
        continue;
      }
      const first = Math.max(offset, replica.startOffset);
      let record = this.#timestampCache.get(replica)?.get(first) ?? null;
      if (record !== null && "noneBelow" in record && record.noneBelow !== replica.visibleHighWatermark) record = null;
      if (record === null && readsLeft > 0) {
        readsLeft -= 1;
        record = await this.#read(replica, first);
      }
      found.push(record && ("noneBelow" in record ? 0 : Math.max(0, this.#clock.nowMs() - record.timestamp)));
    }
    return found;
  }

  /** Returns null if the partition is unreadable or the batch has no timestamp. */
  async #read(replica: Replica, offset: Offset): Promise<FirstRecord | null> {
    // Metrics must not block on the object store, because operators rely on them to detect its outages.
    if (replica.remote && offset < replica.remote.localStartOffset) {
      const timestamp = replica.remote.timestampNear(offset);
      return timestamp === null ? null : { timestamp };
    }
    try {
      let [batch] = await readVisible(replica, offset, 1);
      const { visibleHighWatermark: end, visibleLastStableOffset: lastStable } = replica;
      if (batch?.isTransactional && offset < lastStable) {
        const scope = { isolation: "committed", omittedBytes: 0 } as const;
        const batches = await readVisible(replica, offset, LIMITS.groupLagScanBytes, scope);
        const next = batches.at(-1)?.endOffset ?? offset;
        batch = batches.find(({ isControl, recordCount }) => !isControl && recordCount > 0);
        if (batch === undefined && next >= end) return this.#cache(replica, offset, { noneBelow: end });
        // The scan has ended at an open transaction or at its limit.
        batch ??= (await readVisible(replica, next, 1))[0];
      }
      if (batch === undefined || batch.maxTimestamp < 0) return null;
      const record = { timestamp: batch.maxTimestamp };
      // The batch of an open transaction can still be aborted.
      return batch.isTransactional && batch.endOffset > lastStable ? record : this.#cache(replica, offset, record);
    } catch {
      // The partition is offline, or the offset was trimmed concurrently. Both are reported separately.
      return null;
    }
  }

  #cache(replica: Replica, offset: Offset, record: FirstRecord): FirstRecord {
    let cache = this.#timestampCache.get(replica);
    if (cache === undefined || cache.size >= CACHED_OFFSETS_MAX) {
      cache = new Map();
      this.#timestampCache.set(replica, cache);
    }
    cache.set(offset, record);
    return record;
  }
}

/** Recomputes lags from the leaders' high watermarks, because the coordinator may have no replica of the partitions. */
export async function withLeaderEndOffsets(
  broker: PartitionStateSource,
  lags: readonly GroupLag[],
): Promise<GroupLag[]> {
  const topics = [...new Set(lags.map(({ topic }) => topic))];
  const states = new Map((await broker.partitionStates(topics)).map((each, at) => [topics[at], each]));
  return lags.map((lag) => {
    const end = states.get(lag.topic)?.[lag.partition]?.highWatermark ?? lag.end;
    return { ...lag, end, lag: Math.max(0, end - lag.offset - (lag.finished ?? 0)) };
  });
}
