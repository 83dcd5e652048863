/** `npm run mutants`: injects one bug at a time into a copy of the source and checks that the tests detect it. */
import { join } from "node:path";
import { runInForeground } from "./foreground.mjs";
import { BUN, ROOT } from "./paths.mjs";

export function mutants(args) {
  return runInForeground(BUN, [join(ROOT, "test/mutants/main.ts"), ...args]);
}
