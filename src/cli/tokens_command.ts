import { z } from "zod";
import type { AclRule } from "../base/acl_rule.ts";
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
import { flag, integer, text, trueOrFalse } from "./flags.ts";
import { onEverything, ruleFlags, rulesOf, ruleText } from "./acl_flags.ts";

const DAY_MS = 86_400_000;
const DAYS_MAX = 36_500;

const tokensFlags = () =>
  z.object({
    ...clientFlags,
    name: flag(text().min(1, { error: "is empty" }).default("unnamed"), {
      valueName: "NAME",
      environment: "SENTINEL_TOKEN_NAME",
      help: "create: what people know it by",
    }),
    ...ruleFlags("create:"),
    admin: flag(trueOrFalse().default(false), { help: "create: may do everything" }),
    days: flag(integer(1, DAYS_MAX).optional(), {
      valueName: "N",
      help: "create: how long it is good; without it for ever",
    }),
  });

const NOTES = `
  sentinel tokens create -write 'orders*' -days 90    prints the token, this once
  sentinel tokens list                                ids, names, rights and ends
  sentinel tokens revoke ID                           it is refused from the next request on`;

type TokensFlags = z.output<ReturnType<typeof tokensFlags>>;

export const tokensCommand: Command = { name: "tokens", summary: "Make, list or revoke tokens for HTTP", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "tokens", tokensFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [action = "list", id, ...more] = positionals;
  if (!["create", "list", "revoke"].includes(action)) return await refuse(context, `Error: unknown action ${action}`);
  if (action === "revoke" && id === undefined) return await refuse(context, "Error: tokens revoke needs an id");
  const extra = action === "revoke" ? more[0] : id;
  if (extra !== undefined) return await refuse(context, `Error: unexpected argument ${extra}`);
  let rules: readonly AclRule[];
  try {
    rules = values.admin ? onEverything("all") : rulesOf(values);
  } catch (thrown) {
    return await refuse(context, `Error: ${describeError(thrown)}`);
  }
  if (action === "create" && rules.length === 0) {
    return await refuse(
      context,
      "Error: tokens create needs what it may do: -read, -write, -group, -metrics, -rule or -admin",
    );
  }
  let client: NativeClient | null = null;
  try {
    client = await connectTo(context, values);
    if (action === "create") await create(context, client, values, rules);
    else if (action === "list") await list(context, client);
    else {
      await client.access.revokeToken(id!);
      await context.output.lineNow(`✓ Revoked token ${id}`);
    }
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, `Failed to ${action} token${action === "list" ? "s" : ""}`, thrown);
  } finally {
    client?.close();
  }
}

/** The token alone on standard output, so that a shell can take it. */
async function create(
  { output, platform }: CommandContext,
  client: NativeClient,
  { name, days }: TokensFlags,
  rules: readonly AclRule[],
): Promise<void> {
  const expiresMs = days === undefined ? null : platform.clock.nowMs() + days * DAY_MS;
  const { token, description } = await client.access.createToken({ name, rules, expiresMs });
  await output.lineNow(token);
  await output.error(`✓ Made token ${description.id} (${name}), good ${untilText(expiresMs)}. It is not shown again`);
}

async function list({ output }: CommandContext, client: NativeClient): Promise<void> {
  output.line("Tokens:");
  for (const { id, name, rules, expiresMs } of await client.access.tokens()) {
    output.line(`  ${id} ${name}: ${rules.map(ruleText).join(", ")}; good ${untilText(expiresMs)}`);
  }
  await output.flush();
}

function untilText(expiresMs: number | null): string {
  return expiresMs === null ? "for ever" : `until ${new Date(expiresMs).toISOString()}`;
}
