import type { Cancelable } from "../../base/async.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { QuotaKey } from "../../base/quota.ts";
import { ClientView } from "../../broker/client_view.ts";
import type { ClientQuota } from "../../security/quotas.ts";
import type { RefCount } from "../../bytes/ref_count.ts";
import { isSchemaFault } from "../../schema/message_schema.ts";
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

/** What a client may send before it has signed in. */
const BEFORE_SIGN_IN: ReadonlySet<number> = new Set([
  apiVersionsApi.key,
  saslHandshakeApi.key,
  saslAuthenticateApi.key,
]);

/** A request that may be served; its body is read when its turn comes. */
interface AdmittedRequest {
  readonly key: RequestKey;
  readonly handler: KafkaHandler;
  readonly body: Uint8Array;
  /** Of the body's memory. */
  readonly lease: RefCount | null;
}

interface QueuedRequest {
  readonly request: AdmittedRequest;
  readonly resolve: (reply: Promise<Reply>) => void;
}

/**
 * Kafka's protocol over one connection: a request's body in, the response's slices out (protocol §1).
 *
 * As in Kafka, one request of a connection is in work at a time, and clients rely on it: what a request sees includes
 * all that came before. Requests whose handlers overlap (Produce) are the exception. They begin in order, so that their
 * batches are appended in order, and wait for their sync together: without that a pipelining producer would need one
 * sync for each of its requests. The queue is bounded by the connection, which does not read on when it holds too much.
 */
export class KafkaSession {
  readonly repliesInOrder = true;
  readonly #services: KafkaServices;
  readonly #registry: HandlerRegistry;
  readonly #peer: string;
  readonly #state: ConnectionState = { clientSoftwareName: "", clientSoftwareVersion: "" };
  readonly #waits = new Set<Cancelable>();
  readonly #queue: QueuedRequest[] = [];
  /** Bytes of answers that are not sent yet. */
  readonly #sending = new WeakMap<readonly Uint8Array[], readonly RefCount[]>();
  #inWork = 0;
  /** Whether the requests in work let the next one of their kind begin. */
  #overlaps = false;
  /** Why no request that comes from now on is answered, or null. */
  #refusal: SentinelError | null = null;
  /** Why no request is begun any more, whenever it came, or null. */
  #fault: SentinelError | null = null;
  #isEnded = false;
  #pausedUntilMs = -Infinity;
  readonly #view = new ClientView();

  constructor(services: KafkaServices, registry: HandlerRegistry, peer: string) {
    this.#services = services;
    this.#registry = registry;
    this.#peer = peer;
  }

  get isSignedIn(): boolean {
    return this.#services.signIn?.isDone !== false;
  }

  /** Until then, by the monotonic clock, the client is to send nothing: it has used up a quota. */
  get pausedUntilMs(): number {
    return this.#pausedUntilMs;
  }

