/**
 * The history of client operations on a log, and its checker. It detects the non-transactional anomalies of Jepsen's
 * Kafka workload (https://github.com/jepsen-io/redpanda/blob/main/src/jepsen/redpanda/workload/queue.clj).
 */

/** A batch that a producer sent. Every value is a unique string. */
export interface Send {
  readonly kind: "send";
  /** A producer's batches appear in the history in send order, and must appear in the log in the same order. */
  readonly producer: string;
  /** For example `orders-0`. */
  readonly partition: string;
  readonly values: readonly string[];
  /** The offset of the first value, if the batch was acknowledged. */
  readonly outcome: number | "unknown";
}

/** Records that a consumer fetched from one partition, in offset order. */
export interface Poll {
  readonly kind: "poll";
  readonly consumer: string;
  readonly partition: string;
  readonly records: readonly { readonly offset: number; readonly value: string }[];
}

/**
 * A seek or a new assignment reset the consumer's position, so its next poll need not continue from the previous one.
 */
export interface Seek {
  readonly kind: "seek";
  readonly consumer: string;
  readonly partition: string;
}

export type HistoryEvent = Send | Poll | Seek;

export const ANOMALIES = {
  "lost write": "was acknowledged, but consumers read past its offset without seeing it",
  "unseen": "was acknowledged, but no consumer reached its offset",
  "duplicate": "appears at several offsets",
  "inconsistent offset": "shares its offset with another value",
  "reordered": "precedes a value that its producer sent earlier",
  "nonmonotonic send": "was acknowledged at a lower offset than a value that its producer sent earlier",
  "poll skip": "was skipped by a consumer that read the records before and after it",
  "nonmonotonic poll": "was returned to a consumer that had already passed its offset",
  "phantom": "was read but never sent",
} as const;

export interface Anomaly {
  readonly kind: keyof typeof ANOMALIES;
  readonly partition: string;
  readonly value: string;
  readonly offsets: readonly number[];
}

/** Returns all anomalies in a history. The final polls must have read each partition to its end. */
export function findAnomalies(history: readonly HistoryEvent[]): Anomaly[] {
  const partitions = new Map<string, HistoryEvent[]>();
  for (const event of history) {
    const events = partitions.get(event.partition);
    if (events === undefined) partitions.set(event.partition, [event]);
    else events.push(event);
  }
  return [...partitions].flatMap(([partition, events]) => new PartitionHistory(partition, events).check());
}

export function describeAnomaly({ kind, partition, value, offsets }: Anomaly): string {
  return `${kind}: ${partition} offset ${offsets.join(", ")}: ${value.slice(0, 40)} ${ANOMALIES[kind]}`;
}

class PartitionHistory {
  readonly #partition: string;
  readonly #sends: readonly Send[];
  readonly #reads: readonly (Poll | Seek)[];
  /** The log contents known from polls and acknowledgements, indexed by offset and by value. */
  readonly #valuesAt = new Map<number, Set<string>>();
  readonly #offsetsOf = new Map<string, Set<number>>();
  readonly #polled = new Set<string>();
  #polledEnd = 0;
  readonly #anomalies: Anomaly[] = [];

  constructor(partition: string, events: readonly HistoryEvent[]) {
    this.#partition = partition;
    this.#sends = events.filter((event) => event.kind === "send");
    this.#reads = events.filter((event) => event.kind !== "send");
  }

  check(): readonly Anomaly[] {
    this.#collect();
    this.#checkOffsets();
    this.#checkOutcomes();
    this.#checkSendOrder();
    this.#checkPolls();
    return this.#anomalies;
  }

  #collect(): void {
    const track = (offset: number, value: string): void => {
      this.#valuesAt.set(offset, (this.#valuesAt.get(offset) ?? new Set()).add(value));
      this.#offsetsOf.set(value, (this.#offsetsOf.get(value) ?? new Set()).add(offset));
    };
    for (const { values, outcome } of this.#sends) {
      if (typeof outcome === "number") values.forEach((value, at) => track(outcome + at, value));
    }
    for (const read of this.#reads) {
      for (const { offset, value } of read.kind === "poll" ? read.records : []) {
        track(offset, value);
        this.#polled.add(value);
        this.#polledEnd = Math.max(this.#polledEnd, offset + 1);
      }
    }
  }

  #checkOffsets(): void {
    for (const [value, offsets] of this.#offsetsOf) {
      if (offsets.size > 1) this.#report("duplicate", value, offsets);
    }
    for (const [offset, values] of this.#valuesAt) {
      if (values.size > 1) { for (const value of values) this.#report("inconsistent offset", value, [offset]); }
    }
  }

  #checkOutcomes(): void {
    const sent = new Set<string>();
    for (const { values, outcome } of this.#sends) {
      for (const [at, value] of values.entries()) {
        sent.add(value);
        if (typeof outcome !== "number" || this.#polled.has(value)) continue;
        this.#report(outcome + at < this.#polledEnd ? "lost write" : "unseen", value);
      }
    }
    for (const value of this.#polled) if (!sent.has(value)) this.#report("phantom", value);
  }

  /** A producer's values must appear in send order, including values that were never acknowledged. */
  #checkSendOrder(): void {
    const lastAcknowledged = new Map<string, number>();
    const lastFound = new Map<string, number>();
    for (const { producer, values, outcome } of this.#sends) {
      if (typeof outcome === "number") {
        if (outcome <= (lastAcknowledged.get(producer) ?? -1)) this.#report("nonmonotonic send", values[0]!, [outcome]);
        lastAcknowledged.set(producer, outcome);
      }
      for (const value of values) {
        if (!this.#polled.has(value)) continue;
        const offset = Math.min(...this.#offsetsOf.get(value)!);
        if (offset < (lastFound.get(producer) ?? -1)) this.#report("reordered", value);
        lastFound.set(producer, offset);
      }
    }
  }

  /**
   * Each poll of a consumer must continue after its previous poll. Gaps are allowed, because control batches occupy
   * offsets.
   */
  #checkPolls(): void {
    const offsets = [...this.#valuesAt.keys()].sort((one, other) => one - other);
    const ranks = new Map(offsets.map((offset, rank) => [offset, rank]));
    const lastRanks = new Map<string, number>();
    for (const read of this.#reads) {
      if (read.kind === "seek") {
        lastRanks.delete(read.consumer);
        continue;
      }
      for (const { offset, value } of read.records) {
        const rank = ranks.get(offset)!;
        const last = lastRanks.get(read.consumer);
        lastRanks.set(read.consumer, rank);
        if (last === undefined) continue;
        if (rank <= last) this.#report("nonmonotonic poll", value, [offset]);
        for (const skipped of offsets.slice(last + 1, rank)) {
          for (const missed of this.#valuesAt.get(skipped)!) this.#report("poll skip", missed, [skipped]);
        }
      }
    }
  }

  #report(kind: Anomaly["kind"], value: string, offsets: Iterable<number> = this.#offsetsOf.get(value) ?? []): void {
    this.#anomalies.push({ kind, partition: this.#partition, value, offsets: [...offsets] });
  }
}
