import type { Offset, PartitionId } from "../../base/ids.ts";
import type { Clock } from "../../platform/clock.ts";
import type { StoredRecord } from "../../records/record.ts";
import { GroupSession } from "./group_session.ts";
import type { NativeClient } from "./native_client.ts";
import { PartitionReader } from "./partition_reader.ts";
import { resolveStart, type Start } from "./start_offset.ts";

/** A rebalance must not wait long for a member that waits for records. */
const FETCH_WAIT_MS = 500;
/** Between two commits while records come; Kafka's consumers take 5 s. */
const COMMIT_MS = 1_000;

export interface GroupConsumerOptions {
  readonly group: string;
  readonly topic: string;
  /** Where a partition begins that the group has committed nothing for. */
  readonly start: Start;
  /** Wait for new records, until `stop`. Without it reading ends where the partitions end now. */
  readonly follow: boolean;
  /** Reading ends after so many records; default: no bound. */
  readonly recordsMax?: number;
}

/** What an application does with the records. Partitions are handled side by side, each in its order. */
export interface GroupConsumerHandler {
  /** The group has given this member these partitions of the topic. */
  readonly onAssigned?: (partitions: readonly PartitionId[]) => Promise<void>;
  /**
   * Returns how many of the records are done, counted from the first; only these are committed. Less than all of them
   * ends the reading.
   */
  readonly onRecords: (records: readonly StoredRecord[], partition: PartitionId) => Promise<number>;
}

/** How far this member has come in one partition. */
interface Progress {
  /** What the group has committed, as far as this member knows; null: nothing. */
  readonly committed: Offset | null;
  /** The offset behind the last record that the handler has done. */
  readonly next: Offset;
  readonly isCommitted: boolean;
}

/** One member of a group that reads one topic: it is given partitions, reads them, and commits what the handler has done. */
export class GroupConsumer {
  readonly #client: NativeClient;
  readonly #clock: Clock;
  readonly #options: GroupConsumerOptions;
  readonly #handler: GroupConsumerHandler;
  readonly #session: GroupSession;
  readonly #progress = new Map<PartitionId, Progress>();
  #assigned: readonly PartitionId[] = [];
  /** Partitions that the topic had at first. */
  #partitionCount = 0;
  #wanted: number;
  #committedMs = 0;
  #isJoining = false;
  #isStopped = false;

  constructor(client: NativeClient, clock: Clock, options: GroupConsumerOptions, handler: GroupConsumerHandler) {
    this.#client = client;
    this.#clock = clock;
    this.#options = options;
    this.#handler = handler;
    this.#wanted = options.recordsMax ?? Infinity;
    this.#session = new GroupSession(client, clock, { group: options.group, topics: [options.topic] });
  }

  /**
   * Reads until the end, `stop` or `recordsMax`, or until something fails; then commits what the handler has done, leaves
   * the group, and fails with the first failure.
   */
  async run(): Promise<void> {
    const failures: unknown[] = [];
    try {
      await this.#consume();
    } catch (thrown) {
      failures.push(thrown);
    }
    try {
      await this.#commit();
      await this.#session.leave();
    } catch (thrown) {
      failures.push(thrown);
      this.#session.abandon();
    }
    if (failures.length > 0 && !this.#isStopped) throw failures[0];
  }

  /** Ends `run` after the records that the handler has now. Closes the connection where that could take minutes. */
  stop(): void {
    this.#isStopped = true;
    // Before a join has ended there is nothing to commit; without a broker no commit is possible.
    if (this.#isJoining || !this.#client.isConnected) this.#client.close();
  }

  async #consume(): Promise<void> {
    // A topic that is not there is an error, not a group that reads nothing.
    this.#partitionCount = (await this.#client.describeTopic(this.#options.topic)).partitions.length;
    while (!this.#isEnough()) {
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
    // When no other member has committed since this member had the partition, it goes on behind the last record that it
    // has done.
    const isOwn = known !== undefined && known.committed === committed;
    const next = await this.#startOf(partition, isOwn ? known.next : committed);
    this.#progress.set(partition, { committed, next, isCommitted: !isOwn || known.isCommitted });
    return new PartitionReader(this.#client, { topic, partition, next, end, waitMs: FETCH_WAIT_MS });
  }

  /** The records at the group's offset may have been deleted since: then it goes on where the log begins. */
  async #startOf(partition: PartitionId, next: Offset | null): Promise<Offset> {
    const { topic, start } = this.#options;
    // Of a partition that was added meanwhile no record may be left out.
    if (next === null && partition < this.#partitionCount) {
      return await resolveStart(this.#client, topic, partition, start);
    }
    return Math.max(next ?? 0, (await this.#client.offsets(topic, partition, "earliest")).offset);
  }

  /** With an end, one partition after another; without one all at once, since each may wait for ever. */
  async #readAll(readers: readonly PartitionReader[]): Promise<void> {
    if (!this.#options.follow) {
      for (const reader of readers) await this.#read(reader);
      return;
    }
    if (readers.length === 0) await this.#waitForPartitions();
    else await Promise.all(readers.map((reader) => this.#read(reader)));
  }

  /** More members than partitions: it waits until a member leaves. */
  async #waitForPartitions(): Promise<void> {
    while (!this.#isEnough() && !this.#session.mustJoin) {
      await new Promise<void>((resolve) => this.#clock.after(FETCH_WAIT_MS, resolve));
    }
  }

  async #read(reader: PartitionReader): Promise<void> {
    const { partition } = reader;
    while (!this.#isEnough() && !this.#session.mustJoin) {
      const read = await reader.read(this.#wanted);
      if (read === null) return;
      // Another partition may have taken what was wanted while this one waited.
      const records = read.slice(0, this.#wanted);
      this.#wanted -= records.length;
      const done = records.length === 0 ? 0 : await this.#handler.onRecords(records, partition);
      if (done < records.length) this.#wanted = 0;
      if (done > 0) this.#note(partition, done === read.length ? reader.next : records[done - 1]!.offset + 1);
      if (this.#clock.monotonicMs() - this.#committedMs >= COMMIT_MS) await this.#commit();
    }
  }

  #note(partition: PartitionId, next: Offset): void {
    const { committed } = this.#progress.get(partition)!;
    this.#progress.set(partition, { committed, next, isCommitted: false });
  }

  async #commit(): Promise<void> {
    const { topic } = this.#options;
    const positions = this.#assigned.map((partition) => ({ partition, ...this.#progress.get(partition)! }))
      .filter(({ isCommitted }) => !isCommitted)
      .map(({ partition, next }) => ({ topic, partition, offset: next }));
    this.#committedMs = this.#clock.monotonicMs();
    if (!await this.#session.commit(positions)) return;
    for (const { partition, offset } of positions) {
      const { next } = this.#progress.get(partition)!;
      this.#progress.set(partition, { committed: offset, next, isCommitted: next === offset });
    }
  }

  #isEnough(): boolean {
    return this.#isStopped || this.#wanted <= 0;
  }
}
