import { z } from "zod";
import { partitionName } from "../base/ids.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import type { TransactionSummary } from "../protocols/native/wire/transaction_messages.ts";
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
import { flag, trueOrFalse } from "./flags.ts";
import { isoTime, type Output, writeTable } from "./output.ts";

const transactionsFlags = () =>
  z.object({
    ...clientFlags,
    all: flag(trueOrFalse().default(false), { help: "(list) Include transactional IDs without an open transaction" }),
  });

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof transactionsFlags>>> = {
  flags: { "": [...CONNECTION, "all"], list: [...CONNECTION, "all"], describe: CONNECTION, abort: CONNECTION },
};

const HELP = `Inspect and abort Kafka transactions.

An open transaction holds back every reader of committed records in its partitions.

Usage:
  sentinel transactions [command] [flags]

Commands:
  list          List open transactions, oldest first (default)
  describe ID   Show the state, partitions and groups of a transactional ID
  abort ID      Abort the ongoing transaction and fence its producer

Examples:
  sentinel transactions list --all
  sentinel transactions abort payments-1`;

export const transactionsCommand: Command = { name: "transactions", summary: "Inspect and abort transactions", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "transactions", transactionsFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const { values, positionals: [action = "list", id, ...more] } = read;
  if (!["list", "describe", "abort"].includes(action)) {
    return await usageError(context, `Error: unknown command "transactions ${action}"`);
  }
  if (action !== "list" && id === undefined) {
    return await usageError(context, `Error: transactions ${action} requires a transactional ID`);
  }
  const extra = action === "list" ? id : more[0];
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  const { output } = context;
  let client: NativeClient | null = null;
  try {
    client = await connectTo(context, values);
    if (id === undefined) await list(client, output, values.all);
    else if (action === "describe") await describe(client, output, id);
    else if (await client.transactions.abort(id)) output.line(`✓ Aborted the transaction of ${printable(id)}`);
    else {
      await output.error(`Failed to abort transaction: ${printable(id)} has no ongoing transaction`);
      return EXIT_FAILED;
    }
    await output.flush();
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, `Failed to ${action} transaction${action === "list" ? "s" : ""}`, thrown);
  } finally {
    client?.close();
  }
}

async function list(client: NativeClient, output: Output, all: boolean): Promise<void> {
  const { total, transactions } = await client.transactions.list(all);
  if (total === 0) output.line(all ? "No transactional IDs" : "No open transactions");
  else writeSummaries(output, transactions);
  if (total > transactions.length) output.line(`${total - transactions.length} more are not shown`);
}

async function describe(client: NativeClient, output: Output, id: string): Promise<void> {
  const { partitions, groups, ...summary } = await client.transactions.describe(id);
  writeSummaries(output, [summary]);
  const names = partitions.map(({ topic, partition }) => partitionName(topic, partition));
  if (names.length > 0) output.line(`Partitions: ${names.join(", ")}`);
  if (groups.length > 0) output.line(`Groups: ${groups.map(printable).join(", ")}`);
}

function writeSummaries(output: Output, transactions: readonly TransactionSummary[]): void {
  writeTable(output, [
    ["TRANSACTIONAL ID", "STATE", "PRODUCER ID", "EPOCH", "TIMEOUT MS", "STARTED"],
    ...transactions.map(({ transactionalId, state, producerId, producerEpoch, timeoutMs, startedAt }) => [
      printable(transactionalId),
      state,
      ...[producerId, producerEpoch, timeoutMs].map(String),
      startedAt === null ? "-" : isoTime(startedAt),
    ]),
  ]);
}

/** Clients choose these names, so control characters must not reach the terminal. */
function printable(name: string): string {
  return name.replace(/\p{Cc}/gu, (character) => `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`);
}
