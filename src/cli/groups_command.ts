import { SentinelError } from "../base/errors.ts";
import type { Offset, PartitionId } from "../base/ids.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import type { DescribeGroupReply, DescribeQueueReply } from "../protocols/native/wire/group_messages.ts";
import { z } from "zod";
import { clientFlags, CONNECTION, partitionNumber } from "./client_flags.ts";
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
import { changeDeadLetters, listDeadLetters } from "./dead_letters.ts";
import { flag, text, trueOrFalse } from "./flags.ts";
import { isoTime, writeTable } from "./output.ts";
import { parseStart, resolveStart, type Start } from "../client/native/start_offset.ts";

const groupsFlags = () =>
  z.object({
    ...clientFlags,
    topic: flag(text().optional(), {
      valueName: "TOPIC",
      environment: "SENTINEL_GROUP_TOPIC",
      help: "(reset) Topic whose offsets to reset; (dead-letters, redrive, purge) Only this topic",
    }),
    partition: flag(partitionNumber.optional(), {
      valueName: "N",
      environment: "SENTINEL_GROUP_PARTITION",
      help: "(reset) Reset only this partition",
    }),
    to: flag(text().optional(), {
      valueName: "WHERE",
      help: "(reset) New offset: a number, earliest, latest, or @MS for the first record at or after a Unix time in ms",
    }),
    create: flag(trueOrFalse().default(false), {
      environment: "SENTINEL_GROUP_CREATE",
      help: "(reset) Create the group if it does not exist",
    }),
    dryRun: flag(trueOrFalse().default(false), { help: "(reset) Print the new offsets without committing them" }),
  });

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof groupsFlags>>> = {
  flags: {
    "": CONNECTION,
    list: CONNECTION,
    describe: CONNECTION,
    reset: [...CONNECTION, "topic", "partition", "to", "create", "dryRun"],
    delete: CONNECTION,
    "dead-letters": [...CONNECTION, "topic"],
    redrive: [...CONNECTION, "topic"],
    purge: [...CONNECTION, "topic"],
    pause: CONNECTION,
    resume: CONNECTION,
  },
};

const HELP = `Manage consumer groups and queues.

Usage:
  sentinel groups [command] [flags]

Commands:
  list                 List consumer groups (default)
  describe GROUP       Show committed offsets, lag and members, and the depth of a queue
  reset GROUP          Reset the committed offsets of a group that has no active members
  delete GROUP         Delete a group, its committed offsets and its queue settings
  dead-letters GROUP   List the jobs that a queue's workers failed to process
  redrive GROUP        Deliver the dead letters to this group again
  purge GROUP          Discard the dead letters
  pause GROUP          Stop delivering the jobs of a queue
  resume GROUP         Resume a paused queue

Examples:
  sentinel groups describe report
  sentinel groups reset report --topic orders --to earliest`;

type GroupsFlags = z.output<ReturnType<typeof groupsFlags>>;

const ACTIONS = ["list", "describe", "reset", "delete", "dead-letters", "redrive", "purge", "pause", "resume"] as const;
type Action = typeof ACTIONS[number];

const FAILURES: Readonly<Record<Action, string>> = {
  list: "Failed to list groups",
  describe: "Failed to describe group",
  reset: "Failed to reset group",
  delete: "Failed to delete group",
  "dead-letters": "Failed to list dead letters",
  redrive: "Failed to redrive dead letters",
  purge: "Failed to purge dead letters",
  pause: "Failed to pause group",
  resume: "Failed to resume group",
};

export const groupsCommand: Command = { name: "groups", summary: "Manage consumer groups", run };

interface Request {
  readonly action: Action;
  readonly group: string;
  readonly values: GroupsFlags;
  /** The target of `reset`, or null for other actions. */
  readonly start: Start | null;
}

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "groups", groupsFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [word = "list", group, ...more] = positionals;
  const action = ACTIONS.find((each) => each === word);
  if (action === undefined) return await usageError(context, `Error: unknown command "groups ${word}"`);
  if (action !== "list" && group === undefined) {
    return await usageError(context, `Error: groups ${action} requires a group`);
  }
  const extra = action === "list" ? group : more[0];
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  let start: Start | null = null;
  if (action === "reset") {
    if (values.topic === undefined) return await usageError(context, "Error: groups reset requires --topic");
    start = values.to === undefined ? null : parseStart(values.to);
    if (start === null) {
      const what = values.to === undefined ? "groups reset requires --to" : `invalid --to ${values.to}`;
      return await usageError(context, `Error: ${what}: expected a number, earliest, latest or @MS`);
    }
  }
  let client: NativeClient;
  try {
    client = await connectTo(context, values);
  } catch (thrown) {
    return await fail(context, FAILURES[action], thrown);
  }
  try {
    await act(context, client, { action, group: group ?? "", values, start });
    await context.output.flush();
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, FAILURES[action], thrown);
  } finally {
    client.close();
  }
}

