import { z } from "zod";
import { formatAddress } from "../base/address.ts";
import type { NodeId } from "../base/ids.ts";
import { settingsWith } from "../base/settings.ts";
import { recoverUnsafely, type RecoveryPlan } from "../broker/unsafe_recovery.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { METADATA_TOPIC } from "../cluster/partition_store.ts";
import { INTERNAL_TOPICS } from "../metadata/internal_topics.ts";
import { REPLICAS_DEFAULT } from "../metadata/replication_factor.ts";
import type { Cancel } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";
import type { ClusterStatusReply } from "../protocols/native/wire/cluster_messages.ts";
import type { MetadataReply, TopicMetadata } from "../protocols/native/wire/replies.ts";
import { clientFlags } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  EXIT_DONE,
  EXIT_FAILED,
  fail,
  readFlags,
  refuse,
} from "./command.ts";
import { flag, text, trueOrFalse } from "./flags.ts";
import { LineSplitter } from "./input.ts";
import { type Output, writeTable } from "./output.ts";

const clusterFlags = () =>
  z.object({
    ...clientFlags,
    dryRun: flag(trueOrFalse().default(false), { help: "balance: only show what would move" }),
    data: flag(text().min(1).default("./data"), {
      valueName: "DIR",
      help: "recover: the directory of the stopped node",
    }),
    unsafe: flag(trueOrFalse().default(false), { help: "recover: do it, although acknowledged records may be lost" }),
  });

type ClusterFlags = z.output<ReturnType<typeof clusterFlags>>;

const NOTES = `
  sentinel cluster status             the nodes, and the partitions whose replicas are not all there
  sentinel cluster remove 3           moves the replicas of node 3 to others, then takes it out; it may be down
  sentinel cluster remove 4 5         several: name all that are gone for good, or moves wait for them
  sentinel cluster balance            spreads the partitions evenly, after nodes were added
  sentinel cluster recover            on a stopped node, when all others are gone for good: what would be lost
  sentinel cluster recover -unsafe    the same, and then the node goes on alone
  sentinel cluster recover 4 5        only for the partitions whose other replicas were on nodes 4 and 5

status: exit code 1 while some partition would stop if one more of its nodes did.
remove and balance wait until it is done. The cluster goes on with it after Ctrl-C.`;

const LOOK_MS = 250;

interface Action {
  readonly takesNodes: boolean;
  readonly failure: string;
  readonly run: (context: CommandContext, flags: ClusterFlags, nodes: readonly NodeId[]) => Promise<number>;
}

const ACTIONS = new Map<string, Action>([
  ["status", { takesNodes: false, failure: "Failed to ask for the status", run: status }],
  ["remove", { takesNodes: true, failure: "Failed to remove the node", run: remove }],
  ["balance", { takesNodes: false, failure: "Failed to balance", run: balance }],
  ["recover", { takesNodes: true, failure: "Failed to recover", run: recoverCluster }],
]);

export const clusterCommand: Command = { name: "cluster", summary: "Show nodes, remove one, spread partitions", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "cluster", clusterFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const [name = "status", ...nodes] = read.positionals;
  const action = ACTIONS.get(name);
  if (action === undefined) return await refuse(context, `Error: unknown action ${name}`);
  if (read.values.dryRun && name !== "balance") return await refuse(context, `Error: ${name} has no -dry-run`);
  if (nodes.length > 0 && !action.takesNodes) return await refuse(context, `Error: unexpected argument ${nodes[0]}`);
  const wrong = nodes.find((node) => !/^\d{1,10}$/.test(node));
  if (wrong !== undefined) {
    return await refuse(context, `Error: ${wrong} is no node's id; sentinel cluster status has them`);
  }
  try {
    const code = await action.run(context, read.values, nodes.map(Number));
    await context.output.flush();
    return code;
  } catch (thrown) {
    return await fail(context, action.failure, thrown);
  }
}

async function status(context: CommandContext, flags: ClusterFlags): Promise<number> {
  return await withClient(context, flags, (client) => showStatus(context.output, client)) ? EXIT_DONE : EXIT_FAILED;
}

async function remove(context: CommandContext, flags: ClusterFlags, leaving: readonly NodeId[]): Promise<number> {
  if (leaving.length === 0) return await refuse(context, "Error: say which node, as in: sentinel cluster remove 3");
  const stays = ({ id }: { readonly id: NodeId }): boolean => !leaving.includes(id);
  // The first is the one that answers. If it leaves, it ends before it could say that it is done.
  const { brokers } = await withClient(context, flags, (client) => client.metadata([]));
  const at = brokers.findIndex(stays);
  await withClient(context, at > 0 ? { ...flags, broker: formatAddress(brokers[at]!) } : flags, async (client) => {
    for (const node of leaving) {
      await client.placement.removeNode(node);
      await context.output.lineNow(`Node ${node} leaves: its replicas go to other nodes`);
    }
    await follow(context, client, ({ nodes }) => nodes.every(stays));
  });
  for (const node of leaving) context.output.line(`Node ${node} is removed`);
  return EXIT_DONE;
}

