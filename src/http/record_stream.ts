/**
 * Streams records as server-sent events, NDJSON or a CBOR sequence. The stream is pull-based: the next page is read
 * only after the previous one was written to the connection, so a slow client holds only one page of memory.
 */
import { asSentinelError } from "../base/errors.ts";
import { type Exchange, streamHeaders } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { STREAM_CONTENT_TYPES } from "./media_types.ts";
import { type BodySource, streamingBody } from "./streaming_body.ts";
import { type EndReason, StreamEncoder, type StreamEncoderOptions } from "./stream_encoder.ts";
import type { Page, PageOptions, TopicReader } from "./topic_reader.ts";

export interface StreamOptions extends StreamEncoderOptions {
  readonly page: PageOptions;
  /** The stream ends after this many records. */
  readonly recordsMax: number;
  /** The stream ends if no record arrives for this long. */
  readonly idleMsMax: number;
}

/** The delay before retrying a page that did not fit into the response memory. */
const OVERLOADED_PAUSE_MS = 1_000;

/** Reads the first page before responding, so that an initial error is reported with its HTTP status. */
export async function streamRecords(
  app: HttpAppContext,
  exchange: Exchange,
  reader: TopicReader,
  options: StreamOptions,
): Promise<Response> {
  const stream = new RecordStream(app, exchange, reader, options);
  await stream.readFirst();
  const headers = streamHeaders(exchange, STREAM_CONTENT_TYPES[stream.encoder.format]);
  if (exchange.isHead) return new Response(null, { status: 200, headers });
  app.admission.beginWait(exchange.reservation, () => reader.cancel());
  exchange.context.keepOpen();
  exchange.isStreaming = true;
  return new Response(streamingBody(app.memory, stream), { status: 200, headers });
}

class RecordStream implements BodySource {
  readonly encoder: StreamEncoder;
  readonly #app: HttpAppContext;
  readonly #exchange: Exchange;
  readonly #reader: TopicReader;
  readonly #options: StreamOptions;
  #recordsLeft: number;
  /** When anything, including a ping, was last sent. `#idleSinceMs` is when a record was last sent. */
  #quietSinceMs: number;
  #idleSinceMs: number;
  /** The first page, until it is sent. */
  #first: Page | null = null;
  /** The high watermarks of the last page, used for pings while there is no memory to read another page. */
  #last: Page = { records: [], tails: new Map(), problems: [] };
  #isEnded = false;

  constructor(app: HttpAppContext, exchange: Exchange, reader: TopicReader, options: StreamOptions) {
    this.encoder = new StreamEncoder(exchange, options);
    this.#app = app;
    this.#exchange = exchange;
    this.#reader = reader;
    this.#options = options;
    this.#recordsLeft = options.recordsMax;
    this.#quietSinceMs = app.clock.monotonicMs();
    this.#idleSinceMs = this.#quietSinceMs;
  }

  async readFirst(): Promise<void> {
    this.#first = await this.#reader.readPage(this.#pageOptions(0));
  }

  end(): void {
    this.#isEnded = true;
    this.#reader.cancel();
    this.#app.admission.leave(this.#exchange.reservation);
  }

  async next(): Promise<Uint8Array | null> {
    if (this.#isEnded) return null;
    const first = this.#first;
    this.#first = null;
    try {
      // The first page has waited for the connection since it was read.
      if (first !== null) this.#app.broker.security.authorize("read", "topic", this.#reader.topic);
      let page = first;
      while (true) {
        if (page !== null) {
          this.#last = { records: [], tails: page.tails, problems: page.problems };
          if (page.records.length > 0) return this.#records(page);
          if (this.#idleMs() >= this.#options.idleMsMax) return this.#end("idle");
          // Send a first chunk immediately: servers flush the response headers with it, and many clients wait for them.
          if (page === first || this.#quietMs() >= this.#app.limits.httpStreamPingMs) return this.#ping(page);
        }
        const reason = this.#endReason();
        if (reason !== null) return this.#end(reason);
        page = await this.#readPage();
        if (this.#isEnded) return null;
        if (page === null && this.#quietMs() >= this.#app.limits.httpStreamPingMs) return this.#ping(this.#last);
      }
    } catch (thrown) {
      if (this.#isEnded) return null;
      this.#isEnded = true;
      const error = asSentinelError(thrown);
      if (error.code === "internal") this.#app.onInternalError?.(this.#exchange.id, thrown);
      return this.encoder.problem(error);
    }
  }

  /** Reads a page, which is empty if a ping is due or the idle timeout expires. Returns null if memory is exhausted. */
  async #readPage(): Promise<Page | null> {
    const pingMs = this.#app.limits.httpStreamPingMs;
    const idleLeftMs = this.#options.idleMsMax - this.#idleMs();
    const waitMs = Math.max(0, Math.min(pingMs - this.#quietMs(), idleLeftMs));
    const cancelTimer = this.#app.clock.after(waitMs, () => this.#reader.endWait());
    try {
      return await this.#reader.readPage(this.#pageOptions(waitMs));
    } catch (thrown) {
      if (asSentinelError(thrown).code !== "overloaded") throw thrown;
      await new Promise<void>((resolve) => this.#app.clock.after(OVERLOADED_PAUSE_MS, resolve));
      return null;
    } finally {
      cancelTimer();
    }
  }

  #pageOptions(waitMs: number): PageOptions {
    const recordsMax = Math.min(this.#recordsLeft, this.#app.limits.httpReadRecordsMax);
    return { ...this.#options.page, recordsMax, waitMs };
  }

  #quietMs(): number {
    return this.#app.clock.monotonicMs() - this.#quietSinceMs;
  }

  #idleMs(): number {
    return this.#app.clock.monotonicMs() - this.#idleSinceMs;
  }

  #endReason(): EndReason | null {
    if (this.#app.admission.isStopping) return "stopping";
    if (this.#recordsLeft <= 0) return "complete";
    const to = this.#options.page.to;
    if (to !== undefined && this.#reader.position(this.#reader.first) >= to) return "complete";
    return null;
  }

  #ping(page: Page): Uint8Array {
    this.#quietSinceMs = this.#app.clock.monotonicMs();
    return this.encoder.ping(page);
  }

  #records(page: Page): Uint8Array {
    this.#recordsLeft -= page.records.length;
    this.#quietSinceMs = this.#app.clock.monotonicMs();
    this.#idleSinceMs = this.#quietSinceMs;
    const bytes = this.encoder.records(page);
    page.release?.();
    return bytes;
  }

  #end(reason: EndReason): Uint8Array | null {
    this.#isEnded = true;
    return this.encoder.end(reason);
  }
}
