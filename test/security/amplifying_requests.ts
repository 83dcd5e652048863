/**
 * Generates the most amplifying requests of every Kafka API, native message, gRPC method and HTTP route: each list filled
 * with repeated, distinct and invalid items, long names, compression, and many copies of a request with a large response.
 *
 * The requests are derived from the schemas and from `sample_requests.ts`, so a new API gets them automatically. Add a
 * line to `EXTRA_DOCUMENTS` or `EXTRA_QUERIES` for an amplification that no schema shows.
 */
import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";
import { z } from "zod";
import { requestFrame as nativeFrame } from "../../bench/frame_client.ts";
import { httpRequest } from "../../bench/http_client.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { type CborInput, encodeCbor } from "../../src/cbor/encode_cbor.ts";
import { type Route, ROUTES } from "../../src/http/routes.ts";
import { GRPC_METHODS } from "../../src/protocols/grpc/grpc_methods.ts";
import { isMessage, type MessageType } from "../../src/protocols/grpc/protobuf/message_type.ts";
import { messageBytes } from "../../src/protocols/grpc/protobuf/write_message.ts";
import type { KafkaHandler } from "../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import { MESSAGE_TYPES, type MessageName } from "../../src/protocols/native/wire/message_types.ts";
import type { Payload } from "../../src/protocols/native/wire/payload.ts";
import { defaultOf } from "../../src/schema/defaults.ts";
import type { Field, Fields } from "../../src/schema/field.ts";
import { hasVersion } from "../../src/schema/versions.ts";
import { frame, greeting, headers, requestFields, uint32 } from "../protocols/grpc/http2_peer.ts";
import { requestFrame } from "../protocols/kafka/request_frame.ts";
import { HTTP_BODIES, NATIVE_REQUESTS } from "./sample_requests.ts";

/** The topic and the group that the attacker may use. */
export const OWN = "orders";

export interface Scene {
  /** The length of the amplified list. */
  readonly items: number;
  /** Whether to send several versions of each Kafka API, and gRPC messages of the maximum size. */
  readonly isThorough: boolean;
  /** Null for an unauthenticated client. */
  readonly token: string | null;
  /** The id of the topic `OWN`. */
  readonly topicId: string;
  /** A small compressed batch with many invalid records. */
  readonly batch: Uint8Array;
}

export interface Amplifier {
  readonly protocol: "kafka" | "native" | "grpc" | "http";
  readonly api: string;
  /** Yields a description and the bytes to send on one connection, after authenticating it if the protocol does that. */
  requests(scene: Scene): Iterable<readonly [string, Uint8Array]>;
}

/** Further payloads of native messages and bodies of HTTP routes, by message name or `METHOD /path`. */
const EXTRA_DOCUMENTS: Readonly<Record<string, (scene: Scene) => readonly unknown[]>> = {
  produce: ({ batch }) => [{ topic: OWN, partition: 0, batch }],
  committedOffsets: ({ items }) => [{ group: OWN, partitions: list(items, () => ({ topic: OWN, partition: 0 })) }],
  "POST /v1/topics/:topic/records": ({ items }) => [list(items, () => 1), list(items, () => ({ value: [[], {}] }))],
};

/** Further query strings of HTTP routes. */
const EXTRA_QUERIES: Readonly<Record<string, string>> = {
  "GET /v1/topics/:topic/records": "?from=earliest&limit=1000",
  "GET /v1/topics/:topic/search": "?limit=1000",
};

/** The longest Kafka string. */
const LONG_NAME = "x".repeat(32_767);
/** How often a small request is pipelined. */
const PIPELINED = LIMITS.connectionRequestsInFlightMax;

function list<Item>(length: number, item: (at: number) => Item): Item[] {
  return Array.from({ length }, (_, at) => item(at));
}

function pipelined(request: Uint8Array): Uint8Array {
  return Buffer.concat(list(PIPELINED, () => request));
}

// -- Kafka ------------------------------------------------------------------------------------------------------------

/** How to fill a list: with one permitted item, with different items, or with different items below a long name. */
const STYLES = ["repeated", "distinct", "long name"] as const;

/** Values without which a request would be rejected early or would wait. */
const KAFKA_VALUES: Readonly<Record<string, unknown>> = {
  acks: 1,
  groupInstanceId: null,
  sessionEpoch: 0,
  resourceType: 2,
  partitionMaxBytes: 1 << 20,
  timeoutMs: 1_000,
  responsePartitionLimit: 1 << 20,
};

interface Filling extends Scene {
  readonly version: number;
  readonly style: typeof STYLES[number];
}

function listPaths(fields: Fields, version: number): string[][] {
  return Object.entries(fields).flatMap(([name, { element, isArray, versions }]) => {
    if (!hasVersion(versions, version)) return [];
    const inner = typeof element === "string" ? [] : listPaths(element, version).map((path) => [name, ...path]);
    return isArray ? [[name], ...inner] : inner;
  });
}

