/**
 * A minimal HTTP/1.1 response parser for the load generator, which must use less CPU than the server that it measures.
 * A response must have a `content-length` header or use chunked transfer encoding.
 */

/** The status and body size of a complete response. */
export interface HttpResponse {
  readonly status: number;
  readonly bodyBytes: number;
}

const CR = 13;
const LF = 10;
/** The size limit of the status line and headers. No benchmarked server sends more. */
const HEAD_BYTES_MAX = 16 * 1024;

export class HttpResponseParser {
  #head: Uint8Array = new Uint8Array(0);
  #status = 0;
  #bodyBytes = 0;
  /** The remaining bytes of the body or of the current chunk, or −1 if no body is being read. */
  #remainingBytes = -1;
  #isChunked = false;
  #isLastChunk = false;
  /** The partially received line between two chunks. */
  #line = "";
  #body: Uint8Array[] | null;

  /** With `keepsBody`, the parser retains the body of the last response and exposes it as `body`. */
  constructor(options: { readonly keepsBody: boolean } = { keepsBody: false }) {
    this.#body = options.keepsBody ? [] : null;
  }

  /** The body of the last response, in pieces. */
  get body(): readonly Uint8Array[] {
    return this.#body ?? [];
  }

  /**
   * Consumes the next bytes of the stream. Returns the response if they complete it, and otherwise null. Pipelined
   * responses are not supported.
   */
  push(chunk: Uint8Array): HttpResponse | null {
    if (this.#remainingBytes >= 0) return this.#readBody(chunk);
    let bytes = chunk;
    if (this.#head.length > 0) {
      bytes = new Uint8Array(this.#head.length + chunk.length);
      bytes.set(this.#head);
      bytes.set(chunk, this.#head.length);
    }
    const end = endOfHead(bytes);
    if (end < 0) {
      if (bytes.length > HEAD_BYTES_MAX) throw new Error(`Response headers exceed ${HEAD_BYTES_MAX} bytes`);
      this.#head = bytes;
      return null;
    }
    this.#head = new Uint8Array(0);
    this.#readHead(bytes.subarray(0, end));
    return this.#readBody(bytes.subarray(end));
  }

  #readHead(bytes: Uint8Array): void {
    const head = String.fromCharCode(...bytes);
    this.#status = Number(head.slice(9, 12));
    const length = /\r\ncontent-length: *([0-9]+)\r\n/i.exec(head);
    this.#isChunked = /\r\ntransfer-encoding: *chunked\r\n/i.test(head);
    this.#isLastChunk = false;
    if (!head.startsWith("HTTP/1.1 ") || (length === null && !this.#isChunked)) {
      throw new Error(`Expected an HTTP/1.1 response with a content length or chunked encoding: ${head}`);
    }
    this.#bodyBytes = Number(length?.[1] ?? 0);
    this.#remainingBytes = this.#bodyBytes;
    if (this.#body !== null) this.#body = [];
  }

  #readBody(bytes: Uint8Array): HttpResponse | null {
    if (this.#isChunked) return this.#readChunks(bytes);
    if (bytes.length > this.#remainingBytes) {
      throw new Error(`Received ${bytes.length - this.#remainingBytes} bytes after the end of the response`);
    }
    this.#body?.push(bytes);
    this.#remainingBytes -= bytes.length;
    if (this.#remainingBytes > 0) return null;
    this.#remainingBytes = -1;
    return { status: this.#status, bodyBytes: this.#bodyBytes };
  }

  #readChunks(bytes: Uint8Array): HttpResponse | null {
    for (let at = 0; at < bytes.length;) {
      if (this.#remainingBytes > 0) {
        const part = bytes.subarray(at, at + this.#remainingBytes);
        this.#body?.push(part);
        this.#bodyBytes += part.length;
        this.#remainingBytes -= part.length;
        at += part.length;
        continue;
      }
      const byte = bytes[at++]!;
      if (byte !== LF) {
        this.#line += String.fromCharCode(byte);
        continue;
      }
      const line = this.#line.trim();
      this.#line = "";
      if (line !== "") {
        this.#remainingBytes = Number.parseInt(line, 16);
        this.#isLastChunk = this.#remainingBytes === 0;
      } else if (this.#isLastChunk) {
        if (at < bytes.length) throw new Error(`Received ${bytes.length - at} bytes after the end of the response`);
        this.#remainingBytes = -1;
        return { status: this.#status, bodyBytes: this.#bodyBytes };
      }
    }
    return null;
  }
}

/** Returns the position after the empty line that ends the headers, or −1. */
function endOfHead(bytes: Uint8Array): number {
  for (let at = bytes.indexOf(LF); at >= 0; at = bytes.indexOf(LF, at + 1)) {
    if (at >= 3 && bytes[at - 1] === CR && bytes[at - 2] === LF && bytes[at - 3] === CR) return at + 1;
  }
  return -1;
}
