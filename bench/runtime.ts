/** Detects the current runtime and builds commands that start other processes on it. */
import { fileURLToPath } from "node:url";
import process from "node:process";
import { memoryDisk } from "../adapters/memory/disk.ts";
import type { Platform } from "../src/platform/platform.ts";

export const ROOT: string = fileURLToPath(new URL("../", import.meta.url));
export const currentRuntime: "bun" | "deno" = "Deno" in globalThis ? "deno" : "bun";

/**
 * Imports a module of this runtime's adapter. The specifier is computed because the module type-checks only on its own
 * runtime.
 */
export function loadAdapter(name: string): Promise<Record<string, unknown>> {
  return import(`../adapters/${currentRuntime}/${name}.ts`);
}

/** Returns this runtime's platform, with the real file system or an in-memory disk. */
export async function currentPlatform(options: { readonly memory?: boolean } = {}): Promise<Platform> {
  const module = await loadAdapter("platform");
  const createPlatform = module[`${currentRuntime}Platform`] as (options: object) => Platform;
  return createPlatform(options.memory === true ? { disk: memoryDisk() } : {});
}

/** Returns the program and arguments that run a project file on this runtime. */
export function commandFor(file: string, args: readonly string[]): readonly string[] {
  const run = currentRuntime === "bun" ? [] : ["run", "-A", "--no-check", "--config", `${ROOT}deno.json`];
  return [process.execPath, ...run, `${ROOT}${file}`, ...args];
}
