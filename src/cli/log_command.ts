import type { Disk } from "../platform/disk.ts";
import { z } from "zod";
import {
  type Command,
  type CommandContext,
  EXIT_DONE,
  EXIT_FAILED,
  EXIT_WRONG_USAGE,
  fail,
  readFlags,
  usageError,
} from "./command.ts";
import { type Output, ProgressLine } from "./output.ts";

/** Offline inspection of a data directory. Both methods stream their output through callbacks. */
export interface LogTools {
  /** Reports one line per batch in a segment file, or per entry in the journal. Returns false if a part is invalid. */
  dumpSegment(disk: Disk, path: string, onLine: (line: string) => void): Promise<boolean>;
  /** Reports one line per finding. Problems that the next startup repairs do not count as corruption. */
  verifyDataDirectory(
    disk: Disk,
    path: string,
    options: { readonly onFinding: (line: string) => void; readonly onProgress: (bytes: number) => void },
  ): Promise<{ readonly isIntact: boolean; readonly summary: string }>;
}

const logFlags = z.object({});

export function logCommand(tools: LogTools): Command {
  return {
    name: "log",
    summary: "Dump a segment file or verify a data directory",
    run: (context, args) => run(context, tools, args),
  };
}

const HELP = `Inspect log files without a running broker.

Usage:
  sentinel log <command> PATH

Commands:
  dump FILE    Print the record batches in a segment file, or the entries in the journal
  verify DIR   Check all segments, the journal and the LSM store; exit 1 on corruption

Examples:
  sentinel log dump ./data/events-0/00000000000000000000.log
  sentinel log dump ./data/journal
  sentinel log verify ./data`;

async function run(context: CommandContext, tools: LogTools, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "log", logFlags, args, HELP);
  if (typeof read === "number") return read;
  const [action, path, ...more] = read.positionals;
  if ((action !== "dump" && action !== "verify") || path === undefined || more.length > 0) {
    await context.output.error(HELP);
    return EXIT_WRONG_USAGE;
  }
  return action === "dump" ? await dump(context, tools, path) : await verify(context, tools, path);
}

async function dump(context: CommandContext, tools: LogTools, path: string): Promise<number> {
  const status = await context.platform.disk.status(path);
  if (status?.kind !== "file") return await usageError(context, `Error: ${path} is not a file`);
  const lines = new OrderedLines(context.output);
  try {
    const isIntact = await tools.dumpSegment(context.platform.disk, path, (line) => lines.add(line));
    await lines.end();
    return isIntact ? EXIT_DONE : EXIT_FAILED;
  } catch (thrown) {
    await lines.end();
    return await fail(context, "Failed to dump", thrown);
  }
}

async function verify(context: CommandContext, tools: LogTools, path: string): Promise<number> {
  const status = await context.platform.disk.status(path);
  if (status?.kind !== "directory") return await usageError(context, `Error: ${path} is not a directory`);
  const lines = new OrderedLines(context.output);
  const progress = new ProgressLine(context.terminal, context.platform.clock, "bytes");
  try {
    const { isIntact, summary } = await tools.verifyDataDirectory(context.platform.disk, path, {
      onFinding: (line) => lines.add(line),
      onProgress: (bytes) => progress.show(bytes),
    });
    await progress.end();
    lines.add(summary);
    await lines.end();
    return isIntact ? EXIT_DONE : EXIT_FAILED;
  } catch (thrown) {
    await progress.end();
    await lines.end();
    return await fail(context, "Failed to verify", thrown);
  }
}

/** Buffers lines from a synchronous callback and flushes them in the background, one flush at a time. */
class OrderedLines {
  readonly #output: Output;
  #flushing: Promise<void> | null = null;

  constructor(output: Output) {
    this.#output = output;
  }

  add(line: string): void {
    this.#output.line(line);
    if (!this.#output.isFull || this.#flushing !== null) return;
    this.#flushing = this.#output.flush().then(() => {
      this.#flushing = null;
    });
  }

  async end(): Promise<void> {
    if (this.#flushing !== null) await this.#flushing;
    await this.#output.flush();
  }
}
