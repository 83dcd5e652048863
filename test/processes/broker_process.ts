/** Starts, observes, stops and kills a broker in a child process. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import { connectNative, type NativeClient } from "../../src/client/native/native_client.ts";
import { currentPlatform } from "../adapters/current.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import {
  ended,
  type Ending,
  gather,
  ownKind,
  type ProgramKind,
  type SpawnOptions,
  spawnSentinel,
} from "./sentinel_command.ts";

const READY_POLL_MS = 5;

export interface BrokerOptions extends Omit<SpawnOptions, "stdio"> {
  readonly kind?: ProgramKind;
  readonly subcommand?: "serve" | "restore";
  /** The data directory. Without it, the broker runs with `--memory`. */
  readonly dataPath?: string;
  readonly args?: readonly string[];
}

let brokersStarted = 0;

export class BrokerProcess implements AsyncDisposable {
  readonly #child: ChildProcess;
  readonly #out: () => string;
  readonly #errors: () => string;
  readonly exited: Promise<Ending>;
  #hasExited = false;
  #readyFile: string;
  /** `host:port`, set once the broker is ready. */
  binary = "";
  /** `http://host:port`, set once the broker is ready. */
  http = "";

  /** Spawns the process without waiting. Call `ready` to wait, or use `startBroker`. */
  constructor({ kind = ownKind, subcommand = "serve", dataPath, args = [], ...spawned }: BrokerOptions) {
    brokersStarted += 1;
    this.#readyFile = join(tmpdir(), `sentinel-ready-${process.pid}-${brokersStarted}.json`);
    const where = dataPath === undefined ? ["--memory"] : ["--data", dataPath];
    this.#child = spawnSentinel(
      kind,
      [subcommand, "--port", "0", "--http-port", "0", ...where, "--ready-file", this.#readyFile, ...args],
      spawned,
    );
    this.#out = gather(this.#child.stdout);
    this.#errors = gather(this.#child.stderr);
    // The process can run indefinitely. Only `stop` has a deadline.
    this.exited = ended(this.#child, "serve", 2 ** 30).then(async (ending) => {
      this.#hasExited = true;
      await rm(this.#readyFile, { force: true });
      return ending;
    });
  }

  get out(): string {
    return this.#out();
  }

  get errors(): string {
    return this.#errors();
  }

  get hasExited(): boolean {
    return this.#hasExited;
  }

  get pid(): number {
    return this.#child.pid!;
  }

  /** Waits for the ready file. Throws with the process output if it exits or times out first. */
  async ready(): Promise<this> {
    for (let waitedMs = 0; waitedMs < HANG_MS_MAX; waitedMs += READY_POLL_MS) {
      const found = await readFile(this.#readyFile, "utf8").catch(() => null);
      if (found !== null) {
        const { binary, http, pid } = JSON.parse(found);
        if (pid !== this.pid) throw new Error(`The ready file names process ${pid}, not ${this.pid}`);
        this.binary = binary;
        this.http = http;
        return this;
      }
      if (this.#hasExited) throw new Error(`The broker ended before it was ready: ${this.out}${this.errors}`);
      await pause(READY_POLL_MS);
    }
    await this.kill();
    throw new Error(`The broker is not ready after ${HANG_MS_MAX} ms: ${this.out}${this.errors}`);
  }

  /** Resolves on the next standard output, or when the process exits. */
  async nextOutput(): Promise<void> {
    await Promise.race([once(this.#child.stdout!, "data"), this.exited]);
  }

  signal(name: "SIGTERM" | "SIGINT" | "SIGKILL" | "SIGSTOP" | "SIGCONT"): void {
    // Avoids `child.kill`, after which Deno reports the signal as the cause of exit even if the process handled it.
    if (!this.#hasExited) process.kill(this.pid, name);
  }

  /** `kill -9`. */
  async kill(): Promise<void> {
    this.signal("SIGKILL");
    await this.exited;
  }

  /** Sends SIGTERM unless `signalSent`, and waits for the exit. On timeout, kills the process and throws. */
  async stop({ signalSent = false }: { readonly signalSent?: boolean } = {}): Promise<Ending> {
    if (!signalSent) this.signal("SIGTERM");
    const timer = new AbortController();
    const late = pause(HANG_MS_MAX, null, { signal: timer.signal }).catch(() => null);
    const ending = await Promise.race([this.exited, late]);
    timer.abort();
    if (ending === null) {
      await this.kill();
      throw new Error(`The broker did not end within ${HANG_MS_MAX} ms of the signal: ${this.out}${this.errors}`);
    }
    return ending;
  }

  /** Opens a native connection that the caller must close. */
  connect(): Promise<NativeClient> {
    const { network, clock } = currentPlatform();
    return connectNative(network, clock, addressOf(this.binary));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#hasExited) await this.kill();
  }
}

export async function startBroker(options: BrokerOptions = {}): Promise<BrokerProcess> {
  return await new BrokerProcess(options).ready();
}

export function addressOf(text: string): { readonly host: string; readonly port: number } {
  const at = text.lastIndexOf(":");
  return { host: text.slice(0, at), port: Number(text.slice(at + 1)) };
}
