/** Reading a topic by position: one page, or page after page, over long polls or over a stream. */
import { ClientError, errorOfProblem } from "./client_error.ts";
import type { ConsumeOptions, Page, ReadOptions, StoredRecord } from "./client_interface.ts";
import { type ChunkReader, decoded, type HttpTransport, pathWith, topicPath, WAIT_SECONDS } from "./transport.ts";

const PAGE_RECORDS = 1_000;
/** A stream says every 15 s that it lives. */
const SILENT_MS_MAX = 40_000;

/** What a page and the items of a stream between its records have in common. */
interface Place {
  readonly cursor?: string;
  readonly records?: readonly unknown[];
  /** Partitions that could not be read this time; the cursor keeps their place. */
  readonly problems?: readonly Readonly<Record<string, unknown>>[];
  readonly problem?: Readonly<Record<string, unknown>>;
}

/** One attempt at one page. */
export async function readPage(requests: HttpTransport, topic: string, options: ReadOptions): Promise<Page> {
  const { waitSeconds = 0, limit = PAGE_RECORDS, signal } = options;
  const { codec } = requests;
  const { bytes } = await requests.once({
    path: readPath(topic, options, { limit, wait: waitSeconds }),
    headers: { accept: codec.pageType },
    waitMs: waitSeconds * 1_000,
    signal,
  });
  const { records, ...place } = decoded(() => codec.decode(bytes)) as Place;
  return pageOf(place, decoded(() => records!.map((form) => codec.storedRecord(form))));
}

/** Pages with records, for as long as the caller wants them. */
export async function* consumePages(
  requests: HttpTransport,
  topic: string,
  options: ConsumeOptions,
): AsyncGenerator<Page, undefined, undefined> {
  const { follow = true, stream = false, signal } = options;
  const pages = new PageStream(requests, topic);
  let cursor = options.cursor;
  try {
    for (let isFirst = true;; isFirst = false) {
      const next = cursor === undefined ? options : { ...options, cursor };
      // The first page is not waited for: it says where `latest` is, and from then on nothing is missed.
      const read = follow && stream
        ? () => pages.next(next)
        : () => readPage(requests, topic, { ...next, waitSeconds: follow && !isFirst ? WAIT_SECONDS : 0 });
      // A broker that has answered once will come back; one that never did may be a wrong address.
      const page = await requests.retry(signal, read, follow && !isFirst ? Infinity : requests.retryForMs);
      cursor = page.cursor;
      if (page.records.length > 0) yield page;
      else if (!follow) return;
    }
  } finally {
    pages.close();
  }
}

/** A stream's records, up to each cursor that follows them. Records behind the last cursor are read again after a cut. */
class PageStream {
  readonly #requests: HttpTransport;
  readonly #topic: string;
  #pieces: ChunkReader | null = null;
  #rest = new Uint8Array();
  #items: unknown[] = [];

  constructor(requests: HttpTransport, topic: string) {
    this.#requests = requests;
    this.#topic = topic;
  }

  async next(options: ReadOptions): Promise<Page> {
    const { codec } = this.#requests;
    const records: StoredRecord[] = [];
    try {
      while (true) {
        const item = await this.#item(options) as Place | null;
        if (item === null) continue;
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
    this.#pieces?.close();
    this.#pieces = null;
    this.#rest = new Uint8Array();
    this.#items = [];
  }

  async #item(options: ReadOptions): Promise<unknown> {
    const { codec } = this.#requests;
    while (this.#items.length === 0) {
      this.#pieces ??= await this.#requests.open({
        path: readPath(this.#topic, options, { cursors: "true" }),
        headers: { accept: codec.streamType },
        signal: options.signal,
      }, SILENT_MS_MAX);
      const piece = await this.#pieces.next();
      if (piece === null) throw new ClientError("unreachable", "The stream has ended");
      const bytes = new Uint8Array(this.#rest.length + piece.length);
      bytes.set(this.#rest);
      bytes.set(piece, this.#rest.length);
      const { items, rest } = decoded(() => codec.decodeItems(bytes));
      // Taken from the end: a list is long, and its beginning expensive to remove.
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

function pageOf({ cursor, problems = [] }: Place, records: readonly StoredRecord[]): Page {
  if (cursor === undefined) throw new ClientError("unexpected_answer", "The page has no cursor");
  // Without a record it would look like the topic's end.
  if (records.length === 0 && problems.length > 0) throw errorOfProblem(problems[0]!);
  return { records, cursor };
}
