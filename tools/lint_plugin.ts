/**
 * Lint rules that keep clocks, randomness, timers and runtime APIs out of `src/`. The core must behave identically on
 * Bun, on Deno and in a seeded simulation, so it accesses its environment only through `src/platform/`.
 */

type Context = Deno.lint.RuleContext;
type Visitor = Deno.lint.LintVisitor;
type Node = Deno.lint.Node;

/** Runtime-specific globals, each with a hint about what to use instead. */
const RUNTIME_GLOBALS: ReadonlyMap<string, string> = new Map([
  ["Deno", "Inject the dependency as an argument and implement it in adapters/deno."],
  ["Bun", "Inject the dependency as an argument and implement it in adapters/bun."],
  ["process", "Use Terminal from platform/terminal.ts."],
  ["Buffer", "Use Uint8Array."],
  ["console", "Use Terminal or the injected log function."],
  ["fetch", "Use Network, or accept a fetch function as an argument."],
  ["crypto", "Use Random from platform/random.ts."],
  ["navigator", "Use Platform.runtime."],
  ["require", "Use a static import."],
  ["globalThis", "Inject the dependency as an argument."],
]);
const TIMERS: ReadonlySet<string> = new Set([
  "setTimeout",
  "setInterval",
  "setImmediate",
  "clearTimeout",
  "clearInterval",
  "clearImmediate",
]);
const PLAIN_ERRORS: ReadonlySet<string> = new Set([
  "Error",
  "TypeError",
  "RangeError",
  "SyntaxError",
  "AggregateError",
]);
/** Static members of `Date` that do not read the clock. */
const PURE_DATE_MEMBERS: ReadonlySet<string> = new Set(["UTC", "parse"]);
/** Node.js built-in modules, which can also be imported without the `node:` prefix. */
const NODE_MODULES: ReadonlySet<string> = new Set(
  ("assert async_hooks buffer child_process cluster crypto dgram diagnostics_channel dns events fs http http2 https " +
    "inspector module net os path perf_hooks process readline stream timers tls tty url util v8 vm worker_threads zlib")
    .split(" "),
);
/** The simulator never runs these files, so they can load optional features on first use. */
const NOT_SIMULATED = /^(?:cli\/|testing\/|server\/server\.ts$)/;
const CORE = new URL("../src/", import.meta.url).pathname;

/** Returns the path relative to this project's `src/`, or null if the file is outside it. */
function pathInCore(filename: string): string | null {
  const path = new URL(`file://${filename.replaceAll("\\", "/")}`).pathname;
  return path.startsWith(CORE) ? path.slice(CORE.length) : null;
}

/** Creates a rule that applies only to files in `src/`. */
function coreRule(create: (context: Context, path: string) => Visitor): Deno.lint.Rule {
  return {
    create(context) {
      const path = pathInCore(context.filename);
      return path === null ? {} : create(context, path);
    },
  };
}

/** Compares nodes by source range, because the linter may return different objects for the same node. */
function isSame(node: { readonly range: Deno.lint.Range } | null, other: Node): boolean {
  return node !== null && node.range[0] === other.range[0] && node.range[1] === other.range[1];
}

/** Whether `node` is only the name of a member, import, export or label, and not a variable reference. */
function isOnlyAName(node: Deno.lint.Identifier): boolean {
  const parent = node.parent as Node;
  switch (parent.type) {
    case "MemberExpression":
      return isSame(parent.property, node) && !parent.computed;
    case "Property":
      return isSame(parent.key, node) && !parent.computed && !parent.shorthand;
    case "MethodDefinition":
    case "PropertyDefinition":
    case "TSPropertySignature":
    case "TSMethodSignature":
    case "TSAbstractMethodDefinition":
    case "TSAbstractPropertyDefinition":
      return isSame(parent.key, node);
    case "ImportSpecifier":
      return !isSame(parent.local, node);
    case "ExportSpecifier":
      return isSame(parent.exported, node);
    case "TSQualifiedName":
      return isSame(parent.right, node);
    case "LabeledStatement":
    case "BreakStatement":
    case "ContinueStatement":
      return true;
    default:
      return false;
  }
}

/** Whether `node` declares a variable, function, class, parameter or import. */
function isDeclaration(node: Deno.lint.Identifier): boolean {
  const parent = node.parent as Node;
  switch (parent.type) {
    case "RestElement":
    case "ArrayPattern":
      return true;
    case "VariableDeclarator":
    case "ClassDeclaration":
      return isSame(parent.id, node);
    case "ImportSpecifier":
    case "ImportDefaultSpecifier":
    case "ImportNamespaceSpecifier":
      return isSame(parent.local, node);
    case "FunctionDeclaration":
      return isSame(parent.id, node) || parent.params.some((parameter) => isSame(parameter, node));
    case "ArrowFunctionExpression":
    case "FunctionExpression":
    case "TSEmptyBodyFunctionExpression":
    case "TSFunctionType":
      return (parent.params as Node[]).some((parameter) => isSame(parameter, node));
    case "TSMethodSignature":
      return !isSame(parent.key, node);
    case "AssignmentPattern":
      return isSame(parent.left, node);
    case "Property":
      return isSame(parent.value, node) && parent.parent.type === "ObjectPattern";
    default:
      return false;
  }
}

/**
 * Reports references to global variables. If a file declares the same name anywhere (for example, a parameter named
 * `fetch`), all uses of that name in the file are allowed.
 */
