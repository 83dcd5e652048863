import { z } from "zod";
import { type Quota, QUOTA_KEYS, type QuotaChange, type QuotaEntity } from "../base/quota.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { clientFlags } from "./client_flags.ts";
import { type Command, type CommandContext, connectTo, EXIT_DONE, fail, readFlags, refuse } from "./command.ts";
import { flag, integer, text } from "./flags.ts";

const BYTES_MAX = Number.MAX_SAFE_INTEGER;

const quotasFlags = () =>
  z.object({
    ...clientFlags,
    clientId: flag(text().optional(), {
      valueName: "ID",
      help: "set, remove: only for clients that call themselves so; '*' for each client id",
    }),
    producerByteRate: flag(integer(1, BYTES_MAX).optional(), {
      valueName: "BYTES",
      help: "set: how many bytes a second it may send",
    }),
    consumerByteRate: flag(integer(1, BYTES_MAX).optional(), {
      valueName: "BYTES",
      help: "set: how many bytes a second it may fetch",
    }),
    requestPercentage: flag(z.coerce.number().positive().optional(), {
      valueName: "PERCENT",
      help: "set: how much of a node's time its requests may take",
    }),
  });

const NOTES = `
  sentinel quotas set app -producer-byte-rate 1000000     for all connections of user app together, on each node
  sentinel quotas set app -client-id web -request-percentage 5
  sentinel quotas set '*' -consumer-byte-rate 5000000     for each user that has none of its own
  sentinel quotas list
  sentinel quotas remove app                              all limits of this user, but not those of its client ids

The most exact quota counts: user with client id, then user, then client id. The administrator has none.`;

export const quotasCommand: Command = { name: "quotas", summary: "Limit how much clients may send and fetch", run };

type QuotasFlags = z.output<ReturnType<typeof quotasFlags>>;

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "quotas", quotasFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [action = "list", user, ...more] = positionals;
  if (!["set", "list", "remove"].includes(action)) return await refuse(context, `Error: unknown action ${action}`);
  const extra = action === "list" ? user : more[0];
  if (extra !== undefined) return await refuse(context, `Error: unexpected argument ${extra}`);
  const entity = entityOf(user, values.clientId);
  const limits = limitsOf(values);
  if (action !== "list" && entity.user === undefined && entity.clientId === undefined) {
    return await refuse(context, `Error: quotas ${action} needs a user or -client-id`);
  }
  if (action === "set" && Object.keys(limits).length === 0) {
    const flags = "-producer-byte-rate, -consumer-byte-rate or -request-percentage";
    return await refuse(context, `Error: quotas set needs a limit: ${flags}`);
  }
  const { output } = context;
  let client: NativeClient | null = null;
  try {
    client = await connectTo(context, values);
    if (action === "set") {
      await client.access.alterQuotas([{ ...entity, limits }]);
      output.line(`✓ ${quotaText({ ...entity, limits })}`);
    } else if (action === "remove") {
      await client.access.alterQuotas([{ ...entity, limits: NO_LIMITS }]);
      output.line(`✓ No quota any more: ${entityText(entity)}`);
    } else {
      output.line("Quotas:");
      for (const quota of await client.access.quotas()) output.line(`  ${quotaText(quota)}`);
    }
    await output.flush();
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, `Failed to ${action} quota${action === "list" ? "s" : ""}`, thrown);
  } finally {
    client?.close();
  }
}

const NO_LIMITS: QuotaChange["limits"] = Object.fromEntries(QUOTA_KEYS.map((key) => [key, null]));
/** Stands for each user, or each client id, that has no quota of its own. */
const EACH = "*";

function entityOf(user: string | undefined, clientId: string | undefined): QuotaEntity {
  return {
    ...(user === undefined ? {} : { user: user === EACH ? null : user }),
    ...(clientId === undefined ? {} : { clientId: clientId === EACH ? null : clientId }),
  };
}

function limitsOf({ producerByteRate, consumerByteRate, requestPercentage }: QuotasFlags): Quota["limits"] {
  return {
    ...(producerByteRate === undefined ? {} : { producer_byte_rate: producerByteRate }),
    ...(consumerByteRate === undefined ? {} : { consumer_byte_rate: consumerByteRate }),
    ...(requestPercentage === undefined ? {} : { request_percentage: requestPercentage }),
  };
}

function quotaText(quota: Quota): string {
  return `${entityText(quota)}: ${Object.entries(quota.limits).map(([key, rate]) => `${key}=${rate}`).join(", ")}`;
}

function entityText({ user, clientId }: QuotaEntity): string {
  return [
    ...(user === undefined ? [] : [user === null ? "each user" : `user ${user}`]),
    ...(clientId === undefined ? [] : [clientId === null ? "each client id" : `client id ${clientId}`]),
  ].join(", ");
}
