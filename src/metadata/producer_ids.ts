/**
 * Producer ids, each given once for ever. They come in blocks: a record in the metadata log says up to where ids may have
 * been given, and is durable before the first of them is. A crash loses the rest of a block.
 */
import { SentinelError } from "../base/errors.ts";
import type { ProducerId, TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { MetadataLog, MetadataRecord } from "./metadata_log.ts";

/** More than any broker gives out, and few enough that the numbers stay exact for 280,000 years. */
const IDS_A_MILLISECOND = 1_000;

export class ProducerIdAllocator {
  readonly #metadata: Pick<MetadataLog, "append" | "whenCurrent">;
  readonly #openedMs: TimestampMs;
  /** This node gives out the ids from `next` on, below `end`. */
  #block = { next: 0, end: 0 };
  /** Ids below it are reserved, by whichever node. */
  #reserved = 0;
  #reserving: Promise<void> | null = null;

  /**
   * `openedMs`: an empty log begins with ids of its own time. The producers of a broker that lost its data, or keeps all in
   * memory, may go on: new ones must not get their ids.
   */
  constructor(metadata: Pick<MetadataLog, "append" | "whenCurrent">, openedMs: TimestampMs) {
    this.#metadata = metadata;
    this.#openedMs = openedMs;
  }

  /**
   * Takes over a record of the metadata log; false: it is not one of these. Ids that were reserved earlier count as
   * used.
   */
  apply(record: MetadataRecord): boolean {
    if (!this.validate(record)) return false;
    this.#reserved = record["reserved"] as number;
    return true;
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate(record: MetadataRecord): boolean {
    if (record.type !== "producer_ids") return false;
    const { reserved } = record;
    if (typeof reserved !== "number" || !Number.isSafeInteger(reserved) || reserved < this.#reserved) {
      throw new SentinelError("storage_error", `The metadata log reserves producer ids up to ${reserved}`);
    }
    return true;
  }

  /** Their records for a snapshot. */
  snapshot(): MetadataRecord[] {
    return this.#reserved === 0 ? [] : [{ type: "producer_ids", reserved: this.#reserved }];
  }

  /** An id that was never given out. Fails as the metadata log does. */
  async next(): Promise<ProducerId> {
    while (this.#block.next === this.#block.end) await (this.#reserving ??= this.#reserve());
    return BigInt(this.#block.next++);
  }

  /** After a part of the metadata log was lost: passes over all ids that it can have reserved. */
  async skipLost(): Promise<void> {
    const reserved = Math.max(this.#reserved + LIMITS.producerIdBlock, this.#openedMs * IDS_A_MILLISECOND);
    await this.#metadata.append([{ type: "producer_ids", reserved }]);
  }

  async #reserve(): Promise<void> {
    try {
      await this.#metadata.whenCurrent();
      const next = this.#reserved === 0 ? this.#openedMs * IDS_A_MILLISECOND : this.#reserved;
      const end = next + LIMITS.producerIdBlock;
      await this.#metadata.append([{ type: "producer_ids", reserved: end }]);
      this.#block = { next, end };
    } finally {
      this.#reserving = null;
    }
  }
}
