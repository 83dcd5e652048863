/**
 * A group's committed offsets. Only durable offsets are visible, so an offset returned to a client survives a crash.
 * In-flight commits are tracked so that a deletion covers them too.
 */
import type { TimestampMs } from "../../base/ids.ts";
import type { CommittedOffset, OffsetToCommit, TopicPartition } from "./types.ts";

interface Slot {
  committed: CommittedOffset | null;
  /** When `committed.offset` last changed. */
  advancedMs: TimestampMs;
  /** The number of commits that are appended but not yet durable. */
  inFlight: number;
}

/** Totals over all groups of one coordinator shard. */
export interface OffsetTotals {
  committedOffsets: number;
  /** For each topic, the groups that have committed offsets or in-flight commits for it. */
  readonly groupsByTopic: Map<string, Set<string>>;
}

/** How many additional offsets the metadata of a committed offset counts as. */
function metadataWeight(committed: Pick<CommittedOffset, "metadata"> | null): number {
  return committed === null ? 0 : committed.metadata.length >> 8;
}

/** How much committing `offset` would add to the `weight` of `offsets`. */
export function addedWeight(
  offsets: GroupOffsets | undefined,
  offset: TopicPartition & { readonly metadata: string },
): number {
  const before = offsets?.get(offset.topic, offset.partition) ?? null;
  return Math.max(0, (before === null ? 1 : 0) + metadataWeight(offset) - metadataWeight(before));
}

export class GroupOffsets {
  readonly #groupId: string;
  readonly #totals: OffsetTotals;
  readonly #topics = new Map<string, Map<number, Slot>>();
  #count = 0;
  #weight = 0;

  constructor(groupId: string, totals: OffsetTotals) {
    this.#groupId = groupId;
    this.#totals = totals;
  }

  /** The number of durable offsets. */
  get count(): number {
    return this.#count;
  }

  /** What the offsets, including in-flight ones, count against `committedOffsetsMax`. */
  get weight(): number {
    return this.#weight;
  }

  /** Whether there are no committed offsets and no in-flight commits. */
  get isEmpty(): boolean {
    return this.#topics.size === 0;
  }

  get(topic: string, partition: number): CommittedOffset | null {
    return this.#topics.get(topic)?.get(partition)?.committed ?? null;
  }

  /** When the committed offset last changed. For an offset loaded from the log, the time of its last commit. */
  advancedMs(topic: string, partition: number): TimestampMs {
    return this.#topics.get(topic)?.get(partition)?.advancedMs ?? 0;
  }

  /** The durable offsets, with topics and partitions in the order of their first commit. */
  *committed(): IterableIterator<OffsetToCommit> {
    for (const [topic, partitions] of this.#topics) {
      for (const [partition, { committed }] of partitions) {
        if (committed !== null) yield { topic, partition, committed };
      }
    }
  }

  /** Every partition that has a committed offset or an in-flight commit. */
  partitions(): TopicPartition[] {
    return [...this.#topics.keys()].flatMap((topic) => this.partitionsOf(topic));
  }

  /** Like `partitions`, for one topic. */
  partitionsOf(topic: string): TopicPartition[] {
    return [...this.#topics.get(topic)?.keys() ?? []].map((partition) => ({ topic, partition }));
  }

  beginCommit(offsets: readonly TopicPartition[]): void {
    for (const { topic, partition } of offsets) this.#slot(topic, partition).inFlight += 1;
  }

  /** Completes the commit started by `beginCommit`. The offsets become visible only if they were stored. */
  completeCommit(offsets: readonly OffsetToCommit[], isStored: boolean): void {
    for (const { topic, partition, committed } of offsets) {
      const slot = this.#slot(topic, partition);
      slot.inFlight -= 1;
      if (isStored) this.#store(slot, committed);
      this.#removeIfEmpty(topic, partition, slot);
    }
  }

  /** Applies a record that is already durable: during the replay, or after a deletion is committed. */
  apply(topic: string, partition: number, committed: CommittedOffset | null): void {
    const slot = this.#slot(topic, partition);
    this.#store(slot, committed);
    this.#removeIfEmpty(topic, partition, slot);
  }

  /**
   * Returns the partitions whose offsets have expired. `baseMs` returns when an offset's retention period started, or
   * null if the offset cannot expire now.
   */
  expired(
    nowMs: TimestampMs,
    retentionMs: number,
    baseMs: (offset: OffsetToCommit) => TimestampMs | null,
  ): TopicPartition[] {
    const found: TopicPartition[] = [];
    for (const offset of this.committed()) {
      const { topic, partition, committed } = offset;
      const base = baseMs(offset);
      if (base === null || this.#slot(topic, partition).inFlight > 0) continue;
      const isExpired = committed.expireTimestampMs >= 0
        ? nowMs >= committed.expireTimestampMs
        : nowMs - base >= retentionMs;
      if (isExpired) found.push({ topic, partition });
    }
    return found;
  }

  #slot(topic: string, partition: number): Slot {
    let partitions = this.#topics.get(topic);
    if (partitions === undefined) {
      partitions = new Map();
      this.#topics.set(topic, partitions);
      const groups = this.#totals.groupsByTopic.get(topic);
      if (groups === undefined) this.#totals.groupsByTopic.set(topic, new Set([this.#groupId]));
      else groups.add(this.#groupId);
    }
    let slot = partitions.get(partition);
    if (slot === undefined) {
      slot = { committed: null, advancedMs: 0, inFlight: 0 };
      partitions.set(partition, slot);
      this.#weight += 1;
    }
    return slot;
  }

  #store(slot: Slot, committed: CommittedOffset | null): void {
    const delta = (committed === null ? 0 : 1) - (slot.committed === null ? 0 : 1);
    this.#count += delta;
    this.#weight += metadataWeight(committed) - metadataWeight(slot.committed);
    this.#totals.committedOffsets += delta;
    // Clients commit the same offset repeatedly, which is not progress.
    if (committed !== null && committed.offset !== slot.committed?.offset) {
      slot.advancedMs = committed.commitTimestampMs;
    }
    slot.committed = committed;
  }

  #removeIfEmpty(topic: string, partition: number, slot: Slot): void {
    if (slot.committed !== null || slot.inFlight > 0) return;
    const partitions = this.#topics.get(topic)!;
    partitions.delete(partition);
    this.#weight -= 1;
    if (partitions.size > 0) return;
    this.#topics.delete(topic);
    const groups = this.#totals.groupsByTopic.get(topic)!;
    groups.delete(this.#groupId);
    if (groups.size === 0) this.#totals.groupsByTopic.delete(topic);
  }
}
