/** EndTxn (API 26), as Kafka 4.3 declares it. */
import { bool, int16, int32, int64, string } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

export const endTxnRequest = new MessageSchema("EndTxnRequest", { versions: "0-5", flexible: "3+" }, {
  transactionalId: string("0+"),
  producerId: int64("0+"),
  producerEpoch: int16("0+"),
  committed: bool("0+"),
});

export const endTxnResponse = new MessageSchema("EndTxnResponse", { versions: "0-5", flexible: "3+" }, {
  throttleTimeMs: int32("0+"),
  errorCode: int16("0+"),
  producerId: int64("5+", { default: -1, ignorable: true }),
  producerEpoch: int16("5+", { default: -1, ignorable: true }),
});

export const endTxnApi = defineApi(26, "EndTxn", endTxnRequest, endTxnResponse);

export type EndTxnRequest = MessageValue<typeof endTxnRequest>;
export type EndTxnResponse = MessageInput<typeof endTxnResponse>;
