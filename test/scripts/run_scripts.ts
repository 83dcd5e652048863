/**
 * Runs data-driven test scripts. A script is a list of blocks, each with a command, `----` and the exact expected
 * output. Each file covers one behavior and is named after it. `SENTINEL_REWRITE=1` rewrites the files with the actual
 * output; review the diff.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";

/** Executes one command, with its arguments split at spaces. A thrown error becomes the output. */
export type Interpreter = (command: string, args: readonly string[]) => Promise<string>;

interface Block {
  readonly comments: readonly string[];
  readonly command: string;
  readonly output: string;
}

/** Defines one test per `.txt` file in `folder`, relative to this module. `open` creates a new interpreter. */
export function runScripts(folder: string, open: () => Interpreter): void {
  const directory = new URL(`${folder}/`, import.meta.url);
  for (const name of readdirSync(directory).filter((file) => file.endsWith(".txt")).sort()) {
    test(`script ${folder}/${name}`, async () => {
      const path = new URL(name, directory);
      const text = readFileSync(path, "utf8");
      const actual = await playScript(text, open());
      if (process.env["SENTINEL_REWRITE"] === "1") writeFileSync(path, actual);
      else assert.equal(actual, text);
    });
  }
}

/** Runs a script and returns it with the interpreter's actual outputs. */
export async function playScript(text: string, interpreter: Interpreter): Promise<string> {
  const executed: Block[] = [];
  for (const block of parseScript(text)) {
    executed.push({ ...block, output: await responseOf(interpreter, block.command) });
  }
  return formatScript(executed);
}

async function responseOf(interpreter: Interpreter, command: string): Promise<string> {
  const [first = "", ...args] = command.split(" ");
  try {
    return await interpreter(first, args);
  } catch (thrown) {
    if (!(thrown instanceof Error)) throw thrown;
    const code = "code" in thrown ? ` ${String(thrown.code)}` : "";
    return `${thrown.name}${code}: ${thrown.message}`;
  }
}

function parseScript(text: string): Block[] {
  return text.trimEnd().split("\n\n").map((block) => {
    const lines = block.split("\n");
    const comments = lines.filter((line) => line.startsWith("#"));
    const [command = "", separator, ...output] = lines.slice(comments.length);
    assert.ok(separator === "----" || separator === undefined, `A block without ----: ${block}`);
    return { comments, command, output: output.join("\n") };
  });
}

function formatScript(blocks: readonly Block[]): string {
  return blocks.map(({ comments, command, output }) =>
    [...comments, command, "----", ...(output === "" ? [] : [output])].join("\n")
  )
    .join("\n\n") + "\n";
}
