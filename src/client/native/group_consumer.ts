import type { Offset, PartitionId } from "../../base/ids.ts";
import type { Clock } from "../../platform/clock.ts";
import type { StoredRecord } from "../../records/record.ts";
import { GroupSession } from "./group_session.ts";
import type { NativeClient } from "./native_client.ts";
import { PartitionReader } from "./partition_reader.ts";
import { isDataLost } from "./reconnecting_transport.ts";
import { resolveStart, type Start } from "./start_offset.ts";

/** Kept short, because a rebalance has to wait for a member's pending fetch. */
const FETCH_WAIT_MS = 500;
/** The commit interval while records are arriving. Kafka's consumer defaults to 5 seconds. */
const COMMIT_MS = 1_000;

export interface GroupConsumerOptions {
  readonly group: string;
  readonly topic: string;
  /** Where to start in a partition that has no committed offset. */
  readonly start: Start;
  /** Whether to wait for new records until `stop`. If false, the consumer stops at the current end offsets. */
  readonly follow: boolean;
  /** Stop after this many records. Unlimited by default. */
  readonly recordsMax?: number;
}

/** The application's callbacks. Partitions may be processed concurrently, but each one is processed in order. */
export interface GroupConsumerHandler {
  /** Called with the partitions assigned to this member after each rebalance. */
  readonly onAssigned?: (partitions: readonly PartitionId[]) => Promise<void>;
  /**
   * Returns how many of the records were processed, counted from the first. Only those are committed. Returning fewer
   * than all of them stops the consumer.
   */
  readonly onRecords: (records: readonly StoredRecord[], partition: PartitionId) => Promise<number>;
}

/** This member's progress in one partition. */
interface Progress {
  /** The last committed offset known to this member, or null if there is none. */
  readonly committed: Offset | null;
  /** The offset after the last record that the handler processed. */
  readonly next: Offset;
  readonly isCommitted: boolean;
}

/**
 * A consumer group member for one topic. It reads its assigned partitions and commits what the handler has processed.
 */
export class GroupConsumer {
  readonly #client: NativeClient;
  readonly #clock: Clock;
  readonly #options: GroupConsumerOptions;
  readonly #handler: GroupConsumerHandler;
  readonly #session: GroupSession;
  readonly #progress = new Map<PartitionId, Progress>();
  #assigned: readonly PartitionId[] = [];
  /** The topic's partition count when the consumer started. */
  #partitionCount = 0;
  #recordsLeft: number;
  #committedMs = 0;
  #isJoining = false;
  #isStopped = false;

  constructor(client: NativeClient, clock: Clock, options: GroupConsumerOptions, handler: GroupConsumerHandler) {
    this.#client = client;
    this.#clock = clock;
    this.#options = options;
    this.#handler = handler;
    this.#recordsLeft = options.recordsMax ?? Infinity;
    this.#session = new GroupSession(client, clock, { group: options.group, topics: [options.topic] });
  }

