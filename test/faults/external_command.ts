import { spawnSync } from "node:child_process";
import { CannotRun } from "./fault.ts";

/**
 * Runs a system command to completion. Throws `CannotRun` if it is missing or fails, for example for lack of
 * privileges.
 */
export function runTool(command: string, args: readonly string[]): void {
  const { status, error, stderr } = spawnSync(command, args, { encoding: "utf8" });
  if (status === 0) return;
  throw new CannotRun(`${command} ${args.join(" ")}: ${error?.message ?? stderr.trim()}`);
}
