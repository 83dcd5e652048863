import { z } from "zod";
import { formatAddress } from "../base/address.ts";
import { PlatformError, SentinelError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { INTERNAL_TOPICS } from "../metadata/internal_topics.ts";
import type { BalanceReply, ClusterStatusReply } from "../protocols/native/wire/cluster_messages.ts";
import type { MetadataReply, TopicMetadata } from "../protocols/native/wire/replies.ts";
import { clientFlags, CONNECTION, withBroker } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  describeError,
  EXIT_DONE,
  EXIT_FAILED,
  fail,
  readFlags,
  type Subcommands,
  usageError,
} from "./command.ts";
import { recoverCluster } from "./cluster_recover.ts";
import { flag, integer, text, trueOrFalse } from "./flags.ts";
import { type Output, writeTable } from "./output.ts";

const clusterFlags = () =>
  z.object({
    ...clientFlags,
    wait: flag(trueOrFalse().default(false), { help: "(status) Wait until any one node can be stopped safely" }),
    timeoutMs: flag(integer(0, 2 ** 31 - 1).default(300_000), {
      valueName: "MS",
      help: "(status) Maximum time to wait with --wait",
    }),
    allowDowntime: flag(trueOrFalse().default(false), {
      help: "(status) Accept that partitions with fewer than three replicas are unavailable while a node is stopped",
    }),
    json: flag(trueOrFalse().default(false), { help: "(status) Print the status as JSON" }),
    dryRun: flag(trueOrFalse().default(false), { help: "(balance) Print the reassignments without starting them" }),
    throttle: flag(integer(0, Number.MAX_SAFE_INTEGER).optional(), {
      valueName: "N",
      help: "(remove, balance) Bytes per second that each node sends or receives for reassignments; 0 is unlimited",
    }),
    cancel: flag(trueOrFalse().default(false), { help: "(remove) Cancel the removal of these nodes" }),
    data: flag(text().min(1).default("./data"), {
      valueName: "DIR",
      help: "(recover) Data directory of the stopped node",
    }),
    prepare: flag(trueOrFalse().default(false), {
      help: "(recover) Print this node's report for --survivors, and keep it from starting until it is recovered",
    }),
    survivors: flag(text().min(1).optional(), {
      valueName: "FILE",
      help: "(recover) File with the --prepare output of all surviving nodes",
    }),
    unsafe: flag(trueOrFalse().default(false), {
      help: "(recover) Perform the recovery even though acknowledged records may be lost",
    }),
  });

type ClusterFlags = z.output<ReturnType<typeof clusterFlags>>;

const STATUS_FLAGS = [...CONNECTION, "wait", "timeoutMs", "allowDowntime", "json"] as const;

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof clusterFlags>>> = {
  flags: {
    "": STATUS_FLAGS,
    status: STATUS_FLAGS,
    remove: [...CONNECTION, "throttle", "cancel"],
    balance: [...CONNECTION, "dryRun", "throttle"],
    fence: CONNECTION,
    recover: ["data", "prepare", "survivors", "unsafe"],
  },
};

const HELP = `Inspect and manage a cluster.

"status" exits with code 0 only if every partition and the metadata log keep their quorum when any
one node stops. Otherwise it prints the reasons and exits with code 1.

"remove" and "balance" wait for their reassignments, which continue if you press Ctrl-C. A node can
be removed while it is down. If several nodes are permanently lost, remove them in one command;
otherwise the reassignments wait for the remaining ones. "remove --cancel" keeps the nodes; replicas
that have already moved stay where they are.

"recover" runs on a stopped node after a permanent loss of quorum. It only reports what could be
lost unless you add --unsafe. If several nodes survive, run it with --prepare on each, collect the
output in one file, and run it with --survivors on each. With node IDs, it recovers only the
partitions whose other replicas were all on those nodes. Those nodes must first be declared lost
with "fence", which cannot be undone.

Usage:
  sentinel cluster [command] [flags]

Commands:
  status              Show the nodes and under-replicated partitions (default)
  remove NODE...      Reassign the replicas of these nodes, then remove the nodes
  balance             Spread partitions evenly, for example after adding nodes
  fence NODE...       Reject these lost nodes permanently, before "recover NODE..."
  recover [NODE...]   Force a stopped node to continue without the lost nodes

Examples:
  sentinel cluster status --wait
  sentinel cluster remove 4 5
  sentinel cluster remove --cancel 4
  sentinel cluster balance --dry-run
  sentinel cluster recover --data ./data --prepare >> survivors.json
  sentinel cluster recover --data ./data --survivors survivors.json --unsafe`;

