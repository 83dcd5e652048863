/** Spawns the `sentinel` program as a child process, from source or as the compiled binary. */
import { type ChildProcess, spawn, type StdioOptions } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { BINARY, BUN, DENO, ROOT } from "../../tools/paths.mjs";
import { DENO_PERMISSIONS } from "../../tools/start.mjs";
import { currentRuntime, type Runtime } from "../adapters/current.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";

export type ProgramKind = Runtime | "binary";

/** Runs from source on the runtime of the current test. */
export const ownKind: ProgramKind = currentRuntime;

/** Deno gets the same permissions as in `npm start`, so that tests catch a missing one. */
function commandLine(kind: ProgramKind, root: string = ROOT): readonly [string, readonly string[]] {
  if (kind === "bun") return [BUN, [join(root, "adapters/bun/main.ts")]];
  // This kind is used only when the tests run on Node.js, so `process.execPath` is a suitable version.
  if (kind === "node") return [process.execPath, [join(root, "adapters/node/main.ts")]];
  if (kind === "binary") return [binaryPath(), []];
  const flags = ["--config", join(root, "deno.json"), ...DENO_PERMISSIONS];
  return [DENO, ["run", ...flags, join(root, "adapters/deno/main.ts")]];
}

export function binaryPath(): string {
  const path = process.env["SENTINEL_BINARY"] ?? BINARY;
  if (!existsSync(path)) throw new Error(`${path} does not exist. Build it with npm run compile`);
  return path;
}

/** Removes inherited `SENTINEL_*` variables so that they cannot affect the tests. */
function environmentWith(more: Readonly<Record<string, string>>): Record<string, string> {
  const entries = Object.entries(process.env).filter(([name, value]) =>
    value !== undefined && !name.startsWith("SENTINEL_")
  );
  return { ...Object.fromEntries(entries) as Record<string, string>, NO_COLOR: "1", ...more };
}

export interface SpawnOptions {
  readonly environment?: Readonly<Record<string, string>>;
  readonly workingDirectory?: string;
  readonly stdio?: StdioOptions;
  /** The file descriptor limit (`ulimit -n`). */
  readonly descriptorsMax?: number;
  /** The source directory of another version to run. */
  readonly root?: string;
  /** The network namespace to run in. */
  readonly namespace?: string;
}

export function spawnSentinel(kind: ProgramKind, args: readonly string[], options: SpawnOptions = {}): ChildProcess {
  const within = options.namespace === undefined ? [] : ["ip", "netns", "exec", options.namespace];
  const [program, ...first] = [...within, ...limited(commandLine(kind, options.root), options.descriptorsMax).flat()];
  return spawn(program!, [...first, ...args], {
    stdio: options.stdio ?? ["ignore", "pipe", "pipe"],
    env: environmentWith(options.environment ?? {}),
    ...(options.workingDirectory === undefined ? {} : { cwd: options.workingDirectory }),
  });
}

/** Applies the limit in a shell that then uses `exec`, so that the process ID stays the same. */
function limited(
  [program, first]: readonly [string, readonly string[]],
  descriptorsMax: number | undefined,
): readonly [string, readonly string[]] {
  if (descriptorsMax === undefined) return [program, first];
  return ["sh", ["-c", `ulimit -n ${descriptorsMax} && exec "$0" "$@"`, program, ...first]];
}

/** Returns the quoted command line of the program, for `sh -c`. */
export function shellWord(kind: ProgramKind): string {
  const [program, first] = commandLine(kind);
  return [program, ...first].map((word) => `'${word.replaceAll("'", `'\\''`)}'`).join(" ");
}

export interface CommandResult {
  readonly code: number | null;
  readonly out: string;
  readonly errors: string;
}

export interface RunOptions extends SpawnOptions {
  readonly kind?: ProgramKind;
  readonly stdin?: string | Uint8Array;
}

/** Runs a command to completion. */
export async function sentinel(args: readonly string[], options: RunOptions = {}): Promise<CommandResult> {
  const { stdin, kind = ownKind } = options;
  const child = spawnSentinel(kind, args, { ...options, stdio: ["pipe", "pipe", "pipe"] });
  // Ignore EPIPE from a command that exits without reading its input.
  child.stdin!.on("error", () => {});
  child.stdin!.end(stdin);
  return await resultOf(child, args.join(" "));
}

/** Runs a shell command line. Use `shellWord` to invoke the program in it. */
export async function shell(line: string): Promise<CommandResult> {
  const child = spawn("sh", ["-c", line], { stdio: ["ignore", "pipe", "pipe"], env: environmentWith({}) });
  return await resultOf(child, line);
}

async function resultOf(child: ChildProcess, what: string): Promise<CommandResult> {
  const out = gather(child.stdout);
  const errors = gather(child.stderr);
  const { code } = await ended(child, what);
  return { code, out: out(), errors: errors() };
}

/** Returns a function that returns the stream's output so far. */
export function gather(stream: ChildProcess["stdout"]): () => string {
  const decoder = new TextDecoder();
  let text = "";
  stream?.on("data", (chunk: Uint8Array) => text += decoder.decode(chunk, { stream: true }));
  return () => text;
}

export interface Ending {
  readonly code: number | null;
  readonly signal: string | null;
}

/** Resolves when the process has exited and its output is complete. On timeout, kills it and rejects. */
export function ended(child: ChildProcess, what: string, timeoutMs: number = HANG_MS_MAX): Promise<Ending> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => {
      child.kill("SIGKILL");
      reject(new Error(`${what} has not ended after ${timeoutMs} ms`));
    }, timeoutMs);
    child.on("error", reject);
    child.on("close", (code, signal) => {
      clearTimeout(timer);
      resolve({ code, signal });
    });
  });
}
