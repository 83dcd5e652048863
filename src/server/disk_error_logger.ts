/**
 * Tells the broker's log what the disk refuses: those who sent the records hear of it, but whoever runs the broker does not.
 * A full disk is told once, and again when it had room in between.
 */
import { PlatformError } from "../base/errors.ts";
import type { DiskOutcomes } from "../metrics/instrumented_disk.ts";
import type { Clock } from "../platform/clock.ts";

/** So long without a refusal: small writes still find room on a disk that has none for others. */
const ROOM_MS = 10_000;

export class DiskErrorLogger implements DiskOutcomes {
  readonly #clock: Clock;
  readonly #log: (level: "info" | "error", message: string) => void;
  /** Of the last refusal for want of room; null: there is room. */
  #refusedMs: number | null = null;

  constructor(clock: Clock, log: (level: "info" | "error", message: string) => void) {
    this.#clock = clock;
    this.#log = log;
  }

  onSuccess(): void {
    if (this.#refusedMs === null || this.#clock.monotonicMs() - this.#refusedMs < ROOM_MS) return;
    this.#refusedMs = null;
    this.#log("info", "The disk takes records again");
  }

  onFailure(thrown: unknown): void {
    if (!(thrown instanceof PlatformError)) return;
    const { code, message } = thrown;
    if (code === "no_space" || code === "too_many_open_files") {
      if (this.#refusedMs === null) this.#log("error", `${message}. Records are refused until there is room`);
      this.#refusedMs = this.#clock.monotonicMs();
    } else if (code !== "closed") {
      this.#log("error", `${message}. What is stored there may take no more records until a restart`);
    }
  }
}
