import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import type { DescribeTopicReply } from "../protocols/native/wire/replies.ts";
import { z } from "zod";
import { clientFlags, CONNECTION, splitPair } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  EXIT_DONE,
  fail,
  readFlags,
  type Subcommands,
  usageError,
} from "./command.ts";
import { flag, integer, text, textList, trueOrFalse } from "./flags.ts";
import { counted } from "./output.ts";
import { isLoopbackHost } from "../server/listener_validation.ts";

const topicsFlags = () =>
  z.object({
    ...clientFlags,
    list: flag(trueOrFalse().default(false), { help: "Same as the list command" }),
    describe: flag(text().optional(), {
      valueName: "TOPIC",
      help: "Same as the describe command",
    }),
    partitions: flag(integer(1, LIMITS.topicPartitionsMax).optional(), {
      valueName: "N",
      // SENTINEL_PARTITIONS and SENTINEL_CONFIG configure the server, and must not alter a topic by accident.
      environment: "SENTINEL_TOPIC_PARTITIONS",
      help: "(create, alter) Number of partitions",
    }),
    replicas: flag(integer(-1, 32_767).optional(), {
      valueName: "N",
      environment: "SENTINEL_TOPIC_REPLICAS",
      help: "(create) Replication factor",
    }),
    config: flag(textList(), {
      valueName: "K=V",
      isList: true,
      environment: "SENTINEL_TOPIC_CONFIG",
      help: "(create, alter) Topic config (repeatable); with alter, K= restores the default",
    }),
  });

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof topicsFlags>>> = {
  flags: {
    "": [...CONNECTION, "list", "describe"],
    list: CONNECTION,
    describe: CONNECTION,
    create: [...CONNECTION, "partitions", "replicas", "config"],
    alter: [...CONNECTION, "partitions", "config"],
    delete: CONNECTION,
  },
};

const HELP = `Manage topics. Without a command, lists the brokers.

Usage:
  sentinel topics [command] [flags]

Commands:
  list             List topics
  describe TOPIC   Show the partitions, offsets and configs of a topic
  create TOPIC     Create a topic
  alter TOPIC      Add partitions or change configs
  delete TOPIC     Delete a topic and its records

Examples:
  sentinel topics create orders --partitions 3 --config retention.ms=86400000
  sentinel topics describe orders`;

type TopicsFlags = z.output<ReturnType<typeof topicsFlags>>;
type Action = "brokers" | "list" | "describe" | "create" | "alter" | "delete";

const ACTIONS: ReadonlySet<string> = new Set<Action>(["list", "describe", "create", "alter", "delete"]);

export const topicsCommand: Command = { name: "topics", summary: "Manage topics", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "topics", topicsFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [word, topic, ...more] = positionals;
  if (word !== undefined && !ACTIONS.has(word)) {
    return await usageError(context, `Error: unknown command "topics ${word}"`);
  }
  const action = word as Action | undefined ??
    (values.describe !== undefined ? "describe" : values.list ? "list" : "brokers");
  const name = topic ?? values.describe;
  if (action !== "list" && action !== "brokers" && name === undefined) {
    return await usageError(context, `Error: topics ${action} requires a topic`);
  }
  const extra = action === "list" ? topic : more[0];
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  const config = readConfig(values.config);
  if (config === null) return await usageError(context, "Error: --config must have the form KEY=VALUE");
  if (action === "alter" && values.partitions === undefined && values.config.length === 0) {
    return await usageError(context, "Error: topics alter requires --partitions or --config");
  }
  let client: NativeClient;
  try {
    client = await connectTo(context, values);
  } catch (thrown) {
    return await fail(context, "Failed to fetch metadata", thrown);
  }
  try {
    await act(context, client, { action, name: name ?? "", values, config });
    await context.output.flush();
    return EXIT_DONE;
  } catch (thrown) {
    const what = action === "list" || action === "brokers" ? "fetch metadata" : `${action} topic`;
    return await fail(context, `Failed to ${what}`, thrown);
  } finally {
    client.close();
  }
}

interface Request {
  readonly action: Action;
  readonly name: string;
  readonly values: TopicsFlags;
  readonly config: Readonly<Record<string, string | null>>;
}

async function act(context: CommandContext, client: NativeClient, request: Request): Promise<void> {
  const { output } = context;
  const { action, name, values, config } = request;
  const { partitions, replicas } = values;
  const counts = { ...(partitions === undefined ? {} : { partitions }) };
  switch (action) {
    case "brokers": {
      const { brokers } = await client.metadata([]);
      output.line("Brokers:");
      for (const { id, host, port } of brokers) {
        // For display only. The broker advertises the IP address, because "localhost" can resolve to a different one.
        output.line(`  ${id}: ${isLoopbackHost(host) ? "localhost" : host}:${port}`);
      }
      return;
    }
    case "list": {
      const { topics } = await client.metadata();
      output.line("Topics:");
      for (const topic of topics) output.line(`  ${topic.name} (${counted(topic.partitions.length, "partition")})`);
      return;
    }
    case "describe":
      return describe(context, await client.describeTopic(name));
    case "create": {
      const created = await client.createTopic(name, {
        ...counts,
        ...(replicas === undefined ? {} : { replicas }),
        config: requireValues(config),
      });
      output.line(`✓ Created topic ${created.name} (${counted(created.partitions, "partition")})`);
      return;
    }
    case "alter":
      await client.alterTopic(name, { ...counts, config });
      output.line(`✓ Altered topic ${name}`);
      return;
    case "delete":
      await client.deleteTopic(name);
      output.line(`✓ Deleted topic ${name}`);
  }
}

/** Prints the replicas and offsets of each partition, then the topic's configs. */
function describe({ output }: CommandContext, topic: DescribeTopicReply): void {
  output.line("Topics:");
  output.line(`  ${topic.name} (${counted(topic.partitions.length, "partition")})`);
  for (const { partition, leader, replicas, isr } of topic.partitions) {
    output.line(`    partition=${partition} leader=${leader} replicas=[${replicas.join(" ")}] isr=[${isr.join(" ")}]`);
  }
  output.line("Offsets:");
  for (const { partition, start, end, highWatermark, lastStable, bytes, offline, corruption } of topic.partitions) {
    const state = (lastStable === undefined ? "" : ` last-stable=${lastStable}`) +
      (offline === undefined ? "" : ` offline=${JSON.stringify(offline)}`) +
      (corruption === undefined ? "" : ` corruption=${JSON.stringify(corruption)}`);
    output.line(
      `    partition=${partition} start=${start} end=${end} high-watermark=${highWatermark} bytes=${bytes}${state}`,
    );
  }
  const settings = Object.entries(topic.config).sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
  if (settings.length === 0) return;
  output.line("Settings:");
  for (const [key, value] of settings) output.line(`    ${key}=${value}`);
}

function readConfig(pairs: readonly string[]): Record<string, string | null> | null {
  const config = new Map<string, string | null>();
  for (const pair of pairs) {
    const parts = splitPair(pair);
    if (parts === null) return null;
    config.set(parts[0], parts[1] === "" ? null : parts[1]);
  }
  return Object.fromEntries(config);
}

function requireValues(config: Readonly<Record<string, string | null>>): Record<string, string> {
  const texts = new Map<string, string>();
  for (const [key, value] of Object.entries(config)) {
    if (value === null) throw new SentinelError("invalid_config", `${key} has no value`);
    texts.set(key, value);
  }
  return Object.fromEntries(texts);
}
