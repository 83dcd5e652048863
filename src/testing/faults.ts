/** The injected faults of a test broker, and the wrappers of the Kafka and HTTP handlers that apply them. */
import { type ErrorCode, ERRORS, SentinelError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import { problemResponse } from "../http/problem.ts";
import { type Route, ROUTES } from "../http/routes.ts";
import type { Clock } from "../platform/clock.ts";
import type { HttpServer, RequestContext as HttpContext } from "../platform/http_server.ts";
import { CloseConnection, type KafkaHandler, type RequestContext } from "../protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../protocols/kafka/handlers.ts";
import { KAFKA_ERRORS } from "../protocols/kafka/wire/error_codes.ts";
import type { Fault, FaultError, FaultOptions, FaultTarget, TestFaults } from "./test_broker_interface.ts";
import { rejectUnknownOptions, validateInteger } from "./validate_options.ts";

const INJECTED = "Injected by the test broker";

type Effect =
  /** `error` is a Kafka error code, an HTTP status, or an error code of the HTTP API. */
  | { readonly kind: "fail"; readonly error: number | ErrorCode }
  | { readonly kind: "delay"; readonly delayMs: number }
  | { readonly kind: "dropRequest" | "dropResponse" };

/** The name of a Kafka API, or an HTTP method followed by the segments of a path pattern. */
type Pattern = string | readonly string[];

/** What a fault's filters see of a request. */
interface IncomingRequest {
  readonly node: NodeId;
  readonly clientId: string | null;
  matches(pattern: Pattern): boolean;
  names(resource: "topic" | "group", name: string): boolean;
}

class InjectedFault implements Fault {
  hits = 0;
  readonly effect: Effect;
  readonly #pattern: Pattern;
  readonly #options: FaultOptions;
  readonly #triggered = Promise.withResolvers<void>();
  /** Sends each response that is being delayed. */
  readonly #releases = new Set<() => void>();
  #isCleared = false;

  constructor(pattern: Pattern, effect: Effect, options: FaultOptions) {
    this.#pattern = pattern;
    this.effect = effect;
    this.#options = options;
  }

  get triggered(): Promise<void> {
    return this.#triggered.promise;
  }

  get isCleared(): boolean {
    return this.#isCleared;
  }

  appliesTo(request: IncomingRequest): boolean {
    const { times = 1, node, clientId, topic, group } = this.#options;
    return !this.#isCleared && this.hits < times && request.matches(this.#pattern) &&
      (node === undefined || idOf(node) === request.node) &&
      (clientId === undefined || clientId === request.clientId) &&
      (topic === undefined || request.names("topic", topic)) &&
      (group === undefined || request.names("group", group));
  }

  /** Marks the fault as triggered, and resolves after its delay, if it has one. */
  trigger(clock: Clock): Promise<void> {
    const { effect } = this;
    this.#triggered.resolve();
    if (effect.kind !== "delay" || this.#isCleared) return Promise.resolve();
    return new Promise((resolve) => {
      const release = (): void => {
        cancel();
        this.#releases.delete(release);
        resolve();
      };
      const cancel = effect.delayMs === Infinity ? () => {} : clock.after(effect.delayMs, release);
      this.#releases.add(release);
    });
  }

  clear(): void {
    this.#isCleared = true;
    for (const release of this.#releases) release();
  }

  [Symbol.dispose](): void {
    this.clear();
  }
}

export class FaultInjector implements TestFaults {
  readonly #clock: Clock;
  readonly #nodeCount: number;
  #faults: InjectedFault[] = [];

  constructor(clock: Clock, nodeCount: number) {
    this.#clock = clock;
    this.#nodeCount = nodeCount;
  }

  fail(target: FaultTarget, error: FaultError, options: FaultOptions = {}): Fault {
    const isKafka = typeof patternOf(target) === "string";
    return this.#add(target, { kind: "fail", error: isKafka ? kafkaErrorOf(error) : httpErrorOf(error) }, options);
  }

  delay(target: FaultTarget, delayMs: number, options: FaultOptions = {}): Fault {
    if (delayMs !== Infinity) validateInteger("delayMs", delayMs, 0);
    return this.#add(target, { kind: "delay", delayMs }, options);
  }

  dropResponse(target: FaultTarget, options: FaultOptions = {}): Fault {
    return this.#add(target, { kind: "dropResponse" }, options);
  }

  dropRequest(target: FaultTarget, options: FaultOptions = {}): Fault {
    return this.#add(target, { kind: "dropRequest" }, options);
  }

  clear(): void {
    for (const fault of this.#faults.splice(0)) fault.clear();
  }

  wrapKafkaHandler(handler: KafkaHandler): KafkaHandler {
    return {
      ...handler,
      handle: (request, context) => {
        const fault = this.#faults.length === 0 ? null : this.#take(kafkaRequest(handler, request, context));
        if (fault === null) return handler.handle(request, context);
        return this.#apply(fault, {
          process: () => handler.handle(request, context),
          fail: (error) => handler.fail(request, { errorCode: Number(error), errorMessage: INJECTED }, context),
          drop: () => new CloseConnection(INJECTED),
        });
      },
    };
  }

  /** `connections` is that of `TestRuntime.createHttpServer`. */
  wrapHttpServer(server: HttpServer, node: NodeId, connections: ReadonlyMap<string, () => void>): HttpServer {
    return {
      listen: (address, handler, options) =>
        server.listen(address, (request, context) => {
          const fault = this.#faults.length === 0 ? null : this.#take(httpRequest(request, node));
          if (fault === null) return handler(request, context);
          // The idle timeout must not end a long delay.
          if (fault.effect.kind === "delay") context.keepOpen();
          return this.#apply(fault, {
            process: () => handler(request, context),
            fail: (error) => errorResponse(error, request, context),
            drop: async (response) => {
              connections.get(context.peer)?.();
              await response?.body?.cancel();
              return new Response(null, { status: 500 });
            },
          });
        }, options),
    };
  }

  /** Calls `process` synchronously, because pipelined produce requests must start in order. */
  async #apply<Result>(fault: InjectedFault, protocol: {
    process(): Result | Promise<Result>;
    fail(error: number | ErrorCode): Result | Promise<Result>;
    drop(unsent?: Result): Result | Promise<Result>;
  }): Promise<Result> {
    const { effect } = fault;
    if (effect.kind === "fail" || effect.kind === "dropRequest") {
      await fault.trigger(this.#clock);
      return await (effect.kind === "fail" ? protocol.fail(effect.error) : protocol.drop());
    }
    // An error response is delayed or dropped like any other.
    const processing = (async () => await protocol.process())();
    const result = await processing.catch(() => undefined);
    await fault.trigger(this.#clock);
    return await (effect.kind === "delay" ? processing : protocol.drop(result));
  }

  #add(target: FaultTarget, effect: Effect, options: FaultOptions): Fault {
    const pattern = patternOf(target);
    rejectUnknownOptions("a fault", options, ["times", "topic", "group", "clientId", "node"]);
    const { times = 1, node = 1, clientId } = options;
    if (times !== Infinity) validateInteger("times", times, 1);
    validateInteger("node", idOf(node), 1, this.#nodeCount);
    if (clientId !== undefined && typeof pattern !== "string") {
      throw new SentinelError(
        "invalid_parameter",
        `clientId applies only to Kafka APIs, and ${target} is an HTTP route`,
      );
    }
    const fault = new InjectedFault(pattern, effect, options);
    this.#faults = [...this.#faults.filter(({ isCleared }) => !isCleared), fault];
    return fault;
  }

  #take(request: IncomingRequest): InjectedFault | null {
    const fault = this.#faults.find((each) => each.appliesTo(request));
    if (fault === undefined) return null;
    fault.hits += 1;
    return fault;
  }
}

