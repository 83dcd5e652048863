/**
 * Encodes the RPC requests and responses between nodes. All methods share one CBOR format, in which a map with the key
 * `$` represents a value that has no CBOR type. Property names are sent unchanged, so they are part of the wire format.
 */
import { asSentinelError, type ErrorCode, ERRORS, type FieldError, SentinelError } from "../../base/errors.ts";
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { isBytes } from "../../bytes/is_bytes.ts";
import { type CborValue, decodeCbor, isCborError } from "../../cbor/decode_cbor.ts";
import { type CborInput, encodeCbor } from "../../cbor/encode_cbor.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import { parseRecordBatch, RecordBatch } from "../../records/record_batch.ts";

export interface RpcRequest {
  readonly method: string;
  readonly args: readonly unknown[];
  /** The calling node has applied every metadata record before this offset. */
  readonly metadataOffset: Offset;
}

export type RpcResponse =
  /** The responding node has applied every metadata record before `metadataOffset`. */
  | { readonly value: unknown; readonly metadataOffset: Offset }
  | { readonly error: SentinelError };

export function encodeRpcRequest({ method, args, metadataOffset }: RpcRequest): Uint8Array {
  return encodeCbor([method, metadataOffset, args.map(toCbor)]);
}

/** Fails with `invalid_request`. */
export function decodeRpcRequest(bytes: Uint8Array): RpcRequest {
  const request = decoded(bytes);
  if (!Array.isArray(request) || request.length !== 3) {
    throw invalidMessage("the request is not an array of three elements");
  }
  const [method, metadataOffset, args] = request;
  if (typeof method !== "string" || !Number.isSafeInteger(metadataOffset) || !Array.isArray(args)) {
    throw invalidMessage("the method, metadata offset or arguments have the wrong type");
  }
  return { method, metadataOffset: metadataOffset as Offset, args: args.map(fromCbor) };
}

export function encodeRpcResponse(response: RpcResponse): Uint8Array {
  return encodeCbor("error" in response ? [toCbor(response.error)] : [response.metadataOffset, toCbor(response.value)]);
}

/** Fails with `invalid_request`. */
export function decodeRpcResponse(bytes: Uint8Array): RpcResponse {
  const response = decoded(bytes);
  if (!Array.isArray(response) || response.length < 1 || response.length > 2) {
    throw invalidMessage("the response is not an array of one or two elements");
  }
  const [first, value] = response;
  if (value !== undefined) {
    if (!Number.isSafeInteger(first)) throw invalidMessage("the metadata offset is not an integer");
    return { metadataOffset: first as Offset, value: fromCbor(value) };
  }
  const error = fromCbor(first!);
  if (!(error instanceof SentinelError)) throw invalidMessage("the response has neither a value nor an error");
  return { error };
}

function decoded(bytes: Uint8Array): CborValue {
  const read = decodeCbor(bytes, { depthMax: LIMITS.bodyDepthMax, itemsMax: LIMITS.callItemsMax });
  if (isCborError(read)) throw invalidMessage(read.error);
  return read.value;
}

function toCbor(value: unknown): CborInput {
  switch (typeof value) {
    case "string":
    case "number":
    case "boolean":
      return value;
    case "undefined":
      return { $: "undefined" };
    case "bigint":
      return { $: "bigint", is: String(value) };
    default:
      return value === null || isBytes(value) ? value : objectToCbor(value as object);
  }
}

function objectToCbor(value: object): CborInput {
  if (Array.isArray(value)) return value.map(toCbor);
  if (value instanceof RecordBatch) return { $: "batch", is: value.bytes };
  if (value instanceof Map) return { $: "map", is: [...value].map((entry) => entry.map(toCbor)) };
  if (value instanceof Error) {
    const { code, message, errors, details } = asSentinelError(value);
    return { $: "error", is: [code, message, errors.map(({ pointer, detail }) => [pointer, detail]), toCbor(details)] };
  }
  const fields = Object.entries(value).filter(([, field]) => isData(field));
  // Clients choose config names, so escape an object with a `$` key to keep it from decoding as another type.
  if ("$" in value) return { $: "object", is: fields.map(([name, field]) => [name, toCbor(field)]) };
  return Object.fromEntries(fields.map(([name, field]) => [name, toCbor(field)]));
}

/** Callbacks and memory budgets belong to this process, and are not sent. */
function isData(field: unknown): boolean {
  if (typeof field !== "object" || field === null) return field !== undefined && typeof field !== "function";
  return typeof (field as Partial<ReadMemory>).release !== "function";
}

function fromCbor(value: CborValue): unknown {
  if (typeof value !== "object" || value === null || isBytes(value)) return value;
  if (Array.isArray(value)) return value.map(fromCbor);
  const kind = value["$"];
  if (kind === undefined) return Object.fromEntries(Object.entries(value).map(([name, is]) => [name, fromCbor(is)]));
  const { is } = value;
  if (kind === "undefined") return undefined;
  if (kind === "bigint" && typeof is === "string" && /^-?\d{1,20}$/.test(is)) return BigInt(is);
  if (kind === "batch" && isBytes(is)) return batchOf(is);
  if (kind === "map") return new Map(entriesOf(is).map(([key, field]) => [fromCbor(key), fromCbor(field)]));
  if (kind === "object") return Object.fromEntries(entriesOf(is).map(([name, field]) => [name, fromCbor(field)]));
  if (kind === "error") return errorOf(is);
  throw invalidMessage(`unknown type tag ${JSON.stringify(kind).slice(0, 100)}`);
}

function entriesOf(value: CborValue | undefined): [CborValue, CborValue][] {
  const isPair = (each: CborValue): boolean => Array.isArray(each) && each.length === 2;
  if (Array.isArray(value) && value.every(isPair)) return value as [CborValue, CborValue][];
  throw invalidMessage("a map is not an array of pairs");
}

/** Parses only the batch header. The records are validated where they are stored or read. */
function batchOf(bytes: Uint8Array): RecordBatch {
  const batch = parseRecordBatch(bytes, 0, { verifyCrc: false, batchBytesMax: LIMITS.frameBytesMax });
  if (!(batch instanceof RecordBatch)) throw invalidMessage(`invalid record batch: ${batch.detail}`);
  if (batch.sizeBytes !== bytes.length) throw invalidMessage("a record batch has trailing bytes");
  return batch;
}

function errorOf(value: CborValue | undefined): SentinelError {
  const [code, message, errors, encodedDetails] = Array.isArray(value) ? value : [];
  if (typeof code !== "string" || typeof message !== "string") throw invalidMessage("an error has no code or message");
  const known = Object.hasOwn(ERRORS, code) ? code as ErrorCode : "internal";
  const details = fromCbor(encodedDetails ?? null);
  if (typeof details !== "object" || details === null) throw invalidMessage("an error has no details");
  return new SentinelError(known, message, {
    errors: entriesOf(errors).map(([pointer, detail]): FieldError => ({
      pointer: String(pointer),
      detail: String(detail),
    })),
    details: details as Readonly<Record<string, number | string>>,
  });
}

function invalidMessage(detail: string): SentinelError {
  return new SentinelError("invalid_request", `Invalid RPC message: ${detail}`);
}
