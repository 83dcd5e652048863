/**
 * Reads one or more partitions of a topic page by page. It fetches batches from the broker, decodes their records and
 * tracks the position in each partition, which is what a cursor encodes.
 */
import { SentinelError } from "../base/errors.ts";
import type { Offset, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { FetchedPartition, PendingFetch, StartOffset } from "../partitions/types.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { contentBytes, FetchedRecords, type PageRecord } from "./fetched_records.ts";

export interface Page {
  readonly records: readonly PageRecord[];
  /** The high watermarks of the partitions that could be read. */
  readonly tails: ReadonlyMap<PartitionId, Offset>;
  /** Errors of partitions that could not be read while others returned records. */
  readonly problems: readonly SentinelError[];
  /** Releases the buffers that back the records, after they have been copied. Calling it is optional. */
  readonly release?: () => void;
}

export interface PageOptions {
  readonly recordsMax: number;
  /** Limits the total size of keys, values and headers. The first record is returned regardless of its size. */
  readonly maxBytes: number;
  /** How long to wait if no record is available. */
  readonly waitMs: number;
  /** The end offset, exclusive. Only for single-partition reads. */
  readonly to?: Offset;
  /** Whether to continue from the nearest valid offset if the requested one is out of range. */
  readonly clamp: boolean;
}

/** Retention can delete a clamped offset before it is read. The read fails after losing that race this many times. */
const CLAMPS_MAX = 8;

export class TopicReader {
  readonly topic: string;
  readonly topicId: string;
  readonly #app: HttpAppContext;
  readonly #positions: Map<PartitionId, StartOffset>;
  readonly #partitions: PartitionId[];
  /** Whether to read all partitions of the topic, including those added later. */
  readonly #readsAllPartitions: boolean;
  readonly #isPeek: boolean;
  /** The index in `#partitions` of the partition that the next page starts with. */
  #firstIndex: number;
  #pending: PendingFetch | null = null;
  #cancelled = false;
  /** The size of a record that did not fit into the response memory, or 0. It is not fetched again until it fits. */
  #nextRecordBytes = 0;

  constructor(
    app: HttpAppContext,
    start: {
      readonly topic: string;
      readonly topicId: string;
      readonly positions: Map<PartitionId, StartOffset>;
      readonly readsAllPartitions?: boolean;
      readonly isPeek?: boolean;
      readonly first?: PartitionId;
    },
  ) {
    this.#app = app;
    this.topic = start.topic;
    this.topicId = start.topicId;
    this.#positions = start.positions;
    this.#partitions = [...start.positions.keys()];
    this.#readsAllPartitions = start.readsAllPartitions ?? false;
    this.#isPeek = start.isPeek ?? false;
    this.#firstIndex = Math.max(0, this.#partitions.indexOf(start.first ?? 0));
  }

  /** The partition that the next page starts with. */
  get first(): PartitionId {
    return this.#partitions[this.#firstIndex] ?? 0;
  }

  get isCancelled(): boolean {
    return this.#cancelled;
  }

  /** The next offset to read. Only valid after a page has been read. */
  position(partition: PartitionId): Offset {
    const position = this.#positions.get(partition);
    return typeof position === "number" ? position : 0;
  }

  /**
   * The next position of each partition. A partition that could not be read yet may still be "earliest" or "latest".
   */
  positions(): StartOffset[] {
    return this.#partitions.map((partition) => this.#positions.get(partition)!);
  }

  /** Makes the current read return the available records immediately, and prevents later reads from waiting. */
  cancel(): void {
    this.#cancelled = true;
    this.endWait();
  }

  /** Ends the wait of the current read only. */
  endWait(): void {
    this.#pending?.cancel();
  }

  /** Reads the next page. Throws a partition's error only if no other partition returned records. */
  async readPage(options: PageOptions): Promise<Page> {
    this.#app.memory.ensureCapacityFor(this.#nextRecordBytes);
    const clock = this.#app.clock;
    const deadlineMs = clock.monotonicMs() + options.waitMs;
    let leftMs = options.waitMs;
    let [clamps, emptyFetches] = [0, 0];
    while (true) {
      const parts = await this.#fetch(options.maxBytes, leftMs);
      if (options.clamp && clamps++ < CLAMPS_MAX && this.#clampAll(parts)) continue;
      const before = this.positions();
      const page = await this.#buildPage(parts, options);
      if (page.records.length > 0 || this.#cancelled) return page;
      leftMs = Math.max(0, deadlineMs - clock.monotonicMs());
      // Keep waiting only if the fetch returned early because of batches without records or newly added partitions.
      const hasMoved = this.positions().some((position, index) => position !== before[index]);
      if (leftMs > 0 && (hasMoved || this.#addPartitions())) continue;
      // An empty page looks like the end of the topic, so aborted records are skipped even if the read may not wait.
      const isBehind = [...page.tails].some(([partition, tail]) => this.position(partition) < tail);
      if (!hasMoved || !isBehind || ++emptyFetches >= LIMITS.httpEmptyFetchesMax) return page;
    }
  }

  /** Starts reading newly added partitions from their earliest offset. Returns whether there were any. */
  #addPartitions(): boolean {
    if (!this.#readsAllPartitions) return false;
    const before = this.#partitions.length;
    const count = this.#app.broker.partitionCount(this.topic) ?? 0;
    if (count > before) assertReadable(this.#app, this.topic, count);
    for (let partition = before; partition < count; partition++) {
      this.#partitions.push(partition);
      this.#positions.set(partition, "earliest");
    }
    return count > before;
  }

  async #fetch(maxBytes: number, waitMs: number): Promise<readonly FetchedPartition[]> {
    this.#addPartitions();
    const count = this.#partitions.length;
    const partitions = this.#partitions.map((_, index) => {
      const partition = this.#partitions[(this.#firstIndex + index) % count]!;
      const offset = this.#positions.get(partition)!;
      return { topic: this.topic, topicId: this.topicId, partition, offset, maxBytes };
    });
    this.#pending = this.#app.broker.fetch({
      partitions,
      ...(this.#readsAllPartitions ? { partitionsKnown: count } : {}),
      isPeek: this.#isPeek,
      minBytes: 1,
      memory: this.#app.memory,
      waitMs: this.#cancelled ? 0 : waitMs,
      maxBytes,
    });
    try {
      const parts = await this.#pending.result;
      for (const part of parts) {
        if (part.error === undefined) this.#positions.set(part.partition, part.offset);
      }
      return parts;
    } finally {
      this.#pending = null;
    }
  }

  /** Moves out-of-range positions to the nearest valid offset. Returns whether any position changed. */
  #clampAll(parts: readonly FetchedPartition[]): boolean {
    let moved = false;
    for (const part of parts) {
      if (part.error?.code !== "offset_out_of_range") continue;
      const position = this.#positions.get(part.partition);
      const { earliest, tail } = endsOf(part, part.error);
      if (earliest < 0 || tail < 0) continue;
      const below = typeof position === "number" && position < earliest;
      this.#positions.set(part.partition, below ? earliest : tail);
      moved = true;
    }
    return moved;
  }

  /** Builds a page from an equal share of each partition, then fills it from the partitions that have more records. */
  async #buildPage(parts: readonly FetchedPartition[], options: PageOptions): Promise<Page> {
    // Reserve memory again, because decompressed batches are larger than the fetched bytes.
    const maxBytes = this.#app.memory.reserve(options.maxBytes);
    const release = (): void => parts.forEach(({ batches }) => batches.forEach(({ refCount }) => refCount?.release()));
    try {
      const page = await this.#fillPage(parts, { ...options, maxBytes });
      if (page.records.length > 0) this.#app.broker.security.authorize("read", "topic", this.topic);
      return { ...page, release };
    } catch (thrown) {
      release();
      throw thrown;
    } finally {
      this.#app.memory.release(maxBytes);
    }
  }

  async #fillPage(parts: readonly FetchedPartition[], options: PageOptions): Promise<Page> {
    const tails = new Map<PartitionId, Offset>();
    const problems: SentinelError[] = [];
    const sources: FetchedRecords[] = [];
    for (const part of parts) {
      if (part.error !== undefined) {
        problems.push(this.#problemOf(part, part.error));
        continue;
      }
      tails.set(part.partition, part.lastStable);
      sources.push(new FetchedRecords(part, this.#app, options.to));
    }
    const records: PageRecord[] = [];
    const budget = { recordsLeft: options.recordsMax, bytesLeft: options.maxBytes, isFirst: true };
    const full = sources.filter((source) => source.hasBatches);
    const share = Math.max(1, Math.ceil(options.recordsMax / Math.max(1, full.length)));
    for (const countMax of [share, options.recordsMax]) {
      for (const source of full) {
        if (budget.recordsLeft === 0 || budget.bytesLeft <= 0) break;
        await source.readInto(countMax, budget, records);
      }
    }
    this.#nextRecordBytes = records.length > 0 ? contentBytes(records[0]!.record) : 0;
    this.#app.memory.ensureCapacityFor(this.#nextRecordBytes);
    this.#nextRecordBytes = 0;
    // Advance only now: if a batch cannot be read, the page is not sent and none of its records may be skipped.
    for (const source of full) this.#positions.set(source.partition, source.position);
    const last = records.at(-1);
    if (last !== undefined) {
      this.#firstIndex = (this.#partitions.indexOf(last.partition) + 1) % this.#partitions.length;
    } else if (problems.length > 0) {
      throw problems[0]!;
    }
    return { records, tails, problems };
  }

  /** Adds the partition to its error, and for `offset_out_of_range` also the valid range. */
  #problemOf(part: FetchedPartition, error: SentinelError): SentinelError {
    const details = error.code === "offset_out_of_range"
      ? { ...error.details, partition: part.partition, ...endsOf(part, error) }
      : { ...error.details, partition: part.partition };
    return new SentinelError(error.code, error.message, { errors: error.errors, details, cause: error.cause });
  }
}

/**
 * Limits the partition count of an all-partitions read, because its cursor holds every offset and must fit into a URL.
 */
export function assertReadable({ limits }: HttpAppContext, topic: string, partitionCount: number): void {
  const limit = limits.httpReadPartitionsMax;
  if (partitionCount <= limit) return;
  throw new SentinelError(
    "invalid_parameter",
    `Topic ${topic} has ${partitionCount} partitions, which exceeds the limit of ${limit} per read. ` +
      "Read the partitions individually",
    { details: { limit } },
  );
}

/** The log start offset and last stable offset, taken from the error details if they are present. */
function endsOf(part: FetchedPartition, error: SentinelError): { readonly earliest: Offset; readonly tail: Offset } {
  const { earliest, tail } = error.details;
  return {
    earliest: typeof earliest === "number" ? earliest : part.logStart,
    tail: typeof tail === "number" ? tail : part.lastStable,
  };
}
