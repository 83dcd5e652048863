/**
 * The ordered history of a scenario's client requests and responses. Each crash is checked against a prefix of it:
 * acknowledged changes must survive, in-flight ones may survive, and rejected ones must not.
 */
import type { StoredRecord } from "../../src/records/record.ts";

/** The state of a topic after a change has completed. */
export interface TopicState {
  readonly name: string;
  /** Numbers all topics ever created, starting at 1. */
  readonly incarnation: number;
  readonly partitions: number;
  readonly config: Readonly<Record<string, string>>;
}

/** A partition of one incarnation of a topic. */
export interface PartitionRef {
  readonly incarnation: number;
  readonly partition: number;
}

export type LedgerEvent =
  /** A change of topic `name` has started. A null state is a deletion. */
  | { readonly kind: "topic requested"; readonly name: string; readonly state: TopicState | null }
  | { readonly kind: "topic done"; readonly name: string }
  | { readonly kind: "topic rejected"; readonly name: string }
  | { readonly kind: "topic id"; readonly incarnation: number; readonly topicId: string }
  | CommitRequested
  | { readonly kind: "commit done"; readonly request: CommitRequested }
  /** A client fetched this committed offset. Null means no offset. */
  | { readonly kind: "commit reported"; readonly group: string; readonly place: string; readonly offset: number | null }
  /** A member received an assignment in this generation. */
  | { readonly kind: "generation reported"; readonly group: string; readonly generation: number }
  | ProduceRequested
  | { readonly kind: "produce acked"; readonly request: ProduceRequested; readonly first: number }
  | { readonly kind: "produce rejected"; readonly request: ProduceRequested }
  /** A consumer fetched these records, so they were committed. */
  | {
    readonly kind: "read";
    readonly place: PartitionRef;
    readonly first: number;
    readonly digests: readonly string[];
  }
  /** The log may start at this offset, or at any offset up to it if `isLimit` is set. */
  | {
    readonly kind: "start requested";
    readonly place: PartitionRef;
    readonly offset: number;
    readonly isLimit: boolean;
  }
  /** The log start offset will never be below this offset again. */
  | { readonly kind: "start reported"; readonly place: PartitionRef; readonly offset: number }
  /**
   * Compaction has started. Records that are superseded below `upTo` may be removed from now on, and so may tombstones
   * below it if `tombstonesExpired` is set.
   */
  | {
    readonly kind: "compaction requested";
    readonly place: PartitionRef;
    readonly upTo: number;
    readonly tombstonesExpired: boolean;
  }
  | { readonly kind: "truncate requested"; readonly place: PartitionRef; readonly boundary: number }
  | { readonly kind: "truncate done"; readonly place: PartitionRef; readonly boundary: number };

export interface ProduceRequested {
  readonly kind: "produce requested";
  readonly place: PartitionRef;
  /** The sender. The records of one connection keep their order. */
  readonly connection: string;
  readonly digests: readonly string[];
}

export interface CommitRequested {
  readonly kind: "commit requested";
  readonly group: string;
  /** `topic-partition` */
  readonly place: string;
  /** Null deletes the committed offset. */
  readonly offset: number | null;
}

/**
 * Serializes everything that must be preserved of a record, including its epoch. Unique for each record of a scenario.
 */
export function digestOf(record: Omit<StoredRecord, "offset">, epoch: number): string {
  const headers = record.headers.map(({ key, value }) => `${key}=${textOf(value)}`).join(",");
  return `${epoch}|${record.timestamp}|${textOf(record.key)}|${textOf(record.value)}|${headers}`;
}

/** Returns the key in a digest and whether the record is a tombstone. */
export function keyOfDigest(digest: string): { readonly key: string; readonly isTombstone: boolean } {
  const [, , key = "", value] = digest.split("|");
  return { key, isTombstone: value === "null" };
}

const decoder = new TextDecoder();

function textOf(bytes: Uint8Array | null): string {
  return bytes === null ? "null" : `"${decoder.decode(bytes)}"`;
}
