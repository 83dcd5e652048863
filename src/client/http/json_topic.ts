/** A view of a topic whose values are all JSON of one type. */
import type {
  Client,
  ConsumeOptions,
  JsonTopic,
  Page,
  ProduceOptions,
  Producer,
  ProducerOptions,
  ReadOptions,
  RecordInput,
  RecordMetadata,
  StoredRecord,
  Table,
} from "./client_interface.ts";
import type { RecordCodec } from "./record_codec.ts";
import { jsonText } from "./record_input.ts";

/** Returns a codec that stores every value as JSON, including strings. `null` remains a tombstone. */
export function withJsonValues(codec: RecordCodec): RecordCodec {
  return {
    ...codec,
    encodeRecord: (record, schedule) =>
      codec.encodeRecord({ ...record, value: record?.value === null ? null : jsonText(record?.value) }, schedule),
  };
}

export class JsonTopicView<Value> implements JsonTopic<Value> {
  readonly #client: Client;
  readonly #name: string;

  /** `client` must use a codec from `withJsonValues`. */
  constructor(client: Client, name: string) {
    this.#client = client;
    this.#name = name;
  }

  produce(record: RecordInput<Value>, options?: ProduceOptions): Promise<RecordMetadata>;
  produce(records: readonly RecordInput<Value>[], options?: ProduceOptions): Promise<RecordMetadata[]>;
  produce(records: RecordInput | readonly RecordInput[], options?: ProduceOptions): Promise<unknown> {
    return this.#client.produce(this.#name, records as RecordInput, options);
  }

  producer(options?: ProducerOptions): Producer<Value> {
    return this.#client.producer(this.#name, options);
  }

  read(options?: ReadOptions): Promise<Page<Value>> {
    return this.#client.read(this.#name, options);
  }

  consume(options?: ConsumeOptions): AsyncIterableIterator<StoredRecord<Value>> {
    return this.#client.consume(this.#name, options) as AsyncIterableIterator<StoredRecord<Value>>;
  }

  consumePages(options?: ConsumeOptions): AsyncIterableIterator<Page<Value>> {
    return this.#client.consumePages(this.#name, options) as AsyncIterableIterator<Page<Value>>;
  }

  table(): Table<Value> {
    return this.#client.table(this.#name);
  }
}