export function idOf(node: { readonly id: NodeId } | NodeId): NodeId {
  return typeof node === "object" ? node.id : node;
}

const isWildcard = (segment: string): boolean => segment.startsWith("*") || segment.startsWith(":");
const segmentsOf = (method: string, path: string): string[] => [method, ...path.split("/").slice(1)];

/** Ends the pattern of a route whose last parameter can contain slashes. */
const SUBPATH = "**";

function patternOfRoute({ method, path, matchesSubpaths }: Route): string[] {
  const segments = segmentsOf(method, path);
  return matchesSubpaths === true ? segments.with(-1, SUBPATH) : segments;
}

/** Whether `segments` match the pattern. They may have wildcards too. */
function overlaps(pattern: readonly string[], segments: readonly string[]): boolean {
  const fitsLength = pattern.at(-1) === SUBPATH
    ? segments.length >= pattern.length
    : segments.length === pattern.length;
  return fitsLength &&
    pattern.every((segment, at) => segment === segments[at] || isWildcard(segment) || isWildcard(segments[at]!));
}

function patternOf(target: FaultTarget): Pattern {
  const apis = KAFKA_HANDLERS.map(({ api }) => api.name);
  if (apis.includes(target)) return target;
  const named = ROUTES.find(({ operationId }) => operationId === target);
  if (named !== undefined) return patternOfRoute(named);
  const [method = "", path = ""] = String(target).split(" ");
  const pattern = segmentsOf(method, path);
  if (ROUTES.some((route) => overlaps(patternOfRoute(route), pattern))) return pattern;
  throw new SentinelError(
    "invalid_parameter",
    `Unknown fault target ${JSON.stringify(target)}. Use a route such as "POST /v1/topics/orders/records", a Kafka ` +
      `API (${apis.sort().join(", ")}) or an HTTP operation (${ROUTES.map((each) => each.operationId).join(", ")})`,
  );
}

