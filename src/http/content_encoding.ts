/** Compresses responses according to `Accept-Encoding`. Streams are never compressed. */
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { Clock } from "../platform/clock.ts";
import type { Codec, Compression } from "../platform/compression.ts";
import { asBody, type Exchange } from "./exchange.ts";
import { unlessLate } from "./unless_late.ts";
import { qualityOf } from "./media_types.ts";

/** Smaller bodies fit into one or two packets even without compression. */
const COMPRESSED_BYTES_MIN = 2_048;
/** The fastest gzip level. Higher levels take three times as long and save only about 10% more. */
const GZIP_LEVEL = 1;

/** Whether the response is large enough to compress. Most are not, and skip the asynchronous step. */
export function mayCompress(exchange: Exchange): boolean {
  return exchange.body !== null && exchange.body.length >= COMPRESSED_BYTES_MIN;
}

/**
 * Compression shares a thread pool with disk I/O, and a stalled disk can occupy every thread. A job that is late cannot
 * be canceled and keeps its input in memory, so no other job starts until it has finished.
 */
export class ResponseCompressor {
  readonly #compression: Compression;
  readonly #clock: Clock;
  #lateJobs = 0;

  constructor(compression: Compression, clock: Clock) {
    this.#compression = compression;
    this.#clock = clock;
  }

  /** Resolves to undefined if the bytes must be sent uncompressed. */
  async compress(codec: Codec, bytes: Uint8Array): Promise<Uint8Array | undefined> {
    if (this.#lateJobs > 0) return undefined;
    const job = this.#compression.compress(codec, bytes, codec === "gzip" ? GZIP_LEVEL : undefined);
    const compressed = await unlessLate(job, this.#clock);
    if (compressed !== undefined) return compressed;
    this.#lateJobs += 1;
    const onDone = (): void => void (this.#lateJobs -= 1);
    job.then(onDone, onDone);
    return undefined;
  }
}

/** Compresses a 200 response if the client accepts zstd or gzip. */
export async function compressResponse(
  exchange: Exchange,
  response: Response,
  compressor: ResponseCompressor,
): Promise<Response> {
  const { body, request } = exchange;
  if (body === null || response.status !== 200) return response;
  const { headers, status } = response;
  // Skip raw record values, which are often already compressed (images, archives).
  if (headers.get("content-type") === "application/octet-stream") return response;
  headers.append("vary", "accept-encoding");
  const codec = acceptedCodec(request.headers.get("accept-encoding"));
  if (codec === null) return response;
  const bytes = typeof body === "string" ? encodeUtf8(body)! : body;
  const compressed = await compressor.compress(codec, bytes);
  if (compressed === undefined) return response;
  headers.set("content-encoding", codec);
  // The bytes differ from those of the uncompressed response, so the ETag becomes weak (RFC 9110 §8.8.1).
  const etag = headers.get("etag");
  if (etag !== null) headers.set("etag", `W/${etag}`);
  exchange.body = compressed;
  return new Response(asBody(compressed), { status, headers });
}

/** Whether an `Accept-Encoding` header allows `codec`. */
export function acceptsCodec(header: string | null, codec: Codec): boolean {
  return (header ?? "").split(",").some((part) => {
    const parameters = part.split(";");
    return parameters[0]!.trim().toLowerCase() === codec && qualityOf(parameters) > 0;
  });
}

/** Prefers zstd, which is several times faster than gzip. */
function acceptedCodec(header: string | null): Codec | null {
  return (["zstd", "gzip"] as const).find((codec) => acceptsCodec(header, codec)) ?? null;
}
