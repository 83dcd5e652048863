import type { Clock } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";

/** Bytes that are gathered before they are written: large writes, few system calls. */
const GATHERED_BYTES = 256 * 1024;
const LF = 0x0a;

/**
 * Standard output, gathered: lines and bytes pile up in a buffer that `flush` writes. A command that prints much calls
 * `isFull` and flushes, so that a slow reader of a pipe slows the whole command.
 */
export class Output {
  readonly #terminal: Terminal;
  readonly #encoder: TextEncoder = new TextEncoder();
  #buffer: Uint8Array<ArrayBuffer> = new Uint8Array(GATHERED_BYTES);
  #filled = 0;
  #isReaderGone = false;

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  /** The pipe's other side is closed: nothing more is of use. */
  get isReaderGone(): boolean {
    return this.#isReaderGone;
  }

  get isFull(): boolean {
    return this.#filled >= GATHERED_BYTES;
  }

  text(text: string): void {
    this.bytes(this.#encoder.encode(text));
  }

  line(text: string): void {
    this.text(text);
    this.endLine();
  }

  bytes(bytes: Uint8Array): void {
    this.#makeRoom(bytes.length);
    this.#buffer.set(bytes, this.#filled);
    this.#filled += bytes.length;
  }

  endLine(): void {
    this.#makeRoom(1);
    this.#buffer[this.#filled++] = LF;
  }

  /** Done when the operating system has taken everything. */
  async flush(): Promise<void> {
    if (this.#filled === 0) return;
    const bytes = this.#buffer.subarray(0, this.#filled);
    this.#buffer = new Uint8Array(GATHERED_BYTES);
    this.#filled = 0;
    if (!this.#isReaderGone && !(await this.#terminal.writeOut(bytes))) this.#isReaderGone = true;
  }

  /** Lines that must be seen now, in the order in which they were given. */
  async lineNow(text: string): Promise<void> {
    this.line(text);
    await this.flush();
  }

  async error(line: string): Promise<void> {
    await this.flush();
    await this.#terminal.writeError(this.#encoder.encode(`${line}\n`));
  }

  #makeRoom(bytes: number): void {
    const needed = this.#filled + bytes;
    if (needed <= this.#buffer.length) return;
    const larger = new Uint8Array(Math.max(needed, this.#buffer.length * 2));
    larger.set(this.#buffer.subarray(0, this.#filled));
    this.#buffer = larger;
  }
}

/** Columns as wide as their widest cell. */
export function writeTable(output: Output, rows: readonly (readonly string[])[]): void {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  for (const row of rows) output.line(row.map((cell, column) => cell.padEnd(widths[column]!)).join("  ").trimEnd());
}

/** `2025-01-31T08:05:09.123Z`: a time in milliseconds since 1970, as people and logs write it. */
export function isoTime(nowMs: number): string {
  return new Date(nowMs).toISOString();
}

const UPDATE_MS = 250;

/** One line on standard error that counts, for people: in a pipe or a log it stays quiet. */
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

  /** Call it as often as you like. `share`: how much of the whole is done, 0 to 1, where the whole is known. */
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

  /** Takes the line away, so that the command's last words stand alone. */
  async end(): Promise<void> {
    if (this.#isShown) await this.#terminal.writeError(new TextEncoder().encode("\r\x1b[K"));
    this.#isShown = false;
  }
}

/** `45%, 1:05 left`: as if the rest went as fast as what is done. */
function describeRest(share: number, elapsedMs: number): string {
  const seconds = Math.ceil(elapsedMs * (1 - share) / share / 1_000);
  const [hours, minutes] = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60];
  const two = (number: number): string => String(number).padStart(2, "0");
  const left = `${hours === 0 ? minutes : `${hours}:${two(minutes)}`}:${two(seconds % 60)}`;
  return `${Math.floor(share * 100)}%, ${left} left`;
}
