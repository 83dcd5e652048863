/** The validation rules of the Durable Streams protocol, version 1.0, as pure functions. */
import { SentinelError } from "../../base/errors.ts";
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import { decodeUtf8, utf8Bytes } from "../../bytes/utf8.ts";
import { findRawValues } from "../../records/raw_json.ts";
import { RESERVED_NAME } from "./stream_records.ts";
import type { AppendRequest, Messages, Producer, StreamInfo, StreamSettings, StreamState } from "./types.ts";

const [OPEN_BRACKET, COMMA, CLOSE_BRACKET] = [0x5b, 0x2c, 0x5d];

/** Throws `invalid_request` unless the name is a path that every client can put in a URL. */
export function validateName(name: string): void {
  const problem = nameProblem(name);
  if (problem === null) return;
  throw new SentinelError("invalid_request", `Invalid stream name ${JSON.stringify(name.slice(0, 300))}: ${problem}`);
}

function nameProblem(name: string): string | null {
  if (!name.isWellFormed() || /[\p{Cc}\ufeff]/u.test(name)) return "it must not contain control characters";
  if (utf8Bytes(name) > STREAM_LIMITS.nameBytesMax) return `the limit is ${STREAM_LIMITS.nameBytesMax} bytes`;
  if (/(^|\/)\.{0,2}(\/|$)/.test(name)) return "a path segment must not be empty, . or ..";
  return `${name}/`.startsWith(`${RESERVED_NAME}/`) ? `${RESERVED_NAME} is reserved` : null;
}

/** The content type in lowercase and without parameters. */
export function mediaTypeOf(contentType: string): string {
  return contentType.split(";", 1)[0]!.trim().toLowerCase();
}

export function isJson(contentType: string): boolean {
  return mediaTypeOf(contentType) === "application/json";
}

export function infoOf({ id, contentType, end, isClosed = false, ttlSeconds, expiresAtMs }: StreamState): StreamInfo {
  return { id, contentType, end, isClosed, ttlSeconds, expiresAtMs };
}

/** Returns the state of a stream that can be read, or throws `unknown_stream` or `stream_gone`. */
export function mustExist(name: string, state: StreamState | null): StreamState {
  if (state === null) throw new SentinelError("unknown_stream", `Stream ${name} does not exist or has expired`);
  if (state.isGone === true) throw new SentinelError("stream_gone", `Stream ${name} was deleted, and still has forks`);
  return state;
}

export function assertSameType(name: string, state: StreamSettings, contentType: string): void {
  if (mediaTypeOf(contentType) === mediaTypeOf(state.contentType)) return;
  throw new SentinelError(
    "stream_conflict",
    `Stream ${name} has content type ${state.contentType}, not ${contentType}`,
  );
}

/** Throws `stream_conflict` unless creating the stream again would give the same settings. */
export function assertSameSettings(name: string, state: StreamState, wanted: StreamSettings, closes: boolean): void {
  if (state.isGone === true) {
    throw new SentinelError(
      "stream_conflict",
      `Stream ${name} was deleted, and its name is reserved while it has forks`,
    );
  }
  assertSameType(name, state, wanted.contentType);
  const origin = ({ origin }: StreamSettings): string => `${origin?.id} ${origin?.position} ${origin?.subOffset}`;
  const difference = state.ttlSeconds !== wanted.ttlSeconds || state.expiresAtMs !== wanted.expiresAtMs
    ? "expiry"
    : (state.isClosed === true) !== closes
    ? "closed state"
    : origin(state) !== origin(wanted)
    ? "fork origin"
    : null;
  if (difference === null) return;
  throw new SentinelError("stream_conflict", `Stream ${name} already exists with a different ${difference}`);
}

/**
 * Returns whether an append is new, as opposed to a repetition that succeeds without effect. Throws if it is rejected.
 * `known` is the stored state of the request's producer.
 */
