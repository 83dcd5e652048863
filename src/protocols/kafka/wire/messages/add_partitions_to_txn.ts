/** AddPartitionsToTxn (API 24), as Kafka 4.3 declares it. */
import { array, bool, int16, int32, int64, string } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

const topic = { name: string("0+"), partitions: array("0+", "int32") };
const topicResult = {
  name: string("0+"),
  resultsByPartition: array("0+", { partitionIndex: int32("0+"), partitionErrorCode: int16("0+") }),
};

export const addPartitionsToTxnRequest = new MessageSchema("AddPartitionsToTxnRequest", {
  versions: "0-5",
  flexible: "3+",
}, {
  transactions: array("4+", {
    transactionalId: string("4+"),
    producerId: int64("4+"),
    producerEpoch: int16("4+"),
    verifyOnly: bool("4+", { default: false }),
    topics: array("4+", topic),
  }),
  v3AndBelowTransactionalId: string("0-3"),
  v3AndBelowProducerId: int64("0-3"),
  v3AndBelowProducerEpoch: int16("0-3"),
  v3AndBelowTopics: array("0-3", topic),
});

export const addPartitionsToTxnResponse = new MessageSchema("AddPartitionsToTxnResponse", {
  versions: "0-5",
  flexible: "3+",
}, {
  throttleTimeMs: int32("0+"),
  errorCode: int16("4+", { ignorable: true }),
  resultsByTransaction: array("4+", { transactionalId: string("4+"), topicResults: array("4+", topicResult) }),
  resultsByTopicV3AndBelow: array("0-3", topicResult),
});

export const addPartitionsToTxnApi = defineApi(
  24,
  "AddPartitionsToTxn",
  addPartitionsToTxnRequest,
  addPartitionsToTxnResponse,
);

export type AddPartitionsToTxnRequest = MessageValue<typeof addPartitionsToTxnRequest>;
export type AddPartitionsToTxnResponse = MessageInput<typeof addPartitionsToTxnResponse>;
