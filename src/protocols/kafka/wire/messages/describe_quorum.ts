/** DescribeQuorum (API 55), as Kafka 4.3 declares it. */
import { array, int16, int32, int64, string, uint16, uuid } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

export const describeQuorumRequest = new MessageSchema("DescribeQuorumRequest", { versions: "0-2", flexible: "0+" }, {
  topics: array("0+", {
    topicName: string("0+"),
    partitions: array("0+", { partitionIndex: int32("0+") }),
  }),
});

const replicaState = {
  replicaId: int32("0+"),
  replicaDirectoryId: uuid("2+"),
  logEndOffset: int64("0+"),
  lastFetchTimestamp: int64("1+", { ignorable: true, default: -1 }),
  lastCaughtUpTimestamp: int64("1+", { ignorable: true, default: -1 }),
};

export const describeQuorumResponse = new MessageSchema("DescribeQuorumResponse", { versions: "0-2", flexible: "0+" }, {
  errorCode: int16("0+"),
  errorMessage: string("2+", { nullable: "2+", ignorable: true }),
  topics: array("0+", {
    topicName: string("0+"),
    partitions: array("0+", {
      partitionIndex: int32("0+"),
      errorCode: int16("0+"),
      errorMessage: string("2+", { nullable: "2+", ignorable: true }),
      leaderId: int32("0+"),
      leaderEpoch: int32("0+"),
      highWatermark: int64("0+"),
      currentVoters: array("0+", replicaState),
      observers: array("0+", replicaState),
    }),
  }),
  nodes: array("2+", {
    nodeId: int32("2+"),
    listeners: array("2+", { name: string("2+"), host: string("2+"), port: uint16("2+") }),
  }),
});

export const describeQuorumApi = defineApi(55, "DescribeQuorum", describeQuorumRequest, describeQuorumResponse);

export type DescribeQuorumRequest = MessageValue<typeof describeQuorumRequest>;
export type DescribeQuorumResponse = MessageInput<typeof describeQuorumResponse>;
