/** Loads the adapter for the runtime that is running the tests. */
import { memoryDisk } from "../../adapters/memory/disk.ts";
import type { DiskFaults } from "../../adapters/node/file_system_disk.ts";
import type { Disk } from "../../src/platform/disk.ts";
import type { Platform } from "../../src/platform/platform.ts";
import type { Terminal } from "../../src/platform/terminal.ts";
import { poisoningNetwork } from "./poisoning_network.ts";

export type Runtime = "bun" | "deno" | "node";

export const currentRuntime: Runtime = "Deno" in globalThis ? "deno" : "Bun" in globalThis ? "bun" : "node";

/** The specifiers are computed, because each adapter type-checks only under its own runtime. */
const load = (file: string) => import(`../../adapters/${currentRuntime}/${file}.ts`);
const [platformModule, diskModule] = await Promise.all([load("platform"), load("disk")]);

/** This runtime's platform, on the file system or a new in-memory disk. Network buffers are poisoned before reuse. */
export function currentPlatform(options: { readonly memory?: boolean } = {}): Platform {
  const platform: Platform = platformModule[`${currentRuntime}Platform`](
    options.memory === true ? { disk: memoryDisk() } : {},
  );
  return { ...platform, network: poisoningNetwork(platform.network) };
}

/** This runtime's disk, with optional fault injection. */
export function currentDisk(faults: DiskFaults = {}): Disk {
  return diskModule[`${currentRuntime}Disk`](faults);
}

export async function currentTerminal(): Promise<Terminal> {
  return (await load("terminal"))[`${currentRuntime}Terminal`]();
}
