/** A gRPC session over a fake broker, with a frame-level client. */
import type { FairShare } from "../../../src/base/fair_share.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { GrpcSession } from "../../../src/protocols/grpc/grpc_session.ts";
import type { HeaderField } from "../../../src/protocols/grpc/http2/hpack.ts";
import { FLAGS } from "../../../src/protocols/grpc/http2/http2_frame.ts";
import type {
  FieldTable,
  Message,
  MessageInput,
  MessageType,
} from "../../../src/protocols/grpc/protobuf/message_type.ts";
import { isMessageError, readMessage } from "../../../src/protocols/grpc/protobuf/read_message.ts";
import { messageBytes } from "../../../src/protocols/grpc/protobuf/write_message.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { ManualClock } from "../../manual_clock.ts";
import { FakeBroker, type FakeBrokerOptions } from "../fake_broker.ts";
import { frame, framed, greeting, headers, requestFields, ServerFrames } from "./http2_peer.ts";

const platform = currentPlatform({ memory: true });

export const SENTINEL = "/sentinel.Sentinel/";

export interface CallOptions {
  readonly metadata?: readonly HeaderField[];
  /** Raw length-prefixed bytes to send instead of a message. */
  readonly body?: Uint8Array;
  /** Leaves the request stream open. */
  readonly isOpen?: boolean;
}

/** Yields to the event loop so that pending callbacks run. */
export async function turns(count = 5): Promise<void> {
  for (let turn = 0; turn < count; turn++) await new Promise((resolve) => setTimeout(resolve, 0));
}

export interface GrpcOptions extends FakeBrokerOptions {
  /** A broker for the session to use instead of the fake one. */
  readonly view?: BrokerApi;
  readonly requestMemory?: FairShare;
}

export function openGrpc(options: GrpcOptions = {}, settings: Iterable<number> = []) {
  const clock = new ManualClock();
  const broker = new FakeBroker({ nowMs: () => clock.nowMs(), ...options });
  const frames = new ServerFrames();
  const protocolErrors: string[] = [];
  const bugs: unknown[] = [];
  const memory = { isFull: false, heldBytes: 0, wake: (): void => {} };
  const session = new GrpcSession({
    broker: options.view ?? broker,
    ...(options.requestMemory && { requestMemory: options.requestMemory }),
    clock,
    compression: platform.compression,
    onInternalError: (error) => void bugs.push(error.cause ?? error),
    memory: {
      get isFull() {
        return memory.isFull;
      },
      responses: { reserve: (bytes) => bytes, release: () => {}, waitForCapacity: () => null, change: () => {} },
      hold: (requestBytes, responseBytes) => void (memory.heldBytes = requestBytes + responseBytes),
      mayRead: () => !memory.isFull,
      waitForCapacity: () => new Promise((resolve) => memory.wake = resolve),
    },
    onOutput: () => {},
    onProtocolError: (detail) => void protocolErrors.push(detail),
  });
  /** Collects the server's pending frames. */
  const drain = async (): Promise<string[]> => {
    const before = frames.lines.length;
    await turns();
    for (let slices = session.take(65_536); slices.length > 0; slices = session.take(65_536)) {
      frames.add(concatBytes(slices));
      await turns(1);
    }
    return frames.lines.slice(before);
  };
  const send = async (...parts: Uint8Array[]): Promise<string[]> => {
    session.receive(concatBytes(parts));
    return await drain();
  };
  let streamId = -1;
  /** Starts a call and returns the frames that the server sends in response. */
  const startCall = async (path: string, request: Uint8Array, more: CallOptions = {}): Promise<string[]> => {
    streamId += 2;
    const flags = more.isOpen === true ? 0 : FLAGS.endStream;
    return await send(
      headers(streamId, requestFields(path, more.metadata)),
      frame("data", flags, streamId, more.body ?? framed(request)),
    );
  };
  /** Decodes the messages received on a stream. */
  const messages = <Fields extends FieldTable>(type: MessageType<Fields>, id = streamId): Message<Fields>[] => {
    const bytes = concatBytes([new Uint8Array(0), ...frames.data.get(id) ?? []]);
    const found: Message<Fields>[] = [];
    for (let at = 0; at < bytes.length;) {
      const length = new DataView(bytes.buffer, bytes.byteOffset).getUint32(at + 1);
      const message = readMessage(type, bytes.subarray(at + 5, at + 5 + length), LIMITS.produceRecordsMax);
      if (isMessageError(message)) throw new Error(message.decodeError);
      found.push(message);
      at += 5 + length;
    }
    return found;
  };
  /** Runs a call and returns its messages and its status as `CODE text`. */
  const call = async <Request extends FieldTable, Reply extends FieldTable>(
    path: string,
    types: { readonly request: MessageType<Request>; readonly reply: MessageType<Reply> },
    request: MessageInput<Request>,
    more: CallOptions = {},
  ): Promise<{ replies: Message<Reply>[]; status: string }> => {
    await startCall(path, messageBytes(types.request, request), more);
    return { replies: messages(types.reply), status: statusIn(frames.lines, streamId) };
  };
  session.receive(greeting(settings));
  frames.add(concatBytes(session.take(65_536)));
  return {
    session,
    broker,
    clock,
    frames,
    protocolErrors,
    bugs,
    memory,
    drain,
    send,
    startCall,
    call,
    messages,
    lastId: () => streamId,
  };
}

/** Returns the `grpc-status` and `grpc-message` of the stream's trailers. */
export function statusIn(lines: readonly string[], streamId: number): string {
  const trailers = lines.find((line) => line.startsWith(`headers ${streamId} END`)) ?? "";
  const status = / grpc-status=(\d+)/.exec(trailers)?.[1] ?? "no status";
  const message = / grpc-message=(.*)$/.exec(trailers)?.[1];
  return message === undefined ? status : `${status} ${decodeURIComponent(message)}`;
}