function balance(context: CommandContext, flags: ClusterFlags): Promise<number> {
  return withClient(context, flags, async (client) => {
    const moves = await client.placement.balance(flags.dryRun);
    showMoves(context.output, flags.dryRun ? "These partitions would move" : "These partitions move", moves);
    if (!flags.dryRun) await follow(context, client, (status) => status.moves.length === 0);
    if (!flags.dryRun || moves.length === 0) context.output.line("The partitions are spread evenly");
    return EXIT_DONE;
  });
}

/** Says how many partitions are on their way whenever that changes, until `isDone`. */
async function follow(
  { output, platform }: CommandContext,
  client: NativeClient,
  isDone: (status: ClusterStatusReply) => boolean,
): Promise<void> {
  let told = "";
  for (let status = await client.placement.status(); !isDone(status); status = await client.placement.status()) {
    const down = status.nodes.filter(({ downMs, isLeaving }) => downMs !== null && !isLeaving).map(({ id }) => id);
    const line = `Partitions on their way: ${status.moves.length}${
      down.length > 0 ? `; nodes down: ${down.join(", ")}` : ""
    }`;
    if (line !== told && status.moves.length + down.length > 0) await output.lineNow(told = line);
    await new Promise<void>((resolve) => void platform.clock.after(LOOK_MS, resolve));
  }
}

async function withClient<Result>(
  context: CommandContext,
  flags: ClusterFlags,
  use: (client: NativeClient) => Promise<Result>,
): Promise<Result> {
  const client = await connectTo(context, flags);
  try {
    return await use(client);
  } finally {
    client.close();
  }
}

/** What `sentinel cluster status` shows. */

/** The others are counted. */
const ROWS_MAX = 20;

/** Says whether each partition bears the stop of one more node, as far as it can with its replicas. */
async function showStatus(output: Output, client: NativeClient): Promise<boolean> {
  const status = await client.placement.status();
  const metadata = await client.metadata();
  const topics = [...(await client.metadata([...INTERNAL_TOPICS])).topics, ...metadata.topics];
  showNodes(output, metadata, status);
  const isSafe = showLacking(output, topics, status);
  showList(
    output,
    "Replicas that do not count now",
    ["TOPIC", "PARTITION", "NODE", "WHY"],
    status.troubles.map(({ topic, partition, node, detail }) => [topic, partition, node, detail]),
  );
  showMoves(output, "Partitions on their way", status.moves);
  if (status.nodes.length >= REPLICAS_DEFAULT) {
    const few = topics.map(({ name, partitions }) =>
      [name, Math.min(...partitions.map(({ replicas }) => replicas.length))] as const
    )
      .filter(([, replicas]) => replicas < REPLICAS_DEFAULT);
    showList(output, "Topics with too few replicas to bear any stop", ["TOPIC", "REPLICAS"], few);
  }
  return isSafe && metadata.controller >= 0 && status.troubles.every(({ topic }) => topic !== METADATA_TOPIC);
}

function showMoves(output: Output, title: string, moves: ClusterStatusReply["moves"]): void {
  const rows = moves.map(({ topic, partition, before, nodes }) => [topic, partition, before.join(), nodes.join()]);
  showList(output, title, ["TOPIC", "PARTITION", "FROM", "TO"], rows);
}

function showNodes(
  output: Output,
  { clusterId, controller, brokers, down }: MetadataReply,
  { nodes, viewAgeMs }: ClusterStatusReply,
): void {
  const without = `no controller for ${formatAge(viewAgeMs)}: nothing can be changed, and this is what was known then`;
  output.line(`Cluster ${clusterId}, ${controller < 0 || viewAgeMs > 0 ? without : `controller ${controller}`}`);
  const rows = [...brokers, ...down].sort((one, other) => one.id - other.id).map(({ id, http, ...address }) => {
    const { downMs, isLeaving } = nodes.find((node) => node.id === id) ?? {};
    const state = down.some((node) => node.id === id) ? `down for ${formatAge(downMs ?? 0)}` : "up";
    return [String(id), formatAddress(address), http ?? "-", isLeaving === true ? `${state}, leaving` : state];
  });
  writeTable(output, [["NODE", "ADDRESS", "HTTP", "STATE"], ...rows]);
}

