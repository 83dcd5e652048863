/** `sentinel cluster recover`: the command-line side of `broker/unsafe_recovery.ts`. */
import type { NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { settingsWith } from "../base/settings.ts";
import { prepareRecovery, recoverUnsafely, type RecoveryPlan } from "../broker/unsafe_recovery.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Cancel } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";
import { type CommandContext, EXIT_DONE, EXIT_FAILED, usageError } from "./command.ts";
import { readSmallFile } from "./file_chunks.ts";
import { LineSplitter } from "./input.ts";
import { type Output, writeTable } from "./output.ts";

interface RecoverFlags {
  readonly data: string;
  readonly unsafe: boolean;
  readonly prepare: boolean;
  readonly survivors?: string | undefined;
}

const NOTHING_KEPT = {
  no_replica: "all: no replica survives, so the partition starts empty",
  corrupt: "all: the only replica is corrupt and stays offline",
} as const;

/** Runs the interactive `cluster recover` and returns the exit code. Throws the errors of `recoverUnsafely`. */
export async function recoverCluster(
  context: CommandContext,
  { data, unsafe, prepare, survivors }: RecoverFlags,
  lost: readonly NodeId[],
): Promise<number> {
  const { platform, terminal, output } = context;
  if ([prepare, survivors !== undefined, lost.length > 0].filter(Boolean).length > 1) {
    return await usageError(context, "Error: cluster recover takes only one of --prepare, --survivors and node IDs");
  }
  if (prepare) {
    output.line(await prepareRecovery(platform, settingsWith({ data })));
    return EXIT_DONE;
  }
  const reports = survivors && await readSmallFile(platform.disk, survivors, LIMITS.recoveryReportsBytesMax);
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
    done = await recoverUnsafely(platform, settingsWith({ data }), { lost, reports, confirm });
  } finally {
    cancelKeepAlive();
  }
  await output.flush();
  if (done === null) {
    const reason = unsafe ? "the cluster ID does not match" : "add --unsafe to perform the recovery";
    await output.error(`Nothing was changed: ${reason}`);
    return EXIT_FAILED;
  }
  await output.lineNow(`Recovery complete. ${nextSteps(done)}`);
  return EXIT_DONE;
}

function nextSteps({ node, lost, survivors }: RecoveryPlan): string {
  const refill = "Then start empty nodes to restore the replication factor of the topics";
  if (survivors.length === 1) return `Start node ${node} as before. ${refill}`;
  if (survivors.length > 1) {
    return `When nodes ${survivors.join(", ")} have all been recovered, start them in that order. ${refill}`;
  }
  return `Start node ${node} as before. Repeat this on the other surviving nodes, then run: sentinel cluster remove ` +
    lost.join(" ");
}

function showPlan(output: Output, plan: RecoveryPlan): void {
  const { clusterId, node, lost, survivors, isListComplete, partitions, skipped } = plan;
  output.line(`Node ${node} of cluster ${clusterId} would continue without these nodes: ${lost.join(", ") || "none"}`);
  output.line("Records that only those nodes stored are lost. Never start a node from their data directories again.");
  const rows = partitions.toSorted((left, right) => Number(left.topic > right.topic) - Number(left.topic < right.topic))
    .map(({ topic, partition, kept, node }) => [
      topic,
      String(partition),
      String(node),
      typeof kept === "number" ? `from offset ${kept}` : NOTHING_KEPT[kept],
    ]);
  writeTable(output, [["TOPIC", "PARTITION", "KEPT ON", "MAY BE LOST"], ...rows]);
  if (!isListComplete) output.line("Recently created topics may be missing: this node's metadata may be stale.");
  const together = "stop all surviving nodes, and recover them together with --prepare and --survivors";
  if (survivors.length === 1) output.line(`If any other node's data directory survives, ${together}.`);
  if (skipped.length > 0) output.line(`This does not recover ${skipped.join(", ")}. For those, ${together}.`);
}

async function readLine(terminal: Terminal): Promise<string | undefined> {
  const lines = new LineSplitter();
  for await (const chunk of terminal.stdin()) {
    const [line] = lines.push(chunk);
    if (line !== undefined) return decodeUtf8(line)?.trim();
  }
  return decodeUtf8(lines.end() ?? new Uint8Array())?.trim();
}
