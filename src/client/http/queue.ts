/** A job queue: a topic of JSON values, and the group that tracks which of them are finished. See docs/queues.md. */
import { BatchingProducer } from "./batching_producer.ts";
import { checkInteger, checkOptions, ClientError } from "./client_error.ts";
import type {
  CallOptions,
  DeadLetter,
  DeadLetterRange,
  EnqueueOptions,
  EnqueueResult,
  JobHandler,
  Queue,
  QueueDepth,
  QueueSettings,
  QueueWorker,
  ScheduledJob,
  StoredRecord,
  Topic,
  WorkOptions,
} from "./client_interface.ts";
import { PollingWorker } from "./queue_worker.ts";
import type { Schedule } from "./record_codec.ts";
import { jsonText } from "./record_input.ts";
import { settingsJson } from "./strict_json.ts";
import { decoded, type HttpTransport, jsonRequest, pathWith, topicPath } from "./transport.ts";

const NOT_PENDING = ["unknown_scheduled_record", "already_published", "unknown_topic"];

/** `depth` and the other fields are absent unless the group is a queue. */
interface GroupDocument extends Pick<QueueDepth, "expired" | "oldestReadyMs" | "paused" | "problem"> {
  readonly depth?: Pick<QueueDepth, "ready" | "inFlight" | "delayed" | "dead">;
  readonly topics?: readonly { readonly topic: string }[];
}

export class JobQueue<Data> implements Queue<Data> {
  readonly topic: string;
  readonly group: string;
  readonly #transport: HttpTransport;
  readonly #groupPath: string;
  /** Collects the jobs that are enqueued before the current microtasks have run. */
  #batch: BatchingProducer | null = null;

  constructor(transport: HttpTransport, topic: string, group: string) {
    topicPath(topic);
    this.#transport = transport;
    this.topic = topic;
    this.group = group;
    this.#groupPath = `/v1/groups/${pathSegment("group", group)}`;
  }

  enqueue(
    data: Data,
    options: EnqueueOptions & ({ delayMs: number } | { deliverAt: Date | number }),
  ): Promise<ScheduledJob>;
  enqueue(data: Data, options?: EnqueueOptions): Promise<EnqueueResult>;
  async enqueue(data: Data, options: EnqueueOptions = {}): Promise<EnqueueResult> {
    checkOptions("enqueue", options, ["key", "headers", "dedupId", "delayMs", "deliverAt", "signal"]);
    const { key, headers, dedupId, signal } = options;
    const record = { value: jsonText(data), key, headers, dedupId };
    const producer = signal === undefined ? this.#currentBatch() : this.#newProducer(signal);
    return await producer.send(record, scheduleOf(options));
  }

