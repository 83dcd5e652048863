/**
 * Encodes a record stream in each format. Every server-sent event has the cursor as its id, so that an EventSource can
 * resume. In the other formats, the client opts in to cursors, which are sent as separate lines or items.
 */
import type { SentinelError } from "../base/errors.ts";
import { concatBytes } from "../bytes/concat.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import { type CborInput, encodeCbor } from "../cbor/encode_cbor.ts";
import type { Exchange } from "./exchange.ts";
import type { StreamFormat } from "./media_types.ts";
import { encodeRecord } from "./page_encoding.ts";
import { problemOf } from "./problem.ts";
import type { Page } from "./topic_reader.ts";

/** Why the server ended a stream. */
export type EndReason = "complete" | "idle" | "stopping";

export interface StreamEncoderOptions {
  /** Builds the document for a page, as in a non-streaming response. */
  readonly encodePage: (page: Page) => { readonly [key: string]: CborInput };
  /** Returns the cursor for the position after the records sent so far. */
  readonly cursorText: () => string;
  /** Whether to send cursors in NDJSON and CBOR sequences. */
  readonly hasCursors: boolean;
}

export class StreamEncoder {
  readonly format: StreamFormat;
  readonly #exchange: Exchange;
  readonly #options: StreamEncoderOptions;

  constructor(exchange: Exchange, options: StreamEncoderOptions) {
    this.format = exchange.accepted as StreamFormat;
    this.#exchange = exchange;
    this.#options = options;
  }

  records(page: Page): Uint8Array {
    if (this.format === "events") return this.#event("records", this.#options.encodePage(page));
    const items = page.records.map((record) => encodeRecord(record, this.#exchange));
    if (this.#options.hasCursors) items.push(this.#position(page));
    return this.#items(items);
  }

  /** A keep-alive message. Without cursors, it is an empty line or a CBOR null. */
  ping(page: Page): Uint8Array {
    if (this.format === "events") return this.#event("ping", this.#position(page));
    if (this.#options.hasCursors) return this.#items([this.#position(page)]);
    return this.format === "ndjson" ? line("") : encodeCbor(null);
  }

  problem(error: SentinelError): Uint8Array {
    const problem = problemOf(error, this.#exchange.id);
    return this.format === "events" ? this.#event("problem", problem) : this.#items([{ problem }]);
  }

  /** Returns null if the stream ends without a final message. */
  end(reason: EndReason): Uint8Array | null {
    const end = { reason, cursor: this.#options.cursorText() };
    if (this.format === "events") return this.#event("end", end);
    return this.#options.hasCursors ? this.#items([end]) : null;
  }

  /** The page without its records: the cursor and the high watermarks. */
  #position(page: Page): { readonly [key: string]: CborInput } {
    const { records: _, ...position } = this.#options.encodePage(page);
    return position;
  }

  /** Serialized JSON contains no line breaks, so it fits on one `data:` line. */
  #event(name: string, data: unknown): Uint8Array {
    return line(`event: ${name}\nid: ${this.#options.cursorText()}\ndata: ${JSON.stringify(data)}\n`);
  }

  #items(items: readonly CborInput[]): Uint8Array {
    if (this.format === "cbor-seq") return concatBytes(items.map((item) => encodeCbor(item)));
    return line(items.map((item) => JSON.stringify(item)).join("\n"));
  }
}

function line(text: string): Uint8Array {
  return encodeUtf8(`${text}\n`.toWellFormed())!;
}
