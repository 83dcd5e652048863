import type { SchemaFault } from "../../../schema/message_schema.ts";
import { SchemaReader } from "../../../schema/schema_reader.ts";
import { SchemaWriter } from "../../../schema/schema_writer.ts";
import type { KafkaApi } from "./api.ts";
import { apiVersionsApi } from "./messages/api_versions.ts";
import { requestHeader, responseHeader } from "./messages/headers.ts";

/** The part of a request's header that comes before anything depends on the API. */
export interface RequestKey {
  readonly apiKey: number;
  readonly apiVersion: number;
  readonly correlationId: number;
}

/** A whole request: its header, and its body as its API's schema reads it. */
export interface ReadRequest {
  readonly clientId: string | null;
  readonly value: object;
}

/** `body` has at least eight bytes, or this is a fault. */
export function readRequestKey(body: Uint8Array): RequestKey | SchemaFault {
  const reader = new SchemaReader(body);
  const key = { apiKey: reader.int16(), apiVersion: reader.int16(), correlationId: reader.int32() };
  return reader.fault === null ? key : { fault: `Request header: ${reader.fault}` };
}

/** Reads a request in a version that its API has. Bytes after the body are ignored, as in Kafka. */
export function readRequest(body: Uint8Array, api: KafkaApi, apiVersion: number): ReadRequest | SchemaFault {
  const reader = new SchemaReader(body);
  const { clientId } = requestHeader.read(reader, api.request.isFlexible(apiVersion) ? 2 : 1);
  const value = api.request.read(reader, apiVersion);
  return reader.fault === null ? { clientId, value } : { fault: `${api.name} v${apiVersion}: ${reader.fault}` };
}

/**
 * A whole response frame as slices, length first. The header of ApiVersions has no tagged fields in any version: the
 * client may not know yet which versions we have (protocol §1).
 */
export function encodeResponse(api: KafkaApi, apiVersion: number, correlationId: number, value: object): Uint8Array[] {
  const writer = new SchemaWriter();
  writer.int32(0);
  const hasTags = api.response.isFlexible(apiVersion) && api.key !== apiVersionsApi.key;
  responseHeader.write(writer, { correlationId }, hasTags ? 1 : 0);
  // The handler's answer has its API's type.
  api.response.write(writer, value as never, apiVersion);
  writer.patchInt32(0, writer.sizeBytes - 4);
  return writer.finish();
}
