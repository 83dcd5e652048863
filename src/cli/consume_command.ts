import type { PartitionId } from "../base/ids.ts";
import { GroupConsumer } from "../client/native/group_consumer.ts";
import { isDataLost } from "../client/native/reconnecting_transport.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { PartitionReader } from "../client/native/partition_reader.ts";
import { parseStart, resolveStart, type Start } from "../client/native/start_offset.ts";
import { z } from "zod";
import { clientFlags, partitionNumber, topicFlag } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  describeError,
  EXIT_DONE,
  EXIT_FAILED,
  fail,
  readFlags,
  readTopic,
  reconnectHooks,
  usageError,
} from "./command.ts";
import { RecordPrinter } from "./record_printer.ts";
import { flag, integer, text, trueOrFalse } from "./flags.ts";

const consumeFlags = () =>
  z.object({
    ...clientFlags,
    topic: topicFlag,
    partition: flag(partitionNumber.optional(), { valueName: "N", help: "Read only this partition" }),
    offset: flag(text().default("earliest"), {
      valueName: "WHERE",
      help: "Where to start: an offset, earliest, latest, or @MS for the first record at or after a Unix time in ms",
    }),
    fromBeginning: flag(trueOrFalse().default(false), { help: "Start at the earliest offset; overrides --offset" }),
    maxMessages: flag(integer(1, Number.MAX_SAFE_INTEGER).optional(), {
      valueName: "N",
      help: "Exit after N records (default 100, or unlimited with --follow, --raw or --json)",
    }),
    follow: flag(trueOrFalse().default(false), {
      help: "Wait for new records instead of exiting at the end of the log",
    }),
    json: flag(trueOrFalse().default(false), { help: "Print each record as a line of JSON, as in the HTTP API" }),
    raw: flag(trueOrFalse().default(false), { help: "Print only the values, one per line" }),
    group: flag(text().optional(), {
      valueName: "GROUP",
      help: "Join this consumer group, resume from its committed offsets, and commit printed records",
    }),
  });

type ConsumeFlags = z.output<ReturnType<typeof consumeFlags>>;

const HELP = `Consume records from a topic and print them.

With --follow, the command also reads partitions that are added later, and reconnects if the broker
restarts. If the broker lost its data (--memory), the command reads the topic from the beginning.

With --group, an offset is committed after its record has been written to standard output, even if
the reader of a pipe has not processed it yet. If the command is killed, the records of the last
second are delivered again.

Usage:
  sentinel consume TOPIC [flags]

Examples:
  sentinel consume events
  sentinel consume events --offset latest --follow
  sentinel consume events --group report --json`;

const MESSAGES_DEFAULT = 100;
const TIMEOUT_MS = 30_000;
/** How often `--follow` polls for new partitions, or for a lost topic to be created again. */
const POLL_INTERVAL_MS = 1_000;

export const consumeCommand: Command = { name: "consume", summary: "Consume records from a topic", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "consume", consumeFlags(), args, HELP);
  if (typeof read === "number") return read;
  const topic = await readTopic(context, read);
  if (typeof topic === "number") return topic;
  const values = { ...read.values, topic };
  if (values.json && values.raw) return await usageError(context, "Error: --json and --raw cannot be used together");
  if (values.partition === -1) {
    return await usageError(context, "Error: --partition must not be negative. Omit it to read all partitions");
  }
  const start = values.fromBeginning ? "earliest" : parseStart(values.offset);
  if (start === null) {
    return await usageError(
      context,
      `Error: invalid --offset ${values.offset}: expected a number, earliest, latest or @MS`,
    );
  }
  if (values.group === "") return await usageError(context, "Error: --group must not be empty");
  if (values.group !== undefined && values.partition !== undefined) {
    return await usageError(
      context,
      "Error: --group and --partition cannot be used together: the group assigns partitions",
    );
  }
  const records = recordsOf(context, values);
  const reconnect = values.follow ? { reconnect: reconnectHooks(context, () => records.endProgress()) } : {};
  let client: NativeClient;
  try {
    client = await connectTo(context, values, { requestTimeoutMs: TIMEOUT_MS, ...reconnect });
  } catch (thrown) {
    return await fail(context, "Failed to consume", thrown);
  }
  try {
    return await consume(context, client, { values, start, records });
  } finally {
    client.close();
  }
}

