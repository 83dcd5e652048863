/** The interface that gRPC methods implement, and the call context that they receive. */
import { SentinelError } from "../../base/errors.ts";
import type { FairShare } from "../../base/fair_share.ts";
import { LIMITS } from "../../base/limits.ts";
import type { RequestAuthenticator } from "../../broker/authenticator.ts";
import type { RequestCost } from "../../broker/request_cost.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import type { Cancelable } from "../../base/async.ts";
import type { RequestLatencies } from "../../metrics/request_latencies.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import type { FieldTable, Message, MessageInput, MessageType } from "./protobuf/message_type.ts";
import type { MethodType } from "./protobuf/proto_file.ts";
import { isMessageError, readMessage } from "./protobuf/read_message.ts";
import { framedMessage } from "./message_assembler.ts";

export interface GrpcServices extends RequestAuthenticator {
  readonly clock: Clock;
  readonly compression: Compression;
  /** The budget for decompressed and decoded messages. See `RequestCost`. */
  readonly requestMemory?: FairShare;
  readonly requestTimes?: RequestLatencies;
  /** Called for every internal error (a bug in the broker). */
  readonly onInternalError?: (error: SentinelError) => void;
  /**
   * Called for every call that fails with `invalid_request`, so that requests that never reach the broker are counted.
   */
  readonly onUnread?: () => void;
}

/** A call as seen by its method. */
export interface CallContext extends GrpcServices {
  /** Request metadata by lowercase name. The last value of a repeated name wins. */
  readonly metadata: ReadonlyMap<string, string>;
  /** The memory of the request message that is being handled. */
  readonly cost: RequestCost;
  /** Whether the call has ended, for example by cancellation, deadline or broker shutdown. */
  readonly isOver: boolean;
  /** Sends the response headers before the first message is available. */
  respond(): void;
  /**
   * Sends length-prefixed messages. Resolves to true once they are passed to the socket, or to false if the call ends
   * first. Only one `send` may be pending.
   */
  send(framed: Uint8Array): Promise<boolean>;
  /** Registers the current wait, which is canceled when the call ends. Pass null when the wait is over. */
  waitWith(wait: Cancelable | null): void;
  /** The read memory budget shared by all connections. */
  readonly readMemory: ReadMemory;
  /**
   * Waits for response memory, and resolves to the bytes granted (at most `wantedBytes`), which the call then holds.
   */
  reserveMemory(wantedBytes: number): Promise<number>;
  /** Sets the bytes that the call holds for sending. `drop` frees them if the peer stops reading or the call ends. */
  hold(bytes: number, drop: () => void): void;
}

/** Health checks and reflection do not require credentials, as their clients expect. */
export function isPublicPath(path: string): boolean {
  return path.startsWith("/grpc.");
}

/** A method receives an encoded request message and sends its response through the call. */
export interface GrpcMethod {
  readonly type: MethodType;
  handle(request: Uint8Array, call: CallContext): Promise<void>;
}

/** Defines a method with typed messages. `reply` resolves to false if the call has ended. */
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
      if (isMessageError(request)) throw new SentinelError("invalid_request", request.decodeError);
      await handle(request, call, (value) => {
        const framed = framedMessage(type.reply, value);
        call.cost.respond(framed.length);
        return call.send(framed);
      });
    },
  };
}
