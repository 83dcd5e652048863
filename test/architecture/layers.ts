import type { SourceFile } from "./source_files.ts";

/**
 * The folders that each folder of src/ may import, in addition to itself and base/. A nested folder is listed before
 * its parent so that it matches first.
 *
 * Imports only point down:
 *
 *   testing → cli → server → http, protocols, tiered_storage → metrics → broker
 *   broker → coordinator → partitions → metadata → cluster → storage, raft → records → bytes → base
 *   broker, coordinator → security → metadata
 *
 * Protocols do not import each other, and the broker imports no protocol.
 */
export const MAY_IMPORT: Readonly<Record<string, readonly string[]>> = {
  "base": [],
  "bytes": [],
  "cbor": ["bytes"],
  "platform": [],
  "schema": ["bytes"],
  "records": ["bytes", "platform"],
  "raft": [],
  "sasl": ["bytes", "platform"],
  "storage/compaction": ["bytes", "records", "platform", "storage"],
  "storage/segments": ["bytes", "schema", "records", "platform", "storage", "storage/compaction"],
  "storage/lsm_log": ["bytes", "records", "platform", "storage", "storage/compaction"],
  "storage/lsm": ["bytes", "platform", "storage"],
  "storage": ["bytes", "schema", "records", "platform"],
  "cluster": [
    "bytes",
    "schema",
    "raft",
    "records",
    "platform",
    "storage",
    "storage/segments",
    "storage/lsm",
    "storage/lsm_log",
  ],
  "metadata": ["bytes", "records", "platform", "storage", "cluster"],
  "security": ["bytes", "platform", "sasl", "metadata"],
  "partitions": ["bytes", "records", "platform", "storage", "storage/lsm_log", "cluster", "metadata"],
  "coordinator": [
    "bytes",
    "cbor",
    "schema",
    "records",
    "platform",
    "storage",
    "storage/lsm_log",
    "cluster",
    "metadata",
    "security",
    "partitions",
  ],
  "broker": [
    "bytes",
    "cbor",
    "records",
    "platform",
    "sasl",
    "storage",
    "cluster",
    "metadata",
    "security",
    "partitions",
    "coordinator",
  ],
  "tiered_storage": [
    "bytes",
    "records",
    "platform",
    "storage",
    "storage/segments",
    "cluster",
    "metadata",
    "partitions",
    "coordinator",
    "broker",
  ],
  "metrics": ["platform", "security", "partitions", "coordinator", "broker"],
  "protocols/native/wire": ["bytes", "cbor", "records", "sasl"],
  "protocols/native": [
    "bytes",
    "cbor",
    "records",
    "platform",
    "security",
    "partitions",
    "coordinator",
    "broker",
    "metrics",
    "protocols/native/wire",
  ],
  "protocols/kafka/wire": ["bytes", "schema", "records"],
  "protocols/kafka": [
    "bytes",
    "schema",
    "records",
    "platform",
    "sasl",
    "metadata",
    "security",
    "partitions",
    "coordinator",
    "broker",
    "metrics",
    "protocols/kafka/wire",
  ],
  "protocols/grpc/http2": ["bytes"],
  "protocols/grpc/protobuf": ["bytes"],
  "protocols/grpc": [
    "bytes",
    "records",
    "platform",
    "security",
    "partitions",
    "broker",
    "metrics",
    "protocols/grpc/http2",
    "protocols/grpc/protobuf",
  ],
  "client/native": ["bytes", "cbor", "records", "platform", "sasl", "protocols/native/wire"],
  "client/http": ["bytes", "platform"],
  "http": [
    "bytes",
    "cbor",
    "records",
    "platform",
    "metadata",
    "security",
    "partitions",
    "coordinator",
    "broker",
    "metrics",
  ],
  "server": [
    "bytes",
    "records",
    "platform",
    "sasl",
    "storage",
    "storage/segments",
    "cluster",
    "broker",
    "security",
    "partitions",
    "tiered_storage",
    "metrics",
    "http",
    "protocols/native",
    "protocols/native/wire",
    "protocols/kafka",
    "protocols/grpc",
    "protocols/grpc/http2",
  ],
  "cli": [
    "bytes",
    "cbor",
    "records",
    "platform",
    "sasl",
    "storage",
    "storage/segments",
    "cluster",
    "broker",
    "metrics",
    "metadata",
    "coordinator",
    "client/native",
    "protocols/native/wire",
    "server",
  ],
  "testing": [
    "bytes",
    "platform",
    "sasl",
    "metadata",
    "partitions",
    "broker",
    "http",
    "protocols/kafka",
    "protocols/kafka/wire",
    "client/http",
    "server",
    "cli",
  ],
};

