/** A key-value view of a compacted topic. */
import { encodeBase64Url } from "../../bytes/base64.ts";
import { appendRecords } from "./append_records.ts";
import { ClientError } from "./client_error.ts";
import type { Bytes, CallOptions, RecordMetadata, StoredRecord, Table } from "./client_interface.ts";
import { normalizeKey } from "./record_input.ts";
import { decoded, type HttpTransport, topicPath } from "./transport.ts";

/** The size of the LRU cache of responses, which are revalidated with their ETags. */
const ROWS_MAX = 1_000;

/** A cached response. It is decoded for each `get`, so that callers never share a record. */
interface Row {
  readonly etag: string;
  readonly body: Uint8Array;
}

export class KeyTable implements Table {
  readonly #transport: HttpTransport;
  readonly #topic: string;
  readonly #rows = new Map<string, Row>();

  constructor(transport: HttpTransport, topic: string) {
    this.#transport = transport;
    this.#topic = topic;
  }

  async get(key: string | Bytes, { signal }: CallOptions = {}): Promise<StoredRecord | null> {
    const { codec } = this.#transport;
    const path = `${topicPath(this.#topic)}/keys/${keySegment(normalizeKey(key))}`;
    const cached = this.#rows.get(path);
    this.#rows.delete(path);
    try {
      return await this.#transport.retry(signal, async () => {
        const headers = { accept: codec.pageType, ...(cached === undefined ? {} : { "if-none-match": cached.etag }) };
        const response = await this.#transport.once({ path, headers, signal });
        const { etag, body } = response.status === 304 && cached !== undefined
          ? cached
          : { etag: response.headers.get("etag"), body: response.bytes };
        // The CBOR codec returns views into its input, so it gets a copy.
        const record = decoded(() => codec.storedRecord(codec.decode(new Uint8Array(body))));
        if (etag !== null) this.#cache(path, { etag, body });
        return record;
      });
    } catch (thrown) {
      if (thrown instanceof ClientError && thrown.code === "key_not_found") return null;
      throw thrown;
    }
  }

  async set(key: string | Bytes, value: unknown, { signal }: CallOptions = {}): Promise<RecordMetadata> {
    const encoded = this.#transport.codec.encodeRecord({ key: normalizeKey(key), value });
    const [outcome] = await appendRecords(this.#transport, this.#topic, [encoded], { signal });
    if (outcome instanceof ClientError) throw outcome;
    return outcome!;
  }

  delete(key: string | Bytes, options?: CallOptions): Promise<RecordMetadata> {
    return this.set(key, null, options);
  }

  #cache(path: string, row: Row): void {
    this.#rows.set(path, row);
    // A Map iterates in insertion order, so the first key is the least recently used.
    if (this.#rows.size > ROWS_MAX) this.#rows.delete(this.#rows.keys().next().value!);
  }
}

/** Encodes a key as a path segment. Uses base64url for binary keys, and for `.` and `..`, which URLs normalize away. */
function keySegment(key: string | Uint8Array): string {
  if (typeof key === "string" && key !== "." && key !== "..") return encodeURIComponent(key);
  const bytes = typeof key === "string" ? new TextEncoder().encode(key) : key;
  return `${encodeBase64Url(bytes)}?keyEncoding=base64url`;
}
