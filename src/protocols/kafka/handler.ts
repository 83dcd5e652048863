/** The interface that each Kafka API handler implements, its request context, and the handler registry. */
import { assert } from "../../base/assert.ts";
import type { Cancelable } from "../../base/async.ts";
import type { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { QuotaKey } from "../../base/quota.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import type { RequestCost } from "../../broker/request_cost.ts";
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

/** The services available to handlers. */
export interface KafkaServices {
  /** The broker, restricted to this connection's permissions. */
  readonly broker: BrokerApi;
  /** The connection's SASL state, which supplies the broker after authentication. Absent if none is required. */
  readonly saslSession?: SaslSession | null;
  readonly clock: Clock;
  /** This node's id. */
  readonly nodeId: NodeId;
  /** The name of the listener that the client connected to, if the listener is named. */
  readonly listener?: string | null;
  /** If absent, no fetch sessions are created and clients send full fetch requests. */
  readonly fetchSessions?: FetchSessions;
  /** The memory budget shared by the fetches of all connections. */
  readonly readMemory?: ReadMemory;
  /** Called for every internal error (a bug in the broker), so that it is logged. */
  readonly onInternalError: (error: SentinelError) => void;
  readonly requestTimes?: RequestLatencies;
}

/** The context of a single request. */
export interface RequestContext extends KafkaServices {
  readonly apiVersion: number;
  /** Null if the client sent no client id. */
  readonly clientId: string | null;
  /**
   * The reference count of the buffer that the request's byte fields point into. It is held while the request is in
   * flight. Null if the buffer is never reused.
   */
  readonly refCount: RefCount | null;
  /**
   * Releases a buffer that the response points into, after the response is sent. An unsent response never releases it.
   */
  releaseWhenSent(refCount: RefCount): void;
  /** Already charged for the request's items. A handler that works on more items than it lists must add them. */
  readonly cost: RequestCost;
  /** `host:port` of the client. */
  readonly peer: string;
  /** The APIs and versions that ApiVersions advertises on this connection. */
  readonly apis: readonly AdvertisedApi[];
  /** State that lasts as long as the connection. */
  readonly connection: ConnectionState;
  /** Registers a wait to be canceled when the connection closes or the broker shuts down. Call `untrack` afterwards. */
  track(wait: Cancelable): void;
  untrack(wait: Cancelable): void;
}

/** Per-connection state that handlers keep between requests. */
export interface ConnectionState {
  /** Set by ApiVersions v3 and later (KIP-511). Empty until then. */
  clientSoftwareName: string;
  clientSoftwareVersion: string;
}

/** An entry of the ApiVersions response. */
export interface AdvertisedApi {
  readonly apiKey: number;
  readonly minVersion: number;
  readonly maxVersion: number;
}

/** A handler result that closes the connection without a response, as Kafka does, after earlier responses are sent. */
export class CloseConnection {
  readonly reason: string;

  constructor(reason: string) {
    this.reason = reason;
  }
}

/** Null means that the request has no response (Produce with acks=0). */
export type HandlerResult<A> = A | CloseConnection | null;

export interface HandlerOptions<Q, A> {
  /** Handles a request. Requests on one connection are started in the order in which they arrived. */
  handle(request: Q, context: RequestContext): HandlerResult<A> | Promise<HandlerResult<A>>;
  /** Builds the response for a request that failed entirely, placing the error in the fields that this API provides. */
  fail(request: Q, error: ApiError, context: RequestContext): HandlerResult<A>;
  /** The supported versions. Defaults to all versions of the request schema. */
  readonly versions?: VersionRange;
  /** The versions that ApiVersions advertises, if they differ from `versions`. */
  readonly advertised?: VersionRange;
  /**
   * Whether the connection's next request may start while this one is in flight, provided that it is also pipelined.
   * The code before a handler's first `await` still runs in request order.
   */
  readonly pipelined?: boolean;
  /** The quota that this API's records count against. A client that exceeds it receives a throttle time. */
  readonly quota?: QuotaKey;
  /**
   * Whether the request buffer can be released once the response is ready. Set it only if everything that still points
   * into the buffer at that time holds its own reference. Defaults to false, in which case the buffer is never reused.
   */
  readonly releasesBuffer?: boolean;
  /** Whether the handler reserves the memory of its response from `readMemory`, so that it is not charged again. */
  readonly reservesResponse?: boolean;
}

/** A handler with its request and response types erased. */
export interface KafkaHandler {
  readonly api: KafkaApi;
  readonly versions: VersionRange;
  readonly advertised: VersionRange;
  readonly pipelined: boolean;
  readonly releasesBuffer: boolean;
  readonly reservesResponse: boolean;
  readonly quota: QuotaKey | null;
  handle(request: object, context: RequestContext): HandlerResult<object> | Promise<HandlerResult<object>>;
  fail(request: object, error: ApiError, context: RequestContext): HandlerResult<object>;
}

/** Defines the handler for `api`. The request and response types are inferred from the API's schemas. */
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
    reservesResponse: options.reservesResponse ?? false,
    quota: options.quota ?? null,
    // The casts are safe because the session decodes each request with this API's schema.
    handle: (request, context) => options.handle(request as MessageValue<Q>, context) as HandlerResult<object>,
    fail: (request, error, context) =>
      options.fail(request as MessageValue<Q>, error, context) as HandlerResult<object>,
  };
}

/**
 * A listener's handlers by API key. The ApiVersions list is derived from them, so every advertised API has a handler.
 */
export class HandlerRegistry {
  /** Sorted by API key. */
  readonly advertised: readonly AdvertisedApi[];
  readonly #byKey = new Map<number, KafkaHandler>();

  constructor(handlers: readonly KafkaHandler[]) {
    for (const handler of handlers) {
      assert(!this.#byKey.has(handler.api.key), `Duplicate handler for ${handler.api.name}`);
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
