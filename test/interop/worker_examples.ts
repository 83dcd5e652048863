/** Runs the commands of `deploy/workers/README.md`, and compares their output with the README's. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { nodeProgram } from "../../tools/node_program.mjs";
import { ROOT } from "../../tools/paths.mjs";
import { equal, until } from "../clients/checks.mjs";
import { npmPackageFile } from "./suite.mjs";

const FOLDER = join(ROOT, "deploy/workers");
const WRANGLER = "wrangler@4.173.1";

export interface Example {
  /** The Wrangler environment. */
  readonly name: string;
  readonly steps: readonly { readonly command: string; readonly output: string | undefined }[];
}

export function readExamples(): Example[] {
  const text = readFileSync(join(FOLDER, "README.md"), "utf8");
  return [...text.matchAll(/^npx wrangler dev --env (\w+)\n([^]*?)^```/gm)].map(([, name, rest]) => ({
    name: name!,
    steps: [...rest!.matchAll(/^([^#\n].*)\n(?:# (.*)\n)?/gm)].map(([, command, output]) => ({
      command: command!,
      output,
    })),
  }));
}

/** Replaces only the addresses. A command that reads from the broker is repeated, because the Worker may still be busy. */
export async function runSteps({ steps }: Example, brokerUrl: string, workerUrl: string): Promise<void> {
  for (const { command, output } of steps) {
    const line = command.replaceAll("localhost:8080", new URL(brokerUrl).host)
      .replaceAll("localhost:8787", new URL(workerUrl).host);
    const run = async (): Promise<string> => (await promisify(execFile)("sh", ["-c", line])).stdout.trim();
    if (output === undefined) equal(/"code":/.exec(await run())?.input, undefined, `the error of ${command}`);
    else if (command.includes("localhost:8080")) {
      await until(async () => await run() === output, `${command}: ${output}`);
    } else equal(await run(), output, `the output of ${command}`);
  }
}

/** Runs `wrangler dev` for an example. */
export async function startWrangler(name: string, brokerUrl: string, stateFolder: string) {
  const program = npmPackageFile(WRANGLER, "wrangler/bin/wrangler.js");
  const addresses = ["--ip", "127.0.0.1", "--port", "0", "--inspector-port", "0", "--var", `SENTINEL_URL:${brokerUrl}`];
  const child = spawn(nodeProgram(24), [program, "dev", "--env", name, "--persist-to", stateFolder, ...addresses], {
    cwd: FOLDER,
    env: { ...process.env, NO_COLOR: "1", WRANGLER_SEND_METRICS: "false", XDG_CONFIG_HOME: stateFolder },
    stdio: ["ignore", "pipe", "inherit"],
    detached: true,
  });
  const exited = once(child, "exit");
  const ready = new Promise<string>((resolve) =>
    createInterface({ input: child.stdout }).on("line", (line) => {
      const url = /Ready on (http:\S+)/.exec(line)?.[1];
      if (url !== undefined) resolve(url);
    })
  );
  const url = await Promise.race([ready, exited]);
  if (typeof url !== "string") throw new Error(`wrangler dev --env ${name} exited with code ${url[0]}`);
  return {
    url,
    async [Symbol.asyncDispose]() {
      // Wrangler starts workerd and esbuild in its process group.
      process.kill(-child.pid!, "SIGKILL");
      await exited;
    },
  };
}
