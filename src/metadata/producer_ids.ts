/**
 * Allocates producer ids, which are never reused. Ids are reserved in blocks: a metadata record stores the end of the
 * block, and is durable before any id of the block is issued. A crash discards the rest of the block.
 */
import { SentinelError } from "../base/errors.ts";
import { type ProducerId, type TimestampMs, TRANSACTIONAL_PRODUCER_ID_MIN } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { MetadataLog, MetadataRecord } from "./metadata_log.ts";

/** Higher than any broker's allocation rate, and low enough that ids remain safe integers until the year 2255. */
const IDS_PER_MILLISECOND = 1_000;

export class ProducerIdAllocator {
  readonly #metadata: Pick<MetadataLog, "append" | "whenCurrent">;
  readonly #openedMs: TimestampMs;
  /** This node issues ids from `next` (inclusive) to `end` (exclusive). */
  #block = { next: 0, end: 0 };
  /** All ids below this value have been reserved by some node. */
  #reserved = 0;
  #reserving: Promise<void> | null = null;

  /**
   * With an empty metadata log, the first id is derived from `openedMs`. Producers can outlive a broker that lost its
   * data or runs in memory, and new producers must not receive their ids.
   */
  constructor(metadata: Pick<MetadataLog, "append" | "whenCurrent">, openedMs: TimestampMs) {
    this.#metadata = metadata;
    this.#openedMs = openedMs;
  }

  /** Applies a metadata record. Returns false for records of other tables. Previously reserved ids count as used. */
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
      throw new SentinelError(
        "storage_error",
        `Invalid producer_ids record in the metadata log: reserved is ${reserved}, expected an integer of at ` +
          `least ${this.#reserved}`,
      );
    }
    return true;
  }

  /** Returns the producer id records for a snapshot. */
  snapshot(): MetadataRecord[] {
    return this.#reserved === 0 ? [] : [{ type: "producer_ids", reserved: this.#reserved }];
  }

  /**
   * Returns an id that has never been issued, below the range of transactional producers. Propagates errors from the
   * metadata log.
   */
  async next(): Promise<ProducerId> {
    while (this.#block.next === this.#block.end) await (this.#reserving ??= this.#reserve());
    return BigInt(this.#block.next++) % TRANSACTIONAL_PRODUCER_ID_MIN;
  }

  /** Called after part of the metadata log was lost. Skips every id that the lost records could have reserved. */
  async skipLost(): Promise<void> {
    const reserved = Math.max(this.#reserved + LIMITS.producerIdBlock, this.#openedMs * IDS_PER_MILLISECOND);
    await this.#metadata.append([{ type: "producer_ids", reserved }]);
  }

  async #reserve(): Promise<void> {
    try {
      await this.#metadata.whenCurrent();
      const next = this.#reserved === 0 ? this.#openedMs * IDS_PER_MILLISECOND : this.#reserved;
      const end = next + LIMITS.producerIdBlock;
      await this.#metadata.append([{ type: "producer_ids", reserved: end }]);
      this.#block = { next, end };
    } finally {
      this.#reserving = null;
    }
  }
}
