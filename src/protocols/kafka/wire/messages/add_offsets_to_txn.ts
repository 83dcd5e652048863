/** AddOffsetsToTxn (API 25), as Kafka 4.3 declares it. */
import { int16, int32, int64, string } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

export const addOffsetsToTxnRequest = new MessageSchema("AddOffsetsToTxnRequest", { versions: "0-4", flexible: "3+" }, {
  transactionalId: string("0+"),
  producerId: int64("0+"),
  producerEpoch: int16("0+"),
  groupId: string("0+"),
});

export const addOffsetsToTxnResponse = new MessageSchema(
  "AddOffsetsToTxnResponse",
  { versions: "0-4", flexible: "3+" },
  {
    throttleTimeMs: int32("0+"),
    errorCode: int16("0+"),
  },
);

export const addOffsetsToTxnApi = defineApi(25, "AddOffsetsToTxn", addOffsetsToTxnRequest, addOffsetsToTxnResponse);

export type AddOffsetsToTxnRequest = MessageValue<typeof addOffsetsToTxnRequest>;
export type AddOffsetsToTxnResponse = MessageInput<typeof addOffsetsToTxnResponse>;
