import { isConsumerRecord } from "./consumer/types.ts";
import type { GroupRecord } from "./types.ts";

/** Tracks the keys of one group whose latest stored record cannot be decoded. */
export class InvalidRecords {
  readonly #tombstones = new Map<string, GroupRecord>();

  get isEmpty(): boolean {
    return this.#tombstones.size === 0;
  }

  /** The records that delete the invalid ones from the log. */
  get tombstones(): readonly GroupRecord[] {
    return [...this.#tombstones.values()];
  }

  add(tombstone: GroupRecord): void {
    this.#tombstones.set(keyOf(tombstone), tombstone);
  }

  /** Stops tracking the keys of `records`, which were committed after the invalid ones. */
  supersede(records: readonly GroupRecord[]): void {
    if (!this.isEmpty) { for (const record of records) this.#tombstones.delete(keyOf(record)); }
  }
}

function keyOf(record: GroupRecord): string {
  if (record.type === "pending offsets") return JSON.stringify([record.type, record.transactionalId]);
  if (record.type === "group" || record.type === "queue" || isConsumerRecord(record)) return record.type;
  return JSON.stringify([record.type, record.topic, record.partition, record.type === "lease" ? record.generation : 0]);
}