function recordsOf(context: CommandContext, values: ConsumeFlags): RecordPrinter {
  const isUnbounded = values.follow || values.json || values.raw;
  return new RecordPrinter(context, {
    format: values.json ? "json" : values.raw ? "raw" : "lines",
    messagesMax: values.maxMessages ?? (isUnbounded ? Infinity : MESSAGES_DEFAULT),
  });
}

interface ConsumptionOptions {
  readonly values: ConsumeFlags;
  readonly start: Start;
  readonly records: RecordPrinter;
}

/** Consumes the topic. With `--follow`, starts over if the broker restarted without its data. */
async function consume(context: CommandContext, client: NativeClient, options: ConsumptionOptions): Promise<number> {
  const { group, topic, follow } = options.values;
  try {
    return group === undefined
      ? await new Consumption(context, client, options).run()
      : await consumeAsMember(context, client, group, options);
  } catch (thrown) {
    if (!follow || !isDataLost(thrown)) throw thrown;
  }
  await options.records.endProgress();
  await context.output.error(`The broker lost its data; reading ${topic} from the beginning`);
  await waitForTopic(context, client, topic);
  return await consume(context, client, { ...options, start: "earliest" });
}

async function waitForTopic({ platform }: CommandContext, client: NativeClient, topic: string): Promise<void> {
  while ((await client.metadata([topic])).topics[0]!.partitions.length === 0) {
    await new Promise<void>((resolve) => void platform.clock.after(POLL_INTERVAL_MS, resolve));
  }
}

/** Implements `--group`: reads the partitions assigned to this member and commits the printed records. */
async function consumeAsMember(
  context: CommandContext,
  client: NativeClient,
  group: string,
  { values: { topic, follow }, start, records }: ConsumptionOptions,
): Promise<number> {
  const { output, platform, stops } = context;
  const consumer = new GroupConsumer(client, platform.clock, {
    group,
    topic,
    start,
    follow,
    recordsMax: records.remaining,
  }, {
    async onAssigned(partitions) {
      const what = partitions.length === 1 ? "1 partition" : `${partitions.length} partitions`;
      records.heading(`Consuming from ${topic} (group ${group}, ${what})...`);
      await output.flush();
    },
    // A record is flushed before its offset is committed, so it stays uncommitted if the pipe is closed.
    onRecords: (read, partition) => records.print(read, partition, true),
  });
  const cancelStop = stops.takeOver(() => consumer.stop());
  let exitCode = EXIT_DONE;
  try {
    await consumer.run();
  } catch (thrown) {
    if (isDataLost(thrown)) throw thrown;
    await records.endProgress();
    await output.error(`Error receiving: ${describeError(thrown)}`);
    exitCode = EXIT_FAILED;
  } finally {
    cancelStop();
  }
  await records.footer();
  return exitCode;
}

/** One invocation of `consume` without a consumer group. */
class Consumption {
  readonly #context: CommandContext;
  readonly #client: NativeClient;
  readonly #values: ConsumeFlags;
  readonly #start: Start;
  readonly #records: RecordPrinter;
  #isStopped = false;
  #endPause: () => void = () => {};

  constructor(context: CommandContext, client: NativeClient, { values, start, records }: ConsumptionOptions) {
    this.#context = context;
    this.#client = client;
    this.#values = values;
    this.#start = start;
    this.#records = records;
  }

