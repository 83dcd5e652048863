import type { Clock } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";

/** Size of the output buffer. Large writes keep the number of system calls low. */
const BUFFER_BYTES = 256 * 1024;
const LF = 0x0a;

/**
 * Buffered standard output. A command that prints a lot checks `isFull` and awaits `flush`, so that a slow reader of a
 * pipe applies backpressure.
 */
export class Output {
  readonly #terminal: Terminal;
  readonly #encoder: TextEncoder = new TextEncoder();
  #buffer: Uint8Array<ArrayBuffer> = new Uint8Array(BUFFER_BYTES);
  #filled = 0;
  #isPipeClosed = false;

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  /** True once the reader has closed the pipe. Further output is discarded. */
  get isPipeClosed(): boolean {
    return this.#isPipeClosed;
  }

  get isFull(): boolean {
    return this.#filled >= BUFFER_BYTES;
  }

  text(text: string): void {
    this.bytes(this.#encoder.encode(text));
  }

  line(text: string): void {
    this.text(text);
    this.endLine();
  }

  bytes(bytes: Uint8Array): void {
    this.#ensureCapacity(bytes.length);
    this.#buffer.set(bytes, this.#filled);
    this.#filled += bytes.length;
  }

  endLine(): void {
    this.#ensureCapacity(1);
    this.#buffer[this.#filled++] = LF;
  }

  /** Resolves when the operating system has accepted all buffered bytes. */
  async flush(): Promise<void> {
    if (this.#filled === 0) return;
    const bytes = this.#buffer.subarray(0, this.#filled);
    this.#buffer = new Uint8Array(BUFFER_BYTES);
    this.#filled = 0;
    if (!this.#isPipeClosed && !(await this.#terminal.writeOut(bytes))) this.#isPipeClosed = true;
  }

  /** Writes a line and flushes the buffer. */
  async lineNow(text: string): Promise<void> {
    this.line(text);
    await this.flush();
  }

  async error(line: string): Promise<void> {
    await this.flush();
    await this.#terminal.writeError(this.#encoder.encode(`${line}\n`));
  }

  #ensureCapacity(bytes: number): void {
    const needed = this.#filled + bytes;
    if (needed <= this.#buffer.length) return;
    const larger = new Uint8Array(Math.max(needed, this.#buffer.length * 2));
    larger.set(this.#buffer.subarray(0, this.#filled));
    this.#buffer = larger;
  }
}

/** Writes rows with each column padded to its widest cell. */
export function writeTable(output: Output, rows: readonly (readonly string[])[]): void {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  for (const row of rows) output.line(row.map((cell, column) => cell.padEnd(widths[column]!)).join("  ").trimEnd());
}

/** Formats Unix time in milliseconds as ISO 8601: `2025-01-31T08:05:09.123Z`. */
export function isoTime(nowMs: number): string {
  return new Date(nowMs).toISOString();
}

const UPDATE_MS = 250;

/** A progress indicator on standard error. It prints nothing unless standard error is a terminal. */
export class ProgressLine {
  readonly #terminal: Terminal;
  readonly #clock: Clock;
  readonly #what: string;
  readonly #isOn: boolean;
  readonly #startMs: number;
  #shownMs: number;
  #isShown = false;

  constructor(terminal: Terminal, clock: Clock, what: string) {
    this.#terminal = terminal;
    this.#clock = clock;
    this.#what = what;
    this.#isOn = terminal.stderrIsTerminal;
    this.#startMs = clock.monotonicMs();
    this.#shownMs = this.#startMs;
  }

  /** Updates the line, at most once per `UPDATE_MS`. `share` is the completed fraction from 0 to 1, if known. */
  show(count: number, share?: number): void {
    if (!this.#isOn) return;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#shownMs < UPDATE_MS) return;
    this.#shownMs = nowMs;
    this.#isShown = true;
    const elapsedMs = nowMs - this.#startMs;
    const rate = Math.round(count / (elapsedMs / 1_000));
    const rest = share === undefined || share <= 0 ? "" : `, ${describeRest(Math.min(share, 1), elapsedMs)}`;
    void this.#terminal.writeError(new TextEncoder().encode(`\r${count} ${this.#what} (${rate}/s)${rest}\x1b[K`));
  }

  /** Erases the line so that it does not mix with the command's final output. */
  async end(): Promise<void> {
    if (this.#isShown) await this.#terminal.writeError(new TextEncoder().encode("\r\x1b[K"));
    this.#isShown = false;
  }
}

/** Formats progress as `45%, 1:05 left`, assuming a constant rate. */
function describeRest(share: number, elapsedMs: number): string {
  const seconds = Math.ceil(elapsedMs * (1 - share) / share / 1_000);
  const [hours, minutes] = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60];
  const two = (number: number): string => String(number).padStart(2, "0");
  const left = `${hours === 0 ? minutes : `${hours}:${two(minutes)}`}:${two(seconds % 60)}`;
  return `${Math.floor(share * 100)}%, ${left} left`;
}

/** Formats a count with its noun: `1 partition`, `2 partitions`. */
export function counted(count: number, singular: string, plural = `${singular}s`): string {
  return `${count} ${count === 1 ? singular : plural}`;
}
