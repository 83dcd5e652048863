import type { Cancelable } from "../../base/async.ts";
import { SentinelError } from "../../base/errors.ts";
import type { Owner } from "../../base/fair_share.ts";
import { LIMITS } from "../../base/limits.ts";
import type { QuotaKey } from "../../base/quota.ts";
import { ClientIdCache, ownerOfClient } from "../../broker/dispatcher.ts";
import { RequestCost } from "../../broker/request_cost.ts";
import type { ClientQuota } from "../../security/quotas.ts";
import type { RefCount } from "../../bytes/ref_count.ts";
import { isSchemaError } from "../../schema/message_schema.ts";
import { toApiError } from "./errors.ts";
import {
  CloseConnection,
  type ConnectionState,
  type HandlerRegistry,
  type HandlerResult,
  type KafkaHandler,
  type KafkaServices,
  type RequestContext,
} from "./handler.ts";
import { apiVersionsApi } from "./wire/messages/api_versions.ts";
import { saslAuthenticateApi } from "./wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "./wire/messages/sasl_handshake.ts";
import { encodeResponse, readRequest, readRequestKey, type RequestKey } from "./wire/codec.ts";
import { KAFKA_ERRORS } from "./wire/error_codes.ts";

type Reply = readonly Uint8Array[] | null;

/** The APIs that a client may call before it authenticates. */
const PRE_AUTH_APIS: ReadonlySet<number> = new Set([
  apiVersionsApi.key,
  saslHandshakeApi.key,
  saslAuthenticateApi.key,
]);

/** A request whose API and version were accepted. Its body is decoded when it starts. */
interface AdmittedRequest {
  readonly key: RequestKey;
  readonly handler: KafkaHandler;
  readonly body: Uint8Array;
  /** The reference count of the buffer that holds `body`. */
  readonly refCount: RefCount | null;
  readonly cost: RequestCost;
}

interface QueuedRequest {
  readonly request: AdmittedRequest;
  readonly resolve: (reply: Promise<Reply>) => void;
}

/**
 * The Kafka protocol on one connection. Takes request bodies and returns response frames as slices.
 *
 * As in Kafka, a connection has one request in flight at a time, and clients rely on each request seeing the effects of
 * all earlier ones. Pipelined handlers (Produce) are the exception. Their requests start in order, so that batches are
 * appended in order, but they wait for the disk sync together. Otherwise a pipelining producer would need one sync per
 * request. The connection bounds the queue by pausing reads when too much is buffered.
 */
export class KafkaSession {
  readonly repliesInOrder = true;
  readonly #services: KafkaServices;
  readonly #registry: HandlerRegistry;
  readonly #peer: string;
  readonly #state: ConnectionState = { clientSoftwareName: "", clientSoftwareVersion: "" };
  readonly #waits = new Set<Cancelable>();
  readonly #queue: QueuedRequest[] = [];
  /** The buffers that each unsent response points into. */
  readonly #sending = new WeakMap<readonly Uint8Array[], readonly RefCount[]>();
  #inFlight = 0;
  /** Whether the in-flight requests are pipelined, so that another pipelined request may start. */
  #isPipelining = false;
  /** Once set, requests that arrive later are rejected with this error. Queued requests still run. */
  #rejection: SentinelError | null = null;
  /** Once set, no further request starts, even if it is already queued. */
  #fatalError: SentinelError | null = null;
  #isEnded = false;
  #pausedUntilMs = -Infinity;
  readonly #view: ClientIdCache;

  constructor(services: KafkaServices, registry: HandlerRegistry, peer: string) {
    this.#services = services;
    this.#registry = registry;
    this.#peer = peer;
    this.#view = new ClientIdCache({ protocol: "kafka", peer });
  }

  get isSignedIn(): boolean {
    return this.#services.saslSession?.isAuthenticated !== false;
  }

  get hasFailedAuthentication(): boolean {
    return this.#services.saslSession?.hasFailed === true;
  }

