/**
 * Builds the npm package in `dist/package` and packs it into a tarball in `dist/`. All dependencies are bundled, so the
 * package installs as one unit, loads a few files instead of hundreds, and cannot conflict with library versions in the
 * user's project. The code is not minified, to keep stack traces readable.
 */
import { spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { BUN, ROOT } from "./paths.mjs";

const FOLDER = join(ROOT, "dist/package");
const LIBRARIES = [
  "@noble/hashes",
  "@peculiar/asn1-asym-key",
  "@peculiar/asn1-cms",
  "@peculiar/asn1-csr",
  "@peculiar/asn1-ecc",
  "@peculiar/asn1-pfx",
  "@peculiar/asn1-pkcs8",
  "@peculiar/asn1-pkcs9",
  "@peculiar/asn1-rsa",
  "@peculiar/asn1-schema",
  "@peculiar/asn1-x509",
  "@peculiar/asn1-x509-attr",
  "@peculiar/asn1-x509-post-quantum",
  "@peculiar/utils",
  "@peculiar/x509",
  "@preact/signals",
  "@preact/signals-core",
  "asn1js",
  "aws4fetch",
  "cbor-x",
  "hono",
  "jose",
  "preact",
  "re2js",
  "reflect-metadata",
  "tslib",
  "tsyringe",
  "uplot",
  "zod",
];
/** The CLI, and `startBroker` for each runtime. Shared code is split into separate chunks. */
const ENTRIES = ["node/main.ts", "node/testing.ts", "bun/testing.ts", "deno/testing.ts"];

/** The JSON and CBOR clients and `mintToken` also run in browsers and Workers, so each is one file without imports. */
const CLIENTS = ["client", "cbor_client", "tokens"];
const clientExport = (name, types = "client") => ({
  require: { types: `./${types}.d.cts`, default: `./web/${name}.cjs` },
  default: { types: `./${types}.d.ts`, default: `./web/${name}.js` },
});

/** Order matters: the first matching condition wins, and Bun and Deno also match `node` and `import`. */
const TESTING = {
  bun: { types: "./testing.d.ts", default: "./bun/testing.js" },
  deno: { types: "./testing.d.ts", default: "./deno/testing.js" },
  // Jest loads tests and their imports as CommonJS.
  require: { types: "./testing.d.cts", default: "./node/testing.cjs" },
  default: { types: "./testing.d.ts", default: "./node/testing.js" },
};

/** Builds the package and returns the tarball's path. Throws if a step fails. */
export function buildPackage() {
  rmSync(FOLDER, { recursive: true, force: true });
  mkdirSync(FOLDER, { recursive: true });
  const adapters = join(ROOT, "adapters");
  const build = (...args) => run(BUN, ["build", "--target=node", "--external=bun:*", ...args]);
  const entries = ENTRIES.map((entry) => join(adapters, entry));
  build("--format=esm", "--splitting", `--root=${adapters}`, `--outdir=${FOLDER}`, ...entries);
  build("--format=cjs", `--outfile=${join(FOLDER, "node/testing.cjs")}`, join(adapters, "node/testing.ts"));
  copyFileSync(join(adapters, "node/launcher.cjs"), join(FOLDER, "node/launcher.cjs"));
  for (const name of CLIENTS) {
    for (const [format, ending] of [["esm", "js"], ["cjs", "cjs"]]) {
      const outfile = join(FOLDER, `web/${name}.${ending}`);
      run(BUN, [
        "build",
        "--target=browser",
        `--format=${format}`,
        `--outfile=${outfile}`,
        join(adapters, `web/${name}.ts`),
      ]);
    }
  }
  writeFileSync(join(FOLDER, "package.json"), `${JSON.stringify(manifest(), null, 2)}\n`);
  for (const ending of ["d.ts", "d.cts"]) {
    writeFileSync(
      join(FOLDER, `testing.${ending}`),
      testingDeclarations(ending === "d.ts" ? "./client.js" : "./client.cjs"),
    );
    writeFileSync(join(FOLDER, `client.${ending}`), clientDeclarations());
    writeFileSync(join(FOLDER, `tokens.${ending}`), tokensDeclarations());
  }
  writeFileSync(join(FOLDER, "README.md"), readme());
  writeFileSync(join(FOLDER, "LICENSE"), licenses());
  const [packed] = JSON.parse(run("npm", ["pack", "--json", "--pack-destination", join(ROOT, "dist"), FOLDER]));
  return join(ROOT, "dist", packed.filename);
}

function run(command, args) {
  const { status, stdout, stderr, error } = spawnSync(command, args, { cwd: ROOT, encoding: "utf8" });
  if (status !== 0) throw new Error(`${command} ${args[0]} failed: ${error?.message ?? `${stdout}${stderr}`}`);
  return stdout;
}

function manifest() {
  const { name, version, description, license } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  return {
    name,
    version,
    description,
    license,
    keywords: ["kafka", "log", "broker", "streaming", "testing"],
    type: "module",
    engines: { node: ">=22.18" },
    bin: { sentinel: "./node/launcher.cjs" },
    exports: {
      ".": clientExport("client"),
      "./cbor": clientExport("cbor_client"),
      "./tokens": clientExport("tokens", "tokens"),
      "./testing": TESTING,
      "./package.json": "./package.json",
    },
  };
}

/** The interface's source file contains only types, so it can serve as a declaration file. */
function testingDeclarations(clientModule) {
  const source = readFileSync(join(ROOT, "src/testing/test_broker_interface.ts"), "utf8");
  return `/// <reference lib="esnext.disposable" />
${source.replace("../client/http/client_interface.ts", clientModule)}
${docComment("adapters/node/testing.ts", "startBroker")}
export declare function startBroker<Token extends string = string>(
  options?: TestBrokerOptions<Token>,
): Promise<TestBroker<Token>>;
`;
}

/** Returns the doc comment of an exported function or class, so that the declarations show the same text as the source. */
function docComment(path, name) {
  const source = readFileSync(join(ROOT, path), "utf8");
  const end = source.search(new RegExp(`\\*/\nexport (?:function|class) ${name}\\b`));
  if (end === -1) throw new Error(`${name} in ${path} has no doc comment`);
  return source.slice(source.lastIndexOf("/**", end), end + 2);
}

function clientDeclarations() {
  return `/// <reference lib="esnext.disposable" />
${readFileSync(join(ROOT, "src/client/http/client_interface.ts"), "utf8")}
/** The class of all errors of failed calls. Use it with \`instanceof\`. */
export declare const ClientError: abstract new (...options: never) => ClientError;
${docComment("src/client/http/job.ts", "RetryAfter")}
export declare class RetryAfter extends Error {
  constructor(delayMs: number, message?: string, options?: { cause?: unknown });
  readonly delayMs: number;
}
${docComment("src/client/http/job.ts", "NonRetryable")}
export declare class NonRetryable extends Error {}
${docComment("adapters/web/receive.ts", "receive")}
export declare function receive<Data = unknown, Env = unknown>(
  handler: (job: Job<Data>, env: Env) => unknown,
  options: ReceiveOptions<Env>,
): PushHandler<Env>;
${docComment("adapters/web/client.ts", "createClient")}
export declare function createClient(url: string, options?: ClientOptions): Client;
`;
}

function tokensDeclarations() {
  return `${readFileSync(join(ROOT, "src/client/http/mint_interface.ts"), "utf8")}
${docComment("adapters/web/tokens.ts", "mintToken")}
export declare function mintToken(key: string, options: MintOptions): Promise<string>;
`;
}

/** Builds the package's README from the documentation of its client and testing entry points. */
function readme() {
  const page = (name) => readFileSync(join(ROOT, "docs", name), "utf8");
  return `${page("client.md")}\n${page("testing.md").replace(/^#/gm, "##")}`;
}

/** Returns Sentinel's license followed by those of the bundled libraries, which must be distributed with their code. */
export function licenses() {
  const own = readFileSync(join(ROOT, "LICENSE"), "utf8");
  const others = LIBRARIES.map((name) => {
    const folder = join(ROOT, "node_modules", name);
    const file = readdirSync(folder).find((each) => /^LICENSE(\.txt|\.md)?$/.test(each));
    return `\n---- ${name}\n\n${readFileSync(join(folder, file), "utf8")}`;
  });
  return `${own}${others.join("")}`;
}
