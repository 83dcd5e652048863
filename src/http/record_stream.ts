/**
 * Records as they come, for as long as the caller listens: server-sent events, NDJSON or a CBOR sequence. Pull-based: the
 * next page is read only when the connection has taken the last one, so a slow reader costs one page of memory.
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
  /** Records after which the stream ends. */
  readonly recordsMax: number;
  /** The stream ends when nothing came for so long. */
  readonly idleMsMax: number;
}

/** A page that others leave no room for is tried again after it. */
const OVERLOADED_PAUSE_MS = 1_000;

/** The first page is read before the answer starts: an error at the start gets its own status. */
export async function streamRecords(
  app: HttpAppContext,
  exchange: Exchange,
  reader: TopicReader,
  options: StreamOptions,
): Promise<Response> {
  const stream = new RecordStream(app, exchange, reader, options);
  await stream.readFirst();
  const headers = streamHeaders(exchange, STREAM_CONTENT_TYPES[stream.form.format]);
  if (exchange.isHead) return new Response(null, { status: 200, headers });
  app.admission.beginWait(exchange.holding, () => reader.cancel());
  exchange.context.keepOpen();
  exchange.isStreaming = true;
  return new Response(streamingBody(app.memory, stream), { status: 200, headers });
}

class RecordStream implements BodySource {
  readonly form: StreamEncoder;
  readonly #app: HttpAppContext;
  readonly #exchange: Exchange;
  readonly #reader: TopicReader;
  readonly #options: StreamOptions;
  #recordsLeft: number;
  /** Since when nothing was sent to the caller, and since when no record was there. */
  #quietSinceMs: number;
  #idleSinceMs: number;
  /** The first page, until it is sent. */
  #first: Page | null = null;
  /** Where the log ended at the last page, for pings while there is no room for another one. */
  #last: Page = { records: [], tails: new Map(), problems: [] };
  #isEnded = false;

  constructor(app: HttpAppContext, exchange: Exchange, reader: TopicReader, options: StreamOptions) {
    this.form = new StreamEncoder(exchange, options);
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
    this.#app.admission.leave(this.#exchange.holding);
  }

  async next(): Promise<Uint8Array | null> {
    if (this.#isEnded) return null;
    const first = this.#first;
    this.#first = null;
    try {
      let page = first;
      while (true) {
        if (page !== null) {
          this.#last = { records: [], tails: page.tails, problems: page.problems };
          if (page.records.length > 0) return this.#records(page);
          if (this.#idleMs() >= this.#options.idleMsMax) return this.#end("idle");
          // A first piece at once: servers send the answer's head with it, and many clients wait for that.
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
      return this.form.problem(error);
    }
  }

  /** A page, or an empty one when the next ping is due or the caller's patience ends. Null: there was no room for it. */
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
    return this.form.ping(page);
  }

  #records(page: Page): Uint8Array {
    this.#recordsLeft -= page.records.length;
    this.#quietSinceMs = this.#app.clock.monotonicMs();
    this.#idleSinceMs = this.#quietSinceMs;
    const bytes = this.form.records(page);
    page.release?.();
    return bytes;
  }

  #end(reason: EndReason): Uint8Array | null {
    this.#isEnded = true;
    return this.form.end(reason);
  }
}
