/**
 * Third-party load generators for comparing brokers. Each broker is driven by the same program with the same settings.
 */
import { spawn, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../runtime.ts";

/** The directory in which jars and packages are cached between runs. The interop suites share it. */
export const CACHE: string = process.env["SENTINEL_INTEROP_CACHE"] ?? `${ROOT}.interop`;
const CONFLUENT_VERSION = "2.16.1";
const PROGRAM = new URL("./confluent_load.py", import.meta.url).pathname;

/** Installs confluent-kafka-python into the cache, unless it is already there. */
export function installConfluent(): void {
  const packages = confluentPackages();
  if (existsSync(packages)) return;
  const args = ["-m", "pip", "install", "-q", "--target", packages, `confluent-kafka==${CONFLUENT_VERSION}`];
  const run = spawnSync("python3", args, { encoding: "utf8" });
  if (run.status !== 0) throw new Error(`Cannot install confluent-kafka-python: ${run.error ?? run.stderr}`);
}

function confluentPackages(): string {
  return join(CACHE, `confluent-kafka-${CONFLUENT_VERSION}`);
}

/** Runs `confluent_load.py`. Its docstring describes the options and results. */
export async function confluent(port: number, options: object): Promise<Readonly<Record<string, number>>> {
  const args = [PROGRAM, `127.0.0.1:${port}`, JSON.stringify(options)];
  const env = { ...process.env, PYTHONPATH: confluentPackages(), PYTHONDONTWRITEBYTECODE: "1" };
  return JSON.parse(await outputOf("python3", args, env)) as Record<string, number>;
}

/** Runs Kafka's ProducerPerformance tool and returns records per second. */
export async function producerPerformance(
  libraries: string,
  port: number,
  load: { readonly topic: string; readonly records: number; readonly bytes: number },
): Promise<number> {
  const out = await outputOf("java", [
    "-Xmx512m",
    "-cp",
    `${libraries}/*`,
    "org.apache.kafka.tools.ProducerPerformance",
    ...["--topic", load.topic, "--num-records", String(load.records), "--record-size", String(load.bytes)],
    ...["--throughput", "-1", "--command-property", `bootstrap.servers=127.0.0.1:${port}`, "acks=all"],
    ...["linger.ms=5", "batch.size=1000000"],
  ], process.env);
  const found = [...out.matchAll(/records sent, ([\d.]+) records\/sec/g)].at(-1);
  if (found === undefined) throw new Error(`Unexpected output from ProducerPerformance: ${out}`);
  return Number(found[1]);
}

/** Runs a program to completion and returns its standard output. Rejects if the exit code is not 0. */
export function outputOf(
  command: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv = process.env,
): Promise<string> {
  const child = spawn(command, args, { env, stdio: ["ignore", "pipe", "pipe"] });
  let out = "";
  let errors = "";
  child.stdout.on("data", (chunk) => out += String(chunk));
  child.stderr.on("data", (chunk) => errors = (errors + String(chunk)).slice(-2_000));
  return new Promise((resolve, reject) => {
    child.on("error", reject);
    child.on(
      "close",
      (code) => code === 0 ? resolve(out) : reject(new Error(`${command} exited with code ${code}: ${errors}`)),
    );
  });
}

/** Syncs a directory's files and evicts them from the page cache, so that the next read comes from disk. */
export async function dropFromPageCache(folder: string): Promise<void> {
  const code = "import os,sys\nos.sync()\nfor d,_,fs in os.walk(sys.argv[1]):\n  for f in fs:\n" +
    "    n=os.open(os.path.join(d,f),os.O_RDONLY); os.posix_fadvise(n,0,0,os.POSIX_FADV_DONTNEED); os.close(n)";
  await outputOf("python3", ["-c", code, folder], process.env);
}

/**
 * Touches and frees memory, so that a virtual machine's host has already backed the pages when the page cache grows.
 * Otherwise the page faults depend on what ran earlier and distort the measurement (observed: 0.2 s or 2.5 s of kernel
 * time per GB).
 */
export async function touchMemory(bytes: number): Promise<void> {
  const code = "import mmap,sys\nm=mmap.mmap(-1,int(sys.argv[1]))\nfor at in range(0,len(m),4096): m[at]=1";
  await outputOf("python3", ["-c", code, String(bytes)], process.env);
}
