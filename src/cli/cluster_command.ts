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
import { clientFlags, CONNECTION, withBroker } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  EXIT_DONE,
  EXIT_FAILED,
  fail,
  readFlags,
  type Subcommands,
  usageError,
} from "./command.ts";
import { flag, text, trueOrFalse } from "./flags.ts";
import { LineSplitter } from "./input.ts";
import { type Output, writeTable } from "./output.ts";

const clusterFlags = () =>
  z.object({
    ...clientFlags,
    dryRun: flag(trueOrFalse().default(false), { help: "(balance) Print the reassignments without starting them" }),
    data: flag(text().min(1).default("./data"), {
      valueName: "DIR",
      help: "(recover) Data directory of the stopped node",
    }),
    unsafe: flag(trueOrFalse().default(false), {
      help: "(recover) Perform the recovery even though acknowledged records may be lost",
    }),
  });

type ClusterFlags = z.output<ReturnType<typeof clusterFlags>>;

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof clusterFlags>>> = {
  flags: {
    "": CONNECTION,
    status: CONNECTION,
    remove: CONNECTION,
    balance: [...CONNECTION, "dryRun"],
    recover: ["data", "unsafe"],
  },
};

const HELP = `Inspect and manage a cluster.

"status" exits with code 1 if a partition has no leader, or is under-replicated and would lose its
quorum if one more node failed.

"remove" and "balance" wait for their reassignments, which continue if you press Ctrl-C. A node can
be removed while it is down. If several nodes are permanently lost, remove them in one command;
otherwise the reassignments wait for the remaining ones.

"recover" runs on a stopped node after a permanent loss of quorum. It only reports what could be
lost unless you add --unsafe. With node IDs, it recovers only the partitions whose other replicas
were on those nodes.

Usage:
  sentinel cluster [command] [flags]

Commands:
  status              Show the nodes and under-replicated partitions (default)
  remove NODE...      Reassign the replicas of these nodes, then remove the nodes
  balance             Spread partitions evenly, for example after adding nodes
  recover [NODE...]   Force a stopped node to continue without the lost nodes

Examples:
  sentinel cluster remove 4 5
  sentinel cluster balance --dry-run
  sentinel cluster recover --data ./data --unsafe`;

const POLL_INTERVAL_MS = 250;

/** Maximum rows per table in `cluster status`. Further rows are only counted. */
const ROWS_MAX = 20;

const NOTHING_KEPT = {
  no_replica: "all: this node has no replica, so the partition starts empty",
  corrupt: "all: the local replica is corrupt and stays offline",
} as const;

interface Action {
  readonly takesNodes: boolean;
  readonly failure: string;
  readonly run: (context: CommandContext, flags: ClusterFlags, nodes: readonly NodeId[]) => Promise<number>;
}

const ACTIONS = new Map<string, Action>([
  ["status", { takesNodes: false, failure: "Failed to get the cluster status", run: status }],
  ["remove", { takesNodes: true, failure: "Failed to remove the node", run: remove }],
  ["balance", { takesNodes: false, failure: "Failed to balance", run: balance }],
  ["recover", { takesNodes: true, failure: "Failed to recover", run: recoverCluster }],
]);

