import { z } from "zod";
import { SETTINGS } from "../base/settings.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import type { BackupStatusReply } from "../protocols/native/wire/cluster_messages.ts";
import { verifyBackup } from "../server/verify_backup.ts";
import { clientFlags, CONNECTION } from "./client_flags.ts";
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
import { flag, integer, text, trueOrFalse } from "./flags.ts";
import { counted } from "./output.ts";

const backupFlags = () =>
  z.object({
    ...clientFlags,
    wait: flag(trueOrFalse().default(false), {
      help: "(status) Upload now, and wait until every write that was acknowledged so far is in the bucket",
    }),
    timeoutMs: flag(integer(0, 2 ** 31 - 1).default(300_000), {
      valueName: "MS",
      help: "(status) Maximum time to wait with --wait",
    }),
    json: flag(trueOrFalse().default(false), { help: "Print the result as JSON" }),
    bucket: flag(text().optional(), {
      valueName: "URL",
      help: "(verify) The bucket, as s3://NAME/PREFIX. Credentials and endpoint come from AWS_* variables",
    }),
  });

type BackupFlags = z.output<ReturnType<typeof backupFlags>>;

const STATUS_FLAGS = [...CONNECTION, "wait", "timeoutMs", "json"] as const;

const SUBCOMMANDS: Subcommands<BackupFlags> = {
  flags: { "": STATUS_FLAGS, status: STATUS_FLAGS, verify: ["bucket", "secretFile", "json"] },
};

const HELP = `Check the backup in the object store.

"status" asks a running broker how far the bucket is behind. It exits with code 1 if that is unknown
or uploads are failing, and with --wait if the upload does not finish in time.

"verify" downloads and checks everything that a restore or a resume would read, and exits with
code 1 if something is missing or corrupt. It needs no broker and writes nothing, so it is safe
while the bucket is in use. Pass the broker's --secret-file if it has one.

Usage:
  sentinel backup [command] [flags]

Commands:
  status   Show how far the bucket is behind (default)
  verify   Check that the bucket can be restored

Examples:
  sentinel backup status --wait
  sentinel backup verify --bucket s3://logs/prod --secret-file secret.txt`;

const POLL_INTERVAL_MS = 200;

export const backupCommand: Command = { name: "backup", summary: "Check the backup in the object store", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "backup", backupFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const [name = "status", extra] = read.positionals;
  if (name !== "status" && name !== "verify") {
    return await usageError(context, `Error: unknown command "backup ${name}"`);
  }
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  try {
    return await (name === "status" ? status : verify)(context, read.values);
  } catch (thrown) {
    return await fail(context, name === "status" ? "Failed to get the backup status" : "Failed to verify", thrown);
  }
}

async function status(context: CommandContext, flags: BackupFlags): Promise<number> {
  const { output } = context;
  const client = await connectTo(context, flags);
  try {
    const { reply, isDone } = flags.wait ? await waitForUpload(context, client, flags) : await statusNow(client);
    const { behindMs, pendingBytes, errors } = reply;
    if (flags.json) output.line(JSON.stringify(reply));
    else {
      const behind = behindMs === null ? "unknown" : `${(behindMs / 1_000).toFixed(1)} s`;
      output.line(behindMs === 0 ? "The bucket is up to date" : `Behind by: ${behind}`);
      if (behindMs !== 0) output.line(`Not uploaded: about ${counted(pendingBytes, "byte")}`);
      for (const error of errors) output.line(`Error: ${error}`);
    }
    await output.flush();
    if (flags.wait && !isDone) await output.error(`The upload did not finish within ${flags.timeoutMs} ms`);
    return isDone ? EXIT_DONE : EXIT_FAILED;
  } finally {
    await client.close();
  }
}

interface Outcome {
  readonly reply: BackupStatusReply;
  readonly isDone: boolean;
}

async function statusNow(client: NativeClient): Promise<Outcome> {
  const reply = await client.placement.backupStatus(false);
  return { reply, isDone: reply.behindMs !== null && reply.errors.length === 0 };
}

/** Waits only for the writes before the call, so it also finishes while producers keep writing. */
async function waitForUpload({ platform }: CommandContext, client: NativeClient, flags: BackupFlags): Promise<Outcome> {
  const { clock } = platform;
  const startedMs = clock.monotonicMs();
  for (let polls = 0;; polls += 1) {
    const waitedMs = clock.monotonicMs() - startedMs;
    // Requesting the upload again reaches new leaders, but each request seals the active segments.
    const reply = await client.placement.backupStatus(polls % 25 === 1);
    const isDone = reply.behindMs !== null && reply.behindMs <= waitedMs;
    if (isDone || waitedMs >= flags.timeoutMs) return { reply, isDone };
    await new Promise<void>((resolve) => void clock.after(POLL_INTERVAL_MS, resolve));
  }
}

async function verify(context: CommandContext, { bucket, secretFile, json }: BackupFlags): Promise<number> {
  const { output, platform } = context;
  if (bucket === undefined || !SETTINGS.shape.bucket.safeParse(bucket).success) {
    return await usageError(context, "Error: backup verify requires --bucket s3://NAME/PREFIX");
  }
  const report = await verifyBackup(platform, bucket, secretFile);
  const { topics, partitions, bytes, notes, problems } = report;
  if (json) output.line(JSON.stringify(report));
  else {
    for (const line of [...notes, ...problems.map((problem) => `Error: ${problem}`)]) output.line(line);
    const counts = [counted(topics, "topic"), counted(partitions, "partition"), counted(bytes, "byte")].join(", ");
    output.line(`${counts}: ${problems.length === 0 ? "a restore would work" : counted(problems.length, "problem")}`);
  }
  await output.flush();
  return problems.length === 0 ? EXIT_DONE : EXIT_FAILED;
}
