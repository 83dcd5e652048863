import { isPlatformError, SentinelError } from "../base/errors.ts";
import { SETTINGS, type Settings } from "../base/settings.ts";
import type { Disk } from "../platform/disk.ts";
import type { Platform } from "../platform/platform.ts";
import {
  assertMayAdvertise,
  assertMayCluster,
  namesOtherMachines,
  validateListener,
  validateTlsConfig,
} from "../server/listener_validation.ts";
import { plannedListeners } from "../server/listeners.ts";
import { type Command, type CommandContext, describeError, EXIT_DONE, EXIT_FAILED, refuseUsage } from "./command.ts";
import { readSmallFile } from "./file_chunks.ts";
import { describeFlags, readArguments, settleFlags } from "./flags.ts";
import { createLogger, type Log } from "./logger.ts";
import type { Output } from "./output.ts";

/** Where a node of a cluster on several machines listens unless it is told otherwise. */
const EVERY_ADDRESS = "0.0.0.0";

/** What a server tells while it starts, in this order. */
export interface StartHooks {
  readonly log: Log;
  /** Resolves when the process should end, also while a node still waits for others. */
  readonly stopAsked: Promise<void>;
  /** At any time: the node is not in its cluster any more. */
  readonly removed: (reason: string) => void;
  dataDirectoryReady(): void;
  loadingSegments(): void;
  /** `highestOffset`: the largest next offset of all partitions. */
  recovered(found: { readonly segments: number; readonly highestOffset: number }): void;
}

/** A server that listens and has recovered. */
export interface RunningServer {
  /** By listener: `binary`, `binary.NAME` and `peer` as `host:port`, `http` as a URL. */
  readonly addresses: Readonly<Record<string, string>>;
  /** Resolves when it takes work: a node of a cluster first catches up with the others. */
  whenReady(): Promise<void>;
  /** Accepts no more, lets requests finish for at most this long, closes the storage. Idempotent. */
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
    summary: "Run a new broker with what a lost one has left in its bucket",
    run: (context, args) => run(context, startServer, "restore", args),
  };
}

const RESTORE_HELP = `  sentinel restore -bucket s3://NAME/PREFIX -data EMPTY_DIRECTORY

Takes the bucket over with its topics, settings, groups' offsets and records, and then serves. The cluster that had it
can never use it again: to try a restore, use a copy of the bucket. With -cluster, start the same line on each node.

`;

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
      stopAsked: stop.asked,
      removed: stop.fail,
    });
    await announce(context, settings, { server, startMs, stopAsked: stop.asked });
  } catch (thrown) {
    // A node that still waited for others has nothing to close.
    if (thrown instanceof SentinelError && thrown.code === "shutting_down") return EXIT_DONE;
    // It listens, but cannot say so: the ready file cannot be written.
    await server?.stop(0);
    const what = server !== null
      ? "Server error: failed to announce"
      // A failure after the recovery is a failure to listen.
      : isRecovered
      ? "Server error: failed to listen"
      : settings.cluster !== undefined
      ? "Failed to start the node"
      : "Failed to create server: failed to open storage";
    await output.error(`${what}: ${describeError(thrown)}`);
    return EXIT_FAILED;
  }
  await stop.asked;
  // Standard output may be a file on a full disk: the storage is to be closed all the same.
  await output.lineNow("\nShutting down...").catch(() => {});
  try {
    await server.stop(settings.shutdownTimeoutMs);
  } catch (thrown) {
    await output.error(`Failed to stop cleanly: ${describeError(thrown)}`);
    return EXIT_FAILED;
  }
  stop.cancel();
  if (stop.failure === null) return EXIT_DONE;
  await output.error(stop.failure);
  return EXIT_FAILED;
}

