/**
 * Runs a server under test in a separate process on the same runtime. The load generator and the server then do not
 * share an event loop, and on a two-core machine each has its own core.
 */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { commandFor } from "./runtime.ts";

/** The ports on which a server listens. A port is absent if the server has no such listener. */
export interface ServerAddresses {
  readonly binaryPort?: number;
  /** The additional plaintext port of a broker that uses TLS. */
  readonly plainPort?: number | undefined;
  readonly httpPort?: number;
}

export interface ServerProcess {
  readonly addresses: ServerAddresses;
  readonly processId: number;
  /** Shuts the server down cleanly by closing its standard input. */
  stop(): Promise<void>;
  /** Kills the server with SIGKILL. */
  kill(): Promise<void>;
}

/**
 * Runs `bench/servers/<entry>.ts` with `options` as its JSON argument. Resolves once the server has printed its ports.
 */
export async function startServerProcess(entry: string, options: object): Promise<ServerProcess> {
  const [program, ...args] = commandFor(`bench/servers/${entry}.ts`, [JSON.stringify(options)]);
  const child = spawn(program!, args, { stdio: ["pipe", "pipe", "inherit"] });
  const exited = new Promise<void>((resolve) => child.on("exit", () => resolve()));
  const addresses = JSON.parse(await firstLine(child, entry)) as ServerAddresses;
  return {
    addresses,
    processId: child.pid!,
    async stop() {
      child.stdin.end();
      await exited;
    },
    async kill() {
      child.kill("SIGKILL");
      await exited;
    },
  };
}

function firstLine(child: ChildProcess, entry: string): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = "";
    child.stdout!.on("data", (chunk) => {
      text += String(chunk);
      const end = text.indexOf("\n");
      if (end >= 0) resolve(text.slice(0, end));
    });
    child.on("error", reject);
    child.on("exit", (code) => reject(new Error(`Server ${entry} exited with code ${code} before it was listening`)));
  });
}

/** `/proc` reports CPU time in hundredths of a second, regardless of the kernel's tick rate. */
const TICK_MS = 10;

/** Returns the user and system CPU time of all threads of a process, in milliseconds. Returns NaN outside Linux. */
export async function cpuTimeMs(processId: number): Promise<number> {
  try {
    const stat = await readFile(`/proc/${processId}/stat`, "utf8");
    // Field 2 is the command name in parentheses and may contain any character. Fields 14 and 15 are user and system
    // time.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
  } catch {
    return NaN;
  }
}

/** Returns the resident set size of a process, in bytes. */
export async function residentBytes(processId: number): Promise<number> {
  try {
    const status = await readFile(`/proc/${processId}/status`, "utf8");
    return Number(/^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1]) * 1024;
  } catch {
    const listed = spawnSync("ps", ["-o", "rss=", "-p", String(processId)], { encoding: "utf8" });
    return Number(listed.stdout) * 1024;
  }
}
