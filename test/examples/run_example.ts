/** Runs code examples from Markdown files, replacing only the package name and the broker address. */
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { inspect } from "node:util";

const ROOT = new URL("../../", import.meta.url);
const ENTRIES: Readonly<Record<string, string>> = {
  "@sentinel-log/broker": "adapters/web/client.ts",
  "@sentinel-log/broker/cbor": "adapters/web/cbor_client.ts",
  "@sentinel-log/broker/tokens": "adapters/web/tokens.ts",
  "@sentinel-log/broker/testing": `adapters/${"Deno" in globalThis ? "deno" : "bun"}/testing.ts`,
};
/** The broker address that all documentation uses. */
const ADDRESS = "http://localhost:8080";

/** Returns the TypeScript code blocks of a document, or of the section under `heading`. */
export async function examplesOf(path: string, heading?: string): Promise<string[]> {
  const text = await readFile(new URL(path, ROOT), "utf8");
  const section = heading === undefined ? text : text.split(/^##+ /m).find((found) => found.startsWith(`${heading}\n`));
  assert.ok(section !== undefined, `${path} has no section ${heading}`);
  return [...section.matchAll(/^```ts\n([^]*?)^```$/gm)].map((match) => match[1]!);
}

/** Imports the example as a module and returns its exports. */
export async function loadExample(code: string, brokerUrl: string): Promise<Record<string, unknown>> {
  const folder = await mkdtemp(join(tmpdir(), "sentinel-example-"));
  const file = join(folder, "example.ts");
  const text = code.replaceAll(ADDRESS, brokerUrl).replace(/from "(@sentinel-log[^"]*)"/g, (_, name: string) => {
    assert.ok(name in ENTRIES, `Unknown package entry point ${name}`);
    return `from ${JSON.stringify(pathToFileURL(fileURLToPath(new URL(ENTRIES[name]!, ROOT))).href)}`;
  });
  try {
    await writeFile(file, text);
    return await import(pathToFileURL(file).href);
  } finally {
    await rm(folder, { recursive: true });
  }
}

/** Runs an example and compares its output with its comments: `console.log(x); // expected output`. */
export async function runExample(code: string, brokerUrl: string): Promise<void> {
  const expected = [...code.matchAll(/console\.log\(.*\); \/\/ (.*)$/gm)].map((match) => match[1]!);
  const printed: string[] = [];
  const { log } = console;
  console.log = (...values: unknown[]) => {
    printed.push(values.map((value) => typeof value === "string" ? value : inspect(value)).join(" "));
  };
  try {
    await loadExample(code, brokerUrl);
  } finally {
    console.log = log;
  }
  const plain = (lines: readonly string[]): string[] => lines.map((line) => line.replaceAll("'", '"'));
  assert.deepEqual(plain(printed), plain(expected));
}
