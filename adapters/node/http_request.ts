/** Converts a `node:http` request to the parts of the `Request` that a handler receives. */
import type { IncomingMessage } from "node:http";
import { SentinelError } from "../../src/base/errors.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import type { Cancel } from "../../src/platform/clock.ts";
import type { TimeoutQueue } from "./timeout_queue.ts";
import { bodyTooLarge, bodyTooSlow } from "./body_limits.ts";

const HOST = /^(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._~-]+)(?::[0-9]{1,5})?$/;
const ABSOLUTE_TARGET = /^https?:\/\/[^/?#]+/i;

export interface RequestHead {
  readonly url: string;
  readonly headers: [name: string, value: string][];
}

/**
 * Returns the URL and headers, or an error status for a request that `node:http` accepts but that is ambiguous or too
 * large.
 */
export function readHead(
  incoming: IncomingMessage,
  headerBytesMax: number,
  scheme: "http" | "https",
): RequestHead | number {
  const { rawHeaders, method = "", url: target = "" } = incoming;
  const headers: [string, string][] = [];
  let host: string | null = null;
  let headerBytes = method.length + target.length + 12;
  for (let index = 0; index < rawHeaders.length; index += 2) {
    const name = rawHeaders[index]!;
    const value = rawHeaders[index + 1]!;
    headerBytes += name.length + value.length + 4;
    if (name.length === 4 && name.toLowerCase() === "host") {
      // With two Host headers, it is unknown which one a proxy used (RFC 9112 §3.2).
      if (host !== null) return 400;
      host = value;
    }
    headers.push([name, value]);
  }
  // Node rejects this itself (RFC 9112 §3.2), but Bun's `node:http` allows it on connections that it did not accept.
  if (host === null && incoming.httpVersion === "1.1") return 400;
  // Only "chunked" is supported, and not in HTTP/1.0 (RFC 9112 §6.1). The parser checks only the last encoding.
  const encoding = incoming.headers["transfer-encoding"];
  if (encoding !== undefined && (encoding.toLowerCase() !== "chunked" || incoming.httpVersion === "1.0")) return 400;
  // The parser counts only names and values, so it underestimates the size of many short headers.
  if (headerBytes > headerBytesMax) return 431;
  const url = absoluteUrl(target, `${scheme}://${host ?? "localhost"}`);
  return url === null || (host !== null && !HOST.test(host)) ? 400 : { url, headers };
}

function absoluteUrl(target: string, origin: string): string | null {
  const url = target.startsWith("/") ? `${origin}${target}` : target === "*" ? `${origin}/*` : target;
  return ABSOLUTE_TARGET.test(url) && URL.canParse(url) ? url : null;
}

export interface BodyLimits {
  /** The `bodyMsMax` timeout queue, shared by all requests of a listener. */
  readonly deadlines: TimeoutQueue;
  readonly bodyBytesMax: number;
  readonly bodyMsMax: number;
}

/** Reads the complete body within the size and time limits. See `RequestContext.readBody`. */
export async function readBody(
  incoming: IncomingMessage,
  limits: BodyLimits,
  onBytes: (count: number) => void = () => {},
): Promise<Uint8Array> {
  const { "content-length": declared, "transfer-encoding": encoding } = incoming.headers;
  if (encoding === undefined && Number(declared ?? 0) === 0) return new Uint8Array(0);
  if (Number(declared ?? 0) > limits.bodyBytesMax) throw bodyTooLarge(limits.bodyBytesMax);
  if (declared !== undefined) onBytes(Number(declared));
  const chunks: Uint8Array[] = [];
  let length = 0;
  let cancelTimer: Cancel = () => {};
  try {
    await new Promise<void>((resolve, reject) => {
      cancelTimer = limits.deadlines.start(() => reject(bodyTooSlow(limits.bodyMsMax)));
      incoming.on("data", (piece: Uint8Array) => {
        try {
          length += piece.length;
          if (length > limits.bodyBytesMax) throw bodyTooLarge(limits.bodyBytesMax);
          if (declared === undefined) onBytes(piece.length);
          chunks.push(piece);
        } catch (thrown) {
          reject(thrown);
        }
      });
      incoming.on("end", resolve);
      incoming.on("error", () => reject(unreadableBody()));
      incoming.on("close", () => reject(unreadableBody()));
    });
  } catch (thrown) {
    // The connection discards any remaining input.
    incoming.pause();
    incoming.removeAllListeners("data");
    throw thrown;
  } finally {
    cancelTimer();
  }
  return concatBytes(chunks);
}

const unreadableBody = (): SentinelError =>
  new SentinelError("invalid_request", "Cannot read the request body: it is malformed or truncated");
