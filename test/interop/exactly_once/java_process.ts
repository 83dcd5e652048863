import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { JAVA_FLAGS } from "../kafka_libraries.mjs";

const ERROR_CHARS_KEPT = 4_000;

/** A JVM whose output is captured. */
export class JavaProcess {
  out = "";
  /** The end of stderr. */
  errors = "";
  /** Resolves to the exit code, or to null after a kill. */
  readonly exited: Promise<number | null>;
  readonly #child: ChildProcess;

  /** A killed JVM leaves its extracted native libraries behind, so its temporary files go to `folder`. */
  constructor(folder: string, classPath: string, args: readonly string[]) {
    const properties = [`-Djava.io.tmpdir=${folder}`, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"];
    const child = spawn("java", [...JAVA_FLAGS, "-XX:-UsePerfData", ...properties, "-cp", classPath, ...args]);
    child.stdout.on("data", (chunk) => this.out += chunk);
    child.stderr.on("data", (chunk) => this.errors = (this.errors + chunk).slice(-ERROR_CHARS_KEPT));
    this.#child = child;
    this.exited = once(child, "close").then(([code]) => code);
  }

  get hasExited(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.exited;
  }

  /** Waits for the exit and returns stdout. Throws if the program fails, or runs for longer than `waitMsMax`. */
  async output(waitMsMax: number): Promise<string> {
    const timer = setTimeout(() => void this.kill(), waitMsMax);
    const code = await this.exited;
    clearTimeout(timer);
    if (code === 0) return this.out;
    const ending = code === null ? `timed out after ${waitMsMax} ms` : `exited with ${code}`;
    throw new Error(`The JVM ${ending}:\n${this.out.slice(-ERROR_CHARS_KEPT)}\n${this.errors}`);
  }
}
