/** A fuzz target is a parser, a generator of almost valid inputs, and a property that must hold for any input. */
import type { SeededRandom } from "../seeded_random.ts";
import type { Coverage } from "./coverage.ts";

/** An open instance of a target. Inputs are always bytes, so that a failing one can be saved as a corpus file. */
export interface FuzzSubject {
  /** The coverage of the inputs since the subject was opened. A run's report sums it over all subjects. */
  readonly coverage?: Coverage;
  /** Generates the next input. It depends only on `random` and on the inputs checked since the subject was opened. */
  generate(random: SeededRandom): Uint8Array;
  /** Throws if the property does not hold. Rejecting the input with a documented error is not a failure. */
  check(input: Uint8Array): void | Promise<void>;
  close?(): Promise<void>;
}

export interface FuzzTarget {
  readonly name: string;
  /** The target's relative share of a run's inputs. Cheap parsers get the most. */
  readonly weight: number;
  /**
   * The number of inputs after which the subject is closed and reopened. This bounds the state that inputs accumulate
   * (topics, records) and the number of inputs that a replay must repeat.
   */
  readonly inputsPerSubject: number;
  open(): Promise<FuzzSubject>;
}
