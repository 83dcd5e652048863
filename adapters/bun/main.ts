#!/usr/bin/env bun
import { serverCommands } from "../../src/cli/server_commands.ts";
import { runCli } from "../../src/cli/main.ts";
import { memoryDisk } from "../memory/disk.ts";
import { enlargeThreadPool } from "./disk.ts";
import { bunPlatform } from "./platform.ts";
import { bunTerminal } from "./terminal.ts";

// Only a broker with a data directory waits for syncs. From source, `tools/start.mjs` sizes the pool.
const terminal = bunTerminal();
const usesDisk = /^(?:serve$|-)/.test(terminal.args[0] ?? "") && !terminal.args.includes("--memory");
if (usesDisk && Bun.main.startsWith("/$bunfs/")) enlargeThreadPool();
// Keep the process alive: the clock's timers do not, and a command may be waiting for a broker that is down.
setInterval(() => {}, 2 ** 30);
const exitCode = await runCli(bunPlatform(), terminal, serverCommands(memoryDisk));
process.exit(exitCode);
