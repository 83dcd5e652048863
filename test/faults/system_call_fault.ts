/** Temporarily fails system calls of a running process on one file, using `strace --inject`. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { CannotRun } from "./fault.ts";

const CALLS = {
  write: "write,writev,pwrite64,pwritev,pwritev2",
  sync: "fsync,fdatasync,sync_file_range",
} as const;

export type FailingCall = keyof typeof CALLS;

export interface SystemCallFault extends AsyncDisposable {
  /** The number of calls that have failed so far. */
  readonly failedCount: number;
  /** Stops injecting failures. */
  end(): Promise<void>;
}

/** Makes the given calls on `path` fail with EIO in all threads of the process. */
export async function failCalls(pid: number, calls: FailingCall, path: string): Promise<SystemCallFault> {
  const names = CALLS[calls];
  const args = ["-f", "-p", String(pid), "-P", path, "-e", `trace=${names}`, "-e", `inject=${names}:error=EIO`];
  const child: ChildProcess = spawn("strace", args, { stdio: ["ignore", "ignore", "pipe"] });
  let stderr = "";
  child.stderr!.on("data", (chunk: Uint8Array) => stderr += new TextDecoder().decode(chunk));
  const exited = once(child, "exit").then(() => true, () => true);
  const failed = once(child, "error").then(([error]) => error as Error);
  const endMs = performance.now() + HANG_MS_MAX;
  while (!/attached/.test(stderr)) {
    const data = once(child.stderr!, "data").then(() => null);
    const ended = await Promise.race([failed, exited, data]);
    if (ended !== null || performance.now() > endMs) {
      child.kill("SIGKILL");
      throw new CannotRun(
        `strace cannot attach to the process: ${ended instanceof Error ? ended.message : stderr.trim()}`,
      );
    }
  }
  let isEnded = false;
  const end = async (): Promise<void> => {
    if (isEnded) return;
    isEnded = true;
    child.kill("SIGINT");
    await exited;
  };
  return {
    get failedCount() {
      return stderr.split("(INJECTED)").length - 1;
    },
    end,
    [Symbol.asyncDispose]: end,
  };
}
