import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { StartOffset } from "../../partitions/types.ts";
import { grpcMethod } from "./grpc_method.ts";
import { unknownPartition } from "./produce.ts";
import { RecordMessages } from "./record_messages.ts";
import { SENTINEL_FILE } from "./sentinel_proto.ts";

/** The request metadata key that keeps the stream open for new records after the end of the log. */
const FOLLOW = "sentinel-follow";
const LATEST = -1n;

/**
 * Streams one record per message, from the requested offset to the high watermark at the start of the call, and then
 * ends with OK. With `sentinel-follow: true`, it continues until the client cancels or the broker shuts down.
 */
export const consume = grpcMethod(SENTINEL_FILE.service.methods.Consume, async (request, call) => {
  const { topic, partition, offset } = request;
  const follow = call.metadata.get(FOLLOW) ?? "false";
  if (topic === "") throw new SentinelError("invalid_request", "topic is required");
  if (follow !== "true" && follow !== "false") {
    throw new SentinelError("invalid_request", `${FOLLOW} must be true or false, got ${follow}`);
  }
  if (offset < LATEST) throw new SentinelError("invalid_request", `offset must be -1 or greater, got ${offset}`);
  if (request.max_bytes < 0) {
    throw new SentinelError("invalid_request", `max_bytes must not be negative, got ${request.max_bytes}`);
  }
  call.broker.security.authorize("read", "topic", topic);
  await call.broker.refreshIfUnknown([topic]);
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
    if (records === null) return;
    // A slow client may have left these records in the read-ahead for a long time.
    call.broker.security.authorize("read", "topic", topic);
    if (!(await call.send(records))) return;
  }
});

/** Offset 0 means the earliest available offset, even if the log start offset has advanced. */
function startOf(offset: bigint): StartOffset {
  if (offset === LATEST) return "latest";
  return offset === 0n ? "earliest" : Number(offset);
}
