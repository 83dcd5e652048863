/** The dialogue of `sentinel cluster recover`. */
import type { NodeId } from "../base/ids.ts";
import { settingsWith } from "../base/settings.ts";
import { recoverUnsafely, type RecoveryPlan } from "../broker/unsafe_recovery.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Cancel } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";
import { type CommandContext, EXIT_DONE, EXIT_FAILED } from "./command.ts";
import { LineSplitter } from "./input.ts";
import type { Output } from "./output.ts";
import { writeTable } from "./table.ts";

const NOTHING_KEPT = {
  no_replica: "all: this node has no replica, and it begins empty",
  damaged: "all: the replica here is damaged, and stays offline",
} as const;

/** Returns the exit code. Fails as `recoverUnsafely` does. */
export async function recoverCluster(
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
