import { LIMITS } from "../../../base/limits.ts";
import type { SchemaError } from "../../../schema/message_schema.ts";
import { SchemaReader } from "../../../schema/schema_reader.ts";
import { SchemaWriter } from "../../../schema/schema_writer.ts";
import type { KafkaApi } from "./api.ts";
import { apiVersionsApi } from "./messages/api_versions.ts";
import { requestHeader, responseHeader } from "./messages/headers.ts";

/** The leading request header fields, whose layout is the same in every API and version. */
export interface RequestKey {
  readonly apiKey: number;
  readonly apiVersion: number;
  readonly correlationId: number;
}

/** A decoded request: the client id from its header, and its body. */
export interface DecodedRequest {
  readonly clientId: string | null;
  readonly value: object;
  /** See `SchemaReader.costBytes`. */
  readonly costBytes: number;
}

/** Returns an error if `body` is shorter than eight bytes. */
export function readRequestKey(body: Uint8Array): RequestKey | SchemaError {
  const reader = new SchemaReader(body);
  const key = { apiKey: reader.int16(), apiVersion: reader.int16(), correlationId: reader.int32() };
  return reader.error === null ? key : { error: `Request header: ${reader.error}` };
}

/** Decodes a request. The API's schema must cover `apiVersion`. As in Kafka, trailing bytes are ignored. */
export function readRequest(body: Uint8Array, api: KafkaApi, apiVersion: number): DecodedRequest | SchemaError {
  const reader = new SchemaReader(body);
  reader.costBytesMax = LIMITS.requestCostBytesMax;
  const { clientId } = requestHeader.read(reader, api.request.isFlexible(apiVersion) ? 2 : 1);
  const value = api.request.read(reader, apiVersion);
  if (reader.error !== null) return { error: `${api.name} v${apiVersion}: ${reader.error}` };
  return { clientId, value, costBytes: reader.costBytes };
}

/**
 * Encodes a length-prefixed response frame as slices. The ApiVersions response header never has tagged fields, because
 * the client must parse it before it knows which versions the broker supports (KIP-511).
 */
export function encodeResponse(api: KafkaApi, apiVersion: number, correlationId: number, value: object): Uint8Array[] {
  const writer = new SchemaWriter();
  writer.int32(0);
  const hasTags = api.response.isFlexible(apiVersion) && api.key !== apiVersionsApi.key;
  responseHeader.write(writer, { correlationId }, hasTags ? 1 : 0);
  // The cast is safe because `defineHandler` ties each handler's response type to its API.
  api.response.write(writer, value as never, apiVersion);
  writer.patchInt32(0, writer.sizeBytes - 4);
  return writer.finish();
}
