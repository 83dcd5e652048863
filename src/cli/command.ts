import { type Address, formatAddress } from "../base/address.ts";
import { isPlatformError, PlatformError, SentinelError } from "../base/errors.ts";
import type { ConnectionHooks } from "../client/native/reconnecting_transport.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import type { Platform } from "../platform/platform.ts";
import type { Terminal } from "../platform/terminal.ts";
import type { ClientTls } from "../platform/tls.ts";
import type { z } from "zod";
import {
  brokerTarget,
  type ClientFlags,
  clientFlags,
  readClientTls,
  readCredentials,
  TOPIC_REQUIRED,
} from "./client_flags.ts";
import { describeFlags, type GivenArguments, nameOf, readArguments, resolveFlags } from "./flags.ts";
import { type HttpProbe, probeHttpPort } from "./http_probe.ts";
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

/** Describes the subcommands of a command, so that `readFlags` can reject a flag that would be ignored. */
export interface Subcommands<Values> {
  /** The flags that each subcommand uses. The key "" applies if no subcommand is given. */
  readonly flags: Readonly<Record<string, readonly (keyof Values)[]>>;
  /** See `readArguments`. */
  readonly isPositional?: (argument: string, before: readonly string[]) => boolean;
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
  subcommands?: Subcommands<z.output<Schema>>,
): Promise<ParsedCommand<z.output<Schema>> | number> {
  const given = readArguments(schema, args, subcommands?.isPositional);
  if (given.kind === "help") return await printHelp(context, help, schema);
  if (given.kind === "error") return await usageErrorWithHint(context, command, given.message);
  const [subcommand = ""] = given.positionals;
  // Environment variables are not checked, because they are set once for many commands.
  if (subcommands !== undefined && Object.hasOwn(subcommands.flags, subcommand)) {
    const unused = [...given.flags.keys()].find((key) => !subcommands.flags[subcommand]!.some((used) => used === key));
    if (unused !== undefined) {
      const message = `${command} ${subcommand || "without a command"} does not support --${nameOf(unused)}`;
      return await usageErrorWithHint(context, command, message);
    }
  }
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
  const token = credentials !== undefined && "token" in credentials ? credentials.token : undefined;
  const address = target.isHttp ? await discoverAddress(platform, target.address, tls.tls, token) : target.address;
  const clientOptions = { clientName: "sentinel-cli", ...tls, ...(credentials && { credentials }), ...options };
  const { connectNative } = await import("../client/native/native_client.ts");
  try {
    return await connectNative(platform.network, platform.clock, address, clientOptions);
  } catch (thrown) {
    if (!isPlatformError(thrown, "connection_reset")) throw thrown;
    const http = await probeHttpPort(platform, address, tls.tls, token).catch(() => null);
    if (http !== null) throw httpPortError(address, http, tls.tls);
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
async function discoverAddress(
  platform: Platform,
  http: Address,
  tls: ClientTls | undefined,
  token: string | undefined,
): Promise<Address> {
  const probe = await probeHttpPort(platform, http, tls, token);
  // The port does not speak HTTP, so this may be the Kafka port with the wrong scheme: http://localhost:9092.
  if (probe === null) return http;
  if (probe.kafkaPort !== null) return { host: http.host, port: probe.kafkaPort };
  if (probe.status !== 401) throw httpPortError(http, probe, tls);
  const detail = token !== undefined
    ? "rejected the token in --token-file"
    : "requires a token to look up the Kafka port, because the HTTP API does not accept a secret or password. " +
      `Add --token-file, or use ${kafkaPortAdvice(http, null, tls)}`;
  throw new SentinelError("unauthenticated", `${formatAddress(http)} ${detail}`);
}

function kafkaPortAdvice({ host }: Address, port: number | null, tls: ClientTls | undefined): string {
  const value = `--broker ${tls === undefined ? "" : "tls://"}${formatAddress({ host, port: port ?? 0 })}`;
  return port === null ? `${value.replace(/0$/, "PORT")}, where PORT is the broker's --port` : value;
}

function httpPortError(http: Address, { kafkaPort }: HttpProbe, tls: ClientTls | undefined): SentinelError {
  const problem = `${formatAddress(http)} is an HTTP port, but this command connects to the Kafka port`;
  return new SentinelError("invalid_request", `${problem}. Use ${kafkaPortAdvice(http, kafkaPort, tls)}`);
}
