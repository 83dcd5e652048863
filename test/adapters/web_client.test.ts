/** Verifies that the package's main entry bundles small and uses no runtime-specific API. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
/** With every export. An application that imports only `createClient` or `receive` bundles less. */
const BYTES_MAX = 42_000;

function bundle(entry: string): string {
  const args = ["build", entry, "--minify", "--target=browser", "--format=esm"];
  const { status, stdout, stderr } = spawnSync(`${ROOT}node_modules/.bin/bun`, args, { cwd: ROOT, encoding: "utf8" });
  assert.equal(status, 0, stderr);
  return stdout;
}

test("the client bundle is under 42 KB minified and references no runtime API", () => {
  const text = bundle("adapters/web/client.ts");
  assert.ok(text.length > 5_000 && text.length < BYTES_MAX, `${text.length} bytes`);
  assert.doesNotMatch(text, /\b(?:process|Buffer|Deno|Bun|require)\b|node:|\beval\b|new Function/);
});
