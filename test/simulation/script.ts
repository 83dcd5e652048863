/**
 * The input of one run: a seed, plus the parts that shrinking has removed. Every decision has a name and draws from a
 * random stream of that name, so removing one decision does not affect the others.
 */

export interface Script {
  readonly seed: number;
  readonly scenario: string;
  /** Faults that are disabled. */
  readonly faultsOff: readonly string[];
  /** Decisions that are skipped, such as `nemesis 3` or `client 0 17`. */
  readonly skipped: readonly string[];
  /** Faults and clients stop after this many events. With 0, the seed determines the duration. */
  readonly eventsMax: number;
}

export function scriptOf(seed: number, scenario: string): Script {
  return { seed, scenario, faultsOff: [], skipped: [], eventsMax: 0 };
}

/** Parses a script file written after shrinking. Throws a plain `Error` if the file is invalid. */
export function parseScript(text: string): Script {
  const value: unknown = JSON.parse(text);
  const { seed, scenario, faultsOff, skipped, eventsMax } = Object(value) as Record<string, unknown>;
  const isStringArray = (list: unknown): list is string[] =>
    Array.isArray(list) && list.every((item) => typeof item === "string");
  if (
    !Number.isSafeInteger(seed) || typeof scenario !== "string" || !isStringArray(faultsOff) ||
    !isStringArray(skipped) ||
    !Number.isSafeInteger(eventsMax)
  ) throw new Error("Invalid simulation script: expected seed, scenario, faultsOff, skipped and eventsMax");
  return {
    seed: seed as number,
    scenario,
    faultsOff,
    skipped,
    eventsMax: eventsMax as number,
  };
}
