import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { readSourceFiles } from "./source_files.ts";
import {
  checkSizes,
  FILE_LINES_MAX,
  findNonstandardTerms,
  findOneWayCodecs,
  findStyleViolations,
  findUnrunTests,
  FUNCTION_LINES_MAX,
  functionsOf,
  lineCount,
} from "./conventions.ts";

/** Files that may exceed the limit because they hold a single concept. */
const LONG_FILES: Readonly<Record<string, number>> = {};
/** Functions that may exceed the limit, as `path: first line`. This list may only shrink. */
const LONG_FUNCTIONS: Readonly<Record<string, number>> = {};

const program = async () => [...await readSourceFiles("src"), ...await readSourceFiles("adapters")];

test("files in src/ and adapters/ stay within the line limit", async () => {
  const sizes = new Map((await program()).map(({ path, text }) => [path, lineCount(text)]));
  equal(checkSizes(sizes, FILE_LINES_MAX, LONG_FILES).join("\n"), "");
});

test("functions in src/ and adapters/ stay within the line limit", async () => {
  const sizes = new Map<string, number>();
  for (const { path, text } of await program()) {
    const lines = text.split("\n");
    for (const { line, lines: size } of functionsOf(text)) sizes.set(`${path}: ${lines[line - 1]!.trim()}`, size);
  }
  equal(checkSizes(sizes, FUNCTION_LINES_MAX, LONG_FUNCTIONS).join("\n"), "");
});

test("the HTTP client uses no built-in that Node.js 20 lacks", async () => {
  const newer = /\b(Promise\.(withResolvers|try)|(Map|Object)\.groupBy|Array\.fromAsync|Iterator\.from)\b/;
  const files = await readSourceFiles("src/client/http");
  deepEqual(files.filter(({ text }) => newer.test(text)).map(({ path }) => path), []);
});

test("source files follow the naming and formatting conventions", async () => {
  const folders = ["src", "adapters", "test", "bench", "tools", "dashboard"];
  const files = (await Promise.all(folders.map((folder) => readSourceFiles(folder, [".ts", ".tsx", ".mjs"])))).flat();
  equal(files.flatMap(findStyleViolations).join("\n"), "");
});

test("names in src/ and adapters/ use standard terms", async () => {
  deepEqual((await program()).flatMap(findNonstandardTerms), []);
  deepEqual(findNonstandardTerms({ path: "src/node_keeper.ts", text: "const lastAnswers = 1, amend = 2;" }), [
    'src/node_keeper.ts: src/node_keeper.ts uses "keeper" instead of controller or reconciler',
    'src/node_keeper.ts: lastAnswers uses "answer" instead of response or result',
  ]);
});

test("class names are unique in src/ and adapters/", async () => {
  const names = (await program()).flatMap(({ text }) =>
    text.match(/(?<=^(?:export )?(?:abstract )?class )\w+/gm) ?? []
  );
  deepEqual(names.filter((name, at) => names.indexOf(name) !== at), []);
});

test("every storage encoder has a decoder in the same file", async () => {
  equal((await readSourceFiles("src/storage")).flatMap(findOneWayCodecs).join("\n"), "");
});

test("no test is marked skip or only, and only known bugs are marked todo", async () => {
  const files = (await readSourceFiles("test")).filter(({ path }) => !path.startsWith("test/architecture/"));
  equal(files.flatMap(findUnrunTests).join("\n"), "");
});

test("tests use HANG_MS_MAX instead of their own timeouts, which a busy machine could exceed", async () => {
  const files = (await readSourceFiles("test")).filter(({ path }) => !path.startsWith("test/architecture/"));
  deepEqual(files.filter(({ text }) => /\btimeout: \d/.test(text)).map(({ path }) => path), []);
});

test("findUnrunTests() allows todo only in test/known_bugs/", () => {
  const text = 'test("a", { todo: true }, run);\ntest.todo("b", run);\ntest("c", { skip: true }, run);\n';
  deepEqual(findUnrunTests({ path: "test/broker/a.test.ts", text }), [
    'test/broker/a.test.ts:1 has a test marked "todo"',
    'test/broker/a.test.ts:2 has a test marked "todo"',
    'test/broker/a.test.ts:3 has a test marked "skip"',
  ]);
  deepEqual(findUnrunTests({ path: "test/known_bugs/a.test.ts", text }), [
    'test/known_bugs/a.test.ts:3 has a test marked "skip"',
  ]);
});

test("functionsOf() measures every kind of function", () => {
  const text = [
    "export async function one(a: number): Promise<void> {", // 1
    "  if (a > 1) {",
    "    a;",
    "  }",
    "}", // 5
    "const two = (a: number) => {",
    "  a;",
    "};", // 8
    "class Three {",
    "  readonly #four = 4;",
    "  async five(", // 11
    "    a: number,",
    "  ): Promise<void> {",
    "    for (const b of [a]) {",
    "    }",
    "  }", // 16
    "  get six(): { a: number } {",
    "    return call({",
    "      a: 1,",
    "    });",
    "  }", // 21
    "}",
    "interface Seven {",
    "  eight(",
    "    a: number,",
    "  ): void;",
    "}",
  ].join("\n");
  const found = functionsOf(text).map(({ line, lines }) => [line, lines]);
  deepEqual(found, [[1, 5], [6, 3], [11, 6], [17, 5]]);
});

test("checkSizes() reports oversized entries and outdated exceptions", () => {
  const sizes = new Map([["small", 3], ["listed", 12], ["shrunk", 11], ["new", 13]]);
  deepEqual(checkSizes(sizes, 10, { listed: 12, shrunk: 15, small: 20, gone: 11 }), [
    "new has 13 lines; the limit is 10",
    "shrunk has 11 lines; lower its exception of 15",
    "small no longer needs an exception",
    "gone no longer needs an exception",
  ]);
});

test("findStyleViolations() and findOneWayCodecs() report injected violations", () => {
  const text = `\tconst a = 1;\n${"x".repeat(141)}\n// ${"TO" + "DO"}: later\n`;
  deepEqual(findStyleViolations({ path: "src/a/byte_utils.ts", text }), [
    "src/a/byte_utils.ts has a generic name",
    "src/a/byte_utils.ts:1 has a tab",
    "src/a/byte_utils.ts:2 has 141 columns",
    "src/a/byte_utils.ts:3 marks unfinished work",
  ]);
  deepEqual(findStyleViolations({ path: "src/a/ByteReader.ts", text: "" }), [
    "src/a/ByteReader.ts is not in snake_case",
  ]);
  deepEqual(findStyleViolations({ path: "src/a/commonplace.ts", text: "" }), []);
  const codec = "export function encodeIndex() {}\nexport function encodeSlot() {}\nexport function decodeSlot() {}\n";
  deepEqual(findOneWayCodecs({ path: "x.ts", text: codec }), ["x.ts: encodeIndex has no decodeIndex"]);
});
