/** ConsumerGroupDescribe (API 69), as Kafka 4.3 declares it. */
import { array, bool, int16, int32, int8, string, struct, uuid } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

const VERSIONS = { versions: "0-1", flexible: "0+" };

export const consumerGroupDescribeRequest = new MessageSchema("ConsumerGroupDescribeRequest", VERSIONS, {
  groupIds: array("0+", "string"),
  includeAuthorizedOperations: bool("0+"),
});

const assignmentFields = {
  topicPartitions: array("0+", {
    topicId: uuid("0+"),
    topicName: string("0+"),
    partitions: array("0+", "int32"),
  }),
};

export const consumerGroupDescribeResponse = new MessageSchema("ConsumerGroupDescribeResponse", VERSIONS, {
  throttleTimeMs: int32("0+"),
  groups: array("0+", {
    errorCode: int16("0+"),
    errorMessage: string("0+", { nullable: "0+", default: null }),
    groupId: string("0+"),
    groupState: string("0+"),
    groupEpoch: int32("0+"),
    assignmentEpoch: int32("0+"),
    assignorName: string("0+"),
    members: array("0+", {
      memberId: string("0+"),
      instanceId: string("0+", { nullable: "0+", default: null }),
      rackId: string("0+", { nullable: "0+", default: null }),
      memberEpoch: int32("0+"),
      clientId: string("0+"),
      clientHost: string("0+"),
      subscribedTopicNames: array("0+", "string"),
      subscribedTopicRegex: string("0+", { nullable: "0+", default: null }),
      assignment: struct("0+", assignmentFields),
      targetAssignment: struct("0+", assignmentFields),
      memberType: int8("1+", { default: -1, ignorable: true }),
    }),
    authorizedOperations: int32("0+", { default: -2147483648 }),
  }),
});

export const consumerGroupDescribeApi = defineApi(
  69,
  "ConsumerGroupDescribe",
  consumerGroupDescribeRequest,
  consumerGroupDescribeResponse,
);

export type ConsumerGroupDescribeRequest = MessageValue<typeof consumerGroupDescribeRequest>;
export type ConsumerGroupDescribeResponse = MessageInput<typeof consumerGroupDescribeResponse>;
