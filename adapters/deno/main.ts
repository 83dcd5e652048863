#!/usr/bin/env -S deno run -A
import { serverCommands } from "../../src/cli/server_commands.ts";
import { runCli } from "../../src/cli/main.ts";
import { memoryDisk } from "../memory/disk.ts";
import { denoPlatform } from "./platform.ts";
import { denoTerminal } from "./terminal.ts";

// Keep the process alive: the clock's timers do not, and a command may be waiting for a broker that is down.
setInterval(() => {}, 2 ** 30);
const exitCode = await runCli(denoPlatform(), denoTerminal(), serverCommands(memoryDisk));
Deno.exit(exitCode);
