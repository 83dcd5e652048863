/** The clients' view of a replicated topic: the record at each offset, and which records were acknowledged. */

export class TopicHistory {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: readonly PartitionHistory[];

  constructor(name: string, topicId: string, partitions: number) {
    this.name = name;
    this.topicId = topicId;
    this.partitions = Array.from({ length: partitions }, (_, at) => new PartitionHistory(name, topicId, at));
  }
}

export class PartitionHistory {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** The values of all records that were sent. */
  readonly sent = new Set<string>();
  /**
   * Values of which a copy may still be in flight. Requests identify topics by name, so a copy may reach a recreated
   * topic.
   */
  readonly inFlight = new Set<string>();
  /** Records that a client has read or had acknowledged, by offset. `offsets` is the inverse map. */
  readonly records = new Map<number, string>();
  readonly offsets = new Map<string, number>();
  /** Offsets that a fetch skipped. Only Raft control batches may be there. */
  readonly skipped = new Set<number>();
  /** Offsets of acknowledged records, in acknowledgement order. */
  readonly acknowledged = new Set<number>();
  /** The node that acknowledged the latest record. `leaders` has all nodes that ever acknowledged one. */
  leader = "";
  readonly leaders = new Set<string>();

  constructor(topic: string, topicId: string, partition: number) {
    this.topic = topic;
    this.topicId = topicId;
    this.partition = partition;
  }

  get name(): string {
    return `${this.topic}-${this.partition}`;
  }
}
