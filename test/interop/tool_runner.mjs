/** Runs Kafka's command-line tools in one shared JVM. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { ROOT } from "../../tools/paths.mjs";
import { compileJava, JAVA_FLAGS } from "./kafka_libraries.mjs";

const PROGRAM = join(ROOT, "test/interop/programs/KafkaTools.java");
export const TOOLS = "org.apache.kafka.tools";

/** Compiles the runner and returns a class path that includes it and the tools. */
export function compileToolRunner(cache, classPath) {
  return compileJava(cache, classPath, PROGRAM);
}

/** A long-lived JVM that runs tools on request. */
export class ToolRunner {
  #child;
  #responses;

  constructor(classPath) {
    this.#child = spawn("java", [...JAVA_FLAGS, "-cp", classPath, "KafkaTools"], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.#responses = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  /** Runs a tool and returns its stdout. Throws unless it exits with `code`. */
  async run(tool, args, { input = "", code = 0 } = {}) {
    const result = await this.execute(tool, args, input);
    if (result.code === code) return result.out;
    const text = `${result.out} ${result.errors}`.trim().replace(/\s+/g, " ").slice(0, 500);
    throw new Error(`${tool} exited with ${result.code}: ${text}`);
  }

  /** Runs a tool and returns its exit code, stdout and stderr. */
  async execute(tool, args, input = "") {
    const name = tool.includes(".") ? tool : `${TOOLS}.${tool}`;
    this.#child.stdin.write(`${[name, Buffer.from(input).toString("base64"), ...args].join("\t")}\n`);
    const { value, done } = await this.#responses.next();
    if (done) throw new Error("the JVM has exited");
    const [code, out, errors] = value.split("\t");
    const textOf = (base64) => Buffer.from(base64, "base64").toString("utf8");
    return { code: Number(code), out: textOf(out), errors: textOf(errors) };
  }

  stop() {
    this.#child.stdin.end();
  }
}
