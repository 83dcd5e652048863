/**
 * The client for the HTTP API. It needs only `fetch` and timers, which the package's entry points in `adapters/web/`
 * provide.
 */
import { appendRecords } from "./append_records.ts";
import { BatchingProducer } from "./batching_producer.ts";
import { ClientError } from "./client_error.ts";
import type {
  Client,
  ClientOptions,
  ConsumeOptions,
  JsonTopic,
  Page,
  ProduceOptions,
  Producer,
  ProducerOptions,
  Queue,
  QueueOptions,
  ReadOptions,
  RecordInput,
  RecordMetadata,
  StoredRecord,
  Table,
  Transaction,
  TransactOptions,
} from "./client_interface.ts";
import { JsonTopicView, withJsonValues } from "./json_topic.ts";
import { KeyTable } from "./key_table.ts";
import { consumePages, readPage } from "./page_reader.ts";
import { JobQueue } from "./queue.ts";
import type { RecordCodec } from "./record_codec.ts";
import { transact } from "./transact.ts";
import { type ClientPlatform, HttpTransport } from "./transport.ts";
import { TopicAdmin } from "./topic_admin.ts";

export class HttpClient implements Client {
  readonly topics: TopicAdmin;
  readonly #transport: HttpTransport;
  readonly #createJsonClient: () => Client;
  /** Serves the views that `topic` returns. */
  #jsonClient: Client | undefined;

  constructor(url: string, options: ClientOptions, codec: RecordCodec, platform: ClientPlatform) {
    this.#transport = new HttpTransport(url, options, codec, platform);
    this.#createJsonClient = () => new HttpClient(url, options, withJsonValues(codec), platform);
    this.topics = new TopicAdmin(this.#transport);
  }

  produce(topic: string, record: RecordInput, options?: ProduceOptions): Promise<RecordMetadata>;
  produce(topic: string, records: readonly RecordInput[], options?: ProduceOptions): Promise<RecordMetadata[]>;
  async produce(
    topic: string,
    records: RecordInput | readonly RecordInput[],
    options: ProduceOptions = {},
  ): Promise<RecordMetadata | RecordMetadata[]> {
    const list = Array.isArray(records) ? records as readonly RecordInput[] : [records as RecordInput];
    if (list.length === 0) return [];
    const encoded = list.map((record) => this.#transport.codec.encodeRecord(record));
    const stored = (await appendRecords(this.#transport, topic, encoded, options)).map((outcome) => {
      if (outcome instanceof ClientError) throw outcome;
      return outcome;
    });
    return Array.isArray(records) ? stored : stored[0]!;
  }

  producer(topic: string, options: ProducerOptions = {}): Producer {
    return new BatchingProducer(this.#transport, topic, options);
  }

  transact(transaction: Transaction, options: TransactOptions = {}): Promise<RecordMetadata[][]> {
    return transact(this.#transport, transaction, options);
  }

  read(topic: string, options: ReadOptions = {}): Promise<Page> {
    return this.#transport.retry(options.signal, () => readPage(this.#transport, topic, options));
  }

  async *consume(topic: string, options: ConsumeOptions = {}): AsyncGenerator<StoredRecord, undefined, undefined> {
    for await (const { records } of this.consumePages(topic, options)) {
      for (const record of records) {
        yield record;
        options.signal?.throwIfAborted();
      }
    }
  }

  consumePages(topic: string, options: ConsumeOptions = {}): AsyncGenerator<Page, undefined, undefined> {
    return consumePages(this.#transport, topic, options);
  }

  queue<Data = unknown>(topic: string, { group = topic }: QueueOptions = {}): Queue<Data> {
    return new JobQueue(this.#transport, topic, group);
  }

  table(topic: string): Table {
    return new KeyTable(this.#transport, topic);
  }

  topic<Value = unknown>(name: string): JsonTopic<Value> {
    return new JsonTopicView(this.#jsonClient ??= this.#createJsonClient(), name);
  }
}
