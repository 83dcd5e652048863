/** The operations that a coordinator needs from the controller and from partition leaders, which can be on any node. */
import { SentinelError } from "../../base/errors.ts";
import { type Offset, type PartitionId, partitionName, type ProducerId } from "../../base/ids.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import { notLeader, type Replica } from "../../cluster/replica.ts";
import type {
  FetchPartition,
  FetchRequest,
  IdempotentOptions,
  IdempotentResult,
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
  produceRecords(topic: string, records: readonly ProducerRecord[], options: ProduceOptions): Promise<ProduceOutcome[]>;
  /** See `BrokerApi.produceIdempotent`. An `owner` that starts with a line feed cannot be a principal's. */
  produceIdempotent(
    topic: string,
    key: string | null,
    records: readonly ProducerRecord[],
    options: IdempotentOptions,
  ): Promise<IdempotentResult>;
  fetch(request: FetchRequest): PendingFetch;
  deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset>;
}

/**
 * Returns a producer's state in a partition that this node leads, once all of its batches are committed, or null if it
 * has none. Fails with `not_leader`, with the error of a failed log, or with `storage_error` if the commit has timed out.
 */
export async function committedProducer(replica: Replica, producerId: ProducerId): Promise<ProducerState | null> {
  const { epoch } = replica;
  while (true) {
    assertLeads(replica);
    if (replica.failure !== null) throw replica.failure;
    if (replica.epoch !== epoch) throw notLeader(replica);
    const producer = replica.producer(producerId);
    if (producer === null || producer.batches.at(-1)!.lastOffset < replica.highWatermark) return producer;
    if (replica.appendRejection) throw replica.appendRejection;
    await waitForAdvance(replica);
  }
}

/** Resolves when the replica's high watermark advances or its role changes. */
function waitForAdvance({ onAdvance, onRole }: Replica): Promise<void> {
  return new Promise((resolve) => {
    const onChange = (): void => {
      onAdvance.delete(onChange);
      onRole.delete(onChange);
      resolve();
    };
    onAdvance.add(onChange);
    onRole.add(onChange);
  });
}

/** Coordinators always read from the partition leader, because a follower's high watermark lags behind. */

/** A readable partition log: either the local leader replica or a proxy for the leader on another node. */
export interface ReadableLog {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly startOffset: Offset;
  readonly visibleHighWatermark: Offset;
  /** Reads end here. The records from here to the high watermark exist, and become readable later. */
  readonly visibleLastStableOffset: Offset;
  /** Why the log is unreadable, or null. */
  readonly failure: SentinelError | null;
  /** See `Replica.readCommitted`. `from` must not be below `startOffset`. */
  readCommitted(from: Offset, maxBytes: number): RecordBatch[] | Promise<readonly RecordBatch[]>;
}

/** Returns the leaders' logs for these partitions, in the same order, with their current offsets. */
export async function leaderLogs(
  client: PartitionClient,
  replicas: readonly Replica[],
): Promise<readonly ReadableLog[]> {
  const topics = [...new Set(replicas.filter(isWrongNode).map(({ topic }) => topic))];
  if (topics.length === 0) return replicas;
  const states = await client.partitionStates(topics);
  return replicas.map((replica) => {
    if (!isWrongNode(replica)) return replica;
    const state = states[topics.indexOf(replica.topic)]?.[replica.partition];
    return new LeaderLog(client, replica, state);
  });
}

/** Calls `wake` when a log that is led by another node grows. Returns a function that cancels the watch. */
export function watchLeaderLogs(
  client: PartitionClient,
  logs: readonly ReadableLog[],
  waitMs: number,
  wake: () => void,
): () => void {
  let partitions = logs.flatMap((log): FetchPartition[] => {
    if (!(log instanceof LeaderLog) || log.failure !== null) return [];
    return [{ topic: log.topic, partition: log.partition, offset: log.visibleLastStableOffset, maxBytes: 1 }];
  });
  let pending: PendingFetch | null = null;
  let isCancelled = false;
  const watch = async (): Promise<void> => {
    while (!isCancelled && partitions.length > 0) {
      pending = client.fetch({ partitions, minBytes: 1, maxBytes: 1, waitMs, isPeek: true });
      const fetched = await pending.result;
      // One unreadable partition must not block the others.
      partitions = partitions.flatMap((each, at) => {
        const { error, lastStable } = fetched[at]!;
        return error === undefined ? [{ ...each, offset: lastStable }] : [];
      });
      wake();
    }
  };
  watch().catch(wake);
  return () => {
    isCancelled = true;
    pending?.cancel();
  };
}

class LeaderLog implements ReadableLog {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly startOffset: Offset;
  readonly visibleHighWatermark: Offset;
  readonly visibleLastStableOffset: Offset;
  readonly failure: SentinelError | null;
  readonly #client: PartitionClient;

  constructor(client: PartitionClient, { topic, partition }: Replica, state: PartitionState | undefined) {
    this.#client = client;
    this.topic = topic;
    this.partition = partition;
    this.startOffset = state?.start ?? 0;
    this.visibleHighWatermark = state?.highWatermark ?? 0;
    this.visibleLastStableOffset = state?.lastStable ?? this.visibleHighWatermark;
    const isKnown = state !== undefined && state.offline === undefined;
    const detail = `The leader of ${partitionName(topic, partition)} is unavailable`;
    this.failure = isKnown ? null : new SentinelError("not_leader", detail);
  }

  async readCommitted(from: Offset, maxBytes: number): Promise<readonly RecordBatch[]> {
    const { topic, partition } = this;
    const partitions = [{ topic, partition, offset: from, maxBytes }];
    const request = { partitions, minBytes: 0, maxBytes, waitMs: 0, isPeek: true };
    const [fetched] = await this.#client.fetch(request).result;
    if (fetched!.error !== undefined) throw fetched!.error;
    return fetched!.batches;
  }
}

function isWrongNode({ isLeader, failure }: Replica): boolean {
  return !isLeader && failure === null;
}