/** The packages that each folder may import, including subpaths. Only adapters may import other packages. */
export const MAY_IMPORT_PACKAGES: Readonly<Record<string, readonly string[]>> = {
  "base": ["zod"],
  "sasl": ["@noble/hashes"],
  "security": ["@noble/hashes", "zod"],
  "partitions": ["@noble/hashes"],
  "coordinator": ["@noble/hashes"],
  "broker": ["@noble/hashes"],
  "protocols/native/wire": ["zod"],
  "protocols/kafka": ["re2js"],
  "tiered_storage": ["zod", "@noble/hashes"],
  "client/native": ["zod"],
  "http": ["hono", "zod"],
  "server": ["zod"],
  "cli": ["zod", "node:util"],
};

const IMPORTS = [
  /^[ \t]*(?:import|export)\b[^"'`;()]*?\bfrom\s*["']([^"']+)["']/gm, // named imports and re-exports
  /^[ \t]*import\s*["']([^"']+)["']/gm, // side-effect imports
  /\b(?:import|require)\s*\(\s*["'`]([^"'`]+)["'`]/g, // dynamic and type imports
];

/** Returns every module that a file imports or re-exports. */
export function importsOf(text: string): string[] {
  const code = text.replace(/\/\*[\s\S]*?\*\//g, "").replace(/^\s*\/\/.*$/gm, "");
  return IMPORTS.flatMap((pattern) => [...code.matchAll(pattern)].map((match) => match[1]!));
}

/** Returns the layer of a path relative to src/, or null. */
function layerOf(path: string): string | null {
  return Object.keys(MAY_IMPORT).find((layer) => path.startsWith(`${layer}/`)) ?? null;
}

function isAllowed(file: string, target: string): boolean {
  const mine = layerOf(file);
  if (mine === null) return false;
  if (!target.startsWith(".")) {
    return (MAY_IMPORT_PACKAGES[mine] ?? []).some((name) => target === name || target.startsWith(`${name}/`));
  }
  const resolved = new URL(target, `file:///src/${file}`).pathname;
  if (!resolved.startsWith("/src/")) return false;
  const theirs = layerOf(resolved.slice("/src/".length));
  return theirs !== null && (theirs === mine || theirs === "base" || MAY_IMPORT[mine]!.includes(theirs));
}

/** Imports that the table does not allow, as `file -> target`; paths start with `src/`. */
export function findWrongImports(files: readonly SourceFile[]): string[] {
  return files.flatMap(({ path, text }) =>
    importsOf(text).filter((target) => !isAllowed(path.slice("src/".length), target))
      .map((target) => `${path} -> ${target}`)
  );
}

/** Returns the layers that are part of a dependency cycle or depend on one. */
export function findCycle(table: Readonly<Record<string, readonly string[]>>): string[] {
  const built = new Set<string>();
  let layers = Object.keys(table);
  while (true) {
    const left = layers.filter((layer) => !table[layer]!.every((needed) => built.has(needed)));
    for (const layer of layers) if (!left.includes(layer)) built.add(layer);
    if (left.length === layers.length) return left;
    layers = left;
  }
}

/** The files that each file loads as soon as it is loaded itself. */
export function staticImportsOf(files: readonly SourceFile[]): Map<string, string[]> {
  return new Map(files.map(({ path, text }) => [
    path,
    [...text.matchAll(/^(?:import|export) (?!type )[^;]*?from "(\.[^"]+)";/gm)]
      .map((match) => new URL(match[1]!, `file:///${path}`).pathname.slice(1)),
  ]));
}

/** Cycles of imports that exist at run time, each as `a -> b -> a`. Type-only and dynamic imports are not counted. */
export function findImportCycles(files: readonly SourceFile[]): string[] {
  const imports = staticImportsOf(files);
  const cycles: string[] = [];
  const visited = new Set<string>();
  const visit = (path: string, stack: readonly string[]): void => {
    if (stack.includes(path)) cycles.push([...stack.slice(stack.indexOf(path)), path].join(" -> "));
    if (visited.has(path)) return;
    visited.add(path);
    for (const target of imports.get(path) ?? []) visit(target, [...stack, path]);
  };
  for (const path of imports.keys()) visit(path, []);
  return cycles;
}
