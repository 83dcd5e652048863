import { z } from "zod";
import { formatAddress } from "../base/address.ts";
import type { NodeId } from "../base/ids.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import type { ClusterStatusReply } from "../protocols/native/wire/cluster_messages.ts";
import { clientFlags } from "./client_flags.ts";
import { recoverCluster } from "./cluster_recovery.ts";
import { showMoves, showStatus } from "./cluster_status.ts";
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
