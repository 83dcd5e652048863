/** One text replacement of a mutant, which is a deliberate bug that the tests must detect. */

export interface MutantEdit {
  readonly path: string;
  /** Must occur exactly once in the file. */
  readonly before: string;
  readonly after: string;
}

export interface Mutant {
  readonly name: string;
  readonly edits: readonly MutantEdit[];
  /** Crash scenarios to try in order, or the path of one test file or folder. */
  readonly scenarios: readonly string[];
  /** Whether `scenarios` holds a single simulator scenario instead. */
  readonly isSimulated?: boolean;
}

/** Declares a mutant. `scenarios` is a space-separated list of names. */
export function mutant(
  name: string,
  scenarios: string,
  ...edits: [path: string, before: string, after: string][]
): Mutant {
  return {
    name,
    scenarios: scenarios.split(" "),
    edits: edits.map(([path, before, after]) => ({ path, before, after })),
  };
}
