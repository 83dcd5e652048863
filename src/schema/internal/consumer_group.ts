/** Records of `__consumer_offsets` with key types 3, 5 and 8: a consumer group (KIP-848). */
import { array, bytes, int32, int64, int8, string, struct, uuid } from "../field.ts";
import { MessageSchema } from "../message_schema.ts";

const KEY = { versions: "0", flexible: "none" };
const VALUE = { versions: "0", flexible: "0+" };

export const consumerGroupMetadataKey = new MessageSchema("ConsumerGroupMetadataKey", KEY, {
  groupId: string("0"),
});

export const consumerGroupMetadataValue = new MessageSchema("ConsumerGroupMetadataValue", VALUE, {
  epoch: int32("0+"),
  metadataHash: int64("0+", { default: 0, tag: 0 }),
});

const memberKeyFields = { groupId: string("0"), memberId: string("0") };

export const memberMetadataKey = new MessageSchema("ConsumerGroupMemberMetadataKey", KEY, memberKeyFields);

export const memberMetadataValue = new MessageSchema("ConsumerGroupMemberMetadataValue", VALUE, {
  instanceId: string("0+", { nullable: "0+" }),
  rackId: string("0+", { nullable: "0+" }),
  clientId: string("0+"),
  clientHost: string("0+"),
  subscribedTopicNames: array("0+", "string"),
  subscribedTopicRegex: string("0+", { nullable: "0+" }),
  rebalanceTimeoutMs: int32("0+", { default: -1 }),
  serverAssignor: string("0+", { nullable: "0+" }),
  classicMemberMetadata: struct("0+", {
    sessionTimeoutMs: int32("0+"),
    supportedProtocols: array("0+", { name: string("0+"), metadata: bytes("0+") }),
  }, { nullable: "0+", default: null, tag: 0 }),
});

export const memberAssignmentKey = new MessageSchema("ConsumerGroupCurrentMemberAssignmentKey", KEY, memberKeyFields);

const topicPartitionsFields = {
  topicId: uuid("0+"),
  partitions: array("0+", "int32"),
  assignmentEpochs: array("0+", "int32", { nullable: "0+", default: null, tag: 0 }),
};

export const memberAssignmentValue = new MessageSchema("ConsumerGroupCurrentMemberAssignmentValue", VALUE, {
  memberEpoch: int32("0+"),
  previousMemberEpoch: int32("0+"),
  state: int8("0+"),
  assignedPartitions: array("0+", topicPartitionsFields),
  partitionsPendingRevocation: array("0+", topicPartitionsFields),
});
