import type { Cancel } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";
import { EXIT_FAILED } from "./exit_codes.ts";

export type StopSignal = "SIGINT" | "SIGTERM";

/** Returns the shell's exit code for a process that a signal terminated: 128 plus the signal number. */
export function exitCodeOf(signal: StopSignal): number {
  return 128 + (signal === "SIGINT" ? 2 : 15);
}

/**
 * Handles SIGINT and SIGTERM. A command that needs a graceful shutdown calls `takeOver`; a second signal then exits
 * immediately. Other commands rely on the default signal action. PID 1 in a container has no default action, so this
 * class emulates it.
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

  /** Calls `run` on the first signal. Returns a function that removes the handler. */
  takeOver(run: (signal: StopSignal) => void): Cancel {
    let isRequested = false;
    this.#takenOver += 1;
    const cancel = this.#terminal.onStop((signal) => {
      if (isRequested) this.#terminal.exitNow(EXIT_FAILED);
      isRequested = true;
      run(signal);
    });
    return () => {
      this.#takenOver -= 1;
      cancel();
    };
  }
}
