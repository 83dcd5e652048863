import type { Clock } from "../platform/clock.ts";
import type { Terminal } from "../platform/terminal.ts";
import { isoTime } from "./output.ts";

export type LogLevel = "info" | "warn" | "error";
/** The machine-readable fields of an audit event. */
type Fields = Readonly<Record<string, string | number>>;
export type Log = (level: LogLevel, message: string, audit?: Fields) => void;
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
  return (level, message, audit) => {
    // Audit events have a higher limit, so that a flood of other lines cannot displace them.
    if (waiting.length >= WAITING_LINES_MAX * (audit === undefined ? 1 : 4)) {
      lost += 1;
      return;
    }
    waiting.push(formatLine(format, clock.nowMs(), level, message, audit));
    if (!isWriting) void write();
  };
}

function formatLine(format: "text" | "json", nowMs: number, level: LogLevel, message: string, audit?: Fields): string {
  const time = isoTime(nowMs);
  // Client names and paths are untrusted. Strip control characters to prevent forged lines and terminal escapes.
  if (format === "json") return `${JSON.stringify({ time, level, message, audit }).replace(CONTROLS, escaped)}\n`;
  // The fields come first, so that a name in the message cannot imitate them.
  const fields = audit === undefined ? "" : `audit=${JSON.stringify(audit).replace(CONTROLS, escaped)} `;
  return `${time} [${level.toUpperCase()}] ${fields}${message.replace(CONTROLS, " ")}\n`;
}

/** Escapes the control characters that `JSON.stringify` leaves as they are. */
function escaped(controls: string): string {
  return [...controls].map((control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`).join("");
}
