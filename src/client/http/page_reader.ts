/** Reads a topic by cursor: a single page, or successive pages over long polls or a stream. */
import { ClientError, errorOfProblem } from "./client_error.ts";
import type { ConsumeOptions, Page, ReadOptions, StoredRecord } from "./client_interface.ts";
import {
  type ChunkReader,
  decoded,
  type HttpTransport,
  pathWith,
  pause,
  topicPath,
  WAIT_SECONDS,
} from "./transport.ts";

const PAGE_RECORDS = 1_000;
/** The idle timeout of a stream. The broker sends a ping every 15 seconds. */
const IDLE_MS_MAX = 40_000;
/** How often a following reader looks for a topic that does not exist yet. The interval doubles each time. */
const MISSING_TOPIC_MS_MIN = 50;
const MISSING_TOPIC_MS_MAX = 1_000;

/** The fields shared by a page and by the cursor items of a stream. */
interface PageDocument {
  readonly cursor?: string;
  readonly records?: readonly unknown[];
  /** Errors of partitions that could not be read. The cursor keeps their positions. */
  readonly problems?: readonly Readonly<Record<string, unknown>>[];
  readonly problem?: Readonly<Record<string, unknown>>;
}

/** Reads one page, without retries. */
export async function readPage(transport: HttpTransport, topic: string, options: ReadOptions): Promise<Page> {
  const { limit = PAGE_RECORDS, signal } = options;
  // The broker waits for whole seconds, and callers compute this from deadlines.
  const waitSeconds = Math.min(Math.max(Math.ceil(options.waitSeconds ?? 0), 0), WAIT_SECONDS);
  const { codec } = transport;
  const { bytes } = await transport.once({
    path: readPath(topic, options, { limit, wait: waitSeconds }),
    headers: { accept: codec.pageType },
    waitMs: waitSeconds * 1_000,
    signal,
  });
  const { records, ...page } = decoded(() => codec.decode(bytes)) as PageDocument;
  return pageOf(page, decoded(() => records!.map((item) => codec.storedRecord(item))));
}

/** Yields non-empty pages until the caller stops iterating or, without `follow`, until the end of the topic. */
export async function* consumePages(
  transport: HttpTransport,
  topic: string,
  options: ConsumeOptions,
): AsyncGenerator<Page, undefined, undefined> {
  const { follow = true, stream = false, signal } = options;
  const pages = new PageStream(transport, topic);
  let { cursor, from } = options;
  let hasResponded = false;
  let missingMs = MISSING_TOPIC_MS_MIN;
  try {
    for (let isFirst = true;;) {
      const next = { ...options, cursor, from };
      // The first read does not wait. It resolves `latest` to a cursor, after which no record can be missed.
      const read = follow && stream
        ? () => pages.next(next)
        : () => readPage(transport, topic, { ...next, waitSeconds: follow && !isFirst ? WAIT_SECONDS : 0 });
      let page: Page;
      try {
        // Retry indefinitely only after a first response, which proves that the address is correct.
        page = await transport.retry(signal, read, follow && hasResponded ? Infinity : transport.retryForMs);
      } catch (thrown) {
        // A cursor proves that the topic existed, so it was deleted.
        const isMissing = thrown instanceof ClientError && thrown.code === "unknown_topic" && cursor === undefined;
        if (!follow || !isMissing) throw thrown;
        hasResponded = true;
        // Every record of a topic that is created later is new.
        if (from === "latest") from = "earliest";
        await pause(transport.platform.clock, missingMs, signal);
        missingMs = Math.min(2 * missingMs, MISSING_TOPIC_MS_MAX);
        continue;
      }
      isFirst = false;
      hasResponded = true;
      // A page is also empty if the broker has stopped in a long run of aborted records.
      const hasMoved = page.cursor !== cursor;
      cursor = page.cursor;
      if (page.records.length > 0) yield page;
      else if (!follow && !hasMoved) return;
    }
  } finally {
    pages.close();
  }
}

/**
 * Groups a stream's records into pages, each ending at a cursor. After a disconnect, records after the last cursor are
 * read again.
 */
class PageStream {
  readonly #transport: HttpTransport;
  readonly #topic: string;
  #parts: ChunkReader | null = null;
  #rest = new Uint8Array();
  #items: unknown[] = [];

  constructor(transport: HttpTransport, topic: string) {
    this.#transport = transport;
    this.#topic = topic;
  }

  async next(options: ReadOptions): Promise<Page> {
    const { codec } = this.#transport;
    const records: StoredRecord[] = [];
    try {
      while (true) {
        const item = await this.#item(options) as PageDocument | null;
        if (item === null) continue;
        if (item.problem?.["status"] === 401 && this.#transport.tokens !== null) {
          // The token has ended. Reopening the stream at the last cursor obtains a new one.
          this.close();
          records.length = 0;
          continue;
        }
        if (item.problem !== undefined) throw errorOfProblem(item.problem);
        if (item.cursor !== undefined) return pageOf(item, records);
        records.push(decoded(() => codec.storedRecord(item)));
      }
    } catch (thrown) {
      this.close();
      throw thrown;
    }
  }

  close(): void {
    this.#parts?.close();
    this.#parts = null;
    this.#rest = new Uint8Array();
    this.#items = [];
  }

  async #item(options: ReadOptions): Promise<unknown> {
    const { codec } = this.#transport;
    while (this.#items.length === 0) {
      this.#parts ??= await this.#transport.open({
        path: readPath(this.#topic, options, { cursors: "true" }),
        headers: { accept: codec.streamType },
        signal: options.signal,
      }, IDLE_MS_MAX);
      const chunk = await this.#parts.next();
      if (chunk === null) throw new ClientError("unreachable", "The broker closed the stream");
      const bytes = new Uint8Array(this.#rest.length + chunk.length);
      bytes.set(this.#rest);
      bytes.set(chunk, this.#rest.length);
      const { items, rest } = decoded(() => codec.decodeItems(bytes));
      // Reversed so that items can be popped, because `shift` is slow on long arrays.
      this.#items = items.toReversed();
      this.#rest = new Uint8Array(rest);
    }
    return this.#items.pop();
  }
}

function readPath(
  topic: string,
  { partition, cursor, from = "earliest" }: ReadOptions,
  more: Readonly<Record<string, string | number>>,
): string {
  const path = topicPath(topic) + (partition === undefined ? "" : `/partitions/${partition}`);
  const start = typeof from === "object" ? `@${from.getTime()}` : from;
  return pathWith(`${path}/records`, { ...(cursor === undefined ? { from: start } : { cursor }), ...more });
}

function pageOf({ cursor, problems = [] }: PageDocument, records: readonly StoredRecord[]): Page {
  if (cursor === undefined) throw new ClientError("unexpected_response", "The response has no cursor");
  // Report the error, because an empty page would look like the end of the topic.
  if (records.length === 0 && problems.length > 0) throw errorOfProblem(problems[0]!);
  return { records, cursor };
}
