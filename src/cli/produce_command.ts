import { SentinelError } from "../base/errors.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { RecordSender } from "../client/native/record_sender.ts";
import type { RecordHeader } from "../records/record.ts";
import { z } from "zod";
import { clientFlags, partitionNumber, splitPair, TOPIC_REQUIRED, topicFlag } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  describeError,
  EXIT_DONE,
  EXIT_FAILED,
  goOnAfterRestart,
  readFlags,
  refuse,
} from "./command.ts";
import { readChunks } from "./file_chunks.ts";
import { choice, flag, integer, text, textList, trueOrFalse } from "./flags.ts";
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
      help: "the record's value; without it, each line of stdin is a record",
    }),
    key: flag(text().optional(), { valueName: "TEXT", help: "the key; equal keys go to the same partition" }),
    partition: flag(partitionNumber.default(-1), {
      valueName: "N",
      help: "the partition; -1: by key, or each request its own. Only one partition keeps the order of a whole file",
    }),
    count: flag(integer(1, COUNT_MAX).default(1), { valueName: "N", help: "send TEXT-0 … TEXT-(N-1)" }),
    file: flag(text().optional(), { valueName: "FILE", help: "read lines from a file in place of stdin" }),
    header: flag(textList(), { valueName: "K=V", isList: true, help: "a header, any number of times" }),
    json: flag(trueOrFalse().default(false), {
      help: "each line is a record as the HTTP API has it, in JSON; blank lines are left out",
    }),
    acks: flag(choice(["all", "leader", "none"]).default("all"), { valueName: "WHO", help: "all, leader or none" }),
  });

const NOTES = `
Lines are stored in order up to the first one that is refused, and none behind it; the error names the line to go on from.
When the broker is restarted, produce waits for it and goes on: each line is stored once. With -acks none, lines may be
missing or there twice.`;

type ProduceFlags = z.output<ReturnType<typeof produceFlags>>;

export const produceCommand: Command = { name: "produce", summary: "Send messages to a topic", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "produce", produceFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const { topic, message, count, file } = values;
  if (topic === "") return await refuse(context, TOPIC_REQUIRED);
  if (positionals.length > 0) return await refuse(context, `Error: unexpected argument ${positionals[0]}`);
  if (message !== undefined && file !== undefined) {
    return await refuse(context, "Error: -message and -file exclude each other");
  }
  if (message === undefined && count > 1) return await refuse(context, "Error: -count needs -message");
  const headers = readHeaders(values.header);
  if (headers === null) return await refuse(context, "Error: -header is not of the form k=v");
  return await new Production(context, values, headers).run();
}

/** One run of the command. */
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
      // Lines may come for days. A single message is not retried: the command fails when the broker goes away.
      const isStream = message === undefined;
      const lasting = isStream ? { lasting: goOnAfterRestart(this.#context, endProgress) } : {};
      client = await connectTo(this.#context, this.#values, lasting);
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
      // Requests in flight may still be stored: the count below must not say less than what was acknowledged.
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
      await output.error("Each line that you type is a record; Ctrl-D ends");
    }
    let readBytes = 0;
    let fileBytes = 0;
    const input = new InputChunks(
      file === undefined ? terminal.stdin() : readChunks(platform.disk, file, (sizeBytes) => fileBytes = sizeBytes),
    );
    const cancelStop = stops.takeOver((signal) => {
      this.#stopSignal = signal;
      input.stop();
      // Lines that were read are still sent, unless the broker is gone.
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
      // A stop may come in the middle of a line.
      const last = input.isStopped ? null : this.#splitter.end();
      if (last !== null) await this.#sendLine(sender, last, key);
      await sender.finish();
    } finally {
      cancelStop();
    }
  }

  /** Null: there is nothing to wait for. */
  #sendLine(sender: RecordSender, value: Uint8Array, key: Uint8Array | null): Promise<void> | null {
    const line = this.#splitter.lineNumber;
    if (!this.#values.json) return sender.add({ record: { key, value, headers: this.#headers }, line });
    const formed = readJsonLine(value, line);
    if (formed === null) return null;
    const { record, ...more } = formed;
    const headers = [...record.headers, ...this.#headers];
    return sender.add({ ...more, record: { ...record, key: key ?? record.key, headers }, line });
  }

  /** What failed, and what is stored, so that somebody can go on from there. */
  #describe(thrown: unknown, sender: RecordSender | null): string {
    const failure = sender?.failure ?? null;
    const refusedLine = failure?.refused?.line;
    const what = failure === null
      ? describeError(thrown)
      : refusedLine === undefined || !(failure.reason instanceof SentinelError)
      ? describeError(failure.reason)
      : `${failure.reason.code}: line ${refusedLine}: ${failure.reason.message}`;
    const acknowledged = sender?.acknowledged ?? 0;
    const next = failure === null ? this.#splitter.lineNumber : failure.next.line;
    const notes = [
      ...(acknowledged === 0 ? [] : [`after ${acknowledged} acknowledged record(s)`]),
      ...(acknowledged === 0 || next === undefined ? [] : [`go on from line ${next}`]),
      ...(failure?.isDoubtful === true ? ["the next ones may be stored, too"] : []),
    ];
    return notes.length === 0 ? what : `${what} (${notes.join("; ")})`;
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

/** A flag's text as bytes. Arguments that are not UTF-8 reach us with U+FFFD already. */
function flagBytes(value: string): Uint8Array {
  const bytes = encodeUtf8(value);
  if (bytes === null) throw new SentinelError("invalid_request", "an argument is not valid UTF-8");
  return bytes;
}