/** Builds a struct in which the list at `path` is filled. `at` is the struct's index in that list, or null above it. */
function kafkaStruct(fields: Fields, path: readonly string[], at: number | null, filling: Filling): object {
  const value: Record<string, unknown> = {};
  for (const name in fields) {
    const field = fields[name]!;
    const item = (index: number | null) =>
      kafkaItem(name, field, path[0] === name ? path.slice(1) : [], index, filling);
    if (!hasVersion(field.versions, filling.version)) value[name] = defaultOf(field);
    else if (!field.isArray) value[name] = item(at);
    else if (path[0] === name) value[name] = path.length === 1 ? list(filling.items, item) : [item(null)];
    // A null list selects everything.
    else value[name] = hasVersion(field.options.nullable, filling.version) ? null : [];
  }
  return value;
}

function kafkaItem(name: string, field: Field, path: readonly string[], at: number | null, filling: Filling): unknown {
  const { element, isArray } = field;
  const isVaried = at !== null && filling.style !== "repeated";
  if (typeof element !== "string") return kafkaStruct(element, path, at, filling);
  if (name in KAFKA_VALUES) return KAFKA_VALUES[name];
  if (element === "string") return isVaried ? `n${at}` : filling.style === "long name" ? LONG_NAME : OWN;
  if (element === "uuid") return filling.topicId;
  if (element === "bool") return true;
  if (element === "records") return at === 0 ? filling.batch : null;
  if (element === "int32" && isVaried) return at;
  return isArray ? 0 : defaultOf(field);
}

function* kafkaRequests({ api, versions }: KafkaHandler, scene: Scene): Generator<readonly [string, Uint8Array]> {
  const named = lastVersionWithNames(api.request.fields) ?? versions.max;
  for (const version of new Set(scene.isThorough ? [versions.min, named, versions.max] : [named])) {
    const encode = (path: readonly string[], style: Filling["style"]): Uint8Array =>
      requestFrame(api, version, kafkaStruct(api.request.fields, path, null, { ...scene, version, style }) as never);
    yield [`v${version}, pipelined`, pipelined(encode([], "repeated"))];
    yield [`v${version}, long names`, encode([], "long name")];
    for (const path of listPaths(api.request.fields, version)) {
      for (const style of STYLES) yield [`v${version}, ${path.join(".")}: ${style}`, encode(path, style)];
    }
  }
}

/** Returns the last version that has topic names, if later ones have only ids. */
function lastVersionWithNames(fields: Fields): number | null {
  const { topic, name } = (fields["topics"] ?? fields["topicData"])?.element as Partial<Fields> ?? {};
  const last = /-(\d+)$/.exec((topic ?? name)?.versions ?? "")?.[1];
  return last === undefined ? null : Number(last);
}

// -- JSON and CBOR documents ------------------------------------------------------------------------------------------

function isMap(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Uint8Array);
}

/** Yields copies of `value` in which one string, list or map is amplified. */
function* amplified(value: unknown, items: number): Generator<readonly [string, unknown]> {
  if (typeof value === "string") yield ["long", LONG_NAME];
  if (Array.isArray(value)) {
    if (value.length > 0) yield ["repeated", list(items, () => value[0])];
    yield ["distinct", list(items, (at) => `n${at}`)];
    yield ["empty strings", list(items, () => "")];
    yield ["empty maps", list(items, () => ({}))];
    for (const [what, item] of amplified(value[0], items)) yield [`0.${what}`, [item]];
  }
  if (!isMap(value)) return;
  yield ["unknown keys", { ...value, ...Object.fromEntries(list(items, (at) => [`k${at}`, 0])) }];
  for (const [name, field] of Object.entries(value)) {
    for (const [what, changed] of amplified(field, items)) yield [`${name}.${what}`, { ...value, [name]: changed }];
  }
}

function* documents(api: string, sample: unknown, scene: Scene): Generator<readonly [string, unknown]> {
  yield* amplified(sample, scene.items);
  for (const [at, extra] of (EXTRA_DOCUMENTS[api]?.(scene) ?? []).entries()) yield [`extra ${at}`, extra];
}

function* nativeRequests(name: MessageName, scene: Scene): Generator<readonly [string, Uint8Array]> {
  // A valid JoinGroup would wait for the members that earlier requests have added.
  const sample = { ...NATIVE_REQUESTS[name] as Payload, ...(name === "joinGroup" && { sessionTimeoutMs: 1 }) };
  yield ["pipelined", pipelined(nativeFrame(name, sample))];
  for (const [what, payload] of documents(name, sample, scene)) yield [what, nativeFrame(name, payload as Payload)];
}

/** Returns the route's sample body, with an empty value for each list and map that the sample omits. */
function sampleBody(api: string, schema: z.ZodType): unknown {
  const { properties = {} } = z.toJSONSchema(schema, { io: "input", unrepresentable: "any" });
  const empty = Object.entries(properties).flatMap(([name, property]) => {
    const type = typeof property === "object" ? property.type : undefined;
    return type === "array" ? [[name, []]] : type === "object" ? [[name, {}]] : [];
  });
  return { ...Object.fromEntries(empty), ...HTTP_BODIES[api] as object };
}

