/** Idempotent producers, and a system under test that retries all their batches after recovery. */
import { Broker } from "../../src/broker/broker.ts";
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { RecordBatch } from "../../src/records/record_batch.ts";
import { BROKER_SETTINGS, observeBroker } from "./broker_sut.ts";
import { digestOf } from "./ledger.ts";
import type { Observed, ObservedRecord } from "./observed.ts";
import { messageOf, type SutFactory } from "./system_under_test.ts";

export interface SequencedBatch {
  readonly producer: SequencedProducer;
  readonly digests: readonly string[];
  /** Returns a copy of the original bytes, because the broker takes ownership of the batch. */
  build(): RecordBatch;
}

export class SequencedProducer {
  readonly topic: string;
  readonly partition: number;
  readonly connection: string;
  readonly batches: SequencedBatch[] = [];
  readonly #producerId: bigint;
  #sequence = 0;

  constructor(topic: string, partition: number, producerId: number) {
    this.topic = topic;
    this.partition = partition;
    this.connection = `producer ${producerId}`;
    this.#producerId = BigInt(producerId);
  }

  next(records: readonly RecordInput[]): SequencedBatch {
    const producer = { producerId: this.#producerId, producerEpoch: 0, baseSequence: this.#sequence };
    const { bytes } = buildRecordBatch(records, { nowMs: 0, ...producer });
    this.#sequence += records.length;
    const batch: SequencedBatch = {
      producer: this,
      digests: records.map((record) => digestOf({ ...record, timestamp: record.timestamp! }, 0)),
      build: () => new RecordBatch(bytes.slice()),
    };
    this.batches.push(batch);
    return batch;
  }
}

/** Like the broker's system under test, but its `append` retries all the producers' batches. */
export function sequencedSut(
  producers: readonly SequencedProducer[],
  storageEngine: StorageEngine = "log",
): SutFactory {
  return async (platform) => {
    const { broker } = await Broker.open(platform, { ...BROKER_SETTINGS, storageEngine });
    return {
      observe: () => observeBroker(broker),
      append: () => sendAgain(broker, producers),
      close: () => broker.close(),
    };
  };
}

/**
 * Retries every batch in order. A stored batch among the producer's last five must return its original offset, and a
 * missing batch must be appended. Afterwards each batch must be stored once, in order.
 */
async function sendAgain(broker: Broker, producers: readonly SequencedProducer[]): Promise<string[]> {
  const violations: string[] = [];
  const before = await observeBroker(broker);
  for (const producer of producers) {
    const found = recordsOf(before, producer);
    if (found === null) continue;
    const stored = producer.batches.filter(({ digests }) => found.some(({ digest }) => digest === digests[0]));
    for (const [at, batch] of producer.batches.entries()) {
      const exists = stored.includes(batch);
      if (exists && at !== stored.indexOf(batch)) {
        violations.push(`I22: ${batch.digests[0]} is stored, but an earlier batch is missing`);
      }
      // A retry of an older batch would be rejected as out of order.
      if (exists && at < stored.length - LIMITS.producerBatchesMax) continue;
      violations.push(...await sendOne(broker, batch, exists ? found : null));
    }
  }
  const after = await observeBroker(broker);
  for (const producer of producers) {
    const sent = producer.batches.flatMap(({ digests }) => digests);
    const found = recordsOf(after, producer)?.map(({ digest }) => digest).filter((digest) => sent.includes(digest));
    if (found !== undefined && found.join("\n") !== sent.join("\n")) {
      violations.push(
        `I21: ${producer.connection} sent ${sent.length} records, found ${found.length}: ${found.join()}`,
      );
    }
  }
  return violations;
}

async function sendOne(
  broker: Broker,
  batch: SequencedBatch,
  stored: readonly ObservedRecord[] | null,
): Promise<string[]> {
  const { topic, partition } = batch.producer;
  try {
    const { first } = await broker.produceBatch(topic, partition, batch.build(), { acks: "all" });
    const offset = stored?.find(({ digest }) => digest === batch.digests[0])?.offset;
    return offset === undefined || offset === first
      ? []
      : [`I21: ${batch.digests[0]} is at offset ${offset}, but its retry returned ${first}`];
  } catch (thrown) {
    const code = thrown instanceof SentinelError ? thrown.code : "no response";
    return [`I21: the retry of ${batch.digests[0]} was rejected: ${code} ${messageOf(thrown)}`];
  }
}

/** Returns null if the topic does not exist. */
function recordsOf(observed: Observed, { topic, partition }: SequencedProducer): readonly ObservedRecord[] | null {
  return observed.topics.find(({ name }) => name === topic)?.partitions[partition]?.records ?? null;
}
