/** What clients know of a replicated topic: which record is at which offset, and what was acknowledged. */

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
  /** Every record that was sent, by its value. */
  readonly sent = new Set<string>();
  /** Those of which a copy may still be on its way. A request names its topic: it may reach the next one of that name. */
  readonly underWay = new Set<string>();
  /** Records that somebody has seen there, or was told of, by their offsets; and the other way round. */
  readonly records = new Map<number, string>();
  readonly offsets = new Map<string, number>();
  /** Offsets that a fetch skipped. Only Raft control batches may be there. */
  readonly skipped = new Set<number>();
  /** Offsets of acknowledged records, in the order of their acknowledgements. */
  readonly acknowledged = new Set<number>();
  /** The node that has acknowledged the newest record, and all that ever did. */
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