  get owner(): Owner {
    return ownerOfClient(this.#services.saslSession?.broker ?? this.#services.broker);
  }

  /** The time (monotonic clock) until which the client is throttled for exceeding a quota. */
  get pausedUntilMs(): number {
    return this.#pausedUntilMs;
  }

  /**
   * Resolves to the response, or to null if the request has none. Rejects in the cases where Kafka closes the
   * connection.
   */
  handle(body: Uint8Array, refCount: RefCount | null = null, cost = new RequestCost()): Promise<Reply> {
    const request = this.#admit(body, refCount, cost);
    if (request instanceof SentinelError) return Promise.reject(request);
    if (this.#queue.length === 0 && this.#canStart(request)) return this.#start(request);
    return new Promise((resolve) => this.#queue.push({ request, resolve }));
  }

  /** Releases the buffers of a response that has been sent completely. */
  onSent(reply: readonly Uint8Array[]): void {
    for (const refCount of this.#sending.get(reply) ?? []) refCount.release();
    this.#sending.delete(reply);
  }

  /** Cancels current and future waits, so that requests respond immediately with whatever is available. */
  endWaits(): void {
    this.#isEnded = true;
    for (const wait of [...this.#waits]) wait.cancel();
  }

  /** Checks a request's API and version before it is queued. An unsupported request closes the connection. */
  #admit(body: Uint8Array, refCount: RefCount | null, cost: RequestCost): AdmittedRequest | SentinelError {
    if (this.#rejection !== null) return this.#rejection;
    const key = readRequestKey(body);
    if (isSchemaError(key)) return this.#reject(key.error);
    const handler = this.#registry.get(key.apiKey);
    if (handler === undefined) return this.#reject(`Unsupported API key ${key.apiKey}`);
    const authFailure = this.#authFailure(handler);
    if (authFailure !== null) return this.#reject(authFailure);
    const isSupported = key.apiVersion >= handler.versions.min && key.apiVersion <= handler.versions.max;
    if (isSupported || key.apiKey === apiVersionsApi.key) return { key, handler, body, refCount, cost };
    return this.#reject(`Unsupported version ${key.apiVersion} of ${handler.api.name}`);
  }

  /** Without valid credentials the connection is closed, because clients treat authorization errors as fatal. */
  #authFailure({ api }: KafkaHandler): string | null {
    const error = this.#services.saslSession?.broker.authorizer.authenticationError() ?? null;
    return error === null || PRE_AUTH_APIS.has(api.key) ? null : `${api.name} request rejected: ${error.message}`;
  }

  #canStart({ handler }: AdmittedRequest): boolean {
    return this.#inFlight === 0 || (this.#isPipelining && handler.pipelined);
  }

  /** Starts a request. The handler runs synchronously within this call, up to its first `await`. */
  async #start(request: AdmittedRequest): Promise<Reply> {
    this.#inFlight += 1;
    this.#isPipelining = request.handler.pipelined;
    try {
      return await this.#respond(request);
    } finally {
      this.#inFlight -= 1;
      this.#startNext();
    }
  }

  #startNext(): void {
    while (this.#queue.length > 0) {
      const { request, resolve } = this.#queue[0]!;
      if (this.#fatalError === null && !this.#canStart(request)) return;
      this.#queue.shift();
      // The credentials may have ended while the request was queued.
      const authFailure = this.#authFailure(request.handler);
      if (authFailure !== null) this.#stop(authFailure);
      resolve(this.#fatalError === null ? this.#start(request) : Promise.reject(this.#fatalError));
    }
  }

  async #respond({ key, handler, body, refCount, cost }: AdmittedRequest): Promise<Reply> {
    const { apiVersion } = key;
    if (apiVersion < handler.versions.min || apiVersion > handler.versions.max) {
      return this.#unsupportedVersionResponse(key);
    }
    const request = readRequest(body, handler.api, apiVersion);
    if (isSchemaError(request)) throw this.#stop(request.error);
    try {
      cost.add(request.costBytes);
    } catch (thrown) {
      throw this.#stopOverBudget(handler, thrown);
    }
    const sending: RefCount[] = [];
    const context = this.#contextOf(apiVersion, request.clientId, refCount, sending, cost);
    let reply: Reply | CloseConnection;
    const { clock, requestTimes } = this.#services;
    const startedMs = clock.monotonicMs();
    try {
      const { quota } = context.broker.security;
      const result = quota.work(() => handler.handle(request.value, context));
      // Throttle before the response is ready, so that a client that pipelines many requests is paused between them.
      this.#throttle(quota, handler.quota);
      reply = this.#encode(handler, key, result instanceof Promise ? await result : result, context);
    } catch (thrown) {
      const error = toApiError(thrown, this.#services.onInternalError);
      reply = this.#encode(handler, key, handler.fail(request.value, error, context), context);
    }
    requestTimes?.record("kafka", handler.api.name, clock.monotonicMs() - startedMs);
    if (handler.releasesBuffer) refCount?.release();
    if (reply instanceof CloseConnection) throw this.#stop(reply.reason);
    try {
      cost.respond(reply === null || handler.reservesResponse ? 0 : reply.reduce((sum, { length }) => sum + length, 0));
    } catch (thrown) {
      throw this.#stopOverBudget(handler, thrown);
    }
    if (reply !== null && sending.length > 0) this.#sending.set(reply, sending);
    return reply;
  }

  /**
   * Responds to an unsupported ApiVersions version with the supported range, as v0 so that any client can parse it
   * (KIP-511).
   */
  #unsupportedVersionResponse({ apiKey, correlationId }: RequestKey): Reply {
    const apiKeys = this.#registry.advertised.filter((api) => api.apiKey === apiKey);
    return encodeResponse(apiVersionsApi, 0, correlationId, { errorCode: KAFKA_ERRORS.UNSUPPORTED_VERSION, apiKeys });
  }

  #contextOf(
    apiVersion: number,
    clientId: string | null,
    refCount: RefCount | null,
    sending: RefCount[],
    cost: RequestCost,
  ): RequestContext {
    return {
      ...this.#services,
      broker: this.#view.get(this.#services.saslSession?.broker ?? this.#services.broker, clientId ?? ""),
      apiVersion,
      clientId,
      refCount,
      cost,
      releaseWhenSent: (held) => void sending.push(held),
      peer: this.#peer,
      apis: this.#registry.advertised,
      connection: this.#state,
      track: (wait) => {
        this.#waits.add(wait);
        // A request that starts after the waits were canceled must not wait either.
        if (this.#isEnded) wait.cancel();
      },
      untrack: (wait) => void this.#waits.delete(wait),
    };
  }

  #encode(
    { api, quota: quotaKey }: KafkaHandler,
    { apiVersion, correlationId }: RequestKey,
    result: HandlerResult<object>,
    { broker: { security: { quota } } }: RequestContext,
  ): Reply | CloseConnection {
    const throttleTimeMs = this.#throttle(quota, quotaKey);
    if (result === null || result instanceof CloseConnection) return result;
    const response = throttleTimeMs === 0 ? result : { ...result, throttleTimeMs };
    return quota.work(() => encodeResponse(api, apiVersion, correlationId, response));
  }

  /**
   * Returns the throttle time in milliseconds. As in Kafka, the response is sent immediately and carries the throttle
   * time, and the connection is not read until that time has passed (KIP-219).
   */
  #throttle(clientQuota: ClientQuota, quotaKey: QuotaKey | null): number {
    const byBytes = quotaKey === null ? 0 : clientQuota.throttleTimeMs(quotaKey);
    const throttleTimeMs = Math.min(
      Math.max(byBytes, clientQuota.throttleTimeMs("request_percentage")),
      LIMITS.throttleTimeMsMax,
    );
    if (throttleTimeMs > 0) this.#pausedUntilMs = this.#services.clock.monotonicMs() + throttleTimeMs;
    return throttleTimeMs;
  }

  /** Rejects this request and all later ones. The connection closes after the earlier responses are sent. */
  #reject(reason: string): SentinelError {
    return this.#rejection ??= new SentinelError("invalid_request", reason);
  }

  /**
   * Closes the connection because a request or response does not fit into memory. An error response would list every
   * item again, and no error code is retriable in every API, whereas all clients reconnect and retry after a backoff.
   */
  #stopOverBudget({ api }: KafkaHandler, thrown: unknown): unknown {
    return thrown instanceof SentinelError ? this.#stop(`${api.name} request rejected: ${thrown.message}`) : thrown;
  }

  /** Closes the connection because of a request that has already started. Queued requests are not started. */
  #stop(reason: string): SentinelError {
    this.#reject(reason);
    return this.#fatalError ??= new SentinelError("invalid_request", reason);
  }
}
