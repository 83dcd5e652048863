/** What the source itself shows of docs/security.md, and that the tests are there which that page names. */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { DENO_PERMISSIONS } from "../../tools/start.mjs";
import { readSourceFiles } from "./source_files.ts";

async function readJson(name: string) {
  return JSON.parse(await readFile(new URL(`../../${name}`, import.meta.url), "utf8"));
}

test("each package is fixed by its checksum, and none needs a script to be installed", async () => {
  const { packages } = await readJson("package-lock.json");
  const entries = Object.entries(packages as Record<string, Record<string, unknown>>).filter(([path]) => path !== "");
  ok(entries.length > 10);
  for (const [path, { version, integrity }] of entries) {
    match(String(version), /^\d/, path);
    // Those for other hosts than Linux x64, which not every mirror carries.
    if (!path.startsWith("node_modules/@deno/")) match(String(integrity), /^sha512-/, path);
  }
});

test("DESIGN.md gives a reason for every runtime dependency", async () => {
  const { dependencies } = await readJson("package.json");
  const design = await readFile(new URL("../../DESIGN.md", import.meta.url), "utf8");
  const names = Object.keys(dependencies);
  for (const name of names) match(design, new RegExp(`^\\| [^|]*${name}\\b`, "im"), name);
});

/** The two ways out that `platform/` has. */
const OUTGOING = /\bnetwork\.connect\(|\boutbound\.\w+\(/;

test("the broker calls other nodes and what its operator names, and no address that a client brings", async () => {
  const files = (await readSourceFiles("src", [".ts"])).filter(({ text }) => OUTGOING.test(text));
  deepEqual(files.map(({ path }) => path), [
    // The command line and its client.
    "src/cli/http_probe.ts",
    // Only for its public key
    "src/cli/secret_command.ts",
    "src/client/native/native_client.ts",
    // `--metadata-push`
    "src/server/metadata_push.ts",
    // `--cluster`
    "src/server/peers/peer_network.ts",
  ]);
});

test("under Deno the broker may not start programs", () => {
  equal(DENO_PERMISSIONS.find((flag) => /^(?:-A|--allow-(?:all|run))/.test(flag)), undefined);
});

/** In a regular expression: a group with a repetition inside that is repeated. Some texts take it years. */
const NESTED = /\/.*\([^()/]*[^\\/(][+*][^()/]*\)[+*].*\/[a-z]*[.,;)]/;

test("no regular expression repeats without end what repeats without end", async () => {
  match("if (/^(?:a+b?)+$/.test(text))", NESTED);
  const files = [...await readSourceFiles("src", [".ts"]), ...await readSourceFiles("adapters", [".ts"])];
  const found = files.flatMap(({ path, text }) =>
    text.split("\n").filter((line) => NESTED.test(line)).map((line) => `${path}: ${line}`)
  );
  deepEqual(found, []);
});

test("docs/security.md names a test file that exists for each defense", async () => {
  const page = await readFile(new URL("../../docs/security.md", import.meta.url), "utf8");
  const defenses = page.split("\n").filter((line) => /^\| (?!Defense |-)/.test(line));
  equal(defenses.length, 30);
  const testFiles = new Set((await readSourceFiles("test")).map(({ path }) => path));
  for (const defense of defenses) {
    const paths = defense.match(/(?<=`)test\/[^`]+/g) ?? [];
    ok(paths.length > 0, `No test file is named in: ${defense}`);
    for (const path of paths) ok(testFiles.has(path), `${path} does not exist`);
  }
});
