import { z } from "zod";
import type { AclRule } from "../base/acl_rule.ts";
import { ruleText, validateRules } from "../base/acl_rule.ts";
import { LIMITS } from "../base/limits.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { ruleFlags, rulesOf } from "./acl_flags.ts";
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

const UNIT_SECONDS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3_600 };

/** Parses a duration such as `90s`, `15m` or `1h`. Returns NaN for anything else. */
function secondsOf(duration: string): number {
  const [, count, unit = ""] = /^(\d{1,6})([smh])$/.exec(duration) ?? [];
  return Number(count) * (UNIT_SECONDS[unit] ?? NaN);
}

const keysFlags = () => {
  // There is no --metrics, because a key cannot have cluster rules.
  const { metrics: _, ...rules } = ruleFlags("(create)");
  const isTtl = (value: string): boolean => secondsOf(value) >= 1 && secondsOf(value) <= LIMITS.mintedTtlSecondsMax;
  return z.object({
    ...clientFlags,
    name: flag(text().min(1, { error: "must not be empty" }).optional(), {
      valueName: "NAME",
      environment: "SENTINEL_KEY_NAME",
      help: "(create) Name of the key. Keys with the same name share quotas and limits",
    }),
    ...rules,
    maxTtl: flag(
      text().refine(isTtl, "must be a duration from 1s to 24h, such as 15m")
        .default(`${LIMITS.mintedTtlSecondsDefault / 3_600}h`),
      { valueName: "DURATION", help: "(create) Longest lifetime of the key's tokens, from 1s to 24h" },
    ),
  });
};

type KeysFlags = z.output<ReturnType<typeof keysFlags>>;

const SUBCOMMANDS: Subcommands<KeysFlags> = {
  flags: {
    "": CONNECTION,
    list: CONNECTION,
    create: [...CONNECTION, "name", "read", "write", "group", "transactionalId", "stream", "rule", "maxTtl"],
    revoke: CONNECTION,
  },
  // A key ID is twelve base64url characters, so it can start with a dash.
  isPositional: (argument, before) => before.join() === "revoke" && /^[\w-]{12}$/.test(argument),
};

const HELP = `Manage the signing keys with which applications mint short-lived tokens.

Usage:
  sentinel keys [command] [flags]

Commands:
  list        List keys with their IDs and rules (default)
  create      Create a key and print its private half; it cannot be displayed again
  revoke ID   Revoke a key and every token that it signed

Examples:
  sentinel keys create --name web --read 'chat-*' --max-ttl 1h`;

export const keysCommand: Command = { name: "keys", summary: "Manage signing keys for minted tokens", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "keys", keysFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const { values, positionals: [action = "list", id, ...more] } = read;
  if (!["create", "list", "revoke"].includes(action)) {
    return await usageError(context, `Error: unknown command "keys ${action}"`);
  }
  if (action === "revoke" && id === undefined) return await usageError(context, "Error: keys revoke requires a key ID");
  const extra = action === "revoke" ? more[0] : id;
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  let rules: readonly AclRule[];
  try {
    rules = rulesOf({ ...values, metrics: false });
    validateRules(rules);
  } catch (thrown) {
    return await usageError(context, `Error: ${describeError(thrown)}`);
  }
  if (action === "create" && (values.name === undefined || rules.length === 0)) {
    const message = "Error: keys create requires --name and at least one of --read, --write, --group or --rule";
    return await usageError(context, message);
  }
  let client: NativeClient | null = null;
  try {
    client = await connectTo(context, values);
    if (action === "create") await create(context, client, values, rules);
    else if (action === "list") await list(context, client);
    else await revoke(context, client, id!);
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, `Failed to ${action} signing key${action === "list" ? "s" : ""}`, thrown);
  } finally {
    client?.close();
  }
}

/** Prints only the key on standard output, so that a shell can capture it. */
async function create(
  { output }: CommandContext,
  client: NativeClient,
  { name, maxTtl }: KeysFlags,
  rules: readonly AclRule[],
): Promise<void> {
  const request = { name: name!, rules, maxTtlSeconds: secondsOf(maxTtl) };
  const { key, description } = await client.security.createSigningKey(request);
  await output.lineNow(key);
  await output.error(`✓ Created signing key ${description.id} (${name}). It cannot be displayed again`);
}

async function list({ output }: CommandContext, client: NativeClient): Promise<void> {
  output.line("Signing keys:");
  for (const { id, name, rules, maxTtlSeconds } of await client.security.signingKeys()) {
    output.line(`  ${id} ${name}: ${rules.map(ruleText).join(", ")}; tokens last at most ${maxTtlSeconds} s`);
  }
  await output.flush();
}

async function revoke({ output }: CommandContext, client: NativeClient, id: string): Promise<void> {
  const unreachable = await client.security.revokeSigningKey(id);
  await output.lineNow(`✓ Revoked signing key ${id}`);
  for (const node of unreachable) {
    await output.error(`Warning: node ${node} is unreachable, and may accept the key until it has caught up`);
  }
}
