import { asSentinelError, SentinelError } from "../../base/errors.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import type { Acks, ProduceAck, ProducerRecord } from "../../partitions/types.ts";
import { grpcMethod } from "./grpc_method.ts";
import type { MessageOf } from "./protobuf/message_type.ts";
import { type PRODUCE_REQUEST, type RECORD, SENTINEL_FILE } from "./sentinel_proto.ts";

const NS_PER_MS = 1_000_000n;
/** Indexed by the values of the `Acks` enum. */
const ACKS: readonly Acks[] = ["none", "leader", "all"];
/** The partition value that requests partitioning by record key. */
const ANY_PARTITION = -1;

export const produce = grpcMethod(SENTINEL_FILE.service.methods.Produce, async (request, { broker, clock }, reply) => {
  const { topic, partition, records } = request;
  const acks = ACKS[request.acks];
  if (topic === "") throw new SentinelError("invalid_request", "topic is required");
  if (acks === undefined) throw new SentinelError("invalid_request", `acks must be 0, 1 or 2, got ${request.acks}`);
  if (partition < ANY_PARTITION) throw unknownPartition(partition);
  try {
    if (records.length === 0) {
      await reply({ base_offset: BigInt(await nextOffset(broker, topic, Math.max(0, partition))) });
      return;
    }
    const nowMs = clock.nowMs();
    const routed = records.map((record) => routedRecord(record, partition, nowMs));
    const ack = await appendRecords(broker, topic, routed, acks);
    const timestampMs = ack.logAppendTimeMs >= 0 ? ack.logAppendTimeMs : routed[0]!.record.timestamp!;
    await reply({ base_offset: BigInt(ack.first), timestamp: BigInt(timestampMs) * NS_PER_MS });
  } catch (thrown) {
    throw producingError(asSentinelError(thrown), request);
  }
});

/**
 * Appends the records and returns the acknowledgment for the first one. If one partition fails, the entire call fails,
 * but records in other partitions remain stored, so a retry can duplicate them.
 */
async function appendRecords(
  broker: BrokerApi,
  topic: string,
  records: readonly ProducerRecord[],
  acks: Acks,
): Promise<ProduceAck> {
  let first: ProduceAck | null = null;
  for (const outcome of await broker.produceRecords(topic, records, { acks })) {
    if (!outcome.ok) throw outcome.error;
    if (outcome.indexes[0] === 0) first = outcome.ack;
  }
  if (first === null) throw new SentinelError("internal", "No produce result covers the first record");
  return first;
}

function routedRecord(record: MessageOf<typeof RECORD>, partition: number, nowMs: number): ProducerRecord {
  const { key, value, timestamp } = record;
  return {
    record: {
      key: key.length === 0 ? null : key,
      value,
      headers: [],
      timestamp: timestamp === 0n ? nowMs : Number(timestamp / NS_PER_MS),
    },
    ...(partition === ANY_PARTITION ? {} : { partition }),
  };
}

/** Handles a request without records: returns the partition's next offset, auto-creating the topic as a write would. */
async function nextOffset(broker: BrokerApi, topic: string, partition: number): Promise<number> {
  await broker.refreshIfUnknown([topic]);
  const count = broker.partitionCount(topic) ?? broker.partitionsDefault;
  if (partition >= count) throw unknownPartition(partition);
  await broker.getOrCreateTopic(topic);
  return (await broker.listOffset(topic, partition, "latest", -1, "uncommitted"))!.offset;
}

export function unknownPartition(partition: number): SentinelError {
  return new SentinelError("unknown_partition", `partition ${partition} does not exist`);
}

function producingError(error: SentinelError, request: MessageOf<typeof PRODUCE_REQUEST>): SentinelError {
  if (error.code === "unknown_partition") return unknownPartition(request.partition);
  if (error.code === "unknown_topic") return new SentinelError(error.code, `topic ${request.topic} not found`);
  if (error.code !== "storage_error") return error;
  return new SentinelError(error.code, `failed to write: ${error.message}`, { cause: error });
}
