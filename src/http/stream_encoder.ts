/**
 * How a record stream looks in each form. Events have an id each, so that an EventSource always knows where to go on; in
 * the other forms a caller asks for cursors, which come as lines (or items) of their own.
 */
import type { SentinelError } from "../base/errors.ts";
import { concatBytes } from "../bytes/concat.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import { type CborInput, encodeCbor } from "../cbor/encode_cbor.ts";
import type { Exchange } from "./exchange.ts";
import type { StreamFormat } from "./media_types.ts";
import { recordEncoding } from "./page_encoding.ts";
import { problemOf } from "./problem.ts";
import type { Page } from "./topic_reader.ts";

/** Why a stream ended by itself. */
export type EndReason = "complete" | "idle" | "stopping";

export interface StreamEncoderOptions {
  /** What is shown of a page, the same as an answer of one page. */
  readonly formPage: (page: Page) => { readonly [key: string]: CborInput };
  /** Where a reader goes on after what was sent. */
  readonly cursorText: () => string;
  /** Cursors in the forms whose records have none. */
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
    if (this.format === "events") return this.#event("records", this.#options.formPage(page));
    const items = page.records.map((record) => recordEncoding(record, this.#exchange));
    if (this.#options.hasCursors) items.push(this.#place(page));
    return this.#items(items);
  }

  /** Says that the stream lives. Without cursors it is an empty line, or the CBOR item null. */
  ping(page: Page): Uint8Array {
    if (this.format === "events") return this.#event("ping", this.#place(page));
    if (this.#options.hasCursors) return this.#items([this.#place(page)]);
    return this.format === "ndjson" ? line("") : encodeCbor(null);
  }

  problem(error: SentinelError): Uint8Array {
    const problem = problemOf(error, this.#exchange.id);
    return this.format === "events" ? this.#event("problem", problem) : this.#items([{ problem }]);
  }

  /** Null where the stream just ends. */
  end(reason: EndReason): Uint8Array | null {
    const end = { reason, cursor: this.#options.cursorText() };
    if (this.format === "events") return this.#event("end", end);
    return this.#options.hasCursors ? this.#items([end]) : null;
  }

  /** The page without its records: the cursor, and where the log ends. */
  #place(page: Page): { readonly [key: string]: CborInput } {
    const { records: _, ...place } = this.#options.formPage(page);
    return place;
  }

  /** JSON text has no line break in it, so one `data:` line holds it. */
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