function forEachGlobal(names: (name: string) => boolean, report: (node: Deno.lint.Identifier) => void): Visitor {
  const declared = new Set<string>();
  const used: Deno.lint.Identifier[] = [];
  return {
    Identifier(node) {
      if (!names(node.name)) return;
      if (isDeclaration(node)) declared.add(node.name);
      else if (!isOnlyAName(node)) used.push(node);
    },
    "Program:exit"() {
      for (const node of used) if (!declared.has(node.name)) report(node);
    },
  };
}

/** Returns the member name in `a.name` or `a["name"]`. */
function memberName(node: Deno.lint.MemberExpression): string | null {
  const property = node.property as Node;
  if (property.type === "Identifier" && !node.computed) return property.name;
  return property.type === "Literal" && typeof property.value === "string" ? property.value : null;
}

const noRuntimeImport = coreRule((context, path) => {
  const check = (node: { source?: Deno.lint.StringLiteral | null }): void => {
    const source = node.source;
    if (source === null || source === undefined) return;
    const name = source.value;
    if (name === "node:util" && path.startsWith("cli/")) return;
    const isRuntimeModule = /^(node|bun|npm|jsr|ext|data|file|https?):/.test(name) || name === "bun";
    if (!isRuntimeModule && !NODE_MODULES.has(name.split("/", 1)[0]!)) return;
    context.report({
      node: source as Node,
      message: `The core imports "${name}"`,
      hint: "Inject the dependency as an argument and implement it in adapters/.",
    });
  };
  return { ImportDeclaration: check, ExportNamedDeclaration: check, ExportAllDeclaration: check };
});

const noDynamicImport = coreRule((context, path) => ({
  ImportExpression(node) {
    if (NOT_SIMULATED.test(path)) return;
    context.report({
      node,
      message: "The core uses a dynamic import",
      hint: "Use a static import. A dynamic import takes a different number of microtasks on each runtime.",
    });
  },
}));

const noClock = coreRule((context) => ({
  ...forEachGlobal((name) => name === "Date" || name === "performance" || name === "Temporal", (node) => {
    const parent = node.parent as Node;
    if (node.name === "Date") {
      if (parent.type === "NewExpression" && isSame(parent.callee, node) && parent.arguments.length > 0) return;
      if (parent.type === "MemberExpression" && PURE_DATE_MEMBERS.has(memberName(parent) ?? "")) return;
      if (parent.type === "TSTypeReference") return;
    }
    context.report({ node, message: `The core reads the clock through ${node.name}`, hint: "Use platform/clock.ts." });
  }),
}));

const noRandom = coreRule((context) => ({
  MemberExpression(node) {
    if (node.object.type !== "Identifier" || node.object.name !== "Math" || memberName(node) !== "random") return;
    context.report({ node, message: "The core uses Math.random", hint: "Use platform/random.ts." });
  },
}));

const noTimer = coreRule((context) =>
  forEachGlobal((name) => TIMERS.has(name), (node) => {
    context.report({ node, message: `The core uses ${node.name}`, hint: "Use Clock.after from platform/clock.ts." });
  })
);

const noRuntimeGlobal = coreRule((context) =>
  forEachGlobal((name) => RUNTIME_GLOBALS.has(name), (node) => {
    context.report({
      node,
      message: `The core uses the runtime global ${node.name}`,
      hint: RUNTIME_GLOBALS.get(node.name)!,
    });
  })
);

const noFinallyCall = coreRule((context) => ({
  CallExpression(node) {
    if (node.callee.type !== "MemberExpression" || memberName(node.callee) !== "finally") return;
    context.report({
      node,
      message: "The core calls .finally()",
      hint:
        "Use try/finally. Bun and Deno run .finally() in a different number of microtasks, so simulation traces differ.",
    });
  },
}));

const noPlainError = coreRule((context) => ({
  ThrowStatement(node) {
    const thrown = node.argument as Node;
    if (thrown.type !== "NewExpression" && thrown.type !== "CallExpression") return;
    if (thrown.callee.type !== "Identifier" || !PLAIN_ERRORS.has(thrown.callee.name)) return;
    context.report({
      node,
      message: `The core throws a plain ${thrown.callee.name}`,
      hint:
        "Use assert for bugs and SentinelError or PlatformError for caller or I/O errors. Return expected failures.",
    });
  },
}));

const noEnum = coreRule((context) => ({
  TSEnumDeclaration(node) {
    context.report({ node, message: "The core declares an enum", hint: "Use a union of strings or a const object." });
  },
}));

const noBytesInstanceof = coreRule((context) => ({
  BinaryExpression(node) {
    if (node.operator !== "instanceof" || node.right.type !== "Identifier" || node.right.name !== "Uint8Array") return;
    context.report({
      node,
      message: "The core uses instanceof Uint8Array",
      hint: "Use isBytes from bytes/is_bytes.ts, which also recognizes arrays of another realm, as under jsdom.",
    });
  },
}));

const plugin: Deno.lint.Plugin = {
  name: "core",
  rules: {
    "no-runtime-import": noRuntimeImport,
    "no-dynamic-import": noDynamicImport,
    "no-clock": noClock,
    "no-random": noRandom,
    "no-timer": noTimer,
    "no-runtime-global": noRuntimeGlobal,
    "no-finally-call": noFinallyCall,
    "no-plain-error": noPlainError,
    "no-enum": noEnum,
    "no-bytes-instanceof": noBytesInstanceof,
  },
};

export default plugin;
