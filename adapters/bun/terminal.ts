import type { Terminal } from "../../src/platform/terminal.ts";
import { standardInput } from "../node/standard_input.ts";
import { nodeTerminal } from "../node/terminal.ts";

/** The `Terminal` for Bun. It uses `Bun.stdin`, which is faster than `process.stdin`. */
export function bunTerminal(): Terminal {
  return { ...nodeTerminal(), stdin: () => standardInput(Bun.stdin.stream()) };
}