  work(handler: JobHandler<Data>, options: WorkOptions<Data> = {}): QueueWorker {
    checkOptions("work", options, ["concurrency", "timeoutMs", "graceMs", "drain", "signal", "onError"]);
    return new PollingWorker(
      this.#transport,
      { topic: this.topic, group: this.group, groupPath: this.#groupPath },
      handler,
      options,
    );
  }

  async configure(settings: QueueSettings, { signal }: CallOptions = {}): Promise<void> {
    const body = JSON.parse(settingsJson("queue settings", { topics: [this.topic], ...settings }));
    if (settings?.topics === undefined) await this.#checkIsOnlyTopic(signal);
    await this.#send("PUT", "", body, signal);
  }

  async cancel(scheduledId: string, { signal }: CallOptions = {}): Promise<boolean> {
    const path = `${topicPath(this.topic)}/scheduled/${pathSegment("scheduledId", scheduledId)}`;
    try {
      await this.#transport.retry(signal, () => this.#transport.once({ method: "DELETE", path, signal }));
      return true;
    } catch (thrown) {
      if (thrown instanceof ClientError && NOT_PENDING.includes(thrown.code)) return false;
      throw thrown;
    }
  }

  async depth({ signal }: CallOptions = {}): Promise<QueueDepth> {
    const group = await this.#transport.json<GroupDocument>({ path: this.#groupPath, signal }).catch(ifUnused);
    if (group?.depth !== undefined) {
      const { depth, expired, oldestReadyMs, paused, problem } = group;
      return { ...depth, expired, oldestReadyMs, paused, problem };
    }
    // No worker has polled yet, so every record is ready.
    const topic = await this.#transport.json<Topic>({ path: topicPath(this.topic), signal }).catch(ifUnused);
    const ready = topic?.partitions.reduce((sum, { start, highWatermark }) => sum + highWatermark - start, 0) ?? 0;
    const oldestReadyMs = ready === 0 ? 0 : null;
    return { ready, inFlight: 0, delayed: 0, dead: 0, expired: 0, oldestReadyMs, paused: false, problem: null };
  }

  async *deadLetters({ signal }: CallOptions = {}): AsyncGenerator<DeadLetter<Data>, undefined, undefined> {
    const { codec } = this.#transport;
    for (let from = 0;;) {
      const path = pathWith(`${this.#groupPath}/dead-letters`, { topic: this.topic, from });
      const page = await this.#transport.retry(signal, async () => {
        const { bytes } = await this.#transport.once({ path, headers: { accept: codec.pageType }, signal });
        return decoded(() => codec.decode(bytes)) as { records: unknown[]; next: number; end: number };
      }).catch(ifUnused);
      if (page === null) return;
      for (const item of page.records) {
        const record = decoded(() => codec.storedRecord(item)) as StoredRecord<Data>;
        const reason = record.headers.get("dead-letter-reason");
        const attempts = Number(record.headers.get("dead-letter-attempts") ?? 0);
        yield { offset: record.offset, reason: typeof reason === "string" ? reason : null, attempts, record };
      }
      if (page.next >= page.end) return;
      from = page.next;
    }
  }

  redrive(range: DeadLetterRange = {}): Promise<number> {
    return this.#settleDeadLetters("redrive", range);
  }

  purge(range: DeadLetterRange = {}): Promise<number> {
    return this.#settleDeadLetters("purge", range);
  }

  async pause({ signal }: CallOptions = {}): Promise<void> {
    await this.#send("POST", "/pause", {}, signal);
  }

  async resume({ signal }: CallOptions = {}): Promise<void> {
    await this.#send("POST", "/resume", {}, signal).catch(ifUnused);
  }

  /** The settings belong to the group, so storing them for this topic alone would stop the delivery of its others. */
  async #checkIsOnlyTopic(signal: AbortSignal | undefined): Promise<void> {
    const group = await this.#transport.json<GroupDocument>({ path: this.#groupPath, signal }).catch(ifUnused);
    const other = group?.topics?.find(({ topic }) => topic !== this.topic);
    if (other === undefined) return;
    throw new ClientError(
      "invalid_parameter",
      `Group ${this.group} also consumes ${other.topic}. List all topics to keep in \`topics\`, or use another group`,
    );
  }

  async #settleDeadLetters(action: string, range: DeadLetterRange): Promise<number> {
    checkOptions(action, range, ["upTo", "signal"]);
    const body = {
      topic: this.topic,
      upTo: range.upTo === undefined ? undefined : checkInteger("upTo", range.upTo, 0),
    };
    const request = jsonRequest("POST", `${this.#groupPath}/${action}`, body, range.signal);
    return (await this.#transport.json<{ records: number }>(request).catch(ifUnused))?.records ?? 0;
  }

  #send(method: string, action: string, body: object, signal: AbortSignal | undefined): Promise<unknown> {
    const request = jsonRequest(method, this.#groupPath + action, body, signal);
    return this.#transport.retry(signal, () => this.#transport.once(request));
  }

  /**
   * A batch never waits for another one, and never outlives the current microtasks. On Cloudflare Workers, it could
   * otherwise combine the jobs of several requests, which may not wait for each other's I/O.
   */
  #currentBatch(): BatchingProducer {
    if (this.#batch !== null) return this.#batch;
    void Promise.resolve().then(() => this.#batch = null);
    return this.#batch = this.#newProducer(undefined);
  }

  #newProducer(signal: AbortSignal | undefined): BatchingProducer {
    return new BatchingProducer(this.#transport, this.topic, { bufferBytes: Infinity, signal });
  }
}

/** The topic and the group do not exist before their first use, and until then the queue is simply empty. */
function ifUnused(thrown: unknown): null {
  if (thrown instanceof ClientError && (thrown.code === "unknown_group" || thrown.code === "unknown_topic")) {
    return null;
  }
  throw thrown;
}

/** Callers compute delays from deadlines, so fractions are rounded up, and a negative delay means now. */
function scheduleOf({ delayMs, deliverAt }: EnqueueOptions): Schedule | undefined {
  if (delayMs !== undefined && deliverAt !== undefined) {
    throw new ClientError("invalid_parameter", "A job can have delayMs or deliverAt, but not both");
  }
  if (delayMs !== undefined) return { delayMs: checkInteger("delayMs", Math.max(0, Math.ceil(delayMs)), 0) };
  if (deliverAt !== undefined) return { deliverAt: checkInteger("deliverAt", Math.ceil(Number(deliverAt)), 0) };
  return undefined;
}

/** Rejects the names that would make a URL address another resource. */
function pathSegment(name: string, value: unknown): string {
  if (typeof value === "string" && value.isWellFormed() && !/^\.{0,2}$/.test(value)) return encodeURIComponent(value);
  throw new ClientError(
    "invalid_parameter",
    `Invalid ${name} ${JSON.stringify(value)}: expected a non-empty string other than . and ..`,
  );
}
