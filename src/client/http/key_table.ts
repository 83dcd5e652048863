/** A compacted topic as a table. */
import { encodeBase64Url } from "../../bytes/base64.ts";
import { appendRecords } from "./append_records.ts";
import { ClientError } from "./client_error.ts";
import type { Bytes, CallOptions, RecordMetadata, StoredRecord, Table } from "./client_interface.ts";
import { normalizeKey } from "./record_input.ts";
import { decoded, type HttpTransport, topicPath } from "./transport.ts";

/** Rows that are kept with their ETags, the ones that were asked for last. */
const ROWS_MAX = 1_000;

/** A cached response. It is decoded for each `get`, so that callers never share a record. */
interface Row {
  readonly etag: string;
  readonly body: Uint8Array;
}

export class KeyTable implements Table {
  readonly #requests: HttpTransport;
  readonly #topic: string;
  readonly #rows = new Map<string, Row>();

  constructor(requests: HttpTransport, topic: string) {
    this.#requests = requests;
    this.#topic = topic;
  }

  async get(key: string | Bytes, { signal }: CallOptions = {}): Promise<StoredRecord | null> {
    const { codec } = this.#requests;
    const path = `${topicPath(this.#topic)}/keys/${keySegment(normalizeKey(key))}`;
    const known = this.#rows.get(path);
    this.#rows.delete(path);
    try {
      return await this.#requests.retry(signal, async () => {
        const headers = { accept: codec.pageType, ...(known === undefined ? {} : { "if-none-match": known.etag }) };
        const answer = await this.#requests.once({ path, headers, signal });
        const { etag, body } = answer.status === 304 && known !== undefined
          ? known
          : { etag: answer.headers.get("etag"), body: answer.bytes };
        // The CBOR codec returns views into its input, so it gets a copy.
        const record = decoded(() => codec.storedRecord(codec.decode(new Uint8Array(body))));
        if (etag !== null) this.#keep(path, { etag, body });
        return record;
      });
    } catch (thrown) {
      if (thrown instanceof ClientError && thrown.code === "key_not_found") return null;
      throw thrown;
    }
  }

  async set(key: string | Bytes, value: unknown, { signal }: CallOptions = {}): Promise<RecordMetadata> {
    const encoded = this.#requests.codec.encodeRecord({ key: normalizeKey(key), value });
    const [outcome] = await appendRecords(this.#requests, this.#topic, [encoded], { signal });
    if (outcome instanceof ClientError) throw outcome;
    return outcome!;
  }

  delete(key: string | Bytes, options?: CallOptions): Promise<RecordMetadata> {
    return this.set(key, null, options);
  }

  #keep(path: string, row: Row): void {
    this.#rows.set(path, row);
    // A Map keeps the order in which keys came in: the oldest stands first.
    if (this.#rows.size > ROWS_MAX) this.#rows.delete(this.#rows.keys().next().value!);
  }
}

/** URLs drop the segments `.` and `..`, and text has no form for other bytes. */
function keySegment(key: string | Uint8Array): string {
  if (typeof key === "string" && key !== "." && key !== "..") return encodeURIComponent(key);
  const bytes = typeof key === "string" ? new TextEncoder().encode(key) : key;
  return `${encodeBase64Url(bytes)}?keyEncoding=base64url`;
}
