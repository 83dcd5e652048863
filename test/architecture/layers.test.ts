import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import {
  findCycle,
  findImportCycles,
  findWrongImports,
  importsOf,
  MAY_IMPORT,
  MAY_IMPORT_PACKAGES,
  staticImportsOf,
} from "./layers.ts";
import { readSourceFiles } from "./source_files.ts";

test("imports in src/ follow the layer table", async () => {
  const files = await readSourceFiles("src");
  ok(files.length > 0);
  equal(findWrongImports(files).join("\n"), "");
});

test("the layer table has no cycle", () => {
  deepEqual(findCycle(MAY_IMPORT), []);
  for (const layer of Object.keys(MAY_IMPORT_PACKAGES)) ok(layer in MAY_IMPORT, layer);
});

test("src/ and adapters/ have no run-time import cycle", async () => {
  deepEqual(findImportCycles([...await readSourceFiles("src"), ...await readSourceFiles("adapters")]), []);
});

test("no production entry point imports the test broker", async () => {
  const files = [...await readSourceFiles("src"), ...await readSourceFiles("adapters")];
  const texts = new Map(files.map(({ path, text }) => [path, text]));
  const testingFilesOf = (entry: string): string[] => {
    const reached = new Set([entry]);
    for (const path of reached) {
      for (const target of importsOf(texts.get(path) ?? "").filter((each) => each.startsWith("."))) {
        reached.add(new URL(target, `file:///${path}`).pathname.slice(1));
      }
    }
    ok(reached.size > 1, `${entry} imports nothing`);
    return [...reached].filter((path) => /\btest(?:ing\b|_)/.test(path));
  };
  for (const runtime of ["bun", "deno", "node"]) {
    deepEqual(testingFilesOf(`adapters/${runtime}/main.ts`), []);
    ok(testingFilesOf(`adapters/${runtime}/testing.ts`).includes("src/testing/faults.ts"));
  }
  for (const client of ["client", "cbor_client", "tokens"]) deepEqual(testingFilesOf(`adapters/web/${client}.ts`), []);
});

test("a standalone broker starts without loading the optional features", async () => {
  const files = [...await readSourceFiles("src"), ...await readSourceFiles("adapters")];
  const imports = staticImportsOf(files);
  const loaded = new Set(["adapters/bun/main.ts"]);
  for (const path of loaded) for (const target of imports.get(path) ?? []) loaded.add(target);
  ok(loaded.has("src/server/server.ts"));
  const optional = [
    "src/cli/all_commands.ts",
    "src/client/native/native_client.ts",
    "src/protocols/grpc/grpc_session.ts",
    "src/protocols/kafka/handlers.ts",
    "src/protocols/native/native_session.ts",
    "src/server/peers/bootstrap.ts",
    "src/tiered_storage/tiered_storage.ts",
  ];
  deepEqual(optional.filter((path) => loaded.has(path) || !imports.has(path)), []);
});

test("findImportCycles() reports value imports and ignores type imports", () => {
  const withBackEdge = (text: string) =>
    findImportCycles([{ path: "src/a.ts", text: `import { b } from "./b.ts";` }, { path: "src/b.ts", text }]);
  deepEqual(withBackEdge(`import { a } from "./a.ts";`), ["src/a.ts -> src/b.ts -> src/a.ts"]);
  deepEqual(withBackEdge(`import type { A } from "./a.ts";`), []);
});

test("findCycle() returns the layers in a cycle", () => {
  deepEqual(findCycle({ a: [], b: ["a", "c"], c: ["d"], d: ["b"] }), ["b", "c", "d"]);
});

test("importsOf() finds every form of import", () => {
  const text = [
    `import "./effects.ts";`,
    `import { a } from "./one.ts";`,
    `import type { B } from './two.ts';`,
    `import {`,
    `  c,`,
    `  type D,`,
    `} from "./three.ts";`,
    `export * from "./four.ts";`,
    `export {`,
    `  e,`,
    `} from "./five.ts";`,
    `const later = import("./six.ts");`,
    `type F = import("./seven.ts").F;`,
    `// import { no } from "./comment.ts";`,
    `/* import { no } from "./comment.ts"; */`,
    `export const from = "text";`,
  ].join("\n");
  const names = ["effects", "five", "four", "one", "seven", "six", "three", "two"];
  deepEqual(importsOf(text).sort(), names.map((name) => `./${name}.ts`));
});

test("findWrongImports() reports forbidden imports and accepts allowed ones", () => {
  const wrong = (path: string, target: string) => findWrongImports([{ path, text: `import { a } from "${target}";` }]);
  for (
    const [path, target] of [
      ["src/base/a.ts", "../bytes/b.ts"],
      ["src/broker/a.ts", "../http/b.ts"],
      ["src/broker/a.ts", "../storage/segments/b.ts"],
      ["src/http/a.ts", "../protocols/native/b.ts"],
      ["src/protocols/native/wire/a.ts", "../handlers.ts"],
      ["src/storage/a.ts", "./segments/b.ts"],
      ["src/server/a.ts", "../../adapters/bun/disk.ts"],
      ["src/http/a.ts", "cborg"],
      ["src/cluster/a.ts", "zod"],
      ["src/http/a.ts", "honolulu"],
      ["src/nowhere/a.ts", "../base/assert.ts"],
      ["src/broker/a.ts", "../nowhere/b.ts"],
    ] as const
  ) deepEqual(wrong(path, target), [`${path} -> ${target}`]);
  for (
    const [path, target] of [
      ["src/bytes/a.ts", "../base/assert.ts"],
      ["src/protocols/native/a.ts", "./wire/b.ts"],
      ["src/storage/segments/a.ts", "../partition_log.ts"],
      ["src/http/a.ts", "hono/streaming"],
      ["src/cli/a.ts", "node:util"],
    ] as const
  ) deepEqual(wrong(path, target), []);
});
