/** Fault injection for a simulated disk: which operations fail, how often, and what a failed operation still does. */
import { PlatformError, type PlatformErrorCode } from "../../src/base/errors.ts";

export type DiskOperation =
  | "open"
  | "list"
  | "look at"
  | "make directory"
  | "rename"
  | "remove"
  | "sync directory"
  | "lock"
  | "measure"
  | "read"
  | "write"
  | "sync"
  | "truncate"
  | "close";

export interface DiskFault {
  readonly operation: DiskOperation;
  /** A substring of the path. The empty string matches every path. */
  readonly pathPart: string;
  readonly code: PlatformErrorCode;
  /** How many operations fail. May be `Infinity`. */
  readonly times: number;
  /**
   * What the failed operation still does:
   * - `none`: nothing.
   * - `part`: the first half of a write.
   * - `all`: everything, but an error is reported.
   * - `lost`: a sync marks its pages clean without writing them, so the next sync succeeds although the data is lost.
   */
  readonly effect: "none" | "part" | "all" | "lost";
}

export class DiskFaults {
  readonly #left: { fault: DiskFault; times: number }[] = [];
  /** Counts of triggered faults, keyed by `operation code effect`. */
  readonly triggered = new Map<string, number>();
  /** Called when an operation triggers a fault. */
  onTriggered: ((fault: DiskFault, path: string) => void) | null = null;
  /** Called when the process receives the fault's error, which may be later. */
  onReported: ((fault: DiskFault, path: string) => void) | null = null;
  /** The open file limit. Further opens fail with `too_many_open_files`. */
  openFilesMax = Infinity;

  add(fault: DiskFault): void {
    this.#left.push({ fault, times: fault.times });
  }

  /** Removes all faults. The effects of earlier failures remain. */
  clear(): void {
    this.#left.length = 0;
    this.openFilesMax = Infinity;
  }

  /** Triggers and returns the first fault that matches this operation, or returns null. */
  take(operation: DiskOperation, path: string): DiskFault | null {
    const at = this.#left.findIndex(({ fault }) => fault.operation === operation && path.includes(fault.pathPart));
    if (at < 0) return null;
    const entry = this.#left[at]!;
    entry.times -= 1;
    if (entry.times <= 0) this.#left.splice(at, 1);
    const name = `${operation} ${entry.fault.code} ${entry.fault.effect}`;
    this.triggered.set(name, (this.triggered.get(name) ?? 0) + 1);
    this.onTriggered?.(entry.fault, path);
    return entry.fault;
  }
}

export function faultError(fault: DiskFault, path: string): PlatformError {
  return new PlatformError(fault.code, fault.operation, path, { detail: "injected by the simulator" });
}
