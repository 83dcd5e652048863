import { z } from "zod";
import { type Quota, QUOTA_KEYS, type QuotaChange, type QuotaEntity } from "../base/quota.ts";
import type { NativeClient } from "../client/native/native_client.ts";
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
import { flag, integer, text } from "./flags.ts";

const BYTES_MAX = Number.MAX_SAFE_INTEGER;

const quotasFlags = () =>
  z.object({
    ...clientFlags,
    clientId: flag(text().optional(), {
      valueName: "ID",
      help: "(set, remove) Apply only to this client ID, or with '*' to each client ID",
    }),
    producerByteRate: flag(integer(1, BYTES_MAX).optional(), {
      valueName: "BYTES",
      help: "(set) Maximum bytes produced per second",
    }),
    consumerByteRate: flag(integer(1, BYTES_MAX).optional(), {
      valueName: "BYTES",
      help: "(set) Maximum bytes fetched per second",
    }),
    requestPercentage: flag(z.coerce.number().positive().optional(), {
      valueName: "PERCENT",
      help: "(set) Maximum percentage of a node's request processing time",
    }),
  });

const SUBCOMMANDS: Subcommands<z.output<ReturnType<typeof quotasFlags>>> = {
  flags: {
    "": CONNECTION,
    list: CONNECTION,
    set: [...CONNECTION, "clientId", "producerByteRate", "consumerByteRate", "requestPercentage"],
    remove: [...CONNECTION, "clientId"],
  },
};

const HELP = `Manage client quotas.

A quota applies to all matching connections together, on each node separately. The most specific
quota wins: user and client ID, then user, then client ID. The user '*' sets the default for users
without their own quota. Quotas never apply to the administrator.

Usage:
  sentinel quotas [command] [flags]

Commands:
  list            List quotas (default)
  set [USER]      Set limits for a user, a client ID, or both
  remove [USER]   Remove all limits of exactly this user, client ID, or combination

Examples:
  sentinel quotas set app --producer-byte-rate 1000000
  sentinel quotas set app --client-id web --request-percentage 5
  sentinel quotas set '*' --consumer-byte-rate 5000000`;

export const quotasCommand: Command = { name: "quotas", summary: "Manage client quotas", run };

type QuotasFlags = z.output<ReturnType<typeof quotasFlags>>;

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "quotas", quotasFlags(), args, HELP, SUBCOMMANDS);
  if (typeof read === "number") return read;
  const { values, positionals } = read;
  const [action = "list", user, ...more] = positionals;
  if (!["set", "list", "remove"].includes(action)) {
    return await usageError(context, `Error: unknown command "quotas ${action}"`);
  }
  const extra = action === "list" ? user : more[0];
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  const entity = entityOf(user, values.clientId);
  const limits = limitsOf(values);
  if (action !== "list" && entity.user === undefined && entity.clientId === undefined) {
    return await usageError(context, `Error: quotas ${action} requires a user or --client-id`);
  }
  if (action === "set" && Object.keys(limits).length === 0) {
    const flags = "--producer-byte-rate, --consumer-byte-rate or --request-percentage";
    return await usageError(context, `Error: quotas set requires a limit: ${flags}`);
  }
  const { output } = context;
  let client: NativeClient | null = null;
  try {
    client = await connectTo(context, values);
    if (action === "set") {
      await client.security.alterQuotas([{ ...entity, limits }]);
      output.line(`✓ ${quotaText({ ...entity, limits })}`);
    } else if (action === "remove") {
      const quotas = await client.security.quotas();
      if (!quotas.some((quota) => quota.user === entity.user && quota.clientId === entity.clientId)) {
        await output.error(`Failed to remove quota: there is no quota for ${entityText(entity)}`);
        return EXIT_FAILED;
      }
      await client.security.alterQuotas([{ ...entity, limits: NO_LIMITS }]);
      output.line(`✓ Removed the quota for ${entityText(entity)}`);
    } else {
      output.line("Quotas:");
      for (const quota of await client.security.quotas()) output.line(`  ${quotaText(quota)}`);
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
/** Selects the default quota, which applies to each user or client ID without its own. */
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
