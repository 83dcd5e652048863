/**
 * Runs a third-party producer as a child process: `PROGRAM HOST:PORT,… TOPIC PARTITIONS NAME`. The program sends the
 * values `NAME 0`, `NAME 1` and so on to the partitions in round-robin order, about 100 per second, until its standard
 * input is closed. For each record it prints `PARTITION OFFSET NUMBER` on acknowledgement, or `error TEXT` if the
 * client library reports a failure. The environment variable `REQUEST_TIMEOUT_MS` sets `request.timeout.ms`, if the
 * client supports it.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Send } from "./history.ts";

export interface ProducerCommand {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string | undefined>>;
}

export interface ProducerProgramTarget {
  readonly addresses: readonly string[];
  readonly topic: string;
  readonly partitions: number;
  readonly onAcknowledged: (partition: number, offset: number) => void;
}

interface Ack {
  readonly partition: number;
  readonly offset: number;
  readonly number: number;
}

export class ProducerProgram implements AsyncDisposable {
  readonly name: string;
  /** Errors that the client library reported, and any other output of the program. */
  readonly errors: string[] = [];
  readonly #target: ProducerProgramTarget;
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  readonly #acks: Ack[] = [];
  readonly #lastAckMs = new Map<number, number>();
  #longestGapMs = 0;

  constructor({ name, command, args, env }: ProducerCommand, target: ProducerProgramTarget) {
    const { addresses, topic, partitions } = target;
    this.name = name;
    this.#target = target;
    this.#child = spawn(command, [...args, addresses.join(","), topic, String(partitions), name], {
      stdio: ["pipe", "pipe", "inherit"],
      ...(env === undefined ? {} : { env: env as NodeJS.ProcessEnv }),
    });
    const lines = createInterface(this.#child.stdout!);
    lines.on("line", (line) => this.#onLine(line));
    this.#exited = Promise.all([once(this.#child, "close"), once(lines, "close")]);
  }

  /** Returns whether every partition has acknowledged a record since `sinceMs`, a `performance.now()` time. */
  hasAcksSince(sinceMs: number): boolean {
    return [...this.#lastAckMs.values()].filter((atMs) => atMs > sinceMs).length === this.#target.partitions;
  }

  /** Returns and resets the longest interval between two acknowledgements of one partition. */
  takeGapMs(): number {
    const gapMs = this.#longestGapMs;
    this.#longestGapMs = 0;
    return gapMs;
  }

  /** In send order. */
  get sends(): readonly Send[] {
    return this.#acks.toSorted((one, other) => one.number - other.number).map(({ partition, offset, number }) => ({
      kind: "send",
      producer: this.name,
      partition: `${this.#target.topic}-${partition}`,
      values: [`${this.name} ${number}`],
      outcome: offset,
    }));
  }

  /** Stops sending, and resolves when all outstanding records have completed and the program has exited. */
  async finish(): Promise<void> {
    this.#child.stdin!.end();
    await this.#exited;
    if (this.#child.exitCode !== 0) this.errors.push(`exited with ${this.#child.exitCode ?? this.#child.signalCode}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#exited;
  }

  #onLine(line: string): void {
    const numbers = /^(\d+) (\d+) (\d+)$/.exec(line);
    if (numbers === null) return void this.errors.push(line);
    const [partition, offset, number] = numbers.slice(1).map(Number) as [number, number, number];
    const nowMs = performance.now();
    this.#longestGapMs = Math.max(this.#longestGapMs, nowMs - (this.#lastAckMs.get(partition) ?? nowMs));
    this.#lastAckMs.set(partition, nowMs);
    this.#acks.push({ partition, offset, number });
    this.#target.onAcknowledged(partition, offset);
  }
}
