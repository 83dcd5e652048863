/** Runs Workers in workerd, the Cloudflare Workers runtime. */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import { BUN, ROOT } from "../../tools/paths.mjs";
import { CannotRun, npmPackageFile } from "./suite.mjs";

const WORKERD = "workerd@1.20261211.1";
/** The examples' own Wrangler configuration, so that a missing flag or variable fails here too. */
export const WRANGLER_CONFIG: {
  readonly compatibility_date: string;
  readonly compatibility_flags: readonly string[];
  readonly env: Readonly<Record<string, { readonly main: string; readonly vars: Readonly<Record<string, string>> }>>;
} = JSON.parse(readFileSync(join(ROOT, "deploy/workers/wrangler.jsonc"), "utf8").replace(/^\s*\/\/.*$/gm, ""));

function installWorkerd(): string {
  const program = npmPackageFile(WORKERD, "@cloudflare/workerd-linux-64/bin/workerd");
  if (!existsSync(program)) throw new CannotRun(`${WORKERD} has no binary for this platform`);
  return program;
}

/** Bundles each Worker into one module with its own service, as `wrangler deploy` does. Returns the config's path. */
function writeConfig(folder: string, files: readonly string[], brokerUrl: string): string {
  const names = files.map((file) => basename(file, ".ts"));
  const services = names.map((name, at) => {
    const args = ["build", join(ROOT, files[at]!), "--target=node"];
    const { status, stdout, stderr } = spawnSync(BUN, args, { cwd: ROOT, encoding: "utf8" });
    if (status !== 0) throw new Error(stderr);
    writeFileSync(join(folder, `${name}.js`), stdout);
    const { compatibility_date: date, compatibility_flags: flags, env } = WRANGLER_CONFIG;
    const bindings = Object.entries({ ...env[name]?.vars, SENTINEL_URL: brokerUrl })
      .map(([variable, text]) => `(name = "${variable}", text = "${text}")`);
    return `(name = "${name}", worker = (
      modules = [(name = "${name}.js", esModule = embed "${name}.js")], compatibilityDate = "${date}",
      compatibilityFlags = ${JSON.stringify(flags)}, bindings = [${bindings.join(", ")}],
      globalOutbound = "network"))`;
  });
  const sockets = names.map((name) => `(name = "${name}", address = "127.0.0.1:0", http = (), service = "${name}")`);
  const config = join(folder, "workerd.capnp");
  writeFileSync(
    config,
    `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [${services.join(", ")}, (name = "network", network = (allow = ["private", "local"]))],
  sockets = [${sockets.join(", ")}]
);\n`,
  );
  return config;
}

/**
 * Starts the Workers in `files`, which are relative to the project root. `url` returns a Worker's URL, given its file
 * name without `.ts`.
 */
export async function startWorkerd(folder: string, files: readonly string[], brokerUrl: string) {
  const child = spawn(installWorkerd(), ["serve", writeConfig(folder, files, brokerUrl), "--control-fd=3"], {
    stdio: ["ignore", "inherit", "inherit", "pipe"],
  });
  const urls = new Map<string, string>();
  for await (const line of createInterface({ input: child.stdio[3] as NodeJS.ReadableStream })) {
    const event = JSON.parse(line);
    if (event.event === "listen") urls.set(event.socket, `http://127.0.0.1:${event.port}/`);
    if (urls.size === files.length) break;
  }
  if (urls.size < files.length) throw new Error("workerd exited before it was listening");
  return { url: (name: string) => urls.get(name)!, [Symbol.dispose]: () => void child.kill("SIGKILL") };
}
