/** Runs Workers in workerd, the Cloudflare Workers runtime. */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import { BUN, ROOT } from "../../tools/paths.mjs";
import { cacheDirectory, CannotRun, install } from "./suite.mjs";

const WORKERD = "workerd@1.20261211.1";

function installWorkerd(): string {
  const folder = join(cacheDirectory(), WORKERD);
  const program = join(folder, "node_modules/@cloudflare/workerd-linux-64/bin/workerd");
  if (!existsSync(program)) {
    mkdirSync(folder, { recursive: true });
    install("npm", ["install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", folder, WORKERD]);
  }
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
    return `(name = "${name}", worker = (
      modules = [(name = "${name}.js", esModule = embed "${name}.js")], compatibilityDate = "2026-04-01",
      compatibilityFlags = ["nodejs_compat"], bindings = [(name = "SENTINEL_URL", text = "${brokerUrl}")],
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
  return { url: (name: string) => urls.get(name)!, [Symbol.dispose]: () => void child.kill("SIGKILL") };
}
