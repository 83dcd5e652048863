/** The options and results of a fault injection test against real processes. */
import type { ProgramKind } from "../processes/sentinel_command.ts";

export interface FaultRun {
  readonly kind: ProgramKind;
  /** The number of cycles or trials. Each fault defines what one cycle does. */
  readonly cycles: number;
  readonly seed: number;
  readonly onProgress: (done: number, status: string) => void;
}

/** Named counters for the result line. */
export type FaultStats = Readonly<Record<string, number>>;

export interface Fault {
  readonly name: string;
  readonly summary: string;
  /** The number of cycles in a full run. */
  readonly cycles: number;
  /** Throws an assertion error if the test finds a bug, or `CannotRun` if the host cannot run it. */
  run(options: FaultRun): Promise<FaultStats>;
}

/** The host lacks a required tool or privilege. The test neither passed nor failed. */
export class CannotRun extends Error {
  override readonly name = "CannotRun";
}
