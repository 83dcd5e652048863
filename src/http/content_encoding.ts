/** Answers in the content encoding that the caller asked for (`Accept-Encoding`). Streams go out as they are. */
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { Codec, Compression } from "../platform/compression.ts";
import { asBody, type Exchange } from "./exchange.ts";
import { qualityOf } from "./media_types.ts";

/** Less than this fits into one or two packets anyway. */
const COMPRESSED_BYTES_MIN = 2_048;
/** gzip's fastest: its others take three times as long for a tenth less. */
const GZIP_LEVEL = 1;

/** Whether an answer is large enough to be looked at: most are not, and go out at once. */
export function mayCompress(exchange: Exchange): boolean {
  return exchange.body !== null && exchange.body.length >= COMPRESSED_BYTES_MIN;
}

/** The answer, compressed if the caller takes that. */
export async function compressResponse(
  exchange: Exchange,
  response: Response,
  compression: Compression,
): Promise<Response> {
  const { body, request } = exchange;
  if (body === null || response.status !== 200) return response;
  const { headers, status } = response;
  // A record's value: pictures and archives are compressed already.
  if (headers.get("content-type") === "application/octet-stream") return response;
  headers.append("vary", "accept-encoding");
  const codec = acceptedCodec(request.headers.get("accept-encoding"));
  if (codec === null) return response;
  const bytes = typeof body === "string" ? encodeUtf8(body)! : body;
  const compressed = await compression.compress(codec, bytes, codec === "gzip" ? GZIP_LEVEL : undefined);
  headers.set("content-encoding", codec);
  // Other bytes under the same tag: it is a weak one now (RFC 9110 §8.8.1).
  const etag = headers.get("etag");
  if (etag !== null) headers.set("etag", `W/${etag}`);
  exchange.body = compressed;
  return new Response(asBody(compressed), { status, headers });
}

/** Whether a caller takes a content encoding. */
export function acceptsCodec(header: string | null, codec: Codec): boolean {
  return (header ?? "").split(",").some((part) => {
    const parameters = part.split(";");
    return parameters[0]!.trim().toLowerCase() === codec && qualityOf(parameters) > 0;
  });
}

/** zstd where both are taken: it is several times as fast. */
function acceptedCodec(header: string | null): Codec | null {
  return (["zstd", "gzip"] as const).find((codec) => acceptsCodec(header, codec)) ?? null;
}
