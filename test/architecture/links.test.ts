/** Verifies that links in Markdown files, and references to `docs/` in other files, point to something that exists. */
import { deepEqual, ok } from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { test } from "node:test";
import { anchorsOf, findBrokenLinks } from "./links.ts";
import type { SourceFile } from "./source_files.ts";

const ROOT = new URL("../../", import.meta.url);
/** Dependencies, build output and hidden directories of tools, at any depth. */
const SKIPPED_DIRECTORY = /^(?:node_modules|dist|\.(?!ci$|github$).*)$/;
const SOURCE_FILE = /\.(?:ts|tsx|mjs|json|ya?ml|sh|py|html|proto|properties|service)$|Dockerfile$|^\.ci\//;

/** Lists files without Git, so that the tests also run in a source archive. */
async function listFiles(directory = ""): Promise<string[]> {
  const entries = await readdir(new URL(directory, ROOT), { withFileTypes: true });
  const paths = await Promise.all(entries.map(async (entry) => {
    const path = directory + entry.name;
    if (!entry.isDirectory()) return [path];
    // `data` is the default data directory of `npm start`.
    return SKIPPED_DIRECTORY.test(entry.name) || path === "data" ? [] : await listFiles(`${path}/`);
  }));
  return paths.flat().sort();
}

async function readFiles(paths: readonly string[]): Promise<SourceFile[]> {
  const files: SourceFile[] = [];
  for (const path of paths) files.push({ path, text: await readFile(new URL(path, ROOT), "utf8") });
  return files;
}

test("relative links and anchors in all Markdown files resolve", async () => {
  const paths = await listFiles();
  const pages = await readFiles(paths.filter((path) => path.endsWith(".md")));
  ok(pages.some(({ path }) => path === "docs/README.md"));
  deepEqual(findBrokenLinks(pages, paths), []);
});

test("documentation pages that source files mention exist", async () => {
  const paths = await listFiles();
  const pages = await readFiles(paths.filter((path) => /^docs\/.*\.md$/.test(path)));
  const anchors = new Map(pages.map(({ path, text }) => [path, anchorsOf(text)]));
  const sources = await readFiles(paths.filter((path) => SOURCE_FILE.test(path)));
  const mentions = sources.flatMap(({ path, text }) =>
    [...text.matchAll(/(?<!\w\/|[\w-])(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g)].map((match) => ({ path, match }))
  );
  ok(mentions.length > 0);
  const broken = mentions.filter(({ match: [, page, anchor] }) =>
    anchor === undefined ? !anchors.has(page!) : !anchors.get(page!)?.has(anchor)
  );
  deepEqual(broken.map(({ path, match }) => `${path}: ${match[0]}`), []);
});

test("findBrokenLinks() reports missing files and anchors, and ignores code and absolute URLs", () => {
  const text = [
    "# Title",
    "[a](#title) [b](b.md#whats-new-1) [c](../src/) [d](../src/main.ts#L1) [e](https://example.com/x.md)",
    "`[f](span.md)`",
    "```sh",
    "# comment [g](fence.md)",
    "```",
    '[h](#comment) [i](b.md#old) ![j](missing.png) <img src="missing.svg"> [k](../sr)',
    "[l]: missing.md",
  ].join("\n");
  const pages = [{ path: "guide/a.md", text }, { path: "guide/b.md", text: "## What's `new`?\n## What's new" }];
  deepEqual(
    findBrokenLinks(pages, ["guide/a.md", "guide/b.md", "src/main.ts"]),
    ["#comment", "b.md#old", "missing.png", "missing.svg", "../sr", "missing.md"].map((link) => `guide/a.md: ${link}`),
  );
});
