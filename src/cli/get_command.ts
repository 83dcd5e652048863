import { z } from "zod";
import { LIMITS } from "../base/limits.ts";
import { decodeBase64Url } from "../bytes/base64.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { clientFlags, TOPIC_REQUIRED, topicFlag } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  EXIT_DONE,
  EXIT_FAILED,
  fail,
  readFlags,
  usageError,
} from "./command.ts";
import { choice, flag, integer, text, trueOrFalse } from "./flags.ts";
import { type RecordFormat, writeRecord } from "./record_printer.ts";

const getFlags = () =>
  z.object({
    ...clientFlags,
    topic: topicFlag,
    key: flag(text().optional(), { valueName: "KEY", help: "Alternative to the KEY argument" }),
    keyEncoding: flag(choice(["text", "base64url"]).default("text"), {
      valueName: "ENCODING",
      help: "Encoding of the key: text, or base64url for binary keys",
    }),
    partition: flag(integer(0, LIMITS.topicPartitionsMax - 1).optional(), {
      valueName: "N",
      help: "Partition to search (default: the one that the broker's partitioner assigns to the key)",
    }),
    json: flag(trueOrFalse().default(false), { help: "Print the record as a line of JSON, as in the HTTP API" }),
    raw: flag(trueOrFalse().default(false), { help: "Print only the value, followed by a newline" }),
  });

type GetFlags = z.output<ReturnType<typeof getFlags>>;

const TIMEOUT_MS = 30_000;

const HELP = `Print the latest record for a key in a compacted topic.

Exits with code 1 if the key does not exist or was deleted.

Usage:
  sentinel get TOPIC KEY [flags]

Examples:
  sentinel get users user-1 --raw`;

export const getCommand: Command = {
  name: "get",
  summary: "Get the latest record for a key in a compacted topic",
  run,
};

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "get", getFlags(), args, HELP);
  if (typeof read === "number") return read;
  const rest = [...read.positionals];
  const topic = read.values.topic === "" ? rest.shift() ?? "" : read.values.topic;
  const keyText = read.values.key ?? rest.shift();
  if (topic === "") return await usageError(context, TOPIC_REQUIRED);
  if (keyText === undefined) return await usageError(context, "Error: a key is required, as an argument or with --key");
  if (rest.length > 0) return await usageError(context, `Error: unexpected argument ${rest[0]}`);
  const { json, raw, keyEncoding } = read.values;
  if (json && raw) return await usageError(context, "Error: --json and --raw cannot be used together");
  const key = keyEncoding === "text" ? encodeUtf8(keyText) : decodeBase64Url(keyText);
  if (key === null) {
    return await usageError(
      context,
      `Error: key ${keyText} is not valid ${keyEncoding === "text" ? "UTF-8" : keyEncoding}`,
    );
  }
  let client: NativeClient | null = null;
  try {
    client = await connectTo(context, read.values, { requestTimeoutMs: TIMEOUT_MS });
    return await get(context, client, { ...read.values, topic }, key);
  } catch (thrown) {
    return await fail(context, "Failed to get", thrown);
  } finally {
    client?.close();
  }
}

async function get(
  { output }: CommandContext,
  client: NativeClient,
  { topic, partition, json, raw }: GetFlags,
  key: Uint8Array,
): Promise<number> {
  const found = await client.getByKey({ topic, key, ...(partition === undefined ? {} : { partition }) });
  if (found.record === null) {
    const { partition: where, highWatermark } = found;
    await output.error(
      `key_not_found: no record with this key in ${topic}-${where} up to offset ${highWatermark}`,
    );
    return EXIT_FAILED;
  }
  const format: RecordFormat = json ? "json" : raw ? "raw" : "lines";
  writeRecord(output, format, found.record, found.partition);
  await output.flush();
  return EXIT_DONE;
}
