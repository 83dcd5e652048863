/** Verifies the claims of docs/security.md that can be checked in the source, and that the tests it names exist. */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { DENO_PERMISSIONS } from "../../tools/start.mjs";
import { readSourceFiles } from "./source_files.ts";

async function readJson(name: string) {
  return JSON.parse(await readFile(new URL(`../../${name}`, import.meta.url), "utf8"));
}

test("the lockfile pins every package by version and checksum", async () => {
  const { packages } = await readJson("package-lock.json");
  const entries = Object.entries(packages as Record<string, Record<string, unknown>>).filter(([path]) => path !== "");
  ok(entries.length > 10);
  for (const [path, { version, integrity }] of entries) {
    match(String(version), /^\d/, path);
    // Not every mirror carries the Deno binaries for platforms other than Linux x64, so they have no checksum.
    if (!path.startsWith("node_modules/@deno/")) match(String(integrity), /^sha512-/, path);
  }
});

test("DESIGN.md gives a reason for every runtime dependency", async () => {
  const { dependencies } = await readJson("package.json");
  const design = await readFile(new URL("../../DESIGN.md", import.meta.url), "utf8");
  const names = Object.keys(dependencies);
  for (const name of names) match(design, new RegExp(`^\\| [^|]*${name}\\b`, "im"), name);
});

/** The two ways in which `platform/` opens an outbound connection. */
const OUTGOING = /\bnetwork\.connect\(|\boutbound\.\w+\(/;

test("outbound connections are opened only by code that uses operator-configured addresses", async () => {
  const files = (await readSourceFiles("src", [".ts"])).filter(({ text }) => OUTGOING.test(text));
  deepEqual(files.map(({ path }) => path), [
    // The command line and its client.
    "src/cli/http_probe.ts",
    // Only derives the public key.
    "src/cli/secret_command.ts",
    "src/client/native/native_client.ts",
    // `--push-allow`
    "src/coordinator/subscription/endpoint_connector.ts",
    // `--oidc`
    "src/security/oidc_keys.ts",
    // `--metadata-push`
    "src/server/metadata_push.ts",
    // `--cluster`
    "src/server/peers/peer_network.ts",
    // The other nodes of a test cluster.
    "src/testing/peer_switch.ts",
  ]);
});

test("the broker's Deno permissions exclude subprocesses", () => {
  equal(DENO_PERMISSIONS.find((flag) => /^(?:-A|--allow-(?:all|run))/.test(flag)), undefined);
});

/** Matches a regular expression with nested quantifiers, which can cause catastrophic backtracking. */
const NESTED = /\/.*\([^()/]*[^\\/(][+*][^()/]*\)[+*].*\/[a-z]*[.,;)]/;

test("regular expressions have no nested quantifiers", async () => {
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
  equal(defenses.length, 36);
  const testFiles = new Set((await readSourceFiles("test")).map(({ path }) => path));
  for (const defense of defenses) {
    const paths = defense.match(/(?<=`)test\/[^`]+/g) ?? [];
    ok(paths.length > 0, `No test file is named in: ${defense}`);
    for (const path of paths) ok(testFiles.has(path), `${path} does not exist`);
  }
});