export const clusterCommand: Command = { name: "cluster", summary: "Inspect and manage a cluster", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "cluster", clusterFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const [name = "status", ...nodes] = read.positionals;
  const action = ACTIONS.get(name);
  if (action === undefined) return await usageError(context, `Error: unknown command "cluster ${name}"`);
  // `readFlags` rejects the flag, but SENTINEL_DRY_RUN must not be ignored either.
  if (read.values.dryRun && name !== "balance") {
    return await usageError(context, `Error: cluster ${name} does not support --dry-run`);
  }
  if (nodes.length > 0 && !action.takesNodes) {
    return await usageError(context, `Error: unexpected argument ${nodes[0]}`);
  }
  const wrong = nodes.find((node) => !/^\d{1,10}$/.test(node));
  if (wrong !== undefined) {
    return await usageError(
      context,
      `Error: invalid node ID ${wrong}. Run "sentinel cluster status" to list the nodes`,
    );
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
  if (leaving.length === 0) {
    return await usageError(context, "Error: cluster remove requires a node ID, as in: sentinel cluster remove 3");
  }
  const stays = ({ id }: { readonly id: NodeId }): boolean => !leaving.includes(id);
  // The first broker listed is the one we are connected to. If it is being removed, switch to a remaining node, because
  // it shuts down before it can report completion.
  const { brokers } = await withClient(context, flags, (client) => client.metadata([]));
  const at = brokers.findIndex(stays);
  await withClient(context, at > 0 ? withBroker(flags, brokers[at]!) : flags, async (client) => {
    for (const node of leaving) {
      await client.placement.removeNode(node);
      await context.output.lineNow(`Removing node ${node}: reassigning its replicas to other nodes`);
    }
    await waitForStatus(context, client, ({ nodes }) => nodes.every(stays));
  });
  for (const node of leaving) context.output.line(`Removed node ${node}`);
  return EXIT_DONE;
}

function balance(context: CommandContext, flags: ClusterFlags): Promise<number> {
  return withClient(context, flags, async (client) => {
    const moves = await client.placement.balance(flags.dryRun);
    showMoves(context.output, flags.dryRun ? "Planned reassignments" : "Started reassignments", moves);
    if (!flags.dryRun) await waitForStatus(context, client, (status) => status.moves.length === 0);
    if (!flags.dryRun || moves.length === 0) context.output.line("Partitions are balanced");
    return EXIT_DONE;
  });
}

/** Polls the cluster status until `isDone`, and prints the number of ongoing reassignments whenever it changes. */
async function waitForStatus(
  { output, platform }: CommandContext,
  client: NativeClient,
  isDone: (status: ClusterStatusReply) => boolean,
): Promise<void> {
  let lastLine = "";
  for (let status = await client.placement.status(); !isDone(status); status = await client.placement.status()) {
    const down = status.nodes.filter(({ downMs, isLeaving }) => downMs !== null && !isLeaving).map(({ id }) => id);
    const line = `Reassignments in progress: ${status.moves.length}${
      down.length > 0 ? `; nodes down: ${down.join(", ")}` : ""
    }`;
    if (line !== lastLine && status.moves.length + down.length > 0) await output.lineNow(lastLine = line);
    await new Promise<void>((resolve) => void platform.clock.after(POLL_INTERVAL_MS, resolve));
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

/** Prints `cluster status`. Returns false if the cluster is degraded so that one more node failure causes an outage. */
async function showStatus(output: Output, client: NativeClient): Promise<boolean> {
  const status = await client.placement.status();
  const metadata = await client.metadata();
  const topics = [...(await client.metadata([...INTERNAL_TOPICS])).topics, ...metadata.topics];
  showNodes(output, metadata, status);
  const isSafe = showUnderReplicated(output, topics, status);
  showList(
    output,
    "Replicas with problems",
    ["TOPIC", "PARTITION", "NODE", "REASON"],
    status.problems.map(({ topic, partition, node, detail }) => [topic, partition, node, detail]),
  );
  showMoves(output, "Reassignments in progress", status.moves);
  if (status.nodes.length >= REPLICAS_DEFAULT) {
    const few = topics.map(({ name, partitions }) =>
      [name, Math.min(...partitions.map(({ replicas }) => replicas.length))] as const
    )
      .filter(([, replicas]) => replicas < REPLICAS_DEFAULT);
    showList(output, "Topics with too few replicas to tolerate a node failure", ["TOPIC", "REPLICAS"], few);
  }
  return isSafe && metadata.controller >= 0 && status.problems.every(({ topic }) => topic !== METADATA_TOPIC);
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
  const without = `no controller for ${formatAge(viewAgeMs)}: metadata cannot be changed and this status may be stale`;
  output.line(`Cluster ${clusterId}, ${controller < 0 || viewAgeMs > 0 ? without : `controller ${controller}`}`);
  const rows = [...brokers, ...down].sort((left, right) => left.id - right.id).map(({ id, http, ...address }) => {
    const { downMs, isLeaving } = nodes.find((node) => node.id === id) ?? {};
    const state = down.some((node) => node.id === id) ? `down for ${formatAge(downMs ?? 0)}` : "up";
    return [String(id), formatAddress(address), http ?? "-", isLeaving === true ? `${state}, leaving` : state];
  });
  writeTable(output, [["NODE", "ADDRESS", "HTTP", "STATE"], ...rows]);
}

function showUnderReplicated(
  output: Output,
  topics: readonly TopicMetadata[],
  { problems, moves }: ClusterStatusReply,
): boolean {
  const withProblems = new Set(problems.map(({ topic, partition, node }) => `${topic} ${partition} ${node}`));
  const before = new Map(moves.map(({ topic, partition, before }) => [`${topic} ${partition}`, before]));
  const partitions = topics.flatMap(({ name: topic, partitions }) =>
    partitions.map(({ partition, leader, replicas, isr }) => {
      const missing = replicas.filter((node) =>
        !isr.includes(node) || withProblems.has(`${topic} ${partition} ${node}`)
      );
      return { topic, partition, leader, replicas, missing, voters: before.get(`${topic} ${partition}`) ?? replicas };
    })
  );
  const underReplicated = partitions.filter(({ leader, missing }) => leader < 0 || missing.length > 0);
  if (underReplicated.length === 0) output.line(`All ${partitions.length} partitions are fully replicated`);
  showList(
    output,
    `${underReplicated.length} of ${partitions.length} partitions are under-replicated`,
    ["TOPIC", "PARTITION", "LEADER", "REPLICAS", "MISSING"],
    underReplicated.map((
      { topic, partition, leader, replicas, missing },
    ) => [topic, partition, leader < 0 ? "none" : leader, replicas.join(), missing.join() || "-"]),
  );
  // A majority of the voters must remain after one more failure.
  return underReplicated.every(({ leader, voters, missing }) =>
    leader >= 0 && voters.filter((node) => !missing.includes(node)).length - 1 > voters.length / 2
  );
}

/** Prints a titled table, or nothing if there are no rows. */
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

/** Runs the interactive `cluster recover` and returns the exit code. Throws the errors of `recoverUnsafely`. */
async function recoverCluster(
  { platform, terminal, output }: CommandContext,
  { data, unsafe }: { readonly data: string; readonly unsafe: boolean },
  lost: readonly NodeId[],
): Promise<number> {
  let cancelKeepAlive: Cancel = () => {};
  // No socket is open here, and pending timers do not keep the process alive, so keep the event loop busy.
  const keepAlive = (): void => void (cancelKeepAlive = platform.clock.after(0, keepAlive));
  const confirm = async (plan: RecoveryPlan): Promise<boolean> => {
    showPlan(output, plan);
    if (!unsafe) return false;
    await output.lineNow(`To continue, type the cluster ID (${plan.clusterId}):`);
    if (await readLine(terminal) !== plan.clusterId) return false;
    keepAlive();
    return true;
  };
  let done: RecoveryPlan | null;
  try {
    done = await recoverUnsafely(platform, settingsWith({ data }), { lost, confirm });
  } finally {
    cancelKeepAlive();
  }
  await output.flush();
  if (done === null) {
    const reason = unsafe ? "the cluster ID does not match" : "add --unsafe to perform the recovery";
    await output.error(`Nothing was changed: ${reason}`);
    return EXIT_FAILED;
  }
  const next = done.isLast
    ? "Then start empty nodes to restore the replication factor of the topics"
    : `Repeat this on the other surviving nodes, then run: sentinel cluster remove ${done.lost.join(" ")}`;
  await output.lineNow(`Recovery complete. Start node ${done.node} as before. ${next}`);
  return EXIT_DONE;
}

function showPlan(output: Output, { clusterId, node, lost, isListComplete, partitions }: RecoveryPlan): void {
  output.line(`Node ${node} of cluster ${clusterId} would continue without these nodes: ${lost.join(", ") || "none"}`);
  output.line("Records that only those nodes stored are lost. Never start a node from their data directories again.");
  const rows = partitions.toSorted((left, right) => Number(left.topic > right.topic) - Number(left.topic < right.topic))
    .map((
      { topic, partition, kept },
    ) => [topic, String(partition), typeof kept === "number" ? `from offset ${kept}` : NOTHING_KEPT[kept]]);
  writeTable(output, [["TOPIC", "PARTITION", "MAY BE LOST"], ...rows]);
  if (!isListComplete) output.line("Recently created topics may be missing: this node's metadata may be stale.");
}

async function readLine(terminal: Terminal): Promise<string | undefined> {
  const lines = new LineSplitter();
  for await (const chunk of terminal.stdin()) {
    const [line] = lines.push(chunk);
    if (line !== undefined) return decodeUtf8(line)?.trim();
  }
  return decodeUtf8(lines.end() ?? new Uint8Array())?.trim();
}
