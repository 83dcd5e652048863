import { parseAddress } from "../base/address.ts";
import { isPlatformError, PlatformError, SentinelError } from "../base/errors.ts";
import type { ConnectionHooks } from "../client/native/reconnecting_transport.ts";
import { connectNative, type NativeClient } from "../client/native/native_client.ts";
import type { Platform } from "../platform/platform.ts";
import type { Terminal } from "../platform/terminal.ts";
import type { z } from "zod";
import { type ClientFlags, readClientTls, readCredentials } from "./client_flags.ts";
import { describeFlags, readArguments, settleFlags } from "./flags.ts";
import { EXIT_DONE, EXIT_FAILED, EXIT_WRONG_USAGE } from "./exit_codes.ts";
import type { Output } from "./output.ts";
import type { ShutdownSignals } from "./shutdown_signals.ts";

/** What every command gets. */
export interface CommandContext {
  readonly platform: Platform;
  readonly terminal: Terminal;
  readonly output: Output;
  readonly stops: ShutdownSignals;
}

export { EXIT_DONE, EXIT_FAILED, EXIT_WRONG_USAGE };

export interface Command {
  readonly name: string;
  /** One line for the list of commands. */
  readonly summary: string;
  /** `args`: what follows the command's name. Returns the exit code. */
  run(context: CommandContext, args: readonly string[]): Promise<number>;
}

/**
 * The values of a command's flags and its other arguments; a number is the exit code of a command that ends here. `notes`:
 * what `-help` says below the flags.
 */
export async function readFlags<Schema extends z.ZodObject>(
  context: CommandContext,
  command: string,
  schema: Schema,
  args: readonly string[],
  notes = "",
): Promise<{ readonly values: z.output<Schema>; readonly positionals: readonly string[] } | number> {
  const given = readArguments(schema, args);
  if (given.kind === "help") {
    await context.output.lineNow(`Usage of ${command}:\n${describeFlags(schema)}${notes}`.trimEnd());
    return EXIT_DONE;
  }
  if (given.kind === "fault") return await refuseUsage(context, command, schema, given.message);
  const settled = settleFlags(schema, given, { environment: context.terminal.environment });
  if (settled.kind === "fault") return await refuseUsage(context, command, schema, settled.message);
  return { values: settled.values, positionals: given.positionals };
}

/** Says what is wrong with the arguments, and what they may be. */
export async function refuseUsage(
  context: CommandContext,
  command: string,
  schema: z.ZodObject,
  message: string,
): Promise<number> {
  await context.output.error(`${message}\nUsage of ${command}:\n${describeFlags(schema)}`.trimEnd());
  return EXIT_WRONG_USAGE;
}

/** A mistake that one line explains. */
export async function refuse(context: CommandContext, message: string): Promise<number> {
  await context.output.error(message);
  return EXIT_WRONG_USAGE;
}

export async function fail(context: CommandContext, what: string, thrown: unknown): Promise<number> {
  await context.output.error(`${what}: ${describeError(thrown)}`);
  return EXIT_FAILED;
}

/** `unknown_topic: topic x does not exist`: the code that programs look at, and the text for people. */
export function describeError(thrown: unknown): string {
  if (thrown instanceof SentinelError || thrown instanceof PlatformError) return `${thrown.code}: ${thrown.message}`;
  return `internal: ${thrown instanceof Error ? thrown.message : String(thrown)}`;
}

/** What `connectTo` makes of a connection. */
export interface ConnectOptions {
  readonly requestTimeoutMs?: number;
  readonly lasting?: ConnectionHooks;
}

/**
 * For a command that goes on when the broker was started again, and says on standard error why it waits. `endProgress`
 * makes room there.
 */
export function goOnAfterRestart({ output }: CommandContext, endProgress: () => Promise<void>): ConnectionHooks {
  const say = async (line: string): Promise<void> => {
    await endProgress();
    await output.error(line);
  };
  return {
    onLost: (reason) => void say(`The broker is gone (${describeError(reason)}); waiting until it is back`),
    onBack: () => void say("The broker is back; going on"),
  };
}

/** A connection to `-broker`, signed in by the other flags, the caller's to close. Fails like `connectNative`. */
export async function connectTo(
  context: CommandContext,
  flags: ClientFlags,
  options: ConnectOptions = {},
): Promise<NativeClient> {
  const { broker } = flags;
  const address = parseAddress(broker);
  if (address === null) throw new SentinelError("invalid_request", `-broker ${broker} is not host:port`);
  const { network, clock } = context.platform;
  const tls = await readClientTls(context.platform, flags);
  const credentials = await readCredentials(context.platform, flags);
  const signIn = credentials === undefined ? {} : { credentials };
  try {
    return await connectNative(network, clock, address, { clientName: "sentinel-cli", ...tls, ...signIn, ...options });
  } catch (thrown) {
    if (tls.tls !== undefined || !isPlatformError(thrown, "connection_reset")) throw thrown;
    const detail = `${broker} ended the connection at the first request; if it speaks TLS, give -tls or -tls-ca`;
    throw new SentinelError("invalid_request", detail, { cause: thrown });
  }
}
