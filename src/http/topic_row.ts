import type { WholeTopic } from "../partitions/types.ts";

/** A topic in a line. */
export interface TopicRow {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
  /** From the start to the high watermark: compaction may have removed some. */
  readonly records: number;
  readonly bytes: number;
  /** Sum of the high watermarks: it grows by each record that is written. */
  readonly end: number;
  /** Partitions that are offline, damaged, or not on all of their replicas. */
  readonly faulty: number;
  /** Those of them that only lack replicas: they take and give records. */
  readonly underReplicated: number;
}

export function topicRow({ name, topicId, partitions }: WholeTopic): TopicRow {
  let records = 0;
  let bytes = 0;
  let end = 0;
  let unwell = 0;
  let underReplicated = 0;
  for (const partition of partitions) {
    records += partition.highWatermark - partition.start;
    bytes += partition.bytes;
    end += partition.highWatermark;
    if (partition.offline !== undefined || partition.damaged !== undefined) unwell += 1;
    else if (partition.isr.length < partition.replicas.length) underReplicated += 1;
  }
  return {
    name,
    topicId,
    partitions: partitions.length,
    records,
    bytes,
    end,
    faulty: unwell + underReplicated,
    underReplicated,
  };
}
