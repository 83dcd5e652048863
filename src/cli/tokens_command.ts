import { z } from "zod";
import { type AclRule, ruleText, validateRules } from "../base/acl_rule.ts";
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
import { flag, integer, text, trueOrFalse } from "./flags.ts";
import { onEverything, RULE_FLAGS, ruleFlags, rulesOf } from "./acl_flags.ts";

const DAY_MS = 86_400_000;
const DAYS_MAX = 36_500;

const tokensFlags = () =>
  z.object({
    ...clientFlags,
    name: flag(text().min(1, { error: "must not be empty" }).default("unnamed"), {
      valueName: "NAME",
      environment: "SENTINEL_TOKEN_NAME",
      help: "(create) Descriptive name of the token",
    }),
    ...ruleFlags("(create)"),
    admin: flag(trueOrFalse().default(false), { help: "(create) Allow all operations" }),
    days: flag(integer(1, DAYS_MAX).optional(), {
      valueName: "N",
      help: "(create) Days until the token expires (default: never)",
    }),
  });

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof tokensFlags>>> = {
  flags: {
    "": CONNECTION,
    list: CONNECTION,
    create: [...CONNECTION, ...RULE_FLAGS, "name", "admin", "days"],
    revoke: CONNECTION,
  },
  // A token ID is eight base64url characters, so it can start with a dash.
  isPositional: (argument, before) => before.join() === "revoke" && /^[\w-]{8}$/.test(argument),
};

const HELP = `Manage bearer tokens for the HTTP API, gRPC and the CLI.

Usage:
  sentinel tokens [command] [flags]

Commands:
  list        List tokens with their IDs, rules and expiration times (default)
  create      Create a token and print it; it cannot be displayed again
  revoke ID   Revoke a token, effective from its next request

Examples:
  sentinel tokens create --name checkout --write 'orders*' --days 90`;

type TokensFlags = z.output<ReturnType<typeof tokensFlags>>;

export const tokensCommand: Command = { name: "tokens", summary: "Manage bearer tokens", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "tokens", tokensFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [action = "list", id, ...more] = positionals;
  if (!["create", "list", "revoke"].includes(action)) {
    return await usageError(context, `Error: unknown command "tokens ${action}"`);
  }
  if (action === "revoke" && id === undefined) {
    return await usageError(context, "Error: tokens revoke requires a token ID");
  }
  const extra = action === "revoke" ? more[0] : id;
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  const ruleFlag = RULE_FLAGS.find((key) => read.flags.has(key));
  if (values.admin && ruleFlag !== undefined) {
    return await usageError(context, `Error: --admin allows all operations and cannot be used with --${ruleFlag}`);
  }
  let rules: readonly AclRule[];
  try {
    rules = values.admin ? onEverything("all") : rulesOf(values);
    if (action === "create") validateRules(rules);
  } catch (thrown) {
    return await usageError(context, `Error: ${describeError(thrown)}`);
  }
  if (action === "create" && rules.length === 0) {
    return await usageError(
      context,
      "Error: tokens create requires at least one of --read, --write, --group, --metrics, --rule or --admin",
    );
  }
  let client: NativeClient | null = null;
  try {
    client = await connectTo(context, values);
    if (action === "create") await create(context, client, values, rules);
    else if (action === "list") await list(context, client);
    else {
      await client.security.revokeToken(id!);
      await context.output.lineNow(`✓ Revoked token ${id}`);
    }
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, `Failed to ${action} token${action === "list" ? "s" : ""}`, thrown);
  } finally {
    client?.close();
  }
}

/** Prints only the token on standard output, so that a shell can capture it. */
async function create(
  { output, platform }: CommandContext,
  client: NativeClient,
  { name, days }: TokensFlags,
  rules: readonly AclRule[],
): Promise<void> {
  const expiresMs = days === undefined ? null : platform.clock.nowMs() + days * DAY_MS;
  const { token, description } = await client.security.createToken({ name, rules, expiresMs });
  await output.lineNow(token);
  const expiry = expiryText(expiresMs);
  await output.error(`✓ Created token ${description.id} (${name}), ${expiry}. It cannot be displayed again`);
}

async function list({ output }: CommandContext, client: NativeClient): Promise<void> {
  output.line("Tokens:");
  for (const { id, name, rules, expiresMs } of await client.security.tokens()) {
    output.line(`  ${id} ${name}: ${rules.map(ruleText).join(", ")}; ${expiryText(expiresMs)}`);
  }
  await output.flush();
}

function expiryText(expiresMs: number | null): string {
  return expiresMs === null ? "never expires" : `expires ${new Date(expiresMs).toISOString()}`;
}
