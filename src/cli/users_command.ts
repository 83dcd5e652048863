import { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { clientFlags, readLine } from "./client_flags.ts";
import { type Command, type CommandContext, connectTo, EXIT_DONE, fail, readFlags, refuse } from "./command.ts";
import { flag, text } from "./flags.ts";

const usersFlags = () =>
  z.object({
    ...clientFlags,
    newPasswordFile: flag(text().optional(), {
      valueName: "FILE",
      help: "add: the file with the new user's password; default: standard input",
    }),
  });

const NOTES = `
  sentinel users add NAME < FILE      a user for Kafka clients, by SCRAM or PLAIN; again: another password
  sentinel users list                 the users
  sentinel users remove NAME          it is refused from the next request on`;

export const usersCommand: Command = { name: "users", summary: "Add, list or remove users for Kafka clients", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "users", usersFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [action = "list", name, ...more] = positionals;
  if (!["add", "list", "remove"].includes(action)) return await refuse(context, `Error: unknown action ${action}`);
  if (action !== "list" && name === undefined) return await refuse(context, `Error: users ${action} needs a name`);
  const extra = action === "list" ? name : more[0];
  if (extra !== undefined) return await refuse(context, `Error: unexpected argument ${extra}`);
  const { output, platform } = context;
  let client: NativeClient | null = null;
  try {
    const password = action === "add" ? await readPassword(context, values.newPasswordFile) : "";
    client = await connectTo(context, values);
    if (action === "add") {
      await client.access.setPassword(name!, password, platform);
      output.line(`✓ User ${name} has this password now`);
    } else if (action === "remove") {
      await client.access.removeUser(name!);
      output.line(`✓ Removed user ${name}`);
    } else {
      output.line("Users:");
      for (const user of await client.access.users()) {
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

/** One line. Never from the arguments, which other users of the machine can see. */
async function readPassword({ platform, terminal, output }: CommandContext, path: string | undefined): Promise<string> {
  if (path !== undefined) return await readLine(platform.files, path);
  if (terminal.stdinIsTerminal) await output.error("Type the password and press Enter; it is shown");
  const decoder = new TextDecoder();
  let line = "";
  for await (const chunk of terminal.stdin()) {
    line += decoder.decode(chunk, { stream: true });
    if (line.includes("\n") || line.length > LIMITS.passwordCharsMax) break;
  }
  const password = line.split("\n")[0]!.replace(/\r$/, "");
  if (password !== "" && password.length <= LIMITS.passwordCharsMax) return password;
  throw new SentinelError("invalid_credential", `A password has 1 to ${LIMITS.passwordCharsMax} characters`);
}
