#!/usr/bin/env bun
import { serverCommands } from "../../src/cli/server_commands.ts";
import { runCli } from "../../src/cli/main.ts";
import { memoryDisk } from "../memory/disk.ts";
import { bunPlatform } from "./platform.ts";
import { bunTerminal } from "./terminal.ts";

// Keep the process alive: the clock's timers do not, and a command may be waiting for a broker that is down.
setInterval(() => {}, 2 ** 30);
const exitCode = await runCli(bunPlatform(), bunTerminal(), serverCommands(memoryDisk));
process.exit(exitCode);