/** The checked settings, or the exit code of a command that ends here. */
async function readSettings(
  context: CommandContext,
  name: string,
  args: readonly string[],
): Promise<Settings | number> {
  const { output, platform, terminal } = context;
  const restore = name === "restore";
  const given = readArguments(SETTINGS, args);
  if (given.kind === "help") {
    await output.lineNow(`Usage of ${name}:\n${restore ? RESTORE_HELP : ""}${describeFlags(SETTINGS)}`.trimEnd());
    return EXIT_DONE;
  }
  const wrong = (message: string): Promise<number> => refuseUsage(context, name, SETTINGS, message);
  if (given.kind === "fault") return await wrong(given.message);
  if (given.positionals.length > 0) return await wrong(`Unexpected argument: ${given.positionals[0]}`);
  const path = given.flags.get("config") ?? terminal.environment.get("SENTINEL_CONFIG");
  let config: Readonly<Record<string, unknown>> = {};
  if (typeof path === "string") {
    try {
      config = await readConfigFile(platform.disk, path);
    } catch (thrown) {
      return await wrong(`-config: ${describeError(thrown)}`);
    }
  }
  const { environment } = terminal;
  let settled = settleFlags(SETTINGS, given, { environment, config });
  if (settled.kind === "values" && namesOtherMachines(settled.values.cluster ?? [])) {
    settled = settleFlags(SETTINGS, given, { environment, config: { host: EVERY_ADDRESS, ...config } });
  }
  if (settled.kind === "fault") return await wrong(settled.message);
  const { values } = settled;
  const { advertise, cluster, host, port } = values;
  const checks: readonly (readonly [string, () => void])[] = [
    ["-cluster: ", () => assertMayCluster(values)],
    ["-host: ", () => validateListener(values)],
    ["-listeners: ", () => plannedListeners(values)],
    ["", () => validateTlsConfig(values)],
    [
      `-${advertise === undefined ? "host" : "advertise"}: `,
      () => assertMayAdvertise(host, port, advertise ?? cluster?.[0]),
    ],
  ];
  for (const [flag, check] of checks) {
    try {
      check();
    } catch (thrown) {
      return await wrong(`${flag}${describeError(thrown)}`);
    }
  }
  if (restore && values.bucket === undefined) return await wrong("-bucket: say from where, as s3://NAME/PREFIX");
  if (values.memory && values.bucket !== undefined) return await wrong("-bucket: needs a data directory, not -memory");
  return { ...values, restore };
}

/** The seeds' lines, as the server gets there. */
function startHooks(
  output: Output,
  log: Log,
  where: string,
  onRecovered: () => void,
): Omit<StartHooks, "stopAsked" | "removed"> {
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
  { server, startMs, stopAsked }: {
    readonly server: RunningServer;
    readonly startMs: number;
    readonly stopAsked: Promise<void>;
  },
): Promise<void> {
  const { addresses } = server;
  const port = addresses["binary"]?.split(":").at(-1) ?? settings.port;
  output.line("[INFO] Listening for producer connections…");
  output.line(`Sentinel server listening on port ${port}`);
  for (const [name, address] of Object.entries(addresses)) output.line(`${name}: ${address}`);
  await output.flush();
  const isReady = await Promise.race([server.whenReady().then(() => true), stopAsked.then(() => false)]);
  if (!isReady) return;
  if (settings.readyFile !== undefined) {
    await writeFile(platform, settings.readyFile, JSON.stringify({ ...addresses, pid: terminal.processId }));
  }
  await output.lineNow(`ready in ${Math.round(platform.clock.monotonicMs() - startMs)} ms`);
}

interface Stop {
  readonly asked: Promise<void>;
  readonly cancel: () => void;
  /** Asks for the stop in place of a signal, and says why. */
  readonly fail: (reason: string) => void;
  failure: string | null;
}

function listenForStop({ stops }: CommandContext): Stop {
  const { promise: asked, resolve } = Promise.withResolvers<void>();
  const fail = (reason: string): void => {
    stop.failure = reason;
    resolve();
  };
  const stop: Stop = { asked, cancel: stops.takeOver(() => resolve()), fail, failure: null };
  return stop;
}

/** Written atomically, so another program may read the file as soon as it exists. */
async function writeFile({ disk }: Platform, path: string, content: string): Promise<void> {
  const temporary = `${path}.tmp`;
  await removeFile({ disk }, temporary);
  const file = await disk.open(temporary, "create");
  await file.writeAt(0, [new TextEncoder().encode(`${content}\n`)]);
  await file.close();
  await disk.rename(temporary, path);
}

/** An old file must not say that a broker is ready which only starts. */
async function removeFile({ disk }: Pick<Platform, "disk">, path: string): Promise<void> {
  try {
    await disk.remove(path);
  } catch (thrown) {
    if (!isPlatformError(thrown, "not_found")) throw thrown;
  }
}

const CONFIG_BYTES_MAX = 1024 * 1024;

/** The configuration file's settings. Fails with `invalid_config` when it is not one JSON object. */
export async function readConfigFile(disk: Disk, path: string): Promise<Readonly<Record<string, unknown>>> {
  const content = await readSmallFile(disk, path, CONFIG_BYTES_MAX);
  let value: unknown;
  try {
    value = JSON.parse(content);
  } catch {
    throw new SentinelError("invalid_config", `${path} is not JSON`);
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new SentinelError("invalid_config", `${path} is not a JSON object`);
  }
  return value as Record<string, unknown>;
}
