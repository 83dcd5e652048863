/** The client-visible state after a recovery, in a comparable form. */

export interface ObservedRecord {
  readonly offset: number;
  readonly digest: string;
}

export interface ObservedPartition {
  readonly partition: number;
  readonly start: number;
  readonly end: number;
  /** The records from the log start offset to the end, or to the first error. */
  readonly records: readonly ObservedRecord[];
  /** Set if the partition is offline or a read failed. */
  readonly error: string | null;
  /** Responses that contradict the records, such as a wrong timestamp lookup. */
  readonly contradictions: readonly string[];
}

export interface ObservedTopic {
  readonly name: string;
  readonly topicId: string;
  readonly config: Readonly<Record<string, string>>;
  readonly partitions: readonly ObservedPartition[];
}

/** A group as its coordinator reports it. */
export interface ObservedGroup {
  readonly group: string;
  readonly generation: number;
  /** By `topic-partition`. */
  readonly offsets: Readonly<Record<string, number>>;
}

export interface Observed {
  readonly topics: readonly ObservedTopic[];
  /** Absent if the system under test is a single log. */
  readonly groups?: readonly ObservedGroup[];
}

/** Serializes the state. States with equal strings are indistinguishable to clients. */
export function textOfObserved(observed: Observed): string {
  return JSON.stringify(observed);
}
