/** `npm run crash`: runs the full-size crash harness on the selected runtime. */
import { join } from "node:path";
import { runInForeground } from "./foreground.mjs";
import { BUN, DENO, ROOT } from "./paths.mjs";
import { parseRuntime } from "./start.mjs";

export function crash(args) {
  const { runtime, rest } = parseRuntime(args);
  const main = join(ROOT, "test/crash/main.ts");
  if (runtime === "bun") return runInForeground(BUN, [main, ...rest]);
  return runInForeground(DENO, ["run", "-A", "--no-check", "--config", join(ROOT, "deno.json"), main, ...rest]);
}
