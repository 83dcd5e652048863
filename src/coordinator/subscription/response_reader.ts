/** Reads HTTP/1.1 responses (RFC 9112) from an untrusted server, one at a time. */
import { PlatformError } from "../../base/errors.ts";
import { PUSH_LIMITS } from "../../base/push_limits.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { decodeUtf8Leniently } from "../../bytes/utf8.ts";
import type { Connection } from "../../platform/network.ts";

export interface ResponseHead {
  readonly status: number;
  /** By lowercase name. The values of a repeated header are joined with commas. */
  readonly headers: ReadonlyMap<string, string>;
  /** Whether the server keeps the connection open after the response. */
  readonly isPersistent: boolean;
}

const LINE_FEED = 0x0a;

const invalid = (detail: string): PlatformError => new PlatformError("io", "read", "the response", { detail });

/** All methods throw if the connection fails or ends early, or if the response is malformed or too large. */
export class ResponseReader {
  readonly #connection: Connection;
  #buffered: Uint8Array = new Uint8Array(0);
  /** The read that `whenReadable` started. */
  #pending: Promise<Uint8Array | null> | null = null;
  /** Bytes received since the previous response ended. */
  receivedBytes = 0;
  #isEnded = false;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** Whether the next byte on the connection will be the start of another response. */
  get isReusable(): boolean {
    return !this.#isEnded && this.#buffered.length === 0 && this.receivedBytes <= PUSH_LIMITS.responseBytesMax;
  }

  /** Call between responses. Resolves when the server sends data or closes the connection. Never rejects. */
  whenReadable(): Promise<unknown> {
    this.receivedBytes = 0;
    this.#pending = this.#connection.read();
    return this.#pending.catch(() => {});
  }

  /** Reads the status line and the headers. Skips interim responses. */
  async readHead(): Promise<ResponseHead> {
    while (true) {
      const [, minor, code] = /^HTTP\/1\.([01]) ([1-5]\d\d)(?: |$)/.exec(await this.#line()) ?? [];
      if (code === undefined || code === "101") throw invalid("The status line is invalid");
      const headers = await this.#fields();
      const isPersistent = minor === "1" && !/\bclose\b/i.test(headers.get("connection") ?? "");
      if (Number(code) >= 200) return { status: Number(code), headers, isPersistent };
    }
  }

  async readBody({ status, headers }: ResponseHead): Promise<Uint8Array> {
    if (status === 204 || status === 304) return new Uint8Array(0);
    const [encoding, length] = [headers.get("transfer-encoding"), headers.get("content-length")];
    if (encoding === undefined && length === undefined) {
      while (!this.#isEnded) await this.#fill();
      return await this.#bytes(this.#buffered.length);
    }
    if (encoding === undefined && /^\d{1,9}$/.test(length!)) return await this.#bytes(Number(length));
    if (length !== undefined || encoding!.toLowerCase() !== "chunked") throw invalid("The body length is invalid");
    const chunks: Uint8Array[] = [];
    while (true) {
      const size = parseInt(/^[0-9a-f]{1,8}(?=$|[; \t])/i.exec(await this.#line())?.[0] ?? "", 16);
      if (size === 0) break;
      if (Number.isNaN(size)) throw invalid("A chunk size is invalid");
      chunks.push(await this.#bytes(size));
      if (await this.#line() !== "") throw invalid("A chunk is longer than its size");
    }
    await this.#fields();
    return concatBytes(chunks);
  }

  async #fields(): Promise<Map<string, string>> {
    const fields = new Map<string, string>();
    for (let line = await this.#line(); line !== ""; line = await this.#line()) {
      const colon = line.indexOf(":");
      if (colon < 1) throw invalid("A header is invalid");
      const [name, value] = [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()];
      fields.set(name, fields.has(name) ? `${fields.get(name)}, ${value}` : value);
    }
    return fields;
  }

  async #line(): Promise<string> {
    let end = this.#buffered.indexOf(LINE_FEED);
    while (end < 0) {
      const searched = this.#buffered.length;
      await this.#fill();
      end = this.#buffered.indexOf(LINE_FEED, searched);
    }
    const line = decodeUtf8Leniently(this.#buffered.subarray(0, end));
    this.#buffered = this.#buffered.subarray(end + 1);
    return line.endsWith("\r") ? line.slice(0, -1) : line;
  }

  async #bytes(count: number): Promise<Uint8Array> {
    while (this.#buffered.length < count) await this.#fill();
    const bytes = this.#buffered.subarray(0, count);
    this.#buffered = this.#buffered.subarray(count);
    return bytes;
  }

  async #fill(): Promise<void> {
    const bytesLeft = PUSH_LIMITS.responseBytesMax - this.receivedBytes;
    if (this.#isEnded || bytesLeft <= 0) throw invalid("The response is incomplete or too large");
    const read = this.#pending ?? this.#connection.read();
    this.#pending = null;
    const chunk = await read;
    this.#isEnded = chunk === null;
    if (chunk === null) return;
    this.receivedBytes += chunk.length;
    this.#buffered = concatBytes([this.#buffered, chunk.subarray(0, bytesLeft)]);
  }
}
