import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { StartOffset } from "../../partitions/types.ts";
import { grpcMethod } from "./grpc_method.ts";
import { unknownPartition } from "./produce.ts";
import { RecordMessages } from "./record_messages.ts";
import { SENTINEL_FILE } from "./sentinel_proto.ts";

/** Metadata that asks for what comes after the log's end, too. */
const FOLLOW = "sentinel-follow";
const LATEST = -1n;

/**
 * A record a message, from the offset up to the end that the partition has when the call begins; then the stream ends
 * with OK. With `sentinel-follow: true` it ends when the caller leaves, or the broker stops.
 */
export const consume = grpcMethod(SENTINEL_FILE.service.methods.Consume, async (request, call) => {
  const { topic, partition, offset } = request;
  const follow = call.metadata.get(FOLLOW) ?? "false";
  if (topic === "") throw new SentinelError("invalid_request", "topic is required");
  if (follow !== "true" && follow !== "false") {
    throw new SentinelError("invalid_request", `${FOLLOW} is ${follow}, not true or false`);
  }
  if (offset < LATEST) throw new SentinelError("invalid_request", `offset ${offset} is below -1`);
  if (request.max_bytes < 0) throw new SentinelError("invalid_request", `max_bytes ${request.max_bytes} is below 0`);
  await call.broker.learnTopics([topic]);
  const count = call.broker.partitionCount(topic);
  if (count === null) throw new SentinelError("unknown_topic", `topic ${topic} not found`);
  if (partition < 0 || partition >= count) throw unknownPartition(partition);
  const reader = new RecordMessages(call, {
    topic,
    partition,
    start: startOf(offset),
    maxBytes: Math.min(request.max_bytes || LIMITS.fetchBytesDefault, LIMITS.fetchBytesMax),
    isFollowing: follow === "true",
  });
  while (!call.isOver) {
    const records = await reader.next();
    if (records === null || !(await call.send(records))) return;
  }
});

/** 0 is the earliest that there is, whatever was removed before it. */
function startOf(offset: bigint): StartOffset {
  if (offset === LATEST) return "latest";
  return offset === 0n ? "earliest" : Number(offset);
}
