import { type Address, formatAddress } from "../base/address.ts";
import { isPlatformError, PlatformError, SentinelError } from "../base/errors.ts";
import type { ConnectionHooks } from "../client/native/reconnecting_transport.ts";
import { connectNative, type NativeClient } from "../client/native/native_client.ts";
import type { Platform } from "../platform/platform.ts";
import type { Terminal } from "../platform/terminal.ts";
import type { ClientTls } from "../platform/tls.ts";
import type { z } from "zod";
import { DEFAULT_PORT } from "./broker_address.ts";
import {
  brokerTarget,
  type ClientFlags,
  clientFlags,
  readClientTls,
  readCredentials,
  TOPIC_REQUIRED,
} from "./client_flags.ts";
import { describeFlags, type GivenArguments, readArguments, resolveFlags } from "./flags.ts";
import { probeHttpPort } from "./http_probe.ts";
import { EXIT_DONE, EXIT_FAILED, EXIT_WRONG_USAGE } from "./exit_codes.ts";
import type { Output } from "./output.ts";
import type { ShutdownSignals } from "./shutdown_signals.ts";

/** The dependencies that every command receives. */
export interface CommandContext {
  readonly platform: Platform;
  readonly terminal: Terminal;
  readonly output: Output;
  readonly stops: ShutdownSignals;
}

export { EXIT_DONE, EXIT_FAILED, EXIT_WRONG_USAGE };

export interface Command {
  readonly name: string;
  /** One-line description for the command list in `sentinel help`. */
  readonly summary: string;
  /** Runs the command with the arguments that follow its name, and returns the exit code. */
  run(context: CommandContext, args: readonly string[]): Promise<number>;
}

export interface ParsedCommand<Values> extends GivenArguments {
  readonly values: Values;
}

/**
 * Parses the arguments of a command. After printing help or a usage error, returns the exit code instead. `help` is the
 * text that `--help` prints above the flags.
 */
export async function readFlags<Schema extends z.ZodObject>(
  context: CommandContext,
  command: string,
  schema: Schema,
  args: readonly string[],
  help: string,
): Promise<ParsedCommand<z.output<Schema>> | number> {
  const given = readArguments(schema, args);
  if (given.kind === "help") return await printHelp(context, help, schema);
  if (given.kind === "error") return await usageErrorWithHint(context, command, given.message);
  const settled = resolveFlags(schema, given, { environment: context.terminal.environment });
  if (settled.kind === "error") return await usageErrorWithHint(context, command, settled.message);
  return { values: settled.values, flags: given.flags, positionals: given.positionals };
}

/** Prints `help`, the command's own flags, and then the connection flags. Returns the exit code. */
export async function printHelp({ output }: CommandContext, help: string, schema: z.ZodObject): Promise<number> {
  const connectionFlags = new Set<unknown>(Object.values(clientFlags));
  const own = describeFlags(schema, (field) => !connectionFlags.has(field));
  const connection = describeFlags(schema, (field) => connectionFlags.has(field));
  output.line(help);
  if (own !== "") output.text(`\nFlags:\n${own}`);
  if (connection !== "") output.text(`\nConnection flags:\n${connection}`);
  await output.flush();
  return EXIT_DONE;
}

/**
 * Returns the topic of `produce` or `consume`, or the exit code after printing a usage error. The argument overrides
 * `SENTINEL_TOPIC`, but must agree with an explicit `--topic`.
 */
export async function readTopic(
  context: CommandContext,
  { values, flags, positionals: [argument, extra] }: ParsedCommand<{ readonly topic: string }>,
): Promise<string | number> {
  if (extra !== undefined) return await usageError(context, `Error: unexpected argument ${extra}`);
  if (argument !== undefined && flags.has("topic") && argument !== values.topic) {
    const both = `the topic argument "${argument}" conflicts with --topic "${values.topic}"`;
    return await usageError(context, `Error: ${both}. Specify the topic only once`);
  }
  const topic = argument ?? values.topic;
  return topic === "" ? await usageError(context, TOPIC_REQUIRED) : topic;
}

/** Prints a usage error with a pointer to the command's help, and returns the exit code. */
export function usageErrorWithHint(context: CommandContext, command: string, message: string): Promise<number> {
  return usageError(context, `Error: ${message}\nRun "sentinel ${command} --help" for usage.`);
}