  /** The response to one request; null for none. Fails where Kafka closes the connection. */
  handle(body: Uint8Array, lease: RefCount | null = null): Promise<Reply> {
    const request = this.#admit(body, lease);
    if (request instanceof SentinelError) return Promise.reject(request);
    if (this.#queue.length === 0 && this.#mayBegin(request)) return this.#begin(request);
    return new Promise((resolve) => this.#queue.push({ request, resolve }));
  }

  /** This answer has been sent, to the last byte. */
  noteSent(reply: readonly Uint8Array[]): void {
    for (const lease of this.#sending.get(reply) ?? []) lease.release();
    this.#sending.delete(reply);
  }

  /** Ends every wait: requests answer with what is there, now and from now on. */
  endWaits(): void {
    this.#isEnded = true;
    for (const wait of [...this.#waits]) wait.cancel();
  }

  /** Looks at what a request is before its turn comes: an unsupported one ends the connection. */
  #admit(body: Uint8Array, lease: RefCount | null): AdmittedRequest | SentinelError {
    if (this.#refusal !== null) return this.#refusal;
    const key = readRequestKey(body);
    if (isSchemaFault(key)) return this.#refuse(key.fault);
    const handler = this.#registry.get(key.apiKey);
    if (handler === undefined) return this.#refuse(`API key ${key.apiKey} is not served`);
    const stranger = this.#services.signIn?.broker.rights.end() ?? null;
    if (stranger !== null && !BEFORE_SIGN_IN.has(key.apiKey)) {
      return this.#refuse(`${handler.api.name} is refused: ${stranger.message}`);
    }
    const isServed = key.apiVersion >= handler.versions.min && key.apiVersion <= handler.versions.max;
    if (isServed || key.apiKey === apiVersionsApi.key) return { key, handler, body, lease };
    return this.#refuse(`Version ${key.apiVersion} of ${handler.api.name} is not served`);
  }

  #mayBegin({ handler }: AdmittedRequest): boolean {
    return this.#inWork === 0 || (this.#overlaps && handler.pipelined);
  }

  /** Everything that a handler does before its first wait happens inside this call. */
  async #begin(request: AdmittedRequest): Promise<Reply> {
    this.#inWork += 1;
    this.#overlaps = request.handler.pipelined;
    try {
      return await this.#answer(request);
    } finally {
      this.#inWork -= 1;
      this.#beginNext();
    }
  }

  #beginNext(): void {
    while (this.#queue.length > 0) {
      const { request, resolve } = this.#queue[0]!;
      if (this.#fault === null && !this.#mayBegin(request)) return;
      this.#queue.shift();
      resolve(this.#fault === null ? this.#begin(request) : Promise.reject(this.#fault));
    }
  }

  async #answer({ key, handler, body, lease }: AdmittedRequest): Promise<Reply> {
    const { apiVersion } = key;
    if (apiVersion < handler.versions.min || apiVersion > handler.versions.max) return this.#answerVersions(key);
    const request = readRequest(body, handler.api, apiVersion);
    if (isSchemaFault(request)) throw this.#stop(request.fault);
    const sending: RefCount[] = [];
    const context = this.#contextOf(apiVersion, request.clientId, lease, sending);
    let reply: Reply | CloseConnection;
    const { clock, requestTimes } = this.#services;
    const startedMs = clock.monotonicMs();
    try {
      const { allowance } = context.broker.access;
      const answer = allowance.work(() => handler.handle(request.value, context));
      // What it sends counts already: a client that sends many requests ahead pauses between them.
      this.#pause(allowance, handler.quota);
      reply = this.#encode(handler, key, answer instanceof Promise ? await answer : answer, context);
    } catch (thrown) {
      const error = toApiError(thrown, this.#services.onInternalError);
      reply = this.#encode(handler, key, handler.fail(request.value, error, context), context);
    }
    requestTimes?.record("kafka", handler.api.name, clock.monotonicMs() - startedMs);
    if (handler.releasesBuffer) lease?.release();
    if (reply instanceof CloseConnection) throw this.#stop(reply.reason);
    if (reply !== null && sending.length > 0) this.#sending.set(reply, sending);
    return reply;
  }

  /** ApiVersions in a version of the future: the client learns ours, in the form that every client can read (§3.3). */
  #answerVersions({ apiKey, correlationId }: RequestKey): Reply {
    const apiKeys = this.#registry.advertised.filter((api) => api.apiKey === apiKey);
    return encodeResponse(apiVersionsApi, 0, correlationId, { errorCode: KAFKA_ERRORS.UNSUPPORTED_VERSION, apiKeys });
  }

  #contextOf(
    apiVersion: number,
    clientId: string | null,
    lease: RefCount | null,
    sending: RefCount[],
  ): RequestContext {
    return {
      ...this.#services,
      broker: this.#view.get(this.#services.signIn?.broker ?? this.#services.broker, clientId ?? ""),
      apiVersion,
      clientId,
      lease,
      releaseWhenSent: (held) => void sending.push(held),
      peer: this.#peer,
      apis: this.#registry.advertised,
      connection: this.#state,
      track: (wait) => {
        this.#waits.add(wait);
        // A request whose turn comes after the end must not wait either.
        if (this.#isEnded) wait.cancel();
      },
      untrack: (wait) => void this.#waits.delete(wait),
    };
  }

  #encode(
    { api, quota }: KafkaHandler,
    { apiVersion, correlationId }: RequestKey,
    answer: HandlerResult<object>,
    { broker: { access: { allowance } } }: RequestContext,
  ): Reply | CloseConnection {
    const throttleTimeMs = this.#pause(allowance, quota);
    if (answer === null || answer instanceof CloseConnection) return answer;
    const said = throttleTimeMs === 0 ? answer : { ...answer, throttleTimeMs };
    return allowance.work(() => encodeResponse(api, apiVersion, correlationId, said));
  }

  /** As in Kafka, the answer goes out at once and says how long to pause, and nothing more is read meanwhile (KIP-219). */
  #pause(allowance: ClientQuota, quota: QuotaKey | null): number {
    const byBytes = quota === null ? 0 : allowance.throttleTimeMs(quota);
    const pauseMs = Math.min(
      Math.max(byBytes, allowance.throttleTimeMs("request_percentage")),
      LIMITS.throttleTimeMsMax,
    );
    if (pauseMs > 0) this.#pausedUntilMs = this.#services.clock.monotonicMs() + pauseMs;
    return pauseMs;
  }

  /** This request cannot be answered. Close the connection after the earlier answers. */
  #refuse(reason: string): SentinelError {
    return this.#refusal ??= new SentinelError("invalid_request", reason);
  }

  /** The connection ends at a request whose turn it is: later requests are not begun. */
  #stop(reason: string): SentinelError {
    this.#refuse(reason);
    return this.#fault ??= new SentinelError("invalid_request", reason);
  }
}
