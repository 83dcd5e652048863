import type { PartitionId } from "../base/ids.ts";
import { GroupConsumer } from "../client/native/group_consumer.ts";
import { isDataLost } from "../client/native/reconnecting_transport.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { PartitionReader } from "../client/native/partition_reader.ts";
import { parseStart, resolveStart, type Start } from "../client/native/start_offset.ts";
import { z } from "zod";
import { clientFlags, partitionNumber, TOPIC_REQUIRED, topicFlag } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  describeError,
  EXIT_DONE,
  EXIT_FAILED,
  fail,
  goOnAfterRestart,
  readFlags,
  refuse,
} from "./command.ts";
import { RecordPrinter } from "./record_printer.ts";
import { flag, integer, text, trueOrFalse } from "./flags.ts";

const consumeFlags = () =>
  z.object({
    ...clientFlags,
    topic: topicFlag,
    partition: flag(partitionNumber.optional(), { valueName: "N", help: "the partition; without it, all of them" }),
    offset: flag(text().default("earliest"), {
      valueName: "WHERE",
      help: "an offset, earliest, latest, or @MS: the first record at or after a time",
    }),
    fromBeginning: flag(trueOrFalse().default(false), { help: "read from the first record, whatever -offset says" }),
    maxMessages: flag(integer(1, Number.MAX_SAFE_INTEGER).optional(), {
      valueName: "N",
      help: "stop after so many; default 100, with -follow, -raw or -json no bound",
    }),
    follow: flag(trueOrFalse().default(false), {
      help: "wait for new records in place of ending at the log's end; also while the broker is restarted",
    }),
    json: flag(trueOrFalse().default(false), { help: "each record as the HTTP API has it, one line of JSON" }),
    raw: flag(trueOrFalse().default(false), { help: "values only, each with a line feed" }),
    group: flag(text().optional(), {
      valueName: "GROUP",
      help: "read as a member of a group, from where it has committed, and commit what was printed",
    }),
  });

type ConsumeFlags = z.output<ReturnType<typeof consumeFlags>>;

const NOTES = `
With -follow, partitions that are added are read too, and when the broker is restarted, consume waits for it and goes on.
A broker that keeps its data in memory has lost it then: the topic is read from its beginning.
With -group, a record is committed after its line was written; what a pipe has taken counts as written. Lines of the last
second come again when the command is killed.`;

const MESSAGES_DEFAULT = 100;
const TIMEOUT_MS = 30_000;
/** How often -follow looks for partitions that were added, or for a topic that is gone. */
const LOOK_MS = 1_000;

export const consumeCommand: Command = { name: "consume", summary: "Read messages from a topic", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "consume", consumeFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  if (values.topic === "") return await refuse(context, TOPIC_REQUIRED);
  if (positionals.length > 0) return await refuse(context, `Error: unexpected argument ${positionals[0]}`);
  if (values.json && values.raw) return await refuse(context, "Error: -json and -raw exclude each other");
  if (values.partition === -1) {
    return await refuse(context, "Error: -partition -1 is below 0; leave it out for all partitions");
  }
  const start = values.fromBeginning ? "earliest" : parseStart(values.offset);
  if (start === null) {
    return await refuse(context, `Error: -offset ${values.offset} is not a number, earliest, latest or @MS`);
  }
  if (values.group === "") return await refuse(context, "Error: -group is empty");
  if (values.group !== undefined && values.partition !== undefined) {
    return await refuse(context, "Error: -group and -partition exclude each other: the group gives out the partitions");
  }
  const records = recordsOf(context, values);
  const lasting = values.follow ? { lasting: goOnAfterRestart(context, () => records.endProgress()) } : {};
  let client: NativeClient;
  try {
    client = await connectTo(context, values, { requestTimeoutMs: TIMEOUT_MS, ...lasting });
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
    form: values.json ? "json" : values.raw ? "raw" : "lines",
    messagesMax: values.maxMessages ?? (isUnbounded ? Infinity : MESSAGES_DEFAULT),
  });
}

interface ConsumptionOptions {
  readonly values: ConsumeFlags;
  readonly start: Start;
  readonly records: RecordPrinter;
}

/** Reads the topic; with -follow from its beginning when the broker has come back without its data. */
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
  await context.output.error(`The broker has lost its data; reading ${topic} from its beginning`);
  await untilTopicIsThere(context, client, topic);
  return await consume(context, client, { ...options, start: "earliest" });
}

async function untilTopicIsThere({ platform }: CommandContext, client: NativeClient, topic: string): Promise<void> {
  while ((await client.metadata([topic])).topics[0]!.partitions.length === 0) {
    await new Promise<void>((resolve) => void platform.clock.after(LOOK_MS, resolve));
  }
}

/** `-group`: reads what the group gives this member, and commits what was printed. */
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
    recordsMax: records.wanted,
  }, {
    async onAssigned(partitions) {
      const what = partitions.length === 1 ? "1 partition" : `${partitions.length} partitions`;
      records.heading(`Consuming from ${topic} (group ${group}, ${what})...`);
      await output.flush();
    },
    // A line is written before its record is committed. When the pipe is closed, the record stays uncommitted.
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

/** One run of the command without a group: heading, records, footer. */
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
        // Requests of this run that are still in flight must print nothing.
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

  /** Ends the waits; the footer is still printed. */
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
    // The end as of now: later records are not waited for.
    const end = follow ? Infinity : (await this.#client.offsets(topic, partition, "latest")).offset;
    const next = await resolveStart(this.#client, topic, partition, this.#start);
    return new PartitionReader(this.#client, { topic, partition, next, end });
  }

  #heading(readers: readonly PartitionReader[]): void {
    const { topic, partition, offset, fromBeginning } = this.#values;
    const asked = fromBeginning ? "earliest" : offset;
    const what = readers.length > 1
      ? `${readers.length} partitions, ${typeof this.#start === "number" ? `offset ${asked}` : asked}`
      : `partition ${readers[0]?.partition ?? partition ?? 0}, offset ${
        readers[0]?.next ?? (asked === "earliest" ? 0 : asked)
      }`;
    this.#records.heading(`Consuming from ${topic} (${what})...`);
  }

  /** With an end, one partition after another; without one all at once, since each may wait for ever. */
  async #readAll(readers: readonly PartitionReader[]): Promise<void> {
    if (!this.#values.follow) {
      for (const reader of readers) await this.#read(reader);
      return;
    }
    const reads = readers.map((reader) => this.#read(reader));
    if (this.#values.partition === undefined) reads.push(this.#readAdded(readers.length));
    await Promise.all(reads);
  }

  /** Reads partitions from their beginning that are added to the first `count`. */
  async #readAdded(count: number): Promise<void> {
    const { topic } = this.#values;
    while (!this.#isEnough()) {
      await this.#pause(LOOK_MS);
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
      const records = await reader.read(this.#records.wanted);
      if (records === null) return;
      // After a stop nothing more is printed than what was under way.
      if (this.#isEnough()) break;
      await this.#records.print(records, reader.partition, this.#values.follow);
    }
    // The other partitions' waits must not hold up a command that has enough.
    if (this.#values.follow && !this.#isStopped) this.#stop();
  }

  #isEnough(): boolean {
    return this.#isStopped || this.#records.wanted <= 0;
  }
}