function kafkaErrorOf(error: FaultError): number {
  const found = Object.entries(KAFKA_ERRORS).find(([name, code]) => name === error || code === error);
  if (found !== undefined && found[1] !== KAFKA_ERRORS.NONE) return found[1];
  throw new SentinelError(
    "invalid_parameter",
    `Unknown Kafka error ${JSON.stringify(error)}. Use a name such as "NOT_LEADER_OR_FOLLOWER"`,
  );
}

function httpErrorOf(error: FaultError): number | ErrorCode {
  if (typeof error === "number") validateInteger("An HTTP error status", error, 400, 599);
  else if (!Object.hasOwn(ERRORS, error)) {
    throw new SentinelError(
      "invalid_parameter",
      `Unknown HTTP error ${JSON.stringify(error)}. Use a code such as "overloaded", or a status`,
    );
  }
  return error as number | ErrorCode;
}

async function errorResponse(error: number | ErrorCode, request: Request, context: HttpContext): Promise<Response> {
  // A connection with an unread body could not be reused.
  await context.readBody().catch(() => {});
  // A browser hides a response without this header from the page.
  const headers = request.headers.has("origin") ? { "access-control-allow-origin": "*" } : {};
  if (typeof error === "number") return new Response(INJECTED, { status: error, headers });
  // The default of one second would only slow the test down.
  const injected = new SentinelError(error, INJECTED, { details: { retryAfterMs: 0 } });
  return problemResponse(injected, { id: "injected", format: "json" }, headers);
}

function httpRequest({ method, url }: Request, node: NodeId): IncomingRequest {
  const segments = segmentsOf(method, new URL(url).pathname);
  return {
    node,
    clientId: null,
    matches: (pattern) => typeof pattern !== "string" && overlaps(pattern, segments),
    names: (resource, name) => segments[2] === `${resource}s` && segments[3] === encodeURIComponent(name),
  };
}

/** The fields in which Kafka's requests name a topic or a group. `key` is FindCoordinator's. */
const NAME_FIELDS = {
  topic: ["topic", "topics", "name", "topicName", "topicNames", "topicId", "subscribedTopicNames", "resourceName"],
  group: ["groupId", "groupIds", "groups", "groupsNames", "key", "coordinatorKeys"],
};

function kafkaRequest({ api }: KafkaHandler, request: object, context: RequestContext): IncomingRequest {
  return {
    node: context.nodeId,
    clientId: context.clientId,
    matches: (pattern) => pattern === api.name,
    names: (resource, name) =>
      someString(request, "", (field, value) =>
        NAME_FIELDS[resource].includes(field) &&
        (field === "topicId" ? context.broker.topicNameById(value) : value) === name),
  };
}

/** Whether any string in a decoded request passes `test`. The items of an array count as the array's field. */
function someString(value: unknown, field: string, test: (field: string, value: string) => boolean): boolean {
  if (typeof value === "string") return test(field, value);
  if (Array.isArray(value)) return value.some((item) => someString(item, field, test));
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return false;
  return Object.entries(value).some(([key, item]) => someString(item, key, test));
}
