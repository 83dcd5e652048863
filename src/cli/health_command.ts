import { z } from "zod";
import { parseAddress } from "../base/address.ts";
import { clientFlags, readClientTls } from "./client_flags.ts";
import { type Command, type CommandContext, EXIT_DONE, EXIT_FAILED, fail, readFlags, usageError } from "./command.ts";
import { flag, text } from "./flags.ts";
import { probeReadiness } from "./http_probe.ts";

const healthFlags = () =>
  z.object({
    http: flag(text().default("localhost:8080"), {
      valueName: "HOST:PORT",
      environment: "SENTINEL_HTTP",
      help: "Address of the broker's HTTP API",
    }),
    tls: clientFlags.tls,
    tlsCa: clientFlags.tlsCa,
    tlsCert: clientFlags.tlsCert,
    tlsKey: clientFlags.tlsKey,
  });

const HELP = `Check whether a broker is ready, for example in a container health check.

Exits with code 0 if the broker is ready. Otherwise, prints what it is waiting for and exits with
code 1.

Usage:
  sentinel health [flags]

Examples:
  sentinel health --http localhost:8080`;

export const healthCommand: Command = { name: "health", summary: "Check whether a broker is ready", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "health", healthFlags(), args, HELP);
  if (typeof read === "number") return read;
  const address = parseAddress(read.values.http);
  if (address === null) {
    return await usageError(context, `Error: invalid --http ${read.values.http}: expected HOST:PORT`);
  }
  try {
    const { tls } = await readClientTls(context.platform, read.values);
    const reason = await probeReadiness(context.platform, address, tls);
    if (reason !== null) {
      await context.output.error(`The broker is not ready: ${reason}`);
      return EXIT_FAILED;
    }
    context.output.line("ready");
    await context.output.flush();
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, "The broker is not ready", thrown);
  }
}
