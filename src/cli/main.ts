/** The CLI entry point. Each runtime adapter calls it with its platform and terminal. */
import { z } from "zod";
import { SETTINGS } from "../base/settings.ts";
import type { Platform } from "../platform/platform.ts";
import type { Terminal } from "../platform/terminal.ts";
import { PROGRAM_VERSION } from "../server/program.ts";
import { clientFlags } from "./client_flags.ts";
import {
  type Command,
  type CommandContext,
  describeError,
  EXIT_DONE,
  EXIT_FAILED,
  EXIT_WRONG_USAGE,
  usageErrorWithHint,
} from "./command.ts";
import { expectsValue } from "./flags.ts";
import type { LogTools } from "./log_command.ts";
import { Output } from "./output.ts";
import { serveCommand, type StartServer } from "./serve_command.ts";
import { ShutdownSignals } from "./shutdown_signals.ts";

/** Dependencies of the commands other than the platform. Tests replace them. */
export interface CliParts {
  readonly startServer: StartServer;
  readonly logTools: LogTools;
}

/** Runs the command in `terminal.args` and returns the exit code: 0 for success, 1 for failure, 2 for a usage error. */
export async function runCli(platform: Platform, terminal: Terminal, parts: CliParts): Promise<number> {
  const output = new Output(terminal);
  const context: CommandContext = { platform, terminal, output, stops: new ShutdownSignals(terminal) };
  const serve = serveCommand(parts.startServer);
  const [first, ...rest] = expandHelp(terminal.args);
  try {
    // Loading the other commands would delay the start of a broker.
    if (first === "serve") return await serve.run(context, rest);
    const commands = (await import("./all_commands.ts")).allCommands(parts.startServer, parts.logTools);
    if (first === undefined) {
      await output.lineNow(usage(commands));
      return EXIT_WRONG_USAGE;
    }
    if (/^(help|--?h|--?help)$/.test(first)) {
      await output.lineNow(usage(commands));
      return EXIT_DONE;
    }
    if (/^(version|--?version)$/.test(first)) {
      await output.lineNow(`sentinel ${PROGRAM_VERSION} (${platform.runtime})`);
      return EXIT_DONE;
    }
    if (first.startsWith("-")) {
      const misplaced = commandAfterFlags(commands, terminal.args);
      // Flags without a command run `serve`, as in `sentinel --port 9092 --data ./data`.
      if (misplaced === undefined) return await serve.run(context, terminal.args);
      return await usageErrorWithHint(context, misplaced, "flags must come after the command");
    }
    const command = commands.find((candidate: Command) => candidate.name === first);
    if (command !== undefined) return await command.run(context, rest);
    await output.error(`Error: unknown command "${first}"\nRun "sentinel --help" for usage.`);
    return EXIT_WRONG_USAGE;
  } catch (thrown) {
    await output.error(`Error: ${describeError(thrown)}`);
    return EXIT_FAILED;
  }
}

/** Rewrites `help COMMAND` to `COMMAND --help`. */
function expandHelp(args: readonly string[]): readonly string[] {
  const [first, name] = args;
  return first === "help" && name !== undefined && !/^(-|version$)/.test(name) ? [name, "--help"] : args;
}

/** Finds a command name that is not the value of a flag: `topics` in `--broker log topics list`. */
function commandAfterFlags(commands: readonly Command[], args: readonly string[]): string | undefined {
  const schemas = [SETTINGS, z.object(clientFlags)];
  return args.find((argument, at) =>
    commands.some(({ name }) => name === argument) && !schemas.some((schema) => expectsValue(schema, args[at - 1]!))
  );
}

/** Formats the top-level help. */
export function usage(commands: readonly Command[]): string {
  const rows = [
    ...commands.map(({ name, summary }) => [name, summary] as const),
    ["version", "Print the version"] as const,
    ["help", "Show this help"] as const,
  ];
  return `Sentinel is a Kafka-compatible broker with an HTTP API.

Usage:
  sentinel <command> [flags]

Commands:
${rows.map(([name, summary]) => `  ${name.padEnd(14)}${summary}`).join("\n")}

Examples:
  sentinel serve --port 9092 --data ./data
  sentinel produce events --message "Hello, World!"
  sentinel consume events --from-beginning
  sentinel topics list

Run "sentinel <command> --help" for more information about a command.`;
}
