/** Runs the reference server of the Durable Streams protocol on Node.js, with its file-backed store. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { createInterface } from "node:readline";
import { ROOT } from "../runtime.ts";
import { outputOf } from "./load_tools.ts";

const PACKAGE = "@durable-streams/server";
const VERSION = "0.3.7";
const PROGRAM = `import { DurableStreamTestServer } from "${PACKAGE}";
const server = new DurableStreamTestServer({ host: "127.0.0.1", port: 0, dataDir: process.argv[1] });
console.log(await server.start());`;

export interface StreamServer extends AsyncDisposable {
  readonly name: string;
  readonly url: string;
}

export async function startReferenceServer(directory: string): Promise<StreamServer> {
  const folder = `${ROOT}.bench/durable-streams-${VERSION}`;
  if (!existsSync(`${folder}/node_modules/${PACKAGE}`)) {
    await mkdir(folder, { recursive: true });
    await outputOf("npm", ["install", "--no-audit", "--no-fund", "--prefix", folder, `${PACKAGE}@${VERSION}`]);
  }
  await mkdir(directory, { recursive: true });
  const args = ["--input-type=module", "--eval", PROGRAM, directory];
  const child = spawn("node", args, { cwd: folder, stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(child, "exit");
  const stop = async (): Promise<void> => {
    child.kill("SIGKILL");
    await exited;
  };
  for await (const url of createInterface({ input: child.stdout })) {
    if (!url.startsWith("http://")) continue;
    child.stdout.resume();
    return { name: `${PACKAGE} ${VERSION}`, url, [Symbol.asyncDispose]: stop };
  }
  throw new Error(`${PACKAGE} exited before it was listening`);
}
