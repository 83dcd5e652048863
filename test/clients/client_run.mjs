/** Runs a client's check program and parses its output, whose format is described in `checks.mjs`. */
import { spawn } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { ROOT } from "../../tools/paths.mjs";
import { IS_CLUSTER, peerAddress } from "./broker_process.mjs";

/** A program that completes no check for this long is hung. Its total time depends on the machine's load. */
const CHECK_MS_MAX = 240_000;
const LINE = /^(ok|failed|none) ([\w -]+): (.*)$/;

/** The results of one client's checks. */
export class ClientRun {
  /** `{result: "ok" | "failed" | "none", capability, text}`, in the order reported. */
  checks = [];
  #name;
  #version;
  #file;

  /**
   * `name` labels the client's row in the compatibility table. `version` covers the client and its runtime. A second
   * suite for the same client passes a different `file`, and the table merges the results.
   */
  constructor(name, version, file = name) {
    this.#name = name;
    this.#version = version;
    this.#file = file;
  }

  /** Records and prints the result of one check, run by either the harness or the client program. */
  add(result, capability, text) {
    this.checks.push({ result, capability, text });
    console.log(`${result === "failed" ? "FAILED" : result.padEnd(6)}  ${this.#name}: ${capability}: ${text}`);
  }

  count(result) {
    return this.checks.filter((check) => check.result === result).length;
  }

  /**
   * Runs `command` to completion. Output other than check results is shown only if the program fails.
   */
  async program(command, args, { env = {}, cwd = ROOT } = {}) {
    const child = spawn(command, args, {
      cwd,
      env: { ...process.env, ...env },
      stdio: ["ignore", "pipe", "pipe"],
    });
    const timer = setTimeout(() => child.kill("SIGKILL"), CHECK_MS_MAX);
    let other = "";
    child.stderr.on("data", (chunk) => other = (other + chunk).slice(-4_000));
    const exited = new Promise((resolve) => {
      child.on("error", (error) => resolve(error.message));
      child.on("close", (code, signal) => resolve(code ?? signal));
    });
    for await (const line of createInterface({ input: child.stdout })) {
      const parts = LINE.exec(line);
      if (parts === null) other = `${other}${line}\n`.slice(-4_000);
      else {
        this.add(parts[1], parts[2], parts[3]);
        timer.refresh();
      }
    }
    const code = await exited;
    clearTimeout(timer);
    if (code !== 0) {
      this.add("failed", "the program", `exited with ${code}: ${other.trim().replace(/\s*\n\s*/g, " | ")}`);
    }
  }

  /**
   * Saves the results for `npm run test:interop -- --table`. Runs against an external broker or a cluster are not
   * saved.
   */
  save() {
    if (peerAddress() !== null || IS_CLUSTER) return;
    const directory = join(ROOT, ".interop", "clients");
    mkdirSync(directory, { recursive: true });
    const file = join(directory, `${this.#file.replace(/[^\w.-]+/g, "_")}.json`);
    writeFileSync(file, JSON.stringify({ name: this.#name, version: this.#version, checks: this.checks }, null, 1));
  }
}
