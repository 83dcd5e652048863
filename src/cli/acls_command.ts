import { z } from "zod";
import { type Acl, type AclRule, ANY_NAME, principalOf, ruleText, validateRules } from "../base/acl_rule.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { clientFlags, CONNECTION } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  connectTo,
  describeError,
  EXIT_DONE,
  fail,
  readFlags,
  type Subcommands,
  usageError,
} from "./command.ts";
import { flag, text } from "./flags.ts";
import { RULE_FLAGS, ruleFlags, rulesOf } from "./acl_flags.ts";

const aclsFlags = () =>
  z.object({
    ...clientFlags,
    ...ruleFlags("(add, remove)"),
    from: flag(text().optional(), {
      valueName: "ADDRESS",
      help: "(add, remove) Apply only to connections from this IP address",
    }),
  });

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof aclsFlags>>> = {
  flags: {
    "": CONNECTION,
    list: CONNECTION,
    add: [...CONNECTION, ...RULE_FLAGS, "from"],
    remove: [...CONNECTION, ...RULE_FLAGS, "from"],
  },
};

const HELP = `Manage the ACLs of users.

Until the first ACL is created, users can do everything except manage users, tokens, ACLs and
quotas. After that they can do only what an ACL allows, even if all ACLs are removed again. Deny
rules take precedence over allow rules. ACLs never restrict the administrator. Tokens carry their
own rules: see "sentinel tokens --help".

Usage:
  sentinel acls [command] [flags]

Commands:
  list [USER]   List ACLs in the syntax of --rule (default)
  add USER      Add ACLs for a user, or for all users with '*'
  remove USER   Remove the given ACLs, or all ACLs of the user if no rule is given

Examples:
  sentinel acls add app --read 'orders*' --group report
  sentinel acls add app --rule 'deny read topic orders-eu'
  sentinel acls remove app --group report`;

export const aclsCommand: Command = { name: "acls", summary: "Manage the ACLs of users", run };

type AclsFlags = z.output<ReturnType<typeof aclsFlags>>;

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "acls", aclsFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [action = "list", principal, ...more] = positionals;
  const user = principal?.replace(/^User:/, "");
  if (!["add", "list", "remove"].includes(action)) {
    return await usageError(context, `Error: unknown command "acls ${action}"`);
  }
  if (action !== "list" && user === undefined) {
    return await usageError(context, `Error: acls ${action} requires a user`);
  }
  if (more.length > 0) return await usageError(context, `Error: unexpected argument ${more[0]}`);
  let rules: readonly AclRule[];
  try {
    rules = rulesOf(values);
    // An invalid rule that is already stored must remain removable.
    if (action === "add") validateRules(rules);
  } catch (thrown) {
    return await usageError(context, `Error: ${describeError(thrown)}`);
  }
  if (action === "add" && rules.length === 0) {
    return await usageError(
      context,
      "Error: acls add requires at least one of --read, --write, --group, --metrics or --rule",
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
  const { aclsEnforced } = await client.security.acls();
  await client.security.createAcls(acls);
  for (const acl of acls) output.line(`✓ ${aclText(acl)}`);
  await output.flush();
  if (!aclsEnforced) await output.error("ACLs are now enforced: users can do only what an ACL allows");
}

async function remove(
  { output }: CommandContext,
  client: NativeClient,
  user: string,
  acls: readonly Acl[],
  { from }: AclsFlags,
): Promise<void> {
  const all = { principal: principalOf(user), ...(from === undefined ? {} : { host: from }) };
  const removed = await client.security.deleteAcls(acls.length === 0 ? [all] : acls);
  for (const acl of removed) output.line(`✓ Removed: ${aclText(acl)}`);
  if (removed.length === 0) output.line("No matching ACLs found");
  await output.flush();
}

async function list({ output }: CommandContext, client: NativeClient, user: string | undefined): Promise<void> {
  const { acls, aclsEnforced } = await client.security.acls(user === undefined ? {} : { principal: principalOf(user) });
  output.line("ACLs:");
  for (const acl of acls) output.line(`  ${aclText(acl)}`);
  if (!aclsEnforced) output.line("  none (ACLs are not enforced until the first one is created)");
  await output.flush();
}

function aclText(acl: Acl): string {
  const from = acl.host === ANY_NAME ? "" : ` from ${acl.host}`;
  return `${acl.principal.slice(principalOf("").length)}: ${ruleText(acl)}${from}`;
}