function* httpRequests({ method, path, body }: Route, scene: Scene): Generator<readonly [string, Uint8Array]> {
  const api = `${method} ${path}`;
  const authorization = scene.token === null ? {} : { authorization: `Bearer ${scene.token}` };
  const own = path.replace(":partition", "0").replace(/:\w+/g, OWN);
  const send = (target: string, more: Record<string, string> = {}, bytes?: Uint8Array): Uint8Array =>
    httpRequest(method, target, { ...authorization, "content-type": "application/json", ...more }, bytes);
  yield ["plain", send(own + (EXTRA_QUERIES[api] ?? ""))];
  yield ["long names", send(path.replace(/:\w+/g, "x".repeat(7_000)))];
  yield ["many parameters", send(`${own}?${list(2_000, (at) => `p${at}`).join("&")}`)];
  if (body === undefined) return;
  const gzip = { "content-encoding": "gzip" };
  yield ["decompression bomb", send(own, gzip, BOMB)];
  if (body === "any") return;
  for (const [what, document] of documents(api, sampleBody(api, body), scene)) {
    yield [`JSON, ${what}`, send(own, gzip, gzipSync(JSON.stringify(document), { level: 1 }))];
    yield [`CBOR, ${what}`, send(own, { "content-type": "application/cbor" }, encodeCbor(document as CborInput))];
  }
}

/** Decompresses to more than any body or message may have. */
const BOMB = Buffer.concat(Array(80).fill(gzipSync(new Uint8Array(1 << 20))));

// -- gRPC -------------------------------------------------------------------------------------------------------------

/** Returns the frames of `count` calls. The message is compressed, so that it fits into the initial window. */
function grpcCalls(path: string, compressed: Uint8Array, count: number, { token }: Scene): Uint8Array {
  const metadata = [["grpc-encoding", "gzip"], ["authorization", `Bearer ${token}`]] as const;
  const data = Buffer.concat([Uint8Array.of(1, ...uint32(compressed.length)), compressed]);
  const size = LIMITS.http2FrameBytesMax;
  const calls = list(count, (at) => [
    headers(2 * at + 1, requestFields(path, metadata.slice(0, token === null ? 1 : 2))),
    ...list(
      Math.ceil(data.length / size),
      (part) =>
        frame(
          "data",
          (part + 1) * size >= data.length ? 1 : 0,
          2 * at + 1,
          data.subarray(part * size).subarray(0, size),
        ),
    ),
  ]);
  return Buffer.concat([greeting(), ...calls.flat()]);
}

function* grpcRequests(path: string, type: MessageType, scene: Scene): Generator<readonly [string, Uint8Array]> {
  const base = Object.fromEntries(type.list.flatMap(([name]) => name === "topic" ? [[name, OWN]] : []));
  const calls = (values: object, count = 1): Uint8Array =>
    grpcCalls(path, gzipSync(messageBytes(type, { ...base, ...values } as never)), count, scene);
  yield ["concurrent", calls({}, PIPELINED)];
  yield ["decompression bomb", grpcCalls(path, BOMB.subarray(0, BOMB.length / 4), 1, scene)];
  const longBytes = scene.isThorough ? 16_000_000 : 500_000;
  const items = Math.min(scene.items, LIMITS.produceRecordsMax);
  for (const [name, { kind, rule }] of type.list) {
    if (kind === "string" && rule !== "many") yield [`${name}: long`, calls({ [name]: "x".repeat(longBytes) })];
    if (rule !== "many") continue;
    const item = (at: number, padding: number) =>
      kind === "string" ? `${at}`.padEnd(padding, "x") : isMessage(kind) ? {} : at;
    yield [`${name}: distinct`, calls({ [name]: list(items, (at) => item(at, 0)) })];
    yield [
      `${name}: long names`,
      calls({ [name]: list(Math.floor(longBytes / 33_000), (at) => item(at, LONG_NAME.length)) }),
    ];
  }
}

export const AMPLIFIERS: readonly Amplifier[] = [
  ...KAFKA_HANDLERS.map((handler): Amplifier => ({
    protocol: "kafka",
    api: handler.api.name,
    requests: (scene) => kafkaRequests(handler, scene),
  })),
  ...(Object.keys(MESSAGE_TYPES) as MessageName[]).map((api): Amplifier => ({
    protocol: "native",
    api,
    requests: (scene) => api in NATIVE_REQUESTS ? nativeRequests(api, scene) : [],
  })),
  ...[...GRPC_METHODS].map(([api, { type }]): Amplifier => ({
    protocol: "grpc",
    api,
    requests: (scene) => grpcRequests(api, type.request, scene),
  })),
  ...ROUTES.map((route): Amplifier => ({
    protocol: "http",
    api: `${route.method} ${route.path}`,
    requests: (scene) => httpRequests(route, scene),
  })),
];
