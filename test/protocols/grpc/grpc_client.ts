/** A client for `sentinel.Sentinel` that uses a real socket and the runtime's HTTP/2 implementation. */
import { connect } from "node:http2";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { readUint32 } from "../../../src/protocols/grpc/http2/http2_frame.ts";
import type {
  FieldTable,
  Message,
  MessageInput,
  MessageType,
} from "../../../src/protocols/grpc/protobuf/message_type.ts";
import { isMessageError, readMessage } from "../../../src/protocols/grpc/protobuf/read_message.ts";
import { messageBytes } from "../../../src/protocols/grpc/protobuf/write_message.ts";
import { SENTINEL_FILE } from "../../../src/protocols/grpc/sentinel_proto.ts";
import { uint32 } from "./http2_peer.ts";

const PREFIX_BYTES = 5;

export const METHODS = SENTINEL_FILE.service.methods;

/**
 * Makes one call on a new connection to `host:port` and yields its replies. Throws `status N: text` unless it is OK.
 */
export async function* callGrpc<Request extends FieldTable, Reply extends FieldTable>(
  address: string,
  method: { readonly request: MessageType<Request>; readonly reply: MessageType<Reply> },
  request: MessageInput<Request>,
  metadata: Readonly<Record<string, string>> = {},
): AsyncGenerator<Message<Reply>, undefined> {
  const [name] = Object.entries<unknown>(METHODS).find(([, each]) => each === method)!;
  // A session error also fails the stream, where it is reported.
  const session = connect(`http://${address}`).on("error", () => {});
  try {
    const stream = session.request({
      ":method": "POST",
      ":path": `/sentinel.Sentinel/${name}`,
      "content-type": "application/grpc",
      te: "trailers",
      ...metadata,
    });
    const received: Record<string, string> = {};
    for (const event of ["response", "trailers"]) stream.on(event, (fields) => Object.assign(received, fields));
    const body = messageBytes(method.request, request);
    stream.end(concatBytes([Uint8Array.of(0, ...uint32(body.length)), body]));
    let left: Uint8Array = new Uint8Array(0);
    for await (const chunk of stream) {
      left = concatBytes([left, chunk]);
      while (left.length >= PREFIX_BYTES && left.length >= PREFIX_BYTES + readUint32(left, 1)) {
        const end = PREFIX_BYTES + readUint32(left, 1);
        const reply = readMessage(method.reply, left.subarray(PREFIX_BYTES, end), Infinity);
        if (isMessageError(reply)) throw new Error(reply.decodeError);
        left = left.subarray(end);
        yield reply;
      }
    }
    if (received["grpc-status"] !== "0") {
      throw new Error(`status ${received["grpc-status"]}: ${received["grpc-message"]}`);
    }
  } finally {
    session.destroy();
  }
}