function showLacking(
  output: Output,
  topics: readonly TopicMetadata[],
  { troubles, moves }: ClusterStatusReply,
): boolean {
  const troubled = new Set(troubles.map(({ topic, partition, node }) => `${topic} ${partition} ${node}`));
  const before = new Map(moves.map(({ topic, partition, before }) => [`${topic} ${partition}`, before]));
  const partitions = topics.flatMap(({ name: topic, partitions }) =>
    partitions.map(({ partition, leader, replicas, isr }) => {
      const missing = replicas.filter((node) => !isr.includes(node) || troubled.has(`${topic} ${partition} ${node}`));
      return { topic, partition, leader, replicas, missing, voters: before.get(`${topic} ${partition}`) ?? replicas };
    })
  );
  const lacking = partitions.filter(({ leader, missing }) => leader < 0 || missing.length > 0);
  if (lacking.length === 0) output.line(`All replicas of ${partitions.length} partitions are there`);
  showList(
    output,
    `${lacking.length} of ${partitions.length} partitions lack replicas`,
    ["TOPIC", "PARTITION", "LEADER", "REPLICAS", "MISSING"],
    lacking.map((
      { topic, partition, leader, replicas, missing },
    ) => [topic, partition, leader < 0 ? "none" : leader, replicas.join(), missing.join() || "-"]),
  );
  // A majority must stay.
  return lacking.every(({ leader, voters, missing }) =>
    leader >= 0 && voters.filter((node) => !missing.includes(node)).length - 1 > voters.length / 2
  );
}

/** Nothing of an empty one. */
function showList(
  output: Output,
  title: string,
  head: readonly string[],
  rows: readonly (readonly (string | number)[])[],
): void {
  if (rows.length === 0) return;
  output.line(`${title}:`);
  writeTable(output, [head, ...rows.slice(0, ROWS_MAX).map((row) => row.map(String))]);
  if (rows.length > ROWS_MAX) output.line(`and ${rows.length - ROWS_MAX} more`);
}

function formatAge(ageMs: number): string {
  const [seconds, minutes] = [Math.floor(ageMs / 1_000), Math.floor(ageMs / 60_000)];
  return seconds < 120 ? `${seconds} s` : minutes < 120 ? `${minutes} min` : `${Math.floor(minutes / 60)} h`;
}

/** The dialogue of `sentinel cluster recover`. */

const NOTHING_KEPT = {
  no_replica: "all: this node has no replica, and it begins empty",
  damaged: "all: the replica here is damaged, and stays offline",
} as const;

/** Returns the exit code. Fails as `recoverUnsafely` does. */
async function recoverCluster(
  { platform, terminal, output }: CommandContext,
  { data, unsafe }: { readonly data: string; readonly unsafe: boolean },
  lost: readonly NodeId[],
): Promise<number> {
  let letEnd: Cancel = () => {};
  // No socket is open here, and a process ends while it waits for a timer alone.
  const keepAlive = (): void => void (letEnd = platform.clock.after(0, keepAlive));
  const confirm = async (plan: RecoveryPlan): Promise<boolean> => {
    showPlan(output, plan);
    if (!unsafe) return false;
    await output.lineNow(`To go on, type the cluster's id (${plan.clusterId}):`);
    if (await readLine(terminal) !== plan.clusterId) return false;
    keepAlive();
    return true;
  };
  let done: RecoveryPlan | null;
  try {
    done = await recoverUnsafely(platform, settingsWith({ data }), { lost, confirm });
  } finally {
    letEnd();
  }
  await output.flush();
  if (done === null) {
    await output.error(`Nothing was changed: ${unsafe ? "that is not the cluster's id" : "-unsafe does it"}`);
    return EXIT_FAILED;
  }
  const next = done.isLast
    ? "Then start empty nodes: the topics get their replicas back"
    : `Do the same on the other nodes, then: sentinel cluster remove ${done.lost.join(" ")}`;
  await output.lineNow(`Done. Start node ${done.node} as before. ${next}`);
  return EXIT_DONE;
}

function showPlan(output: Output, { clusterId, node, lost, isListWhole, partitions }: RecoveryPlan): void {
  output.line(`Node ${node} of cluster ${clusterId} would go on without these nodes: ${lost.join(", ") || "none"}`);
  output.line("What they have acknowledged without it is lost. Their directories must never be started again.");
  const rows = partitions.toSorted((one, other) => Number(one.topic > other.topic) - Number(one.topic < other.topic))
    .map((
      { topic, partition, kept },
    ) => [topic, String(partition), typeof kept === "number" ? `from offset ${kept} on` : NOTHING_KEPT[kept]]);
  writeTable(output, [["TOPIC", "PARTITION", "MAY BE LOST"], ...rows]);
  if (!isListWhole) output.line("The newest topics may be missing here: the node does not know what was decided last.");
}

async function readLine(terminal: Terminal): Promise<string | undefined> {
  const lines = new LineSplitter();
  for await (const chunk of terminal.stdin()) {
    const [line] = lines.push(chunk);
    if (line !== undefined) return decodeUtf8(line)?.trim();
  }
  return decodeUtf8(lines.end() ?? new Uint8Array())?.trim();
}
