import type { Cancel } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";
import { EXIT_FAILED } from "./exit_codes.ts";

export type StopSignal = "SIGINT" | "SIGTERM";

/** As a shell tells that a signal has ended a process: 128 and the signal's number. */
export function exitCodeOf(signal: StopSignal): number {
  return 128 + (signal === "SIGINT" ? 2 : 15);
}

/**
 * SIGINT and SIGTERM. A command that has something to finish takes them over; a second one ends the process at once. Every
 * other command ends by the system's default, which process 1 of a container does not have: it gets one here.
 */
export class ShutdownSignals {
  readonly #terminal: Terminal;
  #takenOver = 0;

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
    if (terminal.processId !== 1) return;
    terminal.onStop((signal) => {
      if (this.#takenOver === 0) terminal.exitNow(exitCodeOf(signal));
    });
  }

  /** Calls `run` at the first signal. */
  takeOver(run: (signal: StopSignal) => void): Cancel {
    let isAsked = false;
    this.#takenOver += 1;
    const cancel = this.#terminal.onStop((signal) => {
      if (isAsked) this.#terminal.exitNow(EXIT_FAILED);
      isAsked = true;
      run(signal);
    });
    return () => {
      this.#takenOver -= 1;
      cancel();
    };
  }
}
