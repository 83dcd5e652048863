import { z } from "zod";
import { type Acl, type AclRule, ANY_NAME, principalOf } from "../base/acl_rule.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { clientFlags } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  describeError,
  EXIT_DONE,
  fail,
  readFlags,
  refuse,
} from "./command.ts";
import { flag, text } from "./flags.ts";
import { ruleFlags, rulesOf, ruleText } from "./acl_flags.ts";

const aclsFlags = () =>
  z.object({
    ...clientFlags,
    ...ruleFlags("add, remove:"),
    from: flag(text().optional(), {
      valueName: "ADDRESS",
      help: "add, remove: only for connections from this IP address",
    }),
  });

const NOTES = `
  sentinel acls add app -read 'orders*' -group report    what user app may do; '*' for every user
  sentinel acls add app -rule 'deny read topic orders-eu'
  sentinel acls list [USER]                              the rules, as -rule takes them
  sentinel acls remove app -group report                 these rules; without flags all of the user's

Until there is a first ACL, users may do everything but make users, tokens and ACLs, and change quotas.
From the first one on they may do only what ACLs allow, also when the last one is removed. A deny wins.
The administrator may always do everything. Tokens have rules of their own: see sentinel tokens.`;

export const aclsCommand: Command = { name: "acls", summary: "Say what users may do", run };

type AclsFlags = z.output<ReturnType<typeof aclsFlags>>;

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "acls", aclsFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [action = "list", user, ...more] = positionals;
  if (!["add", "list", "remove"].includes(action)) return await refuse(context, `Error: unknown action ${action}`);
  if (action !== "list" && user === undefined) return await refuse(context, `Error: acls ${action} needs a user`);
  if (more.length > 0) return await refuse(context, `Error: unexpected argument ${more[0]}`);
  let rules: readonly AclRule[];
  try {
    rules = rulesOf(values);
  } catch (thrown) {
    return await refuse(context, `Error: ${describeError(thrown)}`);
  }
  if (action === "add" && rules.length === 0) {
    return await refuse(
      context,
      "Error: acls add needs what the user may do: -read, -write, -group, -metrics or -rule",
    );
  }
  let client: NativeClient | null = null;
  try {
    client = await connectTo(context, values);
    if (action === "add") await add(context, client, aclsOf(user!, rules, values));
    else if (action === "remove") await remove(context, client, user!, aclsOf(user!, rules, values), values);
    else await list(context, client, user);
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, `Failed to ${action} ACLs`, thrown);
  } finally {
    client?.close();
  }
}

function aclsOf(user: string, rules: readonly AclRule[], { from }: AclsFlags): Acl[] {
  return rules.map((rule) => ({ principal: principalOf(user), host: from ?? ANY_NAME, ...rule }));
}

async function add({ output }: CommandContext, client: NativeClient, acls: readonly Acl[]): Promise<void> {
  const { usersNeedAcls } = await client.access.acls();
  await client.access.createAcls(acls);
  for (const acl of acls) output.line(`✓ ${aclText(acl)}`);
  await output.flush();
  if (!usersNeedAcls) await output.error("This is the first ACL: from now on users may do only what ACLs allow");
}

async function remove(
  { output }: CommandContext,
  client: NativeClient,
  user: string,
  acls: readonly Acl[],
  { from }: AclsFlags,
): Promise<void> {
  const all = { principal: principalOf(user), ...(from === undefined ? {} : { host: from }) };
  const removed = await client.access.deleteAcls(acls.length === 0 ? [all] : acls);
  for (const acl of removed) output.line(`✓ Removed: ${aclText(acl)}`);
  if (removed.length === 0) output.line("There was no such ACL");
  await output.flush();
}

async function list({ output }: CommandContext, client: NativeClient, user: string | undefined): Promise<void> {
  const { acls, usersNeedAcls } = await client.access.acls(user === undefined ? {} : { principal: principalOf(user) });
  output.line("ACLs:");
  for (const acl of acls) output.line(`  ${aclText(acl)}`);
  if (!usersNeedAcls) output.line("  none yet: users may do everything but make users, tokens and ACLs");
  await output.flush();
}

function aclText(acl: Acl): string {
  const from = acl.host === ANY_NAME ? "" : ` from ${acl.host}`;
  return `${acl.principal.slice(principalOf("").length)}: ${ruleText(acl)}${from}`;
}
