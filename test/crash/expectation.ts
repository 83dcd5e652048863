/** Folds a prefix of the ledger into the state that recovery must produce. */
import type { LedgerEvent, PartitionRef, TopicState } from "./ledger.ts";

/** A record that a client sent. */
export interface SentRecord {
  readonly connection: string;
  /** The position in the send order across all connections. */
  readonly order: number;
  /** The record was rejected or truncated, so it must not be in the log. */
  isRejected: boolean;
}

export class ExpectedPartition {
  /** The digests of records that were acknowledged or fetched, by offset. */
  readonly promised = new Map<number, string>();
  /** Every record that was sent to this partition, by digest. */
  readonly sent = new Map<string, SentRecord>();
  /** The allowed log start offsets. */
  starts = new Set([0]);
  /** Retention may have advanced the log start offset up to this offset. */
  startLimit = 0;
  /** The highest log start offset that was reported to a client. */
  startMin = 0;
  /** Records that are superseded below this offset may have been removed. 0 if the log was never compacted. */
  compactedUpTo = 0;
  /** Tombstones below this offset may have been removed. */
  tombstonesUpTo = 0;
}

export interface Expectation {
  /** The allowed states of each topic, by name. Null means that it does not exist. */
  readonly topics: ReadonlyMap<string, readonly (TopicState | null)[]>;
  /** The topic ids that were returned to a client, by incarnation. */
  readonly topicIds: ReadonlyMap<number, string>;
  /** The allowed committed offsets, by group and `topic-partition`. Null means no offset. */
  readonly offsets: ReadonlyMap<string, ReadonlyMap<string, readonly (number | null)[]>>;
  /** The last generation in which a member received an assignment, by group. */
  readonly generations: ReadonlyMap<string, number>;
  partition(place: PartitionRef): ExpectedPartition;
}

export function expectationOf(events: readonly LedgerEvent[]): Expectation {
  const fold = new Fold();
  for (const event of events) fold.apply(event);
  return fold;
}

class Fold implements Expectation {
  readonly topics = new Map<string, (TopicState | null)[]>();
  readonly topicIds = new Map<number, string>();
  readonly offsets = new Map<string, Map<string, readonly (number | null)[]>>();
  readonly generations = new Map<string, number>();
  readonly #partitions = new Map<string, ExpectedPartition>();
  #order = 0;

  partition({ incarnation, partition }: PartitionRef): ExpectedPartition {
    const key = `${incarnation}-${partition}`;
    let found = this.#partitions.get(key);
    if (found === undefined) this.#partitions.set(key, found = new ExpectedPartition());
    return found;
  }

  apply(event: LedgerEvent): void {
    switch (event.kind) {
      case "topic requested":
        this.topics.set(event.name, [...this.topics.get(event.name) ?? [null], event.state]);
        return;
      case "topic done":
        this.topics.set(event.name, this.topics.get(event.name)!.slice(-1));
        return;
      case "topic rejected":
        this.topics.set(event.name, this.topics.get(event.name)!.slice(0, -1));
        return;
      case "topic id":
        this.topicIds.set(event.incarnation, event.topicId);
        return;
      case "produce requested":
      case "produce acked":
      case "produce rejected":
        return this.#applyProduce(event);
      case "commit requested":
      case "commit done":
      case "commit reported":
        return this.#applyCommit(event);
      case "generation reported":
        this.generations.set(event.group, event.generation);
        return;
      default:
        return this.#applyToLog(event, this.partition(event.place));
    }
  }

  /** The allowed offsets are the last one that was acknowledged or fetched, and any that were requested after it. */
  #applyCommit(event: LedgerEvent & { kind: `commit ${string}` }): void {
    const { group, place, offset } = event.kind === "commit done" ? event.request : event;
    let places = this.offsets.get(group);
    if (places === undefined) this.offsets.set(group, places = new Map());
    const possible = places.get(place) ?? [null];
    places.set(
      place,
      event.kind === "commit requested" ? [...possible, offset] : possible.slice(possible.indexOf(offset)),
    );
  }

  #applyProduce(event: LedgerEvent & { kind: `produce ${string}` }): void {
    const request = event.kind === "produce requested" ? event : event.request;
    const partition = this.partition(request.place);
    request.digests.forEach((digest, index) => {
      if (event.kind === "produce requested") {
        partition.sent.set(digest, { connection: request.connection, order: this.#order++, isRejected: false });
      } else if (event.kind === "produce acked") partition.promised.set(event.first + index, digest);
      else partition.sent.get(digest)!.isRejected = true;
    });
  }

  #applyToLog(
    event: Exclude<
      LedgerEvent,
      { kind: `produce ${string}` | `topic ${string}` | `commit ${string}` | "generation reported" }
    >,
    partition: ExpectedPartition,
  ): void {
    switch (event.kind) {
      case "read":
        event.digests.forEach((digest, index) => partition.promised.set(event.first + index, digest));
        return;
      case "start requested":
        if (event.isLimit) partition.startLimit = event.offset;
        else partition.starts.add(event.offset);
        return;
      case "start reported":
        partition.startMin = Math.max(partition.startMin, event.offset);
        partition.starts.add(partition.startMin);
        return;
      case "compaction requested":
        partition.compactedUpTo = Math.max(partition.compactedUpTo, event.upTo);
        if (event.tombstonesExpired) partition.tombstonesUpTo = Math.max(partition.tombstonesUpTo, event.upTo);
        return;
      case "truncate requested":
        for (const offset of partition.promised.keys()) {
          if (offset >= event.boundary) this.#withdraw(partition, offset);
        }
        return;
      case "truncate done":
        for (const digest of this.#withdrawn.get(partition) ?? []) partition.sent.get(digest)!.isRejected = true;
    }
  }

  /** The records that a truncation is removing. */
  readonly #withdrawn = new Map<ExpectedPartition, string[]>();

  #withdraw(partition: ExpectedPartition, offset: number): void {
    this.#withdrawn.set(partition, [...this.#withdrawn.get(partition) ?? [], partition.promised.get(offset)!]);
    partition.promised.delete(offset);
  }
}
