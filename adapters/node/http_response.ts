/** Writes a handler's `Response` through `node:http`. */
import type { ServerResponse } from "node:http";

export type BodyReader = ReadableStreamDefaultReader<Uint8Array<ArrayBuffer>>;

/** Larger chunks are written in parts, so that the progress of a slow client is visible. */
const WRITE_BYTES_MAX = 256 * 1024;

export interface ResponseHooks {
  /** Whether to close the connection after this response. */
  readonly closes: boolean;
  /** Whether the handler called `keepOpen`, in which case the response may be a stream. */
  readonly isKeptOpen: boolean;
  /** Receives the reader of a streaming body, so that it can be canceled when the client disconnects. */
  readonly onStream: (reader: BodyReader) => void;
  /** Waits for the socket to drain. Fails if the client disconnects or stalls. */
  readonly drained: () => Promise<void>;
}

/**
 * Writes the response except for its final chunk, which it returns so that the headers, body and terminator can be sent
 * in one packet. The response to a `keepOpen` request is streamed with backpressure, using chunked encoding unless it
 * has a Content-Length.
 */
export async function writeResponse(
  response: Response,
  outgoing: ServerResponse,
  hooks: ResponseHooks,
): Promise<Uint8Array | null> {
  const isBodyless = outgoing.req.method === "HEAD" || response.status === 204 || response.status === 304;
  if (isBodyless || response.body === null) {
    if (response.body !== null) await response.body.cancel();
    writeHead(response, outgoing, hooks.closes, isBodyless ? null : 0);
    return null;
  }
  if (!hooks.isKeptOpen) {
    // Read the body in one call, because streaming it would dominate the cost of the request.
    const body = new Uint8Array(await response.arrayBuffer());
    writeHead(response, outgoing, hooks.closes, body.length);
    if (body.length <= WRITE_BYTES_MAX) return body;
    await writePiece(body, outgoing, hooks);
    return null;
  }
  const reader = response.body.getReader() as BodyReader;
  hooks.onStream(reader);
  writeHead(response, outgoing, hooks.closes, null);
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) {
      await writePiece(next.value, outgoing, hooks);
    }
    return null;
  } catch (thrown) {
    // Cancel the body's source. If the source itself failed, there is nothing to cancel.
    await reader.cancel(thrown).catch(() => {});
    throw thrown;
  }
}

async function writePiece(piece: Uint8Array, outgoing: ServerResponse, hooks: ResponseHooks): Promise<void> {
  for (let at = 0; at < piece.length; at += WRITE_BYTES_MAX) {
    if (!outgoing.write(piece.subarray(at, at + WRITE_BYTES_MAX))) await hooks.drained();
  }
}

function writeHead(response: Response, outgoing: ServerResponse, closes: boolean, length: number | null): void {
  const headers: string[] = [];
  for (const [name, value] of response.headers) {
    if (name === "connection" || name === "transfer-encoding") continue;
    if (name === "content-length" && length !== null) continue;
    headers.push(name, value);
  }
  if (length !== null) headers.push("content-length", String(length));
  if (closes) headers.push("connection", "close");
  outgoing.writeHead(response.status, headers);
}