const POLL_INTERVAL_MS = 250;
/** How often `remove` and `balance` print the remaining offsets. */
const PROGRESS_INTERVAL_MS = 2_000;
/** Each status request makes every leader send a round of heartbeats. */
const STATUS_INTERVAL_MS = 1_000;

/** Maximum rows per table in `cluster status`. Further rows are only counted. */
const ROWS_MAX = 20;

interface Action {
  readonly takesNodes: boolean;
  readonly failure: string;
  readonly run: (context: CommandContext, flags: ClusterFlags, nodes: readonly NodeId[]) => Promise<number>;
}

const ACTIONS = new Map<string, Action>([
  ["status", { takesNodes: false, failure: "Failed to get the cluster status", run: status }],
  ["remove", { takesNodes: true, failure: "Failed to remove the node", run: remove }],
  ["balance", { takesNodes: false, failure: "Failed to balance", run: balance }],
  ["fence", { takesNodes: true, failure: "Failed to fence the node", run: fence }],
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
  const { output, platform: { clock } } = context;
  const deadlineMs = clock.monotonicMs() + (flags.wait ? flags.timeoutMs : 0);
  for (let lastReason = "";;) {
    let reason: string;
    try {
      const report = await withClient(context, flags, readStatus);
      const { unsafeReasons, downtimeReasons } = report.status;
      // Waiting does not add replicas, so it ends when only the downtime reasons remain.
      if (unsafeReasons.length === 0 || clock.monotonicMs() >= deadlineMs) {
        if (flags.json) output.line(JSON.stringify(statusDocument(report)));
        else showStatus(output, report, flags.allowDowntime);
        return unsafeReasons.length === 0 && (flags.allowDowntime || downtimeReasons.length === 0)
          ? EXIT_DONE
          : EXIT_FAILED;
      }
      reason = unsafeReasons[0]!;
    } catch (thrown) {
      // The node may be restarting.
      const isTransient = thrown instanceof SentinelError
        ? thrown.definition.retryable
        : thrown instanceof PlatformError;
      if (!isTransient || clock.monotonicMs() >= deadlineMs) throw thrown;
      reason = describeError(thrown);
    }
    if (reason !== lastReason) await output.error(`Waiting: ${lastReason = reason}`);
    const allowExit = context.terminal.keepAlive();
    await new Promise<void>((resolve) => void clock.after(STATUS_INTERVAL_MS, resolve));
    allowExit();
  }
}

interface StatusReport {
  readonly status: ClusterStatusReply;
  readonly metadata: MetadataReply;
  /** All topics, including internal ones. */
  readonly topics: readonly TopicMetadata[];
}

async function readStatus(client: NativeClient): Promise<StatusReport> {
  const status = await client.placement.status();
  const metadata = await client.metadata();
  return { status, metadata, topics: [...(await client.metadata([...INTERNAL_TOPICS])).topics, ...metadata.topics] };
}

/** The output of `--json`. Unlike the tables, its lists are complete. */
function statusDocument({ status, metadata, topics }: StatusReport): object {
  const { clusterId, controller, brokers, down } = metadata;
  const nodes = status.nodes.map((node) => ({ ...[...brokers, ...down].find(({ id }) => id === node.id), ...node }));
  const underReplicated = topics.flatMap(({ name: topic, partitions }) =>
    partitions.filter(({ replicas, isr }) => isr.length < replicas.length).map((partition) => ({ topic, ...partition }))
  );
  return { clusterId, controller, ...status, nodes, underReplicated, rackRisks: rackRisks(metadata, topics, status) };
}

async function remove(context: CommandContext, flags: ClusterFlags, leaving: readonly NodeId[]): Promise<number> {
  if (leaving.length === 0) {
    return await usageError(context, "Error: cluster remove requires a node ID, as in: sentinel cluster remove 3");
  }
  if (flags.cancel) return await cancelRemoval(context, flags, leaving);
  const stays = ({ id }: { readonly id: NodeId }): boolean => !leaving.includes(id);
  // The first broker listed is the one we are connected to. If it is being removed, switch to a remaining node, because
  // it shuts down before it can report completion.
  const { brokers } = await withClient(context, flags, (client) => client.metadata([]));
  const at = brokers.findIndex(stays);
  let kept: readonly NodeId[] = [];
  await withClient(context, at > 0 ? withBroker(flags, brokers[at]!) : flags, async (client) => {
    for (const node of leaving) {
      await client.placement.removeNode(node, flags.throttle);
      await context.output.lineNow(`Removing node ${node}: reassigning its replicas to other nodes`);
    }
    await waitForStatus(context, client, ({ nodes }) => nodes.every((node) => stays(node) || !node.isLeaving));
    kept = (await client.placement.status()).nodes.filter((node) => !stays(node)).map(({ id }) => id);
  });
  for (const node of leaving) {
    context.output.line(kept.includes(node) ? `The removal of node ${node} was cancelled` : `Removed node ${node}`);
  }
  return kept.length === 0 ? EXIT_DONE : EXIT_FAILED;
}

function cancelRemoval(context: CommandContext, flags: ClusterFlags, nodes: readonly NodeId[]): Promise<number> {
  return withClient(context, flags, async (client) => {
    for (const node of nodes) {
      await client.placement.cancelRemoval(node);
      context.output.line(`Node ${node} stays in the cluster. Run "sentinel cluster balance" to move replicas back`);
    }
    return EXIT_DONE;
  });
}

async function fence(context: CommandContext, flags: ClusterFlags, nodes: readonly NodeId[]): Promise<number> {
  if (nodes.length === 0) {
    return await usageError(context, "Error: cluster fence requires a node ID, as in: sentinel cluster fence 4 5");
  }
  return await withClient(context, flags, async (client) => {
    for (const node of nodes) {
      await client.placement.fenceNode(node);
      context.output.line(`Fenced node ${node}: its data directory can no longer rejoin the cluster`);
    }
    return EXIT_DONE;
  });
}

function balance(context: CommandContext, flags: ClusterFlags): Promise<number> {
  return withClient(context, flags, async (client) => {
    const moves = await client.placement.balance(flags.dryRun, flags.throttle);
    showMoves(context.output, flags.dryRun ? "Planned reassignments" : "Started reassignments", moves);
    if (!flags.dryRun) await waitForStatus(context, client, (status) => status.moves.length === 0);
    if (!flags.dryRun || moves.length === 0) context.output.line("Partitions are balanced");
    return EXIT_DONE;
  });
}

/** Polls the cluster status until `isDone`, and prints the progress of the reassignments. */
async function waitForStatus(
  { output, platform }: CommandContext,
  client: NativeClient,
  isDone: (status: ClusterStatusReply) => boolean,
): Promise<void> {
  let [lastLine, lastLineMs] = ["", -Infinity];
  let lastReasons: readonly string[] = [];
  for (let status = await client.placement.status(); !isDone(status); status = await client.placement.status()) {
    const down = status.nodes.filter(({ downMs, isLeaving }) => downMs !== null && !isLeaving).map(({ id }) => id);
    const line = `${describeProgress(status)}${down.length > 0 ? `; nodes down: ${down.join(", ")}` : ""}`;
    const isDue = line !== lastLine && platform.clock.monotonicMs() - lastLineMs >= PROGRESS_INTERVAL_MS;
    if (isDue && status.moves.length + down.length > 0) {
      [lastLine, lastLineMs] = [line, platform.clock.monotonicMs()];
      await output.lineNow(line);
    }
    const reasons = status.removals.flatMap(({ node, waitingFor }) =>
      waitingFor.map((each) => `Node ${node}: ${each}`)
    );
    for (const reason of reasons) if (!lastReasons.includes(reason)) await output.lineNow(reason);
    lastReasons = reasons;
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

function showStatus(output: Output, { status, metadata, topics }: StatusReport, allowsDowntime: boolean): void {
  showNodes(output, metadata, status);
  showUnderReplicated(output, topics);
  showList(
    output,
    "Replicas with problems",
    ["TOPIC", "PARTITION", "NODE", "REASON"],
    status.problems.map(({ topic, partition, node, detail }) => [topic, partition, node, detail]),
  );
  showList(
    output,
    describeProgress(status),
    ["TOPIC", "PARTITION", "FROM", "TO", "OFFSETS LEFT"],
    status.moves.map((
      move,
    ) => [move.topic, move.partition, move.before.join(), move.nodes.join(), move.remainingOffsets ?? "?"]),
  );
  showList(
    output,
    "Partitions that lose their quorum if one rack fails",
    ["TOPIC", "PARTITION", "REPLICAS", "RACK"],
    rackRisks(metadata, topics, status).map((
      { topic, partition, replicas, rack },
    ) => [topic, partition, replicas.join(), rack]),
  );
  const removals = status.removals.flatMap(({ node, waitingFor }) => waitingFor.map((reason) => [node, reason]));
  showList(output, "Removals in progress", ["NODE", "WAITING FOR"], removals);
  const { isSafeToStop, unsafeReasons, downtimeReasons } = status;
  if (isSafeToStop) return output.line("Any one node can be stopped safely");
  const isAccepted = allowsDowntime && unsafeReasons.length === 0;
  output.line(isAccepted ? "Any one node can be stopped, with downtime:" : "It is not safe to stop a node:");
  for (const reason of [...unsafeReasons, ...downtimeReasons]) output.line(`  ${reason}`);
  if (!allowsDowntime && downtimeReasons.length > 0) {
    output.line("Use at least three nodes and three replicas, or accept the downtime with --allow-downtime");
  }
}

function describeProgress({ moves, throttle }: ClusterStatusReply): string {
  const known = moves.flatMap(({ remainingOffsets }) => remainingOffsets ?? []);
  const left = `${known.length < moves.length ? "at least " : ""}${known.reduce((sum, each) => sum + each, 0)}`;
  return `Reassignments in progress: ${moves.length}${known.length === 0 ? "" : `, ${left} offsets left to copy`}` +
    (throttle === null ? "" : `, throttled to ${throttle} bytes/s`);
}

/** The partitions that tolerate the loss of a node, but not of a rack. */
function rackRisks({ brokers, down }: MetadataReply, topics: readonly TopicMetadata[], { moves }: ClusterStatusReply) {
  // The replicas of a partition that is being reassigned include those that do not vote yet.
  const before = new Map(moves.map(({ topic, partition, before }) => [`${topic} ${partition}`, before]));
  const racks = new Map([...brokers, ...down].map(({ id, rack }) => [id, rack]));
  return topics.flatMap(({ name: topic, partitions }) =>
    partitions.map(({ partition, replicas }) => ({
      partition,
      replicas: before.get(`${topic} ${partition}`) ?? replicas,
    })).filter(({ replicas }) => replicas.length >= 3).flatMap(({ partition, replicas }) =>
      [...Map.groupBy(replicas, (id) => racks.get(id))].flatMap(([rack, { length }]) =>
        rack !== undefined && 2 * length >= replicas.length ? [{ topic, partition, replicas, rack }] : []
      )
    )
  );
}

function showMoves(output: Output, title: string, moves: BalanceReply["moves"]): void {
  const rows = moves.map(({ topic, partition, before, nodes }) => [topic, partition, before.join(), nodes.join()]);
  showList(output, title, ["TOPIC", "PARTITION", "FROM", "TO"], rows);
}

function showNodes(
  output: Output,
  { clusterId, controller, brokers, down }: MetadataReply,
  { nodes, voters, viewAgeMs }: ClusterStatusReply,
): void {
  const without = `no controller for ${formatAge(viewAgeMs)}: metadata cannot be changed and this status may be stale`;
  output.line(`Cluster ${clusterId}, ${controller < 0 || viewAgeMs > 0 ? without : `controller ${controller}`}`);
  const hasRacks = [...brokers, ...down].some(({ rack }) => rack !== undefined);
  const ifRacks = (cell: string): string[] => hasRacks ? [cell] : [];
  const rows = [...brokers, ...down].sort((left, right) => left.id - right.id).map(({ id, http, rack, ...address }) => {
    const { downMs, isLeaving, clockSkewMs } = nodes.find((node) => node.id === id) ?? {};
    const state = down.some((node) => node.id === id) ? `down for ${formatAge(downMs ?? 0)}` : "up";
    const role = voters.length === 0 ? "-" : voters.includes(id) ? "voter" : "observer";
    const states = isLeaving === true ? [state, "leaving"] : [state];
    if (clockSkewMs !== undefined) {
      states.push(`clock ${formatAge(Math.abs(clockSkewMs))} ${clockSkewMs > 0 ? "ahead" : "behind"}`);
    }
    return [
      String(id),
      formatAddress(address),
      http ?? "-",
      ...ifRacks(rack ?? "-"),
      role,
      states.join(", "),
    ];
  });
  writeTable(output, [["NODE", "ADDRESS", "HTTP", ...ifRacks("RACK"), "METADATA", "STATE"], ...rows]);
}

function showUnderReplicated(output: Output, topics: readonly TopicMetadata[]): void {
  const partitions = topics.flatMap(({ name: topic, partitions }) => partitions.map((each) => ({ topic, ...each })));
  const rows = partitions.flatMap(({ topic, partition, leader, replicas, isr }) => {
    const missing = replicas.filter((node) => !isr.includes(node));
    return missing.length === 0
      ? []
      : [[topic, partition, leader < 0 ? "none" : leader, replicas.join(), missing.join()]];
  });
  if (rows.length === 0) output.line(`All ${partitions.length} partitions are fully replicated`);
  const title = `${rows.length} of ${partitions.length} partitions are under-replicated`;
  showList(output, title, ["TOPIC", "PARTITION", "LEADER", "REPLICAS", "MISSING"], rows);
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
