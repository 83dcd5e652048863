/** Reads a request's body under its bounds and turns it into a value. Total: any bytes give a value or a fault. */
import type { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import { decodeCbor } from "../cbor/decode_cbor.ts";
import type { Compression, OpenedCodec } from "../platform/compression.ts";
import type { AdmissionControl } from "./admission.ts";
import type { Exchange } from "./exchange.ts";
import type { HttpLimits } from "./http_options.ts";
import { bodyFormat, type DocumentFormat } from "./media_types.ts";

/** What reading a body needs besides the request. */
export interface BodyReader {
  readonly broker: Pick<BrokerApi, "access">;
  readonly admission: AdmissionControl;
  readonly compression: Compression;
  readonly limits: HttpLimits;
}

/** Content encodings that we open, by the codec that opens them. */
const ENCODINGS: ReadonlyMap<string, OpenedCodec> = new Map<string, OpenedCodec>([
  ["gzip", "gzip"],
  ["x-gzip", "gzip"],
  ["deflate", "deflate"],
  ["zstd", "zstd"],
]);

/** Wrong places of one body that its sender is told of. */
const ERRORS_TOLD_MAX = 100;

/** The limit of a body in bytes, and the limit's name for a refusal. */
export interface BodyBound {
  readonly bytesMax: number;
  readonly name: string;
}

/** The whole body, its content encoding opened. Without `bound` the limit of all JSON and CBOR bodies holds. */
export async function readBody(
  reader: BodyReader,
  exchange: Exchange,
  bound: BodyBound = { bytesMax: reader.limits.httpBodyBytesMax, name: "bodyBytesMax" },
): Promise<Uint8Array> {
  const headers = exchange.request.headers;
  const encoding = headers.get("content-encoding");
  const codec = encoding === null ? null : codecOf(encoding);
  const bytes = await readWhole(reader, exchange, bound);
  return codec === null ? bytes : await open(reader, exchange, codec, bytes, bound);
}

/** The value in a JSON or CBOR body, and in which of the two it came. */
export async function readDocument(
  reader: BodyReader,
  exchange: Exchange,
  options: { readonly isOptional?: boolean } = {},
): Promise<{ readonly format: DocumentFormat; readonly value: unknown; readonly bytes: Uint8Array }> {
  const contentType = exchange.request.headers.get("content-type");
  const format = bodyFormat(contentType);
  if (format === null && options.isOptional !== true) throw unknownType(contentType);
  const body = await readBody(reader, exchange);
  // Many clients name a type also where they send nothing.
  if (options.isOptional === true && body.length === 0) return { format: "json", value: {}, bytes: body };
  if (format === null) throw unknownType(contentType);
  return reader.broker.access.allowance.work(() => {
    if (format === "cbor") return { format, value: parseCbor(body, reader.limits), bytes: body };
    const bytes = withoutByteOrderMark(body);
    return { format, value: parseJson(bytes, reader.limits, "The body"), bytes };
  });
}

/** A JSON or CBOR body as its schema says; `invalid_parameter` with a pointer for each wrong place. */
export async function readChecked<Schema extends z.ZodType>(
  reader: BodyReader,
  exchange: Exchange,
  schema: Schema,
): Promise<z.output<Schema>> {
  const parsed = schema.safeParse((await readDocument(reader, exchange)).value);
  if (parsed.success) return parsed.data;
  const errors = parsed.error.issues.slice(0, ERRORS_TOLD_MAX).map((issue) => ({
    pointer: issue.path.map((name) => `/${String(name)}`).join(""),
    detail: issue.message,
  }));
  const { pointer, detail } = errors[0]!;
  throw new SentinelError("invalid_parameter", `The body is not valid: ${pointer} ${detail}`, { errors });
}

function unknownType(contentType: string | null): SentinelError {
  const named = contentType === null ? "There is no content type" : `Content type ${JSON.stringify(contentType)}`;
  return new SentinelError("unsupported_media_type", `${named}; this takes application/json or application/cbor`);
}

/** Some programs on Windows begin every text with this mark. */
export function withoutByteOrderMark(bytes: Uint8Array): Uint8Array {
  return bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf ? bytes.subarray(3) : bytes;
}

/** `what` begins the text of a fault. */
export function parseJson(bytes: Uint8Array, limits: HttpLimits, what: string): unknown {
  if (jsonDepthExceeds(bytes, limits.bodyDepthMax)) throw tooDeep(limits, what);
  const text = decodeUtf8(bytes);
  if (text === null) throw new SentinelError("invalid_request", `${what} is not UTF-8`);
  try {
    return JSON.parse(text);
  } catch {
    // The runtime's own words differ from one to the next and may quote the body.
    throw new SentinelError("invalid_request", `${what} is ${bytes.length === 0 ? "empty" : "not JSON"}`);
  }
}

function parseCbor(bytes: Uint8Array, limits: HttpLimits): unknown {
  const decoded = decodeCbor(bytes, { depthMax: limits.bodyDepthMax });
  if ("fault" in decoded) {
    throw new SentinelError("invalid_request", `The body is not CBOR that we take: ${decoded.fault}`);
  }
  return decoded.value;
}

function tooDeep(limits: HttpLimits, what: string): SentinelError {
  return new SentinelError("invalid_request", `${what} is nested deeper than the limit of ${limits.bodyDepthMax}`, {
    facts: { limit: limits.bodyDepthMax },
  });
}

/** Counted against the budget of all bodies while it comes, before it is kept. */
async function readWhole({ admission }: BodyReader, exchange: Exchange, bound: BodyBound): Promise<Uint8Array> {
  let length = 0;
  try {
    return await exchange.context.readBody((count) => {
      length += count;
      if (length > bound.bytesMax) throw tooLarge(bound, `${length} bytes or more`);
      admission.reserveBody(exchange.holding, count);
    });
  } catch (thrown) {
    throw bodyFault(thrown);
  }
}

async function open(
  reader: BodyReader,
  exchange: Exchange,
  codec: OpenedCodec,
  bytes: Uint8Array,
  bound: BodyBound,
): Promise<Uint8Array> {
  let opened: Uint8Array;
  try {
    opened = await reader.compression.decompress(codec, bytes, bound.bytesMax);
  } catch (thrown) {
    if (thrown instanceof SentinelError && thrown.code === "too_large") {
      throw tooLarge(bound, `more than ${bound.bytesMax} bytes when it is opened`);
    }
    if (thrown instanceof SentinelError && thrown.code === "corrupt_batch") {
      throw new SentinelError("invalid_request", `The body is not ${codec}, which its content encoding says`);
    }
    throw thrown;
  }
  reader.admission.reserveBody(exchange.holding, opened.length);
  return opened;
}

function codecOf(encoding: string): OpenedCodec | null {
  const name = encoding.trim().toLowerCase();
  if (name === "" || name === "identity") return null;
  const codec = ENCODINGS.get(name);
  if (codec !== undefined) return codec;
  throw new SentinelError(
    "unsupported_media_type",
    `Content encoding ${JSON.stringify(encoding)} is not supported; gzip, deflate and zstd are`,
  );
}

function tooLarge({ bytesMax, name }: BodyBound, what: string): SentinelError {
  return new SentinelError("too_large", `The body has ${what}, and the limit ${name} is ${bytesMax}`, {
    facts: { limit: bytesMax },
  });
}

/** Why a body did not arrive: the server's own verdict when it gave one, else the caller broke off. */
function bodyFault(thrown: unknown): SentinelError {
  if (thrown instanceof SentinelError) return thrown;
  return new SentinelError("invalid_request", "The body did not arrive whole", { cause: thrown });
}

/** The nesting of a JSON text, found before it is parsed: a parser's own stack must not depend on what a caller sends. */

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

/**
 * Whether arrays and objects are nested deeper than `depthMax`. One pass; strings are skipped by searching for their
 * closing quote. Text that is not JSON gives some answer, and the parser refuses it afterwards: a string that never
 * closes hides nothing, since no parser goes past it.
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

/** Where the string that begins at `start` ends, or −1. A quote after an odd number of backslashes is part of it. */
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
