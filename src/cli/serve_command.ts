import { isPlatformError, SentinelError } from "../base/errors.ts";
import { SETTINGS, type Settings } from "../base/settings.ts";
import type { Disk } from "../platform/disk.ts";
import type { Platform } from "../platform/platform.ts";
import {
  hasRemoteNodes,
  validateAdvertised,
  validateCluster,
  validateListener,
  validateTlsConfig,
} from "../server/listener_validation.ts";
import { plannedListeners } from "../server/listeners.ts";
import {
  type Command,
  type CommandContext,
  describeError,
  EXIT_DONE,
  EXIT_FAILED,
  printHelp,
  usageErrorWithHint,
} from "./command.ts";
import { EXIT_REMOVED } from "./exit_codes.ts";
import { readSmallFile } from "./file_chunks.ts";
import { readArguments, resolveFlags, sourceOf } from "./flags.ts";
import { createLogger, type Log } from "./logger.ts";
import type { Output } from "./output.ts";

/** The default `--host` for a node whose cluster spans several hosts. */
const EVERY_ADDRESS = "0.0.0.0";

/** Callbacks from a starting server. The three progress methods are called in the order listed. */
export interface StartHooks {
  readonly log: Log;
  /** Resolves when shutdown is requested, which can happen while the node is still waiting for its peers. */
  readonly shutdownRequested: Promise<void>;
  /** Called at any time if this node is removed from its cluster, or another broker gets its bucket. */
  readonly removed: (reason: string) => void;
  /** Called at any time if the process must shut down and exit with an error. */
  readonly failed: (reason: string) => void;
  dataDirectoryReady(): void;
  loadingSegments(): void;
  /** `highestOffset` is the largest log end offset of all partitions. */
  recovered(found: { readonly segments: number; readonly highestOffset: number }): void;
}

/** A server that has finished recovery and is listening. */
export interface RunningServer {
  /** Bound addresses by listener: `host:port` for `binary`, `binary.NAME` and `peer`, and a URL for `http`. */
  readonly addresses: Readonly<Record<string, string>>;
  readonly dashboardUrl: string;
  /** Resolves when the broker accepts requests. A cluster node first catches up with its peers. */
  whenReady(): Promise<void>;
  /** Stops accepting connections, waits up to `timeoutMs` for requests in flight, and closes storage. Idempotent. */
  stop(timeoutMs: number): Promise<void>;
}

export type StartServer = (platform: Platform, settings: Settings, hooks: StartHooks) => Promise<RunningServer>;

export function serveCommand(startServer: StartServer): Command {
  return {
    name: "serve",
    summary: "Run a broker",
    run: (context, args) => run(context, startServer, "serve", args),
  };
}

export function restoreCommand(startServer: StartServer): Command {
  return {
    name: "restore",
    summary: "Restore a lost cluster from tiered storage and run a broker",
    run: (context, args) => run(context, startServer, "restore", args),
  };
}

const SERVE_HELP = `Run a broker.

Every flag can also be set with an environment variable (SENTINEL_HTTP_PORT for --http-port) or in
the --config file. Flags override environment variables, which override the file.

Usage:
  sentinel serve [flags]

Examples:
  sentinel serve --port 9092 --data ./data
  sentinel serve --memory
  sentinel serve --cluster h1:9092,h2:9092,h3:9092 --secret-file secret.txt`;

const RESTORE_HELP = `Restore a lost cluster from tiered storage, then run a broker.

The new cluster takes ownership of the bucket with its topics, records, groups, users and ACLs. The
previous cluster stops and can never use the bucket again; "sentinel backup verify" tests a restore
without that. With --cluster, run the same command on every node.

A single broker that was shut down cleanly needs no restore: "sentinel serve" resumes it.

Usage:
  sentinel restore --bucket s3://NAME/PREFIX --data EMPTY_DIRECTORY [flags]`;

