/** How far groups are behind in time. */
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Replica } from "../../cluster/replica.ts";
import { readVisible } from "../../partitions/fetch/read_visible.ts";
import type { TopicRegistry } from "../../partitions/topic_registry.ts";
import type { PartitionStateSource } from "../../partitions/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { GroupLag } from "./groups_api.ts";

/** Offsets of one partition whose time is remembered: about one for each group that reads it. */
const KNOWN_OFFSETS_MAX = 64;

/** Looks up when the first record came that a group has not committed: the newest time of its batch. */
export class TimeLag {
  readonly #topics: TopicRegistry;
  readonly #clock: Clock;
  /** A group that stands still is asked about again and again. */
  readonly #known = new WeakMap<Replica, Map<Offset, TimestampMs>>();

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
      let timestamp = this.#known.get(replica)?.get(first) ?? null;
      if (timestamp === null && readsLeft > 0) {
        readsLeft -= 1;
        timestamp = await this.#read(replica, first);
      }
      found.push(timestamp === null ? null : Math.max(0, this.#clock.nowMs() - timestamp));
    }
    return found;
  }

  /** Null: the partition cannot be read, or its records have no time. */
  async #read(replica: Replica, offset: Offset): Promise<TimestampMs | null> {
    // Metrics must not wait for a bucket: they are how one learns that it fails.
    if (replica.past && offset < replica.past.localStartOffset) return replica.past.timestampNear(offset);
    try {
      const [batch] = await readVisible(replica, offset, 1);
      if (batch === undefined || batch.maxTimestamp < 0) return null;
      let known = this.#known.get(replica);
      if (known === undefined || known.size >= KNOWN_OFFSETS_MAX) {
        known = new Map();
        this.#known.set(replica, known);
      }
      known.set(offset, batch.maxTimestamp);
      return batch.maxTimestamp;
    } catch {
      // The partition is offline, or the offset was trimmed meanwhile; both are told elsewhere.
      return null;
    }
  }
}

/** A coordinator knows the positions, and the leaders where their partitions end: it may have no replica of them. */
export async function withLeaderEndOffsets(
  broker: PartitionStateSource,
  lags: readonly GroupLag[],
): Promise<GroupLag[]> {
  const topics = [...new Set(lags.map(({ topic }) => topic))];
  const states = new Map((await broker.partitionStates(topics)).map((each, at) => [topics[at], each]));
  return lags.map((lag) => {
    const end = states.get(lag.topic)?.[lag.partition]?.highWatermark ?? lag.end;
    return { ...lag, end, lag: Math.max(0, end - lag.offset) };
  });
}
