/** WriteTxnMarkers (API 27), as Kafka 4.3 declares it. */
import { array, bool, int16, int32, int64, int8, string } from "../../../../schema/field.ts";
import { type MessageInput, MessageSchema, type MessageValue } from "../../../../schema/message_schema.ts";
import { defineApi } from "../api.ts";

export const writeTxnMarkersRequest = new MessageSchema("WriteTxnMarkersRequest", { versions: "1-2", flexible: "1+" }, {
  markers: array("0+", {
    producerId: int64("0+"),
    producerEpoch: int16("0+"),
    transactionResult: bool("0+"),
    topics: array("0+", { name: string("0+"), partitionIndexes: array("0+", "int32") }),
    coordinatorEpoch: int32("0+"),
    transactionVersion: int8("2+", { default: 0, ignorable: true }),
  }),
});

export const writeTxnMarkersResponse = new MessageSchema(
  "WriteTxnMarkersResponse",
  { versions: "1-2", flexible: "1+" },
  {
    markers: array("0+", {
      producerId: int64("0+"),
      topics: array("0+", {
        name: string("0+"),
        partitions: array("0+", { partitionIndex: int32("0+"), errorCode: int16("0+") }),
      }),
    }),
  },
);

export const writeTxnMarkersApi = defineApi(27, "WriteTxnMarkers", writeTxnMarkersRequest, writeTxnMarkersResponse);

export type WriteTxnMarkersRequest = MessageValue<typeof writeTxnMarkersRequest>;
export type WriteTxnMarkersResponse = MessageInput<typeof writeTxnMarkersResponse>;
