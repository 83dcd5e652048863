/** The program under Node.js; `main.ts` loads it once it knows that this version can run it. */
import { serverCommands } from "../../src/cli/server_commands.ts";
import { runCli } from "../../src/cli/main.ts";
import { memoryDisk } from "../memory/disk.ts";
import { nodePlatform } from "./platform.ts";
import { nodeTerminal } from "./terminal.ts";

// The clock's timers keep no process alive, and a command may wait for a broker that is gone.
setInterval(() => {}, 2 ** 30);
const terminal = nodeTerminal();
// `npx` with the package's name and nothing else starts a broker, as `npm start` does.
const args = terminal.args.length === 0 ? ["serve"] : terminal.args;
const exitCode = await runCli(nodePlatform(), { ...terminal, args }, serverCommands(memoryDisk));
process.exit(exitCode);
