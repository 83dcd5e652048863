import { SentinelError } from "../base/errors.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { RecordSender } from "../client/native/record_sender.ts";
import type { RecordHeader } from "../records/record.ts";
import { z } from "zod";
import { acksFlag, clientFlags, partitionNumber, splitPair, topicFlag } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  describeError,
  EXIT_DONE,
  EXIT_FAILED,
  readFlags,
  readTopic,
  reconnectHooks,
  usageError,
} from "./command.ts";
import { readChunks } from "./file_chunks.ts";
import { flag, integer, text, textList, trueOrFalse } from "./flags.ts";
import { InputChunks, LineSplitter, readJsonLine } from "./input.ts";
import { ProgressLine } from "./output.ts";
import { exitCodeOf, type StopSignal } from "./shutdown_signals.ts";

const COUNT_MAX = 1_000_000_000;

const produceFlags = () =>
  z.object({
    ...clientFlags,
    topic: topicFlag,
    message: flag(text().optional(), {
      valueName: "TEXT",
      help: "Produce one record with this value instead of reading standard input",
    }),
    key: flag(text().optional(), { valueName: "TEXT", help: "Record key; equal keys go to the same partition" }),
    partition: flag(partitionNumber.default(-1), {
      valueName: "N",
      help: "Partition to write to. With -1, records are partitioned by key, or per request if they have none",
    }),
    count: flag(integer(1, COUNT_MAX).default(1), {
      valueName: "N",
      help: "With --message, produce N records with the values TEXT-0 to TEXT-(N-1)",
    }),
    file: flag(text().optional(), { valueName: "FILE", help: "Read lines from this file instead of standard input" }),
    header: flag(textList(), { valueName: "K=V", isList: true, help: "Record header (repeatable)" }),
    json: flag(trueOrFalse().default(false), {
      help: "Parse each line as a JSON record, as in the HTTP API; blank lines are skipped",
    }),
    acks: acksFlag,
  });

const HELP = `Produce records to a topic.

Without --message, each line of standard input becomes one record. Order is preserved only within
a partition. If the broker rejects a line, no later line is stored, and the error reports the line
to resume from.

If the broker restarts, the command reconnects and continues, and each line is stored exactly once.
With --acks none, lines can be lost or duplicated.

Usage:
  sentinel produce TOPIC [flags]

Examples:
  sentinel produce events --message "Hello, World!"
  sentinel produce orders --key user-1 --header source=cli --message paid
  tail -f access.log | sentinel produce logs`;

type ProduceFlags = z.output<ReturnType<typeof produceFlags>>;

export const produceCommand: Command = { name: "produce", summary: "Produce records to a topic", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "produce", produceFlags(), args, HELP);
  if (typeof read === "number") return read;
  const topic = await readTopic(context, read);
  if (typeof topic === "number") return topic;
  const values = { ...read.values, topic };
  const { message, count, file } = values;
  if (message !== undefined && file !== undefined) {
    return await usageError(context, "Error: --message and --file cannot be used together");
  }
  if (message === undefined && count > 1) return await usageError(context, "Error: --count requires --message");
  const headers = readHeaders(values.header);
  if (headers === null) return await usageError(context, "Error: --header must have the form KEY=VALUE");
  return await new Production(context, values, headers).run();
}

/** One invocation of `produce`. */
class Production {
  readonly #context: CommandContext;
  readonly #values: ProduceFlags;
  readonly #headers: readonly RecordHeader[];
  readonly #progress: ProgressLine;
  readonly #splitter = new LineSplitter();
  #stopSignal: StopSignal | null = null;

  constructor(context: CommandContext, values: ProduceFlags, headers: readonly RecordHeader[]) {
    this.#context = context;
    this.#values = values;
    this.#headers = headers;
    this.#progress = new ProgressLine(context.terminal, context.platform.clock, "records");
  }

