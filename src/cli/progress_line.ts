import type { Clock } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";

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
