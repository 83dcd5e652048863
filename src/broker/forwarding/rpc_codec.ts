/**
 * What nodes ask of each other, as bytes: a method's name with its arguments, and what came of it. One form serves all
 * methods. It is CBOR, in which a map with the member `$` stands for what CBOR has no form for.
 */
import { asSentinelError, type ErrorCode, ERRORS, type FieldError, SentinelError } from "../../base/errors.ts";
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { type CborValue, decodeCbor, isCborError } from "../../cbor/decode_cbor.ts";
import { type CborInput, encodeCbor } from "../../cbor/encode_cbor.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import { parseRecordBatch, RecordBatch } from "../../records/record_batch.ts";

export interface RpcRequest {
  readonly method: string;
  readonly args: readonly unknown[];
  /** The caller knows every change of the metadata below it. */
  readonly metadataOffset: Offset;
}

export type RpcResponse =
  /** `metadataOffset`: up to where the node that answers knows the metadata. */
  | { readonly value: unknown; readonly metadataOffset: Offset }
  | { readonly error: SentinelError };

export function encodeCall({ method, args, metadataOffset }: RpcRequest): Uint8Array {
  return encodeCbor([method, metadataOffset, args.map(toCbor)]);
}

/** Fails with `invalid_request`. */
export function decodeCall(bytes: Uint8Array): RpcRequest {
  const call = decoded(bytes);
  if (!Array.isArray(call) || call.length !== 3) throw unreadable("it is no list of three");
  const [method, metadataOffset, args] = call;
  if (typeof method !== "string" || !Number.isSafeInteger(metadataOffset) || !Array.isArray(args)) {
    throw unreadable("its parts have other types");
  }
  return { method, metadataOffset: metadataOffset as Offset, args: args.map(fromCbor) };
}

export function encodeOutcome(outcome: RpcResponse): Uint8Array {
  return encodeCbor("error" in outcome ? [toCbor(outcome.error)] : [outcome.metadataOffset, toCbor(outcome.value)]);
}

/** Fails with `invalid_request`. */
export function decodeOutcome(bytes: Uint8Array): RpcResponse {
  const outcome = decoded(bytes);
  if (!Array.isArray(outcome) || outcome.length < 1 || outcome.length > 2) {
    throw unreadable("it is no list of one or two");
  }
  const [first, value] = outcome;
  if (value !== undefined) {
    if (!Number.isSafeInteger(first)) throw unreadable("its offset is no integer");
    return { metadataOffset: first as Offset, value: fromCbor(value) };
  }
  const error = fromCbor(first!);
  if (!(error instanceof SentinelError)) throw unreadable("it has neither a value nor an error");
  return { error };
}

function decoded(bytes: Uint8Array): CborValue {
  const read = decodeCbor(bytes, { depthMax: LIMITS.bodyDepthMax, itemsMax: LIMITS.callItemsMax });
  if (isCborError(read)) throw unreadable(read.error);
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
      return value === null || value instanceof Uint8Array ? value : objectToCbor(value as object);
  }
}

function objectToCbor(value: object): CborInput {
  if (Array.isArray(value)) return value.map(toCbor);
  if (value instanceof RecordBatch) return { $: "batch", is: value.bytes };
  if (value instanceof Map) return { $: "map", is: [...value].map((entry) => entry.map(toCbor)) };
  if (value instanceof Error) {
    const { code, message, errors, facts } = asSentinelError(value);
    return { $: "error", is: [code, message, errors.map(({ pointer, detail }) => [pointer, detail]), toCbor(facts)] };
  }
  const members = Object.entries(value).filter(([, member]) => isData(member));
  // Callers choose the names of settings, and must not make something else of them.
  if ("$" in value) return { $: "object", is: members.map(([name, member]) => [name, toCbor(member)]) };
  return Object.fromEntries(members.map(([name, member]) => [name, toCbor(member)]));
}

/** Callbacks and budgets of memory are of this process, and nothing to be told. */
function isData(member: unknown): boolean {
  if (typeof member !== "object" || member === null) return member !== undefined && typeof member !== "function";
  return typeof (member as Partial<ReadMemory>).giveBack !== "function";
}

function fromCbor(value: CborValue): unknown {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value;
  if (Array.isArray(value)) return value.map(fromCbor);
  const kind = value["$"];
  if (kind === undefined) return Object.fromEntries(Object.entries(value).map(([name, is]) => [name, fromCbor(is)]));
  const { is } = value;
  if (kind === "undefined") return undefined;
  if (kind === "bigint" && typeof is === "string" && /^-?\d{1,20}$/.test(is)) return BigInt(is);
  if (kind === "batch" && is instanceof Uint8Array) return batchOf(is);
  if (kind === "map") return new Map(entriesOf(is).map(([key, member]) => [fromCbor(key), fromCbor(member)]));
  if (kind === "object") return Object.fromEntries(entriesOf(is).map(([name, member]) => [name, fromCbor(member)]));
  if (kind === "error") return errorOf(is);
  throw unreadable(`nothing is written as ${JSON.stringify(kind).slice(0, 100)}`);
}

function entriesOf(value: CborValue | undefined): [CborValue, CborValue][] {
  const isPair = (each: CborValue): boolean => Array.isArray(each) && each.length === 2;
  if (Array.isArray(value) && value.every(isPair)) return value as [CborValue, CborValue][];
  throw unreadable("a map is no list of pairs");
}

/** Its records are checked where they are stored or read. */
function batchOf(bytes: Uint8Array): RecordBatch {
  const batch = parseRecordBatch(bytes, 0, { verifyCrc: false, batchBytesMax: LIMITS.frameBytesMax });
  if (!(batch instanceof RecordBatch)) throw unreadable(`a batch is none: ${batch.detail}`);
  if (batch.sizeBytes !== bytes.length) throw unreadable("a batch is shorter than its bytes");
  return batch;
}

function errorOf(value: CborValue | undefined): SentinelError {
  const [code, message, errors, facts] = Array.isArray(value) ? value : [];
  if (typeof code !== "string" || typeof message !== "string") throw unreadable("an error has no code");
  const known = Object.hasOwn(ERRORS, code) ? code as ErrorCode : "internal";
  const told = fromCbor(facts ?? null);
  if (typeof told !== "object" || told === null) throw unreadable("an error has no facts");
  return new SentinelError(known, message, {
    errors: entriesOf(errors).map(([pointer, detail]): FieldError => ({
      pointer: String(pointer),
      detail: String(detail),
    })),
    facts: told as Readonly<Record<string, number | string>>,
  });
}

function unreadable(detail: string): SentinelError {
  return new SentinelError("invalid_request", `A message between nodes cannot be read: ${detail}`);
}
