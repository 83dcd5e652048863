/** Verifies that the generated reference pages in `docs/` are up to date and complete. */
import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { prose, replaceRegion, table } from "../../tools/docs/markdown.ts";
import { generateReference, REFERENCES } from "../../tools/docs/references.ts";
import { readSourceFiles } from "./source_files.ts";

const readPage = (name: string) => readFile(new URL(`../../docs/${name}`, import.meta.url), "utf8");

for (const path of Object.keys(REFERENCES)) {
  test(`${path} matches the code`, async () => {
    const { current, generated } = await generateReference(path);
    ok(current === generated, `${path} is out of date. Run "npm run docs" and commit the result`);
  });
}

test("docs/metrics.md lists every metric in the source", async () => {
  const source = (await readSourceFiles("src/metrics")).map(({ text }) => text).join("");
  const defined = new Set(source.match(/(?<=")(?:sentinel|process)_\w+(?=")/g));
  const listed = (await readPage("metrics.md")).match(/(?<=^\| `)\w+(?=` \|)/gm)!;
  deepEqual(listed.sort(), [...defined].sort(), "tools/docs/metrics.ts must use every feature that has metrics");
});

test("guides mention only metrics that exist", async () => {
  const listed = new Set((await readPage("metrics.md")).match(/(?<=^\| `)\w+(?=` \|)/gm));
  const unknown = (await readSourceFiles("docs", [".md"])).flatMap(({ path, text }) =>
    (text.match(/(?<=`)sentinel_\w+[a-z](?=`)/g) ?? []).filter((name) => !listed.has(name))
      .map((name) => `${path}: ${name}`)
  );
  deepEqual(unknown, []);
});

test("docs/command-line.md has a section for every command module", async () => {
  const page = await readPage("command-line.md");
  const names = (await readSourceFiles("src/cli")).flatMap(({ path }) => /(\w+)_command\.ts$/.exec(path)?.[1] ?? []);
  ok(names.length > 0);
  deepEqual(names.filter((name) => !page.includes(`\n### sentinel ${name}\n`)), []);
});

test("replaceRegion() replaces only the named region, and throws if it is missing", () => {
  const page = (content: string) =>
    `Intro\n<!-- BEGIN GENERATED a: do not edit, run "npm run docs" -->\n${content}<!-- END GENERATED a -->\nOutro\n`;
  const expected = page("<!-- deno-fmt-ignore-start -->\n\nnew $&\n\n<!-- deno-fmt-ignore-end -->\n");
  equal(replaceRegion(page("old\n"), "a", "new $&"), expected);
  throws(() => replaceRegion(page(""), "b", "new"), /BEGIN GENERATED b/);
});

test("prose() and table() escape characters that Markdown would interpret", () => {
  equal(
    prose("use --bucket with AWS_* for <name>, `a_*` or __b_c (docs/tls.md)"),
    "Use `--bucket` with AWS\\_\\* for \\<name>, `a_*` or \\_\\_b_c ([tls.md](tls.md))",
  );
  equal(table(["A"], [["true|false"]]), "| A |\n| --- |\n| true\\|false |");
});
