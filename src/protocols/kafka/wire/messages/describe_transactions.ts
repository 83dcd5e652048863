/** DescribeTransactions (API 65), as Kafka 4.3 declares it. */
import { array, int16, int32, int64, string } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

export const describeTransactionsRequest = new MessageSchema("DescribeTransactionsRequest", {
  versions: "0",
  flexible: "0+",
}, {
  transactionalIds: array("0+", "string"),
});

export const describeTransactionsResponse = new MessageSchema("DescribeTransactionsResponse", {
  versions: "0",
  flexible: "0+",
}, {
  throttleTimeMs: int32("0+"),
  transactionStates: array("0+", {
    errorCode: int16("0+"),
    transactionalId: string("0+"),
    transactionState: string("0+"),
    transactionTimeoutMs: int32("0+"),
    transactionStartTimeMs: int64("0+"),
    producerId: int64("0+"),
    producerEpoch: int16("0+"),
    topics: array("0+", { topic: string("0+"), partitions: array("0+", "int32") }),
  }),
});

export const describeTransactionsApi = defineApi(
  65,
  "DescribeTransactions",
  describeTransactionsRequest,
  describeTransactionsResponse,
);

export type DescribeTransactionsRequest = MessageValue<typeof describeTransactionsRequest>;
export type DescribeTransactionsResponse = MessageInput<typeof describeTransactionsResponse>;