async function run(
  context: CommandContext,
  startServer: StartServer,
  name: "serve" | "restore",
  args: readonly string[],
): Promise<number> {
  const settings = await readSettings(context, name, args);
  if (typeof settings === "number") return settings;
  const { output, platform, terminal } = context;
  const stop = listenForStop(context);
  const startMs = platform.clock.monotonicMs();
  const where = settings.memory ? "memory" : settings.data;
  await output.lineNow(`Starting Sentinel server on port ${settings.port} (data: ${where})`);
  let isRecovered = false;
  let server: RunningServer | null = null;
  try {
    if (settings.readyFile !== undefined) await removeFile(platform, settings.readyFile);
    const log = createLogger(terminal, platform.clock, settings.logFormat);
    server = await startServer(platform, settings, {
      ...startHooks(output, log, where, () => isRecovered = true),
      shutdownRequested: stop.requested,
      removed: (reason) => stop.fail(reason, EXIT_REMOVED),
      failed: stop.fail,
    });
    await announce(context, settings, { server, startMs, shutdownRequested: stop.requested });
  } catch (thrown) {
    // Shutdown was requested while the node was waiting for its peers. There is nothing to close.
    if (thrown instanceof SentinelError && thrown.code === "shutting_down") return await reportStop(output, stop);
    // If the server has started, the failure came from writing the ready file or standard output.
    await server?.stop(settings.bucket === undefined ? 0 : settings.shutdownTimeoutMs).catch(() => {});
    const what = server !== null
      ? "Server error: failed to announce"
      // After recovery, the only remaining step is to open the listeners.
      : isRecovered
      ? "Server error: failed to listen"
      : settings.cluster !== undefined
      ? "Failed to start the node"
      : thrown instanceof SentinelError && thrown.code === "invalid_config"
      ? "Failed to create server"
      : "Failed to create server: failed to open storage";
    await output.error(`${what}: ${describeError(thrown)}`);
    return EXIT_FAILED;
  }
  await stop.requested;
  // Standard output can be a file on a full disk. Storage must be closed even if this write fails.
  await output.lineNow("\nShutting down...").catch(() => {});
  try {
    await server.stop(settings.shutdownTimeoutMs);
  } catch (thrown) {
    await output.error(`Failed to shut down cleanly: ${describeError(thrown)}`);
    return EXIT_FAILED;
  }
  stop.cancel();
  return await reportStop(output, stop);
}

/** Prints the reason for a shutdown that no signal requested, and returns the exit code. */
async function reportStop(output: Output, { failure }: Stop): Promise<number> {
  if (failure === null) return EXIT_DONE;
  await output.error(failure.reason);
  return failure.exitCode;
}

/** Returns the validated settings, or the exit code after printing help or a usage error. */
async function readSettings(
  context: CommandContext,
  name: string,
  args: readonly string[],
): Promise<Settings | number> {
  const { platform, terminal } = context;
  const restore = name === "restore";
  const given = readArguments(SETTINGS, args);
  if (given.kind === "help") return await printHelp(context, restore ? RESTORE_HELP : SERVE_HELP, SETTINGS);
  const wrong = (message: string): Promise<number> => usageErrorWithHint(context, name, message);
  if (given.kind === "error") return await wrong(given.message);
  if (given.positionals.length > 0) return await wrong(`unexpected argument ${given.positionals[0]}`);
  const path = given.flags.get("config") ?? terminal.environment.get("SENTINEL_CONFIG");
  let config: Readonly<Record<string, unknown>> = {};
  if (typeof path === "string") {
    try {
      config = await readConfigFile(platform.disk, path);
    } catch (thrown) {
      return await wrong(`--config: ${describeError(thrown)}`);
    }
  }
  const { environment } = terminal;
  let settled = resolveFlags(SETTINGS, given, { environment, config });
  if (settled.kind === "values" && hasRemoteNodes(settled.values.cluster ?? [])) {
    settled = resolveFlags(SETTINGS, given, { environment, config: { host: EVERY_ADDRESS, ...config } });
  }
  if (settled.kind === "error") return await wrong(settled.message);
  const { values } = settled;
  const { advertise, cluster, host, port } = values;
  const source = (key: string): string => `${sourceOf(SETTINGS, key, given, { environment, config })}: `;
  const checks: readonly (readonly [string, () => void])[] = [
    [source("cluster"), () => validateCluster(values)],
    [source("host"), () => validateListener(values)],
    [source("listeners"), () => plannedListeners(values)],
    ["", () => validateTlsConfig(values)],
    [
      source(advertise === undefined ? "host" : "advertise"),
      () => validateAdvertised(host, port, advertise ?? cluster?.[0]),
    ],
  ];
  for (const [flag, check] of checks) {
    try {
      check();
    } catch (thrown) {
      return await wrong(`${flag}${thrown instanceof SentinelError ? thrown.message : describeError(thrown)}`);
    }
  }
  if (restore && values.bucket === undefined) return await wrong("restore requires --bucket s3://NAME/PREFIX");
  if (values.memory && values.bucket !== undefined) return await wrong("--bucket cannot be used with --memory");
  if (values.bucketTakeover && values.cluster !== undefined) {
    return await wrong("--bucket-takeover cannot be used with --cluster. Use sentinel restore for a lost cluster");
  }
  if (values.groupConsumerHeartbeatIntervalMs >= values.groupConsumerSessionTimeoutMs) {
    return await wrong(
      `--group-consumer-heartbeat-interval-ms (${values.groupConsumerHeartbeatIntervalMs}) must be less than ` +
        `--group-consumer-session-timeout-ms (${values.groupConsumerSessionTimeoutMs})`,
    );
  }
  return { ...values, restore };
}

