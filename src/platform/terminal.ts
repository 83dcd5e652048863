import type { Cancel } from "./clock.ts";

/** The process environment of a CLI command: arguments, standard streams and signals. */
export interface Terminal {
  /** Excludes the program name. */
  readonly args: readonly string[];
  /** All variables whose name starts with `SENTINEL_`. */
  readonly environment: ReadonlyMap<string, string>;
  readonly processId: number;
  readonly stdinIsTerminal: boolean;
  readonly stdoutIsTerminal: boolean;
  readonly stderrIsTerminal: boolean;
  /** Yields chunks of standard input until end of file. */
  stdin(): AsyncIterable<Uint8Array>;
  /**
   * Resolves when the operating system has accepted the bytes, so a slow pipe reader applies backpressure. Returns
   * false if the reader has closed the pipe (EPIPE).
   */
  writeOut(bytes: Uint8Array): Promise<boolean>;
  writeError(bytes: Uint8Array): Promise<boolean>;
  /** Calls `run` on SIGINT or SIGTERM instead of letting the runtime exit. */
  onStop(run: (signal: "SIGINT" | "SIGTERM") => void): Cancel;
  /** Keeps the process alive until canceled. Pending timers do not, so a command that waits without a socket needs this. */
  keepAlive(): Cancel;
  /** Exits immediately. Used when a second signal arrives during shutdown. */
  exitNow(code: number): never;
}
