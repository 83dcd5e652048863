/** What a coordinator asks of the controller and of the leaders of other partitions: any node may be one. */
import { SentinelError } from "../../base/errors.ts";
import { type Offset, type PartitionId, partitionName, type ProducerId } from "../../base/ids.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import { notLeader, type Replica } from "../../cluster/replica.ts";
import type {
  FetchPartition,
  FetchRequest,
  PartitionState,
  PartitionStateSource,
  PendingFetch,
  ProduceOptions,
  ProduceOutcome,
  ProducerRecord,
} from "../../partitions/types.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { ProducerState } from "../../storage/producer_states.ts";

export interface PartitionClient extends PartitionStateSource {
  allocateProducerId(): Promise<ProducerId>;
  produceRecords(topic: string, records: readonly ProducerRecord[], options: ProduceOptions): Promise<ProduceOutcome[]>;
  fetch(request: FetchRequest): PendingFetch;
  deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset>;
  /**
   * What the partition knows of a producer, once all of it is committed; null: nothing. Fails with `not_leader`, or as the
   * partition's log did.
   */
  committedProducer(topic: string, partition: PartitionId, producerId: ProducerId): Promise<ProducerState | null>;
}

/** `Leaders.committedProducer` where this node leads. */
export async function committedProducer(replica: Replica, producerId: ProducerId): Promise<ProducerState | null> {
  const { epoch } = replica;
  while (true) {
    assertLeads(replica);
    if (replica.failure !== null) throw replica.failure;
    if (replica.epoch !== epoch) throw notLeader(replica);
    const producer = replica.producer(producerId);
    if (producer === null || producer.batches.at(-1)!.lastOffset < replica.highWatermark) return producer;
    await advanced(replica);
  }
}

/** Resolves when the partition has committed more, or has another role. */
function advanced({ onAdvance, onRole }: Replica): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      onAdvance.delete(end);
      onRole.delete(end);
      resolve();
    };
    onAdvance.add(end);
    onRole.add(end);
  });
}

/** How a coordinator reads partitions: always as their leaders have them, since other replicas learn later what is committed. */

/** The log of a partition, to be read: a replica that leads, or what its leader has told. */
export interface ReadableLog {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly startOffset: Offset;
  readonly visibleHighWatermark: Offset;
  /** Why it cannot be read, or null. */
  readonly failure: SentinelError | null;
  /** Whole batches from `from` on, which is not below `startOffset`. */
  read(from: Offset, maxBytes: number): RecordBatch[] | Promise<readonly RecordBatch[]>;
}

/** The logs of these partitions, in their order, as they are now. */
export async function leaderLogs(
  leaders: PartitionClient,
  replicas: readonly Replica[],
): Promise<readonly ReadableLog[]> {
  const topics = [...new Set(replicas.filter(isWrongNode).map(({ topic }) => topic))];
  if (topics.length === 0) return replicas;
  const states = await leaders.partitionStates(topics);
  return replicas.map((replica) => {
    if (!isWrongNode(replica)) return replica;
    const state = states[topics.indexOf(replica.topic)]?.[replica.partition];
    return new LeaderLog(leaders, replica, state);
  });
}

/** Calls `wake` when one of the logs that other nodes lead has got more. Returns what ends that. */
export function watchLeaderLogs(
  leaders: PartitionClient,
  logs: readonly ReadableLog[],
  waitMs: number,
  wake: () => void,
): () => void {
  let partitions = logs.flatMap((log): FetchPartition[] => {
    if (!(log instanceof LeaderLog) || log.failure !== null) return [];
    return [{ topic: log.topic, partition: log.partition, offset: log.visibleHighWatermark, maxBytes: 1 }];
  });
  let pending: PendingFetch | null = null;
  let isOver = false;
  const watch = async (): Promise<void> => {
    while (!isOver && partitions.length > 0) {
      pending = leaders.fetch({ partitions, minBytes: 1, maxBytes: 1, waitMs, isPeek: true });
      const fetched = await pending.result;
      // One unreadable partition must not block the others.
      partitions = partitions.flatMap((each, at) => {
        const { error, highWatermark } = fetched[at]!;
        return error === undefined ? [{ ...each, offset: highWatermark }] : [];
      });
      wake();
    }
  };
  watch().catch(wake);
  return () => {
    isOver = true;
    pending?.cancel();
  };
}

class LeaderLog implements ReadableLog {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly startOffset: Offset;
  readonly visibleHighWatermark: Offset;
  readonly failure: SentinelError | null;
  readonly #leaders: PartitionClient;

  constructor(leaders: PartitionClient, { topic, partition }: Replica, state: PartitionState | undefined) {
    this.#leaders = leaders;
    this.topic = topic;
    this.partition = partition;
    this.startOffset = state?.start ?? 0;
    this.visibleHighWatermark = state?.highWatermark ?? 0;
    const isKnown = state !== undefined && state.offline === undefined;
    const detail = `The leader of ${partitionName(topic, partition)} cannot be asked now`;
    this.failure = isKnown ? null : new SentinelError("not_leader", detail);
  }

  async read(from: Offset, maxBytes: number): Promise<readonly RecordBatch[]> {
    const { topic, partition } = this;
    const partitions = [{ topic, partition, offset: from, maxBytes }];
    const request = { partitions, minBytes: 0, maxBytes, waitMs: 0, isPeek: true };
    const [fetched] = await this.#leaders.fetch(request).result;
    if (fetched!.error !== undefined) throw fetched!.error;
    return fetched!.batches;
  }
}

function isWrongNode({ isLeader, failure }: Replica): boolean {
  return !isLeader && failure === null;
}
