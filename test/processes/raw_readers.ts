/** Readers that a test holds by the socket, on every face: what each sends, and how it stops taking what comes. */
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
const ANSWER_BYTES = 24 * MIB;
const WAIT_MS = 30_000;

/** A request for partition 0 of a topic from `offset`: for many megabytes, or for what comes if there is nothing. */
type MakeRequest = (topic: string, offset: number) => Uint8Array;

function httpGet(path: string, accept = "application/json"): Uint8Array {
  return new TextEncoder().encode(`GET ${path} HTTP/1.1\r\nHost: localhost\r\nAccept: ${accept}\r\n\r\n`);
}

export const FACES: Readonly<Record<string, { readonly port: "binary" | "http"; readonly request: MakeRequest }>> = {
  native: {
    port: "binary",
    request: (topic, offset) =>
      concatBytes(encodeFrame(
        MESSAGE_TYPES.fetch,
        7,
        writePayload({ topic, partition: 0, offset, maxBytes: ANSWER_BYTES, maxRecords: 10_000, waitMs: WAIT_MS }),
      )),
  },
  kafka: {
    port: "binary",
    request: (topic, fetchOffset) =>
      requestFrame(fetchApi, 12, {
        maxWaitMs: WAIT_MS,
        minBytes: 1,
        maxBytes: ANSWER_BYTES,
        topics: [{ topic, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: ANSWER_BYTES }] }],
        forgottenTopicsData: [],
      }),
  },
  grpc: {
    port: "binary",
    request: (topic, offset) =>
      concatBytes([
        // Its window takes everything: what stops the answer is the socket alone.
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
        `/v1/topics/${topic}/partitions/0/records?from=${offset}&limit=1000&maxBytes=${ANSWER_BYTES}&wait=${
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

/** Connects and asks. The socket is the caller's to end; faults of the connection are not told. */
export async function openReader(
  broker: Pick<BrokerProcess, "binary" | "http">,
  face: string,
  topic: string,
  offset: number,
): Promise<Socket> {
  const { port, request } = FACES[face]!;
  const socket = connect(addressOf(broker[port].replace("http://", "")));
  socket.on("error", () => {});
  await once(socket, "connect");
  socket.write(request(topic, offset));
  return socket;
}

/** Takes the first bytes of the answer, and no more. */
export async function openStalledReader(broker: BrokerProcess, face: string, topic: string): Promise<Socket> {
  const socket = await openReader(broker, face, topic, 0);
  await once(socket, "data");
  socket.pause();
  return socket;
}