async function act(context: CommandContext, client: NativeClient, request: Request): Promise<void> {
  const { output } = context;
  const { action, group } = request;
  switch (action) {
    case "list":
      output.line("Groups:");
      for (const each of await client.groups.list()) {
        output.line(`  ${each.group} (${each.state}${protocolOf(each)})`);
      }
      return;
    case "describe":
      return await describe(context, client, group);
    case "reset":
      return await reset(context, client, request);
    case "delete":
      await client.groups.delete(group);
      output.line(`✓ Deleted group ${group}`);
      return;
    case "dead-letters":
      return await listDeadLetters(output, client, group, request.values.topic);
    case "redrive":
    case "purge":
      return await changeDeadLetters(output, client, action, group, request.values.topic);
    case "pause":
    case "resume":
      await client.groups.setPaused(group, action === "pause");
      output.line(`✓ ${action === "pause" ? "Paused" : "Resumed"} group ${group}`);
      return;
  }
}

/** Names the group protocol, and the kind of member unless it is a consumer. A group that never had members has neither. */
function protocolOf({ type, protocolType }: { type: string; protocolType: string }): string {
  if (protocolType === "") return "";
  return `, ${type} protocol${protocolType === "consumer" || protocolType === type ? "" : `, ${protocolType}`}`;
}

/** Prints the offsets, lag and owner of each partition, like `kafka-consumer-groups --describe`. */
async function describe({ output }: CommandContext, client: NativeClient, group: string): Promise<void> {
  const description = await client.groups.describe(group);
  const { type, state, generation, protocol, members } = description;
  const epoch = `${type === "classic" ? "generation" : "epoch"} ${generation}`;
  output.line(`Group ${group} (${state}${protocolOf(description)}, ${epoch}${protocol === "" ? "" : `, ${protocol}`})`);
  const rows = [[
    "TOPIC",
    "PARTITION",
    "CURRENT-OFFSET",
    "LOG-END-OFFSET",
    "LAG",
    "LAST-PROGRESS",
    "CONSUMER-ID",
    "HOST",
    "CLIENT-ID",
  ]];
  const committed = await client.groups.committed(group);
  const owners = ownersOf(description);
  const named = new Map([...committed, ...owners.values()].map((each) => [nameOf(each), each]));
  for (const [name, { topic, partition }] of [...named].sort(([, left], [, right]) => compare(left, right))) {
    const { offset, advancedMs } = committed.find((each) => nameOf(each) === name) ?? {};
    const end = await endOf(client, topic, partition);
    const lag = offset === undefined || end === null ? null : Math.max(0, end - offset);
    const owner = owners.get(name)?.member;
    rows.push([
      topic,
      String(partition),
      String(offset ?? "-"),
      String(end ?? "-"),
      String(lag ?? "-"),
      advancedMs === undefined ? "-" : isoTime(advancedMs),
      ...(owner === undefined ? ["-", "-", "-"] : [owner.memberId, owner.clientHost, owner.clientId]),
    ]);
  }
  for (const member of members.filter(({ partitions }) => partitions.length === 0)) {
    rows.push(["-", "-", "-", "-", "-", "-", member.memberId, member.clientHost, member.clientId]);
  }
  writeTable(output, rows);
  const queue = description.isQueue ? await client.groups.describeQueue(group) : null;
  if (queue !== null) writeQueue(output, queue);
  if (description.leases.length > 0) writeLeases(output, description);
}

