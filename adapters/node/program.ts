/** The Node.js program. `main.ts` loads it after checking the Node.js version. */
import { serverCommands } from "../../src/cli/server_commands.ts";
import { runCli } from "../../src/cli/main.ts";
import { memoryDisk } from "../memory/disk.ts";
import { nodePlatform } from "./platform.ts";
import { nodeTerminal } from "./terminal.ts";

// Keep the process alive: the clock's timers do not, and a command may be waiting for a broker that is down.
setInterval(() => {}, 2 ** 30);
const terminal = nodeTerminal();
// `npx` with only the package name starts a broker, like `npm start`.
const args = terminal.args.length === 0 ? ["serve"] : terminal.args;
const exitCode = await runCli(nodePlatform(), { ...terminal, args }, serverCommands(memoryDisk));
process.exit(exitCode);