/** Creates the hooks that print startup progress. */
function startHooks(
  output: Output,
  log: Log,
  where: string,
  onRecovered: () => void,
): Omit<StartHooks, "shutdownRequested" | "removed" | "failed"> {
  output.line("[INFO] Sentinel Broker Starting…");
  return {
    log,
    dataDirectoryReady: () => output.line(`[INFO] Data directory ready: ${where}`),
    loadingSegments: () => output.line("[INFO] Loading log segments from disk…"),
    recovered: ({ segments, highestOffset }) => {
      onRecovered();
      output.line(`[INFO] Loaded ${segments} log segments from disk`);
      output.line(`[INFO] Recovered offsets up to ${highestOffset}`);
    },
  };
}

async function announce(
  { output, platform, terminal }: CommandContext,
  settings: Settings,
  { server, startMs, shutdownRequested }: {
    readonly server: RunningServer;
    readonly startMs: number;
    readonly shutdownRequested: Promise<void>;
  },
): Promise<void> {
  const { addresses } = server;
  const port = addresses["binary"]?.split(":").at(-1) ?? settings.port;
  output.line("[INFO] Listening for producer connections…");
  output.line(`Sentinel server listening on port ${port}`);
  for (const [name, address] of Object.entries(addresses)) output.line(`${name}: ${address}`);
  output.line(`Dashboard: ${server.dashboardUrl}`);
  await output.flush();
  const isReady = await Promise.race([server.whenReady().then(() => true), shutdownRequested.then(() => false)]);
  if (!isReady) return;
  if (settings.readyFile !== undefined) {
    await writeFile(platform, settings.readyFile, JSON.stringify({ ...addresses, pid: terminal.processId }));
  }
  await output.lineNow(`ready in ${Math.round(platform.clock.monotonicMs() - startMs)} ms`);
}

interface Stop {
  readonly requested: Promise<void>;
  readonly cancel: () => void;
  /** Requests shutdown without a signal. The command then prints `reason` and exits, by default with code 1. */
  readonly fail: (reason: string, exitCode?: number) => void;
  failure: { readonly reason: string; readonly exitCode: number } | null;
}

function listenForStop({ stops }: CommandContext): Stop {
  const { promise: requested, resolve } = Promise.withResolvers<void>();
  const fail = (reason: string, exitCode: number = EXIT_FAILED): void => {
    stop.failure = { reason, exitCode };
    resolve();
  };
  const stop: Stop = { requested, cancel: stops.takeOver(() => resolve()), fail, failure: null };
  return stop;
}

/** Writes the file atomically, so that another program can read it as soon as it exists. */
async function writeFile({ disk }: Platform, path: string, content: string): Promise<void> {
  const temporary = `${path}.tmp`;
  await removeFile({ disk }, temporary);
  const file = await disk.open(temporary, "create");
  await file.writeAt(0, [new TextEncoder().encode(`${content}\n`)]);
  await file.close();
  await disk.rename(temporary, path);
}

/** Removes a file if it exists. A stale ready file would report a starting broker as ready. */
async function removeFile({ disk }: Pick<Platform, "disk">, path: string): Promise<void> {
  try {
    await disk.remove(path);
  } catch (thrown) {
    if (!isPlatformError(thrown, "not_found")) throw thrown;
  }
}

const CONFIG_BYTES_MAX = 1024 * 1024;

/** Reads the configuration file. Throws `invalid_config` if it does not contain a JSON object. */
export async function readConfigFile(disk: Disk, path: string): Promise<Readonly<Record<string, unknown>>> {
  const content = await readSmallFile(disk, path, CONFIG_BYTES_MAX);
  let value: unknown;
  try {
    value = JSON.parse(content);
  } catch {
    throw new SentinelError("invalid_config", `${path} is not valid JSON`);
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new SentinelError("invalid_config", `${path} is not a JSON object`);
  }
  return value as Record<string, unknown>;
}
