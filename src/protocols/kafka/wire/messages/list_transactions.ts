/** ListTransactions (API 66), as Kafka 4.3 declares it. */
import { array, int16, int32, int64, string } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

export const listTransactionsRequest = new MessageSchema(
  "ListTransactionsRequest",
  { versions: "0-2", flexible: "0+" },
  {
    stateFilters: array("0+", "string"),
    producerIdFilters: array("0+", "int64"),
    durationFilter: int64("1+", { default: -1 }),
    transactionalIdPattern: string("2+", { nullable: "2+", default: null }),
  },
);

export const listTransactionsResponse = new MessageSchema("ListTransactionsResponse", {
  versions: "0-2",
  flexible: "0+",
}, {
  throttleTimeMs: int32("0+"),
  errorCode: int16("0+"),
  unknownStateFilters: array("0+", "string"),
  transactionStates: array("0+", {
    transactionalId: string("0+"),
    producerId: int64("0+"),
    transactionState: string("0+"),
  }),
});

export const listTransactionsApi = defineApi(66, "ListTransactions", listTransactionsRequest, listTransactionsResponse);

export type ListTransactionsRequest = MessageValue<typeof listTransactionsRequest>;
export type ListTransactionsResponse = MessageInput<typeof listTransactionsResponse>;
