import { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { clientFlags, CONNECTION, readLine } from "./client_flags.ts";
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
import { flag, text } from "./flags.ts";

const usersFlags = () =>
  z.object({
    ...clientFlags,
    newPasswordFile: flag(text().optional(), {
      valueName: "FILE",
      help: "(add) File that contains the new password (default: standard input)",
    }),
  });

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof usersFlags>>> = {
  flags: {
    "": CONNECTION,
    list: CONNECTION,
    add: [...CONNECTION, "newPasswordFile"],
    remove: CONNECTION,
  },
};

const HELP = `Manage the users that Kafka clients authenticate as, with SASL/SCRAM or SASL/PLAIN.

Usage:
  sentinel users [command] [flags]

Commands:
  list          List users (default)
  add NAME      Create a user, or change the password of an existing one
  remove NAME   Remove a user, effective from its next request

Examples:
  sentinel users add app --secret-file secret.txt < password.txt`;

export const usersCommand: Command = { name: "users", summary: "Manage SASL users", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "users", usersFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [action = "list", name, ...more] = positionals;
  if (!["add", "list", "remove"].includes(action)) {
    return await usageError(context, `Error: unknown command "users ${action}"`);
  }
  if (action !== "list" && name === undefined) {
    return await usageError(context, `Error: users ${action} requires a name`);
  }
  const extra = action === "list" ? name : more[0];
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  const { output, platform } = context;
  let client: NativeClient | null = null;
  try {
    const password = action === "add" ? await readPassword(context, values.newPasswordFile) : "";
    client = await connectTo(context, values);
    if (action === "add") {
      await client.security.setPassword(name!, password, platform);
      output.line(`✓ Set the password of user ${name}`);
    } else if (action === "remove") {
      await client.security.removeUser(name!);
      output.line(`✓ Removed user ${name}`);
    } else {
      output.line("Users:");
      for (const user of await client.security.users()) {
        output.line(`  ${user.name} (${user.credentials.map(({ mechanism }) => mechanism).join(", ")})`);
      }
    }
    await output.flush();
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, `Failed to ${action} user${action === "list" ? "s" : ""}`, thrown);
  } finally {
    client?.close();
  }
}

/** Reads one line from a file or standard input. Never from arguments, which other users of the host can see. */
async function readPassword({ platform, terminal, output }: CommandContext, path: string | undefined): Promise<string> {
  if (path !== undefined) return await readLine(platform.files, path);
  if (terminal.stdinIsTerminal) await output.error("Enter the password (input is not hidden):");
  const decoder = new TextDecoder();
  let line = "";
  for await (const chunk of terminal.stdin()) {
    line += decoder.decode(chunk, { stream: true });
    if (line.includes("\n") || line.length > LIMITS.passwordCharsMax) break;
  }
  const password = line.split("\n")[0]!.replace(/\r$/, "");
  if (password !== "" && password.length <= LIMITS.passwordCharsMax) return password;
  throw new SentinelError("invalid_credential", `A password must have 1 to ${LIMITS.passwordCharsMax} characters`);
}
