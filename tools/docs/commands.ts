/** The command reference of docs/command-line.md, taken from the CLI's own help output. */
import { cli } from "../../test/cli/cli_run.ts";
import { code, prose, table } from "./markdown.ts";

/** A line of the command list in `sentinel help`: the name, then the summary. */
const COMMAND_LINE = /^ {2}([a-z]+) {2,}(\S.*)$/gm;

export async function commands(): Promise<string> {
  const listed = [...(await helpOutput("help")).matchAll(COMMAND_LINE)]
    .map(([, name, summary]) => ({ name: name!, summary: summary! }))
    .filter(({ name }) => name !== "help" && name !== "version");
  const index = listed.map(({ name, summary }) => [`[${code(name)}](#sentinel-${name})`, prose(summary)]);
  const sections = await Promise.all(
    listed.map(async ({ name }) => `### sentinel ${name}\n\n\`\`\`text\n${await helpOutput(name, "--help")}\n\`\`\``),
  );
  return [table(["Command", "Description"], index), ...sections].join("\n\n");
}

async function helpOutput(...args: string[]): Promise<string> {
  const { code: exitCode, out, errors } = await cli(args);
  if (exitCode !== 0) throw new Error(`sentinel ${args.join(" ")} exited with code ${exitCode}: ${errors}`);
  return out.trimEnd();
}
