/** Content negotiation: the format of a response (`Accept`) and of a request body (`Content-Type`). */

/** Formats of a response that is a single document. */
export type DocumentFormat = "json" | "cbor";
/** Formats of a response that is a stream of records. */
export type StreamFormat = "events" | "ndjson" | "cbor-seq";
/** `value` is the raw bytes of one record's value. */
export type ResponseFormat = DocumentFormat | StreamFormat | "value";

const FORMATS: ReadonlyMap<string, ResponseFormat> = new Map<string, ResponseFormat>([
  ["application/json", "json"],
  ["application/problem+json", "json"],
  ["application/*", "json"],
  ["*/*", "json"],
  ["application/cbor", "cbor"],
  ["application/problem+cbor", "cbor"],
  ["application/octet-stream", "value"],
  ["text/event-stream", "events"],
  ["application/x-ndjson", "ndjson"],
  ["application/cbor-seq", "cbor-seq"],
]);

export const STREAM_CONTENT_TYPES: Readonly<Record<StreamFormat, string>> = {
  events: "text/event-stream",
  ndjson: "application/x-ndjson",
  "cbor-seq": "application/cbor-seq",
};

/**
 * Returns the supported format with the highest `q` value, or the first one in case of a tie. Falls back to JSON if
 * `Accept` lists no supported type, because that is more useful to the client than a 406.
 */
export function acceptedFormat(accept: string | null): ResponseFormat {
  if (accept === null || accept === "*/*" || accept === "application/json") return "json";
  if (accept === "application/cbor") return "cbor";
  let best: ResponseFormat = "json";
  let bestQuality = 0;
  for (const part of accept.split(",")) {
    const parameters = part.split(";");
    const format = FORMATS.get(parameters[0]!.trim().toLowerCase());
    if (format === undefined) continue;
    const quality = qualityOf(parameters);
    if (quality > bestQuality) {
      best = format;
      bestQuality = quality;
    }
  }
  return best;
}

/**
 * The document format that corresponds to `format`. Used, for example, for errors that occur before a stream starts.
 */
export function documentFormat(format: ResponseFormat): DocumentFormat {
  return format === "cbor" || format === "cbor-seq" ? "cbor" : "json";
}

/** Returns the format of a request body, or null if the content type is not supported. */
export function bodyFormat(contentType: string | null): DocumentFormat | null {
  if (contentType === "application/json") return "json";
  if (contentType === "application/cbor") return "cbor";
  if (contentType === null) return null;
  const parameters = contentType.split(";");
  const type = parameters[0]!.trim().toLowerCase();
  if (type === "application/cbor") return "cbor";
  if (type !== "application/json") return null;
  for (const parameter of parameters.slice(1)) {
    const text = parameter.trim().toLowerCase();
    if (text.startsWith("charset=") && text !== "charset=utf-8" && text !== 'charset="utf-8"') return null;
  }
  return "json";
}

const NDJSON_TYPES = new Set(["application/x-ndjson", "application/ndjson", "application/jsonl"]);

/** Whether the body is newline-delimited JSON. */
export function isNdjson(contentType: string | null): boolean {
  if (contentType === null || contentType === "application/json") return false;
  return NDJSON_TYPES.has(contentType.split(";", 1)[0]!.trim().toLowerCase());
}

/** The `q` value of a media range: 1 if it is absent, 0 if it is malformed. */
export function qualityOf(parameters: readonly string[]): number {
  for (const parameter of parameters.slice(1)) {
    const text = parameter.trim().toLowerCase();
    if (!text.startsWith("q=")) continue;
    return /^(0(\.[0-9]{0,3})?|1(\.0{0,3})?)$/.test(text.slice(2)) ? Number(text.slice(2)) : 0;
  }
  return 1;
}
