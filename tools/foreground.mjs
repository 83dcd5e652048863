/**
 * Runs a program in the foreground: it inherits the standard streams, receives forwarded signals, and sets the exit
 * code.
 */
import { spawn } from "node:child_process";
import { constants } from "node:os";

/**
 * Ctrl-C arrives twice, from the terminal and from npm. The program treats a second signal as a request to stop
 * immediately, so duplicates within this interval are dropped.
 */
const SAME_SIGNAL_MS = 500;

const PARENT_POLL_MS = 500;

/**
 * Stops the child when the parent process exits. If npm is killed with SIGKILL it forwards no signal, and the broker
 * would keep running and hold its ports and data directory.
 */
function stopWithParent(child) {
  const parent = process.ppid;
  const poll = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(poll);
    child.kill("SIGTERM");
  }, PARENT_POLL_MS);
}

/** Runs the program and exits with its exit code, or with 128 + n if signal n terminated it. */
export function runInForeground(command, args) {
  // Use a separate process group, so that the child receives terminal signals only once, through this process.
  const child = spawn(command, args, { stdio: "inherit", detached: true });
  const lastMs = new Map();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
    process.on(signal, () => {
      const nowMs = performance.now();
      const isEcho = nowMs - (lastMs.get(signal) ?? -Infinity) < SAME_SIGNAL_MS;
      lastMs.set(signal, nowMs);
      if (!isEcho) child.kill(signal);
    });
  }
  if (process.env.npm_lifecycle_event !== undefined) stopWithParent(child);
  child.on("error", (error) => {
    console.error(`Cannot start ${command}: ${error.message}`);
    process.exit(1);
  });
  child.on("exit", (code, signal) => process.exit(code ?? 128 + (constants.signals[signal] ?? 0)));
}
