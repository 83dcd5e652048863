/** `npm run faults`: injects faults into real broker processes. The harness runs on the selected runtime. */
import process from "node:process";
import { join } from "node:path";
import { compile } from "./compile.mjs";
import { runInForeground } from "./foreground.mjs";
import { BUN, DENO, ROOT } from "./paths.mjs";
import { parseRuntime } from "./start.mjs";

export function faults(args) {
  const { runtime, rest } = parseRuntime(args);
  // Recompile first, so that a stale binary is not tested.
  if (usesBinary(rest) && compile() !== 0) process.exit(1);
  const main = join(ROOT, "test/faults/main.ts");
  if (runtime === "bun") return runInForeground(BUN, [main, ...rest]);
  return runInForeground(DENO, ["run", "-A", "--no-check", "--config", join(ROOT, "deno.json"), main, ...rest]);
}

function usesBinary(args) {
  const kind = args.map((arg, at) => arg === "--kind" ? args[at + 1] : /^--kind=(.*)/.exec(arg)?.[1]).find(Boolean);
  return !args.includes("--list") && (kind === undefined || kind === "binary");
}