  async run(): Promise<number> {
    const { output, stops } = this.#context;
    const cancelStop = stops.takeOver(() => this.#stop());
    let exitCode = EXIT_DONE;
    try {
      const partitions = await this.#partitions();
      const readers = await Promise.all(partitions.map((partition) => this.#open(partition)));
      this.#heading(readers);
      await output.flush();
      await this.#readAll(readers);
    } catch (thrown) {
      if (!this.#isStopped) {
        // Prevents requests that are still in flight from printing anything.
        this.#isStopped = true;
        this.#endPause();
        if (isDataLost(thrown)) throw thrown;
        this.#heading([]);
        await this.#records.endProgress();
        await output.error(`Error receiving: ${describeError(thrown)}`);
        exitCode = EXIT_FAILED;
      }
    } finally {
      cancelStop();
    }
    await this.#records.footer();
    return exitCode;
  }

  /** Cancels pending fetches and timers. The footer is still printed. */
  #stop(): void {
    this.#isStopped = true;
    this.#client.close();
    this.#endPause();
  }

  async #partitions(): Promise<readonly PartitionId[]> {
    const { topic, partition } = this.#values;
    if (partition !== undefined) return [partition];
    const description = await this.#client.describeTopic(topic);
    return description.partitions.map((one) => one.partition);
  }

  async #open(partition: PartitionId): Promise<PartitionReader> {
    const { topic, follow } = this.#values;
    // Without `--follow`, stop at the current end offset and ignore later records.
    const end = follow ? Infinity : (await this.#client.offsets(topic, partition, "latest")).offset;
    const next = await resolveStart(this.#client, topic, partition, this.#start);
    return new PartitionReader(this.#client, { topic, partition, next, end });
  }

  #heading(readers: readonly PartitionReader[]): void {
    const { topic, partition, offset, fromBeginning } = this.#values;
    const requested = fromBeginning ? "earliest" : offset;
    const what = readers.length > 1
      ? `${readers.length} partitions, ${typeof this.#start === "number" ? `offset ${requested}` : requested}`
      : `partition ${readers[0]?.partition ?? partition ?? 0}, offset ${
        readers[0]?.next ?? (requested === "earliest" ? 0 : requested)
      }`;
    this.#records.heading(`Consuming from ${topic} (${what})...`);
  }

  /** Reads the partitions sequentially, or concurrently with `--follow` because each fetch can then wait forever. */
  async #readAll(readers: readonly PartitionReader[]): Promise<void> {
    if (!this.#values.follow) {
      for (const reader of readers) await this.#read(reader);
      return;
    }
    const reads = readers.map((reader) => this.#read(reader));
    if (this.#values.partition === undefined) reads.push(this.#readAdded(readers.length));
    await Promise.all(reads);
  }

  /** Polls for partitions beyond the first `count` and reads them from the beginning. */
  async #readAdded(count: number): Promise<void> {
    const { topic } = this.#values;
    while (!this.#isEnough()) {
      await this.#pause(POLL_INTERVAL_MS);
      if (this.#isStopped) return;
      const { topics } = await this.#client.metadata([topic]);
      const added = topics[0]!.partitions.slice(count).map(({ partition }) => partition);
      if (added.length === 0) continue;
      const readers = added.map((partition) =>
        new PartitionReader(this.#client, { topic, partition, next: 0, end: Infinity })
      );
      await Promise.all([...readers.map((reader) => this.#read(reader)), this.#readAdded(count + added.length)]);
    }
  }

  #pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#context.platform.clock.after(durationMs, resolve);
      this.#endPause = () => {
        cancel();
        resolve();
      };
    });
  }

  async #read(reader: PartitionReader): Promise<void> {
    while (!this.#isEnough()) {
      const records = await reader.read(this.#records.remaining);
      if (records === null) return;
      // Discard records that arrive after a shutdown signal or after the limit was reached.
      if (this.#isEnough()) break;
      await this.#records.print(records, reader.partition, this.#values.follow);
    }
    // The limit is reached, so cancel the long polls on the other partitions.
    if (this.#values.follow && !this.#isStopped) this.#stop();
  }

  #isEnough(): boolean {
    return this.#isStopped || this.#records.remaining <= 0;
  }
}
