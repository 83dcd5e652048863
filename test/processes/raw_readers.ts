/** Raw-socket consumers for every protocol, so that tests control exactly when they stop reading. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { concatBytes } from "../../src/bytes/concat.ts";
import { messageBytes } from "../../src/protocols/grpc/protobuf/write_message.ts";
import { CONSUME_REQUEST } from "../../src/protocols/grpc/sentinel_proto.ts";
import { fetchApi } from "../../src/protocols/kafka/wire/messages/fetch.ts";
import { encodeFrame } from "../../src/protocols/native/wire/frame.ts";
import { MESSAGE_TYPES } from "../../src/protocols/native/wire/message_types.ts";
import { writePayload } from "../../src/protocols/native/wire/payload.ts";
import { frame, framed, greeting, headers, requestFields } from "../protocols/grpc/http2_peer.ts";
import { requestFrame } from "../protocols/kafka/request_frame.ts";
import { addressOf, type BrokerProcess } from "./broker_process.ts";

const MIB = 1024 * 1024;
const RESPONSE_BYTES = 24 * MIB;
const WAIT_MS = 30_000;

/** Builds a long-polling request for many megabytes of partition 0, starting at `offset`. */
type MakeRequest = (topic: string, offset: number) => Uint8Array;

function httpGet(path: string, accept = "application/json"): Uint8Array {
  return new TextEncoder().encode(`GET ${path} HTTP/1.1\r\nHost: localhost\r\nAccept: ${accept}\r\n\r\n`);
}

export const PROTOCOLS: Readonly<Record<string, { readonly port: "binary" | "http"; readonly request: MakeRequest }>> =
  {
    native: {
      port: "binary",
      request: (topic, offset) =>
        concatBytes(encodeFrame(
          MESSAGE_TYPES.fetch,
          7,
          writePayload({ topic, partition: 0, offset, maxBytes: RESPONSE_BYTES, maxRecords: 10_000, waitMs: WAIT_MS }),
        )),
    },
    kafka: {
      port: "binary",
      request: (topic, fetchOffset) =>
        requestFrame(fetchApi, 12, {
          maxWaitMs: WAIT_MS,
          minBytes: 1,
          maxBytes: RESPONSE_BYTES,
          topics: [{ topic, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: RESPONSE_BYTES }] }],
          forgottenTopicsData: [],
        }),
    },
    grpc: {
      port: "binary",
      request: (topic, offset) =>
        concatBytes([
          // Open the flow control windows fully, so that only the socket applies backpressure.
          greeting([0, 4, 0x7f, 0xff, 0xff, 0xff]),
          frame("windowUpdate", 0, 0, [0x7f, 0, 0, 0]),
          headers(1, requestFields("/sentinel.Sentinel/Consume", [["sentinel-follow", "true"]])),
          frame("data", 1, 1, framed(messageBytes(CONSUME_REQUEST, { topic, offset: BigInt(offset) }))),
        ]),
    },
    http: {
      port: "http",
      request: (topic, offset) =>
        httpGet(
          `/v1/topics/${topic}/partitions/0/records?from=${offset}&limit=1000&maxBytes=${RESPONSE_BYTES}&wait=${
            WAIT_MS / 1_000 - 5
          }`,
        ),
    },
    events: {
      port: "http",
      request: (topic, offset) =>
        httpGet(`/v1/topics/${topic}/records?from=${offset === 0 ? "earliest" : "latest"}`, "text/event-stream"),
    },
  };

/** Connects and sends the request. The caller must close the socket. Socket errors are ignored. */
export async function openReader(
  broker: Pick<BrokerProcess, "binary" | "http">,
  protocol: string,
  topic: string,
  offset: number,
): Promise<Socket> {
  const { port, request } = PROTOCOLS[protocol]!;
  const socket = connect(addressOf(broker[port].replace("http://", "")));
  socket.on("error", () => {});
  await once(socket, "connect");
  socket.write(request(topic, offset));
  return socket;
}

/** Opens a consumer that stops reading after the first bytes of the response. */
export async function openStalledReader(broker: BrokerProcess, protocol: string, topic: string): Promise<Socket> {
  const socket = await openReader(broker, protocol, topic, 0);
  await once(socket, "data");
  socket.pause();
  return socket;
}
