/** ConsumerGroupHeartbeat (API 68), as Kafka 4.3 declares it. */
import { array, int16, int32, string, struct, uuid } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

const VERSIONS = { versions: "0-1", flexible: "0+" };

const topicPartitionsFields = {
  topicId: uuid("0+"),
  partitions: array("0+", "int32"),
};

export const consumerGroupHeartbeatRequest = new MessageSchema("ConsumerGroupHeartbeatRequest", VERSIONS, {
  groupId: string("0+"),
  memberId: string("0+"),
  memberEpoch: int32("0+"),
  instanceId: string("0+", { nullable: "0+", default: null }),
  rackId: string("0+", { nullable: "0+", default: null }),
  rebalanceTimeoutMs: int32("0+", { default: -1 }),
  subscribedTopicNames: array("0+", "string", { nullable: "0+", default: null }),
  subscribedTopicRegex: string("1+", { nullable: "1+", default: null }),
  serverAssignor: string("0+", { nullable: "0+", default: null }),
  topicPartitions: array("0+", topicPartitionsFields, { nullable: "0+", default: null }),
});

export const consumerGroupHeartbeatResponse = new MessageSchema("ConsumerGroupHeartbeatResponse", VERSIONS, {
  throttleTimeMs: int32("0+"),
  errorCode: int16("0+"),
  errorMessage: string("0+", { nullable: "0+", default: null }),
  memberId: string("0+", { nullable: "0+", default: null }),
  memberEpoch: int32("0+"),
  heartbeatIntervalMs: int32("0+"),
  assignment: struct("0+", {
    topicPartitions: array("0+", topicPartitionsFields),
  }, { nullable: "0+", default: null }),
});

export const consumerGroupHeartbeatApi = defineApi(
  68,
  "ConsumerGroupHeartbeat",
  consumerGroupHeartbeatRequest,
  consumerGroupHeartbeatResponse,
);

export type ConsumerGroupHeartbeatRequest = MessageValue<typeof consumerGroupHeartbeatRequest>;
export type ConsumerGroupHeartbeatResponse = MessageInput<typeof consumerGroupHeartbeatResponse>;