export function isNewAppend(name: string, state: StreamState, known: Producer | null, request: AppendRequest): boolean {
  const { body, contentType, producer, streamSeq } = request;
  if (state.isClosed === true) {
    const { closedBy } = state;
    const isRepeated = producer === null
      ? body.length === 0
      : closedBy?.id === producer.id && closedBy.epoch === producer.epoch && closedBy.seq === producer.seq;
    if (isRepeated) return false;
    throw new SentinelError("stream_closed", `Stream ${name} is closed`, { details: { end: state.end } });
  }
  if (body.length > 0) assertSameType(name, state, contentType!);
  if (producer !== null && !isNextOfProducer(known, producer)) return false;
  if (streamSeq !== null && state.streamSeq !== undefined && streamSeq <= state.streamSeq) {
    const detail = `Stream-Seq ${streamSeq} must sort after ${state.streamSeq}, the last one of stream ${name}`;
    throw new SentinelError("stream_conflict", detail);
  }
  return true;
}

function isNextOfProducer(known: Producer | null, { id, epoch, seq }: Producer): boolean {
  if (known !== null && epoch < known.epoch) {
    const detail = `Producer ${id} has epoch ${known.epoch}, which fences epoch ${epoch}`;
    throw new SentinelError("stream_producer_fenced", detail, { details: { epoch: known.epoch } });
  }
  if (known !== null && epoch > known.epoch && seq !== 0) {
    throw new SentinelError("invalid_request", `Epoch ${epoch} of producer ${id} must start at sequence 0, not ${seq}`);
  }
  const expectedSeq = known?.epoch === epoch ? known.seq + 1 : 0;
  if (seq <= expectedSeq) return seq === expectedSeq;
  const detail = `Producer ${id} sent sequence ${seq}, but the next one is ${expectedSeq}`;
  throw new SentinelError("out_of_order_sequence", detail, { details: { expectedSeq, receivedSeq: seq } });
}

/** Splits a request body into messages. A JSON array is flattened by one level, and numbers keep their digits. */
export function splitMessages(contentType: string, body: Uint8Array): Messages {
  if (body.length === 0) return [];
  if (!isJson(contentType)) return [body];
  let value: unknown;
  try {
    // A byte order mark would be stored inside the array that readers get.
    value = JSON.parse(body[0] === 0xef ? "" : decodeUtf8(body) ?? "");
  } catch {
    throw new SentinelError("invalid_request", "The body is not valid JSON");
  }
  const limit = STREAM_LIMITS.appendMessagesMax;
  if (Array.isArray(value) && value.length > limit) {
    const detail = `The body has ${value.length} messages, and the limit is ${limit}. Split it into several requests`;
    throw new SentinelError("too_large", detail, { details: { limit } });
  }
  return findRawValues(body, { records: Array.isArray(value) ? "list" : "document", value: "record" }) as Messages;
}

/** The inverse of `splitMessages`. */
export function joinMessages(contentType: string, messages: Messages): Uint8Array {
  const separator = isJson(contentType) ? 1 : 0;
  const size = messages.reduce((sum, { length }) => sum + length + separator, separator);
  const body = new Uint8Array(Math.max(size, 2 * separator));
  let at = separator;
  for (const message of messages) {
    body.set(message, at);
    at += message.length;
    if (separator > 0) body[at++] = COMMA;
  }
  if (separator > 0) [body[0], body[body.length - 1]] = [OPEN_BRACKET, CLOSE_BRACKET];
  return body;
}

/** Returns the first `subOffset` messages (JSON) or bytes of the append at a fork point, which is empty at the end. */
export function prefixOfAppend(contentType: string, messages: Messages, subOffset: number): Messages {
  const [size, unit] = isJson(contentType) ? [messages.length, "messages"] : [messages[0]?.length ?? 0, "bytes"];
  if (subOffset > size) {
    const detail = `Stream-Fork-Sub-Offset is ${subOffset}, but the append at the fork offset has ${size} ${unit}`;
    throw new SentinelError("invalid_request", detail);
  }
  return isJson(contentType) ? messages.slice(0, subOffset) : [messages[0]!.subarray(0, subOffset)];
}
