import { availableParallelism } from "node:os";
import { join } from "node:path";
import { runInForeground } from "./foreground.mjs";
import { BUN, DENO, ROOT } from "./paths.mjs";

/** Extracts `--runtime bun|deno` from any position in `args`. Returns the runtime and the remaining arguments. */
export function parseRuntime(args) {
  const at = args.findIndex((arg) => arg === "--runtime" || arg.startsWith("--runtime="));
  if (at < 0) return { runtime: "bun", rest: args };
  const inline = args[at].startsWith("--runtime=");
  const runtime = inline ? args[at].slice("--runtime=".length) : args[at + 1];
  if (runtime !== "bun" && runtime !== "deno") {
    console.error(`--runtime must be bun or deno, but is ${runtime ?? "empty"}`);
    process.exit(2);
  }
  return { runtime, rest: args.toSpliced(at, inline ? 1 : 2) };
}

/** The broker needs sockets, the data directory, SENTINEL_* variables, the host name, and FFI to lock with flock(2). */
export const DENO_PERMISSIONS = [
  "--no-prompt",
  "--allow-net",
  "--allow-read",
  "--allow-write",
  "--allow-env",
  "--allow-sys",
  "--allow-ffi",
];

/**
 * Runs the `sentinel` command from source. A leading `--runtime deno` selects Deno. Without arguments it runs `serve`,
 * so that `npm start` starts a broker.
 */
export function start(args) {
  const { runtime, rest } = args[0]?.startsWith("--runtime") ? parseRuntime(args) : { runtime: "bun", rest: args };
  const command = rest.length === 0 ? ["serve"] : rest;
  sizeThreadPool();
  if (runtime === "bun") return runInForeground(BUN, [join(ROOT, "adapters/bun/main.ts"), ...command]);
  const flags = ["--config", join(ROOT, "deno.json"), ...DENO_PERMISSIONS];
  return runInForeground(DENO, ["run", ...flags, join(ROOT, "adapters/deno/main.ts"), ...command]);
}

/** See `LIMITS.ioThreadsMin`. Bun starts its pool while it loads the source files, so its parent must set the size. */
function sizeThreadPool() {
  process.env.UV_THREADPOOL_SIZE ??= String(Math.max(16, availableParallelism()));
}

/** Runs the benchmarks on the selected runtime. Brokers that they start from source get the binary's thread pool. */
export function bench(args) {
  const { runtime, rest } = parseRuntime(args);
  sizeThreadPool();
  if (runtime === "bun") return runInForeground(BUN, [join(ROOT, "bench/main.ts"), ...rest]);
  return runInForeground(DENO, [
    "run",
    "-A",
    "--config",
    join(ROOT, "deno.json"),
    join(ROOT, "bench/main.ts"),
    ...rest,
  ]);
}
