/** TxnOffsetCommit (API 28), as Kafka 4.3 declares it. */
import { array, int16, int32, int64, string } from "../../../../schema/field.ts";
import { MessageSchema } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

export const txnOffsetCommitRequest = new MessageSchema("TxnOffsetCommitRequest", { versions: "0-5", flexible: "3+" }, {
  transactionalId: string("0+"),
  groupId: string("0+"),
  producerId: int64("0+"),
  producerEpoch: int16("0+"),
  generationId: int32("3+", { default: -1 }),
  memberId: string("3+"),
  groupInstanceId: string("3+", { nullable: "3+", default: null }),
  topics: array("0+", {
    name: string("0+"),
    partitions: array("0+", {
      partitionIndex: int32("0+"),
      committedOffset: int64("0+"),
      committedLeaderEpoch: int32("2+", { default: -1, ignorable: true }),
      committedMetadata: string("0+", { nullable: "0+" }),
    }),
  }),
});

export const txnOffsetCommitResponse = new MessageSchema(
  "TxnOffsetCommitResponse",
  { versions: "0-5", flexible: "3+" },
  {
    throttleTimeMs: int32("0+"),
    topics: array("0+", {
      name: string("0+"),
      partitions: array("0+", {
        partitionIndex: int32("0+"),
        errorCode: int16("0+"),
      }),
    }),
  },
);

export const txnOffsetCommitApi = defineApi(28, "TxnOffsetCommit", txnOffsetCommitRequest, txnOffsetCommitResponse);