  /**
   * Consumes until the end of the topic, `stop`, `recordsMax` or an error. Then commits the processed offsets and
   * leaves the group. Rejects with the first error, unless `stop` was called.
   */
  async run(): Promise<void> {
    const failures: unknown[] = [];
    try {
      await this.#consume();
    } catch (thrown) {
      failures.push(thrown);
    }
    try {
      // A broker that lost its data knows neither the group nor these offsets.
      if (isDataLost(failures[0])) throw failures[0];
      await this.#commit();
      await this.#session.leave();
    } catch (thrown) {
      failures.push(thrown);
      this.#session.abandon();
    }
    if (failures.length > 0 && !this.#isStopped) throw failures[0];
  }

  /**
   * Makes `run` return after the current records are processed. Closes the connection if waiting could take minutes.
   */
  stop(): void {
    this.#isStopped = true;
    // There is nothing to commit during a join, and no way to commit while disconnected.
    if (this.#isJoining || !this.#client.isConnected) this.#client.close();
  }

  async #consume(): Promise<void> {
    // Fail if the topic does not exist, instead of joining a group that receives nothing.
    this.#partitionCount = (await this.#client.describeTopic(this.#options.topic)).partitions.length;
    while (!this.#isDone()) {
      this.#assigned = await this.#join();
      const readers = await Promise.all(this.#assigned.map((partition) => this.#open(partition)));
      await this.#handler.onAssigned?.(this.#assigned);
      await this.#readAll(readers);
      if (!this.#session.mustJoin) return;
      await this.#commit();
    }
  }

  async #join(): Promise<readonly PartitionId[]> {
    this.#isJoining = true;
    const partitions = await this.#session.join();
    this.#isJoining = false;
    return partitions.filter(({ topic }) => topic === this.#options.topic).map(({ partition }) => partition);
  }

  async #open(partition: PartitionId): Promise<PartitionReader> {
    const { group, topic, follow } = this.#options;
    const end = follow ? Infinity : (await this.#client.offsets(topic, partition, "latest")).offset;
    const found = (await this.#client.groups.committed(group)).find((each) =>
      each.topic === topic && each.partition === partition
    );
    const committed = found?.offset ?? null;
    const known = this.#progress.get(partition);
    // If no other member has committed since this member last owned the partition, resume after the last record that it
    // processed.
    const isOwn = known !== undefined && known.committed === committed;
    const next = await this.#startOf(partition, isOwn ? known.next : committed);
    this.#progress.set(partition, { committed, next, isCommitted: !isOwn || known.isCommitted });
    return new PartitionReader(this.#client, { topic, partition, next, end, waitMs: FETCH_WAIT_MS });
  }

  /** Returns the offset to start at. Skips ahead to the log start offset if the records at `next` have been deleted. */
  async #startOf(partition: PartitionId, next: Offset | null): Promise<Offset> {
    const { topic, start } = this.#options;
    // A partition added after startup is read from the earliest offset, so that none of its records are skipped.
    if (next === null && partition < this.#partitionCount) {
      return await resolveStart(this.#client, topic, partition, start);
    }
    return Math.max(next ?? 0, (await this.#client.offsets(topic, partition, "earliest")).offset);
  }

  /** Reads partitions sequentially, or concurrently in follow mode, where each read can wait indefinitely. */
  async #readAll(readers: readonly PartitionReader[]): Promise<void> {
    if (!this.#options.follow) {
      for (const reader of readers) await this.#read(reader);
      return;
    }
    if (readers.length === 0) await this.#waitForPartitions();
    else await Promise.all(readers.map((reader) => this.#read(reader)));
  }

  /** With more members than partitions, an idle member waits for the next rebalance. */
  async #waitForPartitions(): Promise<void> {
    while (!this.#isDone() && !this.#session.mustJoin) {
      await new Promise<void>((resolve) => this.#clock.after(FETCH_WAIT_MS, resolve));
    }
  }

  async #read(reader: PartitionReader): Promise<void> {
    const { partition } = reader;
    while (!this.#isDone() && !this.#session.mustJoin) {
      const read = await reader.read(this.#recordsLeft);
      if (read === null) return;
      // Another partition may have used up the record limit while this read was waiting.
      const records = read.slice(0, this.#recordsLeft);
      this.#recordsLeft -= records.length;
      const done = records.length === 0 ? 0 : await this.#handler.onRecords(records, partition);
      if (done < records.length) this.#recordsLeft = 0;
      // A read without records can still have passed transaction markers, which would otherwise count as lag.
      if (done === read.length) this.#advance(partition, reader.next);
      else if (done > 0) this.#advance(partition, records[done - 1]!.offset + 1);
      if (this.#clock.monotonicMs() - this.#committedMs >= COMMIT_MS) await this.#commit();
    }
  }

  #advance(partition: PartitionId, next: Offset): void {
    const progress = this.#progress.get(partition)!;
    if (next > progress.next) this.#progress.set(partition, { ...progress, next, isCommitted: false });
  }

  async #commit(): Promise<void> {
    const { topic } = this.#options;
    const offsetsToCommit = this.#assigned.map((partition) => ({ partition, ...this.#progress.get(partition)! }))
      .filter(({ isCommitted }) => !isCommitted)
      .map(({ partition, next }) => ({ topic, partition, offset: next }));
    this.#committedMs = this.#clock.monotonicMs();
    if (!await this.#session.commit(offsetsToCommit)) return;
    for (const { partition, offset } of offsetsToCommit) {
      const { next } = this.#progress.get(partition)!;
      this.#progress.set(partition, { committed: offset, next, isCommitted: next === offset });
    }
  }

  #isDone(): boolean {
    return this.#isStopped || this.#recordsLeft <= 0;
  }
}