function writeQueue(output: CommandContext["output"], queue: NonNullable<DescribeQueueReply["queue"]>): void {
  const { settings, push, owner, paused, problem, topics } = queue;
  const facts = settings === null ? ["no settings"] : [
    `ordering ${settings.ordering}`,
    `visibility timeout ${settings.visibilityTimeoutMs} ms`,
    `${settings.maxAttempts ?? "unlimited"} attempts`,
  ];
  output.line("");
  output.line(
    `Queue (${[...paused ? ["paused"] : [], ...facts, ...owner === null ? [] : [`owner ${owner}`]].join(", ")})`,
  );
  if (push !== undefined) {
    const { url, batchSize, concurrency, ratePerSecond, timeoutMs } = push;
    const rate = ratePerSecond === null ? "no rate limit" : `${ratePerSecond} requests/s`;
    output.line(
      `Push to ${url} (batch size ${batchSize}, concurrency ${concurrency}, ${rate}, timeout ${timeoutMs} ms)`,
    );
  }
  const rows = topics.map(({ topic, ready, inFlight, delayed, dead, expired, oldestReadyMs }) => [
    topic,
    ...[ready, inFlight, delayed, dead, expired].map(String),
    ready === 0 || oldestReadyMs === null ? "-" : `${Math.round(oldestReadyMs / 1_000)}s`,
  ]);
  writeTable(output, [["TOPIC", "READY", "IN-FLIGHT", "DELAYED", "DEAD", "EXPIRED", "OLDEST-READY"], ...rows]);
  if (problem !== null) output.line(`Problem: ${problem}`);
}

/** Prints the leases of HTTP workers that are active or were never acknowledged. */
function writeLeases(output: CommandContext["output"], { leases }: DescribeGroupReply): void {
  output.line("");
  const rows = leases.map((lease) => [
    lease.topic,
    String(lease.partition),
    String(lease.generation),
    lease.first === lease.last ? String(lease.first) : `${lease.first}-${lease.last}`,
    String(lease.records),
    String(lease.attempt),
    lease.state,
    isoTime(lease.untilMs),
  ]);
  writeTable(output, [["TOPIC", "PARTITION", "LEASE", "OFFSETS", "RECORDS", "ATTEMPT", "STATE", "UNTIL"], ...rows]);
}

/** Resets the committed offsets of an empty group. An offset outside the log is clamped to the log's range. */
async function reset({ output }: CommandContext, client: NativeClient, request: Request): Promise<void> {
  const { group, values, start } = request;
  const topic = values.topic ?? "";
  const { partitions } = await client.describeTopic(topic);
  const wanted = values.partition === undefined
    ? partitions
    : partitions.filter(({ partition }) => partition === values.partition);
  if (wanted.length === 0) {
    throw new SentinelError("unknown_partition", `Partition ${values.partition} does not exist (topic ${topic})`);
  }
  const listed = (await client.groups.list()).find((each) => each.group === group);
  if (listed === undefined && !values.create) {
    throw new SentinelError("unknown_group", `Group ${group} does not exist. Check its name, or pass --create`);
  }
  if (listed !== undefined && listed.state !== "Empty") {
    throw new SentinelError("group_not_empty", `Group ${group} has active members (${listed.state}). Stop them first`);
  }
  const newOffsets: { topic: string; partition: PartitionId; offset: Offset }[] = [];
  for (const { partition, start: first, highWatermark } of wanted) {
    const requested = await resolveStart(client, topic, partition, start ?? "latest");
    newOffsets.push({ topic, partition, offset: Math.min(Math.max(requested, first), highWatermark) });
  }
  if (!values.dryRun) {
    const { offsets } = await client.groups.commit(group, newOffsets);
    const failed = offsets.find(({ error }) => error !== undefined);
    if (failed !== undefined) {
      throw new SentinelError("invalid_request", `Cannot commit ${topic}-${failed.partition}: ${failed.error}`);
    }
  }
  const rows = newOffsets.map((each) => [group, topic, String(each.partition), String(each.offset)]);
  writeTable(output, [["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], ...rows]);
}

interface Owned {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly member: DescribeGroupReply["members"][number];
}

function ownersOf({ members }: DescribeGroupReply): Map<string, Owned> {
  return new Map(
    members.flatMap((member) =>
      member.partitions.map(({ topic, partition }) =>
        [nameOf({ topic, partition }), { topic, partition, member }] as const
      )
    ),
  );
}

/** Returns the end offset of a partition, or null if the broker responds with an error. */
async function endOf(client: NativeClient, topic: string, partition: PartitionId): Promise<Offset | null> {
  try {
    return (await client.offsets(topic, partition, "latest")).offset;
  } catch (thrown) {
    if (thrown instanceof SentinelError) return null;
    throw thrown;
  }
}

function nameOf({ topic, partition }: { readonly topic: string; readonly partition: PartitionId }): string {
  return `${topic}-${partition}`;
}

function compare(
  left: { readonly topic: string; readonly partition: PartitionId },
  right: { readonly topic: string; readonly partition: PartitionId },
): number {
  if (left.topic !== right.topic) return left.topic < right.topic ? -1 : 1;
  return left.partition - right.partition;
}
