/**
 * Another client's producer as a program: `PROGRAM HOST:PORT,… TOPIC PARTITIONS NAME`. It sends the values `NAME 0`,
 * `NAME 1` and so on to the partitions in turn, about a hundred a second, until its standard input ends. For each record it
 * prints `PARTITION OFFSET NUMBER` when it is acknowledged, or `error TEXT` when the application is told that it was not.
 * `REQUEST_TIMEOUT_MS` in its environment is its `request.timeout.ms`, if it knows that.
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

interface Answer {
  readonly partition: number;
  readonly offset: number;
  readonly number: number;
}

export class ProducerProgram implements AsyncDisposable {
  readonly name: string;
  /** What the application was told of records that were not stored, and what the program said before it failed. */
  readonly errors: string[] = [];
  readonly #target: ProducerProgramTarget;
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown>;
  readonly #answers: Answer[] = [];
  readonly #answeredMs = new Map<number, number>();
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
    lines.on("line", (line) => this.#note(line));
    this.#ended = Promise.all([once(this.#child, "close"), once(lines, "close")]);
  }

  /** Whether each partition has answered since that moment, by `performance.now()`. */
  isAnsweredSince(sinceMs: number): boolean {
    return [...this.#answeredMs.values()].filter((atMs) => atMs > sinceMs).length === this.#target.partitions;
  }

  /** The longest time in which a partition gave no answer since the last call. */
  takeGapMs(): number {
    const gapMs = this.#longestGapMs;
    this.#longestGapMs = 0;
    return gapMs;
  }

  /** In the order of sending. */
  get sends(): readonly Send[] {
    return this.#answers.toSorted((one, other) => one.number - other.number).map(({ partition, offset, number }) => ({
      kind: "send",
      producer: this.name,
      partition: `${this.#target.topic}-${partition}`,
      values: [`${this.name} ${number}`],
      outcome: offset,
    }));
  }

  /** Sends nothing new, and resolves when everything has its answer. */
  async finish(): Promise<void> {
    this.#child.stdin!.end();
    await this.#ended;
    if (this.#child.exitCode !== 0) this.errors.push(`it ended with ${this.#child.exitCode ?? this.#child.signalCode}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }

  #note(line: string): void {
    const numbers = /^(\d+) (\d+) (\d+)$/.exec(line);
    if (numbers === null) return void this.errors.push(line);
    const [partition, offset, number] = numbers.slice(1).map(Number) as [number, number, number];
    const nowMs = performance.now();
    this.#longestGapMs = Math.max(this.#longestGapMs, nowMs - (this.#answeredMs.get(partition) ?? nowMs));
    this.#answeredMs.set(partition, nowMs);
    this.#answers.push({ partition, offset, number });
    this.#target.onAcknowledged(partition, offset);
  }
}