/** Prints a self-explanatory usage error and returns the exit code. */
export async function usageError(context: CommandContext, message: string): Promise<number> {
  await context.output.error(message);
  return EXIT_WRONG_USAGE;
}

export async function fail(context: CommandContext, what: string, thrown: unknown): Promise<number> {
  await context.output.error(`${what}: ${describeError(thrown)}`);
  return EXIT_FAILED;
}

/** Formats an error as its code, for scripts, followed by its message: `unknown_topic: topic x does not exist`. */
export function describeError(thrown: unknown): string {
  if (thrown instanceof SentinelError || thrown instanceof PlatformError) return `${thrown.code}: ${thrown.message}`;
  return `internal: ${thrown instanceof Error ? thrown.message : String(thrown)}`;
}

/** Client options that a command can pass to `connectTo`. */
export interface ConnectOptions {
  readonly requestTimeoutMs?: number;
  readonly reconnect?: ConnectionHooks;
}

/**
 * Hooks for a command that reconnects when the broker restarts. They report the outage on standard error, after
 * `endProgress` has cleared the progress line.
 */
export function reconnectHooks({ output }: CommandContext, endProgress: () => Promise<void>): ConnectionHooks {
  const report = async (line: string): Promise<void> => {
    await endProgress();
    await output.error(line);
  };
  return {
    onLost: (reason) => void report(`Lost the connection to the broker (${describeError(reason)}); reconnecting`),
    onReconnected: () => void report("Reconnected to the broker"),
  };
}

/**
 * Connects to `--broker` and authenticates. The caller must close the client. Throws the errors of `connectNative`, or
 * `invalid_request` with an explanation if the address is not a broker's Kafka port.
 */
export async function connectTo(
  { platform }: CommandContext,
  flags: ClientFlags,
  options: ConnectOptions = {},
): Promise<NativeClient> {
  const target = brokerTarget(flags);
  const tls = await readClientTls(platform, { ...flags, tls: flags.tls || target.tls });
  const credentials = await readCredentials(platform, flags);
  const address = target.isHttp ? await discoverAddress(platform, target.address, tls.tls) : target.address;
  const clientOptions = { clientName: "sentinel-cli", ...tls, ...(credentials && { credentials }), ...options };
  try {
    return await connectNative(platform.network, platform.clock, address, clientOptions);
  } catch (thrown) {
    if (!isPlatformError(thrown, "connection_reset")) throw thrown;
    const http = await probeHttpPort(platform, address, tls.tls).catch(() => null);
    if (http !== null) throw httpPortError(address, http.kafkaPort, tls.tls);
    if (tls.tls !== undefined) throw thrown;
    const detail = `${formatAddress(address)} closed the connection on the first request. If the broker uses TLS, ` +
      "add --tls or --tls-ca. Otherwise check that this is the Kafka port (--port) of a Sentinel broker";
    throw new SentinelError("invalid_request", detail, { cause: thrown });
  }
}

/**
 * Finds the Kafka port of the broker whose HTTP API is at `http`. The host is never taken from the response, so
 * credentials go only to the host that the user named.
 */
async function discoverAddress(platform: Platform, http: Address, tls: ClientTls | undefined): Promise<Address> {
  const probe = await probeHttpPort(platform, http, tls);
  // The port does not speak HTTP, so this may be the Kafka port with the wrong scheme: http://localhost:9092.
  if (probe === null) return http;
  if (probe.kafkaPort === null) throw httpPortError(http, null, tls);
  return { host: http.host, port: probe.kafkaPort };
}

function httpPortError(http: Address, kafkaPort: number | null, tls: ClientTls | undefined): SentinelError {
  const address = formatAddress({ host: http.host, port: kafkaPort ?? DEFAULT_PORT });
  const value = `--broker ${tls === undefined ? "" : "tls://"}${address}`;
  const remedy = kafkaPort === null ? `Use the broker's --port, which by default is ${value}` : `Use ${value}`;
  const problem = `${formatAddress(http)} is an HTTP port, but this command connects to the Kafka port`;
  return new SentinelError("invalid_request", `${problem}. ${remedy}`);
}
