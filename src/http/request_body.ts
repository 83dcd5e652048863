/** Reads and decodes request bodies within their limits. Any input yields either a value or a `SentinelError`. */
import type { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { validateDocument } from "../base/validate.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import { cborCostBytes, decodeCbor } from "../cbor/decode_cbor.ts";
import type { Compression, DecompressionCodec } from "../platform/compression.ts";
import type { AdmissionControl } from "./admission.ts";
import type { Exchange } from "./exchange.ts";
import type { HttpLimits } from "./http_options.ts";
import { bodyFormat, type DocumentFormat } from "./media_types.ts";

/** The dependencies needed to read a body. */
export interface BodyReader {
  readonly broker: Pick<BrokerApi, "security">;
  readonly admission: AdmissionControl;
  readonly compression: Compression;
  readonly limits: HttpLimits;
}

/** Supported content encodings and their codecs. */
const ENCODINGS: ReadonlyMap<string, DecompressionCodec> = new Map<string, DecompressionCodec>([
  ["gzip", "gzip"],
  ["x-gzip", "gzip"],
  ["deflate", "deflate"],
  ["zstd", "zstd"],
]);

/** The maximum number of validation errors reported for one body. */
export const REPORTED_ERRORS_MAX = 100;

const QUOTE = 0x22;
const COMMA = 0x2c;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

/** A body size limit, and its name for error messages. */
export interface BodyLimit {
  readonly bytesMax: number;
  readonly name: string;
}

/** Reads the entire body and decompresses it according to `Content-Encoding`. The default limit is `bodyBytesMax`. */
export async function readBody(
  reader: BodyReader,
  exchange: Exchange,
  limit: BodyLimit = { bytesMax: reader.limits.httpBodyBytesMax, name: "bodyBytesMax" },
): Promise<Uint8Array> {
  const headers = exchange.request.headers;
  const encoding = headers.get("content-encoding");
  const codec = encoding === null ? null : codecOf(encoding);
  let length = 0;
  let bytes: Uint8Array;
  try {
    // Each chunk is charged to the request body budget before it is buffered.
    bytes = await exchange.context.readBody((count) => {
      length += count;
      if (length > limit.bytesMax) throw tooLarge(limit, `at least ${length} bytes`);
      exchange.cost.add(count);
      reader.admission.reserveBody(exchange.reservation, count);
    });
  } catch (thrown) {
    throw bodyError(thrown);
  }
  return codec === null ? bytes : await decompressBody(reader, exchange, codec, bytes, limit);
}

/**
 * Reads and parses a JSON or CBOR body, after charging the request for the objects that it becomes. With `isRecords`
 * they are not charged, because the caller drops them at once and `PendingRecords` limits what it keeps.
 */
export async function readDocument(
  reader: BodyReader,
  exchange: Exchange,
  options: { readonly isOptional?: boolean; readonly isRecords?: boolean; readonly limit?: BodyLimit | undefined } = {},
): Promise<{ readonly format: DocumentFormat; readonly value: unknown; readonly bytes: Uint8Array }> {
  const contentType = exchange.request.headers.get("content-type");
  const format = bodyFormat(contentType);
  if (format === null && options.isOptional !== true) throw unknownType(contentType);
  const body = await readBody(reader, exchange, options.limit);
  // Check the length instead of the content type, because many clients send a content type with an empty body.
  if (options.isOptional === true && body.length === 0) return { format: "json", value: {}, bytes: body };
  if (format === null) throw unknownType(contentType);
  return reader.broker.security.quota.work(() => {
    if (options.isRecords !== true) exchange.cost.add(format === "cbor" ? cborCostBytes(body) : jsonCostBytes(body));
    if (format === "cbor") return { format, value: parseCbor(body, reader.limits), bytes: body };
    const bytes = withoutByteOrderMark(body);
    return { format, value: parseJson(bytes, reader.limits, "The body"), bytes };
  });
}

/** Reads a JSON or CBOR body and validates it. Throws `invalid_parameter` with a JSON pointer for each error. */
export async function readValidated<Schema extends z.ZodType>(
  reader: BodyReader,
  exchange: Exchange,
  schema: Schema,
): Promise<z.output<Schema>> {
  const { value, bytes } = await readDocument(reader, exchange);
  return validated(schema, value, bytes.length);
}

/** Validates a parsed body of `sizeBytes`, like `readValidated`. */
export function validated<Schema extends z.ZodType>(
  schema: Schema,
  value: unknown,
  sizeBytes: number,
): z.output<Schema> {
  const parsed = validateDocument(schema, value, sizeBytes, REPORTED_ERRORS_MAX);
  if ("data" in parsed) return parsed.data;
  const errors = parsed.issues.map((issue) => ({
    pointer: issue.path.map((name) => `/${name}`).join(""),
    detail: issue.message,
  }));
  const { pointer, detail } = errors[0]!;
  throw new SentinelError("invalid_parameter", `Invalid request body: ${pointer} ${detail}`, { errors });
}

function unknownType(contentType: string | null): SentinelError {
  const problem = contentType === null
    ? "Missing content type"
    : `Unsupported content type ${JSON.stringify(contentType)}`;
  return new SentinelError("unsupported_media_type", `${problem}: expected application/json or application/cbor`);
}

/** Strips the UTF-8 byte order mark that some Windows programs write. */
export function withoutByteOrderMark(bytes: Uint8Array): Uint8Array {
  return bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf ? bytes.subarray(3) : bytes;
}

/** Parses JSON. `what` is the subject of error messages, such as "The body". */
export function parseJson(bytes: Uint8Array, limits: HttpLimits, what: string): unknown {
  if (jsonDepthExceeds(bytes, limits.bodyDepthMax)) throw tooDeep(limits, what);
  const text = decodeUtf8(bytes);
  if (text === null) throw new SentinelError("invalid_request", `${what} is not valid UTF-8`);
  try {
    return JSON.parse(text);
  } catch {
    // Do not reuse the parser's message: it differs between runtimes and may quote the body.
    throw new SentinelError("invalid_request", `${what} is ${bytes.length === 0 ? "empty" : "not valid JSON"}`);
  }
}

function parseCbor(bytes: Uint8Array, limits: HttpLimits): unknown {
  const decoded = decodeCbor(bytes, { depthMax: limits.bodyDepthMax });
  if ("error" in decoded) {
    throw new SentinelError("invalid_request", `Invalid CBOR body: ${decoded.error}`);
  }
  return decoded.value;
}

function tooDeep(limits: HttpLimits, what: string): SentinelError {
  return new SentinelError("invalid_request", `${what} is nested deeper than the limit of ${limits.bodyDepthMax}`, {
    details: { limit: limits.bodyDepthMax },
  });
}

async function decompressBody(
  reader: BodyReader,
  exchange: Exchange,
  codec: DecompressionCodec,
  bytes: Uint8Array,
  limit: BodyLimit,
): Promise<Uint8Array> {
  let decompressed: Uint8Array;
  try {
    decompressed = await reader.compression.decompress(codec, bytes, limit.bytesMax);
  } catch (thrown) {
    if (thrown instanceof SentinelError && thrown.code === "too_large") {
      throw tooLarge(limit, `more than ${limit.bytesMax} bytes after decompression`);
    }
    if (thrown instanceof SentinelError && thrown.code === "corrupt_batch") {
      throw new SentinelError("invalid_request", `The body does not match its Content-Encoding: invalid ${codec} data`);
    }
    throw thrown;
  }
  exchange.cost.add(decompressed.length);
  reader.admission.reserveBody(exchange.reservation, decompressed.length);
  return decompressed;
}

function codecOf(encoding: string): DecompressionCodec | null {
  const name = encoding.trim().toLowerCase();
  if (name === "" || name === "identity") return null;
  const codec = ENCODINGS.get(name);
  if (codec !== undefined) return codec;
  throw new SentinelError(
    "unsupported_media_type",
    `Unsupported content encoding ${JSON.stringify(encoding)}: expected gzip, deflate or zstd`,
  );
}

function tooLarge({ bytesMax, name }: BodyLimit, what: string): SentinelError {
  return new SentinelError("too_large", `The body has ${what}, which exceeds the limit of ${bytesMax} (${name})`, {
    details: { limit: bytesMax },
  });
}

/** Passes a `SentinelError` through. Any other exception means that the client aborted the upload. */
function bodyError(thrown: unknown): SentinelError {
  if (thrown instanceof SentinelError) return thrown;
  return new SentinelError("invalid_request", "The request body was not received completely", { cause: thrown });
}

/**
 * Whether arrays and objects are nested deeper than `depthMax`. Runs before parsing, so that a client cannot overflow
 * the parser's stack.
 *
 * This is a single pass that skips strings by searching for the closing quote. The result for invalid JSON is
 * unspecified, because the parser rejects it afterward. An unterminated string cannot hide nesting, because the parser
 * stops there too.
 */
export function jsonDepthExceeds(bytes: Uint8Array, depthMax: number): boolean {
  let depth = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at]!;
    if (byte === QUOTE) {
      at = closingQuote(bytes, at + 1);
      if (at === -1) return false;
    } else if (byte === OPEN_BRACE || byte === OPEN_BRACKET) {
      if (++depth > depthMax) return true;
    } else if (byte === CLOSE_BRACE || byte === CLOSE_BRACKET) {
      depth -= 1;
    }
  }
  return false;
}

/** Estimates the memory for parsing and validating JSON, like `cborCostBytes`. */
function jsonCostBytes(bytes: Uint8Array): number {
  let items = 1;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at]!;
    if (byte === QUOTE) at = closingQuote(bytes, at + 1);
    else if (byte === COMMA || byte === COLON || byte === OPEN_BRACE || byte === OPEN_BRACKET) items += 1;
    if (at === -1) break;
  }
  return items * LIMITS.documentItemBytes + 4 * bytes.length;
}

/** Returns the index of the quote that closes the string at `start`, or -1. Skips escaped quotes. */
function closingQuote(bytes: Uint8Array, start: number): number {
  let at = bytes.indexOf(QUOTE, start);
  while (at !== -1) {
    let before = at - 1;
    while (before >= start && bytes[before] === BACKSLASH) before -= 1;
    if (((at - 1 - before) & 1) === 0) return at;
    at = bytes.indexOf(QUOTE, at + 1);
  }
  return -1;
}
