/** How a service's methods are written: what they are given, and what they may ask of their call. */
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { RequestAuthenticator } from "../../broker/authenticator.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import type { Cancelable } from "../../base/async.ts";
import type { RequestLatencies } from "../../metrics/request_latencies.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import type { FieldTable, Message, MessageInput, MessageType } from "./protobuf/message_type.ts";
import type { MethodType } from "./protobuf/proto_file.ts";
import { isMessageFault, readMessage } from "./protobuf/read_message.ts";
import { framedMessage } from "./message_assembler.ts";

export interface GrpcServices extends RequestAuthenticator {
  readonly clock: Clock;
  readonly compression: Compression;
  readonly requestTimes?: RequestLatencies;
  /** Told of every failure that is our bug. */
  readonly onInternalError?: (error: SentinelError) => void;
  /** Told of every call whose request cannot be read: the broker never hears of it. */
  readonly onUnread?: () => void;
}

/** One call, as its method sees it. */
export interface CallContext extends GrpcServices {
  /** Names in lower case; of several with one name the last. */
  readonly metadata: ReadonlyMap<string, string>;
  /** The caller has left, its time is over, or the broker stops. */
  readonly isOver: boolean;
  /** Says that the call goes well, before there is a message. */
  respond(): void;
  /** Sends messages, each behind its prefix. Resolves when they have left: false when they never will. One call at a time. */
  send(framed: Uint8Array): Promise<boolean>;
  /** The end of the call cancels the wait. One at a time; null: it is over. */
  waitWith(wait: Cancelable | null): void;
  /** What the reads of all connections share. */
  readonly readMemory: ReadMemory;
  /** Waits until the connection may hold something to be sent; holds the answer, at most `wantedBytes`, from then on. */
  takeRoom(wantedBytes: number): Promise<number>;
  /** What is held to be sent; `drop` forgets it, when the peer takes nothing and others need the room. */
  hold(bytes: number, drop: () => void): void;
}

/** Health and reflection need no credentials, as their clients expect. */
export function isOpenPath(path: string): boolean {
  return path.startsWith("/grpc.");
}

/** A message comes as bytes; the answer goes through the call. */
export interface GrpcMethod {
  readonly type: MethodType;
  handle(request: Uint8Array, call: CallContext): Promise<void>;
}

/** `reply` resolves to false when the caller takes no more. */
export function grpcMethod<Request extends FieldTable, Reply extends FieldTable>(
  type: MethodType & { readonly request: MessageType<Request>; readonly reply: MessageType<Reply> },
  handle: (
    request: Message<Request>,
    call: CallContext,
    reply: (value: MessageInput<Reply>) => Promise<boolean>,
  ) => Promise<void>,
): GrpcMethod {
  return {
    type,
    async handle(bytes, call) {
      const request = readMessage(type.request, bytes, LIMITS.produceRecordsMax);
      if (isMessageFault(request)) throw new SentinelError("invalid_request", request.fault);
      await handle(request, call, (value) => call.send(framedMessage(type.reply, value)));
    },
  };
}
