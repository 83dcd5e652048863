/**
 * Logs disk write errors for the operator, who would otherwise not see them because they are returned to producers. A
 * full disk is logged once, and again only after writes have recovered.
 */
import { PlatformError } from "../base/errors.ts";
import type { DiskOutcomes } from "../metrics/instrumented_disk.ts";
import type { Clock } from "../platform/clock.ts";

/**
 * Writes count as recovered after this long without a failure, because small writes can succeed on a nearly full disk.
 */
const RECOVERY_MS = 10_000;

export class DiskErrorLogger implements DiskOutcomes {
  readonly #clock: Clock;
  readonly #log: (level: "info" | "error", message: string) => void;
  /** Time of the last failure for lack of disk space or file descriptors, or null if writes have recovered. */
  #exhaustedMs: number | null = null;

  constructor(clock: Clock, log: (level: "info" | "error", message: string) => void) {
    this.#clock = clock;
    this.#log = log;
  }

  onSuccess(): void {
    if (this.#exhaustedMs === null || this.#clock.monotonicMs() - this.#exhaustedMs < RECOVERY_MS) return;
    this.#exhaustedMs = null;
    this.#log("info", "Disk writes recovered; accepting produce requests");
  }

  onFailure(thrown: unknown): void {
    if (!(thrown instanceof PlatformError)) return;
    const { code, message } = thrown;
    if (code === "no_space" || code === "too_many_open_files") {
      if (this.#exhaustedMs === null) {
        this.#log("error", `Rejecting produce requests until disk space or file descriptors are available: ${message}`);
      }
      this.#exhaustedMs = this.#clock.monotonicMs();
    } else if (code !== "closed") {
      this.#log(
        "error",
        `Disk error; the affected partitions may reject writes until the broker is restarted: ${message}`,
      );
    }
  }
}