  async run(): Promise<number> {
    const { output, platform: { clock } } = this.#context;
    const { topic, message, count, partition, acks } = this.#values;
    const endProgress = (): Promise<void> => this.#progress.end();
    let client: NativeClient | null = null;
    let sender: RecordSender | null = null;
    try {
      // A stream of lines can run for days, so it survives broker restarts. `--message` fails instead of reconnecting.
      const isStream = message === undefined;
      const reconnect = isStream ? { reconnect: reconnectHooks(this.#context, endProgress) } : {};
      client = await connectTo(this.#context, this.#values, reconnect);
      sender = await RecordSender.open(client, clock, {
        topic,
        acks,
        isStream: isStream || count > 1,
        ...(partition < 0 ? {} : { partition }),
      });
      if (isStream) await this.#sendLines(client, sender);
      else await this.#sendMessages(sender, message);
      await sender.finish();
      await endProgress();
      const offset = sender.lowestOffset === null ? "" : ` (offset: ${sender.lowestOffset})`;
      await output.lineNow(`✓ Produced ${sender.acknowledged} record(s) to ${topic}${offset}`);
      return this.#stopSignal === null ? EXIT_DONE : exitCodeOf(this.#stopSignal);
    } catch (thrown) {
      // Wait for requests in flight, so that the error does not underreport the acknowledged records.
      await sender?.finish().catch(() => {});
      await endProgress();
      await output.error(`Failed to produce: ${this.#describe(thrown, sender)}`);
      return EXIT_FAILED;
    } finally {
      client?.close();
    }
  }

  async #sendMessages(sender: RecordSender, message: string): Promise<void> {
    const { count, key } = this.#values;
    const keyBytes = key === undefined ? null : flagBytes(key);
    for (let index = 0; index < count; index++) {
      const value = flagBytes(count === 1 ? message : `${message}-${index}`);
      const wait = sender.add({ record: { key: keyBytes, value, headers: this.#headers } });
      if (wait !== null) await wait;
      this.#progress.show(sender.acknowledged, sender.acknowledged / count);
    }
  }

  async #sendLines(client: NativeClient, sender: RecordSender): Promise<void> {
    const { output, platform, stops, terminal } = this.#context;
    const { file, key: keyText } = this.#values;
    const key = keyText === undefined ? null : flagBytes(keyText);
    if (file === undefined && terminal.stdinIsTerminal) {
      await output.error("Reading records from standard input, one per line. Press Ctrl-D to finish.");
    }
    let readBytes = 0;
    let fileBytes = 0;
    const input = new InputChunks(
      file === undefined ? terminal.stdin() : readChunks(platform.disk, file, (sizeBytes) => fileBytes = sizeBytes),
    );
    const cancelStop = stops.takeOver((signal) => {
      this.#stopSignal = signal;
      input.stop();
      // Lines that were already read are still sent, unless the broker is unreachable.
      if (!client.isConnected) client.close();
    });
    try {
      for (let chunk = await input.next(); chunk !== null; chunk = await input.next()) {
        for (const line of this.#splitter.push(chunk)) {
          const wait = this.#sendLine(sender, line, key);
          if (wait !== null) await wait;
        }
        sender.idle();
        readBytes += chunk.length;
        this.#progress.show(sender.acknowledged, fileBytes === 0 ? undefined : readBytes / fileBytes);
      }
      // A signal can arrive in the middle of a line. Do not send a partial line.
      const last = input.isStopped ? null : this.#splitter.end();
      if (last !== null) await this.#sendLine(sender, last, key);
      await sender.finish();
    } finally {
      cancelStop();
    }
  }

  /** Queues one line. Returns a promise to await for backpressure, or null if the caller can continue. */
  #sendLine(sender: RecordSender, value: Uint8Array, key: Uint8Array | null): Promise<void> | null {
    const line = this.#splitter.lineNumber;
    if (!this.#values.json) return sender.add({ record: { key, value, headers: this.#headers }, line });
    const parsed = readJsonLine(value, line);
    if (parsed === null) return null;
    const { record, ...more } = parsed;
    const headers = [...record.headers, ...this.#headers];
    return sender.add({ ...more, record: { ...record, key: key ?? record.key, headers }, line });
  }

  /** Describes the failure and how much was stored, so that the user knows where to resume. */
  #describe(thrown: unknown, sender: RecordSender | null): string {
    const failure = sender?.failure ?? null;
    const rejectedLine = failure?.rejected?.line;
    const what = failure === null
      ? describeError(thrown)
      : rejectedLine === undefined || !(failure.reason instanceof SentinelError)
      ? describeError(failure.reason)
      : `${failure.reason.code}: line ${rejectedLine}: ${failure.reason.message}`;
    const acknowledged = sender?.acknowledged ?? 0;
    const next = failure === null ? this.#splitter.lineNumber : failure.next.line;
    const hints = [
      ...(acknowledged === 0 ? [] : [`after ${acknowledged} acknowledged record(s)`]),
      ...(acknowledged === 0 || next === undefined ? [] : [`resume from line ${next}`]),
      ...(failure?.isAmbiguous === true ? ["later records may also have been stored"] : []),
    ];
    return hints.length === 0 ? what : `${what} (${hints.join("; ")})`;
  }
}

function readHeaders(pairs: readonly string[]): RecordHeader[] | null {
  const headers: RecordHeader[] = [];
  for (const pair of pairs) {
    const parts = splitPair(pair);
    if (parts === null) return null;
    headers.push({ key: parts[0], value: flagBytes(parts[1]) });
  }
  return headers;
}

/** Encodes a flag value as UTF-8. The runtime has already replaced invalid bytes in arguments with U+FFFD. */
function flagBytes(value: string): Uint8Array {
  const bytes = encodeUtf8(value);
  if (bytes === null) throw new SentinelError("invalid_request", "an argument is not valid UTF-8");
  return bytes;
}
