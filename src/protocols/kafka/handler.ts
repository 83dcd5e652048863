/** What a handler of one API is, and what it works with. */
import { assert } from "../../base/assert.ts";
import type { Cancelable } from "../../base/async.ts";
import type { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { QuotaKey } from "../../base/quota.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import type { SaslSession } from "../../broker/sasl_session.ts";
import type { RefCount } from "../../bytes/ref_count.ts";
import type { RequestLatencies } from "../../metrics/request_latencies.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { AnySchema, MessageInput, MessageValue } from "../../schema/message_schema.ts";
import type { VersionRange } from "../../schema/versions.ts";
import type { ApiError } from "./errors.ts";
import type { FetchSessions } from "./fetch_sessions.ts";
import type { KafkaApi } from "./wire/api.ts";

/** The parts of the process that handlers reach. */
export interface KafkaServices {
  /** As this connection may use it. */
  readonly broker: BrokerApi;
  /** How this connection signs in; it then gets its broker from there. Absent when no credentials are needed. */
  readonly signIn?: SaslSession | null;
  readonly clock: Clock;
  /** This node's id. */
  readonly nodeId: NodeId;
  /** The name of the listener at which the client has arrived, if it has one. */
  readonly listener?: string | null;
  /** Absent: none are given out, and clients ask in full each time. */
  readonly fetchSessions?: FetchSessions;
  /** What the fetches of all connections may bring into memory together. */
  readonly readMemory?: ReadMemory;
  /** Told of every failure that is our bug, so that it reaches the log. */
  readonly onInternalError: (error: SentinelError) => void;
  readonly requestTimes?: RequestLatencies;
  /** Told which topic was deleted, and by whom, for the log. */
  readonly onTopicDeleted?: (topic: string, by: string) => void;
}

/** One request's surroundings. */
export interface RequestContext extends KafkaServices {
  readonly apiVersion: number;
  /** Null: the client gave none. */
  readonly clientId: string | null;
  /** Of the memory that the request's byte strings are views of, held while this request is in work; null: not used again. */
  readonly lease: RefCount | null;
  /** Releases memory that the answer has views of when the answer has been sent; if it never is, never. */
  releaseWhenSent(lease: RefCount): void;
  /** `host:port` of the client. */
  readonly peer: string;
  /** What this connection advertises, for ApiVersions. */
  readonly apis: readonly AdvertisedApi[];
  /** State that lasts as long as the connection. */
  readonly connection: ConnectionState;
  /** Keeps a wait, so that the end of the connection or a stop of the broker ends it; `untrack` when it is over. */
  track(wait: Cancelable): void;
  untrack(wait: Cancelable): void;
}

/** What handlers keep of a connection between its requests. */
export interface ConnectionState {
  /** As ApiVersions v3 told it; empty before. */
  clientSoftwareName: string;
  clientSoftwareVersion: string;
}

/** A row of the ApiVersions answer. */
export interface AdvertisedApi {
  readonly apiKey: number;
  readonly minVersion: number;
  readonly maxVersion: number;
}

/** Closes the connection without a reply, as Kafka does, once earlier requests are answered. */
export class CloseConnection {
  readonly reason: string;

  constructor(reason: string) {
    this.reason = reason;
  }
}

/** Null: this request has no response (Produce with acks 0). */
export type HandlerResult<A> = A | CloseConnection | null;

export interface HandlerOptions<Q, A> {
  /** Called when it is this request's turn on its connection. */
  handle(request: Q, context: RequestContext): HandlerResult<A> | Promise<HandlerResult<A>>;
  /** The response when `handle` failed as a whole: the error wherever this API has room for it. */
  fail(request: Q, error: ApiError, context: RequestContext): HandlerResult<A>;
  /** Versions that are served; default: all that are declared. */
  readonly versions?: VersionRange;
  /** Versions that ApiVersions says, where they are others. */
  readonly advertised?: VersionRange;
  /**
   * Whether the next request of the connection may begin while this one waits, if it is of the same kind. What it does
   * before its first wait still happens in the order of the requests.
   */
  readonly pipelined?: boolean;
  /** The quota that its records count for: a client that has used it up is told to pause. */
  readonly quota?: QuotaKey;
  /**
   * Whether all views of the request's bytes are gone when it is answered, except those that hold its lease. Default:
   * no, and its memory is not used again.
   */
  readonly releasesBuffer?: boolean;
}

/** A handler, whatever its messages are. */
export interface KafkaHandler {
  readonly api: KafkaApi;
  readonly versions: VersionRange;
  readonly advertised: VersionRange;
  readonly pipelined: boolean;
  readonly releasesBuffer: boolean;
  readonly quota: QuotaKey | null;
  handle(request: object, context: RequestContext): HandlerResult<object> | Promise<HandlerResult<object>>;
  fail(request: object, error: ApiError, context: RequestContext): HandlerResult<object>;
}

/** Ties a handler to its API; its messages have the API's types. */
export function defineHandler<Q extends AnySchema, A extends AnySchema>(
  api: KafkaApi<Q, A>,
  options: HandlerOptions<MessageValue<Q>, MessageInput<A>>,
): KafkaHandler {
  const versions = options.versions ?? api.request.versions;
  return {
    api,
    versions,
    advertised: options.advertised ?? versions,
    pipelined: options.pipelined ?? false,
    releasesBuffer: options.releasesBuffer ?? false,
    quota: options.quota ?? null,
    // The session gives what this API's own schema has read.
    handle: (request, context) => options.handle(request as MessageValue<Q>, context) as HandlerResult<object>,
    fail: (request, error, context) =>
      options.fail(request as MessageValue<Q>, error, context) as HandlerResult<object>,
  };
}

/** The handlers of a listener by API key, and what ApiVersions says of them: nothing is advertised without a handler. */
export class HandlerRegistry {
  /** Ascending by key. */
  readonly advertised: readonly AdvertisedApi[];
  readonly #byKey = new Map<number, KafkaHandler>();

  constructor(handlers: readonly KafkaHandler[]) {
    for (const handler of handlers) {
      assert(!this.#byKey.has(handler.api.key), `${handler.api.name} has two handlers`);
      this.#byKey.set(handler.api.key, handler);
    }
    this.advertised = [...handlers]
      .sort((left, right) => left.api.key - right.api.key)
      .map(({ api, advertised }) => ({ apiKey: api.key, minVersion: advertised.min, maxVersion: advertised.max }));
  }

  get(apiKey: number): KafkaHandler | undefined {
    return this.#byKey.get(apiKey);
  }
}
