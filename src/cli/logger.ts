import type { Clock } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";
import { isoTime } from "./output.ts";

export type LogLevel = "info" | "warn" | "error";
export type Log = (level: LogLevel, message: string) => void;
const WAITING_LINES_MAX = 1_000;
const CONTROLS = /[\p{Cc}\p{Zl}\p{Zp}]+/gu;

/**
 * Creates the server's logger, which writes one line per event to standard error, in order.
 *
 * Logging must never block or crash the broker, or use unbounded memory. If the reader is too slow or a write fails
 * (for example, on a full disk), the logger drops the new lines and later reports how many it dropped.
 */
export function createLogger(terminal: Terminal, clock: Clock, format: "text" | "json"): Log {
  const encoder = new TextEncoder();
  let waiting: string[] = [];
  let lost = 0;
  let isWriting = false;
  const write = async (): Promise<void> => {
    isWriting = true;
    while (waiting.length > 0) {
      const lines = waiting;
      const reported = lost;
      waiting = [];
      const warning = reported === 0 ? "" : formatLine(format, clock.nowMs(), "warn", `Dropped ${reported} log lines`);
      try {
        await terminal.writeError(encoder.encode(lines.join("") + warning));
        lost -= reported;
      } catch {
        lost += lines.length;
      }
    }
    isWriting = false;
  };
  return (level, message) => {
    if (waiting.length >= WAITING_LINES_MAX) {
      lost += 1;
      return;
    }
    waiting.push(formatLine(format, clock.nowMs(), level, message));
    if (!isWriting) void write();
  };
}

function formatLine(format: "text" | "json", nowMs: number, level: LogLevel, message: string): string {
  const time = isoTime(nowMs);
  // Client names and paths are untrusted. Strip control characters to prevent forged lines and terminal escapes.
  if (format === "text") return `${time} [${level.toUpperCase()}] ${message.replace(CONTROLS, " ")}\n`;
  return `${JSON.stringify({ time, level, message }).replace(CONTROLS, escaped)}\n`;
}

/** Escapes the control characters that `JSON.stringify` leaves as they are. */
function escaped(controls: string): string {
  return [...controls].map((control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`).join("");
}
